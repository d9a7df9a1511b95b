//! `root-share.key`: a member's share of the key of the root certificate authority. No replica reads it: it is for a
//! drawer.
//!
//! PEM around bytes, with a label of its own, and another one under a passphrase ([`super::lock`]):
//!
//! ```text
//! version 1 ‖ RSA share, 257 bytes ‖ public key and root's certificate, encoded ‖ checksum 8
//! ```
//!
//! With the public key is what shares of signatures are checked against, so the file is all that its holder has to
//! keep.

use std::fmt;
use std::path::{Path, PathBuf};

use rand_core::CryptoRngCore;
use zeroize::Zeroizing;

use super::ConfigError;
use super::lock::{Labels, Passphrase};
use super::secrets::{SecretBytes, checksum};
use crate::limits::{MAX_ROOT_SHARE, RSA_MODULUS_BYTES};
use torrens_client::files::file;
use torrens_core::codec;
use torrens_core::crypto::shoup::{RsaPublic, RsaSecret};
use torrens_core::text::pem;

pub const FILE: &str = "root-share.key";
const LABELS: Labels = Labels { open: "TORRENS SHARE OF ROOT KEY", locked: "TORRENS LOCKED SHARE OF ROOT KEY" };
const VERSION: u8 = 1;
const SHARE: usize = 1 + RSA_MODULUS_BYTES;

/// What a member needs to sign with the others as the root.
pub struct RootShare {
    pub key: RsaPublic,
    /// The root's, DER.
    pub certificate: Vec<u8>,
    /// As [`RsaSecret::to_bytes`] gives it.
    pub share: SecretBytes,
}

impl RootShare {
    /// Writes a new file that its owner alone may read.
    pub fn write(&self, path: &Path) -> Result<(), ConfigError> {
        file::write_new(path, pem::encode(LABELS.open, &self.encode()).as_bytes(), 0o600)
    }

    /// Reads the file, if nobody but its owner can. `passphrase` is asked for it if the file is locked.
    pub fn read(path: &Path, passphrase: &Passphrase) -> Result<Self, ConfigError> {
        let bytes = LABELS.read(path, &file::read_secret(path)?, passphrase)?;
        Self::decode(&bytes).map_err(|what| ConfigError::new(path, None, what))
    }

    /// Locks the file in a replica's directory, if it is there.
    pub fn lock(home: &Path, passphrase: &str, rng: &mut impl CryptoRngCore) -> Result<(), ConfigError> {
        in_home(home).map_or(Ok(()), |path| LABELS.lock(&path, passphrase, rng))
    }

    /// The same the other way.
    pub fn unlock(home: &Path, passphrase: &Passphrase) -> Result<(), ConfigError> {
        in_home(home).map_or(Ok(()), |path| LABELS.unlock(&path, passphrase))
    }

    fn encode(&self) -> SecretBytes {
        let public = codec::encode(&(&self.key, &self.certificate));
        let mut bytes = Zeroizing::new(Vec::with_capacity(1 + SHARE + public.len() + 8));
        bytes.push(VERSION);
        bytes.extend_from_slice(&self.share);
        bytes.extend_from_slice(&public);
        let checksum = checksum(&bytes);
        bytes.extend_from_slice(&checksum);
        bytes
    }

    fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        const DAMAGED: &str = "damaged: its checksum does not match. Use another copy of the file";
        let (bytes, stored) = bytes.split_last_chunk::<8>().ok_or(DAMAGED)?;
        if checksum(bytes) != *stored {
            return Err(DAMAGED);
        }
        let fields = || {
            let (share, public) = bytes.strip_prefix(&[VERSION])?.split_at_checked(SHARE)?;
            let (key, certificate) = codec::decode::<(RsaPublic, Vec<u8>)>(public, MAX_ROOT_SHARE).ok()?;
            let is_sound = RsaSecret::from_bytes(share).is_ok_and(|secret| secret.belongs_to(&key));
            is_sound.then(|| Self { key, certificate, share: Zeroizing::new(share.to_vec()) })
        };
        fields().ok_or("written by a later release, or its share does not match its public key")
    }
}

/// Where a replica's directory has it, if it does.
pub fn in_home(home: &Path) -> Option<PathBuf> {
    Some(home.join(FILE)).filter(|path| path.exists())
}

impl fmt::Debug for RootShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RootShare([redacted])")
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use rand_core::OsRng;

    use super::*;
    use torrens_core::committee::Committee;
    use torrens_core::crypto::shoup;

    #[test]
    fn a_share_comes_back_whole_locked_or_not_and_damaged_ones_are_refused() {
        let (home, (p, q)) = (tempfile::tempdir().unwrap(), shoup::fixture_primes());
        let (key, shares) = shoup::deal(&Committee::new(4).unwrap(), p, q, &mut OsRng).unwrap();
        let own = RootShare { key: key.clone(), certificate: vec![0x30, 0], share: shares[2].to_bytes() };
        let path = home.path().join(FILE);
        let passphrase = || Ok(Zeroizing::new("correct horse".to_owned()));
        RootShare::lock(home.path(), "correct horse", &mut OsRng).expect("there is none to lock");
        own.write(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o7777, 0o600);
        assert!(own.write(&path).is_err(), "never overwritten");

        let nobody_asked = || Err("not locked".to_owned());
        assert_eq!(RootShare::read(&path, &nobody_asked).unwrap().encode(), own.encode());
        RootShare::lock(home.path(), "correct horse", &mut OsRng).unwrap();
        assert!(RootShare::read(&path, &nobody_asked).is_err());
        assert_eq!(RootShare::read(&path, &passphrase).unwrap().encode(), own.encode());
        RootShare::unlock(home.path(), &passphrase).unwrap();
        assert_eq!(RootShare::read(&path, &nobody_asked).unwrap().encode(), own.encode());

        let sound = own.encode();
        for at in [0, 1, 100, 300, sound.len() - 1] {
            let mut bytes = sound.to_vec();
            bytes[at] ^= 1;
            assert!(RootShare::decode(&bytes).unwrap_err().contains("checksum"), "byte {at}");
            assert!(RootShare::decode(&sound[..at]).is_err());
        }
        let (p, q) = shoup::fixture_primes_of(1);
        let (other, _) = shoup::deal(&Committee::new(4).unwrap(), p, q, &mut OsRng).unwrap();
        let foreign = RootShare { key: other, ..own };
        assert!(RootShare::decode(&foreign.encode()).unwrap_err().contains("does not match its public key"));
        assert_eq!(format!("{foreign:?}"), "RootShare([redacted])");
    }
}
