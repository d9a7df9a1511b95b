//! The greatest height that this user has seen. Clients ignore replies below it.
//!
//! Each cluster has two small files in `$XDG_STATE_HOME/torrens` or `~/.local/state/torrens`. Several commands may use
//! them at once.
//!
//! - `.head` has a height, and a signed state root at or above it in Base64. The height counts only if the root verifies,
//!   and never decreases. The root's own height is no floor, because earlier releases report that of the last visible change.
//! - `.unproven` has the height of the user's last change, so that a command need not wait for a signed state root. It is
//!   deleted if a quorum stays below it until a read times out. A false height thus fails one command, not all later ones.
//!
//! Heights repeat after a forced recovery, so both names then end with its epoch, as in `.head-2`.

pub(crate) mod recoveries;

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use self::recoveries::Epochs;
use super::head::ChainedHead;
use super::post_quantum::state_of_user;
use crate::Cluster;
use torrens_core::crypto::bls::HeadKey;
use torrens_core::crypto::digest::Digest;
use torrens_link::internal::{client_state, durable};
use torrens_registry::protocol::head::SignedHead;

/// The highest height seen. Without a file it lasts as long as this value.
pub struct Seen {
    height: AtomicU64,
    recoveries: Mutex<Option<Epochs>>,
    kept: Option<Kept>,
}

/// Where this user's commands keep what they want to know later. None if the environment names no home.
pub fn folder_of_user() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")))?;
    Some(state.join("torrens"))
}

/// What later commands are told.
struct Kept {
    file: PathBuf,
    network: Digest,
    key: HeadKey,
    /// The epoch of the recovery that the heights follow, or 0.
    history: AtomicU64,
    /// The height in the file.
    proven: AtomicU64,
}

impl Seen {
    /// What this user has seen of the cluster. A file that cannot be used is a warning: the command still works, but
    /// the next one starts from nothing.
    pub fn of_user(cluster: &Cluster) -> Self {
        if folder_of_user().is_none() {
            tracing::warn!("neither XDG_STATE_HOME nor HOME is set: the last observed height will not be saved");
        }
        state_of_user().map_or_else(Self::in_memory, |folder| Self::in_folder(&folder, cluster))
    }

    pub fn in_folder(folder: &Path, cluster: &Cluster) -> Self {
        let file = folder.join(format!("{}.head", cluster.network));
        let recoveries = Epochs::load(&file);
        let history = AtomicU64::new(recoveries.unwrap_or_default().followed);
        let kept = Kept { file, history, network: cluster.network, key: cluster.heads, proven: AtomicU64::new(0) };
        let height = kept.read().unwrap_or_else(|error| {
            tracing::warn!("{}: {error}; ignoring the saved height", kept.path("head").display());
            0
        });
        kept.proven.store(height, Ordering::SeqCst);
        Self {
            height: AtomicU64::new(height.max(kept.read_unproven())),
            recoveries: Mutex::new(recoveries),
            kept: Some(kept),
        }
    }

    pub fn in_memory() -> Self {
        Self { height: AtomicU64::new(0), recoveries: Mutex::default(), kept: None }
    }

    /// A file beside the one where it is kept.
    pub fn beside(&self, extension: &str) -> Option<PathBuf> {
        self.kept.as_ref().map(|kept| kept.path(extension))
    }

    /// Nothing below this height is to be believed.
    pub fn height(&self) -> u64 {
        self.height.load(Ordering::SeqCst)
    }

    /// The height, up to the one above, that a signed head is known to cover.
    pub fn proven(&self) -> u64 {
        self.kept.as_ref().map_or(0, |kept| kept.proven.load(Ordering::SeqCst))
    }

    /// `height` was seen: at least one correct replica has reached it.
    pub fn raise(&self, height: u64) {
        self.lock_recoveries().get_or_insert_default();
        self.height.fetch_max(height, Ordering::SeqCst);
    }

    /// Whether later commands would begin below what was seen.
    pub fn wants_proof(&self) -> bool {
        self.kept.as_ref().is_some_and(|kept| kept.proven.load(Ordering::SeqCst) < self.height())
    }

    /// Keeps what was seen for later commands, as far as this head, which was verified, proves it.
    pub fn prove(&self, signed: &SignedHead) {
        self.prove_chained(&ChainedHead::from(*signed));
    }

    /// Saves the height of an outcome for later commands, if no signed state root covers it. Every replica publishes that
    /// commit. The height of a read does not qualify: it can be of a later commit, which earlier releases never publish.
    pub(crate) fn save_unproven(&self, height: u64) {
        if let Some(kept) = self.kept.as_ref().filter(|_| height > self.proven())
            && let Err(error) = kept.write_unproven(height)
        {
            tracing::warn!("{}: {error}; the last observed height will not be saved", kept.unproven().display());
        }
    }

    /// Falls back to the proven height, if `height` is the saved unproven one. Returns whether it was.
    pub(crate) fn forget_unproven(&self, height: u64) -> bool {
        let Some(kept) = self.kept.as_ref().filter(|_| height > self.proven()) else { return false };
        let Ok(Some(_lock)) = client_state::lock(&kept.file) else { return false };
        let is_removed = kept.read_unproven() == height && durable::remove_file(&kept.unproven()).is_ok();
        if is_removed {
            // The exchange fails if this process has seen a greater height since.
            let _ = self.height.compare_exchange(height, self.proven(), Ordering::SeqCst, Ordering::SeqCst);
        }
        is_removed
    }

