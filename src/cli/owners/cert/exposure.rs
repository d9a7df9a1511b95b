//! Finds the certificates and TLSA records of a compromised key.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use indicatif::ProgressBar;
use serde::Serialize;

use crate::cli::support::access::{AccessList, Entry, Kind};
use crate::cli::support::output::Failure;
use crate::limits::WATCH_CONCURRENCY;
use torrens_client::Client;
use torrens_client::internal::keys::{Key, Purpose};
use torrens_registry::ca::certificate::public_key_of;
use torrens_registry::ca::crl::Serial;
use torrens_registry::directory::rules::WITH_BLOCKED_KEYS;
use torrens_registry::internal::access::{Grant, KeyDigest};

#[derive(Serialize)]
pub(super) struct Exposure {
    #[serde(skip)]
    pub digest: KeyDigest,
    key: String,
    /// Whether replicas refuse to certify the key after the revocation.
    pub blocked: bool,
    /// The title's other certificates for the key that were valid before the revocation.
    pub certificates: Vec<Entry>,
    tlsa_records: Vec<Entry>,
}

impl Exposure {
    /// Returns `None` if the cluster does not have the certificate.
    pub async fn find(client: &Client, list: &AccessList, serial: &Serial) -> Result<Option<Self>, Failure> {
        let Some(line) = client.find_certificate(&list.title.name, serial).await?.filter(|line| line.issued) else {
            return Ok(None);
        };
        let der = client.certificate(line.position).await?.body.der;
        let Some(public_key) = public_key_of(&der) else { return Ok(None) };
        let (mut ders, mut siblings) = (vec![der], Vec::new());
        let others: Vec<_> =
            list.certificates.iter().filter(|(it, listed)| *it != serial && listed.line.issued).collect();
        let progress = ProgressBar::new(others.len() as u64);
        for batch in others.chunks(WATCH_CONCURRENCY) {
            let reads: Vec<_> = batch.iter().map(|(_, listed)| client.certificate(listed.line.position)).collect();
            for (answer, (serial, _)) in try_join_all(reads).await?.into_iter().zip(batch) {
                if public_key_of(&answer.body.der).as_ref() == Some(&public_key) {
                    siblings.push(Grant::Certificate(**serial));
                    ders.push(answer.body.der);
                }
            }
            progress.inc(batch.len() as u64);
        }
        progress.finish_and_clear();

        let fingerprints = |der| Key::Tls { public_key: public_key.clone(), certificate: Some(der) }.fingerprints();
        let ids: BTreeSet<String> = ders.into_iter().flat_map(fingerprints).map(|it| it.to_string()).collect();
        let mut tlsa_records = list.entries(&list.access().grants);
        tlsa_records.retain(|entry| entry.kind == Kind::PublishedKey(Purpose::Tls) && ids.contains(&entry.id));
        let (digest, certificates) = (KeyDigest::of(&public_key), list.entries(&siblings));
        Ok(Some(Self {
            digest,
            key: digest.to_string(),
            blocked: list.version >= WITH_BLOCKED_KEYS,
            certificates,
            tlsa_records,
        }))
    }

    /// `arguments` are the title and the options for a follow-up command.
    pub fn text(&self, arguments: &str) -> String {
        let mut text = match self.blocked {
            true => format!("The revocation blocks the key {} for this name. Replace the key.\n", self.key),
            false => format!(
                "The cluster does not block the key {}. Replace it, and revoke its other certificates.\n",
                self.key
            ),
        };
        text.extend(self.certificates.iter().filter(|_| !self.blocked).map(|entry| entry.text("")));
        if !self.tlsa_records.is_empty() {
            text += "DANE clients ignore revocation, and these TLSA records still publish the key:\n";
            text.extend(self.tlsa_records.iter().map(|entry| entry.text("")));
            let ids: BTreeSet<String> =
                self.tlsa_records.iter().map(|it| format!(" --fingerprint {}", it.id)).collect();
            let ids = String::from_iter(ids);
            text += &format!("Publish the new key, then run:\n  torrens key withdraw {arguments} --subdomains{ids}\n");
        }
        text
    }
}
