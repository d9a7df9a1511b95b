//! Turns the record form into a line of a zone file.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use serde::Deserialize;

use super::form::{self, Errors, Invalid};
use torrens_zone::master::parse_seconds;
use torrens_zone::name::Name;
use torrens_zone::rdata::rtype_from_text;

#[derive(Deserialize)]
pub(super) struct RecordForm {
    owner: String,
    r#type: String,
    #[serde(default)]
    ttl: String,
    /// The fields of the type.
    #[serde(flatten)]
    values: BTreeMap<String, String>,
}

#[derive(Clone, Copy)]
enum Syntax {
    Ipv4,
    Ipv6,
    Host,
    U8,
    U16,
    Tag,
    /// Taken as typed.
    Text,
    /// In zone file syntax.
    Data,
}

/// In the order of the record's data. `page/record.js` has their labels.
fn fields(rtype: &str) -> &'static [(&'static str, Syntax)] {
    use Syntax::{Data, Host, Ipv4, Ipv6, Tag, Text, U8, U16};
    match rtype {
        "A" => &[("address", Ipv4)],
        "AAAA" => &[("address", Ipv6)],
        "CNAME" | "NS" | "PTR" => &[("target", Host)],
        "MX" => &[("priority", U16), ("target", Host)],
        "SRV" => &[("priority", U16), ("weight", U16), ("port", U16), ("target", Host)],
        "CAA" => &[("flags", U8), ("tag", Tag), ("text", Text)],
        "TXT" => &[("text", Text)],
        _ => &[("data", Data)],
    }
}

impl RecordForm {
    /// All names in the line are fully qualified, except in the data of a type that has no fields of its own.
    pub(super) fn line(&self, title: &Name, zones: &[Name]) -> Result<String, Invalid> {
        let mut errors = Errors::default();
        let rtype = rtype_from_text(&self.r#type).map(|rtype| rtype.to_string());
        let mut words = vec![
            errors.check("owner", form::owner(&self.owner, title, zones)).map(|name| name.to_string()),
            errors.check("ttl", ttl(self.ttl.trim())),
            Some("IN".into()),
            errors.check("type", rtype.clone().ok_or_else(|| "unknown record type".into())),
        ];
        for &(field, syntax) in rtype.as_deref().map(fields).unwrap_or_default() {
            words.push(errors.check(field, syntax.read(self.values.get(field).map_or("", String::as_str), title)));
        }
        let words: Vec<String> = errors.finish(words.into_iter().collect())?;
        Ok(words.join(" "))
    }

    /// The field that the reader's errors concern, because the others are already checked.
    pub(super) fn last_field(&self) -> &'static str {
        fields(&self.r#type).last().map_or("data", |(field, _)| field)
    }
}

fn ttl(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Ok(String::new());
    }
    // RFC 2181 §8.
    let seconds = parse_seconds(text).filter(|seconds| i32::try_from(*seconds).is_ok());
    seconds.map(|seconds| seconds.to_string()).ok_or_else(|| "enter seconds, or a duration such as 5m or 1h".into())
}

impl Syntax {
    fn read(self, typed: &str, title: &Name) -> Result<String, String> {
        let (text, line) = (typed.trim(), typed.trim_end_matches(['\r', '\n']));
        match self {
            Self::Ipv4 => parse::<Ipv4Addr>(text, "an IPv4 address, such as 192.0.2.1"),
            Self::Ipv6 => parse::<Ipv6Addr>(text, "an IPv6 address, such as 2001:db8::1"),
            Self::Host => form::host(text, title).map(|name| name.to_string()),
            Self::U8 => parse::<u8>(text, "a number from 0 to 255"),
            Self::U16 => parse::<u16>(text, "a number from 0 to 65535"),
            Self::Tag if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric()) => Ok(text.into()),
            Self::Tag => Err("enter issue, issuewild or iodef".into()),
            Self::Text | Self::Data if line.contains(['\r', '\n']) => Err(
                "enter only the value, on one line. If it has the quotation marks or parentheses of a zone file, use \
                 Paste records instead"
                    .into(),
            ),
            Self::Text => Ok(quoted(line)),
            Self::Data if text.is_empty() => Err("enter the record's data".into()),
            Self::Data => Ok(text.into()),
        }
    }
}

fn parse<T: FromStr + Display>(text: &str, expected: &str) -> Result<String, String> {
    text.parse::<T>().map(|value| value.to_string()).map_err(|_| format!("enter {expected}"))
}

fn quoted(text: &str) -> String {
    // Zone files put parentheses around the strings of a long value, and often a comment after them.
    if text.trim_start_matches(|it: char| it == '(' || it.is_whitespace()).starts_with('"') {
        tracing::warn!(
            "the quotation marks and any parentheses become part of the value, which is rarely intended: remove \
             them, or use Paste records for text in zone file format"
        );
    }
    let escaped = text.bytes().map(|byte| match byte {
        b'"' | b'\\' => format!("\\{}", char::from(byte)),
        b' '..=b'~' => char::from(byte).into(),
        _ => format!("\\{byte:03}"),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
