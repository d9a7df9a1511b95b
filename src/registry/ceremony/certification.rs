//! Signing the founding certificates with P-256 keys that have no dealer.
//!
//! The caller must store each round's transcript before it replies, because a session's seed must serve one transcript
//! only.
//!
//! Specification: `docs/auditors/cryptography.md#founding-ceremony`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::plan::Plan;
use super::transcript::Transcript;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::dealing::TransportSecret;
use torrens_core::crypto::dealing::holder::{Holder, HolderSecret};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ecdsa::session::{Round, Session, SessionError, Signer};
use torrens_core::crypto::ecdsa::{EcdsaPublic, EcdsaSecret};
use torrens_machine::authorities::EcdsaAuthorities;
use torrens_machine::genesis::Genesis;
use torrens_registry::directory::rules::WITH_ECDSA_SESSIONS_V2;

pub const ROUNDS: usize = 3;

/// The CA's keys before they have certificates, with this member's shares of those that sign them.
pub struct Uncertified {
    pub keys: EcdsaAuthorities,
    pub root: EcdsaSecret,
    pub issuer: EcdsaSecret,
}

/// A member's share of a P-256 root key, with what it needs to sign offline with the other holders.
pub struct EcdsaRootShare {
    pub key: EcdsaPublic,
    pub share: EcdsaSecret,
    /// By member.
    pub holders: Vec<Holder>,
    pub holder: HolderSecret,
}

/// The content of a member's message in one round.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Parts {
    /// For the sessions of the root key and of the issuing key.
    pub messages: [Vec<u8>; 2],
    /// In the first round only.
    pub holder: Option<Holder>,
}

impl Parts {
    pub fn digest(&self) -> Digest {
        hash("torrens v1 ceremony parts", &[&codec::encode(self)])
    }
}

/// Why the certificates were not signed. `what` follows the culprit's name, if there is one.
pub struct Failure {
    pub culprit: Option<ReplicaId>,
    pub what: String,
}

impl Failure {
    fn of_nobody(error: impl std::fmt::Display) -> Self {
        Self { culprit: None, what: format!("cannot create the CA's certificates: {error}") }
    }
}

impl From<SessionError> for Failure {
    fn from(error: SessionError) -> Self {
        match error.culprit() {
            None => Self::of_nobody(error),
            culprit => Self { culprit, what: format!("prevented the signing of the CA's certificates ({error})") },
        }
    }
}

struct Signing {
    session: Session,
    share: EcdsaSecret,
    seed: Zeroizing<[u8; 32]>,
}

pub struct Certification {
    keys: EcdsaAuthorities,
    /// In the order of [`Parts::messages`].
    signings: [Signing; 2],
    holder: HolderSecret,
}

impl Certification {
    pub fn new(
        plan: &Plan,
        session: Digest,
        genesis: &Genesis,
        Uncertified { keys, root, issuer }: Uncertified,
        transport: &TransportSecret,
    ) -> Result<Self, Failure> {
        let [by_root, by_issuer] = keys.to_be_signed(genesis).map_err(Failure::of_nobody)?;
        let signers: BTreeMap<_, _> = plan.committee.ids().zip(plan.transport_keys()).collect();
        let signing = |key: &EcdsaPublic, share, messages: Vec<Vec<u8>>| {
            let context = hash("torrens v1 ceremony signing", &[&session.0, &key.point().0, &codec::encode(&messages)]);
            let seed =
                Zeroizing::new(hash("torrens v1 ceremony signing seed", &[&*transport.to_bytes(), &context.0]).0);
            let session = if plan.rules >= WITH_ECDSA_SESSIONS_V2 {
                Session::new_v2(context, key, signers.clone(), messages)
            } else {
                Session::new_with(plan.suite(), context, key, signers.clone(), messages)
            };
            session.map(|session| Signing { session, share, seed })
        };
        let signings = [signing(&keys.root, root, by_root)?, signing(&keys.issuer, issuer, by_issuer)?];
        Ok(Self { keys, signings, holder: HolderSecret::of_founder(transport) })
    }

    /// This member's message in `round`. All earlier rounds are complete.
    #[allow(clippy::disallowed_methods, reason = "the founding certificates")]
    pub fn contribute(
        &self,
        round: usize,
        transcript: &Transcript,
        transport: &TransportSecret,
    ) -> Result<Parts, Failure> {
        if round == 1 {
            holders(transcript)?;
        }
        let message = |at: usize| {
            let Signing { session, share, seed } = &self.signings[at];
            let (signer, of) = (Signer { share, transport, seed }, |round| messages(transcript, round, at));
            match round {
                0 => session.deal(&signer),
                1 => session.multiply(&signer, &of(0)),
                _ => session.answer(&signer, &of(0), &of(1)),
            }
        };
        Ok(Parts { messages: [message(0)?, message(1)?], holder: (round == 0).then(|| self.holder.public()) })
    }

    /// Adds the signed documents to `genesis`. All rounds are complete.
    pub fn complete(self, transcript: &Transcript, genesis: &mut Genesis) -> Result<EcdsaRootShare, Failure> {
        let combine = |at: usize| {
            let of = |round| messages(transcript, round, at);
            self.signings[at].session.combine(&of(0), &of(1), &of(2))
        };
        self.keys.install(genesis, &[combine(0)?, combine(1)?]).map_err(Failure::of_nobody)?;
        Genesis::from_bytes(&genesis.to_bytes()).map_err(Failure::of_nobody)?;
        let Self { keys, signings: [root, _], holder } = self;
        Ok(EcdsaRootShare { key: keys.root, share: root.share, holders: holders(transcript)?, holder })
    }
}

fn messages(transcript: &Transcript, round: usize, signing: usize) -> Round {
    (0..).map(ReplicaId).zip(transcript.parts(round)).map(|(id, parts)| (id, parts.messages[signing].clone())).collect()
}

fn holders(transcript: &Transcript) -> Result<Vec<Holder>, Failure> {
    let holder = |(id, parts): (ReplicaId, &Parts)| {
        let invalid = || Failure { culprit: Some(id), what: "sent invalid keys for offline signing".into() };
        parts.holder.filter(Holder::is_usable).ok_or_else(invalid)
    };
    (0..).map(ReplicaId).zip(transcript.parts(0)).map(holder).collect()
}
