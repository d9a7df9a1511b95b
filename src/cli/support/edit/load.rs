//! Keeps an outdated zone file from adding or removing a login key or an ACME consent, here called grants.
//!
//! A file may change grants if its author has seen their current state, which is so if none has changed since a
//! [`Baseline`]. An export names its baseline, and a title's first load has the registration. The title's history decides,
//! so the check also holds on a new machine. A local note of the last load marks later loads as not the first, and moves
//! an export's baseline past that file's own changes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use super::grants::{Difference, is_login_or_consent};
use super::preview::Preview;
use super::reading::View;
use super::records::{EXPORT_HEADER, Place, Records, Stored};
use super::{EditError, Notice};
use crate::cli::support::denial::Denial;
use torrens_client::internal::TitleEvent;
use torrens_client::internal::durable;
use torrens_client::report::TitleReport;
use torrens_client::{Client, NotConfirmed};
use torrens_core::codec;
use torrens_core::crypto::digest::hash;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rrset;

/// What to do with a file's changes to grants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AccessChanges {
    /// Refuses the whole file, unless it is up to date.
    Check,
    /// Applies them, but refuses to restore withdrawn access.
    Sync,
    Apply,
    Skip,
}

/// A version of a title's grants.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Baseline {
    sequence: u64,
    /// The exports of earlier releases have none.
    digest: Option<String>,
}

impl Baseline {
    /// `records` must be all records of the title.
    pub(super) fn of(title: &TitleReport, sequence: u64, records: &Records) -> Self {
        let grants = records.iter().filter(|(place, _)| is_login_or_consent(place));
        let grants: Vec<_> = grants.map(|(place, stored)| (place, &stored.data)).collect();
        let digest = hash("torrens exported grants", &[&codec::encode(&(title.since, grants))]);
        Self { sequence, digest: Some(HEXLOWER.encode(&digest.0[..16])) }
    }

    /// The baseline in the first line of an export of `title`.
    fn parse(text: &str, title: &Name) -> Option<Self> {
        let line = text.trim_start_matches('\u{feff}').lines().next()?;
        let (sequence, rest) =
            line.strip_prefix(&format!("{EXPORT_HEADER} {title} (after operation "))?.split_once(')')?;
        Some(Self { sequence: sequence.parse().ok()?, digest: rest.trim().strip_prefix("access=").map(String::from) })
    }

    async fn is_current(&self, client: &Client, View { title, records, .. }: &View) -> Result<bool, NotConfirmed> {
        if self.digest.is_some() && *self != Self::of(title, self.sequence, records) {
            return Ok(false);
        }
        let Some(entries) = client.history_since(title, Some(self.sequence)).await? else { return Ok(false) };
        Ok(match self.digest {
            Some(_) => !may_have_reverted(&entries),
            None => !entries.iter().any(|entry| entry.may_change(is_login_or_consent)),
        })
    }
}

impl fmt::Display for Baseline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "(after operation {})", self.sequence)?;
        self.digest.iter().try_for_each(|digest| write!(f, " access={digest}"))
    }
}

/// Whether these operations can have changed grants and changed them back. That takes two, and one must add a record.
fn may_have_reverted(entries: &[TitleEvent]) -> bool {
    entries.iter().filter(|entry| entry.may_change(is_login_or_consent)).count() > 1
        && entries.iter().any(|entry| entry.may_write(is_login_or_consent))
}

/// What this machine notes once it has loaded a file into a title.
#[derive(Default, Serialize, Deserialize)]
struct Note {
    /// The last export that changed grants, and the state that it left.
    latest: Option<(Export, Baseline)>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Export {
    /// A copy elsewhere lacks the edits made to this file.
    path: Option<String>,
    baseline: Baseline,
}

/// What makes an edit the load of a file.
#[derive(Clone, Debug)]
pub(super) struct Load {
    export: Option<Export>,
    access: AccessChanges,
    /// The RRsets that the command line deletes, rather than the file.
    exempt: BTreeSet<Place>,
}

impl Load {
    pub(super) fn new(text: &str, path: &Path, title: &Name, access: AccessChanges) -> Self {
        let path = fs::canonicalize(path).ok().map(|path| path.to_string_lossy().into_owned());
        let export = Baseline::parse(text, title).map(|baseline| Export { path, baseline });
        Self { export, access, exempt: BTreeSet::new() }
    }

    pub(super) fn exempt(&mut self, place: Place) {
        self.exempt.insert(place);
    }

