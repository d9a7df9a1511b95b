//! This replica's part in key generation and resharing ([`torrens_threshold::keygen`]), and the store that keeps its shares.
//!
//! The shell calls [`Replica::tend_keys`] after each batch of inputs. The replica writes a secret to the store before
//! it sends anything that depends on it. If the store fails, the replica keeps running, signs with the shares that it
//! has, and retries.
//!
//! Each call does a bounded amount of work. A member that asks for pieces of the same key repeatedly is paced, over all keys
//! together. Dealings are not paced, because the selection can depend on one for a Byzantine member.
//!
//! The shares and keys of an epoch are erased once the next epoch has signed a state root. Until then the closing checkpoint
//! may still need them.

mod credentials;
mod disputes;
mod recovery;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand_core::RngCore;
use zeroize::Zeroizing;

use self::credentials::Prepared;
use self::recovery::{Recovery, is_urgent};
#[doc(hidden)]
pub use self::watch::{Unexplained, Watch, Watched};
use crate::host::LabelOf;
use crate::limits::{KEY_STEPS_PER_TURN, REPEATED_PIECES_BURST, REPEATED_PIECES_MS, SHARE_STORE_RETRY_MS};
use crate::{Host, Replica};
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::dealing::TransportKey;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::throttle::TokenBucket;
use torrens_core::time::Timestamp;
use torrens_state::epochs::Claim;
use torrens_state::{Epochal, Machine};
use torrens_threshold::keygen::{Checked, Key, KeyGeneration, Keys, Purpose, Secrets, Stage, Step};
use torrens_threshold::keys::KeyNumber;

/// An operation of a [`ShareStore`] failed. The store has reported why.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreFailed;

/// Durable storage for a replica's secrets, apart from its database.
pub trait ShareStore {
    fn list(&mut self) -> Result<Vec<KeyNumber>, StoreFailed>;

    /// `None` if there is no entry, or if it is damaged.
    fn read(&mut self, key: KeyNumber) -> Result<Option<Secrets>, StoreFailed>;

    /// Replaces the entry atomically and erases the old one. Returns only when the new one is durable.
    fn write(&mut self, key: KeyNumber, secrets: &Secrets) -> Result<(), StoreFailed>;

    fn erase(&mut self, key: KeyNumber) -> Result<(), StoreFailed>;
}

/// A store for tests and the simulator.
#[derive(Clone, Default)]
pub struct MemoryShares {
    pub entries: BTreeMap<KeyNumber, Secrets>,
    pub is_read_only: bool,
}

impl ShareStore for MemoryShares {
    fn list(&mut self) -> Result<Vec<KeyNumber>, StoreFailed> {
        Ok(self.entries.keys().copied().collect())
    }

    fn read(&mut self, key: KeyNumber) -> Result<Option<Secrets>, StoreFailed> {
        Ok(self.entries.get(&key).cloned())
    }

    fn write(&mut self, key: KeyNumber, secrets: &Secrets) -> Result<(), StoreFailed> {
        (!self.is_read_only).then(|| drop(self.entries.insert(key, secrets.clone()))).ok_or(StoreFailed)
    }

    fn erase(&mut self, key: KeyNumber) -> Result<(), StoreFailed> {
        (!self.is_read_only).then(|| drop(self.entries.remove(&key))).ok_or(StoreFailed)
    }
}

/// What [`Replica::tend_keys`] depends on: the version of the state's keys, whether erasing is allowed, and this
/// member's [`Claim`] together with whether the next epoch's shares are dealt.
type Inputs = (u64, bool, Option<(Claim, bool)>);

/// What the replica remembers between calls. All of it can be rebuilt from the state and the store.
pub(crate) struct Keeper<L> {
    /// The keys that may have an entry in the store, once it has been listed.
    stored: Option<BTreeSet<KeyNumber>>,
    /// Boxed, so that the map leaves no copy of a seed when it moves an entry.
    keys: BTreeMap<KeyNumber, Box<Tended<L>>>,
    /// Rate-limits repeated pieces that are sent through the log.
    pacing: Pacing,
    /// Rate-limits pieces that are sent over peer links.
    answers: Pacing,
    /// The peers whose pieces of any key wait for `pacing`.
    deferred: ReplicaSet,
    /// The inputs of the last call that left nothing to do.
    settled: Option<Inputs>,
    /// When the store last failed.
    failed: Option<Timestamp>,
    prepared: Prepared,
    /// The store entry in which the replica last looked for its block key.
    read_key_entry: Option<KeyNumber>,
    /// Whether [`Replica::watch`] has seen all changes.
    is_watched: bool,
    /// The epoch of the newest verified membership, and this member's announced block key in it.
    proven_key: Option<(u64, PublicKey)>,
    /// See [`Replica::take_forged_dispute`].
    forged_dispute: Option<PublicKey>,
    #[cfg(debug_assertions)]
    deals_wrong_secrets: bool,
}

