//! Edits a title's records: an [`Input`] says what the owner wants, [`plan()`] works out its effect on the current
//! records, and [`apply()`] submits it.
//!
//! The loop that reads, submits and retries is that of [`torrens_client::edit`]. This module adds zone files, previews and
//! the journal.

mod apply;
mod check;
mod diff;
mod grants;
mod hidden;
mod journal;
mod lints;
mod load;
mod notice;
pub mod overtaken;
mod parse;
mod prefixes;
mod preview;
mod reading;
mod records;
#[cfg(test)]
mod tests;
pub mod undo;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use data_encoding::HEXLOWER;

pub use self::apply::{Applied, apply, plan};
pub use self::hidden::foresee;
pub use self::load::AccessChanges;
pub use self::notice::Notice;
pub use self::parse::{AutomaticTtl, doubled_title};
pub use self::preview::Preview;
pub use self::reading::{read, remember};
pub use self::records::export;
use super::output::{Failure, Report};
use crate::cli::support::denial::Denial;
use torrens_client::NotConfirmed;
use torrens_client::edit::Edit;
use torrens_client::internal::edit::{Intent, Verb};
use torrens_client::report::TitleReport;
use torrens_core::codec;
use torrens_core::crypto::digest::hash;
use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::internal::signed::Endorsement;
use torrens_zone::internal::Location;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

/// An edit as a person gave it: from arguments, a file or the journal. It is refused if a record to remove does not exist.
#[derive(Clone, Default, Debug)]
pub struct Input {
    edit: Edit,
    is_from_file: bool,
    /// Where each RRset starts in the user's text.
    locations: Arc<BTreeMap<records::Place, Location>>,
    load: Option<load::Load>,
    prune: Option<parse::Prune>,
    reversal: Option<undo::Reversal>,
    submits_unchanged: bool,
    fingerprint: Option<String>,
    selection: Option<Vec<u8>>,
    /// Whether a record to remove may be gone already.
    ignores_absent: bool,
    /// Whether to ask at a terminal before withdrawn access is restored.
    asks_to_restore: bool,
    /// The RRsets that stay as they are, because the edit would restore withdrawn grants in them.
    withheld: BTreeSet<records::Place>,
    /// The targets that the reader has warned about.
    doubted: BTreeSet<Name>,
    warnings: Vec<Notice>,
}

impl From<Edit> for Input {
    fn from(edit: Edit) -> Self {
        Self { edit, ..Self::default() }
    }
}

impl Input {
    /// Changes the edit, and keeps what is known about its source.
    pub fn map(self, change: impl FnOnce(Edit) -> Edit) -> Self {
        Self { edit: change(self.edit), ..self }
    }

    /// Also submits RRsets that are already in place, if all fit in one operation. Scripts expect the position and the
    /// receipt of an operation from the commands that always submitted one.
    pub fn even_if_unchanged(self) -> Self {
        Self { submits_unchanged: true, ..self }
    }

    /// For `--apply-access`: lets the edit restore withdrawn access, after a question at a terminal.
    pub fn restoring_if(self, is_allowed: bool) -> Self {
        if is_allowed { Self { asks_to_restore: true, ..self.map(Edit::restoring) } } else { self }
    }

    /// Refuses the edit unless its effect is still that of the preview with this fingerprint.
    pub fn only_if(self, fingerprint: String) -> Self {
        Self { fingerprint: Some(fingerprint), ..self }
    }

    /// Identifies a removal by what the user named. A delegated key can change which records match that.
    pub fn selected_by(self, selection: &impl serde::Serialize) -> Self {
        Self { selection: Some(codec::encode(selection)), ..self }
    }

    /// Adds these warnings to the report.
    pub fn warn(mut self, warnings: Vec<Notice>) -> Self {
        self.warnings.extend(warnings);
        self
    }

    pub fn endorsement(&self) -> Option<&Endorsement> {
        self.edit.endorsement()
    }

    fn intent(&self) -> Intent {
        if self.prune.is_some() { Intent::Change } else { self.edit.intent() }
    }

    fn changes(&self) -> impl Iterator<Item = &RecordChange> + Clone {
        self.edit.steps().iter().map(|(_, change)| change)
    }

    /// The fingerprint of a removal of named records, if `title` has delegated keys. It depends on nothing that they write.
    fn removal_fingerprint(&self, title: &TitleReport) -> Option<String> {
        let has_delegates = title.protection.as_ref().is_some_and(|it| !it.delegates.is_empty());
        (has_delegates && self.intent() == Intent::Removal).then(|| {
            let records = self.selection.clone().unwrap_or_else(|| codec::encode(&Vec::from_iter(self.changes())));
            HEXLOWER.encode(&hash("torrens removal preview", &[&records]).0[..16])
        })
    }

    /// The line of this RRset, or else the first line with its owner name.
    fn location(&self, name: &Name, rtype: Option<Rtype>) -> Option<&Location> {
        let at_name = self.locations.range((name.clone(), Rtype(0))..=(name.clone(), Rtype(u16::MAX)));
        at_name
            .min_by_key(|((_, other), location)| (Some(*other) != rtype, location.line))
            .map(|(_, location)| location)
    }
}

/// The edit that removes and adds these record lines, for a command whose purpose is to grant or end access.
pub fn exchange(title: &Name, removed: &[String], added: &[String]) -> Result<Input, EditError> {
    Input::from(Edit::default().restoring()).even_if_unchanged().remove_lines(removed, title)?.add_lines(added, title)
}

#[derive(Debug)]
pub enum EditError {
    Refused(Denial),
    Failed(Failure),
}

impl From<Denial> for EditError {
    fn from(denial: Denial) -> Self {
        Self::Refused(denial)
    }
}

impl From<Refusal> for EditError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(Denial::from(refusal))
    }
}

impl From<Failure> for EditError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<NotConfirmed> for EditError {
    fn from(error: NotConfirmed) -> Self {
        Self::Failed(error.into())
    }
}

impl From<torrens_client::edit::EditError> for EditError {
    fn from(error: torrens_client::edit::EditError) -> Self {
        use torrens_client::edit::EditError as Cause;
        match error {
            Cause::Refused(refused) => Denial::from(refused).into(),
            Cause::TooLarge { bytes, .. } => Refusal::TooLarge { bytes }.into(),
            Cause::Withdrawn(ref grants) => {
                let remedy = "Nothing was changed. To restore it, add --apply-access. `title set --file` can load the rest with --skip-access.";
                Denial::new("changes-access", &format!("{error}\n{remedy}")).with("withdrawn", grants).into()
            }
            other => Failure::from(other).into(),
        }
    }
}

/// Converts to a command's result.
pub fn finish(result: Result<Report, EditError>) -> Result<Report, Failure> {
    match result {
        Ok(report) => Ok(report),
        Err(EditError::Refused(denial)) => Ok(denial.into()),
        Err(EditError::Failed(failure)) => Err(failure),
    }
}
