//! Reads the state of a title's access that its report does not contain.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::connecting::read::escaped;
use crate::report::pages::CertificatePage;
use crate::report::protection::ProtectionReport;
use crate::{Client, NotConfirmed};
use torrens_registry::internal::access::{AliasTargets, GrantId, GrantTag};
use torrens_zone::name::Name;

/// The body of `GET /v1/titles/{name}/certificates/page`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PageWithTargets {
    #[serde(flatten)]
    pub page: CertificatePage,
    /// By serial number, if the client asked for names. Validations before protocol version 18 have no entry.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub alias_targets: BTreeMap<String, AliasTargets>,
}

/// The body of `GET /v1/titles/{name}/access`.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct AccessState {
    /// Oldest first.
    pub blocked_keys: Vec<BlockedKeyLine>,
    /// The pending requests, except an offer.
    pub waiting: Vec<PendingProtection>,
    /// The serial numbers of the first revoked certificates that do not fit into their CRL.
    pub unlisted: Vec<String>,
    /// The thumbprints of the ACME accounts that have lost a consent record, unless it was published again.
    pub removed_accounts: Vec<String>,
    /// A missing consent that was last seen before this sequence number counts as removed too.
    pub consents_removed_before: u64,
    /// Whether `removed_accounts` has lost an entry. Every missing consent then counts as removed.
    pub removed_accounts_truncated: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BlockedKeyLine {
    /// The SHA-256 digest of the SubjectPublicKeyInfo, in hexadecimal.
    pub key: String,
    pub by_owners: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PendingProtection {
    /// `owners`, `lock` or `recovery`.
    pub by: String,
    pub protection: ProtectionReport,
    /// If the request reports a theft, the grants that survive it.
    pub kept: Option<Vec<GrantId>>,
}

/// The body of `GET /v1/titles/{name}/withdrawn`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WithdrawnGrants {
    /// The title's sequence number.
    pub sequence: u64,
    /// Oldest first.
    pub tags: Vec<GrantTag>,
}

impl Client {
    /// `None` if the name is not registered, or the replicas' release has no such list.
    pub(crate) async fn withdrawn_grants(&self, name: &Name) -> Result<Option<WithdrawnGrants>, NotConfirmed> {
        let path = format!("/v1/titles/{}/withdrawn", escaped(name));
        Ok(self.read_if_supported(path, Some::<Option<WithdrawnGrants>>).await?.and_then(|agreed| agreed.body))
    }

    /// Unstable: returns `None` if the name is not registered, or the replicas' release lacks the route.
    #[doc(hidden)]
    pub async fn title_access(&self, name: &Name) -> Result<Option<AccessState>, NotConfirmed> {
        let path = format!("/v1/titles/{}/access", escaped(name));
        Ok(self.read_if_supported(path, Some::<Option<AccessState>>).await?.and_then(|agreed| agreed.body))
    }
}
