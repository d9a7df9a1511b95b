//! `torrens cert crl`

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use super::Replacement;
use crate::ca::certificate::{from_pem, labelled};
use crate::ca::crl::edition;
use crate::cli::cluster::ClusterArgs;
use crate::cli::operation::local_time;
use crate::cli::output::{Failure, Report};
use crate::text::decode_lossy;

const LABEL: &str = "X509 CRL";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The newest list of f + 1 replicas, its signature checked. It holds two days: have a timer fetch it every hour. Replicas
serve it to other programs at /ca.crl. The root's own list is in the file as well, for programs that want one of every
authority in a chain, as nginx does.

Examples:
  torrens cert crl --out /etc/nginx/ca.crl && nginx -s reload      # ssl_crl /etc/nginx/ca.crl;
  openssl verify -crl_check -CRLfile ca.crl -CAfile ca.pem -untrusted chain.pem chain.pem")]
pub struct Args {
    /// Where to write it, in PEM
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let client = self.cluster.client()?;
        let list = client.revocation_list(local_time()).await?;
        let before = fs::read(&self.out).ok().and_then(|bytes| from_pem(&decode_lossy(&bytes), &[LABEL]));
        if before
            .and_then(|before| edition(&before))
            .is_some_and(|(number, _)| Some(number) > edition(&list).map(|it| it.0))
        {
            let why = format!("the replicas that answered have an older list than {}: it stays", self.out.display());
            return Err(Failure::NotConfirmed(why));
        }
        let new = Replacement::open(&self.out)?;
        let of_root = client.cluster().issuer.as_ref().map(|issuer| labelled(LABEL, &issuer.root_list));
        new.finish(&(labelled(LABEL, &list) + &of_root.unwrap_or_default()))?;
        let file = self.out.display();
        let text = format!("The list of revoked certificates is in {file}:\n  openssl crl -noout -text -in {file}\n");
        Ok(Report::accepted(text, json!({ "crl": file.to_string() })))
    }
}
