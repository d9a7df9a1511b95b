//! `torrens cert`

mod crl;
mod due;
mod list;
mod public;
mod request;
mod revoke;

use std::path::{Path, PathBuf};

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use serde_json::json;
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_cert::der::{Decode, Encode};

use self::request::Request;
use super::cluster::{absolute_name, authority_file};
use super::operation::{Accepted, Done, Owner, OwnerArgs, local_time};
use super::output::{Exit, Failure, Report, date};
use super::replacement::Replacement;
use crate::limits::MAX_CERTIFICATE_DAYS;
use torrens_client::input::{self, InputError};
use torrens_client::{Client, Cluster};
use torrens_core::time::Timestamp;
use torrens_registry::ca::Uses;
use torrens_registry::ca::certificate::to_pem;
use torrens_registry::ca::crl::serial_of;
use torrens_registry::directory::operation::{Action, Side};
use torrens_registry::protocol::uses_of;
use torrens_zone::name::Name;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Issue a certificate for a name that you own and its subdomains
    Issue(IssueArgs),
    /// List the certificates for a name and its subdomains, including those ordered through ACME
    List(list::Args),
    /// Print each new certificate for a name until interrupted
    Watch(list::WatchArgs),
    /// Revoke any certificate for a name that you own
    Revoke(revoke::Args),
    /// Download the certificate revocation list (CRL)
    Crl(crl::Args),
    /// Publish a CAA record that restricts issuance by public CAs to one ACME account
    #[command(name = "caa", alias = "public")]
    Public(public::Args),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Only the CSR's public key is used. The certificate covers NAME and each --san name; a warning lists
any other name in the CSR.

Certificates are valid for 7 days by default, which assumes automatic renewal. For devices that need
manual installation, such as printers, request up to 47 days with --days. Longer-lived certificates
include a CRL distribution point, but most TLS clients do not check it.

By default a certificate is valid for both server and client authentication. Restrict it with
--purpose, so that a stolen server key cannot be used to log in to other services.

With --if-due, nothing is issued if the certificate in --out matches the key and names, has at least
a third of its lifetime left and is not revoked. The packaged torrens-certificate@NAME.timer runs
this command every hour.

Examples:
  openssl req -new -newkey rsa:2048 -nodes -keyout tls.key -subj / -out alice.csr
  torrens cert issue alice.names.example. --key alice.key --cluster cluster.toml \\
      --csr alice.csr --san www.alice.names.example. --out chain.pem
  torrens cert issue alice.names.example. --key alice.key --cluster cluster.toml \\
      --csr alice.csr --san www.alice.names.example. --out chain.pem --if-due
  torrens cert issue alice.names.example. --key alice.key --cluster cluster.toml \\
      --csr printer.csr --san printer.alice.names.example. --out printer.pem --days 47")]
pub struct IssueArgs {
    #[command(flatten)]
    owner: OwnerArgs,
    /// Certificate signing request (PKCS#10, PEM or DER)
    #[arg(long, value_name = "FILE")]
    csr: PathBuf,
    /// Output file for the certificate and its issuer's certificate (PEM)
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Subdomain of NAME to add as a subject alternative name; repeat for several
    #[arg(long, value_name = "NAME", value_parser = absolute_name)]
    san: Vec<Name>,
    /// Validity in days, from 1 to 47 [default: 7]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(MAX_CERTIFICATE_DAYS)))]
    days: Option<u8>,
    /// Extended key usage: `server`, `client` or `both`
    #[arg(long = "purpose", alias = "for", value_name = "PURPOSE")]
    #[arg(value_enum, default_value_t = For::Both, hide_possible_values = true)]
    sides: For,
    /// Issue only if the certificate in --out is missing, mismatched, revoked or in the last third of its lifetime
    #[arg(long)]
    if_due: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum For {
    Server,
    Client,
    Both,
}

impl For {
    fn side(self) -> Option<Side> {
        match self {
            Self::Server => Some(Side::Server),
            Self::Client => Some(Side::Client),
            Self::Both => None,
        }
    }
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Issue(args) => args.run().await,
            Self::List(args) => args.run().await,
            Self::Watch(args) => args.run().await,
            Self::Revoke(args) => args.run().await,
            Self::Crl(args) => args.run().await,
            Self::Public(args) => args.run().await,
        }
    }
}

