//! Output files that commands write again and again: certificate chains, CRLs and receipts.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use super::output::Failure;
use torrens_client::input::InputError;
use torrens_client::internal::durable;
use torrens_client::passkey::Passkey;
use torrens_core::text::{decode_lossy, secret};

/// How much of an existing file is searched for a key.
const SEARCHED_BYTES: usize = 1 << 20;

/// Replaces a file atomically, unless it holds a key.
pub(crate) struct Replacement {
    place: PathBuf,
    new: PathBuf,
    done: bool,
}

impl Replacement {
    pub(crate) fn open(place: &Path) -> Result<Self, Failure> {
        if place.is_dir() {
            return Err(InputError::new(place, None, "is a directory").into());
        }
        // `/dev/stdout` is a link, which leads to a regular file if the output is redirected.
        if place.exists() && !place.is_file() || place.parent() == Some(Path::new("/dev")) {
            return Err(InputError::new(place, None, "is not a regular file: choose another output file").into());
        }
        let mut new = place.as_os_str().to_owned();
        new.push(".new");
        let new = PathBuf::from(new);
        if let Some(key) = [place, &new].into_iter().find(|path| may_hold_key(path)) {
            let cause = "may contain a key and is not overwritten: choose another output file";
            return Err(InputError::new(key, None, cause).into());
        }
        fs::write(&new, "").map_err(|error| cannot_write(place, &error))?;
        Ok(Self { place: place.to_path_buf(), new, done: false })
    }

    pub(crate) fn finish(self, text: &str) -> Result<(), Failure> {
        self.finish_bytes(text.as_bytes())
    }

    pub(crate) fn finish_bytes(mut self, bytes: &[u8]) -> Result<(), Failure> {
        durable::write(&self.new, bytes)
            .and_then(|()| durable::rename(&self.new, &self.place))
            .map_err(|error| cannot_write(&self.place, &error))?;
        self.done = true;
        Ok(())
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if !self.done {
            let _ = fs::remove_file(&self.new);
        }
    }
}

fn cannot_write(file: &Path, error: &std::io::Error) -> Failure {
    InputError::new(file, None, format!("cannot be written: {error}")).into()
}

/// Whether the file holds a passkey, a known secret format, or PEM other than certificates, CSRs and CRLs.
fn may_hold_key(path: &Path) -> bool {
    let mut bytes = Zeroizing::new(Vec::with_capacity(SEARCHED_BYTES + 1));
    // Opening a FIFO would block.
    if !path.is_file() {
        return false;
    }
    // A file that this user cannot read could still be replaced.
    if File::open(path).and_then(|file| file.take(SEARCHED_BYTES as u64).read_to_end(&mut bytes)).is_err() {
        return true;
    }
    let text = decode_lossy(&bytes);
    let rest = text.split("-----BEGIN CERTIFICATE-----").flat_map(|part| part.split("-----BEGIN X509 CRL-----"));
    let mut rest = rest.flat_map(|part| part.split("-----BEGIN CERTIFICATE REQUEST-----"));
    rest.any(secret::is_recognized) || Passkey::parse(&text).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_special_file_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        assert!(Replacement::open(&socket).is_err());
        assert!(Replacement::open(&directory.path().join("file")).is_ok());
    }
}
