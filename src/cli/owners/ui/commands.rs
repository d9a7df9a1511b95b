//! Builds the command lines of the owner commands, and runs them in this process.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::Parser;

use crate::cli::Cli;
use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::operation::{Owner, OwnerArgs};
use crate::cli::support::output::{Failure, Report, redact_usage_error};
use torrens_client::input::InputError;
use torrens_client::signer::Signer;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;

/// The options that `torrens ui` passes on.
pub(super) struct Commands {
    pub keys: Vec<Key>,
    pub cluster: ClusterArgs,
    /// The cluster's zones at the start.
    pub zones: Vec<Name>,
    pub certificates: PathBuf,
}

/// Each command reads the file itself, so no secret stays in memory between tasks.
pub(super) struct Key {
    pub file: PathBuf,
    pub public: PublicKey,
}

impl Commands {
    pub(super) fn new(files: Vec<PathBuf>, cluster: ClusterArgs, certificates: &Path) -> Result<Self, Failure> {
        let mut keys: Vec<Key> = Vec::new();
        for file in files {
            let public = Signer::load(&file)?.public();
            if !file.is_file() {
                return Err(InputError::new(&file, None, "is not a regular file, but is read for each task").into());
            }
            if keys.iter().all(|key| key.public != public) {
                keys.push(Key { file, public });
            }
        }
        let zones = cluster.client()?.cluster().zones.iter().map(|zone| zone.name.clone()).collect();
        let certificates = std::path::absolute(certificates)
            .map_err(|error| InputError::new(certificates, None, error.to_string()))?;
        Ok(Self { keys, cluster, zones, certificates })
    }

    pub(super) fn key(&self, index: usize) -> Result<&Key, Failure> {
        self.keys.get(index).ok_or_else(|| Failure::Usage(format!("there is no key {index}")))
    }

    /// Starts a command line with a subcommand such as `title show`, and the cluster's options.
    pub(super) fn line(&self, subcommand: &'static str) -> Result<Line, Failure> {
        let words = subcommand.split_whitespace().map(OsString::from).collect();
        Ok(Line { words, positionals: Vec::new() }
            .option("cluster", self.cluster.file()?)
            .option("timeout", self.cluster.timeout.as_secs_f64().to_string())
            .optional("state", self.cluster.state.as_ref()))
    }
}

/// A command line in which no text from the page can become an option.
#[derive(Clone)]
pub(super) struct Line {
    words: Vec<OsString>,
    positionals: Vec<OsString>,
}

/// A line without a subcommand.
#[derive(Parser)]
pub(super) struct Bare {
    #[command(flatten)]
    pub owner: OwnerArgs,
}

impl Line {
    /// Appends a positional argument.
    pub(super) fn name(mut self, name: &str) -> Self {
        self.positionals.push(name.into());
        self
    }

    pub(super) fn flag(mut self, flag: &'static str, is_set: bool) -> Self {
        self.words.extend(is_set.then(|| format!("--{flag}").into()));
        self
    }

    pub(super) fn option(mut self, option: &'static str, value: impl AsRef<OsStr>) -> Self {
        let mut word = OsString::from(format!("--{option}="));
        word.push(value);
        self.words.push(word);
        self
    }

    pub(super) fn optional(self, option: &'static str, value: Option<impl AsRef<OsStr>>) -> Self {
        value.into_iter().fold(self, |line, value| line.option(option, value))
    }

    pub(super) async fn run(self) -> Result<Report, Failure> {
        Box::pin(self.parse::<Cli>()?.command.run()).await
    }

    /// For a line without a subcommand.
    pub(super) fn owner(self) -> Result<Owner, Failure> {
        self.parse::<Bare>()?.owner.open()
    }

    pub(super) fn arguments(self) -> impl Iterator<Item = OsString> {
        [OsString::from("torrens")].into_iter().chain(self.words).chain(["--".into()]).chain(self.positionals)
    }

    pub(super) fn parse<P: Parser>(self) -> Result<P, Failure> {
        P::try_parse_from(self.arguments()).map_err(|error| {
            // The later paragraphs are about the usage of the command line.
            let text = redact_usage_error(error).to_string();
            Failure::Usage(text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default().into())
        })
    }
}
