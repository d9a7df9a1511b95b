//! How an epoch change prepares the next roster: its members announce their keys, and the current ones endorse it.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Attestations, ROSTERS_ROW, Roster, Rosters};
use crate::epochs::{self, EpochChange, Epochal, MemberCard, Transition};
use crate::machine::{ExecutedBy, Machine};
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{PublicKey, Signature};
use torrens_core::internal::{Countersignature, MemberKey};
use torrens_core::rows::{Row, Table};
use torrens_threshold::keys::KeyNumber;

/// The key of the row of [`MemberKeys`] in [`Table::Meta`]. It is absent in a cluster without member keys.
pub const MEMBER_KEYS_ROW: &[u8] = b"member-keys";
/// Followed by the index of a roster. The value is the [`Attestations`] with which the previous roster endorsed it.
const ENDORSEMENT_ROW: &[u8] = b"roster-endorsement/";

/// What replicas need beyond the rosters.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct MemberKeys {
    /// The keys of the last two rosters, and those announced for the next, by identity.
    keys: BTreeMap<PublicKey, MemberKey>,
    /// Set during a transition that needs another roster.
    pub(crate) next: Option<NextRoster>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct NextRoster {
    /// By peer id. During a migration, it has only the members that have announced their keys.
    identities: BTreeMap<ReplicaId, PublicKey>,
    /// `None` for the first roster, which needs no endorsement.
    endorsement: Option<Attestations>,
}

/// Announces the speaker's key if the state lacks it, and otherwise endorses the next roster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RosterStatement {
    /// A countersignature on the message from [`needed_from`].
    pub signature: Countersignature,
    /// Shows that the speaker's approval key is its first block key, which the migration replaces.
    pub binding: Option<Signature>,
}

impl MemberKeys {
    pub fn from_row(value: &[u8]) -> Option<Self> {
        codec::decode(value, value.len()).ok()
    }

    pub fn get(&self, identity: &PublicKey) -> Option<&MemberKey> {
        self.keys.get(identity)
    }

    /// Whether a roster is being prepared.
    pub fn is_preparing(&self) -> bool {
        self.next.is_some()
    }

    /// Whether a roster is being prepared, and the key of this member of the next epoch is missing.
    pub(crate) fn awaits(&self, peer_id: ReplicaId) -> bool {
        let is_known = |next: &NextRoster| next.identities.get(&peer_id).is_some_and(|it| self.keys.contains_key(it));
        self.next.as_ref().is_some_and(|next| !is_known(next))
    }

    /// Whether a roster is being prepared, and needs the endorsement of this current member. Proofs carry every one.
    fn lacks_endorsement_of(&self, seat: ReplicaId, current: &Committee) -> bool {
        self.endorsement().is_some_and(|it| !it.contains_key(&seat) && !current.is_quorum(it.keys().copied().collect()))
    }

    fn endorsement(&self) -> Option<&Attestations> {
        self.next.as_ref()?.endorsement.as_ref()
    }

    /// Whether the next epoch has a complete roster, or needs no other.
    pub(crate) fn allows_close(&self, transition: &Transition, current: &Committee) -> bool {
        transition.members.iter().all(|member| !self.awaits(member.peer_id))
            && self.endorsement().is_none_or(|it| current.is_quorum(it.keys().copied().collect()))
    }

    /// Ends the preparation of a roster, whether or not it is among `rosters` now.
    pub(crate) fn conclude(&mut self, rosters: &Rosters) {
        self.next = None;
        self.keys.retain(|identity, _| rosters.all.iter().rev().take(2).any(|it| it.members.contains(identity)));
    }
}

impl NextRoster {
    /// What a post-quantum cluster prepares if `change` gives it the members `next`. `None` if the roster stays. The newcomers'
    /// member keys become their approval keys.
    pub(crate) fn after<M: Machine>(machine: &M, change: &EpochChange, next: &mut epochs::Roster) -> Option<Self> {
        let (membership, current) = (machine.membership(), machine.membership().rosters.all.last()?);
        if change.add.is_empty() && change.remove.is_empty() && next.committee == current.committee {
            return None;
        }
        let members = membership.members.iter().map(|member| member.peer_id).zip(current.members.iter().copied());
        let newcomers = next.newcomers.iter_mut().zip(&change.add).filter_map(|(member, card)| {
            member.approval_key = M::Card::member_key(card)?;
            Some((member.peer_id, member.approval_key))
        });
        Some(Self { identities: members.chain(newcomers).collect(), endorsement: Some(Attestations::new()) })
    }
}

/// Starts the refresh that makes a cluster post-quantum. The caller must have checked that a refresh can start.
pub fn start_migration<M: Machine>(machine: &mut M, executed: &mut ExecutedBy<M>) {
    machine.start_transition(&EpochChange::default(), executed);
    machine.change_epochs(executed, |epochs| {
        epochs.member_keys.next = epochs.transition.is_some().then(NextRoster::default);
    });
}

/// Stores the roster that a new cluster's membership has, with its keys. Does nothing without keys.
pub fn store_founding_roster<M: Machine>(machine: &mut M, keys: Vec<MemberKey>, executed: &mut ExecutedBy<M>) {
    if keys.is_empty() {
        return;
    }
    executed.rows.push(Row::put(Table::Meta, ROSTERS_ROW, codec::encode(&machine.membership().rosters)));
    machine.change_epochs(executed, |epochs| {
        epochs.member_keys.keys = keys.into_iter().map(|key| (key.identity(), key)).collect();
    });
}

