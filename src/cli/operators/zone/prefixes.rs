//! Reports the titles that a reverse zone's file makes.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::json;

use crate::cli::support::output::Report;
use torrens_zone::internal::Import;
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Partition, Prefix};
use torrens_zone::rrset::Rtype;

/// Adds to `report` what `titles = "prefixes"` makes of a reverse zone.
pub(super) fn describe(file: &ZoneFile, report: &mut Report) {
    if Partition::space_of(&file.apex).is_err() {
        return;
    }
    let (titles, mut warnings, errors) = match Import::of(file) {
        Ok(Import { titles, warnings, .. }) => (titles, warnings, Vec::new()),
        Err(errors) => (Vec::new(), Vec::new(), errors),
    };
    warnings.extend(aliased_ranges(file, titles.iter().map(|title| title.prefix)));
    let verdict = match titles.len() {
        _ if !errors.is_empty() => "is refused".into(),
        1 => "makes 1 title".into(),
        count => format!("makes {count} titles"),
    };
    let _ = writeln!(report.text, "With `titles = \"prefixes\"`, the import {verdict}.");
    report.text.extend(titles.iter().map(|title| format!("  {title}\n")));
    report.text.extend(errors.iter().map(|error| format!("  {error}\n")));
    report.text.extend(warnings.iter().map(|warning| format!("warning: {warning}\n")));
    report.json["prefixes"] = json!({ "titles": titles, "warnings": warnings, "errors": errors });
}

/// Warns of addresses that are separate titles, although their aliases into one domain suggest one holder (RFC 2317,
/// section 5.2). `titles` are in ascending order.
fn aliased_ranges(file: &ZoneFile, titles: impl Iterator<Item = Prefix>) -> Vec<String> {
    let domain_of = |title: Prefix| {
        let alias = file.records.get(&(title.title(), Rtype::CNAME)).filter(|_| title.is_address())?;
        Name::from_wire(&alias.rdatas().first()?.to_ascii_lowercase()).ok()?.parent()
    };
    let titles: Vec<(Prefix, Option<Name>)> = titles.map(|title| (title, domain_of(title))).collect();
    let mut ranges = BTreeMap::new();
    for (title, domain) in &titles {
        let Some(domain) = domain else { continue };
        // The network and broadcast addresses need no alias.
        let is_filled = |prefix: &Prefix| {
            let start = titles.partition_point(|(it, _)| it.last() < prefix.first());
            let inside = || titles[start..].iter().take_while(|(it, _)| prefix.overlaps(*it));
            let hosts = inside().filter(|(it, _)| ![prefix.first(), prefix.last()].contains(&it.first()));
            inside().all(|(_, other)| other.as_ref() == Some(domain))
                && hosts.count() + 2 == 1 << (title.length() - prefix.length())
        };
        if ranges.last_key_value().is_none_or(|(last, _)| !Prefix::contains(*last, *title)) {
            let candidates = title.ancestors().filter(|it| (2..=8).contains(&(title.length() - it.length())));
            let widest = candidates.filter(|it| it.title() != file.apex).filter(is_filled).min_by_key(|it| it.length());
            ranges.extend(widest.map(|prefix| (prefix, domain)));
        }
    }
    let warning = |(prefix, domain): (Prefix, &Name)| {
        format!(
            "the addresses of {prefix} have aliases into {domain} and become one title each. To make them one title, \
             add `{} TXT \"held by the registry\"`",
            prefix.title()
        )
    };
    ranges.into_iter().map(warning).collect()
}
