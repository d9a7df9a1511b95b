//! `torrens cert revoke`

use std::path::PathBuf;

use crate::cli::operation::{Done, OwnerArgs};
use crate::cli::output::{Failure, Report};
use torrens_client::input::{self, InputError};
use torrens_registry::ca::crl::{Reason, Serial, serial_from_text, serial_of, serial_text};
use torrens_registry::directory::operation::Action;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Clients that check the CRL reject the certificate once they fetch a new CRL, which can take up to two
days. Other clients accept it until it expires. `torrens cert list NAME` shows serial numbers.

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
        let owner = self.owner.open()?;
        let serial = match (&self.serial, &self.cert) {
            (Some(serial), _) => *serial,
            (None, Some(file)) => {
                let der = input::read_der(file, &["CERTIFICATE"])?;
                let none = || InputError::new(file, None, "does not contain a certificate issued by this CA");
                serial_of(&der).ok_or_else(none)?
            }
            (None, None) => return Err(Failure::Usage("specify the certificate with --cert or --serial".to_owned())),
        };
        Ok(match owner.act(Action::RevokeCertificate { serial, reason: self.reason.code() }).await? {
            Done::Told(report) => report,
            Done::Accepted(accepted) => accepted.report(&format!(
                "Certificate {} is revoked. An updated CRL will be available within a minute:\n  torrens cert crl --out ca.crl{}\n",
                serial_text(&serial),
                self.owner.cluster.option()
            )),
        })
    }
}
