//! What users' files and pasted text contain beyond RFC 1035: accepts it, warns about it, or names the remedy.

use super::parse::Dialect;
use super::provider;
use super::token::{Entry, Token};
use crate::limits::{MAX_RDATA, MAX_TOKEN};

/// Bytes of a character-string (RFC 1035 §3.3).
const MAX_STRING: usize = 255;

pub(super) const CUT_TEXT: &str =
    "the semicolon starts a comment, so the text ends there: put the whole value in double quotes";

const INVISIBLE: &str =
    "the line has a no-break space or an invisible character outside quotes: type it again with ordinary spaces";

/// Web pages and terminals leave such characters in copied text.
fn has_invisible(entry: &Entry<'_>) -> bool {
    let is_invisible = |it: char| it.is_control() || it.is_whitespace() || ['\u{200b}', '\u{feff}'].contains(&it);
    let mut words = entry.tokens.iter().filter(|token| !token.quoted);
    words.any(|word| word.text.contains(|it| it != ' ' && is_invisible(it)))
}

/// Checks an entry before it is parsed. Returns a warning or an error.
pub(super) fn check(entry: &Entry<'_>, dialect: Dialect) -> Result<Option<String>, String> {
    if dialect == Dialect::Strict {
        return Ok(None);
    }
    // Other errors quote the word.
    if entry.tokens.iter().any(|token| token.text.len() > MAX_TOKEN) {
        return Err(format!("a value is too long: a record holds at most {MAX_RDATA} bytes"));
    }
    let Some(first) = entry.tokens.first().map(|token| token.text) else { return Ok(None) };
    match dialect {
        // Arguments are read before the title's quota is known.
        Dialect::Typed { .. } if first.eq_ignore_ascii_case("$GENERATE") => {
            Err("$GENERATE is allowed only in zone files: import a file instead".into())
        }
        _ if has_invisible(entry) => Ok(Some(INVISIBLE.into())),
        _ if entry.starts_blank => Ok(None),
        Dialect::Typed { has_several_lines: true } if first == "IN" => {
            Err("the line has no name: write one before IN, or indent the line below a record with that name".into())
        }
        _ if first == "IN" => Ok(Some("IN is taken as the record's name: write the intended name before it".into())),
        _ if first.split('.').next() == Some("\\052") => {
            Ok(Some("\\052 means the digit 4 in a zone file: write * if it is a wildcard, as at Route 53".into()))
        }
        _ => Ok(None),
    }
}

/// Adds a remedy to the error for a record that only its previous DNS host can serve.
pub(super) fn explain(entry: &Entry<'_>, message: String) -> String {
    if has_invisible(entry) {
        return INVISIBLE.into();
    }
    let is_unknown = |word: &str| message.starts_with(&format!("{word:?} is not a record type"));
    match entry.tokens.iter().map(|token| token.text).find(|word| is_unknown(word)) {
        Some(word) if provider::FEATURES.iter().any(|it| it.eq_ignore_ascii_case(word)) => provider::unsupported(word),
        None if message.starts_with("A: ") => format!("{message}; write the server's address, such as 192.0.2.1"),
        _ => message,
    }
}

/// GoDaddy ends the owner names of SRV records with `.@`.
pub(super) fn without_origin_sign<'a>(token: &Token<'a>) -> Token<'a> {
    let relative = token.text.strip_suffix(".@").filter(|rest| !rest.is_empty() && !rest.ends_with(['\\', '.']));
    Token { text: relative.unwrap_or(token.text), ..*token }
}

/// Splits text into character-strings, between characters and escapes. Clients concatenate them (RFC 7208 §3.3).
pub(super) fn split_long_strings<'a>(tokens: &[Token<'a>]) -> Vec<Token<'a>> {
    if tokens.first().is_some_and(|first| first.text == "\\#" && !first.quoted) {
        return tokens.to_vec();
    }
    let mut strings = Vec::with_capacity(tokens.len());
    for token in tokens {
        let (mut start, mut length, mut characters) = (0, 0, token.text.char_indices());
        while let Some((at, mut character)) = characters.next() {
            if character == '\\' {
                character = characters.next().map_or(character, |(_, escaped)| escaped);
                if character.is_ascii_digit() {
                    characters.nth(1);
                }
            }
            if length + character.len_utf8() > MAX_STRING {
                strings.push(Token { text: &token.text[start..at], ..*token });
                (start, length) = (at, 0);
            }
            length += character.len_utf8();
        }
        strings.push(Token { text: &token.text[start..], ..*token });
    }
    strings
}
