//! The file `cluster-id`, which says to which cluster the `secrets.key` beside it belongs.
//!
//! The service's user knows the shares, so it can fill the replica's directory with a fake cluster that matches them.
//! Only a file that it cannot write identifies the real cluster.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result};

use torrens_client::internal::durable;
use torrens_core::crypto::digest::Digest;
use torrens_server::config::file;

const FILE: &str = "cluster-id";

fn owner(path: &Path) -> Option<u32> {
    path.metadata().ok().map(|metadata| metadata.uid())
}

/// Whether the replica in `home` runs as this user, who then has no file that is safe from it.
pub fn is_same_user(home: &Path) -> bool {
    owner(home) == Some(rustix::process::geteuid().as_raw())
}

/// Whether the replica in `home` does not control `directory`.
fn is_protected(directory: &Path, home: &Path) -> bool {
    directory != home && (is_same_user(home) || owner(directory) != owner(home))
}

/// Ignores a file that the replica in `home` could have written.
pub fn read(directory: &Path, home: &Path) -> Option<Digest> {
    let path = is_protected(directory, home).then(|| directory.join(FILE))?;
    Digest::parse(file::read(&path).ok()?.trim())
}

/// Does nothing where [`read`] would ignore the file.
pub fn write(directory: &Path, home: &Path, network: Digest) -> Result<()> {
    if !is_protected(directory, home) {
        return Ok(());
    }
    let path = directory.join(FILE);
    durable::replace(&path, format!("{network}\n").as_bytes(), 0o600)
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Accompanies each copying of `secrets.key`.
pub fn copy(from: &Path, to: &Path, home: &Path) -> Result<()> {
    read(from, home).map_or(Ok(()), |network| write(to, home, network))
}
