//! Signing through an SSH agent, whose key may be in a FIDO security key, a smart card, a TPM or memory.
//!
//! The protocol is draft-ietf-sshm-ssh-agent §3.6. Signature formats are in RFC 5656 §3.1.2, RFC 8709 §6 and, for
//! security keys, OpenSSH's PROTOCOL.u2f. The agent signs an operation's 32-byte digest, which cannot be mistaken for a
//! message that SSH signs.
//!
//! `ssh-agent-client-rs` is not used because it always depends on the `rsa` crate, which `deny.toml` bans.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use super::signer::Signed;
use crate::limits::MAX_AGENT_ANSWER;
use crate::relying::keys::ssh::{self, SshKey};
use torrens_core::crypto::ed25519::{PublicKey, Signature};
use torrens_core::crypto::p256::{Assertion, HardwareKey, Point, normalized};
use torrens_core::internal::PostQuantumKey;

const SIGN_REQUEST: u8 = 13;
const SIGN_RESPONSE: u8 = 14;

const ED25519: &str = "ssh-ed25519";
const P256: &str = "ecdsa-sha2-nistp256";
const SECURITY_KEY: &str = "sk-ecdsa-sha2-nistp256@openssh.com";

/// A supported key wrapped at 64 columns takes about four lines.
const MAX_KEY_LINES: usize = 32;

/// The public half of a key that an agent has. [`Signer`](crate::signer::Signer) also keeps a post-quantum key in it,
/// which needs no agent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AgentKey {
    /// As SSH writes it.
    blob: Vec<u8>,
    kind: Kind,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Kind {
    Ed25519(PublicKey),
    /// `application`: what a security key made it for.
    P256 {
        key: Point,
        application: Option<Vec<u8>>,
    },
    PostQuantum(Arc<PostQuantumKey>),
}

#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error("SSH_AUTH_SOCK is not set: run `eval $(ssh-agent)`, then load your key with `ssh-add`")]
    NoAgent,
    #[error("the SSH agent cannot be reached: {0}")]
    Unreachable(std::io::Error),
    #[error(
        "the SSH agent did not sign: check that `ssh-add -L` lists the key, and touch the security key if you use one"
    )]
    Refused,
    #[error("the SSH agent returned an invalid signature for this key")]
    BadAnswer,
}

impl AgentKey {
    /// Reads a line of an `id_….pub`; none if it is nothing of the kind. An error says what is wrong.
    pub fn parse(text: &str) -> Option<Result<Self, String>> {
        let mut words = text.split_whitespace();
        let kind = words.next()?;
        if !ssh::is_type(kind) {
            return None;
        }
        if ![ED25519, P256, SECURITY_KEY].contains(&kind) {
            // An unknown first word may be a secret, such as an API token.
            let is_known = kind == "ssh-dss" || ssh::check_type(kind.as_bytes()).is_ok();
            let kind = if is_known { kind } else { "in this file" };
            return Some(Err(format!(
                "the key type {kind} is not supported: generate a key with `ssh-keygen -t ed25519`, or on a security key \
                 with `ssh-keygen -t ecdsa-sk`. A post-quantum key is a file from `torrens key generate --post-quantum`"
            )));
        }
        let key = SshKey::from_words(kind, words.take(MAX_KEY_LINES)).ok().and_then(|key| Self::of(&key));
        Some(key.ok_or_else(|| ssh::CORRUPT.to_owned()))
    }

    /// `None` if a key of this type cannot own a title.
    pub(crate) fn of(key: &SshKey) -> Option<Self> {
        let kind = match (key.kind(), &key.fields()[..]) {
            (ED25519, [point]) => Kind::Ed25519(PublicKey((*point).try_into().ok()?)),
            (P256 | SECURITY_KEY, [_, point, rest @ ..]) => {
                Kind::P256 { key: Point::from_sec1(point)?, application: rest.first().map(|it| it.to_vec()) }
            }
            _ => return None,
        };
        Some(Self { blob: key.blob().to_vec(), kind })
    }

    pub(super) fn post_quantum(key: PostQuantumKey) -> Self {
        Self { blob: Vec::new(), kind: Kind::PostQuantum(Arc::new(key)) }
    }

    /// What it is known by.
    pub fn public(&self) -> PublicKey {
        match &self.kind {
            Kind::Ed25519(key) => *key,
            Kind::P256 { key, .. } => key.identity(),
            Kind::PostQuantum(key) => key.public(),
        }
    }

    /// Has the agent sign, which may wait for its user.
    pub fn sign(&self, message: &[u8; 32]) -> Result<Signed, AgentError> {
        if let Kind::PostQuantum(key) = &self.kind {
            let (signature, half) = key.sign(message);
            return Ok((signature, Some(half)));
        }
        let socket = std::env::var_os("SSH_AUTH_SOCK").ok_or(AgentError::NoAgent)?;
        let mut agent = UnixStream::connect(socket).map_err(AgentError::Unreachable)?;
        let request = [&[SIGN_REQUEST], &framed(&self.blob)[..], &framed(message), &[0; 4]].concat();
        agent.write_all(&framed(&request)).map_err(AgentError::Unreachable)?;
        let mut length = [0; 4];
        agent.read_exact(&mut length).map_err(AgentError::Unreachable)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > MAX_AGENT_ANSWER {
            return Err(AgentError::BadAnswer);
        }
        let mut answer = vec![0; length];
        agent.read_exact(&mut answer).map_err(AgentError::Unreachable)?;
        let Some(mut rest) = answer.strip_prefix(&[SIGN_RESPONSE]) else { return Err(AgentError::Refused) };
        let signed = string(&mut rest).and_then(|signature| self.signature(signature, message));
        signed.filter(|signed| self.holds(signed, message)).ok_or(AgentError::BadAnswer)
    }

