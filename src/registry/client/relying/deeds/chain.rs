//! Verifies a deed from the owners' signatures alone. Specification: `docs/reference/owner-signatures.md`.
//!
//! The verifier does not repeat the replicas' rules. It asks only whether keys that an earlier step empowered have
//! signed the next one. A step that fails this is not invalid, because an honest cluster has such steps too.

use std::collections::BTreeSet;

use serde::Serialize;

use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::{Action, VerifiedOperation};
use torrens_registry::internal::signed::{Naming, Parties, Quorum, Step, authentic};
use torrens_zone::name::Name;

/// No honest replica stores such a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidStep {
    #[error("it is malformed, or has an invalid signature")]
    Signature,
    #[error("it is signed for another name")]
    OtherTitle,
    #[error("it is an operation that changes no keys")]
    OtherAction,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepKind {
    Registration,
    Declaration,
    KeyChange,
    Transfer,
    Release,
}

/// Something about a step that is only the cluster's word.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Caveat {
    /// No keys that an earlier step empowered have authorized it.
    NewChain,
    OtherCluster,
    /// Any delay has passed, and nobody has cancelled it.
    NotCancelled,
    /// It asks for keys or a threshold that no signer named.
    UnnamedKeys,
    /// The result differs from what was signed.
    Merged,
}

/// What one step proves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    pub kind: StepKind,
    pub signers: Vec<PublicKey>,
    /// Those of the request that it completes, or of an offer that names the recipient.
    pub requesters: Vec<PublicKey>,
    /// Whether the chain from the trusted owners starts here.
    pub is_anchor: bool,
    pub empowered: Parties,
    pub caveats: Vec<Caveat>,
}

/// What an operation asks for.
struct Decision<'a> {
    kind: StepKind,
    asked: Parties,
    named: Parties,
    /// The keys that hand over control, and those that signed the resulting owners.
    grantors: &'a [PublicKey],
    holders: &'a [PublicKey],
}

impl<'a> Decision<'a> {
    fn of_step(operation: &'a VerifiedOperation, request: Option<&'a VerifiedOperation>) -> Option<Self> {
        let holders = operation.signers();
        let owned_by = |kind, owner: &PublicKey, grantors| {
            let asked = Parties::owned_by(Quorum::new(1, &[*owner]));
            Self { kind, named: asked.clone(), asked, grantors, holders }
        };
        match (&operation.operation().action, holders) {
            (Action::Accept | Action::AcceptWithCertificates, [recipient @ owner] | [recipient, owner]) => {
                let offer =
                    request.filter(|it| Naming::from_action(&it.operation().action) == Some(Naming::Offer(*recipient)));
                Some(owned_by(StepKind::Transfer, owner, offer.map_or(&[][..], VerifiedOperation::signers)))
            }
            (Action::Complete | Action::CompleteWithCertificates, _) => match request {
                Some(request) => Self::of_change(request),
                None => Some(Self::empty(StepKind::KeyChange, &[])),
            },
            _ if request.is_some() => None,
            (action, [owner, ..]) if action.is_registration() => Some(owned_by(StepKind::Registration, owner, &[])),
            _ => Self::of_change(operation),
        }
    }

    fn of_change(operation: &'a VerifiedOperation) -> Option<Self> {
        let (action, signers) = (&operation.operation().action, operation.signers());
        let (action, named) = match Naming::from_action(action) {
            None => (action.clone(), Parties::default()),
            Some(Naming::Change { action, named }) => (action, named),
            Some(Naming::Offer(_)) => return None,
            Some(it) => {
                return Some(Self {
                    asked: it.named(),
                    named: it.named(),
                    ..Self::empty(StepKind::Declaration, signers)
                });
            }
        };
        match action {
            Action::Protect { protection } | Action::ProtectWithCertificates { protection } => {
                Some(Self { asked: Parties::from(&*protection), named, ..Self::empty(StepKind::KeyChange, signers) })
            }
            Action::Release => Some(Self::empty(StepKind::Release, signers)),
            _ => None,
        }
    }

    fn empty(kind: StepKind, signers: &'a [PublicKey]) -> Self {
        Self { kind, asked: Parties::default(), named: Parties::default(), grantors: signers, holders: signers }
    }

    /// The asked keys that are named or already empowered. A threshold that is not named cannot drop.
    fn empower(&self, before: &Parties) -> Parties {
        Parties(std::array::from_fn(|party| {
            let (asked, named, before) = (&self.asked.0[party], &self.named.0[party], &before.0[party]);
            let keys: BTreeSet<_> = &asked.keys & &(&named.keys | &before.keys);
            let threshold = match (named.threshold, before.threshold) {
                (0, 0) => 0,
                (0, earlier) => asked.threshold.max(earlier),
                (named, _) => named,
            };
            if threshold == 0 || keys.is_empty() { Quorum::default() } else { Quorum { threshold, keys } }
        }))
    }
}

