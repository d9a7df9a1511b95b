//! The state of epochs as `torrens status` shows it.

use serde::{Deserialize, Serialize};

use crate::governance::Member;
use torrens_core::committee::ReplicaId;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// The body of `/v1/epoch`. The released types in it cannot gain fields.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EpochReply {
    #[serde(flatten)]
    pub report: EpochReport,
    /// One for each of [`EpochReport::keys`]. Older replicas omit it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_owners: Vec<KeyOwner>,
}

/// What a key belongs to. At most one field is set. Unlike an enum, this stays readable if a release adds a kind.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct KeyOwner {
    pub zone: Option<Name>,
    pub issuer: Option<u32>,
    pub root: Option<u32>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EpochReport {
    pub epoch: u64,
    /// The failure structure, in words.
    pub structure: String,
    pub members: Vec<MemberReport>,
    /// The members that left at the start of this epoch.
    pub former: Vec<MemberReport>,
    /// The members that missed the latest epoch change, and kept their block and link keys.
    pub stale_keys: Vec<MemberReport>,
    pub transition: Option<TransitionReport>,
    pub failure: Option<FailureReport>,
    /// Seconds between automatic refreshes.
    pub refresh_interval: Option<u32>,
    pub next_refresh: Option<Timestamp>,
    /// The keys in use of which former members have shares.
    pub keys: Vec<KeyExposure>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemberReport {
    /// Its seat in the current epoch.
    pub seat: Option<ReplicaId>,
    pub peer_id: ReplicaId,
    pub name: Option<String>,
    /// Its first epoch.
    pub joined: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TransitionReport {
    /// The number that [`super::CancelEpoch`] takes.
    pub number: u64,
    /// [`super::Phase::as_str`].
    pub phase: String,
    pub expires: Timestamp,
    /// By seat in the next epoch.
    pub members: Vec<MemberReport>,
    pub waiting_for: Vec<MemberReport>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailureReport {
    pub at: Timestamp,
    /// A sentence without a final full stop.
    pub reason: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyExposure {
    /// Such as "the state root key" or "key 12345 of example.".
    pub key: String,
    /// Whether former members could use it together.
    pub exposed: bool,
    /// How many former members have shares from one epoch, if that is too few to use it.
    pub former_holders: Option<usize>,
    /// What replaces an exposed key, as a sentence without a final full stop.
    pub remedy: Option<String>,
}

impl MemberReport {
    pub fn new(member: &Member, seat: Option<ReplicaId>) -> Self {
        Self { seat, peer_id: member.peer_id, name: member.name.clone(), joined: member.joined }
    }
}

impl std::fmt::Display for MemberReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.seat, &self.name) {
            (Some(seat), Some(name)) => write!(f, "{seat} ({name})"),
            (Some(seat), None) => write!(f, "{seat}"),
            (None, Some(name)) => f.write_str(name),
            (None, None) => write!(f, "peer {}", self.peer_id.0),
        }
    }
}
