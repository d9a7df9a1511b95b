//! One member's state machine for the ceremony: messages in, effects out.
//!
//! Specification: `docs/auditors/cryptography.md#founding-ceremony`.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use zeroize::Zeroizing;

use super::card::MemberKeys;
use super::certification::{Certification, EcdsaRootShare, Failure, Parts, Transport};
use super::keys::{self, Bundle, Bundles, Draft, Flaw, Key, Shares};
use super::p384::Generation;
use super::plan::Plan;
use super::share_check;
use super::statement::{Commitments, KINDS, Signed, Statement, digest_of, has_said, session_of};
use super::transcript::{Contribution, Fault, Transcript};
use crate::limits::MAX_CEREMONY_MESSAGE;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::dealing::Complaint;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ecdsa::{P256, P384};
use torrens_core::crypto::ed25519::Signature;
use torrens_core::crypto::shoup::{RsaPublic, RsaShare};
use torrens_core::internal::{Countersignature, FixedBug, MemberKey, MemberSecret, decode_with, encode_with};
use torrens_machine::genesis::Genesis;

/// What the keys came to: to be stored before it is agreed to.
pub struct Outcome {
    pub session: Digest,
    pub genesis: Genesis,
    pub shares: Shares,
}

impl Outcome {
    /// The keys that one member dealt, each with this one's share.
    fn dealt(&self) -> Vec<(&RsaPublic, &[u8])> {
        let root = self.shares.root.as_ref().map(|root| (&root.key, &**root.share));
        [(&self.genesis.authority.key, &**self.shares.authority)].into_iter().chain(root).collect()
    }
}

/// What whoever runs this is to do: in this order, each whole before the next. If one fails, the process ends.
pub enum Effect {
    /// To all other members.
    Broadcast(Vec<u8>),
    /// Store it durably, for [`Ceremony::begin`]: under this plan this member never sees anything else. Each note
    /// extends and replaces the one before: first the commitments, then the digests of each signing round.
    Note(Commitments),
    /// Store it durably.
    Keep(Box<Outcome>),
    /// All have agreed to what was kept: how, by id.
    Finished(Vec<Agreement>),
    /// This member goes no further. `culprit` is none if it is nobody's fault.
    Stop { culprit: Option<ReplicaId>, what: String },
}

impl fmt::Debug for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broadcast(bytes) => write!(f, "Broadcast({} bytes)", bytes.len()),
            Self::Note(commitments) => write!(f, "Note({commitments:?})"),
            Self::Keep(outcome) => write!(f, "Keep({})", outcome.genesis.network()),
            Self::Finished(agreements) => write!(f, "Finished({agreements:?})"),
            Self::Stop { culprit, what } => write!(f, "Stop({culprit:?}: {what})"),
        }
    }
}

/// What a member waits for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Phase {
    Commitments,
    SameView,
    Dealings,
    /// Signature shares from the CA's keys: trial signatures with a dealer, and the CA's certificates without one.
    Trials,
    Agreement,
}

/// Whose statements of each kind a member has.
pub type Held = [ReplicaSet; KINDS];

/// The statements received from one member.
#[derive(Default)]
struct Received {
    commitment: Option<(Digest, Signature)>,
    /// Digest of what it has seen.
    seen: Option<Digest>,
    dealt: Option<Bundle>,
    /// Comes with the dealing, if the plan is post-quantum.
    member_key: Option<MemberKey>,
    tried: Option<Vec<RsaShare>>,
    complaint: Option<(Digest, ReplicaId, Key, Complaint)>,
    agreed: Option<Agreement>,
    /// Each kind as it was signed, for those whom its author does not reach.
    signed: [Option<Vec<u8>>; KINDS],
}

/// How a member agreed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Agreement {
    pub session: Digest,
    pub network: Digest,
    /// Of what clients are told.
    pub clients: Signature,
    pub signature: Signature,
}

/// Digest of what clients are told of a network.
pub type ToldClients = fn(&Plan, &Genesis) -> Digest;