impl IssueArgs {
    async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        let mut names = vec![owner.name.clone()];
        for name in &self.san {
            if let Some(label) = name.false_a_label() {
                return Err(Failure::Usage(format!("{name}: {label} starts with xn-- but is not a valid IDNA label")));
            }
            if !names.contains(name) {
                names.push(name.clone());
            }
        }
        let Request { public_key, warnings } = Request::read(&self.csr, &owner.name, &names)?;
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let mut report = self.issue(owner, public_key, names).await?;
        report.json["warnings"] = json!(warnings);
        Ok(report)
    }

    async fn issue(&self, owner: Owner, public_key: Vec<u8>, names: Vec<Name>) -> Result<Report, Failure> {
        let trust = authority_file(&self.owner.cluster.file()?);
        let side = self.sides.side();
        let authority = TrustAnchor::new(owner.client.cluster(), trust, side.map(uses_of))?;
        if self.if_due {
            match due::still_good(&self.out, &authority, &public_key, &names, local_time()) {
                Ok(still_good) if !is_revoked(&owner.client, &owner.name, &self.out).await => {
                    return Ok(not_due(&self.out, still_good));
                }
                Ok(_) => tracing::info!("renewal is due: the certificate was revoked"),
                Err(why) => tracing::info!(why, "renewal is due"),
            }
        }
        // Found out now rather than after the certificate was issued.
        let new = Replacement::open(&self.out)?;
        let asked = (public_key.clone(), names.clone());
        let action = match (asked, self.days, side) {
            ((public_key, names), days, Some(side)) => {
                Action::IssueOneSidedCertificate { public_key, names, days, side }
            }
            ((public_key, names), None, None) => Action::IssueCertificate { public_key, names },
            ((public_key, names), Some(days), None) => Action::IssueCertificateFor { public_key, names, days },
        };
        let accepted = match owner.act(action).await? {
            Done::Told(report) => return Ok(report),
            Done::Accepted(accepted) => accepted,
        };
        let position = accepted.certificate.ok_or_else(|| not_ready(&accepted, "no certificate was issued"))?;
        let signed = owner.client.certificate(position).await;
        let certificate = signed.map_err(|error| not_ready(&accepted, &error.to_string()))?.body.der;
        authority
            .check(&certificate, &public_key, &names, accepted.confirmed.outcome.agreed_time)
            .map_err(|what| InputError::new(&authority.file, None, format!("the issued certificate {what}")))?;
        new.finish(&authority.chain(&certificate))?;
        Ok(report(&accepted, &self.out, &authority, &names))
    }
}

/// Whether replicas say that the first certificate in a file was revoked. If they do not answer, it is taken as it is.
async fn is_revoked(client: &Client, title: &Name, chain: &Path) -> bool {
    let der = input::read_der(chain, &["CERTIFICATE"]).ok();
    let Some(serial) = der.and_then(|der| serial_of(&der)) else { return false };
    client.find_certificate(title, &serial).await.ok().flatten().is_some_and(|line| line.revoked.is_some())
}

fn not_due(chain: &Path, still_good: due::StillGood) -> Report {
    let due::StillGood { until, due } = still_good;
    let (file, until_date, due_date) = (chain.display(), date(until), date(due));
    let text = format!("The certificate in {file} is valid until {until_date}. Renewal is due at {due_date}.\n");
    let json = json!({
        "result": "not-due",
        "chain": file.to_string(),
        "until": until.seconds(),
        "due": due.seconds(),
    });
    Report { exit: Exit::Accepted, text, json }
}

fn not_ready(accepted: &Accepted, why: &str) -> Failure {
    Failure::NotConfirmed(format!("accepted at position {}, but {why}", accepted.confirmed.position))
}