    fn signature(&self, mut blob: &[u8], message: &[u8; 32]) -> Option<Signed> {
        string(&mut blob)?;
        let mut signature = string(&mut blob)?;
        let (key, application) = match &self.kind {
            Kind::Ed25519(_) => return Some((Signature::from_bytes(signature.try_into().ok()?), None)),
            Kind::P256 { key, application } => (*key, application),
            Kind::PostQuantum(_) => return None,
        };
        let mut both = [0; 64];
        for half in both.chunks_mut(32) {
            // An mpint: as short as it can be, with a zero before a first bit (RFC 4251 §5).
            let number = string(&mut signature)?;
            let number = number.strip_prefix(&[0]).unwrap_or(number);
            half[32_usize.checked_sub(number.len())?..].copy_from_slice(number);
        }
        // Then flags and counter.
        let authenticator = |application: &Vec<u8>| [&Sha256::digest(application)[..], blob].concat();
        let assertion = application
            .as_ref()
            .map(|application| Assertion { authenticator: authenticator(application), client: message.to_vec() });
        Some((normalized(both), Some(HardwareKey { key, assertion })))
    }

    fn holds(&self, (signature, hardware): &Signed, message: &[u8; 32]) -> bool {
        match hardware {
            Some(key) => key.verify(message, signature),
            None => self.public().verify(message, signature),
        }
    }
}

fn string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    ssh::string(rest).ok()
}

fn framed(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat()
}

#[cfg(test)]
mod tests {
    use data_encoding::BASE64;

    use super::*;

    fn line(kind: &str, parts: &[&[u8]]) -> String {
        let blob: Vec<u8> = [kind.as_bytes()].iter().chain(parts).flat_map(|part| framed(part)).collect();
        format!("{kind} {} somebody@somewhere\n", BASE64.encode(&blob))
    }

    #[test]
    fn a_public_key_file_gives_the_key_and_its_type() {
        let sec1 = [&[4][..], &[9; 64]].concat();
        let plain = AgentKey::parse(&line(P256, &[b"nistp256", &sec1])).unwrap().unwrap();
        let token = AgentKey::parse(&line(SECURITY_KEY, &[b"nistp256", &sec1, b"ssh:"])).unwrap().unwrap();
        assert_eq!(plain.public(), Point([9; 64]).identity());
        assert_eq!(token.public(), plain.public());
        let ed25519 = AgentKey::parse(&line(ED25519, &[&[7; 32]])).unwrap().unwrap();
        assert_eq!(ed25519.public(), PublicKey([7; 32]));
    }

    #[test]
    fn an_unsupported_ssh_key_is_distinguished_from_a_key_file() {
        assert_eq!(AgentKey::parse("-----BEGIN PRIVATE KEY-----\nMC4C"), None);
        assert_eq!(AgentKey::parse(""), None);
        let complaint = |text: &str| AgentKey::parse(text).unwrap().unwrap_err();
        assert!(complaint("ssh-rsa AAAA me").contains("ssh-keygen -t ed25519"));
        let whole = line(ED25519, &[&[7; 32]]);
        assert!(complaint(&whole[..whole.len() / 2]).contains("truncated"));
        assert!(complaint(&line(P256, &[b"nistp384", &[4; 65]])).contains("corrupt"));
    }

    #[test]
    fn a_security_key_signs_for_its_application_with_flags_and_counter() {
        use torrens_core::crypto::p256::tests::Token;
        let (token, message) = (Token::new(), [5; 32]);
        let authenticator = [&Sha256::digest("ssh:")[..], &[1, 0, 0, 0, 9]].concat();
        let raw = token.sign(&[&authenticator, &Sha256::digest(message)[..]].concat()).to_bytes();
        let mpint = |half: &[u8]| {
            let half = &half[half.iter().take_while(|byte| **byte == 0).count()..];
            framed(&[if half[0] >= 0x80 { &[0][..] } else { &[] }, half].concat())
        };
        let numbers = [mpint(&raw[..32]), mpint(&raw[32..])].concat();
        let blob = [&framed(SECURITY_KEY.as_bytes())[..], &framed(&numbers), &[1, 0, 0, 0, 9]].concat();
        let kind = Kind::P256 { key: token.key(), application: Some(b"ssh:".to_vec()) };
        let key = AgentKey { blob: Vec::new(), kind };
        assert!(key.holds(&key.signature(&blob, &message).unwrap(), &message));
        assert!(!key.holds(&key.signature(&blob, &message).unwrap(), &[6; 32]));
        for length in 0..blob.len() {
            let cut = key.signature(&blob[..length], &message);
            assert!(cut.is_none_or(|signed| !key.holds(&signed, &message)));
        }
    }
}
