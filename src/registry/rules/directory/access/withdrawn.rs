//! The grants that a title's keys have ended on purpose, from protocol version 19.
//!
//! Clients consult this list, so that an outdated copy of the records does not restore access. Replicas refuse nothing
//! because of it. A grant leaves the list when it is published again, or when newer ones displace it.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::grant::{RecordKind, hex_in_json};
use crate::directory::Directory;
use crate::directory::rrsets::Rrsets;
use crate::limits::MAX_WITHDRAWN_GRANTS;
use torrens_core::crypto::digest::hash;
use torrens_zone::case::canonical;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// Which of the grants that a request deletes are listed.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Withdrawal {
    #[default]
    None,
    /// Login keys, signing keys and consents. Tools rotate the other grants by deleting them.
    Personal,
    All,
}

impl Withdrawal {
    /// Whether the deleted records of this RRset are listed.
    pub fn covers(self, name: &Name, rtype: Rtype) -> bool {
        use RecordKind::{Consent, Login, SigningKey};
        match self {
            Self::None => false,
            Self::Personal => matches!(RecordKind::of(name, rtype), Some(Login | SigningKey | Consent)),
            Self::All => GrantTag::applies_to(name, rtype),
        }
    }
}

/// The kind of a record, and a short digest. A collision causes a needless refusal, or a wrong author in a
/// report and for `--keep-own`. The latter needs an owner to publish a record that the attacker has chosen.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct GrantTag(#[serde(with = "hex_in_json")] [u8; 8]);

impl GrantTag {
    /// Ignores what tools change in their copies: the TTL, the case of names, and the division of text into strings.
    pub fn of(name: &Name, rtype: Rtype, rdata: &[u8]) -> Self {
        let data = if rtype == Rtype::TXT { joined(rdata).into() } else { canonical(rtype, rdata) };
        let digest = hash("torrens v1 grant tag", &[name.as_wire(), &rtype.0.to_be_bytes(), &data]);
        let kind = match RecordKind::of(name, rtype) {
            Some(RecordKind::Login) => 1,
            Some(RecordKind::HostKey) => 2,
            Some(RecordKind::SigningKey) => 3,
            Some(RecordKind::TlsKey) => 4,
            Some(RecordKind::Consent) => 5,
            Some(RecordKind::ChallengeAlias) => 6,
            Some(RecordKind::Challenge | RecordKind::Referral) | None => 0,
        };
        Self(std::array::from_fn(|index| if index == 0 { kind } else { digest.0[index] }))
    }

    fn kind(self) -> usize {
        self.0[0].into()
    }

    /// Whether the records of this RRset can be listed. Any CNAME record can be a link in a challenge alias.
    pub fn applies_to(name: &Name, rtype: Rtype) -> bool {
        rtype == Rtype::CNAME || RecordKind::of(name, rtype).is_some_and(RecordKind::is_lasting_grant)
    }
}

fn joined(mut rdata: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(rdata.len());
    while let Some((string, rest)) = rdata.split_first().and_then(|(&size, rest)| rest.split_at_checked(size.into())) {
        text.extend_from_slice(string);
        rdata = rest;
    }
    text
}

/// The owner name, type and RDATA of a record.
pub(in crate::directory) type RecordRef<'a> = (&'a Name, Rtype, &'a [u8]);

/// The records at `names` that can be listed, and that `other` lacks.
pub(in crate::directory) fn only_in<'a>(one: &'a Rrsets, other: &Rrsets, names: &[Name]) -> Vec<RecordRef<'a>> {
    let mut records = Vec::new();
    for ((name, rtype), rrset) in names.iter().flat_map(|name| one.at(name)) {
        if GrantTag::applies_to(name, *rtype) {
            let others = other.get(name, *rtype).map_or(&[][..], Rrset::rdatas);
            let missing = rrset.rdatas().iter().filter(|rdata| others.binary_search(rdata).is_err());
            records.extend(missing.map(|rdata| (name, *rtype, rdata.as_slice())));
        }
    }
    records
}

impl Directory {
    /// Unstable: oldest first.
    #[doc(hidden)]
    pub fn withdrawn_grants(&self, title: &Name) -> &[GrantTag] {
        self.access.withdrawn.get(title).map_or(&[], Vec::as_slice)
    }

    /// The title's list after an operation, unless it stays as it is.
    pub(in crate::directory) fn withdrawn_after(
        &self,
        title: &Name,
        published: &[RecordRef<'_>],
        mut ended: Vec<RecordRef<'_>>,
    ) -> Option<Vec<GrantTag>> {
        let listed = self.withdrawn_grants(title);
        if ended.is_empty() && (listed.is_empty() || published.is_empty()) {
            return None;
        }
        // If one request overflows the list, its login keys count as the newest.
        ended.sort_by_cached_key(|(name, rtype, _)| RecordKind::of(name, *rtype).map(Reverse));
        let tag = |&(name, rtype, rdata): &RecordRef<'_>| GrantTag::of(name, rtype, rdata);
        let ended = Vec::from_iter(ended[ended.len().saturating_sub(MAX_WITHDRAWN_GRANTS)..].iter().map(tag));
        let outdated: BTreeSet<GrantTag> = published.iter().map(tag).chain(ended.iter().copied()).collect();
        let mut list = Vec::from_iter(listed.iter().copied().filter(|tag| !outdated.contains(tag)).chain(ended));
        forget_oldest(&mut list);
        Some(list)
    }
}

/// Shortens the most numerous kinds first. A delegate for TLSA records could otherwise make a title forget its login keys.
fn forget_oldest(list: &mut Vec<GrantTag>) {
    let mut counts = [0usize; 256];
    list.iter().for_each(|tag| counts[tag.kind()] += 1);
    let mut excess = [0usize; 256];
    let kinds = Vec::from_iter((0..counts.len()).filter(|&kind| counts[kind] > 0));
    for _ in MAX_WITHDRAWN_GRANTS..list.len() {
        let Some(&largest) = kinds.iter().max_by_key(|&&kind| counts[kind] - excess[kind]) else { break };
        excess[largest] += 1;
    }
    list.retain(|tag| {
        let is_kept = excess[tag.kind()] == 0;
        excess[tag.kind()] -= usize::from(!is_kept);
        is_kept
    });
}
