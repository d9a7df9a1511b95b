//! The proposals and reports about [epochs](torrens_state::epochs).

pub(crate) mod report;
#[cfg(test)]
mod tests;

pub use self::report::{EpochReport, FailureReport, KeyExposure, MemberReport, TransitionReport};
use super::card::Card;
use super::{Describe, Member, Membership, Subject};
use crate::directory::terms::Period;
use crate::limits::MAX_REPLICAS;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::ed25519::PublicKey;
pub use torrens_state::epochs::*;

/// [`EpochChange::roster`], with errors that name the commands to use.
pub fn roster(
    change: &EpochChange,
    membership: &Membership,
    committee: &Committee,
    last_peer_id: Option<ReplicaId>,
) -> Result<Roster, String> {
    change.roster::<Card>(membership, committee, last_peer_id).map_err(|error| {
        let advice = match error {
            RosterError::UnknownSeat(_) => ": use a seat from `torrens status`",
            RosterError::DuplicateCard { .. } => " from `torrens operator new`",
            RosterError::TooFew(_) => ": use `replace-member`, or add a member first",
            RosterError::NoStructure => " with --structure",
            _ => "",
        };
        format!("{error}{advice}")
    })
}

impl MemberCard for Card {
    fn read(text: &str) -> Result<(Member, String), String> {
        let card = Self::parse(text).map_err(|error| error.to_string())?;
        let (mut member, fingerprint) = (Member::new(card.identity, card.link), card.fingerprint());
        let facts = card.facts;
        (member.name, member.service) = (Some(facts.name), Some(facts.dns));
        (member.http, member.peers) = (Some(facts.http), Some(facts.peers));
        Ok((member, fingerprint))
    }

    fn member_key(text: &str) -> Option<PublicKey> {
        Self::parse(text).ok()?.post_quantum_key()
    }
}

impl Describe for EpochChange {
    fn subject(&self) -> Subject {
        Subject::of_cluster("members")
    }

    fn kind(&self) -> Option<&'static str> {
        match (self.add.is_empty(), self.remove.is_empty()) {
            (false, false) => Some("replace-member"),
            (false, true) => Some("add-member"),
            (true, false) => Some("remove-member"),
            (true, true) => self.committee.as_ref().map(|_| "structure"),
        }
    }

    fn summary(&self) -> String {
        let name = |text: &String| Card::parse(text).map_or_else(|_| "an invalid card".into(), |card| card.facts.name);
        let added = self.add.iter().take(MAX_REPLICAS).map(name).collect::<Vec<_>>().join(", ");
        let removed = self.remove.iter().map(ReplicaId::to_string).collect::<Vec<_>>().join(", ");
        match (self.add.is_empty(), self.remove.is_empty()) {
            (false, false) => format!("replace {removed} with {added}"),
            (false, true) => format!("add {added}"),
            (true, false) => format!("remove {removed}"),
            (true, true) if self.committee.is_some() => "change the failure structure".into(),
            (true, true) => "refresh all shares".into(),
        }
    }

    fn details(&self) -> Vec<String> {
        let describe = |text: &String| match Card::parse(text) {
            Ok(card) => {
                let facts = &card.facts;
                let addresses = format!("DNS {}, API {}, peers {}", facts.dns, facts.http, facts.peers);
                format!("card {}: {}, {addresses}", card.fingerprint(), facts.name)
            }
            Err(error) => format!("invalid card: {error}"),
        };
        let mut lines: Vec<String> = self.add.iter().take(MAX_REPLICAS).map(describe).collect();
        lines.extend(self.committee.iter().map(|committee| format!("structure: {committee}")));
        lines.extend(self.replace_keys.then(|| "replace every key".into()));
        lines.push(format!("abandoned unless complete within {}", Period(self.within)));
        lines
    }
}

impl Describe for CancelEpoch {
    fn subject(&self) -> Subject {
        Subject::of_cluster("members")
    }

    fn summary(&self) -> String {
        format!("cancel epoch change {}", self.transition.0)
    }
}

impl Describe for RefreshSchedule {
    fn subject(&self) -> Subject {
        Subject::of_cluster("refresh-schedule")
    }

    fn summary(&self) -> String {
        match self.interval {
            Some(interval) => format!("refresh all shares every {}", Period(interval)),
            None => "stop scheduled refreshes".into(),
        }
    }
}
