//! A title's access list in pages: first its keys, then the records that grant access, then its certificates.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::response::Response;

use super::scan::{Filter, respond, scan};
use super::{ListQuery, SKIPPED_CERTIFICATE, read_query, record_cursor, rrsets, zone_of};
use crate::http::{Problem, parse_name};
use crate::node::api::listings::certificate_line;
use crate::node::api::{Api, terms_of};
use crate::node::process::clock;
use torrens_client::internal::grants::{Entry, rules};
use torrens_client::report::TitleReport;
use torrens_client::report::pages::{CertificateCursor, ListedCertificate, TitleSlice, host_names};
use torrens_core::time::Timestamp;
use torrens_machine::machine::Snapshot;
use torrens_registry::directory::protection::Protection;
use torrens_registry::directory::title::Title;
use torrens_registry::internal::access::{Access, ChallengeAliases, Record, RecordKind};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// What an RRset that grants nothing counts against the scan limit, in bytes.
const SKIPPED_RRSET: usize = 16;

/// Sorts in the order of the list.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Cursor {
    Key(usize),
    Record(Name, Rtype, usize),
    Certificate(Timestamp, u64),
}

impl Cursor {
    fn parse(text: &str) -> Option<Self> {
        match text.split_at_checked(1)? {
            ("k", index) => index.parse().ok().map(Self::Key),
            ("r", record) => record_cursor(record).map(|(name, rtype, index)| Self::Record(name, rtype, index)),
            ("c", place) => place.parse().ok().map(|it: CertificateCursor| Self::Certificate(it.expires, it.position)),
            _ => None,
        }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Key(index) => write!(f, "k{index}"),
            Self::Record(ref name, rtype, index) => write!(f, "r{}-{index}-{name}", rtype.0),
            Self::Certificate(expires, position) => write!(f, "c{}", CertificateCursor { expires, position }),
        }
    }
}

enum Candidate<'a> {
    Key(usize, Entry),
    Record(&'a Name, &'a Rrset, usize),
    Certificate((u64, Timestamp, bool)),
}

impl Candidate<'_> {
    fn cursor(&self) -> Cursor {
        match *self {
            Self::Key(index, _) => Cursor::Key(index),
            Self::Record(name, rrset, index) => Cursor::Record(name.clone(), rrset.rtype, index),
            Self::Certificate((position, expires, _)) => Cursor::Certificate(expires, position),
        }
    }

    /// The bytes that were processed, and the entry if the candidate grants access.
    fn examine(&self, snapshot: &Snapshot) -> (usize, Option<Entry>) {
        match *self {
            Self::Key(_, ref entry) => (entry.can.len(), Some(entry.clone())),
            Self::Record(name, rrset, index) => {
                let Some((kind, rdata)) = RecordKind::of(name, rrset.rtype).zip(rrset.rdatas().get(index)) else {
                    return (SKIPPED_RRSET, None);
                };
                let record = Record { name: name.clone(), rtype: rrset.rtype, rdata: rdata.clone() };
                let entry = Entry::of_record(kind, &record);
                (rdata.len() + entry.can.len(), Some(entry))
            }
            Self::Certificate(certificate) => {
                let line = certificate_line(snapshot, certificate);
                if line.revoked.is_some() {
                    return (SKIPPED_CERTIFICATE, None);
                }
                let der = snapshot.certificates.issued(line.position).unwrap_or_default();
                let listed = ListedCertificate { line, names: host_names(der) };
                (SKIPPED_CERTIFICATE + der.len(), Some(Entry::of_certificate(&listed)))
            }
        }
    }
}

pub(super) async fn list(
    State(api): State<Arc<Api>>,
    Path(name): Path<String>,
    query: Result<Query<ListQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let (name, (filter, from)) = (parse_name(&name)?, read_query(query, Cursor::parse)?);
    let from = from.unwrap_or(Cursor::Key(0));
    Ok(respond(api.answer(|snapshot| {
        scan(
            candidates(snapshot, &name, &from).into_iter().flatten().skip_while(|it| it.cursor() < from),
            |candidate| candidate.cursor().to_string(),
            |candidate| {
                let (bytes, entry) = candidate.examine(snapshot);
                (bytes, entry.filter(|entry| matches(&filter, entry)))
            },
        )
    })))
}

fn matches(filter: &Filter, entry: &Entry) -> bool {
    filter.matches(&format!("{entry} {}", entry.can))
}

/// Starts at or shortly before `from`. Returns `None` unless `name` is in a registered title.
fn candidates<'a>(
    snapshot: &'a Snapshot,
    name: &Name,
    from: &Cursor,
) -> Option<Box<dyn Iterator<Item = Candidate<'a>> + 'a>> {
    let directory = &snapshot.directory;
    let zone = zone_of(directory, name)?;
    let title: &Title = directory.title(&directory.title_name(&zone.apex, name)?)?;
    let certificates = |expires, position| {
        snapshot.certificates.of_title_from(&title.name, expires, position).map(Candidate::Certificate)
    };
    let first_owner = match from {
        Cursor::Key(_) => &title.zone,
        Cursor::Record(owner, ..) => owner,
        Cursor::Certificate(expires, position) => return Some(Box::new(certificates(*expires, *position))),
    };
    let keys = keys(title, snapshot.rules.in_force()).into_iter().enumerate();
    let records = rrsets(directory, zone, &title.name, first_owner).flat_map(|(owner, rrset)| {
        let count = if RecordKind::of(owner, rrset.rtype).is_some() { rrset.rdatas().len() } else { 1 };
        (0..count).map(move |index| Candidate::Record(owner, rrset, index))
    });
    let keys = keys.map(|(index, entry)| Candidate::Key(index, entry));
    Some(Box::new(keys.chain(records).chain(certificates(Timestamp(0), 0))))
}

fn protection(title: &Title) -> Protection {
    title.protected.as_ref().map_or_else(|| Protection::none(title.owner), |it| it.protection.clone())
}

fn keys(title: &Title, version: u16) -> Vec<Entry> {
    let protection = protection(title);
    let grants = Access::new(&protection, title.offered_to, []).grants;
    // Following the aliases of a large title would exceed the work that one page may cost.
    let mut keys: Vec<Entry> = grants
        .iter()
        .map(|it| Entry::of(it, &protection, version, ChallengeAliases::default, &BTreeMap::new()))
        .collect();
    keys.sort();
    keys
}

/// The sentences that `torrens title access` prints for key changes and transfers.
pub(super) fn decisions(snapshot: &Snapshot, name: &Name) -> Option<Vec<String>> {
    let title = snapshot.directory.title(name)?;
    let terms = terms_of(snapshot, &title.zone).map(Box::new);
    let report = TitleReport { terms, ..TitleSlice::new(title, &[].into()).title };
    // Consensus time stands still while nothing is ordered.
    let now = snapshot.progress.agreed_time.max(clock::now());
    Some(rules(&report, &protection(title), now).iter().map(ToString::to_string).collect())
}
