//! The ML-DSA signatures without which a post-quantum cluster's heads do not count.
//!
//! Specification: `docs/developers/post-quantum-clusters.md#state-roots`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Head, Heads, SignedHead};
use crate::Effect;
use crate::limits::ATTESTED_ANSWER_TICKS;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::{Countersignature, FixedBug, MemberSecret, encode_with};
use torrens_core::rows::{Row, Table, TableRows};
use torrens_state::message::PeerMessage;
use torrens_state::rosters::{Attestations, Rosters};
use torrens_store::Batch;

/// The prefix of the rows in [`Table::Evidence`] that have a head's attestations. The head's digest follows.
pub(crate) const ATTESTATIONS_PREFIX: &[u8] = b"attestations/";

#[derive(Default)]
pub(super) struct Attesting {
    member: Option<Arc<MemberSecret>>,
    /// The rosters in this replica's state.
    own: Rosters,
    /// The longest verified list, from the state or from the shell.
    trusted: Rosters,
    /// The verified attestations of the heads that this replica keeps, by digest.
    known: BTreeMap<Digest, Attestations>,
    /// The digests that have a row in the store.
    stored: BTreeSet<Digest>,
    /// The checkpoint of the latest state sync.
    syncing: Option<SignedHead>,
    /// The peers that were answered recently, with the remaining ticks and the height of a query that waits.
    answered: BTreeMap<ReplicaId, (u32, Option<u64>)>,
}

impl Attesting {
    /// Whether the heads of the current state need attestations.
    pub fn is_on(&self) -> bool {
        !self.own.is_empty()
    }

    pub fn knows_roster(&self) -> bool {
        !self.trusted.is_empty() && !FixedBug::AttestationsUnchecked.is_planted()
    }

    pub fn sign(&self, head: &Head) -> Option<Countersignature> {
        Some(self.member.as_ref()?.countersign(&self.own.of(head)?.attestation_message(head)))
    }

    /// Whether the member in `seat` has attested a head that this replica has computed.
    pub fn is_signed_by(&self, seat: ReplicaId, head: &Head, signature: Option<&Countersignature>) -> bool {
        let signed = self.own.of(head).zip(signature);
        signed.is_some_and(|(roster, it)| roster.is_signed_by(seat, &roster.attestation_message(head), it))
    }

    /// Whether these attestations suffice for a head, under the rosters that are known now.
    pub fn accepts(&self, head: &Head, attestations: Option<&Attestations>) -> bool {
        !self.knows_roster() || attestations.is_some_and(|it| self.trusted.attest(head, it))
    }

    pub fn of(&self, head: &Head) -> Option<&Attestations> {
        (!self.known.is_empty()).then(|| self.known.get(&head.digest())).flatten()
    }

    pub fn insert(&mut self, head: &Head, attestations: Option<Attestations>) {
        self.known.extend(attestations.map(|attestations| (head.digest(), attestations)));
    }
}

impl Heads {
    /// Call this once, after [`Self::new`]. `rows` are those under [`ATTESTATIONS_PREFIX`].
    pub fn load_attestations(&mut self, member: Arc<MemberSecret>, rosters: &Rosters, rows: &TableRows) {
        for (key, value) in rows {
            let Some(digest) = key.last_chunk().copied().map(Digest) else { continue };
            self.attesting.stored.insert(digest);
            self.attesting.known.extend(codec::decode(value, value.len()).ok().map(|it| (digest, it)));
        }
        self.attesting.member = Some(member);
        self.follow_rosters(rosters);
        // The commit that adds the first roster is a checkpoint, so the head that was due last has it in its state.
        for pending in self.pending.iter_mut().filter(|_| !rosters.is_empty()) {
            (pending.is_attested, pending.share) = (true, None);
        }
        self.sign_durable::<()>();
    }

    /// Takes the rosters of this replica's state, before the head of that state is recorded.
    pub fn follow_rosters(&mut self, rosters: &Rosters) {
        self.attesting.own.clone_from(rosters);
        self.trust_rosters(rosters);
    }

