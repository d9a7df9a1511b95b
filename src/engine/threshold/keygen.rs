//! Distributed key generation through the log, without a dealer and without timing assumptions.
//!
//! All messages are statements ([`KeyGeneration`]). The same steps reshare the keys when the epoch changes.
//!
//! Specification: `docs/auditors/cryptography.md#key-generation`.

mod encryption;
mod handover;
mod key;
mod participant;
mod plan;
mod recovery;
mod statement;
mod stored;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

use self::handover::Handover;
pub use self::key::Key;
pub use self::participant::{Checked, Secrets, Share};
use self::plan::{Kind, Plan, Shared};
pub use self::plan::{Public, Purpose, Stage};
pub use self::recovery::Pieces;
pub use self::statement::{KeyGeneration, Step};
use crate::Scheduler;
use crate::keys::{GeneratedKey, KeyAlgorithm, KeyNumber, KeyStatus};
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::bls::blind::BlindPublic;
use torrens_core::crypto::bls::{HeadPublic, SealingPublic};
use torrens_core::crypto::coin::CoinPublic;
use torrens_core::crypto::dealing::Suite;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ecdsa::{EcdsaPublic, P384};
use torrens_core::internal::FixedBug;
use torrens_core::label::Label;

/// The cluster's threshold keys, apart from an RSA key, and their sharings. Cheap to clone.
///
/// Each sharing that the cluster makes has its own number. A generated key is known by the number of its first sharing,
/// or by that number's label.
#[derive(Clone)]
pub struct Keys<L> {
    network: Digest,
    founding: Arc<Founding<L>>,
    record: Arc<Record<L>>,
    /// The record as it was last written to its rows.
    stored: Arc<Record<L>>,
    keys: OrdMap<KeyNumber, Arc<Key<L>>>,
    numbers: OrdMap<(Stage, Purpose<L>), KeyNumber>,
    /// The sharings that differ from their rows, as those rows have them.
    changed: OrdMap<KeyNumber, Option<Arc<Key<L>>>>,
    /// Counts changes since the replica started. Not replicated.
    version: u64,
    /// See [`Self::set_suite`].
    suite: Suite,
}

/// The sharings of the genesis.
#[derive(Clone)]
struct Founding<L> {
    coin: CoinPublic,
    heads: HeadPublic,
    sealing: SealingPublic,
    signing: BTreeMap<L, Shared>,
}

/// The replicated state that belongs to no single sharing.
#[derive(Clone)]
struct Record<L> {
    next: u64,
    /// The labels of the retired keys of the genesis.
    retired: BTreeSet<L>,
    handover: Option<Handover>,
}

impl<L> Default for Record<L> {
    fn default() -> Self {
        Self { next: 0, retired: BTreeSet::new(), handover: None }
    }
}

impl<L: Label> Keys<L> {
    /// The keys of a new cluster: the sharings of its genesis, and no generated key.
    pub fn founding(
        network: Digest,
        coin: CoinPublic,
        heads: HeadPublic,
        sealing: SealingPublic,
        signing: BTreeMap<L, Public>,
    ) -> Self {
        let signing = signing.into_iter().map(|(label, key)| (label, Shared::Signing(key))).collect();
        Self::new(network, Arc::new(Founding { coin, heads, sealing, signing }))
    }

    /// Unstable: adds a P-384 key of the genesis, in place of any other with this label.
    #[doc(hidden)]
    pub fn add_founding_p384(&mut self, label: L, key: Arc<EcdsaPublic<P384>>) {
        Arc::make_mut(&mut self.founding).signing.insert(label, Shared::P384(key));
    }

    fn new(network: Digest, founding: Arc<Founding<L>>) -> Self {
        let (record, stored, keys, numbers, changed) = Default::default();
        Self { network, founding, record, stored, keys, numbers, changed, version: 0, suite: Suite::Schnorr }
    }

    /// The members that hold the current sharings.
    pub fn committee(&self) -> &Committee {
        self.coin().committee()
    }

    /// Takes a number, and with it an entry of the share stores.
    pub fn reserve(&mut self) -> KeyNumber {
        let number = self.next_number();
        self.record_mut().next += 1;
        number
    }

    pub fn next_number(&self) -> KeyNumber {
        KeyNumber(self.record.next)
    }

    /// Starts the generation of a key. P-256 needs a committee that `EcdsaPublic::supports`.
    pub fn request(&mut self, algorithm: KeyAlgorithm) -> KeyNumber {
        self.generate(match algorithm {
            KeyAlgorithm::Ed25519 => Kind::Ed25519,
            KeyAlgorithm::P256 => Kind::P256,
        })
    }

