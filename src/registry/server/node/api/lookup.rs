//! What the web page shows for any name: a zone, a title, a host, or a name that does not exist.
//!
//! ```text
//! GET /v1/lookup/{name}                               its zone and title, and who may register it
//! GET /v1/lookup/{name}/records?filter=&from=         the records at the name and below it
//! GET /v1/lookup/{name}/certificates?filter=&from=    the certificates for the name and those below it
//! GET /v1/lookup/{name}/access?filter=&from=          the access list of its title
//! ```

mod access;
mod scan;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::response::Response;
use axum::routing::get;
use axum::{Json, Router};
use serde::{Deserialize, Serialize};

use self::scan::{Filter, respond, scan};
use super::listings::certificate_line;
use super::{Api, ca_overview};
use crate::http::{Problem, Rates, parse_name, state_routes};
use crate::limits::MAX_LOOKUP_FILTER;
use crate::node::process::clock;
use torrens_client::prefixes::Placement;
use torrens_client::report::Answer;
use torrens_client::report::pages::{CertificateCursor, ListedCertificate, host_names};
use torrens_core::time::Timestamp;
use torrens_machine::machine::Snapshot;
use torrens_registry::directory::decide::{check_free, pass};
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::state::{Directory, ZoneRegistry};
use torrens_registry::directory::terms::OpenTo;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::rrset::{Rrset, Rtype};

/// What a certificate that is skipped without being parsed counts against the scan limit, in bytes.
const SKIPPED_CERTIFICATE: usize = 64;

pub(crate) fn router(api: Arc<Api>, reads: Arc<Rates>) -> Router {
    let routes = Router::new()
        .route("/v1/authorities", get(ca_overview::overview))
        .route("/v1/lookup/{name}", get(lookup))
        .route("/v1/title-of/{name}", get(title_of))
        .route("/v1/lookup/{name}/records", get(records))
        .route("/v1/lookup/{name}/certificates", get(certificates))
        .route("/v1/lookup/{name}/access", get(access::list));
    state_routes(routes, api, reads)
}

#[derive(Serialize)]
struct Lookup {
    name: Name,
    zone: Name,
    /// The name one label below the zone, registered or not. `None` for the apex.
    title: Option<Name>,
    /// Who may register `title`, if anyone can.
    open_to: Option<OpenTo>,
    /// Whether the host of a current, new or former member prevents the registration of `title`.
    reserved_for_host: bool,
    /// The first RRset at the name, or the delegation, DNAME or wildcard that answers for it.
    source: Option<Source>,
    /// When key changes and transfers of `title` take effect, as sentences. Empty unless it is registered.
    decisions: Vec<String>,
}

#[derive(Serialize)]
struct Source {
    name: Name,
    r#type: String,
}

async fn lookup(
    State(api): State<Arc<Api>>,
    Path(name): Path<String>,
) -> Result<Json<Answer<Option<Lookup>>>, Problem> {
    let name = parse_name(&name)?;
    Ok(Json(api.answer(|snapshot| {
        let zone = zone_of(&snapshot.directory, &name)?;
        let title = snapshot.directory.title_name(&zone.apex, &name);
        let hosts = snapshot.directory.member_hosts();
        let reserved_for_host =
            title.as_ref().is_some_and(|title| hosts.within(title).any(|(host, _)| hosts.held(host).is_some()));
        Some(Lookup {
            open_to: title.as_ref().and_then(|title| open_to(snapshot, zone, title)),
            reserved_for_host,
            source: source(&snapshot.directory, zone, &name),
            decisions: title.as_ref().and_then(|title| access::decisions(snapshot, title)).unwrap_or_default(),
            zone: zone.apex.clone(),
            title,
            name,
        })
    })))
}

fn zone_of<'a>(directory: &'a Directory, name: &Name) -> Option<&'a ZoneRegistry> {
    directory.zones().get(name).or_else(|| directory.zone_of_title(name))
}

async fn title_of(
    State(api): State<Arc<Api>>,
    Path(name): Path<String>,
) -> Result<Json<Answer<Option<Placement>>>, Problem> {
    let name = parse_name(&name)?;
    Ok(Json(api.answer(|snapshot| Placement::of(&snapshot.directory, &name))))
}

fn open_to(snapshot: &Snapshot, zone: &ZoneRegistry, title: &Name) -> Option<OpenTo> {
    let directory = &snapshot.directory;
    if zone.source == ZoneSource::Primary || check_free(directory, title).is_err() {
        return None;
    }
    if pass::is_reserved(directory, zone, title, snapshot.rules.in_force()) {
        return Some(OpenTo::Registry);
    }
    // Consensus time stands still while nothing is ordered.
    Some(directory.terms().of(&zone.apex, snapshot.progress.agreed_time.max(clock::now())).open_to)
}

