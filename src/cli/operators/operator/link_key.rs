//! `torrens operator link-key`

use std::path::PathBuf;

use serde_json::json;

use crate::cli::operators::secrets::SecretsArgs;
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::packaged;
use torrens_server::node::membership::{new_link_key, seat};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The link key authenticates a replica to its peers and clients. This command stores a new one in DIR/link-keys, encrypted
with a key from secrets.key, and prints the proposal that activates it. The replica keeps its current key until a quorum
approves, and then switches without a restart.

Example:
  torrens operator link-key")]
pub struct Args {
    /// The replica's directory
    #[arg(long, value_name = "DIR", default_value = packaged::DIR)]
    dir: PathBuf,
    #[command(flatten)]
    secrets: SecretsArgs,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let secrets = self.secrets.load(&self.dir)?;
        let made = seat(&self.dir, secrets.id).and_then(|id| Ok((id, new_link_key(&self.dir, &secrets)?)));
        let (id, endorsed) = made.map_err(|error| Failure::Usage(format!("{error:#}")))?;
        let (key, options) = (endorsed.key, self.secrets.options(&self.dir));
        let text = format!(
            "Stored the new link key {key} of {id}. Make a new backup, and then propose the key:\n  \
             torrens proposal new member {} --link-key {endorsed}{options}\n",
            id.0
        );
        Ok(Report::accepted(text, json!({ "replica": id.0, "key": key.to_string(), "token": endorsed.to_string() })))
    }
}