/// What completes the genesis of a plan without a dealer.
#[expect(clippy::large_enum_variant, reason = "there is one")]
enum Completion {
    P256(Certification<P256>),
    P384(Generation),
}

pub struct Ceremony {
    plan: Arc<Plan>,
    told: ToldClients,
    me: ReplicaId,
    keys: Arc<MemberKeys>,
    own: Bundle,
    received: BTreeMap<ReplicaId, Received>,
    /// What the dealings make, until it is handed out to be stored.
    made: Option<Box<Outcome>>,
    completion: Option<Completion>,
    p384_seed: Option<Zeroizing<[u8; 32]>>,
    transcript: Transcript,
    /// The signing rounds whose digests are durable.
    noted_rounds: usize,
    root_share: Option<EcdsaRootShare>,
    p384_root_share: Option<EcdsaRootShare<P384>>,
    network: Option<Digest>,
    clients: Digest,
    is_over: bool,
}

impl Ceremony {
    /// Begins, or begins again: `own` is what this member deals under this plan, and it is durable; `noted` is what
    /// [`Effect::Note`] gave, if it did. Whoever says something else after a restart contradicts itself.
    pub fn begin(
        plan: Arc<Plan>,
        keys: Arc<MemberKeys>,
        own: Bundle,
        noted: Option<Commitments>,
        told: ToldClients,
    ) -> Result<(Self, Vec<Effect>), String> {
        Self::begin_with_seed(plan, keys, None, own, noted, told)
    }

    /// Unstable: like [`Self::begin`], also for a P-384 CA. That needs a random seed, which must be as durable and as secret
    /// as the member's keys, and be erased when the ceremony has ended.
    #[doc(hidden)]
    pub fn begin_with_seed(
        plan: Arc<Plan>,
        keys: Arc<MemberKeys>,
        p384_seed: Option<Zeroizing<[u8; 32]>>,
        own: Bundle,
        noted: Option<Commitments>,
        told: ToldClients,
    ) -> Result<(Self, Vec<Effect>), String> {
        if plan.has_p384_ca() && p384_seed.is_none() {
            return Err("a plan with a P-384 CA needs a seed for its keys".into());
        }
        let me = plan.member(&keys.identity.public()).ok_or("the plan does not contain this machine's card")?;
        let received = plan.committee.ids().map(|id| (id, Received::default())).collect();
        let digest = digest_of(&own);
        let mut ceremony = Self {
            plan,
            told,
            me,
            keys,
            own,
            received,
            made: None,
            completion: None,
            p384_seed,
            transcript: Transcript::default(),
            noted_rounds: 0,
            root_share: None,
            p384_root_share: None,
            network: None,
            clients: Digest::ZERO,
            is_over: false,
        };
        let (message, signature) = ceremony.say(&Statement::Commit(digest));
        ceremony.own_statements().commitment = Some((digest, signature));
        let mut effects = vec![message];
        if let Some(mut noted) = noted {
            let members = ceremony.received.len();
            if !(1..=ceremony.plan.rounds()).any(|lists| noted.len() == lists * members) {
                return Err(INCONSISTENT.into());
            }
            let rounds = noted.split_off(members);
            ceremony.transcript = Transcript::restore(rounds.chunks(members));
            ceremony.noted_rounds = rounds.len() / members;
            let session = session_of(&ceremony.plan.digest, &noted);
            for (received, commitment) in ceremony.received.values_mut().zip(&noted) {
                received.commitment = Some(*commitment);
            }
            if ceremony.own_statements().commitment.is_none_or(|(noted, _)| noted != digest) {
                return Err(INCONSISTENT.into());
            }
            effects.push(ceremony.say(&Statement::Seen(noted)).0);
            ceremony.own_statements().seen = Some(session);
        }
        effects.extend(ceremony.advance());
        Ok((ceremony, effects))
    }

    /// Everything that a member has to be told whose link was down.
    pub fn said(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.messages_of(self.me, 0..KINDS)
    }

