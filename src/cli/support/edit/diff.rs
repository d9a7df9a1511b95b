//! Differences between two states of a title's records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::io::{self, IsTerminal};

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use super::records::{Place, Stored};
use crate::limits::MAX_TERMINAL_LINES;
use torrens_core::codec;
use torrens_core::crypto::digest::hash;

/// An RRset before and after a change. `None` means that it does not exist.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Effect {
    pub before: Option<Stored>,
    pub after: Option<Stored>,
}

pub(super) type Effects = BTreeMap<Place, Effect>;

/// Makes `effects` the combined effect of itself and `later`.
pub(super) fn compose(effects: &mut Effects, later: Effects) {
    for (place, Effect { before, after }) in later {
        let before = effects.remove(&place).map_or(before, |earlier| earlier.before);
        if before != after {
            effects.insert(place, Effect { before, after });
        }
    }
}

/// Identifies a change, with the RRsets that it replaces.
pub(super) fn fingerprint(effects: &Effects) -> String {
    // A deletion counts only by its records, so that a delegate cannot outdate it by changing the rest of the RRset.
    let mut effects = effects.clone();
    for Effect { before, after } in effects.values_mut() {
        if let Some(old) = before
            && after.as_ref().is_none_or(|new| new.ttl == old.ttl && new.data.iter().all(|it| old.data.contains(it)))
        {
            let remaining = after.take().map(|new| new.data).unwrap_or_default();
            old.data.retain(|data| !remaining.contains(data));
            old.ttl = 0;
        }
    }
    HEXLOWER.encode(&hash("torrens record preview", &[&codec::encode(&effects)]).0[..16])
}

/// Shortens a list that would scroll the warnings off a terminal.
pub(super) fn abridged(text: String) -> String {
    // Unit tests run in the process that has the developer's terminal.
    let end =
        text.match_indices('\n').nth(MAX_TERMINAL_LINES - 1).filter(|_| !cfg!(test) && io::stdout().is_terminal());
    match end.map(|(end, _)| text.split_at(end + 1)).filter(|(_, rest)| !rest.is_empty()) {
        Some((shown, rest)) => {
            let removals = rest.lines().filter(|line| line.starts_with("- ") || line.starts_with("Removes")).count();
            let additions = rest.lines().count() - removals;
            format!(
                "{shown}Not shown: {removals} more removed, {additions} more added. To list all, pipe the output or add --json.\n"
            )
        }
        None => text,
    }
}

/// The records that a change removes and adds, as the zone serves them.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize)]
pub struct Diff {
    pub removed: Vec<String>,
    pub added: Vec<String>,
    #[serde(skip)]
    text: String,
}

impl Diff {
    pub(super) fn new<'a>(effects: impl IntoIterator<Item = (&'a Place, &'a Effect)>, max_ttl: u32) -> Self {
        let mut diff = Self::default();
        for (place, Effect { before, after }) in effects {
            // A record whose stored TTL changes is listed even if the served one stays the same.
            let only_in = |one: &Option<Stored>, other: &Option<Stored>| -> Vec<String> {
                let Some(one) = one else { return Vec::new() };
                let kept: BTreeSet<&String> =
                    other.iter().filter(|it| it.ttl == one.ttl).flat_map(|it| &it.data).collect();
                let lines = one.lines(place, max_ttl).zip(&one.data);
                lines.filter(|(_, data)| !kept.contains(data)).map(|(line, _)| line).collect()
            };
            for (sign, lines, list) in
                [('-', only_in(before, after), &mut diff.removed), ('+', only_in(after, before), &mut diff.added)]
            {
                for line in lines {
                    let _ = writeln!(diff.text, "{sign} {line}");
                    list.push(line);
                }
            }
        }
        diff.text = abridged(diff.text);
        diff
    }

    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// One line for each record, starting with `-` or `+`. A terminal gets only the first lines.
    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn summary(&self) -> String {
        format!("{} removed, {} added", self.removed.len(), self.added.len())
    }
}
