//! Finds the grants that an argument of `--remove` or `--keep` stands for.

use std::collections::BTreeSet;
use std::path::Path;

use super::AccessList;
use crate::cli::support::cluster::public_key;
use crate::cli::support::output::Failure;
use torrens_client::internal::grants::key_record;
use torrens_client::internal::keys::{Fingerprint, Key, SshKey};
use torrens_client::internal::public_key::has_prefix;
use torrens_client::{Client, input};
use torrens_registry::ca::acme::{Account, account};
use torrens_registry::ca::crl::{serial_from_text, serial_of, serial_text};
use torrens_registry::internal::access::Grant;

/// One holder's access.
pub struct Selection {
    pub grants: BTreeSet<Grant>,
    /// The thumbprint, if it is an ACME account with certificates. One that passes challenges has no grant of its own.
    pub accounts: BTreeSet<String>,
}

impl Selection {
    pub fn is_empty(&self) -> bool {
        self.grants.is_empty() && self.accounts.is_empty()
    }

    /// The grants, and the certificates that the account ordered.
    pub(super) fn with_certificates(&self, list: &AccessList) -> BTreeSet<Grant> {
        let ordered =
            list.certificates.iter().filter(|(_, it)| it.line.account.iter().any(|by| self.accounts.contains(by)));
        ordered.map(|(serial, _)| Grant::Certificate(*serial)).chain(self.grants.clone()).collect()
    }
}

/// `argument` is an entry's id, or a key, certificate or account in a form that users have.
pub async fn select(client: &Client, list: &AccessList, argument: &str) -> Result<Selection, Failure> {
    let mut grants = list.access().grants;
    // A file cannot shadow a literal key.
    let mut ids = match Path::new(argument) {
        path if !has_prefix(argument) && path.is_file() => ids_in_file(client, path).await?,
        // Another key may have written this id, with somebody else's fingerprint in it.
        _ if grants.iter().any(|grant| list.entry(grant).id == argument) => [argument.to_owned()].into(),
        _ => ids_in_text(argument),
    };
    ids.extend(public_key(argument).ok().map(|key| key.to_string()));
    // SSHFP records can list a key under either of its fingerprints.
    for key in list.records.iter().filter_map(|(_, record)| key_record(record)?.ssh_key()) {
        let fingerprints = key.fingerprints().map(|it| it.to_string());
        if fingerprints.iter().any(|it| ids.contains(it)) {
            ids.extend(fingerprints);
        }
    }
    grants.retain(|grant| ids.contains(&list.entry(grant).id));
    let accounts = list.certificates.values().filter_map(|it| it.line.account.clone());
    Ok(Selection { grants, accounts: accounts.filter(|account| ids.contains(account)).collect() })
}

fn ids_in_text(text: &str) -> BTreeSet<String> {
    let ssh_key = text.split_whitespace().nth(1).and_then(|base64| SshKey::from_base64(base64).ok());
    let ids = [
        Some(text.to_owned()),
        ssh_key.map(|key| key.fingerprint().to_string()),
        text.parse::<Fingerprint>().ok().map(|it| it.to_string()),
        serial_from_text(text).as_ref().map(serial_text),
        account::thumbprint_of_uri(text),
    ];
    ids.into_iter().flatten().collect()
}

async fn ids_in_file(client: &Client, path: &Path) -> Result<BTreeSet<String>, Failure> {
    let bytes = input::read(path)?;
    let keys = Key::read(path, &bytes).unwrap_or_default();
    let mut ids: BTreeSet<String> = keys.iter().flat_map(Key::fingerprints).map(|it| it.to_string()).collect();
    if let [Key::Tls { certificate: Some(der), .. }] = keys.as_slice() {
        ids.extend(serial_of(der).as_ref().map(serial_text));
    } else if let Ok(account) = Account::check_key_file(&bytes) {
        // Records name an account by its first key. A key that was replaced no longer stands for the account.
        ids.extend(client.acme_account(&account.thumbprint()).await?.body);
    }
    Ok(ids)
}
