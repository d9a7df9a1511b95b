//! Arbitrary bytes as a user-supplied text file. Shared with the `text_file` fuzz target.

use std::path::Path;

use torrens::ca::certificate::{from_pem, to_pem};
use torrens::client::{Cluster, input};
use torrens::config::member::read_card;

/// Checks that no reader panics, and that accepted input survives a round trip.
pub fn text_file(bytes: &[u8]) {
    let path = Path::new("input");
    let Ok(text) = input::text(path, bytes.to_vec().into()) else { return };
    assert!(!text.contains('\r'));
    if let Some(der) = from_pem(&text, &["CERTIFICATE", "CERTIFICATE REQUEST", "PUBLIC KEY"]) {
        assert_eq!(from_pem(&to_pem(&der), &["CERTIFICATE"]), Some(der));
    }
    if let Ok(cluster) = Cluster::read(&text, path) {
        assert_eq!(Cluster::read(&cluster.to_toml(), path).unwrap().fingerprint(), cluster.fingerprint());
    }
    // The prefix keeps the text from being taken as a file name.
    if let Ok(card) = read_card(&format!("Card: {}", *text)) {
        assert_eq!(read_card(&card.to_string()), Ok(card));
    }
}