    /// The signing rounds take the place of [`Statement::Try`] in a plan without a dealer.
    fn messages_of(&self, id: ReplicaId, kinds: Range<usize>) -> impl Iterator<Item = &Vec<u8>> {
        kinds.flat_map(move |kind| {
            let contributions = self.transcript.messages(id).filter(move |_| kind == Statement::TRY);
            self.received[&id].signed[kind].iter().chain(contributions)
        })
    }

    /// This member's share of a P-256 root key, from [`Effect::Keep`] on. Store it together with that outcome, in a
    /// place that the replica does not read.
    pub fn take_root_share(&mut self) -> Option<EcdsaRootShare> {
        self.root_share.take()
    }

    /// Unstable: like [`Self::take_root_share`], for a P-384 root.
    #[doc(hidden)]
    pub fn take_p384_root_share(&mut self) -> Option<EcdsaRootShare<P384>> {
        self.p384_root_share.take()
    }

    /// The members whose signature shares are here, counting only the current round if there are several.
    fn signers(&self) -> ReplicaSet {
        match self.plan.dealer() {
            Some(_) => {
                self.received.iter().filter(|(_, received)| received.tried.is_some()).map(|(&id, _)| id).collect()
            }
            None => self.transcript.authors(self.transcript.current(self.received.len()).min(self.plan.rounds() - 1)),
        }
    }

    /// What this member has, for others to see what it lacks.
    pub fn held(&self) -> Held {
        let of = |kind: usize| {
            self.received.iter().filter(move |(_, received)| received.signed[kind].is_some()).map(|(&id, _)| id)
        };
        std::array::from_fn(|kind| if kind == Statement::TRY { self.signers() } else { of(kind).collect() })
    }

    /// What others said that whoever has only `held` lacks: its author may tell everybody but one, who then would seem
    /// to be the one that is silent.
    pub fn lacking(&self, held: Held) -> impl Iterator<Item = &Vec<u8>> {
        (0..KINDS).flat_map(move |kind| {
            let lacked = self.plan.committee.ids().filter(move |&id| !held[kind].contains(id));
            lacked.flat_map(move |id| self.messages_of(id, kind..kind + 1))
        })
    }

    /// What is waited for, and of whom.
    pub fn waits_for(&self) -> (Phase, Vec<ReplicaId>) {
        let without = |is_there: &dyn Fn(&Received) -> bool| -> Vec<ReplicaId> {
            self.received.iter().filter(|(_, received)| !is_there(received)).map(|(&id, _)| id).collect()
        };
        let Some((session, _)) = self.session() else {
            return (Phase::Commitments, without(&|received| received.commitment.is_some()));
        };
        let signers = self.signers();
        let steps = [
            (Phase::SameView, without(&|received| received.seen == Some(session))),
            (Phase::Dealings, without(&|received| received.dealt.is_some())),
            (Phase::Trials, self.plan.committee.ids().filter(|&id| !signers.contains(id)).collect()),
        ];
        let open = steps.into_iter().find(|(_, members)| !members.is_empty());
        open.unwrap_or_else(|| (Phase::Agreement, without(&|received| received.agreed.is_some())))
    }

