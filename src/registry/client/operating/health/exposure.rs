//! Warns about keys that former members could use.

use super::{Check, Level, Subject};
use torrens_registry::governance::epochs::{EpochReport, KeyExposure};

/// A warning for each exposed key that is still trusted.
pub fn exposed_keys(report: &EpochReport) -> Vec<Check> {
    let warning = |KeyExposure { key, remedy, .. }: &KeyExposure| {
        let remedy = remedy.clone().unwrap_or_else(|| "see docs/operators/membership.md".into());
        Subject::new(key.strip_prefix("the ").unwrap_or(key), remedy)
            .result(Level::Warning, "is exposed: until it is replaced, the holders of its old shares can sign with it")
    };
    report.keys.iter().filter(|key| key.exposed).map(warning).collect()
}
