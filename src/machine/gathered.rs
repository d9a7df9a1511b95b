//! Owners' changes that wait for a version of their zone, and which of them the next version takes.
//!
//! A version is published when the last of its signatures is there. If it took all that waits, whoever asks for the
//! most would decide how long everybody waits; so it has [`Room`] for some signatures only, shared between titles:
//!
//! * Most of it is for small changes, the smallest first, however many others wait: they ride in the next version.
//! * A few more are for those that have waited longest, large or small: every title's turn comes, and nobody else's
//!   takes much longer for it.
//! * A title whose changes need more than these few holds up nobody either: when it has waited longest of those, its
//!   signatures are made ahead, and it rides when the last few fit ([`super::zones`]).
//!
//! All of a title's changes are shown together, with what came meanwhile. How many signatures they need is estimated
//! when they come, from what is published then. All this follows from the order, and is state: a row for each title.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_META_ROW, SIGNATURES_FOR_OLDEST, SMALL_CHANGE, VERSION_SIGNATURES};
use torrens_core::codec;
use torrens_core::mutants::{Mutant, planted};
use torrens_zone::name::Name;

pub struct Gathered {
    /// What each version has room for.
    room: Room,
    titles: BTreeMap<Name, Waiting>,
    /// Signatures needed, then age.
    by_size: BTreeSet<(u32, u64, Name)>,
    /// Titles that a version has room for, by age.
    by_age: BTreeSet<(u64, Name)>,
    /// Those that need more.
    large: BTreeSet<(u64, Name)>,
    /// Titles whose rows are to be written.
    changed: BTreeSet<Name>,
}

/// What waits of one title.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Waiting {
    /// Position of the first operation that no version shows.
    since: u64,
    /// Names at which something changed, with the signatures that each needs.
    names: BTreeMap<Name, u32>,
    /// The sum of these.
    #[serde(skip)]
    signatures: u32,
    /// Whether a row says so.
    #[serde(skip)]
    is_written: bool,
}

/// Signatures that a version has room for.
#[derive(Clone, Copy)]
pub struct Room {
    /// Of changes that need few each.
    pub small: usize,
    /// Of what has waited longest.
    pub oldest: usize,
}

impl Room {
    /// Of a version with so many times the usual room.
    pub fn of(versions: usize) -> Self {
        Self { small: VERSION_SIGNATURES * versions, oldest: SIGNATURES_FOR_OLDEST * versions }
    }
}

/// What a version takes.
#[derive(Default)]
pub struct Taken {
    /// With the position of the first operation that it shows.
    pub titles: Vec<(Name, u64)>,
    pub names: BTreeSet<Name>,
    /// Signatures that there is room for still, of what has waited longest.
    pub room: usize,
}

impl Gathered {
    pub fn new(room: Room) -> Self {
        let (titles, by_size, by_age, large, changed) = Default::default();
        Self { room, titles, by_size, by_age, large, changed }
    }

    pub fn room(&self) -> Room {
        self.room
    }

    /// From now on versions have this room.
    pub fn set_room(&mut self, room: Room) {
        self.room = room;
        let titles: Vec<Name> = self.titles.keys().cloned().collect();
        titles.iter().for_each(|title| _ = self.update(title, 0, |_| {}));
    }

    pub fn is_empty(&self) -> bool {
        self.titles.is_empty()
    }

    /// Titles that wait.
    pub fn len(&self) -> usize {
        self.titles.len()
    }

    /// Whether there is something for the next version: [`Self::take`] takes at least the oldest.
    pub fn is_ready(&self) -> bool {
        !self.by_age.is_empty() || planted(Mutant::VersionTakesAll) && !self.is_empty()
    }

    /// Whether something changed at this name of a title that no version has taken.
    pub fn is_at(&self, title: &Name, name: &Name) -> bool {
        self.titles.get(title).is_some_and(|waiting| waiting.names.contains_key(name))
    }

    /// Position of the first operation on a title that no version has taken.
    pub fn since(&self, title: &Name) -> Option<u64> {
        self.titles.get(title).map(|waiting| waiting.since)
    }

