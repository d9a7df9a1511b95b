//! The epoch, its members and the exposure of keys in `torrens status`.

use std::fmt::Write;

use serde_json::json;

use super::sections::Section;
use crate::cli::support::output::{date, table};
use torrens_client::health::MemberNames;
use torrens_client::{Client, NotConfirmed};
use torrens_registry::directory::terms::Period;
use torrens_registry::governance::epochs::{EpochReport, FailureReport, KeyExposure, MemberReport, TransitionReport};

pub(super) struct Membership {
    report: EpochReport,
    /// Whether members have left, and the epoch has signed a state root without them.
    has_taken_over: bool,
}

impl Membership {
    pub async fn read(client: &Client, names: &MemberNames) -> Result<Option<Self>, NotConfirmed> {
        let Some(mut report) = client.epoch_report().await? else { return Ok(None) };
        let next = report.transition.iter_mut().flat_map(|it| it.members.iter_mut().chain(&mut it.waiting_for));
        for member in report.members.iter_mut().chain(&mut report.former).chain(&mut report.stale_keys).chain(next) {
            member.name = member.name.take().or_else(|| names.of_peer(member.peer_id).map(str::to_owned));
        }
        let has_taken_over = !report.former.is_empty() && client.has_signed_in(report.epoch).await;
        Ok(Some(Self { report, has_taken_over }))
    }

    pub fn epoch(&self) -> u64 {
        self.report.epoch
    }

    /// `is_delegated` is whether resolvers may still be sent to a former member.
    pub fn section(self, is_delegated: bool) -> Section {
        let advice = match (self.has_taken_over, is_delegated) {
            (false, _) => "keep them running until this epoch signs",
            (true, true) => "keep them running until no delegation leads to them",
            (true, false) => "they can be stopped",
        };
        let mut json = json!(self.report);
        json["former_may_stop"] = (self.has_taken_over && !is_delegated).into();
        Section { key: "membership", json, text: text(&self.report, advice), troubles: Vec::new() }
    }
}

fn text(report: &EpochReport, advice: &str) -> String {
    let mut text = format!("\nEpoch {}, Byzantine faults tolerated: {}\n", report.epoch, report.structure);
    let row = |member: &MemberReport| {
        let seat = member.seat.map_or_else(String::new, |seat| seat.0.to_string());
        [seat, member.peer_id.0.to_string(), member.joined.to_string(), member.name.clone().unwrap_or("-".into())]
    };
    text += &table(["seat", "peer id", "since epoch", "name"], report.members.iter().map(row));
    if !report.former.is_empty() {
        let _ = writeln!(text, "Left at the start of this epoch: {}; {advice}.", list(&report.former));
    }
    if !report.stale_keys.is_empty() {
        let stale = list(&report.stale_keys);
        let _ = writeln!(
            text,
            "Absent or restored during the last epoch change, and kept old keys: {stale}; refresh once they run."
        );
    }
    if let Some(TransitionReport { phase, expires, members, waiting_for, .. }) = &report.transition {
        let _ = writeln!(
            text,
            "Changing to epoch {}: {phase}, until {} at the latest",
            report.epoch.saturating_add(1),
            date(*expires)
        );
        let _ = writeln!(text, "  next members, by seat: {}", list(members));
        if !waiting_for.is_empty() {
            let _ = writeln!(text, "  waiting for: {}", list(waiting_for));
        }
    }
    if let Some(FailureReport { at, reason }) = &report.failure {
        let _ = writeln!(text, "The last epoch change was abandoned at {}: {reason}.", date(*at));
    }
    if let Some(interval) = report.refresh_interval {
        let next = report.next_refresh.map_or_else(String::new, |next| format!(", next at {}", date(next)));
        let _ = writeln!(text, "Shares are refreshed every {}{next}.", Period(interval));
    }
    if !report.keys.is_empty() {
        text += "Key exposure:\n";
    }
    for KeyExposure { key, exposed, former_holders, .. } in &report.keys {
        let _ = match (exposed, former_holders.unwrap_or_default()) {
            (true, _) => writeln!(text, "  {key}: exposed"),
            (false, 1) => writeln!(text, "  {key}: 1 former member, too few to use it"),
            (false, count) => writeln!(text, "  {key}: {count} former members, too few to use it"),
        };
    }
    text
}

fn list(members: &[MemberReport]) -> String {
    members.iter().map(MemberReport::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_client::diagnosis::Trouble;
    use torrens_client::health::{Check, exposed_keys};
    use torrens_core::committee::ReplicaId;
    use torrens_core::time::Timestamp;

    #[test]
    fn a_transition_and_exposed_keys_are_shown() {
        let member = |seat: Option<u8>, peer_id, name: &str| MemberReport {
            seat: seat.map(ReplicaId),
            peer_id: ReplicaId(peer_id),
            name: Some(name.into()),
            joined: 0,
        };
        let key = |key: &str, former_holders: Option<usize>| KeyExposure {
            key: key.into(),
            exposed: former_holders.is_none(),
            former_holders,
            remedy: former_holders.is_none().then(|| "roll it".into()),
        };
        let (seated, newcomer) = (member(Some(0), 6, "Library"), member(None, 7, "Museum"));
        let report = EpochReport {
            epoch: 2,
            structure: "1 of 4".into(),
            members: vec![seated.clone()],
            former: vec![member(None, 0, "Archive")],
            stale_keys: vec![seated.clone()],
            transition: Some(TransitionReport {
                number: 9,
                phase: "announcing".into(),
                expires: Timestamp(0),
                members: vec![seated, newcomer.clone()],
                waiting_for: vec![newcomer],
            }),
            failure: None,
            refresh_interval: Some(86_400),
            next_refresh: None,
            keys: vec![key("the state root key", Some(1)), key("key 7 of example.", None)],
        };
        let text = text(&report, "keep them running");
        for expected in [
            "Archive; keep them running",
            "kept old keys: replica-0 (Library);",
            "Changing to epoch 3: announcing",
            "by seat: replica-0 (Library), Museum\n  waiting for: Museum\n",
            "Shares are refreshed every",
            "the state root key: 1 former member, too few",
            "key 7 of example.: exposed",
        ] {
            assert!(text.contains(expected), "{expected} in {text}");
        }
        let troubles: Vec<Trouble> = exposed_keys(&report).iter().filter_map(Check::trouble).collect();
        assert!(matches!(&troubles[..], [only] if only.what.contains("key 7 of example.") && only.remedy == "roll it"));
    }

    #[test]
    fn keys_that_a_refresh_replaces_do_not_imply_former_members() {
        let key = KeyExposure { key: "key 7 of example.".into(), exposed: true, former_holders: None, remedy: None };
        let report = EpochReport {
            epoch: 1,
            structure: "1 of 4".into(),
            members: Vec::new(),
            former: Vec::new(),
            stale_keys: Vec::new(),
            transition: None,
            failure: None,
            refresh_interval: None,
            next_refresh: None,
            keys: vec![key],
        };
        let text = text(&report, "keep them running");
        assert!(text.ends_with("Key exposure:\n  key 7 of example.: exposed\n") && !text.contains("former"), "{text}");
    }
}
