//! Owners, who register names, change records and request certificates.
//!
//! Each acts on one title, one operation after another, and submits each until f + 1 members show its outcome.

use std::sync::Arc;

use super::Cluster;
use super::hooks::Event;
use crate::check::Sight;
use crate::delays::{MS, Micros};
use crate::operation::{Act, Submitted, next_key};
use crate::stream::Stream;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::SecretKey;
use torrens_harness::world::Stop;
use torrens_registry::directory::operation::{Operation, SignedOperation};
use torrens_registry::directory::rules::WITH_OWNER_SIGNATURES;
use torrens_registry::protocol::envelope;
use torrens_registry::protocol::outcome::Outcome;
use torrens_zone::name::Name;

/// The interval at which an owner looks for its outcome.
const POLL: Micros = 100 * MS;
/// The time after which it submits the operation again, to all members.
const PATIENCE: Micros = 1500 * MS;
/// Its longest pause between two operations.
const PAUSE: Micros = 800 * MS;
const VALID_S: u64 = 1800;

pub struct Owners {
    /// The number of owners that are kept active. With 0, the active ones finish and no others follow.
    pub concurrent: usize,
    /// What each of those does, after which another takes its place.
    pub acts: Vec<Act>,
    /// The percentage of registrations that are sealed.
    pub sealed: u64,
    /// Without retries, an operation goes to one member, once.
    pub retries: bool,
    /// The accepted operations, with their positions.
    pub confirmed: Vec<(Submitted, u64)>,
    /// The highest position of an outcome that an owner has seen.
    pub last_position: u64,
    active: Vec<Owner>,
    started: u64,
    rng: Stream,
}

struct Owner {
    key: SecretKey,
    title: Name,
    /// Whether other owners may want the same title. Otherwise all its operations are valid.
    is_contested: bool,
    acts: Vec<Act>,
    sequence: usize,
    previous: Digest,
    pending: Option<Pending>,
    /// When it next submits an operation, for the first time or again.
    due: Micros,
}

struct Pending {
    submitted: Submitted,
    operation: Arc<[u8]>,
    /// The key that it was sealed to, and the envelope.
    sealed: Option<(Vec<u8>, Arc<[u8]>)>,
}

impl Owners {
    pub fn new(seed: u64) -> Self {
        Self {
            concurrent: 0,
            acts: vec![Act::Register, Act::Set(1), Act::Set(2)],
            sealed: 50,
            retries: true,
            confirmed: Vec::new(),
            last_position: 0,
            active: Vec::new(),
            started: 0,
            rng: Stream::new(seed, "owners", 0),
        }
    }

    pub fn is_idle(&self) -> bool {
        self.active.is_empty()
    }

    /// Ends all pauses.
    pub fn hurry(&mut self, now: Micros) {
        self.active.iter_mut().for_each(|owner| owner.due = now);
    }
}

impl Cluster {
    /// Adds an owner with a title of its own, who starts at once.
    pub fn add_owner(&mut self, acts: Vec<Act>) {
        self.add_owner_after(0, acts, false);
    }

    /// Adds an owner who starts later, and returns its title. All contested owners want the same one.
    pub fn add_owner_after(&mut self, after: Micros, acts: Vec<Act>, is_contested: bool) -> Name {
        self.owners.started += 1;
        let label = if is_contested { "shared".to_owned() } else { format!("owner-{}", self.owners.started) };
        let title = Name::parse(&label, Some(&self.founders.genesis().zones[0].apex)).expect("a valid label");
        let seed = hash("torrens simulated owner", &[&self.seed.to_be_bytes(), &self.owners.started.to_be_bytes()]);
        let (key, due) = (SecretKey::from_seed(&seed.0), self.now + after);
        let previous = Digest::ZERO;
        let owner = Owner { key, title: title.clone(), is_contested, acts, sequence: 0, previous, pending: None, due };
        self.owners.active.push(owner);
        title
    }

    /// Submits a valid request of a script, until [`Self::newest`] has accepted it.
    pub(crate) fn execute(&mut self, what: &str, request: &[u8]) -> Result<Outcome, Stop> {
        let digest = SignedOperation::digest_of_bytes(request);
        let find = |cluster: &Self| -> Option<Outcome> {
            let snapshot = cluster.newest().filter(|machine| machine.knows(&digest))?.snapshot();
            snapshot.outcomes.get(&digest).cloned()
        };
        self.checks.scripted(digest);
        self.insist(&format!("{what} is executed"), &[Arc::from(request)], |cluster| find(cluster).is_some())?;
        let outcome = find(self).expect("it is executed");
        self.owners.last_position = self.owners.last_position.max(outcome.position);
        if let Err(refusal) = &outcome.result {
            return Err(Stop::violation("validity", format!("{what} was refused: {refusal:?}")));
        }
        Ok(outcome)
    }

