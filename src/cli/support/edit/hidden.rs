//! Finds the records that an edit takes out of service without deleting them.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use super::notice::Notice;
use super::records::{self, Place, Records, Stored};
use super::{Input, lints};
use crate::cli::support::output::Failure;
use torrens_client::report::pages::owner_of;
use torrens_client::{Client, NotConfirmed};
use torrens_registry::directory::operation::RecordChange;
use torrens_zone::delegation::{blocked_wildcards, hidden};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

pub(super) const CODES: [&str; 2] = [DELEGATION, WILDCARD];
const DELEGATION: &str = "hidden-by-delegation";
const WILDCARD: &str = "wildcard-blocked";

/// Hidden RRsets that a warning lists.
const SHOWN: usize = 3;
/// With more new delegations, or more names below one, the whole title is read.
const FEW: usize = 16;

/// `after` is the result of `changes`, and has at least the records at [`names_around`] them.
pub(super) fn notices(changes: &[RecordChange], after: &Records) -> Vec<Notice> {
    if !after.keys().any(|(name, rtype)| *rtype == Rtype::NS || name.is_wildcard()) {
        return Vec::new();
    }
    let set: BTreeSet<Place> = puts(changes.iter()).collect();
    let outline = after.iter().map(|(place, stored)| {
        let servers = (place.1 == Rtype::NS).then(|| stored.to_rrset(place).ok()).flatten();
        (place.0.clone(), servers.unwrap_or_else(|| Rrset::new(place.1, stored.ttl, Vec::new())))
    });
    let outline = Vec::from_iter(outline);
    let mut by_cut = BTreeMap::<&Name, Vec<String>>::new();
    for (cut, (name, rrset)) in hidden(&outline) {
        if set.contains(&(cut.clone(), Rtype::NS)) || set.contains(&(name.clone(), rrset.rtype)) {
            by_cut.entry(cut).or_default().push(format!("{name} {}", rrset.rtype));
        }
    }
    let delegations = by_cut.into_iter().map(|(cut, hidden)| {
        let (shown, others) = hidden.split_at(hidden.len().min(SHOWN));
        let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        let message = format!(
            "an NS record hands {cut} to other name servers, which hides {}{others} from everyone who looks them up. To \
             keep them working, do not have NS records at {cut}",
            shown.join(", ")
        );
        Notice::new(DELEGATION, message).about(cut)
    });
    let blocked = blocked_wildcards(&outline, set.iter().map(|(name, _)| name));
    let others = if blocked.len() > 1 { format!(" (and {} more like it)", blocked.len() - 1) } else { String::new() };
    let wildcard = blocked.first().map(|(host, wildcard)| {
        let message = format!(
            "{host} is left without an address, because the wildcard {wildcard} does not answer for {host} once that name \
             has records at or below it. To keep it reachable, give it its own address{others}"
        );
        Notice::new(WILDCARD, message).about(host)
    });
    delegations.chain(wildcard).collect()
}

/// The warnings for changes that someone else has prepared.
pub async fn foresee(client: &Client, title: &Name, changes: &[RecordChange]) -> Result<Vec<Notice>, Failure> {
    if puts(changes.iter()).next().is_none() {
        return Ok(Vec::new());
    }
    // A request for only the draft's names would reveal them.
    let mut after = records::from_lines(&client.title(title).await?.body.map(|it| it.records).unwrap_or_default())?;
    let lints = lints::notices(title, &after, changes, &Input::default());
    for change in changes {
        let stored = match change {
            RecordChange::Put { rrset, .. } => Some(Stored::from(rrset)),
            RecordChange::Delete { .. } => None,
        };
        records::put(&mut after, &change.place(), stored);
    }
    Ok([lints, notices(changes, &after)].concat())
}

/// The owner names whose records decide whether these changes hide any, or `None` if they are too many.
pub(super) async fn names_around(
    client: &Client,
    title: &Name,
    changes: &[&RecordChange],
) -> Result<Option<BTreeSet<Name>>, NotConfirmed> {
    let set = Vec::from_iter(puts(changes.iter().copied()));
    let cuts = Vec::from_iter(set.iter().filter(|(_, rtype)| *rtype == Rtype::NS).map(|(name, _)| name));
    if cuts.len() > FEW {
        return Ok(None);
    }
    let path = |(name, _): &Place| iter::successors(Some(name.clone()), Name::parent);
    let mut names: BTreeSet<Name> = set.iter().flat_map(path).filter(|name| name.is_within(title)).collect();
    names.extend(Vec::from_iter(names.iter().filter_map(|name| name.parent()?.child(b"*").ok())));
    for cut in cuts {
        let mut last = cut.clone();
        for count in 0.. {
            // This name follows `last` immediately in canonical order.
            let Some(from) = last.child(&[0]).ok().filter(|_| count < FEW) else { return Ok(None) };
            let lines = client.first_records_from(title, &from).await?;
            let next = lines.first().and_then(|line| Name::parse(owner_of(line), None).ok());
            let Some(next) = next.filter(|next| next.is_within(cut)) else { break };
            names.insert(next.clone());
            last = next;
        }
    }
    Ok(Some(names))
}

fn puts<'a>(changes: impl Iterator<Item = &'a RecordChange>) -> impl Iterator<Item = Place> {
    changes.filter(|change| matches!(change, RecordChange::Put { .. })).map(RecordChange::place)
}
