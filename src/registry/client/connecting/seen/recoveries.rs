//! Which forced recoveries a client's state has followed and accepted. The file `.recovery` has both epochs.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

use super::Seen;
use torrens_link::internal::client_state;

const EXTENSION: &str = "recovery";

/// Each recovery is named by the epoch that it started. 0 stands for the original history.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Epochs {
    /// The history that the observed height belongs to.
    pub followed: u64,
    pub accepted: u64,
}

impl Epochs {
    /// Returns `None` if the directory of `sibling` shows no contact with the cluster. A damaged file accepts nothing.
    pub(super) fn load(sibling: &Path) -> Option<Self> {
        let is_used = || {
            ["head", "unproven", "authorities", "configuration"].iter().any(|it| sibling.with_extension(it).exists())
        };
        match fs::read_to_string(sibling.with_extension(EXTENSION)) {
            Err(error) if error.kind() == ErrorKind::NotFound => is_used().then(Self::default),
            text => Some(text.ok().and_then(|text| Self::parse(&text)).unwrap_or_default()),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let (followed, accepted) = text.trim().split_once(' ')?;
        Some(Self { followed: followed.parse().ok()?, accepted: accepted.parse().ok()? })
    }

    fn merge(self, other: Option<Self>) -> Self {
        let other = other.unwrap_or_default();
        Self { followed: self.followed.max(other.followed), accepted: self.accepted.max(other.accepted) }
    }
}

impl Seen {
    /// `None` until the client has observed anything.
    pub(crate) fn recoveries(&self) -> Option<Epochs> {
        *self.lock_recoveries()
    }

    pub(super) fn lock_recoveries(&self) -> MutexGuard<'_, Option<Epochs>> {
        self.recoveries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// If the state is new, accepts the history that it finds. A directory that cannot be written only looks new.
    pub(crate) fn start_from(&self, epoch: u64) {
        if self.recoveries().is_none()
            && self.advance(Epochs { followed: epoch, accepted: 0 }).is_ok()
            && self.beside(EXTENSION).is_none_or(|file| file.exists())
            && let Err(error) = self.advance(Epochs { followed: epoch, accepted: epoch })
        {
            tracing::warn!("cannot save the client's state: {error}");
        }
    }

    /// Raises both epochs, and forgets the height of an earlier history. An error means only that they were not saved.
    pub(crate) fn advance(&self, epochs: Epochs) -> io::Result<()> {
        let mut known = self.lock_recoveries();
        let epochs = epochs.merge(*known);
        if epochs.followed > known.replace(epochs).unwrap_or_default().followed {
            self.height.store(0, Ordering::SeqCst);
            if let Some(kept) = &self.kept {
                kept.history.store(epochs.followed, Ordering::SeqCst);
                kept.proven.store(0, Ordering::SeqCst);
            }
        }
        drop(known);
        let Some(file) = self.beside(EXTENSION).filter(|file| Epochs::load(file) != Some(epochs)) else {
            return Ok(());
        };
        let _lock = client_state::lock(&file)?;
        let Epochs { followed, accepted } = epochs.merge(Epochs::load(&file));
        client_state::save(&file, format!("{followed} {accepted}\n").as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connecting::cluster::tests::cluster_of;
    use crate::connecting::head::tests::{head, signed};

    #[test]
    fn a_command_from_before_a_recovery_cannot_bring_back_its_height() {
        let (folder, cluster) =
            (tempfile::tempdir().unwrap(), cluster_of(&["a:1", "b:1", "c:1", "d:1"].map(String::from)));
        let open = || Seen::in_folder(folder.path(), &cluster);
        let (old, accepted) = (open(), Epochs { followed: 2, accepted: 2 });
        assert_eq!(old.recoveries(), None);
        open().advance(accepted).unwrap();
        old.raise(50);
        old.prove(&signed(head(40)));
        old.save_unproven(50);
        old.advance(Epochs { followed: 1, accepted: 0 }).unwrap();
        assert_eq!((old.height(), open().height(), open().recoveries()), (0, 0, Some(accepted)));

        for damaged in [&b""[..], b"2", b"2 x", b"2 2 2", b"\xff"] {
            fs::write(old.beside(EXTENSION).unwrap(), damaged).unwrap();
            assert_eq!(open().recoveries(), Some(Epochs::default()));
        }
    }
}