fn report(accepted: &Accepted, out: &Path, authority: &TrustAnchor, names: &[Name]) -> Report {
    let names: Vec<String> = names.iter().map(|name| name.to_string()).collect();
    let purpose = if authority.uses == Some(Uses::Clients) { "sslclient" } else { "sslserver" };
    let (out, authority) = (out.display(), authority.file.display());
    let host = names[0].trim_end_matches('.');
    let next = format!(
        "Wrote the certificate for {} to {out}. To verify it:\n  openssl verify -x509_strict -purpose {purpose} -verify_hostname {host} -CAfile {authority} \\\n    -untrusted {out} {out}\n",
        names.join(", ")
    );
    let mut json = accepted.json();
    json["chain"] = out.to_string().into();
    json["names"] = json!(names);
    Report { exit: Exit::Accepted, json, ..accepted.report(&next) }
}

/// The certificate authority that the cluster file names.
struct TrustAnchor {
    /// Where it lies in PEM, for other programs.
    file: PathBuf,
    certificate: CertificateDer<'static>,
    /// That of the authority beneath it which signs, if it does not do that itself.
    issuer: Option<CertificateDer<'static>>,
    /// What a certificate of it is to be for, if it says what its certificates are for.
    uses: Option<Uses>,
}

impl TrustAnchor {
    /// `uses`: if not all that the authority's certificates can be for.
    fn new(cluster: &Cluster, file: PathBuf, uses: Option<Uses>) -> Result<Self, Failure> {
        let certificate = CertificateDer::from(cluster.ca.clone());
        let issuer = cluster.issuer.as_ref().map(|issuer| CertificateDer::from(issuer.certificate.clone()));
        anchor_from_trusted_cert(&certificate)
            .map_err(|error| Failure::Usage(format!("invalid CA certificate in the cluster file: {error}")))?;
        let uses = uses.or_else(|| Uses::of_certificate(&certificate));
        Ok(Self { file, certificate, issuer, uses })
    }

    /// Whether `certificate` is what was asked for: signed by this authority, for this key and these names, valid at
    /// the agreed time it was made.
    fn check(&self, certificate: &[u8], public_key: &[u8], names: &[Name], at: Timestamp) -> Result<(), String> {
        let anchor = anchor_from_trusted_cert(&self.certificate).map_err(|error| error.to_string())?;
        let der = CertificateDer::from(certificate);
        let leaf = EndEntityCert::try_from(&der).map_err(|error| format!("cannot be read: {error}"))?;
        let time = UnixTime::since_unix_epoch(std::time::Duration::from_secs(at.seconds()));
        let algorithms = webpki::ALL_VERIFICATION_ALGS;
        let is_for_clients = self.uses == Some(Uses::Clients);
        let usage = if is_for_clients { KeyUsage::client_auth() } else { KeyUsage::server_auth() };
        leaf.verify_for_usage(algorithms, &[anchor], self.issuer.as_slice(), time, usage, None, None)
            .map_err(|error| format!("does not chain to this CA: {error}"))?;
        if self.uses.is_some() && Uses::of_certificate(certificate) != self.uses {
            return Err("does not have the requested purpose (server, client or both)".to_owned());
        }
        for name in names.iter().filter(|name| !name.is_wildcard()) {
            let host = name.to_string();
            let host = host.trim_end_matches('.');
            let subject = ServerName::try_from(host).map_err(|_| format!("cannot cover {host}: invalid host name"))?;
            leaf.verify_is_valid_for_subject_name(&subject).map_err(|_| format!("does not cover {host}"))?;
        }
        let parsed =
            x509_cert::Certificate::from_der(certificate).map_err(|error| format!("cannot be read: {error}"))?;
        let key = parsed.tbs_certificate().subject_public_key_info().to_der();
        if key.as_deref() != Ok(public_key) {
            return Err("does not match the CSR's public key".to_owned());
        }
        Ok(())
    }

    fn chain(&self, certificate: &[u8]) -> String {
        to_pem(certificate) + &to_pem(self.issuer.as_ref().unwrap_or(&self.certificate))
    }
}
