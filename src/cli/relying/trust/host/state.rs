//! The client state that all users of a joined machine share. Only `torrens trust` writes it.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::files::{DIRECTORY, STATE};
use super::{failure, installation};
use crate::cli::support::output::Failure;
use torrens_client::internal::client_state::READ_ONLY;
use torrens_client::internal::durable;
use torrens_client::seen::Seen;
use torrens_client::{Client, Cluster};

/// A private, writable copy of the shared state.
pub(super) struct WorkingCopy(TempDir);

impl WorkingCopy {
    pub(super) fn new() -> Result<Self> {
        let copy = tempfile::tempdir().context("cannot create a temporary directory")?;
        for name in file_names(Path::new(STATE))? {
            let path = Path::new(STATE).join(&name);
            fs::copy(&path, copy.path().join(name)).with_context(|| path.display().to_string())?;
        }
        Ok(Self(copy))
    }

    pub(super) fn client(&self, cluster: Cluster) -> Result<Client, Failure> {
        let seen = Seen::in_folder(self.0.path(), &cluster);
        let client = Client::new(cluster, seen);
        match client.state_error() {
            // The error's path is that of the copy.
            Some(_) => Err(Failure::Usage(format!(
                "the post-quantum cluster file in {STATE} is damaged: run `torrens trust install URL --fingerprint …` with the \
                 post-quantum fingerprint"
            ))),
            None => Ok(client),
        }
    }

    /// Replaces the shared state. Returns the paths whose permissions or owner were wrong.
    pub(super) fn publish(&self) -> Result<Vec<PathBuf>> {
        let (shared, names, mut repaired) = (Path::new(STATE), file_names(self.0.path())?, Vec::new());
        let is_wrong = |path: &Path, mode| path.metadata().is_ok_and(|it| it.uid() != 0 || it.mode() & 0o777 != mode);
        for directory in [Path::new(DIRECTORY), shared].into_iter().filter(|it| is_wrong(it, 0o755)) {
            std::os::unix::fs::chown(directory, Some(0), Some(0))?;
            fs::set_permissions(directory, Permissions::from_mode(0o755))?;
            repaired.push(directory.to_owned());
        }
        if !shared.join(READ_ONLY).exists() {
            installation::write(&shared.join(READ_ONLY), b"Only `torrens trust` writes this directory.\n", 0o644)?;
        }
        for name in &names {
            let (path, bytes) = (shared.join(name), fs::read(self.0.path().join(name))?);
            let needs_repair = is_wrong(&path, 0o644);
            if needs_repair || fs::read(&path).ok().as_ref() != Some(&bytes) {
                installation::write(&path, &bytes, 0o644)?;
            }
            repaired.extend(needs_repair.then_some(path));
        }
        for name in file_names(shared)?.iter().filter(|name| !names.contains(name)) {
            durable::remove_file(&shared.join(name)).context(STATE)?;
        }
        Ok(repaired)
    }
}

/// Runs `work` with a client whose changes to the shared state are kept if it succeeds.
pub(in crate::cli) async fn with_shared_state<T>(
    cluster: Cluster,
    work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let _lock = installation::lock().map_err(failure)?;
    let state = WorkingCopy::new().map_err(failure)?;
    let result = work(state.client(cluster)?).await?;
    state.publish().map_err(failure)?;
    Ok(result)
}

/// The client's own files, which are named after the cluster. Others, such as an agent's, may be secret.
fn file_names(directory: &Path) -> Result<Vec<String>> {
    if !directory.exists() {
        return Ok(Vec::new());
    }
    let mut names = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_state = name.split_once('.').is_some_and(|(cluster, kind)| {
            cluster.len() == 64 && cluster.bytes().all(|it| it.is_ascii_hexdigit()) && kind != "lock"
        });
        names.extend((is_state && entry.file_type()?.is_file()).then_some(name));
    }
    Ok(names)
}
