//! `torrens key passkey`

use std::path::PathBuf;

use super::created;
use crate::cli::support::output::{Failure, Report};
use torrens_client::internal::durable;
use torrens_client::keyfile;
use torrens_client::passkey::Passkey;
use torrens_client::signer::{SignerError, ask_to_open};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Your browser or phone stores the private key. The output file only identifies the passkey and
contains no secret. Pass it to --key like a key file, then confirm each operation in your browser.

The passkey belongs to the site torrens.localhost. From protocol version 17, replicas accept its
signatures only from ports 28461 to 28468, so do not forward those ports to another host.

Examples:
  torrens key passkey --out me.passkey
  torrens title register alice.names.example. --key me.passkey --cluster cluster.toml
  torrens key passkey --recover --out me.passkey")]
pub struct Args {
    /// Output file; must not exist
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Recreate the file of an existing passkey
    #[arg(long)]
    recover: bool,
    /// Use the site localhost, as earlier releases did. A page on any local port can then ask for the passkey
    #[arg(long)]
    any_port: bool,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let Self { out, recover, any_port } = self;
        let unwritten = |error| Failure::Usage(format!("{}: cannot be written: {error}", out.display()));
        // Fails before the browser stores a passkey, and leaves no empty file if the user interrupts the wait.
        drop(keyfile::create_new(&out)?);
        std::fs::remove_file(&out).map_err(unwritten)?;
        let passkey = match (recover, any_port) {
            (false, false) => Passkey::make(ask_to_open),
            (false, true) => Passkey::make_for_any_port(ask_to_open),
            (true, false) => Passkey::recover(ask_to_open).inspect_err(|_| {
                tracing::warn!("if an earlier release created the passkey, add --any-port");
            }),
            (true, true) => Passkey::recover_for_any_port(ask_to_open),
        };
        let passkey = passkey.map_err(SignerError::from)?;
        durable::create(&out, passkey.to_text().as_bytes(), 0o600).map_err(unwritten)?;
        let (file, option) = (out.display(), if any_port { " --any-port" } else { "" });
        let advice = format!("Wrote {file}. If you lose it, run `torrens key passkey --recover{option} --out FILE`.");
        let mut report = created(passkey.public(), &out, &advice);
        // Scripts take all of standard output as the key.
        let key_line = format!("{}\n", passkey.public());
        eprint!("{}", report.text.split_off(key_line.len()));
        Ok(report)
    }
}
