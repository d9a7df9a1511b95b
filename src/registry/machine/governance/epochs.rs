//! The registry's part in [epoch changes](torrens_state::epochs).

mod exposed;
mod report;
mod seats;

use std::sync::Arc;

pub(super) use self::exposed::{keys_in_use, rsa_issuer};
use super::statements::Handler;
use crate::genesis::Genesis;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::committee::Committee;
use torrens_core::crypto::bls::HeadKey;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_order::OrderPublic;
use torrens_registry::governance::Origin;
use torrens_registry::governance::epochs::{EpochStatement, EpochStep, Epochal, Epochs, RotationStatement};
use torrens_state::rosters::RosterStatement;

/// Microseconds to verify two signatures, and a signature share together with its part in combining the shares.
const NEW_KEYS: u64 = 200;
const ENDORSEMENT: u64 = 15_000;
/// Microseconds to verify an ML-DSA signature twice, and to encode the member keys.
const ROSTER: u64 = 500;

/// What later epochs need of the genesis.
pub(crate) struct Founding {
    /// The founders that it takes to sign with the RSA key, if there is one.
    pub rsa_threshold: usize,
    /// The founders' first block keys.
    pub identities: Vec<PublicKey>,
    /// The first protocol version.
    pub version: u16,
}

impl Founding {
    pub fn of(genesis: &Genesis) -> Self {
        Self {
            rsa_threshold: genesis.committee.signing_threshold(),
            identities: genesis.identities.clone(),
            version: genesis.rules,
        }
    }
}

impl Snapshot {
    /// Whether the cluster ever ran a protocol version before this one, and so may have clients of that age.
    pub(crate) fn predates(&self, version: u16) -> bool {
        self.attachment::<Arc<Founding>>().version < version
    }

    #[doc(hidden)]
    pub fn epochs(&self) -> &Epochs {
        self.attachment::<Arc<Epochs>>()
    }
}

impl Machine {
    #[doc(hidden)]
    pub fn epoch(&self) -> u64 {
        Epochal::epoch(self)
    }

    #[doc(hidden)]
    pub fn committee(&self) -> &Committee {
        &self.core.committee
    }

    #[doc(hidden)]
    pub fn epochs(&self) -> &Epochs {
        &self.core.epochs
    }

    #[doc(hidden)]
    pub fn order_public(&self) -> OrderPublic {
        Epochal::order_public(self)
    }

    #[doc(hidden)]
    pub fn head_key(&self, epoch: u64) -> Option<HeadKey> {
        Epochal::head_key(self, epoch)
    }

    /// Follows consensus time, which operators have set back to `now`.
    pub(super) fn rewind_epochs(&mut self, now: Timestamp, executed: &mut Executed) {
        self.abandon_transition(true, executed);
        if self.core.epochs.scheduled_from > now {
            self.change_epochs(executed, |epochs| epochs.scheduled_from = now);
        }
    }
}

impl Handler for RotationStatement {
    fn check(&self, machine: &Machine, origin: Origin, _: Timestamp) -> Result<(), String> {
        Self::check(self, machine, origin.member)
    }

    fn apply(&self, machine: &mut Machine, origin: Origin, executed: &mut Executed) {
        Self::apply(self, machine, origin.member, executed);
    }

    fn cost(&self, _: &Machine) -> u64 {
        NEW_KEYS / 2
    }
}

impl Handler for RosterStatement {
    fn check(&self, machine: &Machine, origin: Origin, _: Timestamp) -> Result<(), String> {
        Self::check(self, machine, origin.member).map(drop)
    }

    fn apply(&self, machine: &mut Machine, origin: Origin, executed: &mut Executed) {
        Self::apply(self, machine, origin.member, executed);
    }

    fn cost(&self, _: &Machine) -> u64 {
        ROSTER
    }
}

impl Handler for EpochStatement {
    fn check(&self, machine: &Machine, origin: Origin, _: Timestamp) -> Result<(), String> {
        Self::check(self, machine, origin.member)
    }

    fn apply(&self, machine: &mut Machine, origin: Origin, executed: &mut Executed) {
        Self::apply(self, machine, origin.member, executed);
    }

    fn cost(&self, _: &Machine) -> u64 {
        match self.step {
            EpochStep::NewKeys(_) => NEW_KEYS,
            EpochStep::Endorse(_) => ENDORSEMENT,
        }
    }
}
