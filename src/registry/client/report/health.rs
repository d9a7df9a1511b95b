//! The body of `GET /v1/health`: conditions that only the replica itself can observe. Clients cannot verify them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::as_text;
use crate::operating::health::condition::Condition;
use torrens_core::time::Timestamp;
use torrens_registry::ca::lifetime::Lifetime;
use torrens_registry::governance::root_holders::RootHolders;
use torrens_zone::name::Name;

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
#[doc(hidden)]
pub struct HealthReport {
    /// Why `/readyz` fails, if it does.
    pub not_ready: Option<String>,
    /// How far the system clock is ahead of the time that the replica uses; 0 while it accepts the clock.
    pub clock_rejected_seconds: u64,
    /// How long work has been waiting without any commit being executed.
    pub ordering_stalled_seconds: u64,
    /// How long signatures have been pending without the backlog shrinking.
    pub signing_stalled_seconds: u64,
    /// The cluster renews its CRL only while it has unexpired certificates.
    pub crl_required: bool,
    /// Whether the replica should have a TLS certificate.
    pub tls_configured: bool,
    /// The certificate in use for DoT, DoH, DoQ and HTTPS, if one is loaded. Of several, the first to expire.
    pub tls_certificate: Option<Lifetime>,
    /// Why the replica cannot obtain, renew or store a certificate from the cluster's CA.
    pub tls_problem: Option<String>,
    /// The `id` in its `replica.toml`.
    pub peer_id: Option<u8>,
    /// `member`, `joining`, `former` or `removed`.
    pub role: Option<String>,
    /// Whether it has left the cluster, and the new epoch has signed a state root.
    pub may_stop: bool,
    /// Whether `secrets.key` still has shares of an earlier epoch, because the replica cannot rewrite it.
    pub unerased_shares: bool,
    /// One entry for each zone that comes from a hidden primary.
    pub primaries: Vec<PrimaryHealth>,
}

/// The whole body: a [`HealthReport`], and the fields that later releases have added.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Diagnosis {
    #[serde(flatten)]
    pub health: HealthReport,
    /// The names of the members, newcomers and former members, by peer id.
    pub names: BTreeMap<u8, String>,
    /// Why the replica has no working link to a member, by seat.
    pub link_errors: BTreeMap<u8, String>,
    pub findings: Vec<Finding>,
    /// The replica has not loaded its state. It serves zones and CRLs, but no other part of the API.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub serve_only: bool,
    /// The earliest expiration of the RRSIGs that the replica serves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signed_until: Option<Timestamp>,
    /// The port on which a replica in standby serves DNS, while another has the published one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby_port: Option<u16>,
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub root_holders: Vec<RootHolders>,
    /// The revision of the roots and issuers that the replica has executed. Its proof follows a little later.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authorities_revision: Option<u64>,
    /// Protocol violations in lower rounds are more than a day old.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recent_round: Option<u64>,
    /// The newest backup is missing or outdated, and a scheduled one is expected shortly.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub backup_pending: bool,
    /// The replica orders its TLS certificate from the cluster's CA, and has none yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tls_pending: bool,
    /// The epoch of a recovery decision that the replica knows of, and that outranks its own history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outranked_by: Option<u64>,
    /// Unstable: the class of [`HealthReport::not_ready`].
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
}

/// A problem that a replica has found in its state. Correct replicas of one release word it identically.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Finding {
    /// A stable identifier, such as `parent-ds`.
    pub kind: String,
    /// The affected zone, if there is one.
    pub zone: Option<Name>,
    /// Unstable: the affected root, if there is one.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root: Option<u32>,
    /// Unstable: the kind of proposal that the remedy leads to, if any.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proposal: Option<String>,
    /// Whether it concerns only this replica. Otherwise clients need f + 1 replicas to report it.
    pub local: bool,
    /// Whether clients are affected already.
    pub failed: bool,
    /// "The", the subject and the detail form a sentence.
    pub subject: String,
    pub detail: String,
    pub remedy: String,
}

impl Finding {
    /// A warning about the whole cluster.
    pub fn new(kind: &str, subject: impl Into<String>, detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        let (subject, detail, remedy) = (subject.into(), detail.into(), remedy.into());
        Self { kind: kind.into(), subject, detail, remedy, ..Self::default() }
    }
}

/// A zone's hidden primary as one replica sees it. The primary's address is not disclosed.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[doc(hidden)]
pub struct PrimaryHealth {
    #[serde(with = "as_text")]
    pub zone: Name,
    /// Whether this replica polls a primary for the zone.
    pub configured: bool,
    /// Why the latest SOA query or transfer failed, if it did.
    pub error: Option<String>,
    /// The latest successful poll since the replica started.
    pub last_success: Option<Timestamp>,
    /// Serial of the version transferred last.
    pub serial: Option<u32>,
    /// The primary's serial of the version that the cluster has adopted.
    pub adopted_serial: u32,
    /// Whether the version transferred last was older than the adopted one (RFC 1982).
    pub serial_regressed: bool,
    /// Why this replica rejected that version, if for another reason.
    pub rejected: Option<String>,
    /// How long a newer version has been waiting without the cluster adopting any.
    pub unadopted_seconds: u64,
    /// The newest version that is held or waits for check commands.
    #[serde(default)]
    pub pending: Option<PendingVersion>,
}

/// A version from a primary that the cluster has received but not adopted.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[doc(hidden)]
pub struct PendingVersion {
    /// The id by which operators release it, in hexadecimal.
    pub id: String,
    pub serial: u32,
    pub since: Timestamp,
    /// Whether it needs a release. Otherwise it waits for the results of check commands.
    pub held: bool,
    pub reasons: Vec<String>,
}

impl PrimaryHealth {
    /// The state before the first poll.
    pub fn new(zone: Name, configured: bool) -> Self {
        Self {
            zone,
            configured,
            error: None,
            last_success: None,
            serial: None,
            adopted_serial: 0,
            serial_regressed: false,
            rejected: None,
            unadopted_seconds: 0,
            pending: None,
        }
    }
}