    /// Notes names at which the operation at `position` changed something, each with the signatures that it needs. How
    /// many names of the title wait now.
    pub fn add(&mut self, title: &Name, position: u64, names: impl IntoIterator<Item = (Name, u32)>) -> usize {
        // Hundreds in order are put there at once.
        let mut names = names.into_iter().collect();
        self.update(title, position, |waiting| waiting.names.append(&mut names))
    }

    /// Lets go those names of a title at which there is nothing to be shown and nothing to be taken away.
    pub fn retain(&mut self, title: &Name, matters: impl Fn(&Name) -> bool) {
        self.update(title, 0, |waiting| waiting.names.retain(|name, _| matters(name)));
    }

    fn update(&mut self, title: &Name, position: u64, update: impl FnOnce(&mut Waiting)) -> usize {
        let waiting = self.titles.remove(title);
        let mut waiting = waiting.unwrap_or_else(|| Waiting { since: position, ..Waiting::default() });
        self.leave_line(title, &waiting);
        update(&mut waiting);
        waiting.signatures = waiting.names.values().sum();
        let line = if waiting.signatures as usize > self.room.oldest { &mut self.large } else { &mut self.by_age };
        line.insert((waiting.since, title.clone()));
        self.by_size.insert((waiting.signatures, waiting.since, title.clone()));
        self.changed.insert(title.clone());
        let names = waiting.names.len();
        self.titles.insert(title.clone(), waiting);
        names
    }

    fn leave_line(&mut self, title: &Name, waiting: &Waiting) {
        self.by_size.remove(&(waiting.signatures, waiting.since, title.clone()));
        let place = (waiting.since, title.clone());
        let _ = self.by_age.remove(&place) || self.large.remove(&place);
    }

    /// What the next version takes.
    pub fn take(&mut self) -> Taken {
        let mut taken = Taken { room: self.room.small, ..Taken::default() };
        let mut most = SMALL_CHANGE;
        if planted(Mutant::VersionTakesAll) {
            (taken.room, most) = (usize::MAX / 2, u32::MAX);
        }
        let fits = |size: u32, room: usize| size <= most && size as usize <= room;
        while let Some((_, _, title)) = self.by_size.first().filter(|(size, ..)| fits(*size, taken.room)) {
            self.take_title(&title.clone(), &mut taken);
        }
        taken.room = self.room.oldest;
        while let Some(title) = oldest(&self.by_age).filter(|title| self.size(title) <= taken.room) {
            self.take_title(&title.clone(), &mut taken);
        }
        taken
    }

    /// Of the titles that no version has room for, the one that has waited longest.
    pub fn oldest_large(&self) -> Option<&Name> {
        oldest(&self.large)
    }

    fn size(&self, title: &Name) -> usize {
        self.titles[title].signatures as usize
    }

    /// Names of a title at which something changed.
    pub fn names(&self, title: &Name) -> BTreeSet<Name> {
        self.titles.get(title).into_iter().flat_map(|waiting| waiting.names.keys()).cloned().collect()
    }

    /// Moves a title into what a version takes.
    pub fn take_title(&mut self, title: &Name, taken: &mut Taken) {
        let Some(waiting) = self.titles.remove(title) else { return };
        self.leave_line(title, &waiting);
        let Waiting { since, names, signatures, is_written } = waiting;
        if is_written {
            self.changed.insert(title.clone());
        } else {
            self.changed.remove(title);
        }
        taken.room = taken.room.saturating_sub(signatures as usize);
        taken.names.extend(names.into_keys());
        taken.titles.push((title.clone(), since));
    }

    /// Titles of which something else waits than when this was last asked, each with the value of its row, if there is
    /// one to be.
    pub fn take_rows(&mut self) -> impl Iterator<Item = (Name, Option<Vec<u8>>)> {
        let titles = &mut self.titles;
        std::mem::take(&mut self.changed).into_iter().map(move |title| {
            let value = titles.get_mut(&title).map(|waiting| {
                waiting.is_written = true;
                codec::encode(waiting)
            });
            (title, value)
        })
    }

