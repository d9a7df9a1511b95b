//! Key files with a passphrase. The library never prompts, so the program supplies the function that opens them.

use std::path::Path;
use std::sync::OnceLock;

use zeroize::Zeroizing;

use super::{Complaint, LABEL, POST_QUANTUM_LABEL};
use torrens_core::internal::OwnerKey;

/// The PEM labels of one kind of key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct KeyLabels {
    pub open: &'static str,
    pub locked: &'static str,
}

impl KeyLabels {
    pub const ED25519: Self = Self { open: LABEL, locked: "TORRENS LOCKED PRIVATE KEY" };
    pub const POST_QUANTUM: Self = Self { open: POST_QUANTUM_LABEL, locked: "TORRENS LOCKED POST QUANTUM PRIVATE KEY" };

    /// Those of the key in a file's text.
    pub fn of(text: &str) -> Self {
        let Self { open, locked } = Self::POST_QUANTUM;
        if text.contains(open) || text.contains(locked) { Self::POST_QUANTUM } else { Self::ED25519 }
    }

    /// Parses what a file with these labels contains when it is open.
    pub fn decode(self, bytes: &[u8]) -> Result<OwnerKey, String> {
        match self == Self::POST_QUANTUM {
            true => super::decode_post_quantum(bytes).map(OwnerKey::PostQuantum),
            false => super::decode(bytes).map(OwnerKey::Ed25519),
        }
    }
}

/// Takes a file's path and text, and returns the input for [`KeyLabels::decode`].
type Unlocker = fn(&Path, &str) -> Result<Zeroizing<Vec<u8>>, String>;

static UNLOCKER: OnceLock<Unlocker> = OnceLock::new();

pub fn set_key_unlocker(unlocker: Unlocker) {
    UNLOCKER.get_or_init(|| unlocker);
}

pub(super) fn open(path: &Path, text: &str) -> Result<OwnerKey, Complaint> {
    let bytes = match UNLOCKER.get() {
        Some(unlock) => unlock(path, text),
        None => Err("the key has a passphrase, which only the full build of `torrens` can remove or use".into()),
    };
    bytes.and_then(|bytes| KeyLabels::of(text).decode(&bytes)).map_err(|cause| (None, cause))
}
