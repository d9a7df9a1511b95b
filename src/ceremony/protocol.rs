//! One member's part of the ceremony, as a value: messages in, effects out. [`super`] says what it does and why.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::card::MemberKeys;
use super::keys::{self, Bundle, Bundles, Flaw, Key, Shares};
use super::plan::Plan;
use super::statement::{Commitments, KINDS, Signed, Statement, digest_of, has_said, session_of};
use super::trial;
use crate::limits::MAX_CEREMONY_MESSAGE;
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::dealing::Complaint;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::Signature;
use torrens_core::crypto::shoup::{RsaPublic, RsaShare};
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
    /// Store it durably, for [`Ceremony::begin`]: under this plan this member never sees anything else.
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
    Trials,
    Agreement,
}

/// Whose statements of each kind a member has.
pub type Held = [ReplicaSet; KINDS];

/// What a member said.
#[derive(Default)]
struct Heard {
    commitment: Option<(Digest, Signature)>,
    /// Digest of what it has seen.
    seen: Option<Digest>,
    dealt: Option<Bundle>,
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

pub struct Ceremony {
    plan: Arc<Plan>,
    told: ToldClients,
    me: ReplicaId,
    keys: Arc<MemberKeys>,
    own: Bundle,
    heard: BTreeMap<ReplicaId, Heard>,
    /// What the dealings make, until it is handed out to be stored.
    made: Option<Box<Outcome>>,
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
        let me = plan.member(&keys.identity.public()).ok_or("the plan does not contain this machine's card")?;
        let heard = plan.committee.ids().map(|id| (id, Heard::default())).collect();
        let digest = digest_of(&own);
        let (made, network, clients, is_over) = (None, None, Digest::ZERO, false);
        let mut ceremony = Self { plan, told, me, keys, own, heard, made, network, clients, is_over };
        let (message, signature) = ceremony.say(&Statement::Commit(digest));
        ceremony.own_heard().commitment = Some((digest, signature));
        let mut effects = vec![message];
        if let Some(noted) = noted {
            let session = session_of(&ceremony.plan.digest, &noted);
            for (heard, commitment) in ceremony.heard.values_mut().zip(&noted) {
                heard.commitment = Some(*commitment);
            }
            if ceremony.own_heard().commitment.is_none_or(|(noted, _)| noted != digest) {
                return Err("the saved ceremony state is inconsistent: create a new card for this machine".into());
            }
            effects.push(ceremony.say(&Statement::Seen(noted)).0);
            ceremony.own_heard().seen = Some(session);
        }
        effects.extend(ceremony.advance());
        Ok((ceremony, effects))
    }

    /// Everything that a member has to be told whose link was down.
    pub fn said(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.heard[&self.me].signed.iter().flatten()
    }

    /// What this member has, for others to see what it lacks.
    pub fn held(&self) -> Held {
        let of =
            |kind: usize| self.heard.iter().filter(move |(_, heard)| heard.signed[kind].is_some()).map(|(&id, _)| id);
        std::array::from_fn(|kind| of(kind).collect())
    }

    /// What others said that whoever has only `held` lacks: its author may tell everybody but one, who then would seem
    /// to be the one that is silent.
    pub fn lacking(&self, held: Held) -> impl Iterator<Item = &Vec<u8>> {
        (0..KINDS).flat_map(move |kind| {
            let lacked = self.heard.iter().filter(move |(id, _)| !held[kind].contains(**id));
            lacked.filter_map(move |(_, heard)| heard.signed[kind].as_ref())
        })
    }

    /// What is waited for, and of whom.
    pub fn waits_for(&self) -> (Phase, Vec<ReplicaId>) {
        let without = |is_there: &dyn Fn(&Heard) -> bool| -> Vec<ReplicaId> {
            self.heard.iter().filter(|(_, heard)| !is_there(heard)).map(|(&id, _)| id).collect()
        };
        let Some((session, _)) = self.session() else {
            return (Phase::Commitments, without(&|heard| heard.commitment.is_some()));
        };
        let steps = [
            (Phase::SameView, without(&|heard| heard.seen == Some(session))),
            (Phase::Dealings, without(&|heard| heard.dealt.is_some())),
            (Phase::Trials, without(&|heard| heard.tried.is_some())),
        ];
        let open = steps.into_iter().find(|(_, members)| !members.is_empty());
        open.unwrap_or_else(|| (Phase::Agreement, without(&|heard| heard.agreed.is_some())))
    }

