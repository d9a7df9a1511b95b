//! Finds the grants that a key, ACME account or certificate has.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::AccessList;
use crate::internal::grants::key_record;
use crate::internal::keys::{Fingerprint, Key, SshKey};
use crate::internal::public_key;
use crate::owner::Error;
use crate::{Client, input};
use torrens_registry::ca::acme::{Account, account};
use torrens_registry::ca::crl::{serial_from_text, serial_of, serial_text};
use torrens_registry::internal::access::Grant;

/// A key, ACME account, record or certificate, which stands for all its entries in an access list.
#[derive(Clone)]
pub struct Holder {
    text: Option<String>,
    ids: BTreeSet<String>,
}

impl Holder {
    /// From an entry's id, a public key, an SSH key or fingerprint, a serial number or an ACME account's URL.
    pub fn new(text: &str) -> Self {
        Self { text: Some(text.into()), ids: public_key::parse(text).iter().map(ToString::to_string).collect() }
    }

    /// From a file with a key, a certificate or an ACME account's key.
    pub async fn load(client: &Client, path: &Path) -> Result<Self, Error> {
        let mut ids = if path.is_file() { ids_in_file(client, path).await? } else { BTreeSet::new() };
        ids.extend(public_key::load(path).ok().map(|key| key.to_string()));
        Ok(Self { text: None, ids })
    }
}

/// Some holders' access.
#[derive(Default)]
pub struct Selection {
    pub grants: BTreeSet<Grant>,
    /// The thumbprints of ACME accounts with certificates. One that passes challenges has no grant of its own.
    pub accounts: BTreeSet<String>,
    /// The certificates that those accounts ordered.
    ordered: BTreeSet<Grant>,
}

impl Selection {
    pub fn is_empty(&self) -> bool {
        self.grants.is_empty() && self.accounts.is_empty()
    }

    pub fn add(&mut self, other: &Self) {
        self.grants.extend(other.grants.iter().cloned());
        self.accounts.extend(other.accounts.iter().cloned());
        self.ordered.extend(other.ordered.iter().cloned());
    }

    pub(super) fn with_certificates(&self) -> BTreeSet<Grant> {
        &self.grants | &self.ordered
    }
}

/// An access list by id, so that an argument costs only as much as it selects.
#[derive(Default)]
pub struct Selector {
    holders: BTreeMap<String, Selection>,
    /// SSHFP records can list a key under either of its fingerprints.
    other_fingerprints: BTreeMap<String, String>,
}

impl Selector {
    pub fn new(list: &AccessList) -> Self {
        let mut selector = Self::default();
        for grant in list.access().grants {
            selector.holders.entry(list.entry(&grant).id).or_default().grants.insert(grant);
        }
        for (serial, certificate) in &list.certificates {
            let Some(account) = certificate.line.thumbprint() else { continue };
            let holder = selector.holders.entry(account.into()).or_default();
            holder.accounts.insert(account.into());
            holder.ordered.insert(Grant::Certificate(*serial));
        }
        for key in list.records.iter().filter_map(|(_, record)| key_record(record)?.ssh_key()) {
            let [one, other] = key.fingerprints().map(|it| it.to_string());
            selector.other_fingerprints.extend([(one.clone(), other.clone()), (other, one)]);
        }
        selector
    }

    pub fn select(&self, Holder { text, ids }: &Holder) -> Selection {
        let mut ids = ids.clone();
        match text {
            // Another key may have written this id, with somebody else's fingerprint in it.
            Some(text) if self.holders.contains_key(text) => _ = ids.insert(text.clone()),
            Some(text) => ids.extend(ids_in_text(text)),
            None => {}
        }
        let mut selection = Selection::default();
        let others = ids.iter().filter_map(|id| self.other_fingerprints.get(id));
        ids.iter().chain(others).filter_map(|id| self.holders.get(id)).for_each(|holder| selection.add(holder));
        selection
    }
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

async fn ids_in_file(client: &Client, path: &Path) -> Result<BTreeSet<String>, Error> {
    let bytes = input::read(path).map_err(|error| Error::Invalid(error.to_string()))?;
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
