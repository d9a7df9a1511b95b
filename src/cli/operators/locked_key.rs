//! A registry key with a passphrase.

use std::path::{Path, PathBuf};

use rand_core::OsRng;
use zeroize::Zeroizing;

use torrens_client::internal::LOCKED_KEY_LABEL;
use torrens_client::keyfile;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_core::text::pem;
use torrens_server::config::file;
use torrens_server::config::lock::{self, Labels, Passphrase};
use torrens_server::node::passphrase;

pub const LABELS: Labels = Labels { open: "PRIVATE KEY", locked: LOCKED_KEY_LABEL };
const PASSPHRASE_FILE: &str = "TORRENS_PASSPHRASE_FILE";

/// Opens the key for any command that takes a key file.
pub fn open(path: &Path, text: &str) -> Result<Zeroizing<Vec<u8>>, String> {
    let named = std::env::var_os(PASSPHRASE_FILE).map(PathBuf::from);
    if named.is_none() {
        if !super::setup::questions::can_ask() {
            return Err(format!("the key has a passphrase: use a terminal, or name its file in {PASSPHRASE_FILE}"));
        }
        eprintln!("Opening {}.", path.display());
    }
    LABELS.read(path, text, &|| passphrase::find(named.as_deref(), None)).map_err(|error| error.what)
}

/// The key never reaches the storage unencrypted.
pub fn create(path: &Path, key: &SecretKey, passphrase: &str) -> anyhow::Result<()> {
    let text = pem::encode(LABELS.locked, &lock::lock(&key.to_pkcs8(), passphrase, &mut OsRng));
    Ok(file::write_new(path, text.as_bytes(), 0o600)?)
}

pub fn is_locked(path: &Path) -> bool {
    file::read(path).is_ok_and(|text| text.contains(LABELS.locked))
}

/// Opens a private key, locked or not, and derives its public key.
pub fn prove(path: &Path, passphrase: &Passphrase) -> anyhow::Result<PublicKey> {
    if !is_locked(path) {
        return Ok(keyfile::load_any(path)?.public());
    }
    let der = LABELS.read(path, &file::read(path)?, passphrase)?;
    Ok(keyfile::decode(&der).map_err(anyhow::Error::msg)?.public())
}
