//! Reports the titles that a reverse zone's file makes.

use std::fmt::Write as _;

use serde_json::json;

use crate::cli::output::Report;
use torrens_zone::internal::Import;
use torrens_zone::master::ZoneFile;
use torrens_zone::prefix::Partition;

/// Adds to `report` what `titles = "prefixes"` makes of a reverse zone.
pub(super) fn describe(file: &ZoneFile, report: &mut Report) {
    if Partition::space_of(&file.apex).is_err() {
        return;
    }
    let (titles, warnings, errors) = match Import::of(file) {
        Ok(Import { titles, warnings, .. }) => (titles, warnings, Vec::new()),
        Err(errors) => (Vec::new(), Vec::new(), errors),
    };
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
