//! The parts of `torrens status` that have a request of their own.

use serde_json::Value;

use torrens_client::diagnosis::Trouble;
use torrens_client::health::MemberNames;
use torrens_client::internal::Problem;
use torrens_client::{Client, NotConfirmed};

pub(super) struct Section {
    /// Its field in the JSON output.
    pub key: &'static str,
    pub json: Value,
    /// Empty, or a blank line followed by whole lines.
    pub text: String,
    pub troubles: Vec<Problem>,
}

/// `None` if the cluster has nothing to report in a section.
pub(super) type Read = Result<Option<Section>, NotConfirmed>;

/// Reads all sections concurrently. The status matters most when reads fail, so this returns the sections that could be
/// read, and the first error.
pub(super) async fn all(client: &Client, names: &MemberNames) -> (Vec<Section>, Option<NotConfirmed>) {
    let reads = <[Read; _]>::from(tokio::join!(
        super::recoveries::section(client),
        super::authorities::section(client),
        super::denial::section(client),
        super::prefixes::section(client),
        super::safeguards::section(client),
        super::proposals::section(client, names),
        super::zone_keys::section(client),
    ));
    let error = reads.iter().find_map(|read| read.as_ref().err().cloned());
    (reads.into_iter().flatten().flatten().collect(), error)
}

/// A part that could not be read may hide a problem.
pub(super) fn incomplete(error: &NotConfirmed) -> Trouble {
    let what = format!("this report is incomplete, because a request was {error}");
    Trouble { replica: None, what, remedy: "resolve any other problem, and run `torrens status` again".into() }
}
