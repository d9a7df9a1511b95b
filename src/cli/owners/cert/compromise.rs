//! Finds out whether a certificate for a TLS key was revoked for keyCompromise.
//!
//! From protocol version 18, the title's list of blocked keys has the answer. Before, only CRLs give the reason, and the
//! cluster forgets a certificate when it expires, so findings are saved in the client's state directory. So are this
//! client's own revocations, which keeps a timer from certifying the key for another title.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use data_encoding::HEXUPPER;
use x509_cert::certificate::Rfc5280;
use x509_cert::crl::{RevokedCert, TbsCertList};
use x509_cert::der::Decode;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::ext::pkix::CrlReason;

use super::blocked::is_blocked;
use crate::cli::support::output::Failure;
use torrens_client::internal::durable;
use torrens_client::{Client, local_time};
use torrens_registry::ca::certificate::{public_key_of, to_be_signed};
use torrens_registry::ca::crl::{Serial, serial_text};
use torrens_registry::directory::rules::WITH_BLOCKED_KEYS;
use torrens_registry::governance::authorities::{AuthoritySet, IssuerStatus};
use torrens_registry::internal::access::KeyDigest;
use torrens_zone::name::Name;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the evidence, as a clause, if a certificate for `key` was revoked for keyCompromise.
///
/// `installed` is a certificate for that key, which the title may no longer list. Fails if a certificate for the key is
/// revoked and no CRL lists it within `wait`.
pub(super) async fn find(
    client: &Client,
    title: &Name,
    key: &[u8],
    installed: Option<Serial>,
    wait: Option<Duration>,
) -> Result<Option<String>, Failure> {
    let digest = KeyDigest::of(key);
    let serial = if let Some(file) = record_of(client, digest).filter(|file| file.exists()) {
        Some(fs::read_to_string(file).unwrap_or_default())
    } else {
        let (version, is_blocked) = tokio::join!(client.active_version(), is_blocked(client, title, digest));
        if version? >= WITH_BLOCKED_KEYS {
            let evidence =
                || format!("the key is blocked for {title}, because a certificate was revoked for keyCompromise");
            return Ok(is_blocked?.then(evidence));
        }
        search(client, title, key, installed, wait).await?.inspect(|serial| remember(client, digest, serial))
    };
    Ok(serial.map(|serial| format!("certificate {serial} has the same key and was revoked for keyCompromise")))
}

async fn search(
    client: &Client,
    title: &Name,
    key: &[u8],
    installed: Option<Serial>,
    wait: Option<Duration>,
) -> Result<Option<String>, Failure> {
    let mut lines = client.certificates(title).await?.body;
    let unlisted = installed.as_ref().map(serial_text).filter(|serial| lines.iter().all(|line| line.serial != *serial));
    lines.retain(|line| line.issued && line.revoked.is_some());
    if lines.is_empty() && unlisted.is_none() {
        return Ok(None);
    }
    let authorities = client.authorities().await?.body;
    // A revoked issuer publishes no CRL, and its certificates must be replaced without one.
    let publishing = [IssuerStatus::Active, IssuerStatus::Starting, IssuerStatus::Superseded];
    lines.retain(|line| publishing.contains(&authorities.issuer_at(line.position).status));
    let mut reasons = published_reasons(client, &authorities).await;
    let mut suspects = BTreeSet::from_iter(unlisted.filter(|serial| reasons.contains_key(serial)));
    for line in lines {
        if reasons.get(&line.serial).is_none_or(|reason| *reason == CrlReason::KeyCompromise)
            && public_key_of(&client.certificate(line.position).await?.body.der).as_deref() == Some(key)
        {
            suspects.insert(line.serial);
        }
    }
    let start = Instant::now();
    loop {
        if let Some(serial) = suspects.iter().find(|serial| reasons.get(*serial) == Some(&CrlReason::KeyCompromise)) {
            return Ok(Some(serial.clone()));
        }
        suspects.retain(|serial| !reasons.contains_key(serial));
        let Some(serial) = suspects.first() else { return Ok(None) };
        if wait.is_none_or(|wait| start.elapsed() >= wait) {
            return Err(Failure::NotConfirmed(format!(
                "certificate {serial} has the same key and is revoked, but no CRL says yet whether the key was \
                 compromised. Try again in a minute, or use a new key"
            )));
        }
        if start.elapsed() < POLL_INTERVAL {
            tracing::warn!("waiting for the CRL that says why certificate {serial} was revoked");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        reasons = published_reasons(client, &authorities).await;
    }
}

/// The entries of the current CRLs by serial number. Empty if the CRLs are unavailable.
async fn published_reasons(client: &Client, authorities: &AuthoritySet) -> BTreeMap<String, CrlReason> {
    let lists = client.revocation_lists(authorities, local_time()).await.unwrap_or_default();
    let entries_of = |list: &[u8]| TbsCertList::<Rfc5280>::from_der(to_be_signed(list)?).ok()?.revoked_certificates;
    let entries = lists.iter().filter_map(|(_, list)| entries_of(list)).flatten();
    entries.map(|entry| (HEXUPPER.encode(entry.serial_number.as_bytes()), reason_of(&entry))).collect()
}

fn reason_of(entry: &RevokedCert) -> CrlReason {
    let extension = entry.crl_entry_extensions.iter().flatten().find(|extension| extension.extn_id == CrlReason::OID);
    extension.and_then(|it| CrlReason::from_der(it.extn_value.as_bytes()).ok()).unwrap_or(CrlReason::Unspecified)
}

fn record_of(client: &Client, key: KeyDigest) -> Option<PathBuf> {
    Some(client.compromised_keys_folder()?.join(key.to_string()))
}

pub(super) fn is_remembered(client: &Client, key: KeyDigest) -> bool {
    record_of(client, key).is_some_and(|file| file.exists())
}

pub(super) fn forget(client: &Client, key: KeyDigest) -> Result<(), Failure> {
    let Some(file) = record_of(client, key).filter(|file| file.exists()) else { return Ok(()) };
    durable::erase(&file).map_err(|error| Failure::Usage(format!("cannot remove {}: {error}", file.display())))
}

pub(super) fn remember(client: &Client, key: KeyDigest, serial: &str) {
    let saved = record_of(client, key).ok_or_else(|| "there is no state directory".to_owned()).and_then(|file| {
        durable::create_dir_all(durable::parent(&file), 0o777)
            .and_then(|()| durable::replace(&file, serial.as_bytes(), 0o666))
            .map_err(|error| format!("{}: {error}", file.display()))
    });
    if let Err(why) = saved {
        tracing::warn!("cannot record on this machine that the key of certificate {serial} is compromised: {why}");
    }
}