    pub(super) fn poll_owners(&mut self) {
        self.schedule(POLL, Event::Owners);
        if self.newest().is_none() {
            return;
        }
        while self.owners.active.len() < self.owners.concurrent {
            self.add_owner(self.owners.acts.clone());
        }
        let mut owners = std::mem::take(&mut self.owners.active);
        owners.retain_mut(|owner| self.poll_owner(owner));
        self.owners.active = owners;
    }

    /// Returns whether the owner has more to do.
    fn poll_owner(&mut self, owner: &mut Owner) -> bool {
        let Some(pending) = &mut owner.pending else {
            if self.now >= owner.due {
                self.submit_next(owner);
            }
            return true;
        };
        let Some(Outcome { position, result, .. }) = self.outcome(&pending.submitted.digest) else {
            if self.owners.retries && self.now >= owner.due {
                owner.due = self.now + PATIENCE;
                self.submit_pending(pending, &self.members());
            }
            return true;
        };
        self.owners.last_position = self.owners.last_position.max(position);
        if let Err(refusal) = &result {
            if !owner.is_contested {
                self.violate(
                    "validity",
                    format!("{:?} on {} was refused: {refusal:?}", pending.submitted.act, owner.title),
                );
            }
            return false;
        }
        self.count("operations confirmed");
        self.owners.confirmed.push((pending.submitted.clone(), position));
        (owner.pending, owner.due) = (None, self.world.now + self.owners.rng.below(PAUSE));
        owner.sequence < owner.acts.len()
    }

    /// Signs the owner's next operation, and submits it to at most f + 1 members.
    fn submit_next(&mut self, owner: &mut Owner) {
        let act = match owner.acts[owner.sequence] {
            Act::Publish(number) if self.observed.version < WITH_OWNER_SIGNATURES => Act::Set(number),
            act => act,
        };
        let title = owner.title.clone();
        let sequence = owner.sequence as u64;
        let operation = Operation {
            network: self.observed.network,
            zone: self.founders.genesis().zones[0].apex.clone(),
            title: title.clone(),
            sequence,
            previous: owner.previous,
            valid_until: self.time().later_by(VALID_S),
            action: act.action(&title),
        };
        let new_key = if let Act::Rekey(number) = act { Some(next_key(number)) } else { None };
        let signers: Vec<_> = [&owner.key].into_iter().chain(&new_key).collect();
        let signed = operation.sign_by_all(&signers).expect("the keys differ");
        let operation = signed.to_bytes().into();
        let digest = signed.verify().expect("it was just signed").digest();
        let submitted = Submitted { digest, envelope: None, title, owner: owner.key.public().0, act, sequence };
        if let Some(key) = new_key {
            owner.key = key;
        }
        let is_sealed = act == Act::Register && self.owners.rng.chance(self.owners.sealed, 100);
        let pending = owner.pending.insert(Pending { submitted, operation, sealed: is_sealed.then(Default::default) });
        (owner.sequence, owner.previous, owner.due) = (owner.sequence + 1, digest, self.now + PATIENCE);
        let most = if self.owners.retries { self.epoch().public.committee.kernel_threshold() } else { 1 };
        let mut members = self.members();
        self.owners.rng.shuffle(&mut members);
        members.truncate(self.owners.rng.between(1, most as u64) as usize);
        self.submit_pending(pending, &members);
    }

    /// Seals the operation again if the sealing key has been replaced.
    fn submit_pending(&mut self, pending: &mut Pending, members: &[ReplicaId]) {
        let Some(key) = self.newest().map(|machine| machine.keys().sealing().key()) else { return };
        if let Some(sealed) = pending.sealed.as_mut().filter(|(used, _)| used[..] != key.to_bytes()[..]) {
            let envelope = envelope::seal(&pending.operation, &key, &mut self.owners.rng.generator());
            pending.submitted.envelope = Some(envelope::digest_of_bytes(&envelope));
            *sealed = (key.to_bytes().to_vec(), envelope.into());
        }
        self.see(&Sight::Submitted(&pending.submitted));
        let bytes = pending.sealed.as_ref().map_or(&pending.operation, |(_, envelope)| envelope);
        members.iter().for_each(|&member| self.submit(member, bytes));
    }

    /// The outcome that f + 1 correct members show.
    fn outcome(&self, digest: &Digest) -> Option<Outcome> {
        let showing = || self.correct().filter(|(_, replica)| replica.machine().knows(digest));
        let seats: ReplicaSet = showing().filter_map(|(id, _)| self.epoch().seat_of(id)).collect();
        let (_, replica) = showing().next().filter(|_| self.epoch().public.committee.is_kernel(seats))?;
        replica.machine().snapshot().outcomes.get(digest).cloned()
    }
}
