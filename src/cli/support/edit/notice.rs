//! Warnings about an edit, and the lines of input that warnings and errors refer to.

use std::fmt;

use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use crate::cli::support::denial::Denial;
use crate::cli::support::output::Report;
use torrens_zone::internal::Location;
use torrens_zone::master::Finding;
use torrens_zone::name::Name;

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Notice {
    pub code: &'static str,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Name>,
    #[serde(rename = "line", serialize_with = "line_number", skip_serializing_if = "Option::is_none")]
    pub location: Option<Location>,
}

impl Notice {
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), name: None, location: None }
    }

    pub fn about(self, name: &Name) -> Self {
        Self { name: Some(name.clone()), ..self }
    }

    pub(super) fn at(self, location: Location) -> Self {
        Self { location: Some(location), ..self }
    }

    pub(super) fn from_finding(code: &'static str, Finding { file, line, message }: &Finding) -> Self {
        Self::new(code, message).at(Location { input: file.clone(), line: *line })
    }

    /// Prints the notices, and returns the JSON fields for them.
    pub fn announce(notices: &[Self]) -> [(&'static str, Value); 2] {
        [("warnings", Self::print(notices).into()), ("notices", json!(notices))]
    }

    /// Also returns the printed lines.
    pub fn print(notices: &[Self]) -> Vec<String> {
        notices.iter().map(ToString::to_string).inspect(|notice| tracing::warn!("{notice}")).collect()
    }

    pub fn add_all(notices: &[Self], report: &mut Report) {
        Self::announce(notices).into_iter().for_each(|(field, value)| report.json[field] = value);
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.location.as_ref().map(prefix).unwrap_or_default(), self.message)
    }
}

fn line_number<S: Serializer>(location: &Option<Location>, serializer: S) -> Result<S::Ok, S::Error> {
    location.as_ref().map(|location| location.line).serialize(serializer)
}

fn prefix(Location { input, line }: &Location) -> String {
    format!("{input}{}line {line}: ", if input.is_empty() { "" } else { ", " })
}

/// Starts the message of a refusal with the line that caused it.
pub(super) fn locate(mut denial: Denial, location: Option<&Location>) -> Denial {
    if let Some(location) = location {
        denial.message.insert_str(0, &prefix(location));
        denial.line = location.line.try_into().ok();
    }
    denial
}