    /// Reads the row of a title back.
    pub fn load(&mut self, title: Name, row: &[u8]) -> Option<()> {
        let Waiting { since, names, .. } = codec::decode(row, MAX_META_ROW).ok()?;
        self.add(&title, since, names);
        self.titles.get_mut(&title)?.is_written = true;
        self.changed.clear();
        Some(())
    }
}

fn oldest(line: &BTreeSet<(u64, Name)>) -> Option<&Name> {
    line.first().filter(|_| !planted(Mutant::OldestPassedOver)).map(|(_, title)| title)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM: Room = Room { small: 50, oldest: 50 };

    fn name(text: &str) -> Name {
        Name::parse(text, None).unwrap()
    }

    /// A title of which a change with so many signatures waits.
    fn add(gathered: &mut Gathered, title: &str, position: u64, signatures: u32) {
        gathered.add(&name(title), position, [(name(title), signatures)]);
    }

    fn titles(taken: &Taken) -> Vec<String> {
        taken.titles.iter().map(|(title, _)| title.to_string()).collect()
    }

    #[test]
    fn a_small_change_rides_in_the_next_version_whatever_others_queue() {
        let mut gathered = Gathered::new(ROOM);
        (0..150).for_each(|at| add(&mut gathered, &format!("large{at}."), at, 20));
        add(&mut gathered, "small.", 150, 2);
        let taken = gathered.take();
        assert_eq!(titles(&taken), ["small.", "large0.", "large1."]);
        assert_eq!(taken.room, 50 - 40);
    }

    #[test]
    fn every_turn_comes_however_many_smaller_ones_follow() {
        let mut gathered = Gathered::new(ROOM);
        add(&mut gathered, "old.", 0, 50);
        let versions = (1..100).find(|&version| {
            (0..100).for_each(|at| add(&mut gathered, &format!("v{version}n{at}."), 1000 * version + at, 1));
            titles(&gathered.take()).contains(&"old.".to_string())
        });
        assert_eq!(versions, Some(1));
    }

    #[test]
    fn a_title_keeps_its_place_when_more_of_it_changes() {
        let mut gathered = Gathered::new(ROOM);
        add(&mut gathered, "a.", 1, 30);
        add(&mut gathered, "b.", 2, 30);
        gathered.add(&name("a."), 3, [(name("www.a."), 20), (name("a."), 25)]);
        assert_eq!(titles(&gathered.take()), ["a."], "which shows all of it");
        assert_eq!(gathered.since(&name("b.")), Some(2));
    }

    #[test]
    fn what_no_version_has_room_for_is_in_nobodys_way() {
        let mut gathered = Gathered::new(ROOM);
        add(&mut gathered, "a.", 1, 60);
        add(&mut gathered, "b.", 2, 51);
        assert!(!gathered.is_ready());
        add(&mut gathered, "c.", 3, 30);
        assert!(gathered.is_ready());
        let mut taken = gathered.take();
        assert_eq!(titles(&taken), ["c."]);
        assert_eq!(gathered.oldest_large(), Some(&name("a.")));
        // It is no longer large once most of it is undone.
        add(&mut gathered, "a.", 4, 1);
        assert_eq!((gathered.oldest_large(), gathered.is_ready()), (Some(&name("b.")), true));
        gathered.take_title(&name("b."), &mut taken);
        assert_eq!(gathered.oldest_large(), None);
        assert_eq!(titles(&gathered.take()), ["a."]);
    }

    #[test]
    fn what_waits_is_read_back_and_what_never_was_written_is_not_deleted() {
        let mut gathered = Gathered::new(ROOM);
        add(&mut gathered, "a.", 1, 300);
        add(&mut gathered, "b.", 2, 1);
        assert_eq!(titles(&gathered.take()), ["b."]);
        let rows: Vec<_> = gathered.take_rows().collect();
        let [(title, Some(row))] = &rows[..] else { panic!("{rows:?}") };
        let mut read = Gathered::new(Room { small: 0, oldest: 300 });
        read.load(title.clone(), row).unwrap();
        assert_eq!(read.take_rows().count(), 0);
        assert_eq!(titles(&read.take()), ["a."]);
        assert_eq!(read.take_rows().collect::<Vec<_>>(), [(name("a."), None)]);
    }
}
