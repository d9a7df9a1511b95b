//! Reads the fields of a form, and reports each error with the name of its field.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::json;

use crate::cli::support::output::{Failure, Report, readable};
use torrens_core::text::secret;
use torrens_zone::confusable;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles, parse_owner};

/// Why a task cannot start.
pub(super) enum Invalid {
    Fields(BTreeMap<&'static str, String>),
    Task(Failure),
}

impl Invalid {
    pub(super) fn field(field: &'static str, message: impl Into<String>) -> Self {
        Self::Fields([(field, message.into())].into())
    }

    pub(super) fn finish(self) -> Result<Report, Failure> {
        let mut fields = match self {
            Self::Fields(fields) => fields,
            Self::Task(failure) => return Err(failure),
        };
        fields.values_mut().for_each(|message| *message = readable(message).into_owned());
        let lines: Vec<String> = fields.iter().map(|(field, message)| format!("{field}: {message}")).collect();
        let mut report = Report::refused("bad-field", &lines.join("\n"));
        report.json["fields"] = json!(fields);
        Ok(report)
    }
}

impl From<Failure> for Invalid {
    fn from(failure: Failure) -> Self {
        Self::Task(failure)
    }
}

/// Collects errors, so that the user sees all of them at once.
#[derive(Default)]
pub(super) struct Errors(BTreeMap<&'static str, String>);

impl Errors {
    pub(super) fn check<T>(&mut self, field: &'static str, result: Result<T, String>) -> Option<T> {
        result.map_err(|message| self.0.insert(field, message)).ok()
    }

    /// `value` must be `None` only if a check has failed.
    pub(super) fn finish<T>(self, value: Option<T>) -> Result<T, Invalid> {
        value.filter(|_| self.0.is_empty()).ok_or(Invalid::Fields(self.0))
    }
}

/// Reads a field with the parser of a command's argument, whose errors can quote their input.
pub(super) fn parse<T>(label: &str, text: &str, parser: fn(&str) -> Result<T, String>) -> Result<T, Failure> {
    if secret::is_recognized(text) {
        return Err(Failure::Usage(format!("invalid {label} (possible secret, not shown)")));
    }
    confusable::warning(text).iter().for_each(|warning| tracing::warn!("{warning}"));
    parser(text).map_err(|why| Failure::Usage(format!("invalid {label}: {why}")))
}

fn absolute(text: &str) -> Result<Name, String> {
    if text.contains(char::is_whitespace) || text.contains("://") {
        return Err("enter only a name, without spaces or a scheme such as https://".into());
    }
    confusable::warning(text).iter().for_each(|warning| tracing::warn!("{warning}"));
    Name::parse_international(text).map_err(|error| error.to_string())
}

fn has_dot(text: &str) -> bool {
    text.replace("\\\\", "").replace("\\.", "").contains('.')
}

/// A name in `title`, written in full or relative to it. `zones` are the cluster's.
pub(super) fn owner(text: &str, title: &Name, zones: &[Name]) -> Result<Name, String> {
    let text = text.trim();
    if ["", "@"].contains(&text) {
        return Ok(title.clone());
    }
    let is_address = Prefix::is_meant_by(text) && Prefix::of_title(title).is_some();
    let full = if is_address { parse_owner(text, title)? } else { absolute(text)? };
    if Titles::Prefixes.covers(title, &full) {
        return Ok(full);
    }
    let is_in_cluster = has_dot(text) && zones.iter().any(|zone| !zone.is_root() && full.is_within(zone));
    if is_address || is_in_cluster || text.ends_with('.') {
        return Err(format!("{} is not part of {}", full.to_host(), title.to_host()));
    }
    let name = below(&full, title)?;
    if has_dot(text) && !text.contains(['_', '*']) {
        tracing::warn!("{text} does not end in {}, so it stands for {}", title.to_host(), name.to_host());
    }
    Ok(name)
}

/// Any host. Only a single label is relative to `title`.
pub(super) fn host(text: &str, title: &Name) -> Result<Name, String> {
    match text.trim() {
        "" => Err("enter a host name, such as mail.example.net".into()),
        "@" => Ok(title.clone()),
        text if text.parse::<IpAddr>().is_ok() => Err("enter a host name, not an IP address".into()),
        text if has_dot(text) => absolute(text),
        text => below(&absolute(text)?, title),
    }
}

fn below(relative: &Name, title: &Name) -> Result<Name, String> {
    let text = relative.to_string();
    Name::parse(text.strip_suffix('.').unwrap_or(&text), Some(title)).map_err(|error| error.to_string())
}
