//! Finds what would stop a replica's next start. It uses the loaders of start-up, changes nothing, and opens no database.

use std::fs;
use std::io::ErrorKind;
use std::net::UdpSocket;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use rustix::fs::{Access, access};

use super::privileges::as_service_user;
use super::run::dns_settings;
use super::startup::check_keys;
use crate::config::{ReplicaConfig, ReplicaFile, SecretBundle, file};
use crate::node::dns::updates::Updates;
use crate::node::founding::ceremony::{GENESIS_FILE, cluster_file};
use torrens_client::Cluster;
use torrens_dns::certificates::CertificateFiles;
use torrens_dns::tls::provider;
use torrens_machine::genesis::Genesis;

const SETTINGS: &str = "replica.toml";

/// Returns every fault. `secrets` come from the directory `keys`. Unless that is `home`, the service manager reads them.
pub fn check_replica(home: &Path, keys: &Path, secrets: &SecretBundle) -> Vec<anyhow::Error> {
    let check = || {
        let settings = ReplicaFile::read(&home.join(SETTINGS))?;
        as_service_user(home, settings.config.user.as_deref(), || results(home, keys, &settings, secrets))
    };
    check().unwrap_or_else(|error| vec![Err(error)]).into_iter().filter_map(Result::err).collect()
}

/// Checks only the key files that `replica.toml` names, which no recovery repairs.
pub fn check_named_files(home: &Path) -> Result<()> {
    let (Ok(config), Ok(genesis)) = (ReplicaConfig::read(&home.join(SETTINGS)), genesis(home)) else { return Ok(()) };
    as_service_user(home, config.user.as_deref(), || dns_keys(&config, &genesis))?
}

fn results(home: &Path, keys: &Path, settings: &ReplicaFile, secrets: &SecretBundle) -> Vec<Result<()>> {
    let config = &settings.config;
    let mut results = match genesis(home) {
        Ok(genesis) => vec![check_keys(home, config, secrets, &genesis), dns_keys(config, &genesis)],
        Err(error) => vec![Err(error)],
    };
    // With `user`, the replica reads its settings before it gives up root.
    if config.user.is_none() {
        results.push(loaded(file::read(&home.join(SETTINGS))));
    }
    if keys == home {
        results.push(loaded(file::read_secret(&home.join("secrets.key"))));
    }
    results.push(loaded(Cluster::load(&cluster_file(home))));
    let trusted = crate::node::members::cluster_files::trusted_file(home);
    results.extend((trusted != cluster_file(home)).then(|| loaded(Cluster::load(&trusted))));
    if let Some(tls) = &config.dns_encrypted {
        results
            .push(loaded(CertificateFiles { chain: tls.certificate.clone(), key: tls.key.clone() }.load(&provider())));
    }
    results
        .push(loaded(fs::metadata(&config.data).with_context(|| format!("no database in {}", config.data.display()))));
    results.extend([writable(home), all_writable(&config.data), all_writable(&home.join("shares"))]);
    let (plain, encrypted) = (&settings.listen, &settings.encrypted);
    let optional = [&encrypted.tls, &encrypted.https, &encrypted.quic].into_iter().flatten();
    for binding in [&plain.dns, &plain.http, &plain.peers].into_iter().chain(optional).flat_map(|it| it.bindings()) {
        // The running replica has the port itself.
        let mut address = binding.address;
        address.set_port(0);
        results.push(loaded(UdpSocket::bind(address).with_context(|| format!("cannot listen on {}", binding.address))));
    }
    results
}

fn loaded<T>(result: Result<T, impl Into<anyhow::Error>>) -> Result<()> {
    result.map(drop).map_err(Into::into)
}

fn genesis(home: &Path) -> Result<Genesis> {
    let path = home.join(GENESIS_FILE);
    let read = || anyhow::Ok(Genesis::from_bytes(&fs::read(&path)?)?);
    read().with_context(|| format!("cannot read {}", path.display()))
}

fn dns_keys(config: &ReplicaConfig, genesis: &Genesis) -> Result<()> {
    let keys = dns_settings(config, genesis, &Updates::default())?.keys;
    for name in config.primaries.iter().map(|primary| &primary.key) {
        ensure!(keys.iter().any(|key| key.name == *name), "replica.toml: the tsig_keys file has no key {name}");
    }
    Ok(())
}

/// A running database deletes files at any time, so a missing one is no fault.
fn writable(path: &Path) -> Result<()> {
    match access(path, Access::READ_OK | Access::WRITE_OK) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.with_context(|| format!("the replica's user cannot write {}", path.display())),
    }
}

fn all_writable(directory: &Path) -> Result<()> {
    writable(directory)?;
    fs::read_dir(directory).into_iter().flatten().flatten().try_for_each(|entry| writable(&entry.path()))
}
