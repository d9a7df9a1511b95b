//! `torrens cert issuer-csr`

use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::replacement::Replacement;
use torrens_client::Client;
use torrens_client::shell::shell_word;
use torrens_registry::ca::certificate::labelled;
use torrens_registry::ca::csr::unverified_key;
use torrens_registry::governance::authorities::{SigningRequest, fingerprint};

/// How long to wait for a new issuer's key and its signature.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A quorum must have approved `torrens proposal new issuer-csr`, or `roll-issuer` under an outside root. The CSR asks for the
extensions and name constraints that the certificate needs.

Example:
  torrens cert issuer-csr --out issuer.csr
  openssl x509 -req -in issuer.csr -CA root.pem -CAkey root.key -copy_extensions copy -days 1825 -out issuer.pem
  torrens proposal new issuer-chain issuer.pem root.pem --dir /var/lib/torrens")]
pub struct Args {
    /// Output file for the CSR (PEM)
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let (client, file) = (self.cluster.client()?, Replacement::open(&self.out)?);
        let Some((issuer, csr)) = signed_request(&client).await? else {
            let remedy = "the cluster has no CSR: a quorum must approve `torrens proposal new issuer-csr` first";
            return Ok(Report::refused("no-such-proposal", remedy));
        };
        file.finish(&labelled("CERTIFICATE REQUEST", &csr))?;
        let (key, out) = (unverified_key(&csr).map(fingerprint).unwrap_or_default(), self.out.to_string_lossy());
        let text = format!(
            "Wrote the CSR of issuer {issuer} to {out}. Its key has sha256 {key}.\nTo inspect it:\n  openssl req -noout \
             -text -verify -in {}\nHave the outside CA sign it with the requested extensions, then run:\n  torrens \
             proposal new issuer-chain ISSUER.pem ROOT.pem --dir DIR\n",
            shell_word(&out)
        );
        Ok(Report::accepted(text, json!({ "csr": out, "issuer": issuer, "key_sha256": key })))
    }
}

async fn signed_request(client: &Client) -> Result<Option<(u32, Vec<u8>)>, Failure> {
    let (deadline, mut has_said) = (Instant::now() + PATIENCE, false);
    loop {
        let issuer = match client.authorities_from_quorum().await?.body.signing_request() {
            None => return Ok(None),
            Some(SigningRequest { issuer, csr: Some(csr) }) => return Ok(Some((*issuer, csr.clone()))),
            Some(SigningRequest { issuer, csr: None }) => *issuer,
        };
        if Instant::now() > deadline {
            let advice = "`torrens status` shows whether enough replicas are running";
            return Err(Failure::NotConfirmed(format!("issuer {issuer} has not signed its CSR yet: {advice}")));
        }
        if !std::mem::replace(&mut has_said, true) {
            eprintln!("waiting for issuer {issuer} to sign its CSR");
        }
        sleep(PAUSE).await;
    }
}