/// The state of a verification.
#[derive(Clone, PartialEq)]
pub struct Chain<'a> {
    title: &'a Name,
    clusters: &'a [Digest],
    from: Option<Quorum>,
    empowered: Parties,
    is_anchored: bool,
    /// Whether curve keys could have signed a link since the last anchor, or could sign the next.
    is_exposed: bool,
}

impl<'a> Chain<'a> {
    /// `clusters` starts with the current one. Neither they nor the owners `from` may come from the replicas.
    pub fn new(title: &'a Name, clusters: &'a [Digest], from: Option<Quorum>) -> Self {
        Self { title, clusters, from, empowered: Parties::default(), is_anchored: false, is_exposed: false }
    }

    pub fn follow(&mut self, step: &Step) -> Result<Finding, InvalidStep> {
        let read = |bytes: &[u8]| match authentic(bytes) {
            Some(it) if it.operation().title != *self.title => Err(InvalidStep::OtherTitle),
            verified => verified.ok_or(InvalidStep::Signature),
        };
        let (operation, request) = (read(&step.operation)?, step.request.as_deref().map(read).transpose()?);
        let decision = Decision::of_step(&operation, request.as_ref()).ok_or(InvalidStep::OtherAction)?;
        let networks = || [&operation].into_iter().chain(&request).map(|it| &it.operation().network);
        let is_ours = networks().all(|network| self.clusters.contains(network));

        let agreed = self.empowered.0.each_ref().map(|party| is_ours && party.is_met_by(decision.grantors));
        let is_linked = agreed.contains(&true);
        let is_final = agreed.iter().filter(|it| **it).count() > 1 || agreed[0] && self.empowered.0[1].keys.is_empty();
        self.is_anchored &= is_linked;
        let anchor = self.from.as_ref().filter(|from| {
            is_ours && !self.is_anchored && decision.asked.owners() == *from && from.is_met_by(decision.holders)
        });
        self.is_anchored |= anchor.is_some();
        self.empowered = match anchor {
            // Keys from before the anchor may be the replicas' own.
            Some(from) => decision.empower(&Parties::owned_by(from.clone())),
            None if is_linked => decision.empower(&self.empowered),
            None if is_ours => decision.empower(&Parties::default()),
            None => Parties::default(),
        };
        // Whoever breaks a curve can accept an offer to such a key, even a cancelled one.
        let is_curve_offer = decision.kind == StepKind::Transfer && !operation.signer().is_post_quantum();
        self.is_exposed = anchor.map_or(self.is_exposed || is_curve_offer, |from| !from.is_post_quantum())
            || !self.empowered.0.iter().all(Quorum::is_post_quantum);

        let caveats = [
            (Caveat::NewChain, !is_linked),
            (Caveat::OtherCluster, networks().any(|network| Some(network) != self.clusters.first())),
            (Caveat::NotCancelled, request.is_some() || is_linked && !is_final),
            (Caveat::UnnamedKeys, is_ours && self.empowered != decision.asked),
            (Caveat::Merged, !decision.holders.is_empty() && step.result != decision.asked),
        ];
        Ok(Finding {
            kind: decision.kind,
            signers: operation.signers().to_vec(),
            requesters: request.iter().flat_map(|_| decision.grantors).copied().collect(),
            is_anchor: anchor.is_some(),
            empowered: self.empowered.clone(),
            caveats: caveats.into_iter().filter_map(|(caveat, applies)| applies.then_some(caveat)).collect(),
        })
    }

    /// Whether the chain from the trusted owners also holds against an attacker who can sign for every curve key.
    pub fn is_post_quantum(&self) -> bool {
        self.is_anchored && !self.is_exposed
    }

    /// Whether the steps so far empower exactly these owners, and do so from the trusted ones if any were given.
    pub fn reaches(&self, owners: &Quorum) -> bool {
        (self.is_anchored || self.from.is_none()) && owners.threshold > 0 && self.empowered.owners() == owners
    }
}

/// Whether one unbroken chain leads from the keys `before` to exactly those `after`.
pub fn is_signed_change<'a>(
    (title, cluster): (&Name, Digest),
    before: &Parties,
    steps: impl IntoIterator<Item = &'a Step>,
    after: &Parties,
) -> bool {
    let clusters = [cluster];
    let mut chain = Chain { empowered: before.clone(), is_anchored: true, ..Chain::new(title, &clusters, None) };
    steps.into_iter().all(|step| chain.follow(step).is_ok()) && chain.is_anchored && chain.empowered == *after
}