    pub(crate) fn prove_chained(&self, head: &ChainedHead) {
        let Some(kept) = &self.kept else { return };
        let height = self.height().min(head.signed.head.height);
        if kept.proven.fetch_max(height, Ordering::SeqCst) < height
            && let Err(error) = kept.write(height, head)
        {
            tracing::warn!("{}: {error}; the last observed height will not be saved", kept.path("head").display());
        }
    }
}

impl Kept {
    fn path(&self, extension: &str) -> PathBuf {
        match (extension, self.history.load(Ordering::SeqCst)) {
            ("head" | "unproven", epoch @ 1..) => self.file.with_extension(format!("{extension}-{epoch}")),
            _ => self.file.with_extension(extension),
        }
    }

    /// The height that the file proves.
    fn read(&self) -> io::Result<u64> {
        let text = match fs::read_to_string(self.path("head")) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
            Err(error) => return Err(error),
        };
        self.proven_by(&text)
            .ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "the saved height is not signed by this cluster"))
    }

    #[allow(clippy::disallowed_methods, reason = "f + 1 replicas have reported the height")]
    fn proven_by(&self, text: &str) -> Option<u64> {
        let (height, head) = text.trim().split_once(' ')?;
        let head = ChainedHead::from_bytes(&data_encoding::BASE64.decode(head.as_bytes()).ok()?)?;
        let height = height.parse().ok().filter(|height| *height <= head.signed.head.height)?;
        head.verify(&self.key, self.network).then_some(height)
    }

    /// Replaces the file unless it proves a greater height.
    fn write(&self, height: u64, head: &ChainedHead) -> io::Result<()> {
        let _lock = client_state::lock(&self.file)?;
        if self.read().is_ok_and(|there| there >= height) {
            return Ok(());
        }
        let line = format!("{height} {}\n", data_encoding::BASE64.encode(&head.to_bytes()));
        client_state::save(&self.path("head"), line.as_bytes())
    }

    fn unproven(&self) -> PathBuf {
        self.path("unproven")
    }

    /// Returns 0 if the file is missing or damaged.
    fn read_unproven(&self) -> u64 {
        fs::read_to_string(self.unproven()).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
    }

    fn write_unproven(&self, height: u64) -> io::Result<()> {
        let _lock = client_state::lock(&self.file)?;
        if self.read_unproven() >= height {
            Ok(())
        } else {
            client_state::save(&self.unproven(), format!("{height}\n").as_bytes())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connecting::cluster::tests::cluster_of;
    use crate::connecting::head::tests::{head, signed};

    fn cluster() -> Cluster {
        cluster_of(&["a:1", "b:1", "c:1", "d:1"].map(String::from))
    }

    #[test]
    fn a_height_that_the_cluster_signed_is_remembered_and_never_lowered() {
        let (folder, cluster) = (tempfile::tempdir().unwrap(), cluster());
        let first = Seen::in_folder(folder.path(), &cluster);
        let second = Seen::in_folder(folder.path(), &cluster);
        second.raise(40);
        // Of a later commit, which changed nothing: replicas go on answering at 40.
        second.prove(&signed(head(45)));
        first.raise(50);
        first.prove(&signed(head(30)));
        assert_eq!((first.height(), second.height()), (50, 40));
        assert!(first.wants_proof() && !second.wants_proof());
        assert_eq!(Seen::in_folder(folder.path(), &cluster).height(), 40);
        let other = Cluster { network: Digest::ZERO, ..cluster };
        assert_eq!(Seen::in_folder(folder.path(), &other).height(), 0);
    }

    #[test]
    fn an_unproven_height_counts_until_it_is_forgotten() {
        let (folder, cluster) = (tempfile::tempdir().unwrap(), cluster());
        let open = || Seen::in_folder(folder.path(), &cluster);
        let (first, second) = (open(), open());
        first.raise(50);
        first.prove(&signed(head(30)));
        first.save_unproven(50);
        second.save_unproven(40);
        let later = open();
        assert_eq!((later.height(), later.proven()), (50, 30));
        assert!(!later.forget_unproven(60) && later.forget_unproven(50));
        assert_eq!((later.height(), open().height()), (30, 30));
    }

    #[test]
    fn an_unwritable_folder_is_tolerated() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        fs::write(&file, "").unwrap();
        let seen = Seen::in_folder(&file, &cluster());
        seen.raise(5);
        seen.prove(&signed(head(5)));
        assert_eq!(seen.height(), 5);
    }

    /// As a client that was lied to would have left it, which has refused all true answers since.
    #[test]
    fn an_unsigned_height_is_ignored_and_replaced() {
        let (folder, cluster) = (tempfile::tempdir().unwrap(), cluster());
        let file = folder.path().join(format!("{}.head", cluster.network));
        let forged = SignedHead { head: head(u64::MAX / 1000), ..signed(head(5)) };
        let base64 = |signed: &SignedHead| data_encoding::BASE64.encode(&signed.to_bytes());
        let contents =
            ["999999999".to_owned(), format!("99 {}", base64(&forged)), format!("99 {}", base64(&signed(head(5))))];
        for content in contents {
            fs::write(&file, content).unwrap();
            let seen = Seen::in_folder(folder.path(), &cluster);
            assert_eq!(seen.height(), 0);
            seen.raise(3);
            seen.prove(&signed(head(3)));
            assert_eq!(Seen::in_folder(folder.path(), &cluster).height(), 3);
        }
    }
}
