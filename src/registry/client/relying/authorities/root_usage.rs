//! Reads which certificates depend on a root, and when it retires.

use serde::{Deserialize, Serialize};

use crate::{Client, NotConfirmed};
use torrens_core::time::Timestamp;

/// A page of `GET /v1/roots/{number}`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RootUsage {
    /// When a planned retirement removes the root from the trust bundle.
    pub retires: Option<Timestamp>,
    pub certificates: Vec<DependentCertificate>,
    /// The position at which the next page starts.
    pub next: Option<u64>,
}

/// A valid certificate that was offered with a chain to the root.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DependentCertificate {
    pub serial: String,
    /// Its first host name or address.
    pub subject: String,
    pub expires: Timestamp,
}

impl RootUsage {
    /// Returns `None` if the replicas' release lacks the route.
    pub async fn read(client: &Client, root: u32, from: u64) -> Result<Option<Self>, NotConfirmed> {
        let agreed = client.read_if_supported(format!("/v1/roots/{root}?from={from}"), Some::<Self>).await?;
        Ok(agreed.map(|agreed| agreed.body))
    }

    /// Reads only [`Self::retires`].
    pub async fn retirement(client: &Client, root: u32) -> Result<Option<Timestamp>, NotConfirmed> {
        Ok(Self::read(client, root, u64::MAX).await?.and_then(|usage| usage.retires))
    }
}
