//! `torrens operator copy-keys`

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use serde_json::json;
use zeroize::Zeroizing;

use crate::cli::output::{Exit, Failure, Report};
use crate::cli::packaged;
use crate::cli::secrets::SecretsArgs;
use crate::cli::setup::failure;
use crate::cli::setup::key_copy::{self, KeyCopy};
use torrens_server::config::{ReplicaConfig, SecretBundle};
use torrens_server::node::superseded;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A restore needs this copy, because automatic backups omit secrets.key. An earlier copy in the directory is replaced, and keeps
its passphrase. The exit code is 1 if the new copy fails its check, as on the replica's own disk.

Example:
  torrens operator copy-keys --key-copy /media/usb/keys")]
pub struct Args {
    #[command(flatten)]
    copy: CopyArgs,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        if superseded::is_pending(&self.copy.dir) {
            return Err(failure("secrets.key has superseded shares: run `torrens operator erase-shares` instead"));
        }
        let copy = self.copy.prepare()?.ok_or_else(|| failure("name the copy's directory with --key-copy"))?;
        self.copy.write(&copy, Report::accepted("", json!({ "result": "copied" })))
    }
}

#[derive(clap::Args)]
pub(super) struct CopyArgs {
    /// The replica's directory
    #[arg(long, value_name = "DIR", default_value = packaged::DIR)]
    pub dir: PathBuf,
    /// Directory on removable storage for your encrypted copy of secrets.key [default: ask]
    #[arg(long, value_name = "DIR")]
    key_copy: Option<PathBuf>,
    #[command(flatten)]
    pub secrets: SecretsArgs,
    #[arg(skip)]
    entered: OnceLock<Result<Zeroizing<String>, String>>,
}

impl std::fmt::Debug for CopyArgs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CopyArgs").field("dir", &self.dir).field("key_copy", &self.key_copy).finish_non_exhaustive()
    }
}

impl CopyArgs {
    /// The passphrase of the replica's own `secrets.key`, which the operator enters only once.
    pub fn passphrase(&self) -> Result<Zeroizing<String>, String> {
        self.entered.get_or_init(|| self.secrets.passphrase(&self.dir)).clone()
    }

    fn load(&self) -> Result<SecretBundle, Failure> {
        let keys = self.secrets.directory(&self.dir);
        SecretBundle::of_replica(keys, Some(keys), &|| self.passphrase()).map_err(failure)
    }

    /// Asks all questions, and changes no key.
    pub fn prepare(&self) -> Result<Option<KeyCopy>, Failure> {
        let (dir, keys) = (&self.dir, self.secrets.directory(&self.dir));
        let id = ReplicaConfig::read(&dir.join("replica.toml")).map_err(failure)?.id;
        let check = |path: &Path| key_copy::check(dir, path).and_then(|path| key_copy::check(keys, &path));
        let directory = match &self.key_copy {
            Some(path) => Some(check(path).map_err(failure)?),
            None => key_copy::ask(dir, None, check)?,
        };
        let Some(directory) = directory else { return Ok(None) };
        let secrets = self.load()?;
        if secrets.id != id {
            return Err(failure(format!("secrets.key does not belong to the replica in {}", dir.display())));
        }
        let copy = KeyCopy::prepare(directory, self.secrets.passphrase_file.as_deref(), None).map_err(failure)?;
        copy.check_owner(&secrets).map_err(failure)?;
        Ok(Some(copy))
    }

    pub fn write(&self, copy: &KeyCopy, mut report: Report) -> Result<Report, Failure> {
        let (objection, shown) = (copy.write(&self.dir, &self.load()?).map_err(failure)?, copy.directory.display());
        match &objection {
            Some(objection) => (report.exit, report.text) = (Exit::Faulty, format!("{}{objection}.\n", report.text)),
            None => report.text += &format!("Wrote and proved the copy in {shown}. Take that storage offline.\n"),
        }
        report.json["key_copy"] = json!({ "directory": shown.to_string(), "failure": objection });
        Ok(report)
    }
}
