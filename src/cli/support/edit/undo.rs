//! Builds the edit that restores an earlier state from the journal.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::diff::{Diff, Effect, Effects};
pub use super::journal::Author;
use super::journal::{Journal, Step};
use super::reading::View;
use super::records::{Place, Records, Stored};
use super::{EditError, Input, Notice, grants};
use crate::cli::support::denial::Denial;
use crate::cli::support::operation::Session;
use torrens_client::Client;
use torrens_client::edit::Edit;
use torrens_core::time::Timestamp;
use torrens_registry::internal::access::Withdrawal;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rrset;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// Reverts the newest change that has not been undone.
    Latest,
    /// Like `Latest`, among this client's changes. Others' later changes stay.
    Mine,
    /// Reverts all changes after this state.
    State(u64),
}

/// A state in the journal, with the change that led to it.
#[derive(Serialize)]
pub struct State {
    pub state: u64,
    pub time: Timestamp,
    pub by: Author,
    pub undone: bool,
    #[serde(flatten)]
    pub diff: Diff,
}

/// What makes an edit an undo.
#[derive(Clone, Debug)]
pub(super) struct Reversal {
    pub steps: Vec<u64>,
    /// The RRsets that it replaces, as they were when it was prepared.
    expected: BTreeMap<Place, Option<Stored>>,
}

impl Reversal {
    /// Refuses if an RRset is neither as expected nor already restored.
    pub(super) fn check(&self, current: &Records, wanted: &BTreeMap<Place, Option<Rrset>>) -> Result<(), Denial> {
        let has_changed = |(place, rrset): &(&Place, &Option<Rrset>)| {
            let now = current.get(place).cloned();
            self.expected.get(place) != Some(&now) && now != rrset.as_ref().map(Stored::from)
        };
        match wanted.iter().find(has_changed) {
            Some(((name, rtype), _)) => Err(Denial::new(
                "changed-by-others",
                &format!("{name} {rtype} has just changed: run the command again"),
            )),
            None => Ok(()),
        }
    }
}

/// The edit that reverts to `target`. Without `force`, refuses to revert a change that this client did not make.
pub async fn prepare(owner: &Session, target: Target, force: bool) -> Result<Input, EditError> {
    owner.zone().await?;
    // A stale read could show a withdrawn key as present, or hide one that the undo should remove.
    owner.client.catch_up(&owner.name).await?;
    let (journal, view) = refresh(&owner.client, &owner.name).await?;
    owner.client.confirm_read(&owner.name, Some(view.title.sequence)).await?;
    reverse(&journal, &view.records, target, force)
}

/// The number of the oldest state that can be restored, and the later states, oldest first.
pub async fn states(client: &Client, name: &Name) -> Result<(u64, Vec<State>), EditError> {
    let (journal, _) = refresh(client, name).await?;
    let undone = journal.undone();
    let describe = |&Step { state, time, by, ref effects, .. }: &Step| State {
        state,
        time,
        by,
        undone: undone.contains(&state),
        diff: Diff::new(effects, u32::MAX),
    };
    Ok((journal.first_state(), journal.steps().iter().map(describe).collect()))
}

/// Brings the journal up to date with the whole title.
async fn refresh(client: &Client, name: &Name) -> Result<(Journal, View), EditError> {
    let mut journal = Journal::open(client, name).await;
    let view = View::read(client, name, None, &mut journal).await?;
    view.require_complete()?;
    journal.save();
    journal.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    Ok((journal, view))
}

