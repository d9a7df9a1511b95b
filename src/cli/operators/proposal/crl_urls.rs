//! `torrens proposal new crl-urls`

use torrens_registry::governance::Change;
use torrens_registry::governance::crl_urls::CrlUrlsChange;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Certificates that are valid for more than 7 days list these URLs. Name at least f + 1 replicas, or caches of them.
The URLs then stop following the member list.

The issuing CA's certificate lists them too, so the root must sign a new one: see `torrens root --help`. Before protocol
version 16, request that with `torrens proposal new roll-issuer --keep-key`.

Example:
  torrens proposal new crl-urls http://a.example:5304/ca.crl http://b.example:5304/ca.crl")]
pub struct Args {
    /// An http:// URL that serves a replica's /ca.crl
    #[arg(value_name = "URL", required = true)]
    urls: Vec<String>,
}

impl Args {
    pub fn change(self) -> Change {
        Change::CrlUrls(CrlUrlsChange { urls: self.urls })
    }
}