    /// Unstable: like [`Self::request`], for P-384. Only [`Self::p384_key`] returns the result.
    #[doc(hidden)]
    pub fn request_p384(&mut self) -> KeyNumber {
        self.generate(Kind::P384)
    }

    /// Starts the generation of a key for [blind signatures](crate::blind). The scheduler never learns of it.
    pub fn request_blind(&mut self) -> KeyNumber {
        self.generate(Kind::Blind)
    }

    fn generate(&mut self, kind: Kind) -> KeyNumber {
        let (number, committee) = (self.reserve(), self.committee().clone());
        let plan = Plan { purpose: Purpose::Signing(number.label()), kind, committee, source: None };
        self.put(number, Some(Key::new(self.network, number, plan)));
        number
    }

    /// The public key, once a quorum has durable shares and the scheduler can sign with it.
    pub fn public_key(&self, number: KeyNumber) -> Option<GeneratedKey> {
        Some(match self.signing_key(&number.label())? {
            Public::Ed25519(key) => GeneratedKey::Ed25519(key.public_key()),
            Public::P256(key) => GeneratedKey::P256(key.point()),
        })
    }

    /// The current sharing of the Ed25519 or P-256 key with this label, if it can sign.
    pub fn signing_key(&self, label: &L) -> Option<&Public> {
        if let Shared::Signing(key) = self.ready_key(label)? { Some(key) } else { None }
    }

    /// Unstable: like [`Self::signing_key`], for P-384.
    #[doc(hidden)]
    pub fn p384_key(&self, label: &L) -> Option<&Arc<EcdsaPublic<P384>>> {
        if let Shared::P384(key) = self.ready_key(label)? { Some(key) } else { None }
    }

    /// The current sharing of the blind signing key with this label, once a quorum has durable shares.
    pub fn blind_key(&self, label: &L) -> Option<&BlindPublic> {
        if let Shared::Blind(key) = self.ready_key(label)? { Some(key) } else { None }
    }

    fn ready_key(&self, label: &L) -> Option<&Shared> {
        match self.sharing(Stage::Current, &Purpose::Signing(label.clone())) {
            Some(key) => key.public.as_ref().filter(|_| key.is_ready()),
            None => self.founding.signing.get(label).filter(|_| !self.record.retired.contains(label)),
        }
    }

    /// What the key waits for, or `None` if it was retired or never requested.
    pub fn status(&self, number: KeyNumber) -> Option<KeyStatus> {
        self.sharing(Stage::Current, &Purpose::Signing(number.label())).map(|key| key.status())
    }

    /// Retires the key with this label, which may still be in generation. Its open signing tasks are cancelled at the
    /// end of the commit, and replicas erase the shares that are in their share stores.
    pub fn retire(&mut self, label: &L) {
        if self.founding.signing.contains_key(label) {
            self.record_mut().retired.insert(label.clone());
        }
        for stage in [Stage::Current, Stage::Next] {
            if let Some(&number) = self.numbers.get(&(stage, Purpose::Signing(label.clone()))) {
                self.put(number, None);
            }
        }
    }

    /// Whether the key was requested and then retired.
    pub fn is_retired(&self, number: KeyNumber) -> bool {
        number < self.next_number() && self.status(number).is_none()
    }

    /// A sharing that the cluster has made or is making. Those of the genesis are not among them.
    pub fn sharing(&self, stage: Stage, purpose: &Purpose<L>) -> Option<&Arc<Key<L>>> {
        self.get(*self.numbers.get(&(stage, purpose.clone()))?)
    }

    /// The sharing with this number.
    pub fn get(&self, number: KeyNumber) -> Option<&Arc<Key<L>>> {
        self.keys.get(&number)
    }

    /// The sharings of the current and the next epoch. One that changes gets a new allocation.
    pub fn iter(&self) -> impl Iterator<Item = (KeyNumber, &Arc<Key<L>>)> {
        self.keys.iter().filter(|(_, key)| key.stage() != Stage::Previous).map(|(number, key)| (*number, key))
    }

    /// Increases with every change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Refuses a statement that would change nothing, unless other members have made it void. A refusal counts against
    /// the proposer and the forwarder, so neither a Byzantine member nor a lost race may cause one.
    pub fn check(&self, speaker: ReplicaId, statement: &KeyGeneration) -> Result<(), String> {
        let number = statement.key;
        let key = self.get(number).ok_or_else(|| format!("{number} was retired or never requested"))?;
        let applies = statement
            .steps
            .iter()
            .any(|step| key.allows(speaker, statement.enrolment, step) || key.is_overtaken(speaker, step));
        if applies { Ok(()) } else { Err(format!("the generation of {number} needs none of these steps")) }
    }

