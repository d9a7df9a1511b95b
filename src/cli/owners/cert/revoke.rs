//! `torrens cert revoke`

use std::path::PathBuf;

use serde_json::json;

use super::exposure::Exposure;
use super::{compromise, names};
use crate::cli::support::access::{AccessList, Preview};
use crate::cli::support::operation::{Done, Owner, OwnerArgs, position_if_accepted};
use crate::cli::support::output::{Exit, Failure, Report};
use torrens_client::input::{self, InputError};
use torrens_client::shell::shell_word;
use torrens_registry::ca::crl::{Reason, Serial, serial_from_text, serial_of, serial_text};
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_LOST_CERTIFICATES;
use torrens_registry::internal::LostCertificate;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Clients that check the CRL reject the certificate once they fetch a new CRL, which can take up to two
days. Other clients accept it until it expires. `torrens cert list NAME` shows serial numbers.
A certificate that the cluster lost in a forced recovery is not listed; revoke it with --cert.

With --reason keyCompromise, the name's other certificates for that key are revoked too, and the key
cannot be certified for the name again. The command lists the TLSA records that publish the key.

Examples:
  torrens cert revoke alice.names.example. --key alice.key --cert chain.pem --reason keyCompromise
  torrens cert revoke alice.names.example. --key alice.key --serial 5C0F…")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// Certificate to revoke (PEM or DER)
    #[arg(long, value_name = "FILE", required_unless_present = "serial", conflicts_with = "serial")]
    cert: Option<PathBuf>,
    /// Serial number of the certificate to revoke, in hexadecimal
    #[arg(long, value_name = "HEX", value_parser = parse_serial)]
    serial: Option<Serial>,
    /// Revocation reason: unspecified, keyCompromise, affiliationChanged, superseded or cessationOfOperation
    #[arg(long, value_name = "REASON", default_value = "unspecified", value_parser = parse_reason)]
    reason: Reason,
    #[command(flatten)]
    preview: Preview,
}

fn parse_serial(text: &str) -> Result<Serial, String> {
    serial_from_text(text).ok_or_else(|| "expected a serial number of 40 hexadecimal digits".to_owned())
}

fn parse_reason(text: &str) -> Result<Reason, String> {
    let found = Reason::ALL.into_iter().find(|reason| reason.to_string().eq_ignore_ascii_case(text));
    found.ok_or_else(|| format!("expected one of {}", Reason::ALL.map(|reason| reason.to_string()).join(", ")))
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let mut owner = self.owner.open()?;
        let (serial, certificate) = match (&self.serial, &self.cert) {
            (Some(serial), _) => (*serial, None),
            (None, Some(file)) => {
                let der = input::read_der(file, &["CERTIFICATE"])?;
                let none = || InputError::new(file, None, "does not contain a certificate issued by this CA");
                (serial_of(&der).ok_or_else(none)?, LostCertificate::from_der(&der))
            }
            (None, None) => return Err(Failure::Usage("specify the certificate with --cert or --serial".to_owned())),
        };
        owner.name = names::title_of(&owner.client, &owner.name).await?;
        owner.zone().await?;
        let (client, title) = (&owner.client, &owner.name);
        let action = Action::RevokeCertificate { serial, reason: self.reason.code() };
        let plan = match AccessList::signers(client, title).await? {
            Ok(list) => self.preview.plan(client, list, &action, owner.signers()).await?,
            Err(missing) => return Ok(missing),
        };
        let done = if self.preview.dry_run { None } else { Some(revoke(&owner, action, certificate).await?) };
        let is_refused = matches!(&done, Some(Done::Told(report)) if report.exit != Exit::Accepted);
        // The search can be long, so it follows the revocation.
        let exposure = if is_refused { None } else { self.exposure(&owner, &plan.before, &serial).await };
        let mut predicted = plan.change.clone();
        predicted.removed.extend(exposure.iter().filter(|it| it.blocked).flat_map(|it| it.certificates.clone()));
        predicted.removed.sort();
        let mut report = match done {
            None => predicted.dry_run(),
            Some(Done::Told(refusal)) if is_refused => refusal,
            Some(Done::Told(draft)) => predicted.add_to(draft),
            Some(Done::Accepted(accepted)) => {
                let (serial, cluster) = (serial_text(&serial), self.owner.cluster.option());
                exposure.iter().for_each(|exposure| compromise::remember(client, exposure.digest, &serial));
                let report = accepted.report(&format!(
                    "Certificate {serial} is revoked. An updated CRL will be available within a minute:\n  \
                     torrens cert crl --out ca.crl{cluster}\n"
                ));
                plan.observe(client, &accepted).await.add_to(report)
            }
        };
        if let Some(exposure) = exposure {
            report.text += &exposure.text(&(shell_word(&title.to_string()) + &self.owner.repeated()));
            report.json["compromised"] = json!(exposure);
        }
        Ok(report)
    }

    async fn exposure(&self, owner: &Owner, list: &AccessList, serial: &Serial) -> Option<Exposure> {
        if self.reason != Reason::KeyCompromise {
            return None;
        }
        let found = Exposure::find(&owner.client, list, serial).await.ok().flatten();
        if found.is_none() {
            tracing::warn!(
                "cannot look up the certificate's key: check `torrens cert list` and `torrens key list` for its uses"
            );
        }
        found
    }
}

/// Revokes a certificate of the title `owner.name`. `certificate` is needed only if the cluster has lost it.
async fn revoke(owner: &Owner, action: Action, certificate: Option<LostCertificate>) -> Result<Done, Failure> {
    let mut done = owner.act(action.clone()).await?;
    let is_unknown = matches!(&done, Done::Told(report) if report.json["code"] == Refusal::NoSuchCertificate.code());
    // The last co-signer submits a draft without the certificate, so it must be reported now.
    if let Some(certificate) = certificate.filter(|_| is_unknown || !owner.cosigners.is_empty())
        && report_lost(owner, &certificate).await?
        && is_unknown
    {
        done = owner.act(action).await?;
    }
    Ok(done)
}

/// Returns whether the cluster had lost the certificate, and has now recorded it.
async fn report_lost(owner: &Owner, certificate: &LostCertificate) -> Result<bool, Failure> {
    if owner.client.status().await?.cluster.body.rules < WITH_LOST_CERTIFICATES {
        return Ok(false);
    }
    Ok(position_if_accepted(owner.client.commit_request(certificate.to_request(), &owner.name).await?).is_ok())
}