/// Descends from the apex as a name server does (RFC 1034 §4.3.2).
fn source(directory: &Directory, zone: &ZoneRegistry, name: &Name) -> Option<Source> {
    let describe = |(owner, rrset): (&Name, &Rrset)| Source { name: owner.clone(), r#type: rrset.rtype.to_string() };
    let first_at = |at: &Name| rrsets(directory, zone, at, at).next().filter(|(owner, _)| *owner == at).map(describe);
    // Nothing stands between the apex and a prefix.
    let prefix = directory.title_in(&zone.apex, name).filter(|title| directory.prefix_of(title).is_some());
    for at in (prefix.map_or(&zone.apex, |title| &title.name).label_count()..=name.label_count())
        .filter_map(|labels| name.suffix(labels))
    {
        let mut within = rrsets(directory, zone, &at, &at).peekable();
        if within.peek().is_none() && directory.title(&at).is_none() {
            return first_at(&at.parent()?.child(b"*").ok()?);
        }
        let redirects = |rtype| rtype == Rtype::NS && at != zone.apex || rtype == Rtype::DNAME && at != *name;
        if let Some(cut) = within.take_while(|(owner, _)| **owner == at).find(|(_, rrset)| redirects(rrset.rtype)) {
            return Some(describe(cut));
        }
    }
    first_at(name)
}

/// The RRsets at `name` and below it, starting at the owner `from`. For an apex, these exclude the zone's titles. For a
/// title, they are all that it has.
fn rrsets<'a>(
    directory: &'a Directory,
    zone: &'a ZoneRegistry,
    name: &'a Name,
    from: &Name,
) -> impl Iterator<Item = (&'a Name, &'a Rrset)> + use<'a> {
    let all: Box<dyn Iterator<Item = (&'a Name, &'a Rrset)> + 'a> =
        if let Some(title) = directory.title_in(&zone.apex, name).filter(|title| title.is_held()) {
            let entries = title.records.names_from(from).flat_map(|(_, entries)| entries);
            Box::new(entries.map(|((owner, _), rrset)| (owner, rrset)))
        } else {
            let at_apex = (*from == zone.apex).then(|| zone.records.values()).into_iter().flatten();
            let below = directory.operator_names(&zone.apex).records.range((from.clone(), Rtype(0))..);
            let below = below.map(|((owner, _), rrset)| (owner, rrset));
            Box::new(at_apex.map(move |rrset| (&zone.apex, rrset)).chain(below))
        };
    let is_title = *name != zone.apex && directory.title(name).is_some();
    all.take_while(move |(owner, _)| is_title || owner.is_within(name))
}

#[derive(Deserialize)]
struct ListQuery {
    #[serde(default)]
    filter: String,
    from: Option<String>,
}

/// Returns the filter and the cursor.
fn read_query<C>(
    query: Result<Query<ListQuery>, QueryRejection>,
    cursor: impl Fn(&str) -> Option<C>,
) -> Result<(Filter, Option<C>), Problem> {
    let invalid = || {
        let detail = format!("from must be the `next` value of a page, and filter at most {MAX_LOOKUP_FILTER} bytes");
        Problem::bad_request("bad-query", detail)
    };
    let Query(query) = query.ok().filter(|query| query.filter.len() <= MAX_LOOKUP_FILTER).ok_or_else(invalid)?;
    Ok((Filter::new(&query.filter), query.from.map(|from| cursor(&from).ok_or_else(invalid)).transpose()?))
}

/// A record's owner, type and index in its RRset, so that a page can end within a large RRset.
fn record_cursor(text: &str) -> Option<(Name, Rtype, usize)> {
    let mut parts = text.splitn(3, '-');
    let (rtype, index) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    Some((Name::parse(parts.next()?, None).ok()?, Rtype(rtype), index))
}

