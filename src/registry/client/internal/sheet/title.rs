//! Titles in cells.

use crate::limits::MAX_SHEET_TITLE;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, parse_title};

pub(super) fn parse(text: &str) -> Result<Name, String> {
    if text.contains(char::REPLACEMENT_CHARACTER) {
        return Err("the title is not in UTF-8: save the file as CSV in UTF-8".into());
    }
    let may_be_secret = text.contains(':') && !text.contains("::") && text.matches(':').count() < 7;
    if text.is_empty() || text.len() > MAX_SHEET_TITLE || text.contains(char::is_whitespace) || may_be_secret {
        return Err("expected a name or a prefix in the title's column".into());
    }
    parse_title(text).map_err(|cause| format!("the title is invalid: {cause}"))
}

/// Tells a title from a word, a date or an email address, which are valid domain names too.
pub(super) fn is_likely(text: &str) -> bool {
    let is_domain = text.trim_end_matches('.').contains('.') && text.contains(char::is_alphabetic);
    (is_domain || Prefix::is_meant_by(text)) && !text.contains('@') && parse(text).is_ok()
}

/// A spelling of `title` that needs no quotes and is no formula, whichever separator a spreadsheet assumes.
///
/// That is `written` if possible. Otherwise it has `\DDD` escapes, which every command accepts.
pub(super) fn inert(written: &str, title: &Name) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_/".contains(c);
    // Without a word after a dot, a name could be converted like `1.5`, `1e5`, `mar-1` or `true`.
    let is_domain = written.split('.').skip(1).any(|label| label.starts_with(char::is_alphabetic));
    let is_text = is_domain && !written.starts_with('-') && written.chars().all(|c| c == '.' || is_plain(c));
    if is_text || Prefix::is_meant_by(written) {
        return written.to_owned();
    } else if title.is_root() {
        return title.to_string();
    }
    let mut text = String::new();
    for label in title.labels() {
        for &byte in label {
            let is_safe_here = !text.is_empty() || byte.is_ascii_alphabetic();
            if byte.is_ascii() && is_plain(byte.into()) && is_safe_here {
                text.push(byte.into());
            } else {
                text += &format!("\\{byte:03}");
            }
        }
        text.push('.');
    }
    text
}
