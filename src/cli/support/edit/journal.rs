//! The local history of a title's records, from which `undo` restores them. Replicas keep no old values.
//!
//! The journal holds the records that this client last verified, and the steps that led there. A step is an operation of
//! this client, or a difference that a later read revealed. A large title may be known only at some owner names.

mod store;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use self::store::Store;
use super::diff::{self, Effect, Effects};
use super::records::{self, Place, Records};
use crate::limits::{MAX_JOURNAL_CHANGE_BYTES, MAX_JOURNAL_CHANGES};
use torrens_client::Client;
use torrens_client::report::TitleReport;
use torrens_core::codec;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Author {
    ThisClient,
    Undo,
    /// Another key, machine or tool.
    Other,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Step {
    /// The number of the state after this step.
    pub state: u64,
    /// For another's change, when this client noticed it.
    pub time: Timestamp,
    pub by: Author,
    pub effects: Effects,
    /// The steps that this one undid.
    pub reverts: Vec<u64>,
}

/// An edit that was signed, but whose outcome this client has not seen: a draft, or one that timed out.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Intent {
    effects: Effects,
    reverts: Option<Vec<u64>>,
}

/// The stored form. A change to it needs a new [`store::FORMAT`].
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
struct Contents {
    /// The registration time and sequence number of the newest version seen.
    version: (u64, u64),
    records: Records,
    is_complete: bool,
    /// Otherwise, the owner names at which `records` is known.
    names: BTreeSet<Name>,
    /// The number of the state before the first step.
    first_state: u64,
    steps: Vec<Step>,
    intent: Option<Intent>,
    /// Whether this client has edited the title.
    is_edited: bool,
}

/// One title's journal, locked against other commands. Without a usable file it lasts as long as this value.
#[derive(Default)]
pub(super) struct Journal {
    contents: Contents,
    store: Option<Store>,
    is_dirty: bool,
    /// The step to which further operations of the current edit belong.
    open_step: Option<u64>,
    warnings: Vec<String>,
}

impl Journal {
    /// Waits a limited time for other commands on this machine that are editing the title.
    pub(super) async fn open(client: &Client, title: &Name) -> Self {
        Self::load(Store::lock(client.journal_folder(), title).await)
    }

    /// For a reader, which need not wait: the command that holds the lock records what it reads.
    pub(super) fn open_if_free(client: &Client, title: &Name) -> Self {
        Store::try_lock(client.journal_folder(), title).transpose().map_or_else(Self::default, Self::load)
    }

    fn load(store: Result<Store, String>) -> Self {
        let mut journal = Self::default();
        match store {
            Ok(store) => {
                match store.read() {
                    Ok(contents) => journal.contents = contents,
                    Err(why) => journal.warnings.push(format!("{why}; starting a new undo journal")),
                }
                journal.store = Some(store);
            }
            Err(why) => journal.warnings.push(format!("the undo journal is not available: {why}")),
        }
        journal
    }

    /// Writes the journal. A failure becomes a warning, because it must not prevent an edit.
    pub(super) fn save(&mut self) {
        if std::mem::take(&mut self.is_dirty) {
            self.trim();
            if let Some(Err(why)) = self.store.as_ref().map(|store| store.write(&self.contents)) {
                self.warnings.push(format!("the undo journal was not saved: {why}"));
                self.store = None;
            }
        }
    }

    pub(super) fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Oldest first.
    pub(super) fn steps(&self) -> &[Step] {
        &self.contents.steps
    }

    /// The records after the last step.
    pub(super) fn records(&self) -> &Records {
        &self.contents.records
    }

    pub(super) fn first_state(&self) -> u64 {
        self.contents.first_state
    }

    /// The steps that an undo has reverted, unless that undo was reverted too.
    pub(super) fn undone(&self) -> BTreeSet<u64> {
        let mut undone = BTreeSet::new();
        for step in self.steps().iter().rev() {
            if !undone.contains(&step.state) {
                undone.extend(&step.reverts);
            }
        }
        undone
    }

    /// Records a verified read of the records at `owners`, or of all.
    pub(super) fn observe(&mut self, title: &TitleReport, time: Timestamp, records: &Records, owners: Option<&[Name]>) {
        let (known, version) = (&mut self.contents, (title.since.0, title.sequence));
        if version < known.version || title.omitted > 0 {
            return;
        }
        let owners: Option<BTreeSet<&Name>> = owners.map(|owners| owners.iter().collect());
        let was_read = |place: &Place| owners.as_ref().is_none_or(|owners| owners.contains(&place.0));
        let mut effects = Effects::new();
        for place in known.records.keys().filter(|place| was_read(place)).chain(records.keys()) {
            let (before, after) = (known.records.get(place), records.get(place));
            if before != after {
                effects.insert(place.clone(), Effect { before: before.cloned(), after: after.cloned() });
            }
        }
        effects.iter().for_each(|(place, effect)| records::put(&mut known.records, place, effect.after.clone()));
        let extent = (known.version, known.is_complete, known.names.len());
        self.is_dirty |= !effects.is_empty();
        // Records at a name that was never read before are new to this client, but not a change.
        effects.retain(|place, _| known.is_complete || known.names.contains(&place.0));
        match &owners {
            None => (known.is_complete, known.names) = (true, BTreeSet::new()),
            Some(_) if known.is_complete => {}
            Some(owners) => known.names.extend(owners.iter().copied().cloned()),
        }
        known.version = version;
        self.is_dirty |= extent != (known.version, known.is_complete, known.names.len());

        // Differences that this client intended are its own, although it did not see them being accepted.
        if let Some(mut intent) = known.intent.take() {
            let mut own = Effects::new();
            for (place, intended) in std::mem::take(&mut intent.effects) {
                match effects.get(&place) {
                    Some(effect) if *effect == intended => own.extend(effects.remove_entry(&place)),
                    _ => _ = intent.effects.insert(place, intended),
                }
            }
            let is_complete = intent.effects.is_empty() && !own.is_empty();
            self.contents.intent = Some(intent);
            self.push_own(time, own);
            if is_complete {
                self.complete(time);
            }
        }
        if !effects.is_empty() {
            self.push(time, Author::Other, effects);
        }
    }