async fn records(
    State(api): State<Arc<Api>>,
    Path(name): Path<String>,
    query: Result<Query<ListQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let (name, (filter, from)) = (parse_name(&name)?, read_query(query, record_cursor)?);
    // The served SOA record has another serial than the stored one, and may have other timers.
    let soa = api.view.load().zones.get(&name).and_then(|zone| Some(zone.rrset(&name, Rtype::SOA)?.rrset()));
    Ok(respond(api.answer(|snapshot| {
        let directory = &snapshot.directory;
        // A prefix has records before its own name.
        let title = directory.title(&name).filter(|_| !directory.zones().contains_key(&name));
        let first = || (title.map_or(&name, |title| &title.zone).clone(), Rtype(0), 0);
        let (from, from_type, from_index) = from.clone().unwrap_or_else(first);
        let records = zone_of(directory, &name)
            .into_iter()
            .flat_map(|zone| rrsets(directory, zone, &name, &from))
            .map(|(owner, rrset)| (owner, soa.as_ref().filter(|_| rrset.rtype == Rtype::SOA).unwrap_or(rrset)))
            .skip_while(|&(owner, rrset)| (owner, rrset.rtype) < (&from, from_type))
            .flat_map(|(owner, rrset)| {
                let skipped = if (owner, rrset.rtype) == (&from, from_type) { from_index } else { 0 };
                let rdatas = rrset.rdatas().iter().enumerate().skip(skipped);
                rdatas.map(move |(index, rdata)| (owner, rrset, index, rdata))
            });
        scan(
            records,
            |(owner, rrset, index, _)| format!("{}-{index}-{owner}", rrset.rtype.0),
            |(owner, rrset, _, rdata)| {
                let line = format!("{owner} {} IN {} {}", rrset.ttl, rrset.rtype, rdata_to_text(rrset.rtype, rdata));
                (line.len(), filter.matches(&line).then_some(line))
            },
        )
    })))
}

async fn certificates(
    State(api): State<Arc<Api>>,
    Path(name): Path<String>,
    query: Result<Query<ListQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let name = parse_name(&name)?;
    let (filter, from) = read_query(query, |text| text.parse::<CertificateCursor>().ok())?;
    let from = from.unwrap_or_default();
    Ok(respond(api.answer(|snapshot| {
        let title =
            zone_of(&snapshot.directory, &name).and_then(|zone| snapshot.directory.title_name(&zone.apex, &name));
        let is_member_host = snapshot.directory.member_hosts().held(&name).is_some();
        let title = title.filter(|_| !is_member_host).unwrap_or_else(|| name.clone());
        let host = (name != title).then(|| Host::new(&name));
        scan(
            snapshot.certificates.of_title_from(&title, from.expires, from.position),
            |&(position, expires, _)| CertificateCursor { expires, position }.to_string(),
            |&entry| examine_certificate(snapshot, entry, host.as_ref(), &filter),
        )
    })))
}

fn examine_certificate(
    snapshot: &Snapshot,
    entry: (u64, Timestamp, bool),
    host: Option<&Host>,
    filter: &Filter,
) -> (usize, Option<ListedCertificate>) {
    let der = snapshot.certificates.issued(entry.0).unwrap_or_default();
    if host.is_some_and(|host| !host.occurs_in(der)) {
        return (SKIPPED_CERTIFICATE.max(der.len() / 8), None);
    }
    let (line, names) = (certificate_line(snapshot, entry), host_names(der));
    let words = names.iter().flatten().chain([&line.serial]).map(String::as_str);
    let text = words.chain(line.revoked.map(|_| "revoked")).collect::<Vec<_>>().join(" ");
    let is_relevant = host.is_none_or(|host| names.as_ref().is_some_and(|names| host.is_among(names)));
    let listed = (is_relevant && filter.matches(&text)).then_some(ListedCertificate { line, names });
    (SKIPPED_CERTIFICATE + der.len(), listed)
}

/// A name below a title, and the wildcard that covers it, as certificates spell them.
struct Host {
    name: String,
    wildcard: String,
    /// The address, if the name is its reverse name.
    address: Option<String>,
}

impl Host {
    fn new(name: &Name) -> Self {
        let wildcard = format!("*.{}", name.parent().unwrap_or_else(Name::root).to_host());
        Self { name: name.to_host(), wildcard, address: Prefix::address_of(name).map(|address| address.to_string()) }
    }

    /// A necessary condition for [`Self::is_among`] that is much cheaper than parsing.
    fn occurs_in(&self, der: &[u8]) -> bool {
        let text = String::from_utf8_lossy(der);
        self.address.is_some() || text.contains(&self.name) || text.contains(&self.wildcard)
    }

    fn is_among(&self, names: &BTreeSet<String>) -> bool {
        if self.address.as_ref().is_some_and(|address| names.contains(address)) {
            return true;
        }
        let mut prefixes = names.iter().filter_map(|name| name.strip_suffix(&self.name));
        names.contains(&self.wildcard) || prefixes.any(|prefix| prefix.is_empty() || prefix.ends_with('.'))
    }
}
