//! Which key changes and transfers wait, and who can cancel them.

use std::fmt;

use serde::Serialize;

use crate::report::TitleReport;
use crate::report::protection::{in_units, of_party};
use torrens_core::time::Timestamp;
use torrens_registry::directory::protection::{Party, Protection};

/// When a request takes effect.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize)]
#[serde(tag = "effect", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Timing {
    #[default]
    Immediate,
    Delayed {
        seconds: u32,
    },
    Never,
}

impl Timing {
    pub(crate) fn after(delay: Option<u32>) -> Self {
        match delay {
            Some(0) => Self::Immediate,
            Some(seconds) => Self::Delayed { seconds },
            None => Self::Never,
        }
    }

    pub(crate) fn immediate_if(is_allowed: bool) -> Self {
        if is_allowed { Self::Immediate } else { Self::Never }
    }
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Signers {
    Owners,
    OneOwnerKey,
    TwoOwnerKeys,
    Lock,
    Recovery,
    TwoParties,
}

/// When a key change or a transfer by one group of signers takes effect.
#[derive(Debug, Serialize)]
pub struct Rule {
    signers: Signers,
    #[serde(flatten)]
    timing: Timing,
    /// The parties that can cancel it, apart from its signers.
    cancelled_by: Vec<&'static str>,
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let signers = match self.signers {
            Signers::Owners => "The owners alone",
            Signers::OneOwnerKey => "One owner key",
            Signers::TwoOwnerKeys => "Two owner keys",
            Signers::Lock => "The lock alone",
            Signers::Recovery => "The recovery keys alone",
            Signers::TwoParties => "Any two parties",
        };
        match self.timing {
            Timing::Immediate => write!(f, "{signers}: at once"),
            Timing::Never => write!(f, "{signers}: never"),
            Timing::Delayed { seconds } => {
                let objectors = self.cancelled_by.join(" or the ");
                write!(f, "{signers}: after {}, unless the {objectors} cancel", in_units(seconds))
            }
        }
    }
}

/// One rule for each group of signers that the title has.
pub fn rules(title: &TitleReport, protection: &Protection, now: Timestamp) -> Vec<Rule> {
    let Protection { owners, lock, recovery, delay, .. } = protection;
    let (alone, single) = (Timing::after(*delay), single_key_timing(title, now));
    let rules = [
        single.is_none().then_some((Signers::Owners, if lock.is_some() { alone } else { Timing::Immediate })),
        single.map(|timing| (Signers::OneOwnerKey, timing)),
        (single.is_some() && owners.keys().len() > 1).then_some((Signers::TwoOwnerKeys, Timing::Immediate)),
        lock.is_some().then_some((Signers::Lock, alone)),
        recovery.is_some().then_some((Signers::Recovery, alone)),
        (lock.is_some() || recovery.is_some()).then_some((Signers::TwoParties, Timing::Immediate)),
    ];
    let rule = |(signers, timing)| {
        let objectors = [Party::Owners].into_iter().chain(lock.is_some().then_some(Party::Lock)).map(of_party);
        Rule { signers, timing, cancelled_by: objectors.filter(|_| matches!(timing, Timing::Delayed { .. })).collect() }
    };
    rules.into_iter().flatten().map(rule).collect()
}

/// The delay that the zone's policy now imposes on one owner key.
pub fn single_key_timing(title: &TitleReport, now: Timestamp) -> Option<Timing> {
    title.wait_of_one_key().filter(|(_, from)| *from <= now).map(|(delay, _)| Timing::after(delay))
}