    /// A message of another member, or of a third one that `from` passes on.
    pub fn receive(&mut self, from: ReplicaId, bytes: &[u8]) -> Vec<Effect> {
        if self.is_over || from == self.me || !self.plan.committee.contains(from) {
            return Vec::new();
        }
        let decoded = decode_with::<Signed, Countersignature>(bytes, MAX_CEREMONY_MESSAGE).ok();
        let (signed, countersignature) = decoded.filter(|(_, it)| it.is_none() || self.plan.is_post_quantum()).unzip();
        if let Some(signed) = signed.as_ref().filter(|_| self.plan.dealer().is_none())
            && let Some(contribution) = Contribution::open(signed, &self.plan)
        {
            return self.receive_contribution(signed.author, contribution, bytes);
        }
        let opened = signed.and_then(|signed| Some((signed.open(&self.plan)?, signed)));
        let Some((statement, signed)) = opened else {
            return self.stop(from, "sent a message without a valid signature");
        };
        let Signed { author, signature, .. } = signed;
        let kind = statement.kind();
        let member_key = countersignature.flatten().and_then(|it| it.signer(&signed.member_key_message(&self.plan)));
        let expected = self.plan.members[author.index()].post_quantum_key().filter(|_| self.is_countersigned(kind));
        if member_key.as_ref().map(MemberKey::identity) != expected && !FixedBug::FoundingKeyUnchecked.is_planted() {
            // Whoever relays a message can replace its countersignature, so this is no evidence against the author.
            return self.stop(from, "sent a dealing without the post-quantum key on its author's card");
        }
        if author == self.me {
            return Vec::new();
        }
        let received = self.received.get_mut(&author).expect("there is one for each member");
        match statement {
            Statement::Commit(digest) => {
                if !self.committed(author, digest, signature) {
                    return self.stop(author, TWO_DEALINGS);
                }
            }
            Statement::Seen(commitments) => {
                if let Err((culprit, what)) = self.seen(author, commitments) {
                    return self.stop(culprit, what);
                }
            }
            Statement::Deal(bundle) => {
                // Another one is signed, and no evidence: what it is follows from the commitment.
                if received.commitment.is_none_or(|(digest, _)| digest != digest_of(&bundle)) {
                    return Vec::new();
                }
                received.dealt.get_or_insert(*bundle);
                received.member_key = member_key;
            }
            Statement::Try(_) if self.plan.dealer().is_none() => {
                return self.stop(author, "sent RSA signature shares, but the plan has no RSA keys");
            }
            Statement::Try(shares) => _ = received.tried.get_or_insert(shares),
            Statement::Complain { session, dealer, key, complaint } => {
                received.complaint.get_or_insert((session, dealer, key, complaint));
            }
            Statement::Agree { session, network, clients } => {
                let said = Agreement { session, network, clients, signature };
                if *received.agreed.get_or_insert(said) != said {
                    return self.stop(author, "signed two different results for one plan");
                }
            }
        }
        let received = self.received.get_mut(&author).expect("there is one for each member");
        received.signed[kind].get_or_insert_with(|| bytes.to_vec());
        self.advance()
    }

    fn receive_contribution(&mut self, author: ReplicaId, contribution: Contribution, message: &[u8]) -> Vec<Effect> {
        if author == self.me {
            return Vec::new();
        }
        match self.transcript.add(&self.plan, author, contribution, message) {
            Ok(()) => self.advance(),
            Err(Fault { culprit, what }) => {
                let mut effects = vec![Effect::Broadcast(message.to_vec())];
                effects.extend(self.expose(culprit, what));
                effects
            }
        }
    }

    /// Stops, and forwards the culprit's signing messages, which it may have sent to this member alone.
    fn expose(&mut self, culprit: ReplicaId, what: &str) -> Vec<Effect> {
        let mut effects: Vec<Effect> = self.transcript.messages(culprit).cloned().map(Effect::Broadcast).collect();
        effects.extend(self.stop(culprit, what));
        effects
    }

    /// Notes what `author` committed to; false if it had committed to something else.
    fn committed(&mut self, author: ReplicaId, digest: Digest, signature: Signature) -> bool {
        let received = self.received.get_mut(&author).expect("there is one for each member");
        received.commitment.get_or_insert((digest, signature)).0 == digest
    }

    /// Notes what `author` has seen. If some of it is news, it is so to us as well.
    fn seen(&mut self, author: ReplicaId, commitments: Commitments) -> Result<(), (ReplicaId, &'static str)> {
        let (plan, cards) = (self.plan.digest, &self.plan.members);
        let is_signed = |((digest, signature), card): (&(Digest, Signature), &super::Card)| {
            has_said(&plan, &card.identity, &Statement::Commit(*digest), signature)
        };
        if commitments.len() != cards.len() || !commitments.iter().zip(cards).all(is_signed) {
            return Err((author, "reported a commitment without a valid signature"));
        }
        let session = session_of(&plan, &commitments);
        for (id, (digest, signature)) in (0..).map(ReplicaId).zip(commitments) {
            if !self.committed(id, digest, signature) {
                return Err((id, TWO_DEALINGS));
            }
        }
        self.received.get_mut(&author).expect("there is one for each member").seen = Some(session);
        Ok(())
    }

