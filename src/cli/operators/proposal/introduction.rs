//! `torrens proposal new introduce-key`

use crate::cli::support::output::Failure;
use crate::cli::support::pasted::find;
use torrens_registry::governance::Change;
use torrens_registry::governance::introduction::Introduction;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Do this before resolvers query the successor. The old key and its signature are served until the parent has replaced the DS
record, or until the signature is about to expire.

Example:
  torrens proposal new introduce-key signing/introduction.txt")]
pub struct Args {
    /// The result of `torrens zone introduce`
    #[arg(value_name = "FILE")]
    file: String,
}

impl Args {
    pub fn change(self) -> Result<Change, Failure> {
        Ok(Change::IntroduceKey(find(&self.file, "introduction", Introduction::parse)?))
    }
}
