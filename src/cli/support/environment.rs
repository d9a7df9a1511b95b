//! Options that environment variables supply.

use std::env;
use std::ffi::OsString;
use std::path::Path;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command};

use torrens_client::shell::shell_word;

const KEY_FILE: &str = "TORRENS_KEY_FILE";

/// Parses the command line. `TORRENS_KEY_FILE` applies only if the command would otherwise fail for lack of `--key`,
/// because an optional `--key` changes what a command does.
pub(crate) fn matches(command: &mut Command) -> Result<ArgMatches, clap::Error> {
    let mut words: Vec<OsString> = env::args_os().collect();
    match (command.try_get_matches_from_mut(&words), env::var_os(KEY_FILE)) {
        (Err(error), Some(file)) if lacks_key(&error) && !file.is_empty() => {
            let end_of_options = words.iter().position(|word| word == "--").unwrap_or(words.len());
            words.insert(end_of_options, ["--key=".into(), file].into_iter().collect());
            command.try_get_matches_from_mut(words)
        }
        (result, _) => result,
    }
}

fn lacks_key(error: &clap::Error) -> bool {
    let Some(ContextValue::Strings(options)) = error.get(ContextKind::InvalidArg) else { return false };
    error.kind() == ErrorKind::MissingRequiredArgument && options.iter().any(|option| option.starts_with("--key "))
}

pub(crate) fn supplies(variable: &str, file: &Path) -> bool {
    env::var_os(variable).is_some_and(|value| value == file)
}

/// The `--key` options of a suggested command, each with a leading space.
pub(crate) fn key_options(files: &[impl AsRef<Path>]) -> String {
    match files {
        [only] if supplies(KEY_FILE, only.as_ref()) => String::new(),
        _ => files.iter().map(|file| format!(" --key {}", shell_word(&file.as_ref().to_string_lossy()))).collect(),
    }
}