pub(super) fn reverse(journal: &Journal, current: &Records, target: Target, force: bool) -> Result<Input, EditError> {
    let undone = journal.undone();
    let active = || journal.steps().iter().filter(|step| !undone.contains(&step.state));
    let steps = select(journal, active(), current, target)?;
    let (effects, warnings) = restore(&steps, current);

    let first = steps.first().map_or(u64::MAX, |step| step.state);
    let foreign = active().filter(|step| step.by == Author::Other && step.state >= first);
    // After a forced recovery, the title can be older than the journal, which then records no further changes.
    let unrecorded = effects.keys().filter(|place| journal.records().get(place) != current.get(place));
    let foreign: BTreeSet<&Place> = foreign.flat_map(|step| step.effects.keys()).chain(unrecorded).collect();
    if !force && effects.keys().any(|place| foreign.contains(place)) {
        let diff = Diff::new(effects.iter().filter(|(place, _)| foreign.contains(place)), u32::MAX);
        let mine = if target == Target::Latest { " To undo only your own last change, add --mine." } else { "" };
        let message = format!(
            "another key, machine or tool has changed these records, and the undo would revert that:\n{}Nothing was \
             changed. To revert it, add --force.{mine} --list shows all known changes.",
            diff.text()
        );
        return Err(Denial::new("changed-by-others", &message).with("would_revert", diff).into());
    }

    let expected = effects.iter().map(|(place, effect)| (place.clone(), effect.before.clone())).collect();
    let reversal = Reversal { steps: steps.iter().map(|step| step.state).collect(), expected };
    let mut edit = Edit::default();
    for (place, Effect { after, .. }) in effects {
        edit = match after {
            Some(stored) => edit.set(place.0.clone(), stored.to_rrset(&place)?),
            None => edit.delete(place.0, place.1),
        };
    }
    Ok(Input { reversal: Some(reversal), warnings, ..edit.withdrawing(Withdrawal::Personal).into() })
}

/// The steps to revert, oldest first.
fn select<'a>(
    journal: &'a Journal,
    mut active: impl DoubleEndedIterator<Item = &'a Step>,
    current: &Records,
    target: Target,
) -> Result<Vec<&'a Step>, Denial> {
    let nothing = |why: &str| Denial::new("nothing-to-undo", why);
    if let Target::State(state) = target {
        if state != journal.first_state() && journal.steps().iter().all(|step| step.state != state) {
            return Err(nothing(&format!("the journal has no state {state}: --list shows those that it has")));
        }
        return Ok(journal.steps().iter().filter(|step| step.state > state).collect());
    }
    // A change of owner keys deletes ACME consents. That must not hide the change before it.
    let is_candidate = |step: &&Step| match step.by {
        Author::ThisClient => true,
        Author::Undo => false,
        Author::Other => target == Target::Latest && !restore(&[*step], current).0.is_empty(),
    };
    active.rfind(is_candidate).map(|step| vec![step]).ok_or_else(|| {
        nothing(
            "the journal has no change to undo. It has only the records that this machine has set, shown or exported",
        )
    })
}

/// The effect of reverting `steps`, and a warning for each RRset with records that must stay removed.
fn restore(steps: &[&Step], current: &Records) -> (Effects, Vec<Notice>) {
    let mut earliest = BTreeMap::new();
    for (place, effect) in steps.iter().flat_map(|step| &step.effects) {
        earliest.entry(place).or_insert(&effect.before);
    }
    let (mut effects, mut warnings) = (Effects::new(), Vec::new());
    for (place, old) in earliest {
        let (before, mut after) = (current.get(place).cloned(), old.clone());
        if let Some(kind) = grants::kind(place)
            && let Some(Stored { ttl, data }) = after.take()
        {
            let (what, command) = (kind.noun(), grants::command(kind));
            let exists = |data: &String| before.as_ref().is_some_and(|now| now.data.contains(data));
            let (kept, withheld): (Vec<String>, Vec<String>) = data.into_iter().partition(exists);
            after = (!kept.is_empty()).then_some(Stored { ttl, data: kept });
            let withheld = Stored { ttl, data: withheld };
            warnings.extend(withheld.lines(place, u32::MAX).map(|line| {
                let message = format!(
                    "not restored, because it is {what}: {line}; if you still trust it, use `torrens {command}`"
                );
                Notice::new("access-not-restored", message).about(&place.0)
            }));
        }
        if before != after {
            effects.insert(place.clone(), Effect { before, after });
        }
    }
    (effects, warnings)
}
