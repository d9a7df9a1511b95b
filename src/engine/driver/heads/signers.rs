//! Who signs the heads of each epoch, and with which key.

use super::{HeadSigning, SignedHead, ThresholdKey};
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::bls::{HeadKey, HeadPublic, HeadSecret, HeadShare, HeadSignature};
use torrens_core::crypto::digest::Digest;
use torrens_state::epochs::HeadKeyChain;
use torrens_state::membership::Member;
use torrens_state::{Epochal, Machine};

/// The members of one epoch, and their sharing of the key.
pub(crate) struct Signers {
    pub epoch: u64,
    pub committee: Committee,
    /// Peer ids, by seat.
    pub peers: Vec<ReplicaId>,
    pub public: HeadPublic,
    /// This replica's key share. If present, it performs all verification instead of `public`.
    pub own: Option<Box<dyn HeadSigning>>,
}

impl Signers {
    pub fn current(machine: &impl Machine) -> Self {
        let members = &machine.membership().members;
        Self::new(machine.epoch(), machine.core().committee.clone(), members, machine.core().keys.heads().clone())
    }

    fn previous(machine: &impl Machine) -> Option<Self> {
        let previous = machine.previous_epoch()?;
        Some(Self::new(machine.epoch().checked_sub(1)?, previous.committee, &previous.members, previous.heads))
    }

    fn new(epoch: u64, committee: Committee, members: &[Member], public: HeadPublic) -> Self {
        Self { epoch, committee, peers: members.iter().map(|member| member.peer_id).collect(), public, own: None }
    }

    pub fn seat_of(&self, peer: ReplicaId) -> Option<ReplicaId> {
        self.committee.ids().find(|seat| self.peers[seat.index()] == peer)
    }

    pub fn with_secret(&self, secret: HeadSecret) -> Box<dyn HeadSigning> {
        Box::new(ThresholdKey { public: self.public.clone(), secret })
    }

    pub fn verify_share(&self, seat: ReplicaId, head: &Digest, share: &HeadShare) -> bool {
        match &self.own {
            Some(own) => own.verify_share(seat, head, share),
            None => self.public.verify_share(seat, head, share),
        }
    }

    pub fn combine(&self, head: &Digest, shares: &[(ReplicaId, HeadShare)]) -> Option<HeadSignature> {
        match &self.own {
            Some(own) => own.combine(head, shares),
            None => self.public.combine(head, shares),
        }
    }

    fn verify(&self, head: &Digest, signature: &HeadSignature) -> bool {
        match &self.own {
            Some(own) => own.verify(head, signature),
            None => self.public.verify(head, signature),
        }
    }
}

/// The keys that sign and verify the heads of all epochs.
pub(crate) struct Keyring {
    pub current: Signers,
    /// The signers of the closing checkpoint. Dropped, with this replica's share, once the current epoch has signed a
    /// head.
    pub previous: Option<Signers>,
    pub founding: HeadKey,
    /// The longest verified chain, from the state or from the shell.
    pub chain: HeadKeyChain,
}

impl Keyring {
    /// The keyring of `machine`, without any secret share.
    pub fn of(machine: &impl Machine) -> Self {
        Self {
            current: Signers::current(machine),
            previous: Signers::previous(machine),
            founding: machine.head_key(0).expect("no link of the chain is for epoch 0"),
            chain: machine.membership().head_keys.clone(),
        }
    }

    pub fn signers(&self, epoch: u64) -> Option<&Signers> {
        self.previous.iter().chain([&self.current]).find(|signers| signers.epoch == epoch)
    }

    pub fn signers_mut(&mut self, epoch: u64) -> Option<&mut Signers> {
        self.previous.iter_mut().chain([&mut self.current]).find(|signers| signers.epoch == epoch)
    }

    /// Adopts `chain` if it is longer than the known one, and returns whether it was.
    pub fn trust(&mut self, chain: &HeadKeyChain) -> bool {
        let is_longer = chain.0.len() > self.chain.0.len();
        if is_longer {
            self.chain.clone_from(chain);
        }
        is_longer
    }

    /// Whether the key of `epoch` is known to have been replaced, so that former members may be able to sign with it.
    pub fn is_replaced(&self, epoch: u64) -> bool {
        self.chain.0.last().is_some_and(|link| link.epoch > epoch)
    }

    /// Verifies a head's signature. A genuine head of a later epoch can fail, because its key may be unknown here.
    #[allow(clippy::disallowed_methods, reason = "the callers verify the attestations")]
    pub fn has_signed(&self, signed: &SignedHead, network: Digest) -> bool {
        let SignedHead { head, signature } = signed;
        let has_current_key = |_: &&Signers| !self.is_replaced(head.epoch.min(self.current.epoch));
        match self.signers(head.epoch).or(Some(&self.current).filter(has_current_key)) {
            Some(signers) => head.network == network && signers.verify(&head.digest(), signature),
            None => self.chain.has_signed(signed, &self.founding, network),
        }
    }
}