    pub(super) fn skips_access(&self) -> bool {
        self.access == AccessChanges::Skip
    }

    fn guards(&self, place: &Place) -> bool {
        is_login_or_consent(place) && !self.exempt.contains(place)
    }

    /// Drops the changes to grants from `wanted`, if they are to be skipped. Returns a warning for each.
    pub(super) fn skip(&self, wanted: &mut BTreeMap<Place, Option<Rrset>>, current: &Records) -> Vec<Notice> {
        let mut warnings = Vec::new();
        wanted.retain(|place @ (name, rtype), rrset| {
            let is_skipped = self.skips_access() && self.guards(place);
            if is_skipped && rrset.as_ref().map(Stored::from).as_ref() != current.get(place) {
                let message = format!("skipped the change to {name} {rtype}, which grants access");
                warnings.push(Notice::new("access-skipped", message).about(name));
            }
            !is_skipped
        });
        warnings
    }

    /// The changes to grants that the user has not explicitly allowed. If there are any, the plan has read all records.
    fn unapproved(&self, plan: &Preview) -> Difference {
        Difference::of(
            plan.effects.iter().filter(|(place, _)| self.access == AccessChanges::Check && self.guards(place)),
        )
    }

    pub(super) async fn check(&self, client: &Client, plan: &Preview) -> Result<(), EditError> {
        let difference = self.unapproved(plan);
        if difference.is_empty() || self.is_current(client, &plan.view).await? {
            return Ok(());
        }
        let reason = match self.export {
            Some(_) => "they may have changed since it was exported",
            None => "it is not a current export of this title",
        };
        let message = format!(
            "the file would change login keys or ACME consents, and {reason}:\n{}Nothing was changed. To apply these \
             changes too, add --sync-access. To load only the other records, add --skip-access. \
             Neither restores withdrawn access.",
            Difference::of(&plan.effects).text()
        );
        Err(Denial::new("changes-access", &message).with("grants", difference).into())
    }

    async fn is_current(&self, client: &Client, view: &View) -> Result<bool, NotConfirmed> {
        let bytes = note_path(client, &view.title).and_then(|path| fs::read(path).ok());
        let note: Option<Note> = bytes.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_default());
        if let Some(export) = &self.export {
            let latest = note.as_ref().and_then(|note| note.latest.as_ref()).filter(|(file, _)| file == export);
            if latest.map_or(&export.baseline, |(_, baseline)| baseline).is_current(client, view).await? {
                return Ok(true);
            }
        }
        Ok(note.is_none()
            && !view.records.keys().any(is_login_or_consent)
            && client.history_since(&view.title, None).await?.is_some_and(|entries| !may_have_reverted(&entries)))
    }

    /// Notes that the plan is in place from `sequence` on. The error is a warning.
    pub(super) fn record(&self, client: &Client, plan: &Preview, sequence: u64) -> Result<(), String> {
        let Some(path) = note_path(client, &plan.view.title) else { return Ok(()) };
        let describes_grants = !self.exempt.iter().any(is_login_or_consent) && !self.unapproved(plan).is_empty();
        let export = self.export.clone().filter(|export| describes_grants && export.path.is_some());
        let note = Note { latest: export.map(|it| (it, Baseline::of(&plan.view.title, sequence, &plan.after()))) };
        if note.latest.is_none() && path.exists() {
            return Ok(());
        }
        let write = || -> io::Result<()> {
            durable::create_dir_all(durable::parent(&path), 0o700)?;
            durable::replace(&path, &serde_json::to_vec(&note)?, 0o600)
        };
        write().map_err(|error| format!("cannot note this load in {}: {error}", path.display()))
    }
}

fn note_path(client: &Client, title: &TitleReport) -> Option<PathBuf> {
    let name = hash("torrens load note", &[title.name.as_wire(), &title.since.0.to_be_bytes()]);
    Some(client.journal_folder()?.join(format!("{name}.loaded")))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_header_yields_its_baseline_only_for_its_title(sequence: u64, digest in prop::option::of("[0-9a-f]{32}"), rest: String) {
            let (title, baseline) = (Name::parse("a.example.", None).unwrap(), Baseline { sequence, digest });
            let text = format!("\u{feff}{EXPORT_HEADER} {title} {baseline}\r\n{rest}");
            prop_assert_eq!(Baseline::parse(&text, &title), Some(baseline));
            prop_assert_eq!(Baseline::parse(&text, &Name::root()), None);
            prop_assert_eq!(Baseline::parse(&rest, &title), None);
        }
    }
}
