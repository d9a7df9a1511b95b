//! Key files: an Ed25519 private key as PKCS#8 in PEM, as `openssl genpkey -algorithm ed25519` writes it (RFC 8410 §7,
//! RFC 5958, RFC 7468 §10), or as BIND's tools have it ([`bind`]).
//!
//! A post-quantum key has a PEM label of its own, around its 32-byte secret.
//!
//! Read: version 1, and version 2 with a public key that fits. Written: version 1, mode 0600, never over a file.

pub mod bind;
pub(crate) mod locked;

use std::fs::{File, Metadata, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use pkcs8::PrivateKeyInfoRef;
use pkcs8::der::Decode;
use pkcs8::der::asn1::OctetStringRef;
use zeroize::Zeroizing;

use crate::input::{self, InputError};
use crate::internal::public_key;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::{OwnerKey, PostQuantumKey};
use torrens_core::text::pem;
use torrens_link::internal::durable;
use torrens_registry::ca::public_key::ED25519;

const LABEL: &str = "PRIVATE KEY";
const POST_QUANTUM_LABEL: &str = "TORRENS POST QUANTUM PRIVATE KEY";

/// Loads an Ed25519 key. [`Signer::load`](crate::signer::Signer::load) also loads post-quantum keys.
pub fn load(path: &Path) -> Result<SecretKey, InputError> {
    let OwnerKey::Ed25519(key) = load_any(path)? else {
        let cause =
            "this is a post-quantum key, but only an Ed25519 key works here: create one with `torrens key generate`";
        return Err(InputError::new(path, None, cause));
    };
    Ok(key)
}

/// Unstable: loads a key of either kind.
#[doc(hidden)]
pub fn load_any(path: &Path) -> Result<OwnerKey, InputError> {
    from_text(path, &input::read_text(path)?)
}

/// Parses text already read from `path`, which may be a pipe.
pub(crate) fn from_text(path: &Path, text: &str) -> Result<OwnerKey, InputError> {
    let key = if text.contains(locked::KeyLabels::of(text).locked) {
        locked::open(path, text)
    } else if pem::blocks(text).any(|block| block.label() == POST_QUANTUM_LABEL) {
        parse_post_quantum(text).map(OwnerKey::PostQuantum)
    } else {
        parse(text).map(OwnerKey::Ed25519)
    };
    let key = key.map_err(|(line, what)| InputError::new(path, line, what))?;
    if let Ok(metadata) = std::fs::metadata(path)
        && is_exposed(&metadata)
    {
        tracing::warn!("{}: this key file is accessible to other users; run `chmod 600` on it", path.display());
    }
    Ok(key)
}

/// systemd credentials and Kubernetes Secrets belong to root and have mode 0440, which the service cannot change.
fn is_exposed(metadata: &Metadata) -> bool {
    let mode = metadata.permissions().mode() & 0o777;
    mode & 0o077 != 0 && (metadata.uid(), mode) != (0, 0o440)
}

/// Writes a new key file. An existing file is left as it is.
pub fn create(path: &Path, key: &SecretKey) -> Result<(), InputError> {
    write_new(path, &to_pem(key), 0o600)
}

/// Unstable: like [`create`], for a key of either kind.
#[doc(hidden)]
pub fn create_any(path: &Path, key: &OwnerKey) -> Result<(), InputError> {
    match key {
        OwnerKey::Ed25519(key) => create(path, key),
        OwnerKey::PostQuantum(key) => create_post_quantum(path, key),
    }
}

pub(crate) fn create_post_quantum(path: &Path, key: &PostQuantumKey) -> Result<(), InputError> {
    write_new(path, &pem::encode(POST_QUANTUM_LABEL, key.secret()), 0o600)
}

/// Opens a new file that nobody else can read.
pub fn create_new(path: &Path) -> Result<File, InputError> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(|error| not_created(path, &error))
}

fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), InputError> {
    durable::create(path, text.as_bytes(), mode).map_err(|error| not_created(path, &error))
}

fn not_created(path: &Path, error: &std::io::Error) -> InputError {
    let what = match error.kind() {
        ErrorKind::AlreadyExists => "already exists; a key file is never overwritten".to_owned(),
        _ => format!("cannot be written: {error}"),
    };
    InputError::new(path, None, what)
}

pub fn to_pem(key: &SecretKey) -> Zeroizing<String> {
    pem::encode(LABEL, &key.to_pkcs8())
}

type Complaint = (Option<usize>, String);

fn parse(text: &str) -> Result<SecretKey, Complaint> {
    if bind::is_meant(text) {
        return bind::parse(text);
    }
    let block = pem::find(text, &[LABEL]).map_err(|error| {
        if ["ed25519:", public_key::PREFIX].iter().any(|prefix| text.trim_start().starts_with(prefix)) {
            return (None, "contains a public key, which cannot sign: use the private key file".to_owned());
        }
        let advice = pem::blocks(text).find_map(|other| Some((advice(other.label())?.to_owned(), other.line())));
        let (cause, line) = advice.unwrap_or((error.cause, error.line));
        (Some(line), cause)
    })?;
    let der = block.decode().map_err(|error| (Some(error.line), error.cause))?;
    decode(&der).map_err(|cause| (Some(block.data_line()), cause))
}