impl<L> Default for Keeper<L> {
    fn default() -> Self {
        Self {
            stored: None,
            keys: BTreeMap::new(),
            pacing: Pacing::default(),
            answers: Pacing::default(),
            deferred: ReplicaSet::EMPTY,
            settled: None,
            failed: None,
            prepared: Prepared::default(),
            read_key_entry: None,
            is_watched: false,
            proven_key: None,
            forged_dispute: None,
            #[cfg(debug_assertions)]
            deals_wrong_secrets: false,
        }
    }
}

struct Tended<L> {
    /// The secrets as they are in the store, once the entry has been read.
    secrets: Option<Secrets>,
    /// The state of the key in which this replica last had nothing left to do.
    settled: Option<Arc<Key<L>>>,
    /// This replica's latest statement about the key. It makes no other while this one is in the pool.
    statement: Option<Digest>,
    /// The enrolment that this replica last asked to replace, and its new transport key unless it resigned.
    enrolling: Option<(u64, Option<TransportKey>)>,
    /// The peers whose recovery requests were answered since [`Replica::take_recovery_answers`].
    answered: ReplicaSet,
    /// This replica's seat among the recipients.
    seat: Option<ReplicaId>,
    /// Whether the secrets have a share that is in use.
    has_share: bool,
    /// The label under which the signer has that share.
    label: Option<L>,
    recovery: Option<Recovery>,
    checked: Checked,
    /// The peers to which this replica has sent pieces of this key.
    helped: ReplicaSet,
    /// The peers in `helped` whose next pieces wait for [`Pacing`].
    deferred: ReplicaSet,
}

impl<L> Default for Tended<L> {
    fn default() -> Self {
        Self {
            secrets: None,
            settled: None,
            statement: None,
            enrolling: None,
            answered: ReplicaSet::EMPTY,
            seat: None,
            has_share: false,
            label: None,
            recovery: None,
            checked: Checked::default(),
            helped: ReplicaSet::EMPTY,
            deferred: ReplicaSet::EMPTY,
        }
    }
}

/// Limits the repeated pieces for each peer. A tick is a millisecond of the local clock.
#[derive(Default)]
struct Pacing(BTreeMap<ReplicaId, TokenBucket>);

impl Pacing {
    /// The peers that must wait.
    fn exhausted(&mut self, now: Timestamp) -> ReplicaSet {
        let capacity = REPEATED_PIECES_BURST * REPEATED_PIECES_MS;
        // A bucket exceeds its capacity only if the clock was set back.
        self.0.retain(|_, bucket| (1..=capacity).contains(&bucket.used(now.0)));
        let is_exhausted = |bucket: &TokenBucket| bucket.used(now.0) + REPEATED_PIECES_MS > capacity;
        self.0.iter().filter(|(_, bucket)| is_exhausted(bucket)).map(|(id, _)| *id).collect()
    }

    fn charge(&mut self, members: ReplicaSet, now: Timestamp) {
        members.iter().for_each(|id| self.0.entry(id).or_default().charge(REPEATED_PIECES_MS, now.0));
    }
}

impl<H: Host> Replica<H> {
    /// Takes the next steps in key generation and resharing, passes shares to their users, and erases old ones. Call it
    /// before [`Self::advance`], with the same arguments. It returns at once if no key has changed.
    pub fn tend_keys(&mut self, store: &mut dyn ShareStore, now: Timestamp, fresh: &[u8; 32]) {
        self.tend_keys_altering(store, now, fresh, &|_| {});
    }

