//! `torrens cert fetch`

use std::path::PathBuf;

use serde_json::json;

use super::{TrustAnchor, names};
use crate::cli::support::cluster::{ClusterArgs, title_name};
use crate::cli::support::output::{Failure, Report, date};
use crate::cli::support::replacement::Replacement;
use torrens_registry::ca::Uses;
use torrens_registry::ca::certificate::{host_names, public_key_of};
use torrens_registry::directory::refusal::Refusal;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Use this after co-signers have approved a certificate, or to replace a lost file. It needs no key.
The last `torrens title sign` prints the position, and so does `torrens cert list`.

Example:
  torrens cert fetch alice.names.example --position 42 --out chain.pem")]
pub struct Args {
    /// Registered name, or one of its subdomains
    #[arg(value_parser = title_name)]
    name: Name,
    /// Log position of the certificate's request
    #[arg(long, value_name = "N")]
    position: u64,
    /// Output file for the certificate and its issuer's certificate (PEM)
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let (client, position) = (self.cluster.client()?, self.position);
        let file = Replacement::open(&self.out)?;
        let title = names::title_of(&client, &self.name).await?;
        let listed = client.certificates(&title).await?;
        let Some(line) = listed.body.iter().find(|line| line.position == position) else {
            let why = format!("{title} has no unexpired certificate at position {position}; see `torrens cert list`");
            return Ok(Report::refused(Refusal::NoSuchCertificate.code(), &why));
        };
        if let Some(at) = line.revoked {
            let why = format!("certificate {} was revoked at {}", line.serial, date(at));
            return Ok(Report::refused(Refusal::AlreadyRevoked.code(), &why));
        }
        let leaf = client.certificate(position).await?.body.der;
        let mut authority = TrustAnchor::new(client.cluster(), Uses::of_certificate(&leaf))?;
        authority.update_for(&client, &leaf).await?;
        let at = authority.validation_time(&leaf, listed.agreed_time);
        authority
            .check(&leaf, &public_key_of(&leaf).unwrap_or_default(), &[], at)
            .map_err(|what| Failure::Usage(format!("the certificate {what}")))?;
        file.finish(&authority.chain(&leaf))?;
        let (names, out) = (Vec::from_iter(host_names(&leaf).unwrap_or_default()), self.out.display().to_string());
        let text =
            format!("Wrote the certificate for {} to {out}. It expires at {}.\n", names.join(", "), date(line.expires));
        Ok(Report::accepted(
            text,
            json!({ "chain": out, "names": names, "serial": line.serial, "expires": line.expires }),
        ))
    }
}
