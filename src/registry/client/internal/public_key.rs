//! Owners' public keys in the forms that users type, paste or pass as files.
//!
//! The checksummed form is `torrens-key:` and, in base64url, the key followed by the first four bytes of its SHA-256.

use std::path::Path;

use data_encoding::BASE64URL_NOPAD;
use sha2::{Digest as _, Sha256};
use x509_cert::der::Decode;
use x509_cert::spki::SubjectPublicKeyInfoRef;

use crate::input::{self, InputError};
use crate::signing::signer::Signer;
use crate::signing::ssh_agent::AgentKey;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::text::{layout, normalize, pem, secret, token};
use torrens_registry::ca::public_key::ED25519;
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::internal::post_quantum::is_owner_key;

pub(crate) const PREFIX: &str = "torrens-key:";
const PLAIN_PREFIX: &str = "ed25519:";
/// Characters of the checksummed form, which is the longer one.
const MAX_TOKEN: usize = PREFIX.len() + 48;
const PEM_LABEL: &str = "PUBLIC KEY";
const EXPECTED: &str = "expected torrens-key:… or ed25519:… from `torrens key show`, or an SSH public key";

/// The form of a key in which typing errors are detected.
pub fn checksummed(key: &PublicKey) -> String {
    format!("{PREFIX}{}", BASE64URL_NOPAD.encode(&[&key.0[..], &Sha256::digest(key.0)[..4]].concat()))
}

/// Whether `text` starts like a public key, rather than like a file name or a domain name.
pub fn has_prefix(text: &str) -> bool {
    let text = text.trim_matches(is_punctuation);
    text.starts_with(PREFIX)
        || text.starts_with(PLAIN_PREFIX)
        || text.contains(char::is_whitespace) && AgentKey::parse(text).is_some()
}

/// Whether a word of `text` starts like a key in checksummed or plain form.
pub fn is_mentioned(text: &str) -> bool {
    tokens(text).next().is_some()
}

/// Parses a key in checksummed, plain or SSH form. It may be part of a message that has no other key.
///
/// Errors never repeat the text, which may be a secret.
pub fn parse(text: &str) -> Result<PublicKey, String> {
    let text = normalize(text);
    let text = text.trim_matches(is_punctuation);
    let ssh = |text: &str| Some(AgentKey::parse(text)?.map(|key| key.public()));
    // The first key decides, so that another one cannot stand in for a damaged key.
    let key = ssh(text).or_else(|| tokens(text).next()).ok_or(EXPECTED)??;
    let words = std::iter::successors(Some(text), |rest| Some(rest.split_once(char::is_whitespace)?.1.trim_start()));
    if words.filter_map(ssh).chain(tokens(text)).flatten().any(|other| other != key) {
        return Err("there are several public keys: pass only one".into());
    }
    usable(key)
}

/// Reads a file with a key that [`parse`] accepts, a public key in PEM, or anything that can sign.
pub fn load(path: &Path) -> Result<PublicKey, InputError> {
    let text = input::read_text(path)?;
    let trimmed = layout::trim_document(&text);
    let key = match pem::blocks(&text).filter(|block| block.label() == PEM_LABEL).count() {
        0 if has_prefix(&trimmed) => parse(&trimmed),
        0 => match Signer::from_text(path, &text) {
            // Plans and drafts mention keys in plain form, so only the checksummed form marks a message with a key.
            Err(_) if text.contains(PREFIX) && !secret::is_recognized(&text) => parse(&trimmed),
            // The signer's error would ask for a private key.
            Err(_) if !secret::is_recognized(&text) => Err(format!("no key in this file: {EXPECTED}")),
            signer => return Ok(signer?.public()),
        },
        1 => from_pem(&text),
        _ => Err("there are several public keys: pass only one".into()),
    };
    let line = text.lines().position(|line| line.contains(PEM_LABEL) || has_prefix(line)).unwrap_or(0) + 1;
    key.map_err(|cause| InputError::new(path, Some(line), cause))
}

/// What a message can put around a key.
fn is_punctuation(character: char) -> bool {
    character.is_whitespace() || "<>()[]`'\"*,.;“”‘’«»\u{200b}".contains(character)
}

/// Reads each word that starts like a key in checksummed or plain form.
fn tokens(text: &str) -> impl Iterator<Item = Result<PublicKey, String>> {
    let words = text.match_indices(is_punctuation).map(|(at, separator)| at + separator.len());
    let is_key = |at: &usize| [PREFIX, PLAIN_PREFIX].iter().any(|prefix| text[*at..].starts_with(prefix));
    let starts = [0].into_iter().chain(words).filter(is_key);
    starts.clone().zip(starts.skip(1).chain([text.len()])).map(|(start, end)| {
        token::find(&text[start..end], from_token).map_err(|_| match text[start..].starts_with(PREFIX) {
            true => "the checksum does not match: the key is mistyped or incomplete".into(),
            false => "expected ed25519:BASE64 from `torrens key show`: the key is mistyped or incomplete".into(),
        })
    })
}

fn from_token(token: &str) -> Option<PublicKey> {
    if token.len() > MAX_TOKEN {
        return None;
    }
    let Some(encoded) = token.strip_prefix(PREFIX) else {
        // Half of all typing errors turn a post-quantum key into a curve key.
        return PublicKey::parse(token).filter(|key| key.is_post_quantum() || !token.starts_with("ed25519:PQv1"));
    };
    let bytes = BASE64URL_NOPAD.decode(encoded.as_bytes()).ok()?;
    bytes.first_chunk().copied().map(PublicKey).filter(|key| checksummed(key) == token)
}

fn from_pem(text: &str) -> Result<PublicKey, String> {
    let der = pem::decode(text, &[PEM_LABEL]).map_err(|error| error.cause)?;
    let info = SubjectPublicKeyInfoRef::from_der(&der).ok().filter(|info| info.algorithm.oid == ED25519);
    let key = info.and_then(|info| <[u8; 32]>::try_from(info.subject_public_key.as_bytes()?).ok());
    usable(PublicKey(key.ok_or("not an Ed25519 public key")?))
}

fn usable(key: PublicKey) -> Result<PublicKey, String> {
    if is_owner_key(&key, NEWEST) {
        Ok(key)
    } else {
        Err("nobody can sign with this key: it is mistyped or corrupt".into())
    }
}
