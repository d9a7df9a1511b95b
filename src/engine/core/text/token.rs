//! Finds `torrens-KIND:BASE64URL` tokens (cards, drafts, approvals, invitations) and `ed25519:BASE64` keys in
//! surrounding text.

use zeroize::Zeroizing;

use super::{is_margin, line_at};

const PREFIX: &str = "torrens-";
const KEY_PREFIX: &str = "ed25519:";

/// Bounds the parse attempts per token. The largest token, an operation draft, fills 3,072 lines of 64 columns.
const MAX_LINES: usize = 4096;

/// The text contains no valid token.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NotFound {
    /// The line of the first token that the parser rejected, if any.
    pub line: Option<usize>,
}

/// Returns the first token in normalized `text` that `parse` accepts.
///
/// A token may be wrapped, indented or quoted with `>`. It is extended line by line, up to a blank line, so `parse`
/// must reject a truncated token.
pub fn find<T>(text: &str, mut parse: impl FnMut(&str) -> Option<T>) -> Result<T, NotFound> {
    let mut token = Zeroizing::new(String::with_capacity(text.len()));
    let mut rejected = None;
    for (colon, _) in text.match_indices(':') {
        let kind = text[..colon].trim_end_matches(|c: char| c.is_ascii_lowercase() || c == '-').len();
        let (start, symbols) = match text[..=colon].strip_suffix(KEY_PREFIX) {
            Some(before) => (before.len(), "+/="),
            None if text[kind..].starts_with(PREFIX) => (kind, "-_"),
            None => continue,
        };
        token.clear();
        token.push_str(&text[start..=colon]);
        for piece in pieces(&text[colon + 1..], symbols).take(MAX_LINES) {
            token.push_str(piece);
            if let Some(value) = parse(&token) {
                return Ok(value);
            }
        }
        // The text around a token often mentions keys, which must not be blamed.
        if text[start..].starts_with(PREFIX) {
            rejected.get_or_insert(start);
        }
    }
    Err(NotFound { line: rejected.map(|start| line_at(text, start)) })
}

/// Yields the letters, digits and `symbols` at the start of `text`, and their continuation on each following line.
fn pieces<'a>(text: &'a str, symbols: &'a str) -> impl Iterator<Item = &'a str> {
    let split = move |text: &'a str| {
        let end = text.find(|c: char| !c.is_ascii_alphanumeric() && !symbols.contains(c));
        text.split_at(end.unwrap_or(text.len()))
    };
    let margin = |c: char| c != '\n' && is_margin(c);
    std::iter::successors(Some(split(text)), move |&(_, rest)| {
        let line = rest.trim_start_matches(margin).strip_prefix('\n')?;
        Some(split(line.trim_start_matches(margin))).filter(|(piece, _)| !piece.is_empty())
    })
    .map(|(piece, _)| piece)
}
