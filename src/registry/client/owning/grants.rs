//! Describes who has access to a title, for the command line and both web pages.

mod entry;
mod rules;

pub use self::entry::{Entry, Kind, Origin, Scope, consent_text, key_record};
pub use self::rules::{Rule, Timing, rules, single_key_timing};