    /// Takes the steps that are due.
    fn advance(&mut self) -> Vec<Effect> {
        let Some((session, commitments)) = self.session().filter(|_| !self.is_over) else { return Vec::new() };
        let mut effects = Vec::new();
        if self.own_statements().seen.is_none() {
            // Others deal once they hear this, so it has to hold after any restart.
            effects.push(Effect::Note(commitments.clone()));
            effects.push(self.say(&Statement::Seen(commitments)).0);
            self.own_statements().seen = Some(session);
        }
        let all_have_seen = self.received.values().all(|received| received.seen == Some(session));
        if all_have_seen && self.own_statements().dealt.is_none() {
            let own = self.own.clone();
            effects.push(self.say(&Statement::Deal(Box::new(own.clone()))).0);
            self.own_statements().dealt = Some(own);
        }
        effects.extend(self.judge(session));
        for step in [Self::assemble, Self::certify, Self::agree, Self::finish] {
            if !self.is_over {
                effects.extend(step(self, session));
            }
        }
        effects
    }

    /// Ends the ceremony if somebody complains, once it can be seen who is to blame.
    fn judge(&mut self, session: Digest) -> Vec<Effect> {
        if self.received.values().all(|received| received.complaint.is_none()) {
            return Vec::new();
        }
        let bundles = self.bundles();
        let complaints = self.received.iter().filter_map(|(&member, received)| {
            let (at, dealer, key, complaint) = received.complaint.as_ref()?;
            (*at == session && bundles.contains_key(dealer)).then_some((member, *dealer, *key, complaint))
        });
        let judged = complaints.map(|(member, dealer, key, complaint)| {
            (keys::judge(&self.plan, &bundles, member, (dealer, key, complaint)), member)
        });
        match judged.min() {
            Some((culprit, member)) if culprit == member => self.stop(culprit, "complained about a valid share"),
            Some((culprit, _)) => self.stop(culprit, "sent a share that does not match its commitment"),
            None => Vec::new(),
        }
    }

    fn bundles(&self) -> Bundles {
        self.received.iter().filter_map(|(&id, received)| Some((id, received.dealt.clone()?))).collect()
    }

    /// Puts the keys together, once all have dealt, and tries those of a dealer.
    fn assemble(&mut self, session: Digest) -> Vec<Effect> {
        if self.network.is_some()
            || self.completion.is_some()
            || self.received.values().any(|received| received.dealt.is_none())
        {
            return Vec::new();
        }
        let mut draft = keys::draft(&self.plan, self.me, &self.keys.transport, &self.bundles());
        if let Ok(Draft { genesis, .. }) = &mut draft {
            genesis.set_member_keys(self.received.values().filter_map(|it| it.member_key.clone()).collect());
        }
        match draft {
            Ok(Draft { genesis, shares, uncertified: Some(keys) }) => {
                let transport = Transport { keys: self.plan.transport_keys(), secret: &self.keys.transport };
                match Certification::new(&self.plan, session, &genesis, keys, transport) {
                    Ok(certification) => self.completion = Some(Completion::P256(certification)),
                    Err(failure) => return self.fail(failure),
                }
                self.made = Some(Box::new(Outcome { session, genesis, shares }));
                Vec::new()
            }
            Ok(Draft { genesis, shares, .. }) if self.plan.has_p384_ca() => {
                self.completion =
                    self.p384_seed.take().map(|seed| Completion::P384(Generation::new(self.me, session, &seed)));
                self.made = Some(Box::new(Outcome { session, genesis, shares }));
                Vec::new()
            }
            Ok(Draft { genesis, shares, uncertified: None }) => {
                let network = genesis.network();
                let outcome = Box::new(Outcome { session, genesis, shares });
                let Some(tried) = share_check::shares(&outcome.dealt(), &network) else {
                    return self.stop(self.plan.authority_dealer, NO_SIGNATURES);
                };
                (self.network, self.clients) = (Some(network), (self.told)(&self.plan, &outcome.genesis));
                self.made = Some(outcome);
                let (message, _) = self.say(&Statement::Try(tried.clone()));
                self.own_statements().tried = Some(tried);
                vec![message]
            }
            Err(Flaw::Dealer { dealer, what }) => self.stop(dealer, &what),
            Err(Flaw::Nothing(what)) => self.give_up(None, what),
            Err(Flaw::Complaint { dealer, key, complaint }) => {
                // Whoever judges it needs the dealing, and its dealer may have kept it from some.
                let dealing = self.received[&dealer].signed[Statement::DEAL].clone();
                let (message, _) = self.say(&Statement::Complain { session, dealer, key, complaint: *complaint });
                let mut effects: Vec<Effect> = dealing.map(Effect::Broadcast).into_iter().chain([message]).collect();
                effects.extend(self.stop(dealer, "sent this member a share that does not match its commitment"));
                effects
            }
        }
    }

