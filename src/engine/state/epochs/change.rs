//! The changes that start, cancel and schedule transitions.

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_REPLICAS, MAX_TRANSITION_S, TRANSITION_DEFAULT_S};
use crate::membership::{Member, Membership};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_threshold::keys::KeyNumber;

/// Starts the next epoch. Without any change of members or structure, it is a refresh.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EpochChange {
    /// The seats of the members that leave.
    pub remove: Vec<ReplicaId>,
    /// The newcomers' cards, as text.
    pub add: Vec<String>,
    /// The failure structure, over the seats of the next epoch. By default, the current one stays if the number of members
    /// does, and a threshold tolerates as many faults as it can otherwise.
    pub committee: Option<Committee>,
    /// Treats every current key as exposed, for example after backups were stolen.
    pub replace_keys: bool,
    /// Seconds after which the transition is abandoned.
    pub within: u32,
}

/// The members of the next epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Roster {
    pub committee: Committee,
    /// All members, by seat.
    pub members: Vec<Member>,
    /// The newcomers, in the order of their cards.
    pub newcomers: Vec<Member>,
}

/// The text with which a newcomer introduces itself.
pub trait MemberCard {
    /// Verifies a card. Returns the member, whose peer id and first epoch are assigned later, and the card's fingerprint.
    fn read(text: &str) -> Result<(Member, String), String>;

    /// Unstable: the identity of the post-quantum key on a valid card, if it has one.
    #[doc(hidden)]
    fn member_key(_text: &str) -> Option<PublicKey> {
        None
    }
}

/// Why an [`EpochChange`] is invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RosterError {
    #[error("the time limit must be between 1 second and {} days", MAX_TRANSITION_S / 86_400)]
    TimeLimit,
    #[error("{0} is not a member of this cluster")]
    UnknownSeat(ReplicaId),
    #[error("{0} is listed twice")]
    RepeatedSeat(ReplicaId),
    #[error(
        "members, newcomers and those that have just left are limited to {MAX_REPLICAS} together, which cannot be \
         raised: remove members and refresh first"
    )]
    TooMany,
    #[error("{0}")]
    Card(String),
    #[error(
        "the card {fingerprint} of {name} is a duplicate: its keys are already in use. Each newcomer needs its own card"
    )]
    DuplicateCard { fingerprint: String, name: String },
    #[error("two members would have the address {0}")]
    DuplicateAddress(String),
    #[error("{0} members would remain, and it takes {FEWEST} to have a quorum with one of them faulty")]
    TooFew(usize),
    #[error("this cluster has weights or classes: give the next structure")]
    NoStructure,
    #[error("{0}")]
    Structure(String),
}

const FEWEST: usize = 4;

/// Abandons the transition in progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CancelEpoch {
    /// [`super::Transition::key_entry`].
    pub transition: KeyNumber,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RefreshSchedule {
    /// Seconds between refreshes, or `None` to stop them.
    pub interval: Option<u32>,
}

impl Default for EpochChange {
    fn default() -> Self {
        Self { remove: Vec::new(), add: Vec::new(), committee: None, replace_keys: false, within: TRANSITION_DEFAULT_S }
    }
}

impl EpochChange {
    /// Validates the change and assigns seats. Newcomers get the free peer ids that follow `last_peer_id`.
    pub fn roster<C: MemberCard>(
        &self,
        membership: &Membership,
        committee: &Committee,
        last_peer_id: Option<ReplicaId>,
    ) -> Result<Roster, RosterError> {
        if !(1..=MAX_TRANSITION_S).contains(&self.within) {
            return Err(RosterError::TimeLimit);
        }
        let mut seats: Vec<Option<Member>> = membership.members.iter().cloned().map(Some).collect();
        for id in &self.remove {
            let seat = seats.get_mut(id.index()).ok_or(RosterError::UnknownSeat(*id))?;
            seat.take().ok_or(RosterError::RepeatedSeat(*id))?;
        }
        let newcomers = self.newcomers::<C>(membership, last_peer_id)?;
        let members = fill_seats(seats, newcomers.clone());
        check_addresses(&members)?;
        let committee = self.next_committee(committee, members.len())?;
        Ok(Roster { committee, members, newcomers })
    }

    fn newcomers<C: MemberCard>(
        &self,
        membership: &Membership,
        last_peer_id: Option<ReplicaId>,
    ) -> Result<Vec<Member>, RosterError> {
        let taken: ReplicaSet = membership.peers().map(|member| member.peer_id).collect();
        let first = last_peer_id.map_or(0, |id| id.index() + 1);
        let ids = (first..first + MAX_REPLICAS).map(|id| ReplicaId((id % MAX_REPLICAS) as u8));
        let mut free = ids.filter(|id| !taken.contains(*id));
        let mut newcomers: Vec<Member> = Vec::new();
        for text in &self.add {
            let peer_id = free.next().ok_or(RosterError::TooMany)?;
            let (member, fingerprint) = C::read(text).map_err(RosterError::Card)?;
            let is_used = |key| membership.is_member_key(key) || newcomers.iter().any(|other| other.uses(key));
            if member.block_key == member.link_key || is_used(&member.block_key) || is_used(&member.link_key) {
                return Err(RosterError::DuplicateCard { fingerprint, name: member.name.unwrap_or_default() });
            }
            newcomers.push(Member { peer_id, joined: membership.epoch + 1, ..member });
        }
        Ok(newcomers)
    }

    fn next_committee(&self, current: &Committee, members: usize) -> Result<Committee, RosterError> {
        if members < FEWEST.min(current.len()) {
            return Err(RosterError::TooFew(members));
        }
        let committee = match &self.committee {
            Some(committee) => committee.clone(),
            None if members == current.len() => return Ok(current.clone()),
            None if current.is_threshold() => {
                Committee::new(members).map_err(|error| RosterError::Structure(error.to_string()))?
            }
            None => return Err(RosterError::NoStructure),
        };
        if committee.len() != members {
            let reason = format!("the structure is for {} members, but there would be {members}", committee.len());
            return Err(RosterError::Structure(reason));
        }
        Ok(committee)
    }
}

/// Puts newcomers into vacated seats and then at the end, and closes the remaining gaps from the end.
fn fill_seats(mut seats: Vec<Option<Member>>, newcomers: Vec<Member>) -> Vec<Member> {
    for newcomer in newcomers {
        match seats.iter_mut().find(|seat| seat.is_none()) {
            Some(seat) => *seat = Some(newcomer),
            None => seats.push(Some(newcomer)),
        }
    }
    while let Some(gap) = seats.iter().position(Option::is_none) {
        seats.swap_remove(gap);
    }
    seats.into_iter().flatten().collect()
}

fn check_addresses(members: &[Member]) -> Result<(), RosterError> {
    let mut addresses: Vec<&String> = members.iter().flat_map(|it| it.http.iter().chain(&it.peers)).collect();
    addresses.sort();
    match addresses.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(RosterError::DuplicateAddress(pair[0].clone())),
        None => Ok(()),
    }
}