    /// Selects the suite of the messages to members that enrol from now on. Earlier enrolments keep theirs, so messages
    /// in flight stay valid. The choice is in no row, so call this at the start of each commit.
    pub fn set_suite(&mut self, suite: Suite) {
        self.suite = suite;
    }

    /// Applies the steps that are allowed, and returns the misbehaviour that they prove, by speaker id.
    pub fn apply(&mut self, speaker: ReplicaId, statement: &KeyGeneration) -> Vec<(ReplicaId, String)> {
        let Some(mut key) = self.get(statement.key).map(|key| Key::clone(key)) else { return Vec::new() };
        if self.suite == Suite::Mega {
            key.first_mega_enrolment.get_or_insert(key.header.enrolments + 1);
        }
        let faults = statement.steps.iter().filter_map(|step| key.apply(speaker, statement.enrolment, step)).collect();
        if key.stage() == Stage::Next && key.plan.source.is_some() && !key.messages.is_empty() {
            self.record_mut().handover.iter_mut().for_each(|handover| handover.has_dealt = true);
        }
        self.put(statement.key, Some(key));
        faults
    }

    /// Follows the statements of a commit: selects dealers, makes keys ready, and adds them to a handover.
    pub fn advance(&mut self, coin: &[u8; 32], scheduler: &mut Scheduler<L>) {
        self.advance_keys(self.changed.keys().copied().collect(), coin);
        self.reshare_signing_keys();
        self.update_scheduler(scheduler);
    }

    /// Unstable: precedes [`Self::advance`], and tries again to select dealings for the keys that this commit has not
    /// changed. A selection fails if a dealer has predicted the coin, and made a share zero.
    #[doc(hidden)]
    pub fn retry_selections(&mut self, coin: &[u8; 32]) {
        let is_stuck = |(number, key): &(&KeyNumber, &Arc<Key<L>>)| {
            !key.is_selected() && !self.changed.contains_key(*number) && !FixedBug::SelectionNotRetried.is_planted()
        };
        self.advance_keys(self.keys.iter().filter(is_stuck).map(|(number, _)| *number).collect(), coin);
    }

    fn advance_keys(&mut self, numbers: Vec<KeyNumber>, coin: &[u8; 32]) {
        for number in numbers {
            if let Some(key) = self.keys.get(&number).and_then(|key| key.advanced(coin)) {
                self.put(number, Some(key));
            }
        }
    }

    /// Records in the sharings that this commit has started a digest that no other history of the log has.
    pub fn set_origin(&mut self, origin: Digest) {
        for (number, _) in self.changed.iter().filter(|(_, before)| before.is_none()) {
            if let Some(key) = self.keys.get_mut(number) {
                Arc::make_mut(key).origin.get_or_insert(origin);
            }
        }
    }

    /// Tells the scheduler who holds each changed key, and which keys were retired.
    pub fn update_scheduler(&self, scheduler: &mut Scheduler<L>) {
        for (number, before) in &self.changed {
            match (self.get(*number), before.as_ref().map(|key| key.purpose())) {
                (Some(key), _) => key.register(scheduler),
                (None, Some(Purpose::Signing(label))) if self.ready_key(label).is_none() => {
                    scheduler.remove_key(label);
                }
                (None, _) => {}
            }
        }
        if self.record.retired.len() > self.stored.retired.len() {
            self.record.retired.difference(&self.stored.retired).for_each(|label| scheduler.remove_key(label));
        }
    }

    /// Whether the sharings of the genesis are still the current ones.
    fn is_founding(&self) -> bool {
        self.sharing(Stage::Current, &Purpose::Coin).is_none()
    }

    /// The signing keys whose current sharing is that of the genesis.
    fn founding_keys(&self) -> impl Iterator<Item = (&L, &Shared)> {
        let is_founding = self.is_founding();
        self.founding.signing.iter().filter(move |(label, _)| is_founding && !self.record.retired.contains(*label))
    }

    fn record_mut(&mut self) -> &mut Record<L> {
        self.version += 1;
        Arc::make_mut(&mut self.record)
    }

    fn put(&mut self, number: KeyNumber, key: Option<Key<L>>) {
        let before = self.keys.remove(&number);
        if let Some(before) = &before {
            self.numbers.remove(&(before.stage(), before.purpose().clone()));
        }
        key.into_iter().for_each(|key| self.insert(key));
        self.changed.entry(number).or_insert(before);
        self.version += 1;
    }

    fn insert(&mut self, key: Key<L>) {
        self.numbers.insert((key.stage(), key.purpose().clone()), key.number);
        self.keys.insert(key.number, Arc::new(key));
    }
}