    /// Contributes to each signing round whose predecessor is complete, and after the last one completes the genesis.
    fn certify(&mut self, _: Digest) -> Vec<Effect> {
        let mut effects = Vec::new();
        while let (Some(completion), Some(outcome)) = (&mut self.completion, &mut self.made) {
            let round = self.transcript.current(self.received.len());
            let step = if round == self.plan.rounds() {
                self.complete_genesis()
            } else if self.transcript.authors(round).contains(self.me) {
                break;
            } else {
                let parts = match completion {
                    Completion::P256(signing) => signing.contribute(round, &self.transcript, &self.keys.transport),
                    Completion::P384(generation) => generation.contribute(&self.plan, round, &self.transcript, outcome),
                };
                parts.and_then(|parts| self.contribute(round, parts)).map(|more| effects.extend(more))
            };
            if let Err(failure) = step {
                effects.extend(self.fail(failure));
                break;
            }
        }
        effects
    }

    /// Sends this member's contribution, once the transcript that it was computed from is durable. Contributions to
    /// two transcripts can reveal the key.
    fn contribute(&mut self, round: usize, parts: Parts) -> Result<Vec<Effect>, Failure> {
        let previous = round.checked_sub(1).map(|round| self.transcript.digests(round)).unwrap_or_default();
        let contribution = Contribution::new(&self.plan, round, parts, previous, &self.keys.identity);
        let message = contribution.sign(&self.plan, self.me, &self.keys.identity);
        if self.transcript.add(&self.plan, self.me, contribution, &message).is_err() {
            let what =
                "this machine would contradict its earlier signing messages: all members must run the same release";
            return Err(Failure { culprit: None, what: what.into() });
        }
        let mut effects = Vec::new();
        if self.noted_rounds < round {
            let (_, mut noted) = self.session().expect("all have dealt");
            noted.extend((0..round).flat_map(|round| self.transcript.digests(round)));
            effects.push(Effect::Note(noted));
            self.noted_rounds = round;
        }
        effects.push(Effect::Broadcast(message));
        Ok(effects)
    }

    fn complete_genesis(&mut self) -> Result<(), Failure> {
        let (Some(completion), Some(outcome)) = (self.completion.take(), &mut self.made) else { return Ok(()) };
        match completion {
            Completion::P256(signing) => {
                self.root_share = Some(signing.finish(&self.transcript, &mut outcome.genesis, &self.keys.transport)?);
            }
            Completion::P384(generation) => self.p384_root_share = Some(generation.finish(&self.transcript, outcome)?),
        }
        (self.network, self.clients) = (Some(outcome.genesis.network()), (self.told)(&self.plan, &outcome.genesis));
        Ok(())
    }

    fn fail(&mut self, Failure { culprit, what }: Failure) -> Vec<Effect> {
        match culprit {
            Some(culprit) => self.expose(culprit, &what),
            None => self.give_up(None, what),
        }
    }

