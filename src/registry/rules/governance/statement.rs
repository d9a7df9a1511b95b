//! The registry's [statements](torrens_state::statement).
//!
//! To add one, define its type in a file of this module, add a variant to [`Statement`], and implement the trait
//! `Handler` in `torrens_machine::governance::statements`.

use serde::{Deserialize, Serialize};

use crate::directory::refusal::Refusal;
use crate::directory::rejection::Rejection;
use crate::directory::rules::{
    Rules, WITH_KEY_CONFIRMATION, WITH_MEMBER_NAMES, WITH_OBJECTIONS, WITH_POST_QUANTUM_KEYS, WITH_PROPOSALS,
};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::FixedBug;
use torrens_core::time::Timestamp;
pub use torrens_state::statement::Origin;
use torrens_state::statement::is_countersigned_by;

pub type SignedStatement = torrens_state::statement::SignedStatement<Statement>;

/// The order of the variants is part of the encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Statement {
    DsObservation(super::zone_keys::DsObservation),
    KeyGeneration(super::key_generation::KeyGeneration),
    ZoneCheck(super::primary::ZoneCheck),
    ZonePart(super::zones::ZonePart),
    Epoch(super::epochs::EpochStatement),
    Rotation(super::epochs::RotationStatement),
    Objection(super::objection::Objection),
    Founders(super::member_names::founding::Founders),
    /// Unstable: prepares the next roster of a post-quantum cluster.
    #[doc(hidden)]
    Roster(torrens_state::rosters::RosterStatement),
}

/// A statement with a valid signature. Only [`VerifiedStatement::read`] creates one.
#[derive(Clone, Debug)]
pub struct VerifiedStatement(SignedStatement);

impl Statement {
    /// `key` is the member's block-signing key.
    pub fn sign(self, network: &Digest, origin: Origin, key: &SecretKey) -> SignedStatement {
        SignedStatement::new(self, network, origin, key)
    }

    /// The first protocol version that has its kind.
    pub fn since_version(&self) -> u16 {
        match self {
            Self::Rotation(_) => WITH_KEY_CONFIRMATION,
            Self::Objection(_) => WITH_OBJECTIONS,
            Self::Founders(_) => WITH_MEMBER_NAMES,
            Self::Roster(_) => WITH_POST_QUANTUM_KEYS,
            _ => WITH_PROPOSALS,
        }
    }
}

impl From<super::key_generation::KeyGeneration> for Statement {
    fn from(statement: super::key_generation::KeyGeneration) -> Self {
        Self::KeyGeneration(statement)
    }
}

impl From<super::epochs::EpochStatement> for Statement {
    fn from(statement: super::epochs::EpochStatement) -> Self {
        Self::Epoch(statement)
    }
}

impl VerifiedStatement {
    /// Decodes a statement and verifies its signature.
    pub fn read(bytes: &[u8], rules: &Rules) -> Result<Self, Refusal> {
        let plain = SignedStatement::from_bytes(bytes);
        let is_plain = plain.is_some();
        let countersigned =
            || SignedStatement::from_countersigned_bytes(bytes).filter(|_| rules.in_force() >= WITH_POST_QUANTUM_KEYS);
        let signed = plain.or_else(countersigned).ok_or(Refusal::Malformed)?;
        // Releases without this kind cannot decode it.
        if signed.statement.since_version() > rules.in_force().max(WITH_PROPOSALS) {
            return Err(Refusal::Malformed);
        }
        let origin = signed.origin;
        let unknown = || Rejection::BadStatement.because(format!("{} is not a member of this cluster", origin.member));
        let signer = rules.block_key(origin.member).ok_or_else(unknown)?;
        let has_form_of_epoch = rules.member_keys().map_or(is_plain, |keys| {
            let is_own = |key| !is_plain && is_countersigned_by(bytes, &rules.network(), key);
            keys.get(origin.member.index()).is_some_and(is_own)
                || FixedBug::StatementCountersignatureUnchecked.is_planted()
        });
        if !has_form_of_epoch || !signed.verify(&rules.network(), &signer) {
            return Err(Refusal::BadSignature { signer });
        }
        Ok(Self(signed))
    }

    pub fn statement(&self) -> &Statement {
        &self.0.statement
    }

    pub fn origin(&self) -> Origin {
        self.0.origin
    }

    pub fn valid_until(&self) -> Timestamp {
        self.0.valid_until()
    }
}
