//! How far an interrupted ceremony got on this machine.

use std::path::{Path, PathBuf};

use crate::config::custody::JOINING;
use torrens_ceremony::Plan;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Progress {
    NotStarted,
    Dealt,
    /// The member has stored its shares and agreed to the keys, so it cannot run another plan.
    Agreed,
}

pub fn ceremony_progress(home: &Path, plan: &Plan) -> Progress {
    match ["dealing", "agreed"].map(|name| state_file(home, plan, name).exists()) {
        [_, true] => Progress::Agreed,
        [true, false] => Progress::Dealt,
        [false, false] => Progress::NotStarted,
    }
}

pub(super) fn state_file(home: &Path, plan: &Plan, name: &str) -> PathBuf {
    home.join(JOINING).join(plan.digest.to_string()).join(name)
}
