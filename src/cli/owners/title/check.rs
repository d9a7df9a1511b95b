//! `torrens title check`: compares a title in a successor cluster with a receipt from the cluster before it.

use std::path::PathBuf;

use serde_json::json;

use crate::cli::support::cluster::{ClusterArgs, load, predecessor_file};
use crate::cli::support::output::{Exit, Failure, Report};
use crate::cli::support::receipt::{KeyAge, offline_client, warn_of_replacement};
use crate::cli::support::views::history;
use crate::cli::support::views::title::card;
use crate::limits::MAX_RECEIPT;
use torrens_client::input;
use torrens_client::receipt::Fact;
use torrens_client::report::receipt::Subject;
use torrens_client::report::{HistoryLine, TitleReport};
use torrens_registry::directory::title::{HistoryEntry, Title};
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Verifies the receipt against the old cluster's key, and gets a proof of the title and its history from the new cluster.
Exits with 1 if the history lacks what the receipt proves, or if the title's keys differ from the receipt's. Later
operations are listed: check that they are yours.

A receipt from `torrens title prove --history` allows the most complete check. A receipt for an operation proves no keys.

Example:
  torrens title check alice.receipt")]
pub struct Args {
    /// Receipt from the old cluster
    receipt: PathBuf,
    /// The old cluster's file [default: the one kept by `torrens trust add --replace`]
    #[arg(long, value_name = "FILE")]
    predecessor: Option<PathBuf>,
    #[command(flatten)]
    key_age: KeyAge,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// How a title fails to continue a receipt.
#[derive(PartialEq, Eq, Debug)]
enum Mismatch {
    Unregistered,
    Earlier,
    OtherHistory,
    OtherTitle,
    OtherKeys,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let kept = predecessor_file(&self.cluster.file()?);
        let missing = || Failure::Usage("specify the old cluster's file with --predecessor FILE".into());
        let old = load(&self.predecessor.or(kept.exists().then_some(kept)).ok_or_else(missing)?)?;
        let text = input::text(&self.receipt, input::read_up_to(&self.receipt, MAX_RECEIPT as u64)?)?;
        let file = self.receipt.display();
        let (held, replaced) = match self.key_age.verify(&offline_client(old, self.cluster.state.as_deref())?, &text) {
            Ok((proven, replaced)) => (proven.title.fact, replaced),
            Err(error) => return Ok(Report::refused("unproven", &format!("cannot verify {file}: {error}"))),
        };
        let name = name_in(&held)
            .ok_or_else(|| Failure::Usage(format!("{file} proves neither a title nor an accepted operation")))?;
        let (_, now) = self.cluster.client()?.receipt(&Subject::History(name.clone())).await?;
        let Fact::History(title, entries) = &now.fact else { return Ok(mismatch(name, &Mismatch::Unregistered)) };
        let later = match later_entries(&held, title, entries) {
            Ok(later) => later,
            Err(why) => return Ok(mismatch(name, &why)),
        };
        let (lines, shown): (Vec<HistoryLine>, _) =
            (later.iter().map(Into::into).collect(), TitleReport::from(&**title));
        let mut report = match has_same_keys(&held, title, later) {
            true => Report::accepted(format!("{name} continues the receipt.\n"), json!({ "result": "continued" })),
            false => mismatch(name, &Mismatch::OtherKeys),
        };
        if report.exit == Exit::Accepted {
            report.text += &format!("\n{}", card(&shown));
        }
        if !lines.is_empty() {
            report.text += &format!("\nOperations since the receipt:\n{}", history::lines(&lines));
        }
        (report.json["title"], report.json["later"]) = (json!(shown), json!(lines));
        warn_of_replacement(&mut report, replaced);
        Ok(report)
    }
}

fn mismatch(name: &Name, why: &Mismatch) -> Report {
    let why = match why {
        Mismatch::Unregistered => "it is not registered",
        Mismatch::Earlier => "its history ends before the receipt, so the cluster started from an earlier state",
        Mismatch::OtherHistory => "its history differs from the one that the receipt proves",
        Mismatch::OtherTitle => "it differs from the receipt, although its history has no later operation",
        Mismatch::OtherKeys => "its keys or protection have changed since the receipt",
    };
    Report::refused("not-continued", &format!("{name} does not continue the receipt in this cluster: {why}"))
}

