//! The digest by which a file is timestamped.

use std::fs::File;
use std::io;
use std::path::Path;

use sha2::{Digest, Sha256};

use crate::cli::support::output::Failure;

/// SHA-256 of a file, however long it is.
pub fn digest_of(file: &Path) -> Result<[u8; 32], Failure> {
    let unreadable = |error: io::Error| Failure::Usage(format!("{}: {error}", file.display()));
    let mut hash = Sha256::new();
    io::copy(&mut File::open(file).map_err(unreadable)?, &mut hash).map_err(unreadable)?;
    Ok(hash.finalize().into())
}
