//! A title's ownership and records.

use std::fmt::Write;
use std::net::SocketAddr;
use std::path::Path;

use crate::cli::support::output::date;
use torrens_client::report::TitleReport;
use torrens_client::report::protection::{DelegateReport, Keys, ProtectionReport, WaitingReport, in_units};
use torrens_client::report::quota::TitleQuotaReport;
use torrens_client::shell::shell_word;
use torrens_registry::directory::terms::Period;
use torrens_zone::prefix::Prefix;

/// A title's ownership and records.
pub fn card(title: &TitleReport) -> String {
    header(title, None) + &published(title)
}

pub fn header(title: &TitleReport, quota: Option<&TitleQuotaReport>) -> String {
    let TitleReport { name, since, sequence, head, .. } = title;
    let prefix = Prefix::of_title(name).map(|prefix| format!(" ({prefix})")).unwrap_or_default();
    let mut text = format!("{name}{prefix}\n  belongs to  {}\n  registered  {}\n", owners(title), date(*since));
    if let Some(to) = title.offered_to {
        let _ = writeln!(text, "  offered to  {to} (not accepted yet)");
    }
    if let Some(expiry) = title.expiry {
        let word = if expiry.published_until.is_some() { "ends " } else { "ended" };
        let _ = writeln!(text, "  term {word}  {}", date(expiry.ends));
    }
    let waits = title.wait_of_one_key().is_some();
    for [what, value] in title.protection.as_deref().into_iter().flat_map(|it| protection_rows(it, waits)) {
        let _ = writeln!(text, "  {what:<10}  {value}");
    }
    if let Some((seconds, from)) = title.wait_of_one_key() {
        let rule = match seconds {
            Some(seconds) => format!("transfers and key changes signed by one key are delayed by {}", Period(seconds)),
            None => "cannot transfer the name or change its keys".into(),
        };
        let _ = writeln!(text, "  single key  {rule}, starting {}", date(from));
    }
    for line in title.terms.iter().flat_map(|terms| terms.lines()) {
        let _ = writeln!(text, "  policy      {line}");
    }
    if let Some(quota) = quota {
        let _ = writeln!(text, "  quota       {}", quota.describe());
    }
    let _ = writeln!(text, "  operations  {}, latest {head}", sequence.saturating_add(1));
    text
}

pub fn published(title: &TitleReport) -> String {
    let (records, mut text) = (&title.records, String::new());
    if title.expiry.is_some_and(|expiry| expiry.published_until.is_none()) {
        text += "\nPublished: nothing, until the name is renewed\n";
    } else if records.is_empty() && title.omitted == 0 {
        text += "\nPublished: only the owner's KEY record\n";
    } else {
        text += "\nPublished, in addition to the owner's KEY record:\n";
    }
    for record in records {
        let _ = writeln!(text, "  {record}");
    }
    if title.omitted > 0 {
        let _ = writeln!(text, "  and {} more RRsets: query the zone's name servers for them", title.omitted);
    }
    text
}

/// All keys that own it. Those in hardware have another algorithm than what they are known by says.
fn owners(title: &TitleReport) -> String {
    let hardware: Vec<String> = title.hardware().iter().map(|(key, _)| key.to_string()).collect();
    let known = |key: String| if hardware.contains(&key) { format!("{key} (a P-256 key)") } else { key };
    match title.protection.as_deref().map(|protection| &protection.owners) {
        Some(Keys { needed, keys }) if keys.len() > 1 => {
            let known: Vec<String> = keys.iter().cloned().map(known).collect();
            format!("{needed} of {} together: {}", keys.len(), known.join(", "))
        }
        _ => known(title.owner.to_string()),
    }
}

/// How to see the same with tools that know nothing of us. `trust`: the zones' keys for delv, if they are there.
pub fn without_this_tool(title: &TitleReport, server: SocketAddr, trust: &Path) -> String {
    let TitleReport { name, zone, .. } = title;
    let rtype = title.records.first().and_then(|line| line.split(' ').nth(3)).unwrap_or("KEY");
    let owner = title.records.first().and_then(|line| line.split(' ').next()).map_or(name.to_string(), str::to_owned);
    let (address, port) = (server.ip(), server.port());
    let (name, owner) = (query_argument(&name.to_string()), query_argument(&owner));
    // With a DS record in the parent zone, the root's key does.
    let anchor = if trust.exists() { format!("-a {} +root={zone} ", trust.display()) } else { String::new() };
    format!(
        "To verify with standard DNS tools:\n  dig @{address} -p {port} +dnssec {name} KEY\n  \
         delv @{address} -p {port} {anchor}{owner} {rtype}\n"
    )
}

