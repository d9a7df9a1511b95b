//! What operators do: cards, proposals and the offline root's signatures.

use std::net::SocketAddr;
use std::sync::Arc;

use super::Cluster;
use crate::adversary::Strategy;
use crate::delays::{MS, Micros};
use crate::limits::TRANSITION_DEFAULT_S;
use crate::outside_ca::Order;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::{ApprovalKey, MemberSecret};
use torrens_harness::world::{EventLoop, Stop};
use torrens_machine::admission;
use torrens_machine::keygen::Secrets;
use torrens_registry::directory::operation::SignedOperation;
use torrens_registry::governance::authorities::{ActivateIssuer, IssuerChain, IssuerStatus, RootSigned};
use torrens_registry::governance::card::{Card, Facts, MemberKeys};
use torrens_registry::governance::epochs::{CancelEpoch, EpochChange, Phase, rejoin_entry};
use torrens_registry::governance::rejoin::{Rejoin, RejoinRequest};
use torrens_registry::governance::{Action, Change, Member, Proposal, Status};
use torrens_store::Store;

/// The time after which operators submit an action again.
const RETRY: Micros = 500 * MS;

/// What happens when the cluster lists a newcomer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Arrival {
    Joins,
    Never,
    /// It starts, but cannot write to its share store.
    ReadOnly,
}

pub struct Newcomer {
    pub identity: SecretKey,
    /// Set once the cluster lists it.
    pub peer_id: Option<ReplicaId>,
    /// How it misbehaves once it votes.
    pub strategy: Option<&'static Strategy>,
    arrival: Arrival,
}

/// The proposal that approves these requests.
pub fn rejoin(requests: &[RejoinRequest], shares_destroyed: bool) -> Change {
    Change::Rejoin(Rejoin { requests: requests.into(), shares_destroyed, within: TRANSITION_DEFAULT_S })
}

/// The online key of the kind that the cluster lists for `member`.
fn approval_key(first_key: &SecretKey, member: &Member) -> ApprovalKey {
    match member.approval_key.is_post_quantum() {
        true => ApprovalKey::PostQuantum(Box::new(MemberSecret::seeded(first_key))),
        false => ApprovalKey::online(first_key, false),
    }
}

impl Cluster {
    /// Makes a newcomer's card.
    pub fn card(&mut self, arrival: Arrival) -> String {
        let (keys, number) = (MemberKeys::generate(&mut self.rng.generator()), self.newcomers.len() as u8);
        let facts = Facts {
            name: format!("Newcomer {number}"),
            dns: SocketAddr::from(([192, 0, 2, number], 53)),
            http: format!("new{number}.example:5304"),
            peers: format!("new{number}.example:5305"),
        };
        let card = if self.configuration().rosters.is_empty() { Card::new } else { Card::post_quantum };
        let card = card(facts, &keys).expect("valid facts");
        self.newcomers.push(Newcomer { identity: keys.identity, peer_id: None, strategy: None, arrival });
        card.to_string()
    }

    /// A change that removes these peer ids and adds so many newcomers.
    pub fn change(&mut self, remove: &[ReplicaId], add: usize) -> EpochChange {
        let seat = |id: &ReplicaId| self.configuration().seat_of(*id).expect("a member");
        let remove = remove.iter().map(seat).collect();
        EpochChange { remove, add: (0..add).map(|_| self.card(Arrival::Joins)).collect(), ..EpochChange::default() }
    }

    /// Starts the newcomers that a correct replica can prove to be listed.
    pub(super) fn admit_newcomers(&mut self) {
        let correct = self.nodes.values().filter(|node| node.is_correct());
        let proven = correct.filter_map(|node| node.proven.as_ref()).max_by_key(|it| it.revision);
        let Some(proven) = proven.filter(|it| !it.joining.is_empty()).cloned() else { return };
        for member in &proven.joining {
            let newcomer =
                self.newcomers.iter_mut().find(|it| approval_key(&it.identity, member).public() == member.approval_key);
            let Some(newcomer) = newcomer.filter(|it| it.peer_id.is_none()) else { continue };
            newcomer.peer_id = Some(member.peer_id);
            let (strategy, arrival) = (newcomer.strategy, newcomer.arrival);
            self.add_member(member.peer_id, strategy);
            let node = self.node_mut(member.peer_id);
            node.store.give_up_state().expect("a store in memory does not fail");
            node.membership = Some(proven.clone());
            node.is_stopped = arrival == Arrival::Never;
            node.shares.is_read_only = arrival == Arrival::ReadOnly;
        }
    }