    /// Agrees to what the dealings make, once the CA's keys have been seen to sign.
    fn agree(&mut self, session: Digest) -> Vec<Effect> {
        let (Some(network), true) = (self.network, self.signers().len() == self.received.len()) else {
            return Vec::new();
        };
        let Some(outcome) = self.made.take() else { return Vec::new() };
        if let Some(dealer) = self.plan.dealer() {
            let tried: Vec<&[RsaShare]> =
                self.received.values().filter_map(|received| received.tried.as_deref()).collect();
            let keys: Vec<&RsaPublic> = outcome.dealt().into_iter().map(|(key, _)| key).collect();
            match share_check::judge(&keys, &tried, &network) {
                Ok(()) => {}
                Err(Some(culprit)) => return self.stop(culprit, "sent an invalid signature share"),
                Err(None) => return self.stop(dealer, NO_SIGNATURES),
            }
        }
        let clients = self.keys.identity.sign(&self.clients.0);
        let (message, signature) = self.say(&Statement::Agree { session, network, clients });
        self.own_statements().agreed = Some(Agreement { session, network, clients, signature });
        vec![Effect::Keep(outcome), message]
    }

    /// Ends well, once all have agreed to what was kept.
    fn finish(&mut self, session: Digest) -> Vec<Effect> {
        let (Some(network), true) = (self.network, self.own_statements().agreed.is_some()) else { return Vec::new() };
        let is_same = |id: ReplicaId, agreed: &Agreement| {
            let identity = self.plan.members[id.index()].identity;
            (agreed.session, agreed.network) == (session, network) && identity.verify(&self.clients.0, &agreed.clients)
        };
        let is_other = |id: ReplicaId, received: &Received| received.agreed.is_some_and(|agreed| !is_same(id, &agreed));
        if let Some((&id, _)) = self.received.iter().find(|(id, received)| is_other(**id, received)) {
            return self.stop(id, "signed a genesis that does not match the generated keys");
        }
        let Some(agreements) = self.received.values().map(|received| received.agreed).collect::<Option<Vec<_>>>()
        else {
            return Vec::new();
        };
        self.is_over = true;
        vec![Effect::Finished(agreements)]
    }

    /// What all have committed to, if all have.
    fn session(&self) -> Option<(Digest, Commitments)> {
        let commitments: Commitments =
            self.received.values().map(|received| received.commitment).collect::<Option<_>>()?;
        Some((session_of(&self.plan.digest, &commitments), commitments))
    }

    fn own_statements(&mut self) -> &mut Received {
        self.received.get_mut(&self.me).expect("there is one for each member")
    }

    fn is_countersigned(&self, kind: usize) -> bool {
        kind == Statement::DEAL && self.plan.is_post_quantum()
    }

    fn say(&mut self, statement: &Statement) -> (Effect, Signature) {
        let signed = Signed::new(&self.plan.digest, statement, self.me, &self.keys.identity);
        let countersignature = self.is_countersigned(statement.kind()).then(|| {
            let secret = MemberSecret::of(&self.keys.identity);
            self.own_statements().member_key = Some(secret.public());
            secret.countersign(&signed.member_key_message(&self.plan))
        });
        let bytes = encode_with(&signed, countersignature.as_ref());
        self.own_statements().signed[statement.kind()] = Some(bytes.clone());
        (Effect::Broadcast(bytes), signed.signature)
    }

    fn stop(&mut self, culprit: ReplicaId, what: &str) -> Vec<Effect> {
        self.give_up(Some(culprit), what.to_owned())
    }

    fn give_up(&mut self, culprit: Option<ReplicaId>, what: String) -> Vec<Effect> {
        self.is_over = true;
        vec![Effect::Stop { culprit, what }]
    }
}

const INCONSISTENT: &str = "the saved ceremony state is inconsistent: create a new card for this machine";
const NO_SIGNATURES: &str = "sent CA key shares that do not produce valid signatures";
const TWO_DEALINGS: &str = "sent two different commitments for one plan; if it lost its disk, it needs a new card";
