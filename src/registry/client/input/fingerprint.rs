//! Reads hexadecimal fingerprints as people type or paste them: in any case and grouping, with quotes or a label.

use data_encoding::HEXLOWER_PERMISSIVE;

use torrens_core::internal::Fingerprint;

/// The text is not a fingerprint, so it says nothing about whether two fingerprints differ.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the fingerprint is malformed: expected {expected} hexadecimal digits (0-9 and a-f), so copy it again")]
pub struct Malformed {
    expected: usize,
}

/// Reads a fingerprint of `length` bytes.
pub fn read(text: &str, length: usize) -> Result<Vec<u8>, Malformed> {
    // The label ends with the last word that is not hexadecimal.
    let words = text.rsplit(|character: char| !character.is_alphanumeric());
    let mut groups: Vec<&str> = words.take_while(|word| word.bytes().all(|byte| byte.is_ascii_hexdigit())).collect();
    groups.reverse();
    let bytes = HEXLOWER_PERMISSIVE.decode(groups.concat().as_bytes()).ok();
    bytes.filter(|bytes| bytes.len() == length).ok_or(Malformed { expected: 2 * length })
}

/// Whether the user's text is the fingerprint `actual`, which this program has formatted.
pub fn matches(text: &str, actual: &str) -> Result<bool, Malformed> {
    let length = actual.bytes().filter(u8::is_ascii_hexdigit).count() / 2;
    let given = read(text, length)?;
    Ok(read(actual, length).is_ok_and(|actual| actual == given))
}

/// Unstable: whether the user's text is `actual`, or its short form.
///
/// The short form suits a cluster, whose operators have published it. Its founders commit to their choices before the
/// keys are known, so they cannot search for a collision.
pub fn matches_full_or_short(text: &str, actual: Fingerprint) -> Result<bool, Malformed> {
    let short = || read(text, Fingerprint::SHORT).ok().filter(|_| actual.has_short_form());
    let given = read(text, actual.0.len()).or_else(|error| short().ok_or(error))?;
    Ok(actual.0.starts_with(&given))
}
