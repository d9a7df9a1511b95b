//! `torrens cert revoke`

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::exposure::Exposure;
use super::{compromise, names};
use crate::cli::support::access::{AccessList, DryRun};
use crate::cli::support::operation::{Done, OwnerArgs, RequestReport, Session, denial};
use crate::cli::support::output::{Failure, Report};
use torrens_client::input::InputError;
use torrens_client::internal::keys::Key;
use torrens_client::shell::shell_word;
use torrens_registry::ca::crl::{Reason, Serial, serial_from_text, serial_of, serial_text};
use torrens_registry::directory::refusal::Refusal;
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
    /// File with the certificates to revoke (PEM or DER)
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

/// The file's end-entity certificates, at least one.
fn read(file: &Path) -> Result<BTreeMap<Serial, Option<LostCertificate>>, InputError> {
    let mut certificates = BTreeMap::new();
    for key in Key::load(file)? {
        let Key::Tls { certificate: Some(der), .. } = &key else {
            tracing::warn!("{}: skipped {}, which is not a certificate", file.display(), key.label());
            continue;
        };
        match serial_of(der) {
            Some(serial) => _ = certificates.insert(serial, LostCertificate::from_der(der)),
            None => tracing::warn!("{}: skipped {}, which another CA issued", file.display(), key.label()),
        }
    }
    if certificates.is_empty() {
        return Err(InputError::new(file, None, "does not contain a certificate issued by this CA"));
    }
    Ok(certificates)
}

#[derive(Default, serde::Serialize)]
struct Revocation {
    serials: Vec<String>,
    /// The key of the last certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    compromised: Option<Exposure>,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let mut owner = self.owner.open()?;
        let certificates = match (self.serial, &self.cert) {
            (Some(serial), _) => [(serial, None)].into(),
            (None, Some(file)) => read(file)?,
            (None, None) => return Err(Failure::Usage("specify the certificate with --cert or --serial".to_owned())),
        };
        if certificates.len() > 1 && (owner.receipt.is_some() || !owner.cosigners.is_empty()) {
            return Err(Failure::Usage(
                "the file has several certificates, but --cosigner and --receipt apply to one: use --serial, or \
                 `torrens title access --remove FILE`"
                    .into(),
            ));
        }
        owner.name = names::title_of(&owner.client, &owner.name).await?;
        let mut text = String::new();
        let mut removed = BTreeSet::new();
        let mut revoked: Option<RequestReport<Revocation>> = None;
        let mut serials = Vec::new();
        let mut unknown = Vec::new();
        for (serial, certificate) in certificates {
            let report = self.revoke(&owner, serial, certificate).await.inspect_err(|_| {
                serials
                    .iter()
                    .for_each(|serial| tracing::warn!("the certificate {serial} was revoked before this failure"));
            })?;
            let is_not_valid =
                |code| [Refusal::NoSuchCertificate.code(), Refusal::AlreadyRevoked.code()].contains(&code);
            match &report.done {
                Done::Refused(denial) if is_not_valid(&denial.code) => {
                    unknown.push((serial, denial.clone()));
                    continue;
                }
                Done::Refused(_) => {}
                _ => serials.push(serial_text(&serial)),
            }
            text += &report.to_string();
            removed.extend(report.access.iter().flat_map(|change| change.removed.clone()));
            if matches!(revoked.insert(report).done, Done::Refused(_)) {
                break;
            }
        }
        let Some(mut report) = revoked else { return Ok(unknown.remove(0).1.into()) };
        for (serial, _) in &unknown {
            tracing::warn!(
                "{} has no valid certificate {}, which is also in the file",
                owner.name,
                serial_text(serial)
            );
        }
        report.details.get_or_insert_default().serials = serials;
        if let Some(change) = &mut report.access {
            change.removed = Vec::from_iter(removed);
        }
        Ok(Report { text, ..report.into() })
    }

    async fn revoke(
        &self,
        owner: &Session,
        serial: Serial,
        certificate: Option<LostCertificate>,
    ) -> Result<RequestReport<Revocation>, Failure> {
        let refused = |denial| RequestReport::from(Done::Refused(denial)).with(Revocation::default());
        let mut request = match owner.api().revoke_certificate(&serial_text(&serial), self.reason).await {
            Ok(request) => request.with_certificate(certificate),
            Err(error) => return denial(&owner.client, error).await.map(refused),
        };
        self.preview.check(request.prediction())?;
        let done =
            if self.preview.dry_run { Done::DryRun { conflict: None } } else { owner.send(&mut request).await? };
        if let Done::Refused(denial) = done {
            return Ok(refused(denial));
        }
        // The search can be long, so it follows the revocation.
        let exposure = match request.prediction() {
            Some(prediction) => self.exposure(owner, &prediction.before, &serial).await,
            None => None,
        };
        let mut report = RequestReport::from(done);
        if let Some(accepted) = report.accepted() {
            let serial = serial_text(&serial);
            exposure.iter().for_each(|exposure| compromise::remember(&owner.client, exposure.digest, &serial));
            report.access = Some(request.observe(&accepted.confirmed).await);
            report.summary = format!(
                "Certificate {serial} is revoked. An updated CRL will be available within a minute:\n  \
                 torrens cert crl --out ca.crl{}\n",
                self.owner.cluster.option()
            );
        } else {
            let predicted = report.access.insert(request.preview().clone());
            predicted.removed.extend(exposure.iter().filter(|it| it.blocked).flat_map(|it| it.certificates.clone()));
            predicted.removed.sort();
        }
        let arguments = shell_word(&owner.name.to_string()) + &self.owner.repeated();
        report.advice.extend(exposure.as_ref().map(|exposure| exposure.text(&arguments)));
        Ok(report.with(Revocation { serials: Vec::new(), compromised: exposure }))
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
