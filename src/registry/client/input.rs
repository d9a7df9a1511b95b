//! Files that people hand in: bounded, and every complaint names file, line and what is wrong.

#[doc(hidden)]
pub mod durations;
#[doc(hidden)]
pub mod fingerprint;

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::limits;
use torrens_core::text::{self, TextError, pem, secret};

/// What is wrong with a file, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InputError {
    pub file: PathBuf,
    /// From 1; none if it concerns the whole file.
    pub line: Option<usize>,
    pub what: String,
}

impl InputError {
    pub fn new(file: &Path, line: Option<usize>, what: impl Into<String>) -> Self {
        Self { file: file.to_path_buf(), line, what: what.into() }
    }

    fn from_text(file: &Path, error: TextError) -> Self {
        Self::new(file, Some(error.line), error.cause)
    }
}

impl fmt::Display for InputError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", secret::display_path(&self.file))?;
        if let Some(line) = self.line {
            write!(f, ":{line}")?;
        }
        write!(f, ": {}", self.what)
    }
}

impl std::error::Error for InputError {}

/// The whole of a file, wiped when dropped since it may hold a key.
pub fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, InputError> {
    read_up_to(path, limits::MAX_INPUT_FILE)
}

/// The same of a file that may have up to `limit` bytes.
pub fn read_up_to(path: &Path, limit: u64) -> Result<Zeroizing<Vec<u8>>, InputError> {
    let unreadable = |error: std::io::Error| InputError::new(path, None, format!("cannot be read: {error}"));
    let file = std::fs::File::open(path).map_err(unreadable)?;
    let too_large = || InputError::new(path, None, format!("is larger than {limit} bytes"));
    // A pipe has no size, and a file can grow.
    let mut expected = file.metadata().ok().filter(|metadata| metadata.is_file()).map_or(0, |metadata| metadata.len());
    let mut bytes = Zeroizing::new(Vec::new());
    while expected <= limit {
        // A buffer is replaced and wiped instead of growing, so that no copy of a key is left in freed memory.
        let capacity = usize::try_from(expected.saturating_add(1)).map_err(|_| too_large())?;
        let mut larger = Zeroizing::new(Vec::with_capacity(capacity));
        larger.extend_from_slice(&bytes);
        bytes = larger;
        (&file).take((capacity - bytes.len()) as u64).read_to_end(&mut bytes).map_err(unreadable)?;
        if bytes.len() < capacity {
            return Ok(bytes);
        }
        expected = expected.saturating_mul(2).min(limit).max(capacity as u64);
    }
    Err(too_large())
}

/// As [`read`], for files that are text.
pub fn read_text(path: &Path) -> Result<Zeroizing<String>, InputError> {
    text(path, read(path)?)
}

/// Decodes the UTF-8 or UTF-16 read from `path`. The result has LF line endings and no byte order mark.
pub fn text(path: &Path, bytes: Zeroizing<Vec<u8>>) -> Result<Zeroizing<String>, InputError> {
    text::decode(&bytes).map_err(|error| InputError::from_text(path, error))
}

/// Reads a DER file, or the first block of a PEM file that has one of `labels`.
#[doc(hidden)]
pub fn read_der(path: &Path, labels: &[&str]) -> Result<Zeroizing<Vec<u8>>, InputError> {
    let bytes = read(path)?;
    let text = text::decode_lossy(&bytes);
    if pem::blocks(&text).next().is_none() {
        return Ok(bytes);
    }
    pem::decode(&text, labels).map_err(|error| InputError::from_text(path, error))
}
