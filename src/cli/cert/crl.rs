//! `torrens cert crl`

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use crate::cli::cluster::ClusterArgs;
use crate::cli::operation::local_time;
use crate::cli::output::{Failure, Report};
use crate::cli::replacement::Replacement;
use torrens_core::text::decode_lossy;
use torrens_registry::ca::certificate::{from_pem, labelled};
use torrens_registry::ca::crl::edition;

const LABEL: &str = "X509 CRL";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Downloads the newest CRL from f + 1 replicas and verifies its signature. A CRL is valid for two days;
run this command hourly from a timer. Replicas also serve the CRL at /ca.crl. The output includes the
root CA's CRL, because some servers, such as nginx, require one for every CA in the chain.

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
        let list = client.revocation_list(local_time()).await?;
        let before = fs::read(&self.out).ok().and_then(|bytes| from_pem(&decode_lossy(&bytes), &[LABEL]));
        if before
            .and_then(|before| edition(&before))
            .is_some_and(|(number, _)| Some(number) > edition(&list).map(|it| it.0))
        {
            let why =
                format!("the replicas returned an older CRL than {}; the file was not changed", self.out.display());
            return Err(Failure::NotConfirmed(why));
        }
        let of_root = client.cluster().issuer.as_ref().map(|issuer| labelled(LABEL, &issuer.root_list));
        new.finish(&(labelled(LABEL, &list) + &of_root.unwrap_or_default()))?;
        let file = self.out.display();
        let text = format!("Wrote the CRL to {file}. To inspect it:\n  openssl crl -noout -text -in {file}\n");
        Ok(Report::accepted(text, json!({ "crl": file.to_string() })))
    }
}