    /// Saves what this client is about to sign. `reverts` are the steps that an undo reverts.
    pub(super) fn intend(&mut self, effects: Effects, reverts: Option<Vec<u64>>) {
        self.is_dirty |= !effects.is_empty();
        self.contents.is_edited |= !effects.is_empty();
        self.contents.intent = Some(Intent { effects, reverts });
        self.save();
    }

    /// Records the accepted operation that followed the version `base`.
    pub(super) fn commit(&mut self, base: &TitleReport, time: Timestamp, effects: Effects) {
        let known = &mut self.contents;
        known.version = known.version.max((base.since.0, base.sequence.saturating_add(1)));
        effects.iter().for_each(|(place, effect)| records::put(&mut known.records, place, effect.after.clone()));
        known.intent.iter_mut().for_each(|intent| intent.effects.retain(|place, _| !effects.contains_key(place)));
        self.is_dirty = true;
        self.push_own(time, effects);
    }

    /// Records that the intended edit is in place.
    pub(super) fn complete(&mut self, time: Timestamp) {
        let open = self.open_step.take();
        if let Some(reverts) = self.contents.intent.take().and_then(|intent| intent.reverts) {
            let state = open.unwrap_or_else(|| self.push(time, Author::Undo, Effects::new()));
            self.contents
                .steps
                .iter_mut()
                .filter(|step| step.state == state)
                .for_each(|it| it.reverts.clone_from(&reverts));
        }
    }

    /// Records that the rest of the intended edit was refused.
    pub(super) fn abandon(&mut self) {
        self.is_dirty |= self.contents.intent.take().is_some();
    }

    fn push_own(&mut self, time: Timestamp, effects: Effects) {
        let is_undo = self.contents.intent.as_ref().is_some_and(|intent| intent.reverts.is_some());
        let by = if is_undo { Author::Undo } else { Author::ThisClient };
        let steps = &mut self.contents.steps;
        // The operations of one edit form one step, unless somebody else changed the same RRsets in between.
        let open = steps.iter().rposition(|step| Some(step.state) == self.open_step && step.by == by).filter(|at| {
            steps[at + 1..].iter().all(|later| later.effects.keys().all(|place| !effects.contains_key(place)))
        });
        match open {
            Some(at) => diff::compose(&mut steps[at].effects, effects),
            None if effects.is_empty() => {}
            None => self.open_step = Some(self.push(time, by, effects)),
        }
    }

    fn push(&mut self, time: Timestamp, by: Author, effects: Effects) -> u64 {
        let state = self.steps().last().map_or(self.first_state(), |step| step.state).saturating_add(1);
        self.contents.steps.push(Step { state, time, by, effects, reverts: Vec::new() });
        self.is_dirty = true;
        state
    }

    /// Enforces the limits. Others' changes are merged before anything is dropped, so that a thief cannot push the
    /// owner's last state out of the journal by making many or large ones.
    fn trim(&mut self) {
        let undone = self.undone();
        let Contents { steps, first_state, .. } = &mut self.contents;
        let is_foreign = |step: &Step| step.by == Author::Other && !undone.contains(&step.state);
        while steps.len() > 1 {
            let sizes: Vec<usize> = steps.iter().map(|step| codec::encode(step).len()).collect();
            if steps.len() <= MAX_JOURNAL_CHANGES && sizes.iter().sum::<usize>() <= MAX_JOURNAL_CHANGE_BYTES {
                return;
            }
            let foreign: Vec<usize> =
                steps.iter().zip(sizes).filter(|(step, _)| is_foreign(step)).map(|it| it.1).collect();
            let is_flooded =
                foreign.len() > MAX_JOURNAL_CHANGES / 2 || foreign.iter().sum::<usize>() > MAX_JOURNAL_CHANGE_BYTES / 2;
            match steps.windows(2).position(|pair| pair.iter().all(is_foreign)).filter(|_| is_flooded) {
                Some(at) => {
                    let mut effects = steps.remove(at).effects;
                    diff::compose(&mut effects, std::mem::take(&mut steps[at].effects));
                    steps[at].effects = effects;
                }
                None => *first_state = steps.remove(0).state,
            }
        }
    }
}