    /// A message of another member, or of a third one that `from` passes on.
    pub fn receive(&mut self, from: ReplicaId, bytes: &[u8]) -> Vec<Effect> {
        if self.is_over || from == self.me || !self.plan.committee.contains(from) {
            return Vec::new();
        }
        let signed: Option<Signed> = codec::decode(bytes, MAX_CEREMONY_MESSAGE).ok();
        let opened = signed.and_then(|signed| Some((signed.open(&self.plan)?, signed)));
        let Some((statement, Signed { author, signature, .. })) = opened else {
            return self.stop(from, "sent a message without a valid signature");
        };
        let kind = statement.kind();
        if author == self.me {
            return Vec::new();
        }
        let heard = self.heard.get_mut(&author).expect("there is one for each member");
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
                if heard.commitment.is_none_or(|(digest, _)| digest != digest_of(&bundle)) {
                    return Vec::new();
                }
                heard.dealt.get_or_insert(*bundle);
            }
            Statement::Try(shares) => _ = heard.tried.get_or_insert(shares),
            Statement::Complain { session, dealer, key, complaint } => {
                heard.complaint.get_or_insert((session, dealer, key, complaint));
            }
            Statement::Agree { session, network, clients } => {
                let said = Agreement { session, network, clients, signature };
                if *heard.agreed.get_or_insert(said) != said {
                    return self.stop(author, "signed two different results for one plan");
                }
            }
        }
        let heard = self.heard.get_mut(&author).expect("there is one for each member");
        heard.signed[kind].get_or_insert_with(|| bytes.to_vec());
        self.advance()
    }

    /// Notes what `author` committed to; false if it had committed to something else.
    fn committed(&mut self, author: ReplicaId, digest: Digest, signature: Signature) -> bool {
        let heard = self.heard.get_mut(&author).expect("there is one for each member");
        heard.commitment.get_or_insert((digest, signature)).0 == digest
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
        self.heard.get_mut(&author).expect("there is one for each member").seen = Some(session);
        Ok(())
    }

    /// Takes the steps that are due.
    fn advance(&mut self) -> Vec<Effect> {
        let Some((session, commitments)) = self.session().filter(|_| !self.is_over) else { return Vec::new() };
        let mut effects = Vec::new();
        if self.own_heard().seen.is_none() {
            // Others deal once they hear this, so it has to hold after any restart.
            effects.push(Effect::Note(commitments.clone()));
            effects.push(self.say(&Statement::Seen(commitments)).0);
            self.own_heard().seen = Some(session);
        }
        let all_have_seen = self.heard.values().all(|heard| heard.seen == Some(session));
        if all_have_seen && self.own_heard().dealt.is_none() {
            let own = self.own.clone();
            effects.push(self.say(&Statement::Deal(Box::new(own.clone()))).0);
            self.own_heard().dealt = Some(own);
        }
        effects.extend(self.judge(session));
        for step in [Self::assemble, Self::agree, Self::finish] {
            if !self.is_over {
                effects.extend(step(self, session));
            }
        }
        effects
    }

    /// Ends the ceremony if somebody complains, once it can be seen who is to blame.
    fn judge(&mut self, session: Digest) -> Vec<Effect> {
        if self.heard.values().all(|heard| heard.complaint.is_none()) {
            return Vec::new();
        }
        let bundles = self.bundles();
        let complaints = self.heard.iter().filter_map(|(&member, heard)| {
            let (at, dealer, key, complaint) = heard.complaint.as_ref()?;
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
        self.heard.iter().filter_map(|(&id, heard)| Some((id, heard.dealt.clone()?))).collect()
    }

    /// Puts the keys together, once all have dealt, and tries the authority's.
    fn assemble(&mut self, session: Digest) -> Vec<Effect> {
        if self.network.is_some() || self.heard.values().any(|heard| heard.dealt.is_none()) {
            return Vec::new();
        }
        match keys::assemble(&self.plan, self.me, &self.keys.transport, &self.bundles()) {
            Ok((genesis, shares)) => {
                let network = genesis.network();
                let outcome = Box::new(Outcome { session, genesis, shares });
                let Some(tried) = trial::shares(&outcome.dealt(), &network) else {
                    return self.stop(self.plan.authority_dealer, NO_SIGNATURES);
                };
                (self.network, self.clients) = (Some(network), (self.told)(&self.plan, &outcome.genesis));
                self.made = Some(outcome);
                let (message, _) = self.say(&Statement::Try(tried.clone()));
                self.own_heard().tried = Some(tried);
                vec![message]
            }
            Err(Flaw::Dealer { dealer, what }) => self.stop(dealer, &what),
            Err(Flaw::Nothing(what)) => self.give_up(None, what),
            Err(Flaw::Complaint { dealer, key, complaint }) => {
                // Whoever judges it needs the dealing, and its dealer may have kept it from some.
                let dealing = self.heard[&dealer].signed[Statement::DEAL].clone();
                let (message, _) = self.say(&Statement::Complain { session, dealer, key, complaint: *complaint });
                let mut effects: Vec<Effect> = dealing.map(Effect::Broadcast).into_iter().chain([message]).collect();
                effects.extend(self.stop(dealer, "sent this member a share that does not match its commitment"));
                effects
            }
        }
    }

    /// Agrees to what the dealings make, once all shares of the authority's key were seen to sign.
    fn agree(&mut self, session: Digest) -> Vec<Effect> {
        let Some(tried) = self.heard.values().map(|heard| heard.tried.as_deref()).collect::<Option<Vec<_>>>() else {
            return Vec::new();
        };
        let Some(outcome) = self.made.take() else { return Vec::new() };
        let network = outcome.genesis.network();
        let keys: Vec<&RsaPublic> = outcome.dealt().into_iter().map(|(key, _)| key).collect();
        match trial::judge(&keys, &tried, &network) {
            Ok(()) => {}
            Err(Some(culprit)) => return self.stop(culprit, "sent an invalid signature share"),
            Err(None) => {
                return self.stop(self.plan.authority_dealer, NO_SIGNATURES);
            }
        }
        let clients = self.keys.identity.sign(&self.clients.0);
        let (message, signature) = self.say(&Statement::Agree { session, network, clients });
        self.own_heard().agreed = Some(Agreement { session, network, clients, signature });
        vec![Effect::Keep(outcome), message]
    }

    /// Ends well, once all have agreed to what was kept.
    fn finish(&mut self, session: Digest) -> Vec<Effect> {
        let (Some(network), true) = (self.network, self.own_heard().agreed.is_some()) else { return Vec::new() };
        let is_same = |id: ReplicaId, agreed: &Agreement| {
            let identity = self.plan.members[id.index()].identity;
            (agreed.session, agreed.network) == (session, network) && identity.verify(&self.clients.0, &agreed.clients)
        };
        let is_other = |id: ReplicaId, heard: &Heard| heard.agreed.is_some_and(|agreed| !is_same(id, &agreed));
        if let Some((&id, _)) = self.heard.iter().find(|(id, heard)| is_other(**id, heard)) {
            return self.stop(id, "signed a genesis that does not match the generated keys");
        }
        let Some(agreements) = self.heard.values().map(|heard| heard.agreed).collect::<Option<Vec<_>>>() else {
            return Vec::new();
        };
        self.is_over = true;
        vec![Effect::Finished(agreements)]
    }

    /// What all have committed to, if all have.
    fn session(&self) -> Option<(Digest, Commitments)> {
        let commitments: Commitments = self.heard.values().map(|heard| heard.commitment).collect::<Option<_>>()?;
        Some((session_of(&self.plan.digest, &commitments), commitments))
    }

    fn own_heard(&mut self) -> &mut Heard {
        self.heard.get_mut(&self.me).expect("there is one for each member")
    }

    fn say(&mut self, statement: &Statement) -> (Effect, Signature) {
        let signed = Signed::new(&self.plan.digest, statement, self.me, &self.keys.identity);
        let bytes = codec::encode(&signed);
        self.own_heard().signed[statement.kind()] = Some(bytes.clone());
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

const NO_SIGNATURES: &str = "sent CA key shares that do not produce valid signatures";
const TWO_DEALINGS: &str = "sent two different commitments for one plan; if it lost its disk, it needs a new card";
