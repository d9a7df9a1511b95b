//! `secrets.key`: one replica's own keys and its shares of the cluster's, in one file.
//!
//! PEM around bytes, instead of TOML, so that no parser keeps copies of secrets behind:
//!
//! ```text
//! version 1 ‖ id, 1 byte ‖ identity seed 32 ‖ link seed 32 ‖ coin share ‖ head share
//!           ‖ sealing share ‖ RSA share ‖ number of zones, u16 ‖ (name in wire form ‖ share)* ‖ checksum 8
//! ```
//!
//! where shares and names are byte strings after their length as u32 big-endian, zones are in the order of their names,
//! and the checksum is the first 8 bytes of the hash of all before.
//!
//! A share is empty if the member joined after the cluster was founded, or once it has been erased (`secrets/erasure.rs`).
//!
//! An operator may lock the file with a passphrase ([`super::lock`]). It has another label then.

mod erasure;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use rand_core::CryptoRngCore;
use zeroize::Zeroizing;

#[doc(hidden)]
pub use self::erasure::Superseded;
use super::ConfigError;
use super::lock::{Labels, Passphrase};
use crate::limits::MAX_REPLICAS;
use torrens_client::files::file;
use torrens_core::committee::ReplicaId;
use torrens_core::constant_time;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::text::pem;
use torrens_runtime::shares::CHECKSUM;
pub(super) use torrens_runtime::shares::checksum;
use torrens_zone::name::Name;

/// Secret bytes, wiped when dropped.
pub type SecretBytes = Zeroizing<Vec<u8>>;

/// Everything secret that one replica holds.
pub struct SecretBundle {
    pub id: ReplicaId,
    /// Signs its blocks.
    pub identity: SecretKey,
    /// Shows who it is on links.
    pub link: SecretKey,
    pub coin_share: SecretBytes,
    pub head_share: SecretBytes,
    pub sealing_share: SecretBytes,
    pub rsa_share: SecretBytes,
    /// Shares of the zones' signing keys.
    pub zone_shares: BTreeMap<Name, SecretBytes>,
}

const FILE: &str = "secrets.key";
const LABELS: Labels = Labels { open: "TORRENS REPLICA SECRETS", locked: "TORRENS LOCKED REPLICA SECRETS" };
const VERSION: u8 = 1;

impl SecretBundle {
    /// A replica's own: from the directory of `credentials` that the service manager made for it (`LoadCredential=` in
    /// systemd.exec(5)), if they are there, or else from its `home`.
    ///
    /// `passphrase` is asked for it if the file is locked.
    pub fn of_replica(home: &Path, credentials: Option<&Path>, passphrase: &Passphrase) -> Result<Self, ConfigError> {
        // What cannot be looked at is there: reading it says why.
        let is_there = |path: &PathBuf| path.try_exists().unwrap_or(true);
        let (path, text) = match credentials.map(|folder| folder.join(FILE)).filter(is_there) {
            Some(path) => (path.clone(), file::read_credential(&path)?),
            None => (home.join(FILE), file::read_secret(&home.join(FILE))?),
        };
        Self::parse(&path, &text, passphrase)
    }

    /// The secrets of a member that joins a running cluster. Its shares will be in its share store.
    pub(crate) fn without_shares(id: ReplicaId, identity: SecretKey, link: SecretKey) -> Self {
        let [coin_share, head_share, sealing_share, rsa_share] = Default::default();
        Self { id, identity, link, coin_share, head_share, sealing_share, rsa_share, zone_shares: BTreeMap::new() }
    }

    /// Replaces the file in `home` by one that only `passphrase` opens.
    pub fn lock(home: &Path, passphrase: &str, rng: &mut impl CryptoRngCore) -> Result<(), ConfigError> {
        LABELS.lock(&home.join(FILE), passphrase, rng)
    }

    /// Replaces the file in `home` by one that needs no passphrase.
    pub fn unlock(home: &Path, passphrase: &Passphrase) -> Result<(), ConfigError> {
        LABELS.unlock(&home.join(FILE), passphrase)
    }

