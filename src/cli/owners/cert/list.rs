//! `torrens cert list` and `watch`: what was issued for a name. No certificate exists that is not there: it is built
//! from an operation in the order, and signed by replicas that executed it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cli::support::cluster::{ClusterArgs, title_name};
use crate::cli::support::output::{Failure, Report, date, table};
use torrens_client::Client;
use torrens_client::report::CertificateLine;
use torrens_client::report::pages::{ListedCertificate, host_names};
use torrens_registry::internal::member_names::Control;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Lists unexpired certificates. The list is confirmed by f + 1 replicas, so a Byzantine replica cannot
hide an entry. ACME accounts appear if the owner authorized them with `torrens title allow-acme`.

Example:
  torrens cert list alice.names.example")]
pub struct Args {
    /// Registered name, or one of its subdomains
    #[arg(value_parser = title_name)]
    pub name: Name,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example:\n  torrens cert watch alice.names.example | while read line; do notify-send \"$line\"; done"
)]
pub struct WatchArgs {
    #[command(flatten)]
    what: Args,
    /// Polling interval in seconds
    #[arg(long = "interval", alias = "every", value_name = "SECONDS")]
    #[arg(default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    every: u64,
}

/// A certificate that holds or is being signed, with the names that it is for once it is signed.
struct Listed {
    line: CertificateLine,
    names: BTreeSet<String>,
}

impl Listed {
    /// Fetches the certificate if the listing does not have its names.
    async fn read(client: &Client, ListedCertificate { line, mut names }: ListedCertificate) -> Result<Self, Failure> {
        if line.issued && names.is_none() {
            names = host_names(&client.certificate(line.position).await?.body.der);
        }
        Ok(Self { line, names: names.unwrap_or_default() })
    }

    /// Whether it is for this name or any beneath. As long as it is being signed, it may be.
    fn is_for(&self, name: &Name) -> bool {
        !self.line.issued || self.names.iter().any(|host| is_for(host, name))
    }

    /// As people read it: position, end, names, who ordered it, serial number.
    fn row(&self) -> [String; 5] {
        let Self { line, names } = self;
        let by = line.account.as_ref().map_or("the owner".to_owned(), |account| format!("ACME account {account}"));
        let names = if line.issued {
            names.iter().map(String::as_str).collect::<Vec<_>>().join(" ")
        } else {
            "being signed".to_owned()
        };
        let until = line.revoked.map_or_else(|| date(line.expires), |at| format!("revoked {}", date(at)));
        [line.position.to_string(), until, names, by, line.serial.clone()]
    }

    fn json(&self) -> Value {
        let Self { line, names } = self;
        json!({
            "position": line.position, "issued": line.issued, "expires": line.expires, "names": names,
            "account": line.account, "serial": line.serial, "revoked": line.revoked,
        })
    }
}

/// Whether a certificate for `host`, which may be a wildcard or an address, is one for `name` or a name beneath.
fn is_for(host: &str, name: &Name) -> bool {
    let stands_for = |host: &Name| host.is_wildcard() && host.parent() == name.parent();
    let host = host.parse::<IpAddr>().map(|address| Prefix::from(address).title()).or_else(|_| Name::parse(host, None));
    host.is_ok_and(|host| Titles::Prefixes.covers(name, &host) || stands_for(&host))
}

/// Under which a name's certificates are listed, or that there can be none.
async fn title_of(client: &Client, name: &Name) -> Result<Result<Name, Report>, Failure> {
    let title = client.title_of(name).await?;
    // A member's host is in no title, and its certificates are listed under its own name.
    if title.as_ref().is_ok_and(|title| title != name)
        && let Some(names) = client.settings().await?.and_then(|settings| settings.member_names)
        && names.hosts.iter().any(|host| host.name == *name && host.control == Control::Cluster)
    {
        return Ok(Ok(name.clone()));
    }
    Ok(title.map_err(|refusal| Report::refused(refusal.code(), &refusal.to_string())))
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let client = self.cluster.client()?;
        let title = match title_of(&client, &self.name).await? {
            Ok(title) => title,
            Err(report) => return Ok(report),
        };
        let mut all = Vec::new();
        for listed in client.certificates_with_names(&title).await? {
            all.push(Listed::read(&client, listed).await?);
        }
        all.retain(|listed| listed.is_for(&self.name));
        let json = json!({ "certificates": all.iter().map(Listed::json).collect::<Vec<_>>() });
        if all.is_empty() {
            return Ok(Report::accepted(format!("No unexpired certificates for {}\n", self.name), json));
        }
        let rows = all.iter().map(Listed::row);
        let mut report = Report::accepted(table(["position", "expires", "names", "ordered by", "serial"], rows), json);
        if all.iter().any(|listed| listed.line.revoked.is_some()) {
            report.json["missing_from_crl"] = client.warn_of_unlisted(&title).await.into();
        }
        Ok(report)
    }
}

impl WatchArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let Args { name, cluster } = self.what;
        let client = cluster.client()?;
        let title = match title_of(&client, &name).await? {
            Ok(title) => title,
            Err(report) => return Ok(report),
        };
        let mut known: Option<BTreeSet<u64>> = None;
        loop {
            // Whoever watches wants to go on when the network does not answer for a while.
            match client.certificates(&title).await {
                Ok(answer) => {
                    let first_look = known.is_none();
                    let known = known.get_or_insert_default();
                    for line in answer.body.into_iter().filter(|line| line.issued) {
                        if known.insert(line.position) && !first_look {
                            let listed = Listed::read(&client, ListedCertificate { line, names: None }).await?;
                            if listed.is_for(&name) {
                                println!("{}", listed.row().join("  "));
                            }
                        }
                    }
                }
                Err(error) => tracing::warn!(%error, "poll failed; retrying"),
            }
            tokio::time::sleep(Duration::from_secs(self.every)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_matches_a_name_by_equality_subdomain_or_wildcard() {
        let is_for = |host: &str, name: &str| is_for(host, &Name::parse(name, None).unwrap());
        for host in ["www.alice.names.example", "a.www.alice.names.example", "*.alice.names.example"] {
            assert!(is_for(host, "www.alice.names.example") && is_for(host, "alice.names.example"), "{host}");
        }
        for host in ["alice.names.example", "mail.alice.names.example", "*.mail.alice.names.example"] {
            assert!(!is_for(host, "www.alice.names.example"), "{host}");
        }
    }
}