    /// As [`Self::tend_keys`], with a function that alters statements, to simulate a Byzantine replica.
    #[doc(hidden)]
    pub fn tend_keys_altering(
        &mut self,
        store: &mut dyn ShareStore,
        now: Timestamp,
        fresh: &[u8; 32],
        alter: &dyn Fn(&mut KeyGeneration),
    ) {
        let may_erase = self.head().map_or(0, |signed| signed.head.epoch) >= self.machine.epoch();
        let claim = self.machine.core().epochs.claim(self.peer_id).map(|claim| (claim, self.machine.is_dealt()));
        let version = (self.machine.core().keys.version(), may_erase, claim);
        let exhausted = self.keeper.pacing.exhausted(now);
        let is_idle = self.keeper.settled == Some(version) && self.keeper.deferred.is_subset(exhausted);
        if is_idle || self.sync.is_some() || self.is_over() {
            return;
        }
        self.clock = now;
        let (keys, mut keeper) = (self.machine.core().keys.clone(), std::mem::take(&mut self.keeper));
        let is_paused = keeper.failed.is_some_and(|failed| now.0.abs_diff(failed.0) < SHARE_STORE_RETRY_MS);
        let mut access = Access { store, is_paused, has_failed: false };
        let sharings = self.own_sharings(&keys, may_erase);
        self.forget_others(&sharings, &mut keeper, &mut access, may_erase);
        let mut is_settled = self.announce_keys(&mut keeper.prepared, &mut access, fresh);
        let mut turn = Turn {
            access: &mut access,
            budget: KEY_STEPS_PER_TURN,
            pacing: &mut keeper.pacing,
            fresh,
            alter,
            #[cfg(debug_assertions)]
            deals_wrong_secrets: keeper.deals_wrong_secrets,
        };
        keeper.deferred = ReplicaSet::EMPTY;
        for (&number, &key) in &sharings {
            let tended = keeper.keys.entry(number).or_default();
            let is_unchanged = tended.settled.as_ref().is_some_and(|settled| Arc::ptr_eq(settled, key));
            if !is_unchanged || !tended.deferred.is_subset(exhausted) {
                let is_done = self.tend_key(key, tended, &mut turn);
                tended.settled = is_done.then(|| Arc::clone(key));
                is_settled &= is_done;
            }
            keeper.deferred = keeper.deferred.union(tended.deferred);
        }
        self.supply_credentials(&keys, &mut keeper, &mut access);
        is_settled &= self.endorse_head_key(&mut keeper.prepared);
        is_settled &= self.sign_for_roster(&mut keeper.prepared);
        if !is_paused {
            keeper.failed = access.has_failed.then_some(now);
        }
        keeper.settled = (is_settled && !access.has_failed).then_some(version);
        keeper.is_watched = false;
        self.keeper = keeper;
    }

    /// Makes this replica reshare other values than its shares, to simulate a Byzantine dealer.
    #[cfg(debug_assertions)]
    #[doc(hidden)]
    pub fn deal_wrong_secrets(&mut self) {
        self.keeper.deals_wrong_secrets = true;
    }

