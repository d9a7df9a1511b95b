//! Why a node cannot be set up or started, or has stopped.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use torrens_driver::recovery::RecoverError;
use torrens_ledger::{CardError, FoundingError, GenesisError};
use torrens_link::peer::MeshError;
use torrens_runtime::backup::BackupError;
use torrens_runtime::core_thread::{CoreError, LaunchError};
use torrens_state::decision::Refusal;
use torrens_state::head::Head;
use torrens_store::StoreError;

/// An error of a [`Node`](super::Node), or of the functions that prepare its directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// A file in the member's directory cannot be used.
    #[error("{}: {what}", path.display())]
    File { path: PathBuf, what: String },
    #[error(transparent)]
    Card(#[from] CardError),
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    #[error(transparent)]
    Founding(#[from] FoundingError),
    #[error("this founder has already revealed its dealings for other commitments: start again from a new plan")]
    AlreadyRevealed,
    #[error("the receipt does not prove a membership of this cluster: {0}")]
    Unproven(String),
    #[error("the membership does not list this member: it has not been admitted yet, or it has left the cluster")]
    NotListed,
    #[error("cannot listen on {address}: {error}")]
    Listen { address: SocketAddr, error: io::Error },
    #[error(transparent)]
    Links(#[from] MeshError),
    /// The operating system refused a thread or a socket operation.
    #[error("cannot start the node: {0}")]
    System(io::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Recovery(#[from] RecoverError),
    #[error(
        "the state has diverged from the cluster's: at height {} its root is {}, but the other replicas signed {}. \
         Check that the service is deterministic and the same on all replicas, then start once with `lost_disk`",
        ours.height, ours.root, theirs.root
    )]
    Diverged { ours: Box<Head>, theirs: Box<Head> },
    #[error("the cluster uses protocol version {0}, which needs a newer release")]
    Outdated(u16),
    #[error("the node's consensus thread panicked")]
    Panicked,
    /// [`Node::stop`](super::Node::stop) returns the original error.
    #[error("the node has stopped: {0}")]
    Stopped(String),
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The node keeps running: see [`Status::lacks_next_keys`](super::Status::lacks_next_keys).
    #[error(
        "this member has lost the keys that it announced for the next epoch, and would be locked out of it. Keep it \
         running, and do not restore another member or start a newcomer. Submit `Change::CancelEpoch`, then propose the \
         change again"
    )]
    NextKeysLost,
    #[error(transparent)]
    Decision(#[from] Refusal),
    #[error(
        "a forced recovery gave up the history after height {kept}, but this node has reached height {reached}. Start it \
         once with `lost_disk`, which keeps the old database"
    )]
    Superseded { kept: u64, reached: u64 },
}

impl NodeError {
    pub(super) fn file(path: &Path, what: impl Display) -> Self {
        Self::File { path: path.into(), what: what.to_string() }
    }

    pub(super) fn of_core(error: CoreError<Self>) -> Self {
        match error {
            CoreError::Store(error) => Self::Store(error),
            CoreError::Diverged { ours, theirs } => Self::Diverged { ours, theirs },
            CoreError::Outdated(version) => Self::Outdated(version),
            CoreError::Process(error) => error,
            CoreError::Thread(error) => Self::System(error),
            CoreError::Panicked => Self::Panicked,
        }
    }
}

#[doc(hidden)]
impl LaunchError for NodeError {
    fn is_damage(&self) -> bool {
        matches!(self, Self::Recovery(error) if error.is_damage())
    }

    fn is_disk_full(&self) -> bool {
        matches!(
            self,
            Self::Store(StoreError::Full { .. }) | Self::Recovery(RecoverError::Store(StoreError::Full { .. }))
        )
    }
}
