//! Arbitrary bytes as a user-supplied text file. Shared with the `text_file` fuzz target.

use std::path::Path;

use torrens::ca::certificate::{from_pem, to_pem};
use torrens::ca::crl::edition;
use torrens::ca::outside::Chain;
use torrens::client::internal::Proxy;
use torrens::client::internal::keys::{Choice, Fingerprint, Key, KeyRecord, Pin, Purpose, Slot};
use torrens::client::internal::public_key;
use torrens::client::internal::sheet::{Codes, Owners};
use torrens::client::passkey::Passkey;
use torrens::client::report::lines;
use torrens::client::{Cluster, PublicKey, input};
use torrens::config::member::read_card;
use torrens::crypto::digest::Digest;
use torrens::directory::claim::ClaimCode;
use torrens::zone::name::Name;
use torrens::zone::prefix::Prefix;
use torrens_registry::internal::{arrange_chain, client_warnings, crl_entries, unpack_certificates};
use torrens_server::internal::Invitation;
use torrens_server::internal::checks::Proof;

/// The text as the value of `HTTPS_PROXY` and `NO_PROXY`, and as a server's address.
pub fn proxy_settings(text: &str) {
    let parse = |text: &str| Proxy::from_variables(|_| Some(text.to_owned()));
    let Some(proxy) = parse(text) else { return };
    let _ = proxy.applies_to(text);
    if let Ok(address) = proxy.address() {
        assert!(!address.contains('@'));
        assert_eq!(parse(address).unwrap().address(), Ok(address));
    }
}

/// Checks that no reader panics, and that accepted input survives a round trip.
pub fn text_file(bytes: &[u8]) {
    // A CRL file may be in DER.
    let _ = (edition(bytes), crl_entries(bytes));
    outside_chain(unpack_certificates(bytes).into_iter().flatten().map(<[u8]>::to_vec).collect());
    let path = Path::new("input");
    published_keys(path, bytes);
    sheets(bytes);
    let Ok(text) = input::text(path, bytes.to_vec().into()) else { return };
    assert!(!text.contains('\r'));
    proxy_settings(&text);
    let _ = torrens::config::tsig_keys::parse(path, &text);
    if let Some(der) = from_pem(&text, &["CERTIFICATE", "CERTIFICATE REQUEST", "PUBLIC KEY"]) {
        assert_eq!(from_pem(&to_pem(&der), &["CERTIFICATE"]), Some(der));
    }
    let ends = text.split_inclusive("-----END CERTIFICATE-----");
    outside_chain(ends.filter_map(|block| from_pem(block, &["CERTIFICATE"])).collect());
    if let Ok(key) = public_key::parse(&text) {
        assert_eq!(public_key::parse(&public_key::checksummed(&key)), Ok(key));
    }
    if let Some(passkey) = Passkey::parse(&text) {
        assert_eq!(passkey.to_text().trim(), text.trim());
    }
    for line in text.lines() {
        let named = Name::parse(line, None).ok().and_then(|name| Prefix::of_name(&name));
        if let Some(prefix) = line.parse::<Prefix>().ok().or(named) {
            assert_eq!((prefix.to_string().parse(), Prefix::of_title(&prefix.title())), (Ok(prefix), Some(prefix)));
        }
        if let Ok(fingerprint) = line.parse::<Fingerprint>() {
            assert_eq!(fingerprint.to_string().parse(), Ok(fingerprint));
        }
        if let Ok(digits) = input::fingerprint::read(line, 10) {
            assert_eq!(digits.len(), 10);
        }
        if let Ok(pin) = line.parse::<Pin>() {
            assert_eq!(pin.to_string().parse(), Ok(pin));
        }
        if let Some(invitation) = Invitation::parse(line) {
            assert_eq!(*invitation.to_text(), line);
        }
        if let Some(proof) = Proof::parse(line) {
            assert_eq!(Proof::parse(&proof.to_string()), Some(proof));
        }
        if let Some(code) = ClaimCode::parse(line) {
            assert_eq!(*code.to_text(), line.trim());
        }
    }
    if let Ok(cluster) = Cluster::read(&text, path) {
        assert_eq!(Cluster::read(&cluster.to_toml(), path).unwrap().fingerprint(), cluster.fingerprint());
    }
    // The prefix keeps the text from being taken as a file name.
    if let Ok(card) = read_card(&format!("Card: {}", *text)) {
        assert_eq!(read_card(&card.to_string()), Ok(card));
    }
}

fn outside_chain(certificates: Vec<Vec<u8>>) {
    let certificates = arrange_chain(certificates);
    let chain: Vec<&[u8]> = certificates.iter().map(Vec::as_slice).collect();
    assert!(client_warnings(&chain).iter().all(|warning| !warning.cause.contains(char::is_control)));
    if let Ok(read) = Chain::read(&chain) {
        assert_eq!(read.subjects.len(), chain.len());
    }
}

/// Every record that publishes a key must be found again by that key's fingerprints.
fn published_keys(path: &Path, bytes: &[u8]) {
    for purpose in Purpose::ALL {
        let slot = Slot::new(Name::parse("a.example.", None).unwrap(), purpose, None).unwrap();
        if let Ok(Choice { keys, .. }) = Choice::new(path, bytes, &slot) {
            assert!(!keys.is_empty() && keys.iter().all(|key| slot.records(key, 0).is_ok()));
        }
    }
    for key in Key::read(path, bytes).unwrap_or_default() {
        for purpose in Purpose::ALL {
            let slot = Slot::new(Name::parse("a.example.", None).unwrap(), purpose, None).unwrap();
            for (name, rrset) in slot.records(&key, 0).unwrap_or_default() {
                let record = KeyRecord::parse(&lines(&name, &rrset).next().unwrap()).unwrap();
                assert_eq!((&record.slot.name, record.slot.purpose), (&slot.name, purpose));
                assert!(key.fingerprints().contains(&record.fingerprint().unwrap().to_string().parse().unwrap()));
            }
        }
    }
}

/// A claim code can be read back, whichever title it is for and whichever valid file it is added to.
pub fn sheets(bytes: &[u8]) {
    for (owners, file) in [(bytes, &b""[..]), (&b"a.example"[..], bytes)] {
        let Ok(mut codes) = Codes::parse(file.to_vec().into()) else { continue };
        let rows = Owners::parse(owners).rows;
        let keys: Vec<_> =
            rows.iter().map(|row| codes.key_for_offer(row, &PublicKey([0; 32]), Digest::ZERO, Digest::ZERO)).collect();
        let saved = Codes::parse(codes.to_bytes()).unwrap();
        assert!(rows.iter().zip(keys).all(|(row, key)| saved.key_of(&row.title) == Some(key)));
    }
}