    /// The sharings in which this replica has a part.
    fn own_sharings<'a>(
        &self,
        keys: &'a Keys<LabelOf<H>>,
        may_erase: bool,
    ) -> BTreeMap<KeyNumber, &'a Arc<Key<LabelOf<H>>>> {
        let speaker = self.speaker();
        let own = keys.iter().filter(|(_, key)| speaker.is_some_and(|speaker| key.involves(speaker)));
        let closing = keys.sharing(Stage::Previous, &Purpose::Heads);
        let closing = closing.filter(|key| !may_erase && self.seat_in(key, self.peer_id).is_some());
        own.chain(closing.map(|key| (key.number(), key))).collect()
    }

    /// Drops all other sharings from memory, and erases the entries that are no longer needed. A replica that is behind keeps
    /// those whose numbers its state does not have yet.
    fn forget_others(
        &mut self,
        sharings: &BTreeMap<KeyNumber, &Arc<Key<LabelOf<H>>>>,
        keeper: &mut Keeper<LabelOf<H>>,
        access: &mut Access<'_>,
        may_erase: bool,
    ) {
        let forgotten = keeper.keys.extract_if(.., |number, _| !sharings.contains_key(number));
        forgotten
            .filter_map(|(_, mut tended)| tended.label.take())
            .for_each(|label| self.signer.set_share(label, None));
        if keeper.stored.is_none() {
            keeper.stored = access.attempt(|store| store.list()).map(BTreeSet::from_iter);
        }
        let Some(stored) = &mut keeper.stored else { return };
        let member = self.speaker().and(self.machine.membership().peer(self.peer_id));
        let next = self.machine.core().epochs.transition.as_ref().filter(|it| it.member(self.peer_id).is_some());
        let entries = [member.and_then(|member| member.key_entry), next.map(|it| it.key_entry)];
        let needed: BTreeSet<KeyNumber> = sharings.keys().copied().chain(entries.into_iter().flatten()).collect();
        let (core, epoch) = (self.machine.core(), self.machine.epoch());
        let is_ahead = |number| {
            number >= core.keys.next_number() && !core.epochs.is_stale_rejoin_entry(number, self.peer_id, epoch)
        };
        let is_kept = |number| !may_erase || is_ahead(number) || needed.contains(&number);
        stored.extend(&needed);
        stored.retain(|&number| is_kept(number) || access.attempt(|store| store.erase(number)).is_none());
    }

    /// Returns whether there is nothing more to do until the key changes, or a deferred member is due.
    fn tend_key(&mut self, key: &Key<LabelOf<H>>, tended: &mut Tended<LabelOf<H>>, turn: &mut Turn<'_, '_>) -> bool {
        if tended.secrets.is_none() {
            tended.secrets = turn.access.attempt(|store| store.read(key.number())).map(Option::unwrap_or_default);
            tended.seat = self.seat_in(key, self.peer_id);
        }
        self.load_share(key, tended);
        // Statements about an outdated state would be refused.
        let is_speaking = tended.statement.is_some_and(|digest| self.pool.contains(&digest));
        let may_speak = self.can_make_statements() && !is_speaking;
        let lacks_urgent_share = is_urgent(key) && !tended.has_share;
        if !(may_speak || lacks_urgent_share) || turn.access.is_paused || turn.budget == 0 {
            return false;
        }
        let (is_done, has_written) = self.update_secrets(key, tended, turn);
        self.load_share(key, tended);
        if is_urgent(key) && !tended.has_share && tended.recovery.is_none() {
            tended.recovery = Some(Recovery::new(self.entropy(turn.fresh).as_flattened()));
        }
        let speaker = self.speaker().filter(|_| may_speak);
        let (is_silent, has_spoken) = speaker.map_or((false, false), |it| self.speak(key, it, tended, turn));
        turn.budget = turn.budget.saturating_sub((has_written || has_spoken).into());
        is_done && is_silent
    }

    /// Stores the secrets that follow from the messages in the state and from recovered pieces. Returns whether it has
    /// processed them all, and whether it has written. An entry that cannot be read is never overwritten.
    fn update_secrets(
        &mut self,
        key: &Key<LabelOf<H>>,
        tended: &mut Tended<LabelOf<H>>,
        turn: &mut Turn<'_, '_>,
    ) -> (bool, bool) {
        let Some(secrets) = &mut tended.secrets else { return (false, false) };
        let recovery = tended.recovery.as_ref().zip(tended.seat);
        let (mut next, mut is_done) = (recovery.and_then(|(it, me)| key.rebuild(me, secrets, &it.pieces)), true);
        if let Some(speaker) = self.speaker().filter(|&speaker| key.involves(speaker)) {
            is_done = key.check_messages(speaker, secrets, &mut tended.checked, &mut turn.budget);
            let (known, entropy) = (next.as_ref().unwrap_or(secrets), self.entropy(turn.fresh));
            next = key.next_secrets(speaker, known, &tended.checked, entropy.as_flattened()).or(next);
        }
        let Some(next) = next else { return (is_done, false) };
        let has_written = turn.access.attempt(|store| store.write(key.number(), &next)).is_some();
        if has_written {
            *secrets = next;
        }
        (is_done && has_written, has_written)
    }

    /// Makes the next statement about a key. Returns whether the state needs none, and whether it has made one.
    fn speak(
        &mut self,
        key: &Key<LabelOf<H>>,
        speaker: ReplicaId,
        tended: &mut Tended<LabelOf<H>>,
        turn: &mut Turn<'_, '_>,
    ) -> (bool, bool) {
        let holders = self.holders_of(key);
        let peer = |seat: ReplicaId| holders.get(seat.index()).copied();
        let peers = |seats: ReplicaSet| seats.iter().filter_map(peer).collect::<ReplicaSet>();
        let (awaiting, none) = (key.awaiting_pieces(speaker), Secrets::default());
        tended.deferred = peers(awaiting).intersection(tended.helped).intersection(turn.pacing.exhausted(self.clock));
        let deferred = awaiting.iter().filter(|&seat| peer(seat).is_some_and(|it| tended.deferred.contains(it)));
        let needs_shares = key.needs_current_shares(speaker);
        let current = needs_shares.then(|| self.current_shares(key.purpose())).flatten();
        #[cfg(debug_assertions)]
        let current = current.map(|it| if turn.deals_wrong_secrets { vec![1; it.len()].into() } else { it });
        let secrets = (tended.secrets.as_ref().unwrap_or(&none), current.as_ref().map(|it| &it[..]));
        let recipients = self.recipients(key, &holders);
        let (checked, hedge) = (&tended.checked, Some(turn.fresh));
        let mut statement =
            key.next_statement_hedged(&recipients, speaker, secrets, checked, deferred.collect(), hedge);
        statement.iter_mut().for_each(turn.alter);
        let Some(statement) = statement.filter(|statement| !statement.steps.is_empty()) else {
            // A dealer that is still recovering its own share deals later.
            return (!needs_shares || current.is_some(), false);
        };
        let recipient = |step: &Step| if let Step::Send { to, .. } = step { Some(*to) } else { None };
        let helped = peers(awaiting.intersection(statement.steps.iter().filter_map(recipient).collect()));
        match statement.steps[..] {
            [ref step] if let Some(id) = key.enrolled_by(step) => {
                tended.enrolling = Some((statement.enrolment, Some(id)))
            }
            [Step::Resign] => tended.enrolling = Some((statement.enrolment, None)),
            _ => {}
        }
        // If the pool is full, the next call tries again.
        tended.statement = self.submit_statement(statement.into()).ok();
        if tended.statement.is_some() {
            turn.pacing.charge(helped.intersection(tended.helped), self.clock);
            tended.helped = tended.helped.union(helped);
        }
        (false, true)
    }

    /// A digest of the members with these peer ids, and of the transition that the sharing belongs to. Both stay the
    /// same while it is dealt, because the epoch cannot close before that ends.
    fn recipients(&self, key: &Key<LabelOf<H>>, holders: &[ReplicaId]) -> Digest {
        let block_key = |&peer_id: &ReplicaId| self.machine.membership().peer(peer_id).map(|member| member.block_key);
        let transition = self.machine.core().epochs.transition.as_ref().filter(|_| key.stage() == Stage::Next);
        let members: Vec<_> = holders.iter().map(block_key).collect();
        hash("torrens v1 recipients of a sharing", &[&codec::encode(&(members, transition.map(|it| it.expires)))])
    }

    /// The scalars with which this member uses a key in the current epoch.
    fn current_shares(&self, purpose: &Purpose<LabelOf<H>>) -> Option<Zeroizing<Vec<u8>>> {
        let with_seat = match purpose {
            Purpose::Signing(label) => return self.signer.share_bytes(label),
            Purpose::Heads => self.head_secret()?.to_bytes(),
            Purpose::Sealing => self.sealing_secret()?.to_bytes(),
            Purpose::Coin => return None,
        };
        Some(Zeroizing::new(with_seat.get(1..)?.to_vec()))
    }

    /// Marks a stored share as in use once its epoch has begun. The share of a signing key goes to the signer.
    fn load_share(&mut self, key: &Key<LabelOf<H>>, tended: &mut Tended<LabelOf<H>>) {
        let secrets = tended.secrets.as_ref().filter(|_| !tended.has_share && key.stage() != Stage::Next);
        let Some((secrets, me)) = secrets.zip(tended.seat).filter(|(it, me)| key.has_share(*me, it)) else { return };
        if let Purpose::Signing(label) = key.purpose() {
            match key.p384_share(me, secrets) {
                Some(share) => self.signer.set_p384_share(label.clone(), share),
                None => self.signer.set_share(label.clone(), key.signing_share(me, secrets)),
            }
            tended.label = Some(label.clone());
        }
        tended.has_share = true;
        tended.recovery = None;
    }

    /// Combines system randomness with the process's generator.
    fn entropy(&mut self, fresh: &[u8; 32]) -> Zeroizing<[[u8; 32]; 2]> {
        let mut entropy = Zeroizing::new([*fresh; 2]);
        self.rng.fill_bytes(&mut entropy[0]);
        entropy
    }
}

/// The context that all keys share during one call of [`Replica::tend_keys`].
struct Turn<'a, 'b> {
    access: &'a mut Access<'b>,
    /// The steps that are left.
    budget: usize,
    pacing: &'a mut Pacing,
    fresh: &'a [u8; 32],
    alter: &'a dyn Fn(&mut KeyGeneration),
    #[cfg(debug_assertions)]
    deals_wrong_secrets: bool,
}

/// The store during one call. After a failure it is not used for [`SHARE_STORE_RETRY_MS`].
struct Access<'a> {
    store: &'a mut dyn ShareStore,
    is_paused: bool,
    has_failed: bool,
}

impl Access<'_> {
    fn attempt<T>(&mut self, operation: impl FnOnce(&mut dyn ShareStore) -> Result<T, StoreFailed>) -> Option<T> {
        let result = if self.is_paused { None } else { operation(self.store).ok() };
        self.has_failed |= result.is_none();
        result
    }
}
