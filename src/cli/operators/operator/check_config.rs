//! `torrens operator check-config`

use std::path::PathBuf;

use serde_json::json;

use crate::cli::operators::secrets::SecretsArgs;
use crate::cli::support::output::{Exit, Failure, Report};
use crate::cli::support::packaged;
use torrens_server::internal::check_replica;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads replica.toml, the keys and the certificates as a start would, and checks the listen addresses and the permissions of
the data. Run as root, it does so as the replica's user. It changes nothing, and the replica can keep running. It does not
check whether the ports are free. The exit code is 1 if it finds an error.

Example:
  torrens operator check-config && systemctl restart torrens-replica")]
pub struct Args {
    /// The replica's directory
    #[arg(long, value_name = "DIR", default_value = packaged::DIR)]
    dir: PathBuf,
    #[command(flatten)]
    secrets: SecretsArgs,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let errors = check_replica(&self.dir, self.secrets.directory(&self.dir), &self.secrets.load(&self.dir)?);
        let errors: Vec<_> = errors.iter().map(|error| format!("{error:#}")).collect();
        let (exit, text) = match errors.is_empty() {
            true => (Exit::Accepted, "The configuration is valid.\n".into()),
            false => (Exit::Faulty, errors.iter().map(|error| format!("error: {error}\n")).collect()),
        };
        Ok(Report { exit, text, json: json!({ "errors": errors }) })
    }
}