fn name_in(fact: &Fact) -> Option<&Name> {
    match fact {
        Fact::Title(title) | Fact::History(title, _) => Some(&title.name),
        Fact::Operation { outcome, .. } => outcome.result.as_ref().ok().map(|accepted| &accepted.title),
        Fact::Free(_) => None,
    }
}

/// The entries of a complete history that follow what `held` proves.
fn later_entries<'a>(held: &Fact, title: &Title, entries: &'a [HistoryEntry]) -> Result<&'a [HistoryEntry], Mismatch> {
    let at = match held {
        Fact::Title(old) | Fact::History(old, _) => {
            let at = usize::try_from(old.sequence).ok().filter(|at| *at < entries.len()).ok_or(Mismatch::Earlier)?;
            let is_prefix = !matches!(held, Fact::History(_, old) if !entries.starts_with(old));
            if entries[at].digest != old.head || !is_prefix {
                return Err(Mismatch::OtherHistory);
            }
            let is_same = |old: &Title| {
                // Receipts of format 1 have no expiry.
                *title == Title { expiry: old.expiry.clone().or_else(|| title.expiry.clone()), ..old.clone() }
            };
            if title.sequence == old.sequence && !is_same(old) {
                return Err(Mismatch::OtherTitle);
            }
            at
        }
        Fact::Operation { outcome, .. } => {
            let is_it = |entry: &HistoryEntry| (entry.position, entry.time) == (outcome.position, outcome.time);
            let is_later = entries.last().is_some_and(|last| last.position < outcome.position);
            entries.iter().position(is_it).ok_or(if is_later { Mismatch::Earlier } else { Mismatch::OtherHistory })?
        }
        Fact::Free(_) => return Err(Mismatch::OtherHistory),
    };
    Ok(&entries[at + 1..])
}

fn has_same_keys(held: &Fact, title: &Title, later: &[HistoryEntry]) -> bool {
    let keys = |title: &Title| (title.owner, title.protected.as_ref().map(|it| it.protection.clone()));
    match held {
        Fact::Title(old) | Fact::History(old, _) => keys(old) == keys(title),
        Fact::Operation { .. } | Fact::Free(_) => !later.iter().any(|entry| entry.event.changes_owner()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::crypto::digest::Digest;
    use torrens_core::crypto::ed25519::PublicKey;
    use torrens_core::time::Timestamp;
    use torrens_registry::directory::title::Event;

    /// A title after `count` operations, and its history.
    fn title(count: u8) -> (Title, Vec<HistoryEntry>) {
        let (name, owner) = (Name::parse("a.example.", None).unwrap(), PublicKey([1; 32]));
        let entry = |number: u8| HistoryEntry {
            sequence: number.into(),
            position: number.into(),
            time: Timestamp(number.into()),
            digest: Digest([number; 32]),
            signer: owner,
            event: Event::Cancelled,
        };
        let title = Title {
            zone: name.parent().unwrap(),
            name,
            owner,
            sequence: (count - 1).into(),
            head: Digest([count - 1; 32]),
            since: Timestamp(0),
            offered_to: None,
            places: 1,
            records: Default::default(),
            protected: None,
            hardware: None,
            expiry: None,
        };
        (title, (0..count).map(entry).collect())
    }

    #[test]
    fn a_successor_cannot_change_a_title_or_its_history_unnoticed() {
        let ((old, old_entries), (next, entries)) = (title(3), title(4));
        let held = Fact::History(Box::new(old.clone()), old_entries.clone());
        assert_eq!(later_entries(&held, &old, &old_entries), Ok(&[][..]));
        assert_eq!(later_entries(&held, &next, &entries), Ok(&entries[3..]));
        assert!(has_same_keys(&held, &next, &entries[3..]));

        let (earlier, fewer) = title(2);
        assert_eq!(later_entries(&held, &earlier, &fewer), Err(Mismatch::Earlier));
        let mut rewritten = entries.clone();
        rewritten[1].signer = PublicKey([2; 32]);
        assert_eq!(later_entries(&held, &next, &rewritten), Err(Mismatch::OtherHistory));
        let stolen = |title: &Title| Title { owner: PublicKey([2; 32]), ..title.clone() };
        assert_eq!(later_entries(&held, &stolen(&old), &old_entries), Err(Mismatch::OtherTitle));
        assert!(!has_same_keys(&held, &stolen(&next), &entries[3..]));
    }
}
