//! Byzantine-fault-tolerant replication for your own service.
//!
//! Implement [`Service`], and the engine runs it on `n ≥ 3f + 1` replicas, of which any `f` may be Byzantine. It supplies
//! asynchronous consensus, storage, state sync, sealed requests, receipts, threshold keys and membership changes. The Torrens
//! registry runs on the same code. `docs/developers/engine.md` is the manual, and `cargo run --example mint` is a
//! complete service.
//!
//! ```
//! use torrens_engine::{Context, Refusal, Sandbox, Service, View};
//!
//! /// Records when each name was first claimed.
//! struct Claims;
//!
//! impl Service for Claims {
//!     const NAME: &'static str = "claims";
//!
//!     fn admit(view: &View<'_>, name: &[u8]) -> Result<(), Refusal> {
//!         if view.get(name).is_some() { Err("the name is taken".into()) } else { Ok(()) }
//!     }
//!
//!     fn execute(context: &mut Context<'_>, name: &[u8]) -> Result<Vec<u8>, Refusal> {
//!         context.put(name, context.time().0.to_be_bytes())?;
//!         Ok(Vec::new())
//!     }
//! }
//!
//! let mut sandbox = Sandbox::new(b"");
//! assert!(sandbox.execute::<Claims>(b"alice").is_ok());
//! assert_eq!(sandbox.execute::<Claims>(b"alice"), Err("the name is taken".into()));
//! ```
//!
//! # Where to start
//!
//! | To | Use |
//! |---|---|
//! | Write a service | [`Service`], [`View`], [`Context`], [`Refusal`], and [`codec`] for a canonical encoding |
//! | Test it without replicas | [`Sandbox`] |
//! | Test it against Byzantine replicas, in virtual time | [`sim::Simulation`] |
//! | Run a cluster in one process | [`LocalCluster`] |
//! | Run one replica per machine | [`founding`], [`node`] |
//! | Back up and monitor a replica | [`node::create_backup`], [`Node::metrics`] |
//! | Submit requests and read rows | [`Client`] |
//! | Verify a row or an outcome offline | [`Receipt`], [`Genesis`] |
//! | Change the members | [`membership`] |
//!
//! # Path of a request
//!
//! 1. A [`Client`] gives the request an id and an expiry, optionally encrypts it to the cluster, and sends it to replicas.
//! 2. A replica calls [`Service::admit`], and includes the request in a block.
//! 3. Consensus orders the block. The replicas decrypt a sealed request only now.
//! 4. Every replica calls `admit` again and then [`Service::execute`], and stores the changed rows and the outcome atomically.
//! 5. The shares of any signatures that the service asked for travel in later blocks.
//! 6. The client accepts an outcome once `f + 1` replicas report it, and remembers those that contradict it.
#![forbid(unsafe_code)]

pub mod client;
#[doc(hidden)]
pub mod limits;
pub mod local;
pub mod node;
#[cfg(test)]
mod testing;
pub mod wire;

pub use torrens_core::codec;
pub use torrens_core::committee::ReplicaId;
pub use torrens_core::time::Timestamp;
pub use torrens_harness as sim;
pub use torrens_ledger::{Genesis, KeyReport, NEWEST_VERSION, Outcome, Receipt, ReceiptError, Rejection, Snapshot};
pub use torrens_state::Service;
pub use torrens_state::decision;
pub use torrens_state::standard::{Context, KeyKind, Limit, PublicKey, Refusal, Sandbox, View};

pub use self::client::{Client, Reply};
pub use self::local::LocalCluster;
pub use self::node::Node;

/// Hashing, signatures and randomness for services and their clients.
pub mod crypto {
    pub use rand_core::{CryptoRngCore, OsRng};
    pub use torrens_core::crypto::digest::{Digest, hash};

    /// The user's side of a [`KeyKind::Blind`](crate::KeyKind::Blind) key: blind a message, unblind the answer, and verify it.
    /// Start with [`Rfc9380Key`](crate::crypto::blind::Rfc9380Key).
    pub mod blind {
        pub use torrens_core::crypto::bls::blind::{
            BlindKey, BlindSignature, BlindedMessage, BlindedSignature, Blinding, Rfc9380Key,
        };
    }

    /// Ed25519 signatures, which all replicas verify by the same rules.
    pub mod ed25519 {
        pub use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
    }
}

/// Founds a cluster without a dealer: the members agree on a [`Plan`], and each runs a [`Founder`] on its own machine.
///
/// [`Plan`]: founding::Plan
/// [`Founder`]: founding::Founder
pub mod founding {
    pub use torrens_ledger::{Founder, FoundingError, GenesisError, Plan, Shares};
}

/// The members of a cluster, and the proposals that change them.
pub mod membership {
    pub use torrens_core::committee::Committee;
    pub use torrens_ledger::{Basis, Card, Change, MemberKeys, Proposal};
    pub use torrens_state::membership::{Member, Membership};
}

/// Compiles and runs the code of the manual page.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/developers/engine.md")]
struct Manual;
