//! Decisions over a title that were accepted and wait: nothing has changed before others had time to object.

use super::Accepted;
use crate::cli::support::output::{Report, date};
use torrens_client::Client;
use torrens_client::internal::owner::pending_request;
use torrens_client::report::protection::WaitingReport;
use torrens_zone::name::Name;

impl Accepted {
    /// The report of what may be a decision over the title `name`. If it waits, that comes first, with how it need not.
    pub async fn decision(&self, client: &Client, name: &Name, next: &str) -> Report {
        let title = client.title_at(name, &[]).await.ok().and_then(|answer| answer.body);
        let pending = title.as_ref().and_then(|it| it.protection.as_deref().zip(pending_request(it, &self.confirmed)));
        let Some((protection, (waiting, _))) = pending else {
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
