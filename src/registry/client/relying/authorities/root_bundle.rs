//! Writes the cluster's roots to the PEM bundle that other programs trust.

use std::path::Path;

use crate::files::{ConfigError, file};
use crate::input;
use crate::relying::authorities;
use torrens_core::text::pem;
use torrens_registry::ca::certificate::to_pem;
use torrens_registry::ca::outside::subject_text;
use torrens_registry::governance::authorities::AuthoritySet;

/// Updates the bundle at `path`, if there is one, and returns whether it changed. Retired roots move to a second file,
/// because old timestamps need them.
pub fn refresh(path: &Path, set: &AuthoritySet) -> Result<bool, ConfigError> {
    if !path.exists() {
        return Ok(false);
    }
    let read = |path: &Path| input::read_text(path).map_err(|error| ConfigError::new(path, None, error.what));
    let old = read(path)?;
    let stored = certificates(&old);
    if set.roots.iter().all(|root| stored.contains(&root.certificate.der) == root.retired.is_none()) {
        return Ok(false);
    }
    let retired_path = path.with_extension("retired.pem");
    let known_retired = if retired_path.exists() { certificates(&read(&retired_path)?) } else { Vec::new() };
    if let Some(root) = set.trusted_roots().find(|root| known_retired.contains(&root.certificate.der)) {
        let problem = format!("has root {}, so the replicas' answers are outdated. Try again", root.number);
        return Err(ConfigError::new(&retired_path, None, problem));
    }
    let write = |path: &Path, text: String| file::replace(path, text.as_bytes(), 0o644);
    let retired = set.roots.iter().filter(|root| root.retired.is_some());
    let retired: String = retired.map(|root| to_pem(&root.certificate.der)).collect();
    if !retired.is_empty() {
        write(&retired_path, retired)?;
    }
    write(path, bundle(set, &old))?;
    Ok(true)
}

/// The trusted roots, followed by the certificates in `old` that are not the cluster's.
pub fn bundle(set: &AuthoritySet, old: &str) -> String {
    let stored = certificates(old);
    for root in set.trusted_roots().filter(|root| !stored.contains(&root.certificate.der)) {
        if let Some(subject) = subject_text(&root.certificate.der).filter(|_| set.is_outside(root.number)) {
            let number = root.number;
            tracing::warn!("root {number} ({subject}) is an outside root: its holder may be able to certify any name");
        }
        if let Some(zone) = root.zones.iter().find(|zone| set.root(0).is_some_and(|founding| !founding.permits(zone))) {
            tracing::warn!("root {} can certify names in {zone}, which the founding root could not", root.number);
        }
    }
    let foreign = stored.iter().filter(|der| set.root_of(der).is_none());
    authorities::bundle(set) + &foreign.map(|der| to_pem(der)).collect::<String>()
}

pub fn certificates(text: &str) -> Vec<Vec<u8>> {
    let blocks = pem::blocks(text).filter(|block| block.label() == "CERTIFICATE");
    blocks.filter_map(|block| Some(block.decode().ok()?.to_vec())).collect()
}
