//! `--settings-from`, for `torrens network join` and `torrens operator join`.

use std::path::{Path, PathBuf};

use crate::cli::support::output::Failure;
use torrens_server::node::carry_over::Settings;

#[derive(Debug, clap::Args)]
pub struct SettingsArgs {
    /// Your previous replica's directory, or a backup of it. Carries over transfers, TSIG keys, parents, primaries and
    /// the other local settings of its replica.toml
    #[arg(long, value_name = "DIR")]
    settings_from: Option<PathBuf>,
}

/// The settings, read before a long wait so that a wrong path fails at once.
pub struct CarryOver(Option<Settings>);

fn failure(error: &anyhow::Error) -> Failure {
    Failure::Usage(format!("--settings-from: {error:#}"))
}

impl SettingsArgs {
    pub fn read(&self) -> Result<CarryOver, Failure> {
        self.settings_from.as_deref().map(Settings::read).transpose().map(CarryOver).map_err(|error| failure(&error))
    }
}

impl CarryOver {
    pub fn is_requested(&self) -> bool {
        self.0.is_some()
    }

    pub fn apply(&self, home: &Path) -> Result<(), Failure> {
        let Some(settings) = &self.0 else { return Ok(()) };
        for warning in settings.carry_over(home).map_err(|error| failure(&error))? {
            eprintln!("warning: {warning}");
        }
        eprintln!(
            "carried the settings over to {}. If the old machine was compromised, replace its TSIG keys, cookie secrets \
             and TLS key, and review its check commands",
            home.join("replica.toml").display()
        );
        Ok(())
    }
}