    /// Reads the file, if nobody but its owner can.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        Self::parse(path, &file::read_secret(path)?, &|| Err("locked".into()))
    }

    fn parse(path: &Path, text: &str, passphrase: &Passphrase) -> Result<Self, ConfigError> {
        let bytes = LABELS.read(path, text, passphrase)?;
        Self::decode(&bytes).map_err(|what| ConfigError::new(path, None, what))
    }

    /// Writes a new file that its owner alone may read. An existing one is never overwritten: shares are dealt once.
    pub fn write(&self, path: &Path) -> Result<(), ConfigError> {
        file::write_new(path, pem::encode(LABELS.open, &self.encode()).as_bytes(), 0o600)
    }

    /// Unstable: reads an operator's copy. A locked one may have any mode, because FAT file systems store none.
    #[doc(hidden)]
    pub fn of_copy(directory: &Path, passphrase: &Passphrase) -> Result<Self, ConfigError> {
        let path = directory.join(FILE);
        let text = file::read(&path)?;
        let text = if LABELS.are_locked(&text) { text } else { file::read_credential(&path)? };
        Self::parse(&path, &text, passphrase)
    }

    /// Unstable: whether this has the same keys as `original`, apart from erased shares.
    #[doc(hidden)]
    pub fn is_remainder_of(&self, original: &Self) -> bool {
        let is_kept = |own: &SecretBytes, old: &SecretBytes| own.is_empty() || constant_time::equal(own, old);
        (self.identity.public(), self.link.public()) == (original.identity.public(), original.link.public())
            && self.shares().into_iter().zip(original.shares()).all(|(own, old)| is_kept(own, old))
            && self
                .zone_shares
                .iter()
                .all(|(zone, own)| original.zone_shares.get(zone).is_some_and(|old| is_kept(own, old)))
    }

    /// Unstable: the text of a file that only `passphrase` opens.
    #[doc(hidden)]
    pub fn to_locked_text(&self, passphrase: &str) -> Zeroizing<String> {
        pem::encode(LABELS.locked, &super::lock::lock(&self.encode(), passphrase, &mut rand_core::OsRng))
    }

    fn encode(&self) -> SecretBytes {
        let shares = self.shares().iter().map(|share| 4 + share.len()).sum::<usize>();
        let zones: usize = self.zone_shares.iter().map(|(name, share)| 8 + name.as_wire().len() + share.len()).sum();
        // Room for all at once, so that no copy is left behind by growing.
        let mut bytes = Zeroizing::new(Vec::with_capacity(2 + 32 + 32 + shares + 2 + zones + CHECKSUM));
        bytes.extend_from_slice(&[VERSION, self.id.0]);
        bytes.extend_from_slice(self.identity.seed().as_slice());
        bytes.extend_from_slice(self.link.seed().as_slice());
        for share in self.shares() {
            write_string(&mut bytes, share);
        }
        let zones = u16::try_from(self.zone_shares.len()).expect("a cluster has fewer than 65,536 zones");
        bytes.extend_from_slice(&zones.to_be_bytes());
        for (name, share) in &self.zone_shares {
            write_string(&mut bytes, name.as_wire());
            write_string(&mut bytes, share);
        }
        let checksum = checksum(&bytes);
        bytes.extend_from_slice(&checksum);
        bytes
    }

    /// Those of the cluster's own keys, in the order of the file.
    fn shares(&self) -> [&SecretBytes; 4] {
        [&self.coin_share, &self.head_share, &self.sealing_share, &self.rsa_share]
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        let damaged = || "damaged: its checksum does not match. Restore it from your copy of this file".to_string();
        let (bytes, stored) = bytes.split_at_checked(bytes.len().saturating_sub(CHECKSUM)).ok_or_else(damaged)?;
        if checksum(bytes) != stored {
            return Err(damaged());
        }
        match bytes.first() {
            Some(&VERSION) => {}
            Some(other) => return Err(format!("has format version {other}, but this program reads version {VERSION}")),
            None => return Err(damaged()),
        }
        Reader(&bytes[1..]).bundle().ok_or_else(|| "its checksum matches, but its fields are inconsistent".into())
    }
}

impl fmt::Debug for SecretBundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretBundle([redacted] of {})", self.id)
    }
}

