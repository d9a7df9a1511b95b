//! The last look before a root signs, as [`crate::ca::lint`] is for what servers get: bytes are parsed again, and fixed
//! values written here as DER.

use sha2::{Digest as _, Sha256};
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::{Decode, Encode};
use x509_cert::{Certificate, TbsCertificate};

use crate::ca::authority::{Authority, rsa_key_bytes};
use crate::ca::lint::{
    AUTHORITY_KEY_IDENTIFIER, BASIC_CONSTRAINTS, EXTENDED_KEY_USAGE, KEY_USAGE, SUBJECT_KEY_IDENTIFIER,
    extended_key_usage, has_extensions, key_named, read_issued,
};
use crate::ca::public_key::{KeyType, check_public_key};
use crate::limits::RSA_AUTHORITY_BYTES;

/// BasicConstraints { cA TRUE, pathLenConstraint 0 }.
const NO_AUTHORITY_BENEATH: [u8; 8] = [0x30, 6, 1, 1, 0xff, 2, 1, 0];
/// KeyUsage { keyCertSign, cRLSign }.
const CERTIFICATES_AND_LISTS: [u8; 4] = [3, 2, 1, 6];
const NAME_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.30");

/// What `tbs` says, if it is the certificate of an authority beneath `root` that may certify the same names, and no
/// further authority. If not, why.
pub fn lint(tbs: &[u8], root: &Authority) -> Result<TbsCertificate, &'static str> {
    if root.path_length() != 1 {
        return Err("was issued by a CA whose path length constraint does not allow one subordinate CA");
    }
    let parsed = read_issued(tbs, root)?;
    let [first, last] =
        [parsed.validity().not_before, parsed.validity().not_after].map(|time| time.to_unix_duration().as_secs());
    if first < root.validity().not_before() || last <= first || last > root.validity().not_after() {
        return Err("has a validity period outside that of the root");
    }
    let key_bits = parsed.subject_public_key_info().subject_public_key.raw_bytes();
    let subject_key = [&[4, 20], &Sha256::digest(key_bits)[..20]].concat();
    let constraints = constraints(root).ok_or("was issued by a CA without name constraints")?;
    let extensions: [(ObjectIdentifier, bool, &[u8]); 6] = [
        (BASIC_CONSTRAINTS, true, &NO_AUTHORITY_BENEATH),
        (KEY_USAGE, true, &CERTIFICATES_AND_LISTS),
        (EXTENDED_KEY_USAGE, false, extended_key_usage(root.uses())),
        (SUBJECT_KEY_IDENTIFIER, false, &subject_key),
        (AUTHORITY_KEY_IDENTIFIER, false, &key_named(root)),
        (NAME_CONSTRAINTS, true, &constraints),
    ];
    if !has_extensions(&parsed, extensions) {
        return Err("has extensions that do not match the profile");
    }
    // The dearest last.
    let key = parsed.subject_public_key_info().to_der().unwrap_or_default();
    let is_other = rsa_key_bytes(&key) == Some(RSA_AUTHORITY_BYTES) && key != root.public_key();
    if is_other && check_public_key(&key).is_ok_and(|key| key.key_type() == KeyType::Rsa) {
        Ok(parsed)
    } else {
        Err("must have a 2048-bit RSA key that differs from the root's")
    }
}

/// The root's own, to the byte.
fn constraints(root: &Authority) -> Option<Vec<u8>> {
    let certificate = Certificate::from_der(root.certificate()).ok()?;
    let extensions = certificate.tbs_certificate().extensions()?;
    let found = extensions.iter().find(|extension| extension.extn_id == NAME_CONSTRAINTS)?;
    Some(found.extn_value.as_bytes().to_vec())
}
