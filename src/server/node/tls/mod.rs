//! The certificates that a replica presents for HTTPS, DoT, DoH and DoQ.
//!
//! If `replica.toml` names a certificate and a key, the replica uses only those. Otherwise it orders certificates from
//! the cluster's CA ([`renewal`]), one for each title that contains some of its names. It needs the owner's consent
//! like any other ACME client ([`hosts`]). A testbed's replicas also have a certificate for [`localhost`].

pub mod localhost;
mod renewal;
pub mod testbed;
mod x509;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::sign::CertifiedKey;

use super::ceremony::zone_file_stem;
use crate::config::ReplicaFile;
use torrens_ceremony::hosts::{self, Ineligible};
use torrens_client::Cluster;
use torrens_core::time::Timestamp;
use torrens_dns::certificates::{CertificateFiles, Certificates, Named};
use torrens_dns::tls::provider;
use torrens_machine::genesis::Genesis;
use torrens_registry::ca::certificate::subject;
use torrens_registry::ca::crl::{Serial, serial_of};
use torrens_registry::ca::lifetime::Lifetime;
use torrens_registry::directory::primary::ZoneSource;
use torrens_zone::name::Name;

/// The subdirectory of a replica's directory with the certificates that it ordered.
pub(super) const DIRECTORY: &str = "tls";

pub(super) struct Tls {
    pub certificates: Arc<Certificates>,
    /// Whether `replica.toml` asks for TLS, so that a missing certificate is a fault.
    required: bool,
    localhost: Option<Credential>,
    /// Why some of the replica's names can never be certified.
    ineligible: Vec<String>,
    slots: Mutex<Vec<Slot>>,
}

/// The replica's names in one title, and their certificate.
#[derive(Clone)]
struct Slot {
    names: Vec<Name>,
    path: PathBuf,
    credential: Option<Credential>,
    /// Whether the owner has authorized the replica for any of the names.
    authorized: bool,
    problem: Option<String>,
}

/// The TLS part of the health report.
pub(super) struct Status {
    /// Whether the replica should have a certificate.
    pub configured: bool,
    /// The certificate that expires first.
    pub certificate: Option<Lifetime>,
    pub problem: Option<String>,
}

/// A certificate chain with its private key.
#[derive(Clone)]
struct Credential {
    key: Arc<CertifiedKey>,
    names: Vec<Name>,
    serial: Option<Serial>,
    lifetime: Lifetime,
}

impl Credential {
    fn new(key: CertifiedKey) -> anyhow::Result<Self> {
        let leaf = key.end_entity_cert()?;
        let lifetime = Lifetime::of_certificate(leaf).ok_or_else(|| anyhow::anyhow!("malformed certificate"))?;
        let (names, serial) = (subject(leaf).map(|(names, _)| names).unwrap_or_default(), serial_of(leaf));
        Ok(Self { key: Arc::new(key), names, serial, lifetime })
    }

    /// Reads a PEM file with a key and a chain. A file that is missing or unusable will be replaced.
    fn load(path: &Path) -> Option<Self> {
        if path.try_exists().is_ok_and(|exists| !exists) {
            return None;
        }
        let key = CertificateFiles { chain: path.into(), key: path.into() }.load(&provider());
        let loaded = key.map_err(anyhow::Error::from).and_then(Self::new);
        loaded.inspect_err(|error| tracing::warn!(%error, "ignoring a stored TLS certificate")).ok()
    }

    fn issuer(&self) -> Option<&[u8]> {
        self.key.cert.get(1).map(|certificate| &certificate[..])
    }

    /// Whether at most a third of the lifetime remains.
    fn is_due(&self, now: Timestamp) -> bool {
        let Lifetime { not_before, not_after } = self.lifetime;
        not_after.0.saturating_sub(now.0) <= not_after.0.saturating_sub(not_before.0) / 3
    }
}

