//! `torrens cert revoke`

use std::path::PathBuf;

use serde_json::json;

use super::exposure::Exposure;
use super::{compromise, names};
use crate::cli::support::access::{AccessList, ChangeReport, DryRun};
use crate::cli::support::operation::{Done, OwnerArgs, Session, refusal};
use crate::cli::support::output::{Exit, Failure, Report};
use torrens_client::input::{self, InputError};
use torrens_client::shell::shell_word;
use torrens_registry::ca::crl::{Reason, Serial, serial_from_text, serial_of, serial_text};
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
    pub owner: OwnerArgs,
    /// Certificate to revoke (PEM or DER)
    #[arg(long, value_name = "FILE", required_unless_present = "serial", conflicts_with = "serial")]
    pub cert: Option<PathBuf>,
    /// Serial number of the certificate to revoke, in hexadecimal
    #[arg(long, value_name = "HEX", value_parser = parse_serial)]
    pub serial: Option<Serial>,
    /// Revocation reason: unspecified, keyCompromise, affiliationChanged, superseded or cessationOfOperation
    #[arg(long, value_name = "REASON", default_value = "unspecified", value_parser = parse_reason)]
    pub reason: Reason,
    #[command(flatten)]
    pub preview: DryRun,
}

pub fn parse_serial(text: &str) -> Result<Serial, String> {
    serial_from_text(text).ok_or_else(|| "expected a serial number of 40 hexadecimal digits".to_owned())
}

pub fn parse_reason(text: &str) -> Result<Reason, String> {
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
        let (client, title) = (&owner.client, &owner.name);
        let mut request = match owner.api().revoke_certificate(&serial_text(&serial), self.reason).await {
            Ok(request) => request.with_certificate(certificate),
            Err(error) => return refusal(client, error).await,
        };
        self.preview.check(request.prediction())?;
        let done = if self.preview.dry_run { None } else { Some(owner.send(&mut request).await?) };
        let is_refused = matches!(&done, Some(Done::Told(report)) if report.exit != Exit::Accepted);
        // The search can be long, so it follows the revocation.
        let exposure = match request.prediction() {
            Some(prediction) if !is_refused => self.exposure(&owner, &prediction.before, &serial).await,
            _ => None,
        };
        let mut predicted = request.preview().clone();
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
                request.observe(&accepted.confirmed).await.add_to(report)
            }
        };
        if let Some(exposure) = exposure {
            report.text += &exposure.text(&(shell_word(&title.to_string()) + &self.owner.repeated()));
            report.json["compromised"] = json!(exposure);
        }
        Ok(report)
    }

    async fn exposure(&self, owner: &Session, list: &AccessList, serial: &Serial) -> Option<Exposure> {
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
