//! `[http]` in `replica.toml`: what unauthenticated clients may do at the HTTP API.

use std::num::NonZeroU32;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::limits::{DEFAULT_LOG_MIB, DEFAULT_SUBMISSION_RATE, MAX_OPERATOR, MAX_PAGE_ADDRESS};
use torrens_runtime::internal::Retention;
use torrens_runtime::limits::LOG_PERIOD;
use torrens_zone::access::Subnet;

/// What unauthenticated clients may do at the HTTP API.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Http {
    /// Who may read the metrics; none: everybody.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metrics: Option<Vec<Subnet>>,
    /// Who may read the status and the evidence, likewise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Vec<Subnet>>,
    /// Who may read the log and the state, as `torrens audit` does, likewise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<Vec<Subnet>>,
    /// How long the log is kept for auditors.
    #[serde(skip_serializing_if = "Option::is_none")]
    log_days: Option<u16>,
    /// The disk space that the log may take.
    #[serde(skip_serializing_if = "Option::is_none")]
    log_mib: Option<u32>,
    /// Who runs this replica.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "operator")]
    pub operator: Option<String>,
    /// Where people find its page.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "page_address")]
    pub page: Option<String>,
    /// Operations a second from one network of clients; 0: no limit.
    submission_rate: u32,
    /// Networks without that limit.
    pub exempt: Vec<Subnet>,
    /// Reverse proxies: whose request they pass on is the last entry of `X-Forwarded-For`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub proxies: Vec<Subnet>,
}

impl Http {
    pub(crate) fn log_retention(&self) -> Retention {
        Retention {
            period: self.log_days.map_or(LOG_PERIOD, |days| Duration::from_secs(u64::from(days) * 86_400)),
            max_bytes: u64::from(self.log_mib.unwrap_or(DEFAULT_LOG_MIB)) << 20,
        }
    }

    pub fn submission_rate(&self) -> Option<NonZeroU32> {
        NonZeroU32::new(self.submission_rate)
    }
}

impl Default for Http {
    fn default() -> Self {
        let loopback = ["127.0.0.0/8", "::1"].map(|network| network.parse().expect("a network"));
        Self {
            metrics: None,
            status: None,
            log: None,
            log_days: None,
            log_mib: None,
            operator: None,
            page: None,
            submission_rate: DEFAULT_SUBMISSION_RATE,
            exempt: loopback.into(),
            proxies: Vec::new(),
        }
    }
}

fn operator<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let name = String::deserialize(deserializer)?;
    if name.is_empty() || name.len() > MAX_OPERATOR || name.chars().any(char::is_control) {
        return Err(D::Error::custom(format_args!("`operator` must be one line of 1 to {MAX_OPERATOR} bytes")));
    }
    Ok(Some(name))
}

fn page_address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let address = String::deserialize(deserializer)?;
    let is_web = address.starts_with("https://") || address.starts_with("http://");
    if !is_web || address.len() > MAX_PAGE_ADDRESS || address.chars().any(|c| c.is_control() || c.is_whitespace()) {
        return Err(D::Error::custom("`page` must be a URL that starts with https:// or http://"));
    }
    Ok(Some(address))
}
