//! `torrens cert crl`

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::operation::local_time;
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::replacement::Replacement;
use torrens_core::text::{decode_lossy, pem};
use torrens_registry::ca::certificate::{labelled, names_issuer, verify_signature};
use torrens_registry::ca::crl::edition;
use torrens_registry::governance::authorities::Root;

const LABEL: &str = "X509 CRL";
const HALTED: &str = "\nThe replicas have halted. Each still serves its last CRL over HTTP at /ca.crl, or \
                      /ca-N.crl for issuer N, in DER; see TorrensHalted in the runbook.";
const NO_QUORUM: &str =
    "\nA single replica serves its last CRL over HTTP at /ca.crl, or /ca-N.crl for issuer N, in DER.";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Downloads the newest CRL of each issuing CA from f + 1 replicas and verifies its signature. A CRL is
valid for two days; run this command hourly from a timer. The output includes the roots' CRLs, because
some servers, such as nginx, require one for every CA in the chain.

Examples:
  torrens cert crl --out /etc/nginx/ca.crl && nginx -s reload      # ssl_crl /etc/nginx/ca.crl;
  openssl verify -crl_check -CRLfile ca.crl -CAfile ca.pem -untrusted chain.pem chain.pem")]
pub struct Args {
    /// Output file (PEM)
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let client = self.cluster.client()?;
        let new = Replacement::open(&self.out)?;
        let fetch = async {
            let authorities = client.authorities().await?.body;
            let lists = client.revocation_lists(&authorities, local_time()).await?;
            Ok::<_, Failure>((authorities, lists))
        };
        let mut fetched = fetch.await;
        if let Err(Failure::NotConfirmed(why)) = &mut fetched {
            why.push_str(if client.survey().await.has_halted() { HALTED } else { NO_QUORUM });
        }
        let (authorities, lists) = fetched?;
        // Deployed chains lead to a retired root until they are renewed.
        let is_current = |root: &&Root| {
            root.retired.is_none() || root.crl.as_ref().is_some_and(|crl| crl.lifetime.not_after > local_time())
        };
        let roots = authorities
            .roots
            .iter()
            .filter(is_current)
            .filter_map(|root| Some((root.authority().ok()?, root.crl.clone()?.der)));
        let lists: Vec<_> = lists.into_iter().chain(roots).collect();
        let text = fs::read(&self.out).map(|bytes| decode_lossy(&bytes).to_string()).unwrap_or_default();
        let number = |list: &[u8]| edition(list).map(|(number, _)| number);
        for old in pem::blocks(&text).filter(|block| block.label() == LABEL).filter_map(|block| block.decode().ok()) {
            if lists.iter().any(|(issuer, new)| {
                names_issuer(&old, issuer) && verify_signature(&old, issuer) && number(&old) > number(new)
            }) {
                let why =
                    format!("the replicas returned an older CRL than {}; the file was not changed", self.out.display());
                return Err(Failure::NotConfirmed(why));
            }
        }
        new.finish(&lists.iter().map(|(_, list)| labelled(LABEL, list)).collect::<String>())?;
        let file = self.out.display();
        let mut text = format!("Wrote the CRL to {file}. To inspect it:\n  openssl crl -noout -text -in {file}\n");
        if authorities.trusted_roots().any(|root| authorities.is_outside(root.number)) {
            text += "A server that checks the whole chain, such as nginx, also needs the outside CA's CRLs.\n";
        }
        Ok(Report::accepted(text, json!({ "crl": file.to_string() })))
    }
}