    /// Adopts `rosters` if they are more than the known ones, and returns whether they were.
    pub fn trust_rosters(&mut self, rosters: &Rosters) -> bool {
        let is_new = rosters.all.len() > self.attesting.trusted.all.len();
        if is_new {
            self.attesting.trusted.clone_from(rosters);
            self.forget_untrusted();
        }
        is_new
    }

    pub fn trusted_rosters(&self) -> &Rosters {
        &self.attesting.trusted
    }

    /// Whether the cluster is post-quantum but this replica's state is not. Anybody could have signed the blocks that led to it.
    pub fn has_missed_migration(&self) -> bool {
        self.attesting.knows_roster() && !self.attesting.is_on() && !FixedBug::MissedMigrationUnfenced.is_planted()
    }

    pub fn attestations_of(&self, head: &Head) -> Option<&Attestations> {
        self.attesting.of(head)
    }

    /// A signed head with its attestations, if this replica has them.
    pub fn message_of(&self, signed: &SignedHead) -> PeerMessage {
        PeerMessage::Head(encode_with(signed, self.attesting.of(&signed.head)))
    }

    /// Keeps the attestations of the checkpoint that a state sync starts from. The rows carry over to the synced store.
    pub fn keep_for_sync<N>(&mut self, signed: SignedHead) -> Option<Effect<N>> {
        self.attesting.syncing = Some(signed);
        let rows = self.attestation_rows();
        (!rows.is_empty()).then(|| Effect::Write(Batch { rows, ..Batch::default() }))
    }

    /// Forgets the attestations of the heads that this replica no longer keeps.
    pub(super) fn prune_attestations(&mut self) {
        let kept = [self.newest, self.checkpoint, self.closing, self.ahead, self.checked, self.attesting.syncing];
        self.attesting.known.retain(|digest, _| kept.iter().flatten().any(|signed| signed.head.digest() == *digest));
    }

    /// The changes after which the store has the attestations of its signed heads, and no others.
    pub(super) fn attestation_rows(&mut self) -> Vec<Row> {
        self.prune_attestations();
        let Attesting { known, stored, syncing, .. } = &mut self.attesting;
        let kept = [self.newest, self.checkpoint, *syncing].into_iter().flatten().filter(|_| !known.is_empty());
        let wanted: BTreeSet<Digest> = kept.map(|it| it.head.digest()).filter(|it| known.contains_key(it)).collect();
        let key = |digest: &Digest| [ATTESTATIONS_PREFIX, &digest.0].concat();
        let added = wanted.difference(stored).map(|it| Row::put(Table::Evidence, key(it), codec::encode(&known[it])));
        let rows = added.chain(stored.difference(&wanted).map(|it| Row::delete(Table::Evidence, key(it)))).collect();
        *stored = wanted;
        rows
    }

    /// [`Self::answer`], now or after a pause. Peers repeat their queries at every tick, and attested answers would fill a slow link.
    pub fn answer_in_turn<N>(&mut self, to: ReplicaId, height: u64) -> Vec<Effect<N>> {
        if let Some((_, waiting)) = self.attesting.answered.get_mut(&to) {
            *waiting = Some(height);
            return Vec::new();
        }
        let effects = self.answer(to, height);
        if self.attesting.is_on() && !effects.is_empty() {
            self.attesting.answered.insert(to, (ATTESTED_ANSWER_TICKS, None));
        }
        effects
    }

    /// Answers the queries whose pause is over. Call it at each tick.
    pub fn answer_waiting<N>(&mut self) -> Vec<Effect<N>> {
        let due = self.attesting.answered.extract_if(.., |_, (ticks, _)| {
            *ticks -= 1;
            *ticks == 0
        });
        let waiting: Vec<_> = due.filter_map(|(peer, (_, height))| Some((peer, height?))).collect();
        waiting.into_iter().flat_map(|(peer, height)| self.answer_in_turn(peer, height)).collect()
    }
}
