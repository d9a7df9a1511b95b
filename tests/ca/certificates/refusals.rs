//! Keys and CSRs that OpenSSL makes are refused for their real cause, and the suggested conversions work.

use std::path::Path;

use torrens::ca::acme::Account;
use torrens::ca::diagnosis::{check_csr, check_csr_for};
use x509_cert::der::{Any, Decode, Encode, Tag};

use super::name;
use crate::support::verifiers::openssl;

const P256: &str = "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out p256";

fn run(dir: &Path, words: &str) -> Vec<u8> {
    openssl(dir, &words.split_whitespace().collect::<Vec<_>>()).stdout
}

#[track_caller]
fn assert_cause<T: std::fmt::Debug>(result: Result<T, String>, cause: &str) -> String {
    let message = result.expect_err(cause);
    assert!(message.contains(cause), "{cause:?} expected: {message}");
    message
}

/// The arguments of the OpenSSL command that a message suggests.
fn remedy(message: &str) -> Option<&str> {
    message.split('`').nth(1)?.strip_prefix("openssl ")
}

#[test]
fn an_unsupported_key_is_named_in_a_csr_and_in_an_account_key_file() {
    let dir = tempfile::tempdir().unwrap();
    let run = |words: &str| run(dir.path(), words);
    let file = |name: &str| Account::check_key_file(&std::fs::read(dir.path().join(name)).unwrap());
    let csr = |key: &str| check_csr(&run(&format!("req -new -subj / -outform DER -key {key}")));
    run(P256);
    for (command, cause) in [
        ("genpkey -algorithm RSA-PSS -pkeyopt rsa_keygen_bits:1024", "restricted to RSA-PSS"),
        ("genrsa -traditional -3", "exponent"),
        ("genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:1024", "this one has 1024"),
        ("genpkey -algorithm ED448", "Ed448"),
        ("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521", "P-521"),
        ("ecparam -genkey -name secp256k1", "secp256k1"),
        ("ec -in p256 -conv_form compressed", "compressed point"),
    ] {
        run(&format!("{command} -out KEY"));
        assert_cause(file("KEY"), cause);
        assert_cause(Account::check_key_file(&run("pkey -in KEY -pubout")), cause);
        if let Some(remedy) = remedy(&assert_cause(csr("KEY"), cause)) {
            run(remedy);
            assert_eq!((csr("NEW"), file("NEW")), (csr("p256"), file("p256")));
        }
    }
    run("ec -in p256 -param_enc explicit -out KEY");
    run(remedy(&assert_cause(csr("KEY"), "explicit curve parameters")).unwrap());
    csr("NEW").unwrap();

    run("genrsa -out rsa");
    for (command, cause) in [
        ("pkey -in p256 -aes256 -passout pass:example", "encrypted"),
        ("rsa -in rsa -traditional -aes256 -passout pass:example", "encrypted"),
        ("pkey -in p256 -outform DER", "DER"),
        ("pkcs12 -export -nocerts -inkey p256 -passout pass:example", "PKCS#12"),
        ("ec -in p256 -no_public", "omits the public key"),
        ("rsa -in rsa -RSAPublicKey_out", "PKCS#1"),
        ("req -x509 -subj /CN=a -key p256", "a certificate"),
    ] {
        run(&format!("{command} -out KEY"));
        if let Some(remedy) = remedy(&assert_cause(file("KEY"), cause)) {
            Account::check_key_file(&run(&format!("{remedy} -passin pass:example"))).expect(command);
        }
    }
    for (text, cause) in [
        (r#"{"body":{},"uri":"https://ca.example/1"}"#, "not its registration"),
        (r#"{"kty":"EC","crv":"P-521"}"#, "P-521"),
        (r#"{"kty":"EC","crv":"P-256","x":"AAAA","y":"AAAA"}"#, "32 bytes"),
        (r#"{"kty":"RSA","n":"AP__","e":"AQAB"}"#, "leading zero"),
        ("-----BEGIN PRIVATE KEY-----\nAAAA\n", "the file ends without"),
    ] {
        assert_cause(Account::check_key_file(text.as_bytes()), cause);
    }
}

#[test]
fn a_csr_is_refused_for_its_signature_format_or_names() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), "genrsa -out rsa");
    let check = |options: &str| {
        let der = run(dir.path(), &format!("req -new -key rsa -subj /CN=a.example -outform DER {options}"));
        check_csr_for(&der, &[name("a.example.")])
    };
    check("-sha512").unwrap();
    for (options, cause) in [
        ("-sigopt rsa_padding_mode:pss", "signed with RSA-PSS"),
        ("-sha1", "signed with SHA-1"),
        ("-sha3-256", "signed with SHA-3"),
        ("-x509", "a certificate, not a CSR"),
        ("-outform PEM", "in PEM where DER"),
        ("-subj /", "lacks a.example"),
        ("-subj /CN=Unknown -addext subjectAltName=DNS:a.example", "common name \"unknown\""),
        ("-addext subjectAltName=DNS:b.example", "also has \"b.example\""),
        ("-addext subjectAltName=IP:192.0.2.1", "IP address"),
    ] {
        assert_cause(check(options), cause);
    }
    assert_cause(check_csr(&run(dir.path(), "pkcs8 -topk8 -nocrypt -in rsa -outform DER")), "a private key");
}

#[test]
fn a_csr_version_is_tolerated_or_named_as_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), P256);
    let standard = run(dir.path(), "req -new -key p256 -sha256 -subj /CN=a.example -outform DER");
    let check = |version: &[u8], is_signed: bool| {
        let mut parts = Vec::<Any>::from_der(&standard).unwrap();
        let mut info: Vec<Any> = parts[0].decode_as().unwrap();
        info[0] = Any::new(Tag::Integer, version).unwrap();
        parts[0] = Any::encode_from(&info).unwrap();
        if is_signed {
            std::fs::write(dir.path().join("info"), info.to_der().unwrap()).unwrap();
            let signature = run(dir.path(), "dgst -sha256 -sign p256 info");
            parts[2] = Any::new(Tag::BitString, [vec![0], signature].concat()).unwrap();
        }
        check_csr_for(&parts.to_der().unwrap(), &[name("a.example.")])
    };
    for version in [0, 1, 2, 3, 127] {
        check(&[version], true).unwrap();
    }
    for version in [&[][..], &[0xff], &[0, 0], &[0, 128], &[1, 0]] {
        assert_cause(check(version, true), "version field");
    }
    assert_cause(check(&[2], false), "signature does not match");
}
