//! Erases the founding shares from `secrets.key` once a later epoch has replaced them.
//!
//! The replica's own keys stay: the first block key approves proposals and encrypts the share store.

use std::cell::OnceCell;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{FILE, LABELS, SecretBundle};
use crate::config::lock::Passphrase;
use crate::config::{ConfigError, file};
use torrens_core::text::pem;
use torrens_link::internal::durable;

/// The founding shares that the cluster no longer needs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Superseded {
    /// The RSA key is never reshared, so its share stays until its issuer is retired or the member leaves.
    AllButRsa,
    All,
}

impl SecretBundle {
    /// Unstable: whether it has the founding shares of the keys that epoch changes reshare.
    #[doc(hidden)]
    pub fn has_founding_shares(&self) -> bool {
        let shares = [&self.coin_share, &self.head_share, &self.sealing_share];
        shares.iter().any(|share| !share.is_empty()) || !self.zone_shares.is_empty()
    }

    /// Wipes these shares from memory. Returns whether it had any of them.
    pub(crate) fn erase(&mut self, superseded: Superseded) -> bool {
        let mut had_any = self.has_founding_shares();
        (self.coin_share, self.head_share, self.sealing_share, self.zone_shares) = Default::default();
        if superseded == Superseded::All {
            had_any |= !std::mem::take(&mut self.rsa_share).is_empty();
        }
        had_any
    }

    /// Rewrites `secrets.key` in `directory` if `change` returns true, and overwrites the old contents. The file keeps its
    /// owner, mode and passphrase.
    pub(crate) fn rewrite(
        directory: &Path,
        passphrase: &Passphrase,
        change: impl FnOnce(&mut Self) -> Result<bool, String>,
    ) -> Result<bool, ConfigError> {
        let path = directory.join(FILE);
        let (text, entered) = (file::read_secret(&path)?, OnceCell::new());
        let mut bundle = Self::parse(&path, &text, &|| entered.get_or_init(passphrase).clone())?;
        if !change(&mut bundle).map_err(|what| ConfigError::new(&path, None, what))? {
            return Ok(false);
        }
        let text = match entered.get() {
            Some(Ok(passphrase)) => bundle.to_locked_text(passphrase),
            _ => pem::encode(LABELS.open, &bundle.encode()),
        };
        let replaced = fs::canonicalize(&path).and_then(|path| replace_keeping_owner(&path, &text));
        replaced.map(|()| true).map_err(|error| ConfigError::new(&path, None, format!("cannot be written: {error}")))
    }
}

fn replace_keeping_owner(path: &Path, text: &str) -> io::Result<()> {
    let old = fs::metadata(path)?;
    let fill = |new: &mut File| -> io::Result<()> {
        if new.metadata()?.uid() != old.uid() {
            fchown(&*new, Some(old.uid()), Some(old.gid()))?;
        }
        new.set_permissions(old.permissions())?;
        new.write_all(text.as_bytes())
    };
    durable::overwrite_after(path, || durable::replace_with(path, 0o600, fill))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::super::tests::sample;
    use super::*;

    #[test]
    fn erasing_keeps_the_own_keys_and_overwrites_the_old_file() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join(FILE);
        sample().write(&path).unwrap();
        let mut old = File::open(&path).unwrap();
        let erase = |what| SecretBundle::rewrite(home.path(), &|| Err("locked".into()), |it| Ok(it.erase(what)));
        assert_eq!([erase(Superseded::AllButRsa).unwrap(), erase(Superseded::AllButRsa).unwrap()], [true, false]);
        let left = SecretBundle::read(&path).unwrap();
        assert!(!left.has_founding_shares() && left.rsa_share == sample().rsa_share);
        assert!(left.is_remainder_of(&sample()) && !sample().is_remainder_of(&left));
        let mut bytes = Vec::new();
        old.read_to_end(&mut bytes).unwrap();
        assert!(!bytes.is_empty() && bytes.iter().all(|byte| *byte == 0));

        assert!(erase(Superseded::All).unwrap());
        let SecretBundle { id, identity, link, .. } = sample();
        assert_eq!(
            SecretBundle::read(&path).unwrap().encode(),
            SecretBundle::without_shares(id, identity, link).encode()
        );
    }
}
