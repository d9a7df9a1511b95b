//! Key files with a passphrase. The library never prompts, so the program supplies the function that opens them.

use std::path::Path;
use std::sync::OnceLock;

use zeroize::Zeroizing;

use super::Complaint;
use torrens_core::crypto::ed25519::SecretKey;

pub const LOCKED_KEY_LABEL: &str = "TORRENS LOCKED PRIVATE KEY";

/// Takes a file's path and text, and returns the key in PKCS#8.
type Unlocker = fn(&Path, &str) -> Result<Zeroizing<Vec<u8>>, String>;

static UNLOCKER: OnceLock<Unlocker> = OnceLock::new();

pub fn set_key_unlocker(unlocker: Unlocker) {
    UNLOCKER.get_or_init(|| unlocker);
}

pub(super) fn open(path: &Path, text: &str) -> Result<SecretKey, Complaint> {
    let der = match UNLOCKER.get() {
        Some(unlock) => unlock(path, text),
        None => Err("the key has a passphrase, which only the full build of `torrens` can remove or use".into()),
    };
    der.and_then(|der| super::decode(&der)).map_err(|cause| (None, cause))
}
