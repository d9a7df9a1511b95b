//! What a watch has already reported. The file is replaced atomically, so concurrent watches at worst repeat an event.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, ErrorKind};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::event::{Event, Kind, UNREACHABLE};
use super::grants::KnownGrants;
use crate::cli::support::output::Failure;
use crate::limits::WATCH_REPEAT_MS;
use torrens_client::internal::{Role, durable};
use torrens_core::time::Timestamp;
use torrens_registry::internal::signed::Parties;
use torrens_zone::name::Name;

#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// Whether a poll has succeeded. The first one does not report the past.
    pub has_baseline: bool,
    /// The epoch of the last forced recovery that was reported, or 0.
    #[serde(default)]
    pub recovery_epoch: u64,
    pub titles: BTreeMap<Name, Position>,
    /// When each lasting condition was last reported.
    reported: BTreeMap<String, Timestamp>,
}

/// A title at the last poll.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// The length of its history.
    pub operations: u64,
    /// The number of changes to its zone's policy.
    pub policies: Option<u64>,
    /// A digest of its keys and protection, if it was registered.
    pub control: Option<String>,
    /// The strongest role of the watched key.
    pub role: Option<Role>,
    /// The serial numbers of its unexpired certificates.
    pub certificates: BTreeSet<String>,
    /// Absent before the first poll, and in the state of an earlier release.
    #[serde(default)]
    pub grants: Option<KnownGrants>,
    /// The keys from which the next change must be signed.
    #[serde(default)]
    pub parties: Option<Parties>,
}

impl State {
    pub fn load(path: &Path) -> Result<Self, String> {
        let read = || -> io::Result<Self> { Ok(serde_json::from_reader(BufReader::new(File::open(path)?))?) };
        match read() {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            state => state.map_err(|error| format!("cannot read {}: {error}", path.display())),
        }
    }

    pub fn save(&self, path: &Path) -> Result<(), Failure> {
        let write = || -> io::Result<()> {
            durable::create_dir_all(durable::parent(path), 0o777)?;
            durable::replace(path, &serde_json::to_vec(self)?, 0o600)
        };
        write().map_err(|error| Failure::Usage(format!("cannot save the watch's state in {}: {error}", path.display())))
    }

    /// Marks the conditions that were reported recently, and forgets those that have ended.
    pub fn mark_repeats(&mut self, events: &mut Vec<Event>, now: Timestamp) {
        let earlier = std::mem::take(&mut self.reported);
        if events.iter().any(|event| event.kind == Kind::Unreachable) {
            // An incomplete poll does not show that a condition has ended.
            self.reported.clone_from(&earlier);
        } else if earlier.contains_key(UNREACHABLE) {
            events.insert(0, Event::new(Kind::Reachable, "the cluster is reachable again"));
        }
        for event in events {
            let Some(condition) = event.condition() else { continue };
            let recent = earlier.get(&condition).filter(|at| at.0.abs_diff(now.0) < WATCH_REPEAT_MS);
            event.new = recent.is_none();
            self.reported.insert(condition, recent.copied().unwrap_or(now));
        }
    }
}
