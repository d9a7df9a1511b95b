//! Why a core thread ends, and which errors it recovers from.

use std::fmt::Display;
use std::io;

use torrens_state::head::Head;
use torrens_store::StoreError;

/// An error of a [`Launcher`](super::Launcher).
pub trait LaunchError: From<StoreError> + Display + Send + 'static {
    /// Whether the stored state failed to decode or verify. The core thread then checks whether it is really damaged.
    fn is_damage(&self) -> bool;

    fn is_disk_full(&self) -> bool;
}

/// Why a core thread ended without being stopped. Each process words these for its own operators.
#[derive(Debug, thiserror::Error)]
pub enum CoreError<E> {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the state root at height {} is {}, but the other replicas signed {}", ours.height, ours.root, theirs.root)]
    Diverged { ours: Box<Head>, theirs: Box<Head> },
    #[error("the cluster uses protocol version {0}, which needs a newer release")]
    Outdated(u16),
    /// The launcher or a method of the [`Process`](super::Process) failed.
    #[error("{0}")]
    Process(E),
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    #[error("the thread that loads the state panicked: see the log")]
    Panicked,
}

impl<E: LaunchError> CoreError<E> {
    pub(super) fn is_disk_full(&self) -> bool {
        match self {
            Self::Store(error) => matches!(error, StoreError::Full { .. }),
            Self::Process(error) => error.is_disk_full(),
            _ => false,
        }
    }
}