fn parse_post_quantum(text: &str) -> Result<PostQuantumKey, Complaint> {
    // Looking for both labels refuses a file with a key of each kind.
    let block = pem::find(text, &[POST_QUANTUM_LABEL, LABEL]).map_err(|error| (Some(error.line), error.cause))?;
    let secret = block.decode().map_err(|error| (Some(error.line), error.cause))?;
    decode_post_quantum(&secret).map_err(|cause| (Some(block.data_line()), cause))
}

fn decode_post_quantum(secret: &[u8]) -> Result<PostQuantumKey, String> {
    let secret = secret.try_into().map_err(|_| "the key is damaged: it does not have 32 bytes")?;
    Ok(PostQuantumKey::from_secret(secret))
}

const NOT_ED25519: &str =
    "not an Ed25519 key: create one with `torrens key generate` or `openssl genpkey -algorithm ed25519`";

/// Explains what to do with a key that has another PEM label.
fn advice(label: &str) -> Option<&'static str> {
    Some(match label {
        "ENCRYPTED PRIVATE KEY" => "the key is encrypted: decrypt it with `openssl pkey -in FILE -out PLAIN`",
        "PUBLIC KEY" => "this is a public key; signing requires the private key",
        "OPENSSH PRIVATE KEY" => "this is an OpenSSH key: load it with `ssh-add` and pass its .pub file instead",
        "RSA PRIVATE KEY" | "EC PRIVATE KEY" => NOT_ED25519,
        _ => return None,
    })
}

/// Unstable: parses a key in PKCS#8.
#[doc(hidden)]
pub fn decode(der: &[u8]) -> Result<SecretKey, String> {
    const DAMAGED: &str = "the key is damaged: it is not valid PKCS#8";
    let info = PrivateKeyInfoRef::from_der(der).map_err(|_| DAMAGED)?;
    if info.algorithm.oid != ED25519 || info.algorithm.parameters.is_some() {
        return Err(NOT_ED25519.to_owned());
    }
    let seed = <&OctetStringRef>::from_der(info.private_key.as_bytes()).map_err(|_| DAMAGED)?;
    let key = SecretKey::from_seed(seed.as_bytes().try_into().map_err(|_| DAMAGED)?);
    if info.public_key.is_some_and(|public| public.as_bytes() != Some(&key.public().0[..])) {
        return Err("the public key in the file does not match the private key".to_owned());
    }
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// PrivateKeyInfo with version 1 and a public key after it (`[1]`, 33 bytes: no unused bits, then the key).
    const VERSION_2: &[u8] = &[0x30, 0x51, 2, 1, 1, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
    const VERSION_2_PUBLIC: &[u8] = &[0x81, 0x21, 0];

    /// RFC 8410 §10.3.
    const RFC_8410: &str = "-----BEGIN PRIVATE KEY-----\n\
        MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n\
        -----END PRIVATE KEY-----\n";

    fn complaint(text: &str) -> Complaint {
        parse(text).expect_err("should be refused")
    }

    #[test]
    fn the_key_of_rfc_8410_section_10_3_is_read_and_written_back() {
        let key = parse(RFC_8410).unwrap();
        let public = data_encoding::BASE64.encode(&key.public().0);
        assert_eq!(public, "Gb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=");
        assert_eq!(to_pem(&key).as_str(), RFC_8410);
    }

    #[test]
    fn a_version_2_key_must_hold_its_own_public_key() {
        let key = SecretKey::from_seed(&[7; 32]);
        let pem = |public: &[u8]| {
            let der = [VERSION_2, &*key.seed(), VERSION_2_PUBLIC, public].concat();
            pem::encode(LABEL, &der)
        };
        assert_eq!(parse(&pem(&key.public().0)).unwrap().public(), key.public());
        assert!(complaint(&pem(&[1; 32])).1.contains("does not match"));
    }

    #[test]
    fn an_invalid_key_file_is_reported_with_its_line() {
        assert_eq!(complaint("hello\n").0, Some(1));
        assert_eq!(complaint(&RFC_8410.replace("MC4C", "MC*C")).0, Some(2));
        assert_eq!(complaint(&RFC_8410.replace("MC4C", "MC4D")).0, Some(2));
        assert_eq!(complaint(RFC_8410.split_inclusive("VhC\n").next().unwrap()).0, Some(2));
        let (line, what) = complaint("note\n-----BEGIN ENCRYPTED PRIVATE KEY-----\n");
        assert_eq!(line, Some(2));
        assert!(what.contains("encrypted"), "{what}");
    }

    #[test]
    fn a_key_file_is_private_and_never_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("alice.key");
        let key = SecretKey::from_seed(&[7; 32]);
        create(&path, &key).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let again = create(&path, &SecretKey::from_seed(&[8; 32])).unwrap_err();
        assert!(again.to_string().contains("never overwritten"), "{again}");
        assert_eq!(load(&path).unwrap().public(), key.public());
    }
}
