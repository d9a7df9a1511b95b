//! The options that locate and decrypt a replica's `secrets.key`.

use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::cli::support::output::Failure;
use crate::cli::support::packaged;
use torrens_client::shell::shell_word;
use torrens_server::config::SecretBundle;
use torrens_server::node::passphrase;

#[derive(Debug, clap::Args)]
pub struct SecretsArgs {
    /// Directory that contains secrets.key [default: the replica's directory, or /etc/torrens for the packaged replica]
    #[arg(long, value_name = "DIR")]
    pub keys: Option<PathBuf>,
    /// Read the passphrase for encrypted keys from this file instead of prompting
    #[arg(long, value_name = "FILE")]
    pub passphrase_file: Option<PathBuf>,
}

/// In every method, `dir` is the replica's directory.
impl SecretsArgs {
    pub fn directory<'a>(&'a self, dir: &'a Path) -> &'a Path {
        packaged::keys(self.keys.as_deref(), dir).unwrap_or(dir)
    }

    pub fn passphrase(&self, dir: &Path) -> Result<Zeroizing<String>, String> {
        passphrase::of_keys(self.passphrase_file.as_deref(), self.directory(dir))
    }

    pub fn load(&self, dir: &Path) -> Result<SecretBundle, Failure> {
        let secrets =
            SecretBundle::of_replica(dir, packaged::keys(self.keys.as_deref(), dir), &|| self.passphrase(dir));
        secrets.map_err(|error| {
            let is_missing = |dir: &Path| dir.join("secrets.key").try_exists().is_ok_and(|exists| !exists);
            let hint = match is_missing(dir) && is_missing(self.directory(dir)) {
                true => ". Pass the replica's directory with --dir, and that of secrets.key with --keys",
                false => "",
            };
            Failure::Usage(format!("{error}{hint}"))
        })
    }

    /// `--dir` and `--keys` as a later command must repeat them, each after a space.
    pub fn options(&self, dir: &Path) -> String {
        let paths = [("dir", Some(dir).filter(|dir| *dir != Path::new(packaged::DIR))), ("keys", self.keys.as_deref())];
        let option =
            |(name, path): (&str, Option<&Path>)| Some(format!(" --{name} {}", shell_word(&path?.to_string_lossy())));
        paths.into_iter().filter_map(option).collect()
    }
}