/// Who decides over the title beside its owner, and what waits. `waits`: one owner's key alone does, by the zone's
/// policy.
fn protection_rows(protection: &ProtectionReport, waits: bool) -> Vec<[String; 2]> {
    let keys = |keys: &Keys| match (keys.needed, keys.keys.len()) {
        (1, 1) => keys.keys[0].clone(),
        (needed, of) => format!("{needed} of {of} together: {}", keys.keys.join(", ")),
    };
    let mut rows = Vec::new();
    if let Some(lock) = &protection.lock {
        let what = if protection.locks_records { "title, records and certificates" } else { "title" };
        rows.push(["locked".into(), format!("{what}, by {}", keys(lock))]);
    }
    rows.extend(protection.recovery.iter().map(|recovery| ["recovery".into(), keys(recovery)]));
    let parties = match (&protection.lock, &protection.recovery) {
        (Some(_), Some(_)) => Some("any two of owner, lock and recovery: immediately; one party:"),
        (Some(_), None) => Some("owner and lock together: immediately; one party:"),
        (None, Some(_)) if waits => Some("owner and recovery together: immediately; recovery keys only:"),
        (None, Some(_)) => Some("owner: immediately; recovery keys only:"),
        (None, None) => None,
    };
    rows.extend(parties.map(|parties| {
        let delay =
            protection.delay.map_or("never".into(), |delay| format!("after {} unless cancelled", in_units(delay)));
        ["changes by".into(), format!("{parties} {delay}")]
    }));
    for DelegateReport { key, name, types } in &protection.delegates {
        let types = if types.is_empty() { "all records".into() } else { types.join(", ") };
        rows.push(["delegated".into(), format!("{types} at {name} and its subdomains, to {key}")]);
    }
    for WaitingReport { by, from, owners, protection } in &protection.waiting {
        let owners = owners.as_ref().map(|owners| format!("owner {}", keys(owners)));
        let what = protection.clone().or(owners).unwrap_or_else(|| "offer to the key above".into());
        rows.push([
            "pending".into(),
            format!("until {}: {what}, requested by {by}; cancel with `torrens title cancel`", date(*from)),
        ]);
    }
    rows
}

/// A name as an argument of dig or delv, so that neither the shell nor the option parser interprets it.
pub fn query_argument(name: &str) -> String {
    let word = shell_word(name);
    if word == name && !name.starts_with('-') { word } else { format!("-q {word}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_client::report::expiry::ExpiryReport;
    use torrens_core::crypto::digest::Digest;
    use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
    use torrens_core::time::Timestamp;
    use torrens_registry::directory::protection::{KeySet, Party, Protected, Protection, Waiting};
    use torrens_zone::name::Name;

    /// Of somebody with the recovery key, who leaves the owner as it is and has the title at once the next time.
    #[test]
    fn pending_decisions_are_shown_in_full() {
        let [owner, recovery, thief] = [1, 2, 3].map(|seed| SecretKey::from_seed(&[seed; 32]).public());
        let before = Protection { recovery: Some(KeySet::one(recovery)), ..Protection::none(owner) };
        let asked = Protection { recovery: Some(KeySet::one(thief)), ..before.clone() };
        let waiting = Waiting { from: Timestamp(0), by: Party::Recovery, protection: Some(Box::new(asked)) };
        let protected = Protected { waiting: vec![waiting], ..Protected::new(before, 0) };
        let rows = protection_rows(&ProtectionReport::from(&protected), false);
        let [term, waits] = rows.last().unwrap();
        assert!(term == "pending" && waits.contains(&format!("recovery 1 of {thief}")), "{waits}");
    }

    #[test]
    fn the_summary_shows_the_titles_main_facts() {
        let name = |text: &str| Name::parse(text, None).unwrap();
        let title = TitleReport {
            name: name("alice.example."),
            zone: name("example."),
            owner: PublicKey([1; 32]),
            sequence: 3,
            head: Digest([2; 32]),
            since: Timestamp(0),
            offered_to: Some(PublicKey([3; 32])),
            records: vec!["www.alice.example. 300 IN AAAA 2001:db8::7".into()],
            omitted: 0,
            protection: None,
            hardware: Vec::new(),
            expiry: None,
            terms: None,
        };
        let text = card(&title);
        for part in
            ["belongs to  ed25519:AQEB", "offered to  ed25519:AwMD", "registered  1970-01-01", "AAAA 2001:db8::7"]
        {
            assert!(text.contains(part), "{part}: {text}");
        }
        let hints = without_this_tool(&title, "192.0.2.1:53".parse().unwrap(), Path::new("/nowhere"));
        assert!(hints.ends_with("\n  delv @192.0.2.1 -p 53 www.alice.example. AAAA\n"), "{hints}");
        let ends = ExpiryReport { ends: Timestamp(0), published_until: None, renewable_until: Timestamp(60_000) };
        let redeemable = TitleReport { expiry: Some(ends), ..title.clone() };
        assert!(
            card(&redeemable).contains("term ended  1970-01-01") && card(&redeemable).contains("Published: nothing")
        );
        let empty = TitleReport { records: Vec::new(), offered_to: None, ..title };
        assert!(card(&empty).contains("only the owner's KEY record") && !card(&empty).contains("offered"));
    }
}