/// The identities that countersign statements, by speaker id. `None` unless the cluster is post-quantum.
pub fn speakers(machine: &impl Machine) -> Option<Vec<PublicKey>> {
    let (membership, next) = (machine.membership(), machine.core().epochs.member_keys.next.as_ref());
    let newcomers = membership.joining.iter().map_while(|member| next?.identities.get(&member.peer_id));
    Some(membership.rosters.all.last()?.members.iter().chain(newcomers).copied().collect())
}

/// The roster that is being prepared, once the state has all its keys.
pub(crate) fn next_roster(machine: &impl Machine) -> Option<Roster> {
    let epochs = &machine.core().epochs;
    let (transition, next) = (epochs.transition.as_ref()?, epochs.member_keys.next.as_ref()?);
    let identity = |peer_id| next.identities.get(&peer_id).filter(|_| !epochs.member_keys.awaits(peer_id)).copied();
    let members = transition.members.iter().map(|member| identity(member.peer_id)).collect::<Option<_>>()?;
    Some(Roster { since: machine.epoch() + 1, committee: transition.committee.clone(), members })
}

/// Keeps the endorsement of the roster that is being prepared, if it has one.
pub(crate) fn record_endorsement<M: Machine>(machine: &mut M, executed: &mut ExecutedBy<M>) {
    let Some(endorsement) = machine.core().epochs.member_keys.endorsement().cloned() else { return };
    let key = endorsement_key(machine.membership().rosters.all.len());
    executed.rows.push(Row::put(Table::Meta, key, codec::encode(&endorsement)));
    machine.change_epochs(executed, |epochs| epochs.roster_endorsements.push(Arc::new(endorsement)));
}

/// Reads the endorsements of `rosters` from all of [`Table::Meta`].
pub fn load_endorsements(meta: &BTreeMap<Vec<u8>, Vec<u8>>, rosters: &Rosters) -> Option<Vec<Arc<Attestations>>> {
    let load = |index| codec::decode(meta.get(&endorsement_key(index))?, usize::MAX).ok().map(Arc::new);
    (1..rosters.all.len()).map(load).collect()
}

fn endorsement_key(index: usize) -> Vec<u8> {
    [ENDORSEMENT_ROW, &(index as u64).to_be_bytes()].concat()
}

/// What the next roster needs from a speaker: `None` if nothing, and otherwise the message to countersign, once there is one.
pub fn needed_from(machine: &impl Machine, speaker: ReplicaId) -> Option<Option<Digest>> {
    let core = machine.core();
    if let Some((transition, peer_id)) = unannounced(machine, speaker) {
        let place = codec::encode(&(transition, peer_id));
        return Some(Some(hash("torrens v1 member key announcement", &[&core.network.0, &place])));
    }
    let current = machine.membership().rosters.all.last()?;
    // An endorsement outlasts a cancellation, so it waits until the newcomers count as members anyway: they have shares.
    let next = || next_roster(machine).filter(|_| machine.is_dealt());
    (core.committee.contains(speaker) && core.epochs.member_keys.lacks_endorsement_of(speaker, &core.committee))
        .then(|| next().map(|next| current.endorsement_message(&core.network, &codec::encode(&next))))
}

/// The transition and the speaker's peer id, if it has yet to announce its key.
fn unannounced(machine: &impl Machine, speaker: ReplicaId) -> Option<(KeyNumber, ReplicaId)> {
    let epochs = &machine.core().epochs;
    let transition = epochs.transition.as_ref()?;
    let peer_id = transition.members.iter().find(|member| member.speaker == speaker)?.peer_id;
    epochs.member_keys.awaits(peer_id).then_some((transition.key_entry, peer_id))
}

impl RosterStatement {
    /// Validates the statement of `speaker` in the current state, and returns its key. The error is not replicated state.
    pub fn check(&self, machine: &impl Machine, speaker: ReplicaId) -> Result<MemberKey, String> {
        let message = needed_from(machine, speaker).flatten();
        let message = message.ok_or_else(|| format!("no roster needs a signature of {speaker} now"))?;
        let key = self.signature.signer(&message).ok_or("the countersignature is invalid")?;
        let is_own = match speakers(machine) {
            Some(speakers) => speakers.get(speaker.index()) == Some(&key.identity()),
            None => machine.core().epochs.member_keys.get(&key.identity()).is_none(),
        };
        if !is_own {
            return Err(format!("{} is not the member key of {speaker}", key.identity()));
        }
        let is_online = |approval_key| self.binding.is_some_and(|binding| key.derives_from(approval_key, &binding));
        match machine.membership().member(speaker).map(|member| &member.approval_key) {
            Some(approval_key) if !approval_key.is_post_quantum() && !is_online(approval_key) => {
                Err(format!("{speaker} must first replace its offline approval key with a post-quantum one"))
            }
            _ => Ok(key),
        }
    }

    /// Applies the statement, unless it fails [`Self::check`].
    pub fn apply<M: Machine>(&self, machine: &mut M, speaker: ReplicaId, executed: &mut ExecutedBy<M>) {
        let Ok(key) = self.check(machine, speaker) else { return };
        let unannounced = unannounced(machine, speaker);
        machine.change_epochs(executed, |epochs| {
            let MemberKeys { keys, next: Some(next) } = &mut epochs.member_keys else { return };
            if let Some((_, peer_id)) = unannounced {
                next.identities.insert(peer_id, key.identity());
                keys.insert(key.identity(), key);
            } else if let Some(endorsement) = &mut next.endorsement {
                endorsement.insert(speaker, self.signature.clone());
            }
        });
    }
}
