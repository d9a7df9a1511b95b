//! Prints a change of access.

use crate::limits::MAX_LISTED_GRANTS;
use torrens_client::internal::owner::Setting;
use torrens_client::owner::{Change, Entry, Kind, Timing, Written};
use torrens_client::report::protection::{WaitingReport, in_units};
use torrens_zone::name::Name;

/// Characters that a text report shows of an RRset's data.
const MAX_DATA_SHOWN: usize = 100;

pub trait ChangeReport {
    fn is_delayed(&self) -> bool;

    fn count_removed(&self, kind: Kind) -> usize;

    /// Empty if access does not change.
    fn text(&self) -> String;

    /// Accounts for a second request that withdraws all published keys.
    fn remove_published_keys(&mut self);
}

impl ChangeReport for Change {
    fn is_delayed(&self) -> bool {
        matches!(self.timing, Timing::Delayed { .. })
    }

    fn count_removed(&self, kind: Kind) -> usize {
        self.removed.iter().filter(|entry| entry.kind == kind).count()
    }

    fn text(&self) -> String {
        let mut text = lines(&self.removed, "-") + &lines(&self.added, "+");
        text.extend(self.notes.settings.iter().map(|setting| match *setting {
            Setting::LockRecords(is_set) => format!("  * records are {}\n", if is_set { "locked" } else { "unlocked" }),
            Setting::Delay(delay) => format!("  * delay: {}\n", delay.map_or_else(|| "never".into(), in_units)),
        }));
        for WaitingReport { by, protection, .. } in &self.notes.ended_requests {
            text += &format!("  - pending request by {by}: {}\n", protection.as_deref().unwrap_or("a transfer"));
        }
        if !text.is_empty() {
            let heading = match self.timing {
                Timing::Immediate if self.applied => "Access changed".into(),
                Timing::Immediate => "Access changes at once".into(),
                Timing::Delayed { seconds } => format!("Access changes after a delay of {}", in_units(seconds)),
                _ => "These keys are not enough for this change of access".into(),
            };
            text = format!("{heading}:\n{text}");
        }
        if self.notes.needs_upgrade {
            text += "With a post-quantum key, the name needs protocol version 20. Everyone who signs for it, watches it, or \
                     checks its signed pins or its deed must first upgrade torrens to a release after 0.1.2.\n";
        }
        for party in &self.notes.missing_parties {
            text += &format!(
                "The name now has no {party} key, because another request removed the one that this request names. Set \
                 one at once with `torrens title protect --{party}`.\n"
            );
        }
        if !self.surviving.is_empty() {
            text += "This access remains. End any that you do not recognize with `torrens title access --remove`:\n";
            text += &lines(&self.surviving, "");
        }
        text += &written_text(&self.written);
        if self.notes.history_has_gaps {
            text += "The history does not list every change, so removed keys may also have deleted other records.\n";
        }
        if !self.notes.possible_alias_targets.is_empty() {
            let names: Vec<String> = self.notes.possible_alias_targets.iter().map(Name::to_string).collect();
            text += &format!(
                "If another title has had a challenge alias into {}, check the TXT and CNAME records there, and tell that \
                 title's owners to review its certificates with `torrens title access`. This request cannot revoke them.\n",
                names.join(" or ")
            );
        }
        text
    }

    fn remove_published_keys(&mut self) {
        self.removed.extend(self.surviving.extract_if(.., |entry| matches!(entry.kind, Kind::PublishedKey(_))));
        self.removed.sort();
    }
}

/// Abridges each kind separately, so that a flood of one kind hides no other.
fn lines(entries: &[Entry], marker: &str) -> String {
    let mut text = String::new();
    for group in entries.chunk_by(|one, other| one.kind == other.kind) {
        text.extend(group.iter().take(MAX_LISTED_GRANTS).map(|entry| entry.text(marker)));
        if let more @ 1.. = group.len().saturating_sub(MAX_LISTED_GRANTS) {
            text += &format!("{marker:>3} and {more} more of this kind; --json lists them all\n");
        }
    }
    text
}

fn written_text(written: &[Written]) -> String {
    let mut text = String::new();
    for (is_certain, heading) in [
        (true, "Removed keys changed these records, and those changes stay. Check them:\n"),
        (false, "The history cannot tell whether removed keys wrote these records. Check them:\n"),
    ] {
        let mut rrsets = written.iter().filter(|it| it.time.is_some() == is_certain).peekable();
        text.extend(rrsets.peek().map(|_| heading));
        for Written { name, rtype, data, time, .. } in rrsets.by_ref().take(MAX_LISTED_GRANTS) {
            let data = if data.is_empty() { "was deleted".into() } else { data.join(", ") };
            let rest = if data.len() > MAX_DATA_SHOWN { "…" } else { "" };
            let time = time.map(|time| format!(" ({time})")).unwrap_or_default();
            text += &format!("    {name} {rtype} {data:.MAX_DATA_SHOWN$}{rest}{time}\n");
        }
        if let more @ 1.. = rrsets.count() {
            text += &format!("    and {more} more; --json lists them all\n");
        }
    }
    text
}
