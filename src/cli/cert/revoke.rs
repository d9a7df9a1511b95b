//! `torrens cert revoke`

use std::path::PathBuf;

use crate::ca::crl::{Reason, Serial, serial_from_text, serial_of, serial_text};
use crate::cli::operation::{Done, OwnerArgs};
use crate::cli::output::{Failure, Report};
use crate::client::input::{self, InputError};
use crate::directory::operation::Action;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Whoever checks certificates against the list of revoked ones refuses it from then on, which is up to two days later;
everybody else when it ends. `torrens cert list NAME` shows serial numbers.

Examples:
  torrens cert revoke alice.names.example. --key alice.key --cert chain.pem --reason keyCompromise
  torrens cert revoke alice.names.example. --key alice.key --serial 5C0F…")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// The certificate: PEM or DER
    #[arg(long, value_name = "FILE", required_unless_present = "serial", conflicts_with = "serial")]
    cert: Option<PathBuf>,
    /// Its serial number, in hexadecimal digits
    #[arg(long, value_name = "DIGITS", value_parser = parse_serial)]
    serial: Option<Serial>,
    /// unspecified, keyCompromise, affiliationChanged, superseded or cessationOfOperation
    #[arg(long, value_name = "REASON", default_value = "unspecified", value_parser = parse_reason)]
    reason: Reason,
}

fn parse_serial(text: &str) -> Result<Serial, String> {
    serial_from_text(text).ok_or_else(|| "serial numbers of this authority have 40 hexadecimal digits".to_owned())
}

fn parse_reason(text: &str) -> Result<Reason, String> {
    let found = Reason::ALL.into_iter().find(|reason| reason.to_string().eq_ignore_ascii_case(text));
    found.ok_or_else(|| format!("use one of {}", Reason::ALL.map(|reason| reason.to_string()).join(", ")))
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        let serial = match (&self.serial, &self.cert) {
            (Some(serial), _) => *serial,
            (None, Some(file)) => {
                let der = input::read_der(file, &["CERTIFICATE"])?;
                let none = || InputError::new(file, None, "holds no certificate of this authority");
                serial_of(&der).ok_or_else(none)?
            }
            (None, None) => return Err(Failure::Usage("name a certificate by --cert or --serial".to_owned())),
        };
        Ok(match owner.act(Action::RevokeCertificate { serial, reason: self.reason.code() }).await? {
            Done::Told(report) => report,
            Done::Accepted(accepted) => accepted.report(&format!(
                "The certificate {} is revoked. The list that says so is there within a minute:\n  torrens cert crl --out ca.crl{}\n",
                serial_text(&serial),
                self.owner.cluster.option()
            )),
        })
    }
}
