//! A registry key with a passphrase.

use std::path::{Path, PathBuf};

use rand_core::OsRng;
use zeroize::Zeroizing;

use torrens_client::internal::KeyLabels;
use torrens_client::keyfile;
use torrens_core::internal::OwnerKey;
use torrens_core::text::pem;
use torrens_server::config::file;
use torrens_server::config::lock::{self, Labels, Passphrase};
use torrens_server::node::passphrase;

const PASSPHRASE_FILE: &str = "TORRENS_PASSPHRASE_FILE";

/// Those of the key in the file. The caller's next read reports an unreadable file.
pub fn labels(path: &Path) -> Labels {
    labels_in(&file::read_secret(path).unwrap_or_default())
}

fn labels_in(text: &str) -> Labels {
    let KeyLabels { open, locked } = KeyLabels::of(text);
    Labels { open, locked }
}

/// Opens the key for any command that takes a key file.
pub fn open(path: &Path, text: &str) -> Result<Zeroizing<Vec<u8>>, String> {
    let named = std::env::var_os(PASSPHRASE_FILE).map(PathBuf::from);
    if named.is_none() {
        if !super::setup::questions::can_ask() {
            return Err(format!("the key has a passphrase: use a terminal, or name its file in {PASSPHRASE_FILE}"));
        }
        eprintln!("Opening {}.", path.display());
    }
    labels_in(text).read(path, text, &|| passphrase::find(named.as_deref(), None)).map_err(|error| error.what)
}

/// The key never reaches the storage unencrypted.
pub fn create(path: &Path, key: &OwnerKey, passphrase: &str) -> anyhow::Result<()> {
    let lock =
        |labels: KeyLabels, secret: &[u8]| pem::encode(labels.locked, &lock::lock(secret, passphrase, &mut OsRng));
    let text = match key {
        OwnerKey::Ed25519(key) => lock(KeyLabels::ED25519, &key.to_pkcs8()),
        OwnerKey::PostQuantum(key) => lock(KeyLabels::POST_QUANTUM, key.secret()),
    };
    Ok(file::write_new(path, text.as_bytes(), 0o600)?)
}

pub fn is_locked(path: &Path) -> bool {
    file::read(path).is_ok_and(|text| text.contains(KeyLabels::of(&text).locked))
}

/// Opens a private key, locked or not.
pub fn load(path: &Path, passphrase: &Passphrase) -> anyhow::Result<OwnerKey> {
    if !is_locked(path) {
        return Ok(keyfile::load_any(path)?);
    }
    let text = file::read(path)?;
    KeyLabels::of(&text).decode(&labels_in(&text).read(path, &text, passphrase)?).map_err(anyhow::Error::msg)
}
