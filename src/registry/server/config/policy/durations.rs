//! Finds the durations in a policy that are probably mistakes.

use std::path::Path;

use toml::{Table, Value};

use super::{ConfigError, Policies, Safeguards, parse_inheriting};
use torrens_client::files::file;
use torrens_client::input::durations::check_text;

/// Like [`super::read`], with the file's [`duration_warnings`].
pub fn read_with_warnings(path: &Path) -> Result<(Policies, Vec<String>), ConfigError> {
    read_policy_inheriting(path, Safeguards::default())
}

/// Like [`read_with_warnings`], with `safeguards` for the options that the file omits.
pub fn read_policy_inheriting(path: &Path, safeguards: Safeguards) -> Result<(Policies, Vec<String>), ConfigError> {
    let text = file::read(path)?;
    let policies = parse_inheriting(&text, safeguards).map_err(|(line, what)| ConfigError::new(path, line, what))?;
    Ok((policies, duration_warnings(&text)))
}

/// The warnings for a policy file, or for the options of one table.
pub fn duration_warnings(text: &str) -> Vec<String> {
    let Ok(top) = file::parse_toml::<Table>(text) else { return Vec::new() };
    let default = top.get("default").map(|table| ("the default policy".to_owned(), table));
    let zones = top.get("zone").and_then(Value::as_table).into_iter().flatten();
    let zones = zones.map(|(zone, table)| (format!("the policy of {}", zone.escape_debug()), table));
    let mut warnings = check_table(&top);
    for (place, table) in default.into_iter().chain(zones) {
        let found = table.as_table().into_iter().flat_map(check_table);
        warnings.extend(found.map(|warning| format!("in {place}, {warning}")));
    }
    warnings
}

fn check_table(table: &Table) -> Vec<String> {
    let warnings = table.iter().filter_map(|(option, value)| match value {
        Value::String(text) => check_text(option, text),
        Value::Integer(seconds) => check_text(option, &seconds.to_string()),
        _ => None,
    });
    warnings.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::policy::parse;

    #[test]
    fn every_duration_option_is_checked_in_every_table() {
        let shipped = include_str!("../../../../../config/policy.toml");
        assert_eq!(duration_warnings(shipped), [""; 0]);
        // The error for an unknown option lists all others.
        let known = parse("[default]\nunknown = 1").unwrap_err();
        let is_duration = |option: &&str| {
            parse(&format!("[default]\n{option} = \"soon\"")).is_err_and(|error| error.contains("not a duration"))
        };
        let options: Vec<&str> = known.split('`').filter(is_duration).collect();
        assert!(options.len() >= 16, "{known}");
        for option in options {
            let line = format!("{option} = \"1M\"\n");
            assert_eq!(duration_warnings(&line).len(), 1, "{option}");
            assert_eq!(duration_warnings(&format!("[default]\n{line}[zone.a]\n{line}")).len(), 2, "{option}");
        }
    }
}
