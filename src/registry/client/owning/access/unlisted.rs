//! Warns of revocations that do not fit into the CRL.

use crate::Client;
use torrens_zone::name::Name;

const MAX_SHOWN: usize = 50;

pub fn unlisted_warning(serials: &[String]) -> Option<String> {
    let (shown, rest) = serials.split_at(serials.len().min(MAX_SHOWN));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    (!serials.is_empty()).then(|| {
        format!(
            "the CRL is full, so clients still accept these revoked certificates: {}{more}. Contact the cluster's operators",
            shown.join(", ")
        )
    })
}

impl Client {
    /// Unstable: logs the title's warning, and returns its serial numbers.
    #[doc(hidden)]
    pub async fn warn_of_unlisted(&self, title: &Name) -> Vec<String> {
        let state = self.title_access(title).await;
        let state = state
            .inspect_err(|error| tracing::warn!("cannot check that the CRL lists the revocations of {title}: {error}"));
        let serials = state.ok().flatten().unwrap_or_default().unlisted;
        unlisted_warning(&serials).iter().for_each(|warning| tracing::warn!("{warning}"));
        serials
    }
}
