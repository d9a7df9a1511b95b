//! Recognizes secrets in text that an error message would otherwise repeat.

use std::borrow::Cow;
use std::path::Path;

/// Strings that occur in PEM files, BIND private keys, TSIG keys, invitations and claim codes.
const MARKERS: [&str; 13] = [
    "-----BEGIN ",
    "PrivateKey:",
    "Private-key-format:",
    "hmac-sha256:",
    "hmac-sha384:",
    "hmac-sha512:",
    "algorithm hmac-",
    "algorithm: hmac-",
    "rfc2136_secret",
    "TSIG_SECRET",
    "torrens-invitation:",
    "torrens-claim:",
    "torrens-pq-claim:",
];

/// Whether `text` contains a known secret format. A passphrase has no format, so `false` does not prove it harmless.
pub fn is_recognized(text: &str) -> bool {
    MARKERS.iter().any(|marker| text.contains(marker))
}

/// Formats a path for a message, unless the user gave the contents of a file instead of its name.
pub fn display_path(path: &Path) -> Cow<'_, str> {
    let name = path.to_string_lossy();
    if is_recognized(&name) { "(possible secret, not shown)".into() } else { name }
}
