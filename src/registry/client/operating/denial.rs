//! Reads which zones use NSEC or NSEC3, and how far a switch has come.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Agreed, Client, NotConfirmed};
use torrens_registry::signing::version::{Chains, Phase};
use torrens_zone::name::Name;
use torrens_zone::signed::Denial;

/// One zone in `GET /v1/denial`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DenialReport {
    pub zone: Name,
    /// During a switch, the method before it.
    pub method: Denial,
    /// The method that operators chose last.
    pub wanted: Denial,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<SwitchReport>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SwitchReport {
    pub to: Denial,
    pub phase: Phase,
    /// Names or records that the phase has handled, out of `total`. Both are 0 before its first step.
    pub done: u64,
    pub total: u64,
}

impl DenialReport {
    pub fn new(zone: &Name, chains: &Chains) -> Self {
        let switch = chains.switch().map(|it| SwitchReport {
            to: it.to,
            phase: it.phase,
            done: it.done,
            total: it.done + it.left,
        });
        Self { zone: zone.clone(), method: chains.settled(), wanted: chains.wanted(), switch }
    }
}

impl fmt::Display for DenialReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { zone, method, wanted, switch } = self;
        match switch {
            None => write!(f, "{zone} {method}")?,
            Some(SwitchReport { to, phase, done, total }) => {
                write!(f, "{zone} switching from {method} to {to}: {}", phase.description())?;
                if *total > 0 {
                    write!(f, ", {done} of {total}")?;
                }
            }
        }
        if switch.as_ref().map_or(method, |switch| &switch.to) != wanted {
            write!(f, "; a switch to {wanted} follows")?;
        }
        Ok(())
    }
}

impl Client {
    /// The denial method of each zone. The list is empty if the replicas are too old to support NSEC3.
    #[doc(hidden)]
    pub async fn denial(&self) -> Result<Vec<DenialReport>, NotConfirmed> {
        let agreed: Option<Agreed<Vec<DenialReport>>> = self.read_if_supported("/v1/denial".into(), Some).await?;
        Ok(agreed.map(|agreed| agreed.body).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_shows_progress_and_the_next_switch() {
        let mut report = DenialReport::new(&Name::parse("example.", None).unwrap(), &Chains::default());
        assert_eq!(report.to_string(), "example. NSEC");
        report.wanted = Denial::Nsec3OptOut;
        report.switch = Some(SwitchReport { to: Denial::Nsec3, phase: Phase::SignNsec3, done: 5, total: 9 });
        let text = "example. switching from NSEC to NSEC3: signing the NSEC3 chain, 5 of 9; a switch to NSEC3 with \
                    opt-out follows";
        assert_eq!(report.to_string(), text);
    }
}
