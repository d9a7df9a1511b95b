//! `torrens operator erase-shares`

use std::path::PathBuf;

use serde_json::json;

use crate::cli::output::{Failure, Report};
use crate::cli::packaged;
use crate::cli::secrets::SecretsArgs;
use torrens_server::node::superseded;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
After the first epoch change, a replica erases its founding key shares from secrets.key. It cannot do so if the file has a
passphrase, is read-only or is a systemd credential, and `torrens status` then asks for this command. It erases only the
shares that the replica has found to be superseded. The replica may be running.

Example:
  torrens operator erase-shares")]
pub struct Args {
    /// The replica's directory
    #[arg(long, value_name = "DIR", default_value = packaged::DIR)]
    dir: PathBuf,
    #[command(flatten)]
    secrets: SecretsArgs,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let erased =
            superseded::erase(&self.dir, self.secrets.directory(&self.dir), &|| self.secrets.passphrase(&self.dir));
        let erased = erased.map_err(|error| Failure::Usage(format!("{error:#}")))?;
        let text = match erased {
            true => {
                "Erased the superseded key shares. Replace every copy of secrets.key, including those in backups.\n"
            }
            false => "The replica has reported no superseded key shares in secrets.key; nothing was changed.\n",
        };
        Ok(Report::accepted(text, json!({ "result": if erased { "erased" } else { "unchanged" } })))
    }
}
