//! `torrens proposal new restore-revocations`

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::kinds::Context;
use crate::cli::support::output::Failure;
use crate::limits::{MAX_CRL, MAX_RESTORED_REVOCATIONS};
use torrens_client::authorities::authority_of;
use torrens_client::input::{self, InputError};
use torrens_core::text::{decode_lossy, pem};
use torrens_registry::ca::Authority;
use torrens_registry::ca::certificate::{names_issuer, verify_signature};
use torrens_registry::ca::crl::{Entry, edition};
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::{AuthoritySet, IssuerStatus};
use torrens_registry::internal::{RestoreRevocations, RestoredEntry, crl_entries};

/// Several full CRLs in PEM.
const MAX_FILE: u64 = 8 * MAX_CRL as u64;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A forced recovery forgets the revocations that were only on the lost disks. This command verifies CRLs from before the
loss, and proposes their entries with the original dates and reasons. The CRLs may have expired.

Example:
  torrens proposal new restore-revocations surviving.crl")]
pub struct Args {
    /// A CRL (PEM or DER), or the output of `torrens cert crl`
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Omit this many of the newest entries, which earlier proposals have restored
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    skip: usize,
}

impl Args {
    pub(super) async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        let set = context.client.authorities().await?.body;
        let (mut crl_numbers, mut by_serial) = (BTreeMap::new(), BTreeMap::new());
        for file in &self.files {
            let malformed = || InputError::new(file, None, "does not contain a valid CRL");
            for crl in read_crls(file)? {
                let (number, _) = edition(&crl).ok_or_else(malformed)?;
                let Some(issuer) = live_issuer(&set, &crl, number, file) else { continue };
                let highest = crl_numbers.entry(issuer).or_insert(number);
                *highest = number.max(*highest);
                for Entry { serial, revoked, reason } in crl_entries(&crl).ok_or_else(malformed)? {
                    by_serial.entry(serial).or_insert(RestoredEntry { issuer, serial, revoked, reason });
                }
            }
        }
        if crl_numbers.is_empty() {
            return Err(Failure::Usage("found no CRL that a current issuing CA of this cluster has signed".into()));
        }
        let mut entries: Vec<_> = by_serial.into_values().collect();
        entries.sort_by_key(|entry| Reverse(entry.revoked));
        let end = self.skip.saturating_add(MAX_RESTORED_REVOCATIONS);
        if let Some(RestoredEntry { revoked, .. }) = entries.get(end) {
            eprintln!(
                "warning: a proposal has at most {MAX_RESTORED_REVOCATIONS} entries. To restore those of {revoked} and \
                 earlier, repeat this command with --skip {end} once this proposal is applied"
            );
        }
        let entries = entries.into_iter().take(end).skip(self.skip).collect();
        Ok(Change::RestoreRevocations(RestoreRevocations { crl_numbers, entries }))
    }
}

fn read_crls(file: &Path) -> Result<Vec<Vec<u8>>, InputError> {
    let bytes = input::read_up_to(file, MAX_FILE)?;
    let (text, mut crls) = (decode_lossy(&bytes), Vec::new());
    for block in pem::blocks(&text).filter(|block| block.label() == "X509 CRL") {
        crls.push(block.decode().map_err(|_| InputError::new(file, None, "contains a damaged PEM block"))?.to_vec());
    }
    Ok(if crls.is_empty() { vec![bytes.to_vec()] } else { crls })
}

/// The issuer that signed a CRL, unless it is retired. Warns of any other CRL, except a root's that is not lost.
fn live_issuer(set: &AuthoritySet, crl: &[u8], number: u64, file: &Path) -> Option<u32> {
    let has_signed = |ca: Authority| names_issuer(crl, &ca) && verify_signature(crl, &ca);
    let mut live = set.issuers.iter().filter(|issuer| issuer.status != IssuerStatus::Retired);
    if let Some(issuer) = live.rfind(|issuer| authority_of(set, issuer).is_some_and(has_signed)) {
        return Some(issuer.number);
    }
    let file = file.display();
    match set.roots.iter().find(|root| root.authority().is_ok_and(has_signed)) {
        Some(root) if root.crl.as_ref().is_some_and(|current| current.number >= number) => {}
        Some(root) => eprintln!(
            "warning: {file} has a newer CRL of root {} than the cluster: repeat the lost `revoke-issuer` and \
             `root-signed` proposals",
            root.number
        ),
        None => eprintln!("warning: skipped a CRL in {file} that no current CA of this cluster has signed"),
    }
    None
}
