//! `torrens completions`

use clap::CommandFactory;
use clap_complete::Shell;
use serde_json::Value;

use crate::cli::Cli;
use crate::cli::support::output::{Failure, Report};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  torrens completions bash > ~/.local/share/bash-completion/completions/torrens
  torrens completions fish > ~/.config/fish/completions/torrens.fish
  torrens completions zsh > /usr/local/share/zsh/site-functions/_torrens")]
pub struct Args {
    /// Shell to generate the script for
    shell: Shell,
}

impl Args {
    pub fn run(&self) -> Result<Report, Failure> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut Cli::command(), "torrens", &mut script);
        let script = String::from_utf8(script).expect("made of our own texts");
        Ok(Report::accepted(script, Value::Null))
    }
}
