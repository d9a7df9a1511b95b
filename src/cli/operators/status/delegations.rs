//! The parents of public zones in `torrens status`.

use super::sections::Section;
use crate::cli::operators::delegation::{Guide, Step, further_servers};
use crate::cli::support::views::agenda::Agenda;
use torrens_client::Client;
use torrens_client::health::Check;
use torrens_client::internal::{Intent, Procedures};
use torrens_client::report::proposals::ConfigurationReport;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::rules::WITH_FURTHER_SERVERS;

/// Removes other advice on the same DS records, which assumes that only the cluster serves the zone.
pub(super) fn take_over(guides: &[Guide], checks: &mut Vec<Check>, procedures: Option<&mut Procedures>) {
    let observed = || guides.iter().filter(|guide| guide.has_verdict()).map(Guide::name);
    checks.retain(|check| observed().all(|zone| check.subject.ds_of() != Some(zone)));
    if let Some(procedures) = procedures {
        for guide in guides.iter().filter(|guide| !guide.defers_to_rollover()) {
            procedures.leave_parent_to_caller(guide.name());
        }
    }
}

/// Whether a parent or a cache may still send resolvers to a former member.
pub(super) fn may_lead_to_former(guides: &[Guide], checks: &[Check]) -> bool {
    guides.iter().any(|guide| !(guide.is_settled && guide.is_referral_aged || guide.step == Step::Left))
        || checks.iter().any(|check| check.subject.is_stale_delegation())
}

pub(super) fn section(
    client: &Client,
    settings: &ConfigurationReport,
    version: u16,
    guides: &[Guide],
    agenda: &mut Agenda,
) -> Section {
    let have_all_left = guides.iter().filter(|guide| guide.step == Step::Left).count() == settings.zones.len();
    let (mut text, mut troubles) = (String::new(), Vec::new());
    for guide in guides {
        text += &format!("  {}: {}\n", guide.name(), guide.summary());
        if let keys @ [_, ..] = &guide.keys_for_parent()[..] {
            text += &format!(
                "    If the registrar takes keys instead of DS records, give it these:\n    {}\n",
                keys.join("\n    ")
            );
        }
        troubles.extend(guide.problem());
        match guide.task(have_all_left) {
            Some(task) if task.intent == Some(Intent::Wait) => agenda.others.push(task),
            task => agenda.tasks.extend(task),
        }
    }
    for (zone, further) in further_servers(client, settings) {
        if keeps_servers(version, further.len())
            && settings.member_names.as_ref().is_some_and(|names| !names.following_zones.contains(zone))
            && settings.zones.iter().any(|it| it.zone == *zone && it.source == ZoneSource::Titles)
        {
            text += &format!(
                "  {zone}: to make the NS records follow the members, pass `torrens proposal new member-names --follow-ns {zone}`\n"
            );
        }
    }
    let text = if text.is_empty() { text } else { format!("\nDelegations:\n{text}") };
    Section { key: "delegations", json: guides.iter().map(Guide::to_json).collect(), text, troubles }
}

/// Whether `--follow-ns` keeps the NS records of this many further servers. Earlier protocol versions remove them.
fn keeps_servers(version: u16, further: usize) -> bool {
    version >= WITH_FURTHER_SERVERS || further == 0
}

#[cfg(test)]
mod tests {
    use super::keeps_servers;

    #[test]
    fn following_is_not_advised_where_it_removes_a_secondary() {
        assert_eq!([keeps_servers(18, 0), keeps_servers(18, 1), keeps_servers(19, 1)], [true, false, true]);
    }
}
