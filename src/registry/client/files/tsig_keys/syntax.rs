//! The ways in which DNS servers write TSIG keys. Errors never quote the text.
//!
//! ```text
//! ALGORITHM:NAME:SECRET                                      dig, knsupdate
//! key "NAME" { algorithm ALGORITHM; secret "SECRET"; };      BIND, ISC dhcpd
//! key: - id: NAME  algorithm: ALGORITHM  secret: SECRET      Knot
//! key: name: NAME  algorithm: ALGORITHM  secret: SECRET      NSD
//! NAME ALGORITHM SECRET                                      pdnsutil list-tsig-keys
//! ```

use std::iter::{self, Peekable};

use zeroize::Zeroizing;

use torrens_zone::access::TsigKey;

/// A line number and a word.
type Word<'a> = (usize, &'a str);

const EXPECTED: &str =
    "invalid TSIG key: expected algorithm:name:secret, or only the `key` statements of BIND, Knot or NSD";

/// Yields each key with its first line.
pub(super) fn keys(text: &str) -> impl Iterator<Item = (usize, Result<TsigKey, String>)> {
    let mut words = words(text).peekable();
    iter::from_fn(move || {
        let (line, first) = words.next()?;
        let key = match first {
            "key" => statement(words.next().map(|it| it.1), None, &mut words),
            "key:" | "-" => {
                words.next_if(|it| it.1 == "-");
                // This is NSD's default.
                statement(None, Some("hmac-sha256"), &mut words)
            }
            _ if first.matches(':').count() >= 2 => TsigKey::parse(first),
            name => match (words.next_if(|it| it.1.starts_with("hmac-")), words.next_if(|it| it.0 == line)) {
                (Some((_, algorithm)), Some((_, secret))) => key(name, algorithm, secret),
                _ => Err(EXPECTED.into()),
            },
        };
        Some((line, key))
    })
}

fn statement<'a>(
    mut name: Option<&'a str>,
    default_algorithm: Option<&'a str>,
    words: &mut Peekable<impl Iterator<Item = Word<'a>>>,
) -> Result<TsigKey, String> {
    let (mut algorithm, mut secret, mut comment) = (None, None, None);
    while let Some((_, setting)) = words.peek() {
        let slot = match *setting {
            "id:" | "name:" => &mut name,
            "algorithm" | "algorithm:" => &mut algorithm,
            "secret" | "secret:" => &mut secret,
            "comment:" => &mut comment,
            _ => break,
        };
        if std::mem::replace(slot, words.nth(1).map(|it| it.1)).is_some() {
            return Err("the key has the same setting twice".into());
        }
    }
    let algorithm = algorithm.or(default_algorithm).ok_or("the key has no algorithm")?;
    key(name.ok_or("the key has no name")?, algorithm, secret.ok_or("the key has no secret")?)
}

fn key(name: &str, algorithm: &str, secret: &str) -> Result<TsigKey, String> {
    let algorithm = algorithm.trim_end_matches('.').to_ascii_lowercase();
    let mut parts = vec!["hmac-", algorithm.trim_start_matches("hmac-"), ":", name, ":"];
    // `dnssec-keygen` wrote long secrets with a space.
    parts.extend(secret.split_whitespace());
    TsigKey::parse(&Zeroizing::new(parts.concat()))
}

/// Yields the words and quoted strings, without comments and punctuation.
fn words(mut rest: &str) -> impl Iterator<Item = Word<'_>> {
    let is_separator = |it: char| it.is_whitespace() || "{};".contains(it);
    let (mut line, mut previous) = (1, "");
    iter::from_fn(move || {
        loop {
            let first = rest.chars().next()?;
            // Base64 can start with two slashes.
            let is_secret = ["secret", "secret:"].contains(&previous) || previous.starts_with("hmac-");
            let (length, word) = if is_separator(first) {
                previous = if ";\n".contains(first) { "" } else { previous };
                (first.len_utf8(), None)
            } else if first == '#' || rest.starts_with("//") && !is_secret {
                (rest.find('\n').unwrap_or(rest.len()), None)
            } else if let Some(end) = rest.strip_prefix("/*").and_then(|comment| comment.find("*/")) {
                (end + "/**/".len(), None)
            } else if let Some((string, _)) = rest.strip_prefix(['"', '\'']).and_then(|it| it.split_once(first)) {
                (string.len() + 2, Some(string))
            } else {
                let end = rest.find(is_separator).unwrap_or(rest.len());
                (end, Some(&rest[..end]))
            };
            line += rest[..length].matches('\n').count();
            rest = &rest[length..];
            if let Some(word) = word {
                previous = word;
                return Some((line, word));
            }
        }
    })
}
