//! Decisions over a title that were accepted and wait: nothing has changed before others had time to object.

use super::Accepted;
use crate::cli::support::output::{Report, date};
use crate::limits::MAX_PROTECTION_DELAY;
use torrens_client::Client;
use torrens_client::report::TitleReport;
use torrens_client::report::protection::{ProtectionReport, WaitingReport};
use torrens_zone::name::Name;

impl Accepted {
    /// The seconds for which this operation waits, if `title` lists it as pending.
    pub fn delay(&self, title: &TitleReport) -> Option<u32> {
        let (_, waiting) = asked_for(title, self)?;
        (waiting.from.0.saturating_sub(self.confirmed.outcome.agreed_time.0) / 1000).try_into().ok()
    }

    /// The report of what may be a decision over the title `name`. If it waits, that comes first, with how it need not.
    pub async fn decision(&self, client: &Client, name: &Name, next: &str) -> Report {
        let title = client.title_at(name, &[]).await.ok().and_then(|answer| answer.body);
        let Some((protection, waiting)) = title.as_ref().and_then(|title| asked_for(title, self)) else {
            return self.report(next);
        };
        let WaitingReport { by, from, owners, .. } = waiting;
        let other = match by.as_str() {
            "owners" if protection.lock.is_some() => Some(("lock", "lock.key")),
            "owners" => protection.recovery.as_ref().map(|_| ("recovery", "recovery.key")),
            _ => Some(("owner", "owner.key")),
        };
        let who = if protection.owners.keys.len() > 1 {
            "any owner, even one whom it removes,"
        } else {
            "anyone with your key"
        };
        let how = other.map_or_else(
            || format!("Until then, {who} can cancel it: torrens title cancel {name}\n"),
            |(whose, file)| {
                format!("To apply it immediately, run this command again and add the {whose} key: --key {file}\n")
            },
        );
        let end = if owners.is_some() {
            format!("; then apply it with `torrens title complete {name}`")
        } else {
            String::new()
        };
        let mut report = self.report(&format!(
            "Nothing has changed yet: the change is pending until {} and can be cancelled{end}.\n{how}{next}",
            date(*from)
        ));
        report.json["waits_until"] = from.0.into();
        report
    }
}

/// What waits since this was accepted.
fn asked_for<'t>(title: &'t TitleReport, accepted: &Accepted) -> Option<(&'t ProtectionReport, &'t WaitingReport)> {
    let protection = title.protection.as_deref()?;
    // As the title's protection says, or the zone's policy of one key alone. Where that never decides, it can name another.
    let of_one_key = title.wait_of_one_key().map(|(delay, _)| delay.unwrap_or(MAX_PROTECTION_DELAY));
    let delays = [protection.delay, of_one_key];
    let since = accepted.confirmed.outcome.agreed_time;
    let is_ours = |waiting: &&WaitingReport| {
        delays.into_iter().flatten().any(|delay| waiting.from == since.later_by(delay.into()))
    };
    Some((protection, protection.waiting.iter().find(is_ours)?))
}