fn write_string(bytes: &mut Vec<u8>, string: &[u8]) {
    let length = u32::try_from(string.len()).expect("a share is shorter than 4 GiB");
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(string);
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn bundle(mut self) -> Option<SecretBundle> {
        let [id] = *self.array()?;
        let identity = SecretKey::from_seed(self.array()?);
        let link = SecretKey::from_seed(self.array()?);
        let mut share = || Some(Zeroizing::new(self.string()?.to_vec()));
        let (coin_share, head_share, sealing_share, rsa_share) = (share()?, share()?, share()?, share()?);
        let mut zone_shares = BTreeMap::new();
        for _ in 0..u16::from_be_bytes(*self.array()?) {
            let name = Name::from_wire(self.string()?).ok()?;
            let share = Zeroizing::new(self.string()?.to_vec());
            if zone_shares.insert(name, share).is_some() {
                return None;
            }
        }
        let is_whole = self.0.is_empty() && usize::from(id) < MAX_REPLICAS;
        is_whole.then_some(SecretBundle {
            id: ReplicaId(id),
            identity,
            link,
            coin_share,
            head_share,
            sealing_share,
            rsa_share,
            zone_shares,
        })
    }

    fn array<const N: usize>(&mut self) -> Option<&'a [u8; N]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(array)
    }

    fn string(&mut self) -> Option<&'a [u8]> {
        let length = u32::from_be_bytes(*self.array()?) as usize;
        let (string, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(string)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    pub(super) fn sample() -> SecretBundle {
        let zone = |name: &str, byte| (Name::parse(name, None).unwrap(), Zeroizing::new(vec![byte; 40]));
        SecretBundle {
            id: ReplicaId(3),
            identity: SecretKey::from_seed(&[1; 32]),
            link: SecretKey::from_seed(&[2; 32]),
            coin_share: Zeroizing::new(vec![3; 32]),
            head_share: Zeroizing::new(vec![7; 33]),
            sealing_share: Zeroizing::new(vec![8; 33]),
            rsa_share: Zeroizing::new(vec![4; 300]),
            zone_shares: [zone(".", 5), zone("names.example.", 6)].into(),
        }
    }

    #[test]
    fn the_bytes_of_the_file_are_frozen() {
        let bytes = sample().encode();
        assert_eq!(bytes.len(), bytes.capacity(), "sized at once");
        let hex = data_encoding::HEXLOWER.encode(&bytes);
        assert_eq!(hex, include_str!("../../../../tests/golden/secrets.hex").trim_end());
    }

    #[test]
    fn what_is_written_is_read_back_by_its_owner_only() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secrets.key");
        sample().write(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o7777, 0o600);
        assert_eq!(SecretBundle::read(&path).unwrap().encode(), sample().encode());
        for mode in [0o640, 0o604, 0o620] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            let error = SecretBundle::read(&path).unwrap_err().to_string();
            assert!(error.contains(&format!("(mode {mode:04o}): run `chmod 600")), "{error}");
        }
    }

    #[test]
    fn secrets_passed_as_credentials_come_before_those_in_the_directory() {
        let (home, credentials) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let read = || SecretBundle::of_replica(home.path(), Some(credentials.path()), &|| Err("not locked".into()));
        sample().write(&home.path().join(FILE)).unwrap();
        assert_eq!(read().unwrap().id, ReplicaId(3), "there are none");
        let passed = credentials.path().join(FILE);
        SecretBundle { id: ReplicaId(1), ..sample() }.write(&passed).unwrap();
        assert_eq!(read().unwrap().id, ReplicaId(1));
        fs::set_permissions(&passed, fs::Permissions::from_mode(0o440)).unwrap();
        assert_eq!(read().unwrap().id, ReplicaId(1), "as systemd shows that one user more may read them");
        fs::set_permissions(&passed, fs::Permissions::from_mode(0o444)).unwrap();
        assert!(read().unwrap_err().to_string().contains("other users can read this secret (mode 0444)"));
    }

    #[test]
    fn a_bundle_is_never_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secrets.key");
        sample().write(&path).unwrap();
        let other = SecretBundle { id: ReplicaId(1), ..sample() };
        assert!(other.write(&path).unwrap_err().to_string().contains("will not be overwritten"));
        assert_eq!(SecretBundle::read(&path).unwrap().id, ReplicaId(3));
    }

    #[test]
    fn a_damaged_bundle_is_refused() {
        let sound = sample().encode();
        for at in 0..sound.len() {
            let mut bytes = sound.to_vec();
            bytes[at] ^= 1;
            assert!(SecretBundle::decode(&bytes).unwrap_err().contains("checksum"), "byte {at}");
            assert!(SecretBundle::decode(&sound[..at]).is_err(), "cut at {at}");
        }
        let resealed = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut bytes = sound[..sound.len() - CHECKSUM].to_vec();
            change(&mut bytes);
            let checksum = checksum(&bytes);
            bytes.extend_from_slice(&checksum);
            SecretBundle::decode(&bytes).unwrap_err()
        };
        assert!(resealed(&|bytes| bytes[0] = 2).contains("has format version 2"));
        assert!(resealed(&|bytes| bytes[1] = 64).contains("fields are inconsistent"));
        assert!(resealed(&|bytes| bytes.push(0)).contains("fields are inconsistent"));
        assert!(resealed(&|bytes| bytes.truncate(70)).contains("fields are inconsistent"));
    }

    #[test]
    fn debug_output_shows_no_secret() {
        assert_eq!(format!("{:?}", sample()), "SecretBundle([redacted] of replica-3)");
    }
}