    /// Stores new keys for a member, as `torrens operator rejoin` does, and signs the request with `identity`.
    pub fn request_rejoin(&mut self, id: ReplicaId, identity: &SecretKey) -> RejoinRequest {
        let (member, epoch) = (self.configuration().peer(id).expect("a member").clone(), self.configuration().epoch);
        let secrets = Secrets::for_member_keys(&[id.0, epoch as u8]);
        let (block, link) = secrets.block_key().zip(secrets.link_key()).expect("they are member keys");
        self.node_mut(id).shares.entries.insert(rejoin_entry(epoch), secrets);
        RejoinRequest::new(&self.observed.network, (&member, epoch), identity, &block, &link)
    }

    fn sign(&self, seat: ReplicaId, action: Action) -> Arc<[u8]> {
        let key = self.approval_key(self.configuration().members[seat.index()].peer_id);
        action.sign_with(&self.observed.network, seat, &key).to_bytes().into()
    }

    /// `None` if the member's share store lacks it.
    pub fn block_key(&self, id: ReplicaId) -> Option<SecretKey> {
        match self.configuration().peer(id)?.key_entry {
            Some(entry) => self.node(id).shares.entries.get(&entry)?.block_key(),
            None => Some(self.first_key(id)),
        }
    }

    pub fn approval_key(&self, id: ReplicaId) -> ApprovalKey {
        approval_key(&self.first_key(id), self.configuration().peer(id).expect("a member"))
    }

