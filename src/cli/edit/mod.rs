//! Edits a title's records: an [`Edit`] says what the owner wants, [`plan()`] works out its effect on the current
//! records, and [`apply()`] submits it.
//!
//! Each operation names the version of the title that its plan was made for. After a concurrent change the replicas
//! refuse it, and the edit is planned again, so no record is lost and the reported difference is exact. For the
//! exception, see [`overtaken`].

mod apply;
mod batches;
mod check;
mod diff;
mod journal;
pub mod overtaken;
mod parse;
mod plan;
mod prefixes;
mod reading;
mod records;
mod targets;
#[cfg(test)]
mod tests;
pub mod undo;

pub use self::apply::{Applied, Outcome, apply};
pub use self::parse::doubled_title;
pub use self::plan::plan;
pub use self::reading::{read, remember};
pub use self::records::export;
use super::operation::Owner;
use super::output::{Failure, Report};
use torrens_client::NotConfirmed;
use torrens_client::internal::keys::Confirmation;
use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::refusal::Refusal;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// A change of records that does not depend on the title's state. Its parts apply in order.
#[derive(Clone, Default, Debug)]
pub struct Edit {
    items: Vec<(Verb, RecordChange)>,
    /// The name of the zone file that the records came from.
    file: Option<String>,
    prune: Option<parse::Prune>,
    reversal: Option<undo::Reversal>,
    submits_unchanged: bool,
    fingerprint: Option<String>,
    warnings: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verb {
    Replace,
    /// The TTL applies only to a new RRset.
    Add,
    AddWithTtl,
    Remove,
}

impl Edit {
    /// Adds these records. An existing RRset keeps its TTL.
    pub fn add(self, name: Name, rrset: Rrset) -> Self {
        self.push(Verb::Add, name, rrset)
    }

    /// Removes these records, whatever their TTL. The edit is refused if one does not exist.
    pub fn remove(self, name: Name, rrset: Rrset) -> Self {
        self.push(Verb::Remove, name, rrset)
    }

    /// Replaces the RRset.
    pub fn set(self, name: Name, rrset: Rrset) -> Self {
        self.push(Verb::Replace, name, rrset)
    }

    /// Deletes the RRset, with a warning if it does not exist.
    pub fn delete(mut self, name: Name, rtype: Rtype) -> Self {
        self.items.push((Verb::Replace, RecordChange::Delete { name, rtype }));
        self
    }

    /// Also submits RRsets that are already in place, if all fit in one operation. Scripts expect the position and the
    /// receipt of an operation from the commands that always submitted one.
    pub fn even_if_unchanged(self) -> Self {
        Self { submits_unchanged: true, ..self }
    }

    /// Refuses the edit unless its effect is still that of the preview with this fingerprint.
    pub fn only_if(self, fingerprint: String) -> Self {
        Self { fingerprint: Some(fingerprint), ..self }
    }

    /// Adds these warnings to the report.
    pub fn warn(mut self, warnings: Vec<String>) -> Self {
        self.warnings.extend(warnings);
        self
    }

    /// Whether it can change the result of a key lookup.
    fn may_change_keys(&self) -> bool {
        let changes = self.items.iter().map(|(_, change)| change);
        self.prune.is_some() || Confirmation::of_changes(changes) == Confirmation::Quorum
    }

    fn push(mut self, verb: Verb, name: Name, rrset: Rrset) -> Self {
        self.items.push((verb, RecordChange::Put { name, rrset }));
        self
    }
}

/// Removes and adds these record lines in one operation.
pub async fn exchange(owner: &Owner, removed: &[String], added: &[String]) -> Result<Applied, EditError> {
    let edit = Edit::default().even_if_unchanged().remove_lines(removed, &owner.name)?.add_lines(added, &owner.name)?;
    apply(owner, &edit).await
}

#[derive(Debug)]
pub enum EditError {
    /// The report's JSON has the code and the message.
    Refused(Report),
    Failed(Failure),
}

impl From<Report> for EditError {
    fn from(report: Report) -> Self {
        Self::Refused(report)
    }
}

impl From<Refusal> for EditError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(Report::refused(refusal.code(), &refusal.to_string()))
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

/// Converts to a command's result, and prints the report's warnings.
pub fn finish(result: Result<Report, EditError>) -> Result<Report, Failure> {
    let report = match result {
        Ok(report) | Err(EditError::Refused(report)) => report,
        Err(EditError::Failed(failure)) => return Err(failure),
    };
    let warnings = report.json["warnings"].as_array().into_iter().flatten();
    warnings.filter_map(|warning| warning.as_str()).for_each(|warning| tracing::warn!("{warning}"));
    Ok(report)
}