impl Tls {
    /// Loads the configured or stored certificates. [`Self::renew`] obtains the missing ones later.
    pub fn load(home: &Path, file: &ReplicaFile, genesis: &Genesis, cluster: Option<&Cluster>) -> Self {
        if let Some(configured) = &file.config.dns_encrypted {
            if file.tls_names.is_some() {
                tracing::info!("ignoring `tls_names`, because replica.toml sets `certificate` and `key`");
            }
            let files = CertificateFiles { chain: configured.certificate.clone(), key: configured.key.clone() };
            let certificates = Arc::new(Certificates::new(files, provider()));
            let slots = Mutex::default();
            return Self { certificates, required: true, localhost: None, ineligible: Vec::new(), slots };
        }
        let localhost = Credential::load(&home.join(localhost::FILE));
        let names: Vec<Result<Name, Ineligible>> = match &file.tls_names {
            Some(names) => names.iter().cloned().map(Ok).collect(),
            None if localhost.is_some() => Vec::new(),
            None => {
                let own = cluster.and_then(|cluster| cluster.replicas.get(file.config.id.index()));
                own.map(|replica| hosts::host_of(&replica.api)).into_iter().collect()
            }
        };
        let listens = [&file.encrypted.tls, &file.encrypted.https, &file.encrypted.quic].iter().any(|it| it.is_some());
        let required = listens || file.tls_names.as_ref().is_some_and(|names| !names.is_empty());
        let (mut slots, mut ineligible) = (Vec::<Slot>::new(), Vec::new());
        if required && names.is_empty() && localhost.is_none() {
            ineligible.push("the replica has no host name".to_owned());
        }
        for name in names {
            match name.and_then(|name| Ok((title_for(genesis, &name)?, name))) {
                Ok((title, name)) => {
                    let path = home.join(DIRECTORY).join(format!("{}.pem", zone_file_stem(&title)));
                    match slots.iter_mut().find(|slot| slot.path == path) {
                        Some(slot) => slot.names.push(name),
                        None => slots.push(Slot::load(path, name, genesis)),
                    }
                }
                Err(why) => ineligible.push(why.to_string()),
            }
        }
        let certificates = Arc::new(Certificates::without_files(provider()));
        let tls = Self { certificates, required, localhost, ineligible, slots: Mutex::new(slots) };
        for why in &tls.ineligible {
            tls.log_problem(&format!(
                "{why}. For HTTPS and encrypted DNS, set `tls_names` in replica.toml to names in the cluster's zones, or \
                 set `certificate` and `key`"
            ));
        }
        tls.present(&tls.slots());
        tls
    }

    pub fn status(&self) -> Status {
        let slots = self.slots();
        let lifetimes = self.credentials(&slots).map(|credential| credential.lifetime);
        let certificate = lifetimes.min_by_key(|lifetime| lifetime.not_after).or_else(|| {
            let configured = self.certificates.current()?;
            Lifetime::of_certificate(configured.cert.first()?)
        });
        Status {
            configured: self.required || certificate.is_some() || slots.iter().any(|slot| slot.authorized),
            certificate,
            problem: slots.iter().filter_map(|slot| slot.problem.as_ref()).chain(&self.ineligible).next().cloned(),
        }
    }

    /// A cluster that does not use HTTPS gets no warnings about it.
    fn log_problem(&self, problem: &str) {
        if self.status().configured {
            tracing::warn!("cannot obtain a TLS certificate: {problem}");
        } else {
            tracing::info!("serving without a TLS certificate: {problem}");
        }
    }

    fn update(&self, index: usize, slot: Slot) {
        let mut slots = self.slots();
        slots[index] = slot;
        self.present(&slots);
    }

    /// Makes new TLS connections use these certificates.
    fn present(&self, slots: &[Slot]) {
        let named = |credential: &Credential| Named {
            hosts: credential.names.iter().map(Name::to_host).collect(),
            key: Arc::clone(&credential.key),
        };
        self.certificates.replace(self.credentials(slots).map(named).collect());
    }

    /// The first is for clients that send no server name, as when they connect to an IP address.
    fn credentials<'a>(&'a self, slots: &'a [Slot]) -> impl Iterator<Item = &'a Credential> {
        self.localhost.iter().chain(slots.iter().filter_map(|slot| slot.credential.as_ref()))
    }

    fn slots(&self) -> MutexGuard<'_, Vec<Slot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    fn load(path: PathBuf, name: Name, genesis: &Genesis) -> Self {
        let credential = Credential::load(&path).filter(|it| it.issuer() == Some(&genesis.authority.certificate[..]));
        Self { names: vec![name], path, credential, authorized: false, problem: None }
    }
}

fn title_for(genesis: &Genesis, name: &Name) -> Result<Name, Ineligible> {
    let (apex, title) = hosts::locate(genesis.zones.iter().map(|zone| &zone.apex), name)?;
    let has_titles = genesis.zones.iter().any(|zone| zone.apex == apex && zone.policy.source == ZoneSource::Titles);
    if has_titles { Ok(title) } else { Err(Ineligible::Primary(name.to_host())) }
}