    /// Submits actions to all nodes until `is_done`.
    pub(crate) fn insist(
        &mut self,
        what: &str,
        actions: &[Arc<[u8]>],
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<(), Stop> {
        let mut next = self.now;
        self.run_until(what, |cluster| {
            if cluster.now >= next && !is_done(cluster) {
                next = cluster.now + RETRY;
                for id in cluster.node_ids().into_iter().filter(|id| !id.is_twin) {
                    actions.iter().for_each(|action| cluster.submit(id.peer, action));
                }
            }
            is_done(cluster)
        })
    }

    /// Has the working members propose and approve a change. The inner error is the reason for a refusal.
    pub fn propose(&mut self, change: Change) -> Result<Result<(), String>, Stop> {
        self.run_until("a replica has the latest state", |it| it.is_current())?;
        let (seats, machine) = (self.working_seats(), self.newest().expect("it is current"));
        let author = seats.iter().next().expect("a working member");
        let (epoch, kind, revision) =
            (machine.epoch(), change.kind(), machine.governance().revision(&change.subject()));
        let nonce = u128::from(self.events).to_be_bytes();
        let proposal = Proposal { author, change, revision, expires: self.time().later_by(86_400), nonce };
        let id = proposal.id(&self.observed.network);
        let proposal = self.sign(author, Action::Propose(Box::new(proposal)));
        let admitted = admission::check(&proposal, machine.rules(), machine.directory(), self.time());
        let newest = self.correct().max_by_key(|(_, replica)| replica.machine().progress().height).map(|(id, _)| id);
        let newest = newest.and_then(|id| self.node_mut(id).replica.as_mut()).expect("it is current");
        if let Err(error) = admitted.and_then(|submission| newest.submit(&submission)) {
            return Ok(Err(error.to_string()));
        }
        let digest = SignedOperation::digest_of_bytes(&proposal);
        // The close of an epoch can give the seats to others, whose keys have not signed these actions.
        let is_void = |cluster: &Self| cluster.is_current() && cluster.configuration().epoch > epoch;
        self.insist("the proposal is ordered", &[proposal], |cluster| {
            is_void(cluster) || cluster.newest().is_some_and(|it| it.knows(&digest))
        })?;
        let record = |cluster: &Self| cluster.newest()?.governance().get(&id).cloned();
        if record(self).is_none() {
            let outcome = self.newest().and_then(|machine| machine.snapshot().outcomes.shared(&digest));
            return Ok(Err(format!("{outcome:?}")));
        }
        let approvals: Vec<_> = seats.iter().skip(1).map(|seat| self.sign(seat, Action::Approve(id))).collect();
        self.insist("the proposal is decided", &approvals, |cluster| {
            record(cluster).is_some_and(|it| is_void(cluster) || !it.status.is_pending())
        })?;
        let record = record(self).expect("it is decided");
        if record.status != Status::Applied {
            return Ok(Err(format!("{}: {:?}", record.status.as_str(), record.failure)));
        }
        self.count(kind);
        Ok(Ok(()))
    }

    /// Like [`Self::propose`], for a change that must be accepted.
    pub fn pass(&mut self, change: Change) -> Result<(), Stop> {
        let kind = change.kind();
        self.propose(change)?.map_err(|why| Stop::violation("validity", format!("{kind} was refused: {why}")))
    }

    /// Whether a running replica has executed every change that operators act on.
    pub fn is_current(&self) -> bool {
        self.newest().is_some_and(|machine| machine.progress().height >= self.observed.governed_at)
    }

    pub fn phase(&self) -> Option<Phase> {
        self.newest()?.epochs().transition.as_ref().map(|transition| transition.phase)
    }

    /// Runs until the epoch has signed a state root.
    pub fn await_epoch(&mut self, epoch: u64) -> Result<(), Stop> {
        let has_signed = |cluster: &mut Self| {
            cluster.correct().any(|(_, replica)| replica.head().is_some_and(|signed| signed.head.epoch >= epoch))
        };
        self.run_until(&format!("epoch {epoch} has signed a state root"), has_signed)
    }

    /// Takes the cluster to the next epoch.
    #[cfg(test)]
    pub fn enter(&mut self, change: EpochChange) -> Result<(), Stop> {
        let next = self.configuration().epoch + 1;
        self.pass(Change::Epoch(change))?;
        self.await_epoch(next)
    }

    /// Cancels the transition, unless it ends first.
    pub fn cancel(&mut self) -> Result<Result<(), String>, Stop> {
        self.run_until("a replica has the latest state", |cluster| cluster.is_current())?;
        match self.newest().and_then(|machine| machine.epochs().transition.as_ref()) {
            Some(transition) => self.propose(Change::CancelEpoch(CancelEpoch { transition: transition.key_entry })),
            None => Ok(Err("no transition is in progress".into())),
        }
    }

    /// If the cluster has started a new issuer, has the roots certify it, and runs until it is active.
    pub fn certify_issuer(&mut self) -> Result<(), Stop> {
        let pending = |cluster: &Self| cluster.newest()?.authorities().pending().map(|issuer| issuer.status);
        self.run_until("the issuer has its keys", |it| {
            it.is_current() && pending(it) != Some(IssuerStatus::Generating)
        })?;
        if pending(self) == Some(IssuerStatus::Pending) {
            let set = self.newest().expect("it is current").authorities();
            let issuer = set.pending().expect("it is pending").number;
            let documents = set.to_sign(0, self.time()).map_err(|what| Stop::violation("validity", what))?;
            let documents = documents.iter().map(|document| self.founders.sign_as_root(&document.tbs)).collect();
            self.pass(Change::ActivateIssuer(ActivateIssuer { issuer }))?;
            let member = self.working_seats().iter().next().expect("a working member");
            self.pass(Change::RootSigned(RootSigned { member, documents }))?;
            self.certify_outside(issuer)?;
        }
        self.run_until("the issuer is active", |cluster| cluster.is_current() && pending(cluster).is_none())
    }

    /// Has the outside CA, if there is one, sign the CSR that a rollover requests.
    fn certify_outside(&mut self, issuer: u32) -> Result<(), Stop> {
        let Some(ca) = self.outside_ca.clone() else { return Ok(()) };
        let csr = |cluster: &Self| {
            cluster.newest()?.authorities().signing_request().filter(|it| it.issuer == issuer)?.csr.clone()
        };
        self.run_until("the new issuer's CSR is signed", |cluster| csr(cluster).is_some())?;
        let (csr, now) = (csr(self).expect("it is signed"), self.time());
        let certificates = ca.certify(Order { csr: &csr, renamed: None, now, days: 3650 });
        // The CSR may name a zone that has been removed since.
        self.pass(Change::IssuerChain(IssuerChain { certificates, is_alternate: false, allows_unconstrained: true }))?;
        self.count("rollover under an outside root");
        Ok(())
    }
}
