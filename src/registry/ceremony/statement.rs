//! What members say in the ceremony. Each statement is signed and bound to the plan, so that it is evidence for
//! everybody.

use serde::{Deserialize, Serialize};

use super::keys::{Bundle, Key};
use super::plan::Plan;
use crate::limits::MAX_CEREMONY_MESSAGE;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::dealing::Complaint;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::crypto::shoup::RsaShare;

/// What everybody committed to, by id: the digests of their bundles, with their signatures.
pub type Commitments = Vec<(Digest, Signature)>;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Statement {
    /// What I will deal, under this plan, once and for all.
    Commit(Digest),
    /// What everybody committed to.
    Seen(Commitments),
    /// What I committed to. Any other bundle is none.
    Deal(Box<Bundle>),
    /// My shares of signatures that nobody needs: whether the authority's shares sign is seen by trying
    /// ([`super::share_check`]).
    Try(Vec<RsaShare>),
    /// What this member dealt to me is not what it committed its shares to.
    Complain { session: Digest, dealer: ReplicaId, key: Key, complaint: Complaint },
    /// The genesis of this network follows from the dealings, and I have stored my shares. `clients` signs what clients
    /// are told of the network, which anybody may pass on.
    Agree { session: Digest, network: Digest, clients: Signature },
}

/// Kinds of statements.
pub const KINDS: usize = 6;

impl Statement {
    /// The kind of [`Self::Deal`].
    pub const DEAL: usize = 2;
    /// The kind of [`Self::Try`].
    pub(crate) const TRY: usize = 3;

    /// Which kind it is, from 0.
    pub fn kind(&self) -> usize {
        match self {
            Self::Commit(_) => 0,
            Self::Seen(_) => 1,
            Self::Deal(_) => Self::DEAL,
            Self::Try(_) => Self::TRY,
            Self::Complain { .. } => 4,
            Self::Agree { .. } => 5,
        }
    }
}

/// A statement with its author's signature: whoever has it can pass it on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Signed {
    pub author: ReplicaId,
    /// Encoded: what is signed are these bytes.
    #[serde(with = "torrens_core::codec::bytes")]
    pub statement: Vec<u8>,
    pub signature: Signature,
}

/// What a member signs.
fn signed(plan: &Digest, statement: &[u8]) -> Digest {
    hash("torrens v1 ceremony statement", &[&plan.0, statement])
}

impl Signed {
    /// What a founder of a post-quantum cluster countersigns beside its dealing, to hand over its member key.
    pub(crate) fn member_key_message(&self, plan: &Plan) -> Digest {
        hash("torrens v1 ceremony member key", &[&signed(&plan.digest, &self.statement).0])
    }

    pub fn new(plan: &Digest, statement: &Statement, author: ReplicaId, key: &SecretKey) -> Self {
        Self::from_bytes(plan, codec::encode(statement), author, key)
    }

    pub(crate) fn from_bytes(plan: &Digest, statement: Vec<u8>, author: ReplicaId, key: &SecretKey) -> Self {
        Self { author, signature: key.sign(&signed(plan, &statement).0), statement }
    }

    /// The statement, if its author signed it.
    pub fn open(&self, plan: &Plan) -> Option<Statement> {
        self.is_authentic(plan).then(|| codec::decode(&self.statement, MAX_CEREMONY_MESSAGE).ok())?
    }

    pub(crate) fn is_authentic(&self, plan: &Plan) -> bool {
        let author = plan.members.get(self.author.index());
        author.is_some_and(|it| it.identity.verify(&signed(&plan.digest, &self.statement).0, &self.signature))
    }
}

/// Whether `author` signed this statement, which is put together again here.
pub fn has_said(plan: &Digest, author: &PublicKey, statement: &Statement, signature: &Signature) -> bool {
    author.verify(&signed(plan, &codec::encode(statement)).0, signature)
}

/// Names what all have seen: everybody's commitment, by id.
pub fn session_of(plan: &Digest, commitments: &Commitments) -> Digest {
    let digests: Vec<Digest> = commitments.iter().map(|(digest, _)| *digest).collect();
    hash("torrens v1 ceremony session", &[&plan.0, &codec::encode(&digests)])
}

/// What a member commits to.
pub fn digest_of(bundle: &Bundle) -> Digest {
    hash("torrens v1 ceremony bundle", &[&codec::encode(bundle)])
}
