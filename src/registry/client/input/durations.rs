//! Warnings about durations that are valid, but probably not what their author meant.
//!
//! Durations have the syntax of TTLs in zone files, where `M` is minutes and a bare number is seconds.

use torrens_registry::directory::delays::Delays;
use torrens_registry::directory::policy::Policy;
use torrens_registry::directory::terms::{Period, Terms};
use torrens_registry::governance::Change;
use torrens_registry::signing::keyring::KeyPolicy;
use torrens_zone::master::parse_seconds;

const MINUTE: u32 = 60;
const HOUR: u32 = 60 * MINUTE;
const DAY: u32 = 24 * HOUR;
const YEAR: u32 = 366 * DAY;

/// The shortest and longest plausible value of each setting, in seconds. Zero is the same in every unit, so it is never
/// questioned.
const PLAUSIBLE: &[(&str, u32, u32)] = &[
    // Zone policy
    ("validity", HOUR, YEAR),
    ("renewal", 15 * MINUTE, YEAR),
    ("jitter", MINUTE, 30 * DAY),
    ("backdating", MINUTE, 7 * DAY),
    ("max-ttl", MINUTE, 7 * DAY),
    ("heartbeat", 30, DAY),
    ("version-interval", 1, HOUR),
    ("price", 1, 10 * MINUTE),
    ("term", DAY, 10 * YEAR),
    ("grace", HOUR, YEAR),
    ("redemption", HOUR, YEAR),
    ("notice", HOUR, YEAR),
    ("decision-delay", HOUR, YEAR),
    ("setup-time", 5 * MINUTE, 30 * DAY),
    ("least-delay", HOUR, YEAR),
    ("longest-delay", HOUR, YEAR),
    // Key policy
    ("--lifetime", 7 * DAY, 10 * YEAR),
    ("--propagation-delay", MINUTE, 60 * DAY),
    ("--hold-down", DAY, YEAR),
    ("--replay-window", HOUR, YEAR),
    // Other arguments
    ("--after", HOUR, YEAR),
    ("--delay", HOUR, YEAR),
    ("--expires-in", 15 * MINUTE, YEAR),
    ("--interval", 1, DAY),
    ("--timeout", 1, HOUR),
    ("--valid-for", HOUR, 2 * YEAR),
    ("--within", 10 * MINUTE, 30 * DAY),
    ("refresh-schedule", DAY, 2 * YEAR),
    // replica.toml
    ("check_interval", 30, DAY),
    ("check_timeout", 10, HOUR),
];

/// The shortest and longest plausible value, if `setting` is a duration.
pub fn plausible(setting: &str) -> Option<(u32, u32)> {
    PLAUSIBLE.iter().find(|(name, ..)| *name == setting).map(|&(_, least, most)| (least, most))
}

/// The warning for a setting as it was written. Keywords and invalid text have none.
pub fn check_text(setting: &str, text: &str) -> Option<String> {
    let seconds = plausible(setting).and(parse_seconds(text))?;
    if text.contains('M') {
        return Some(format!(
            "{setting} is {}: the M in {text} means minutes, not months. Write m for minutes, or 30d for a month",
            in_words(seconds)
        ));
    }
    let hint = if text.parse::<u32>().is_ok() { ". A number without a unit means seconds" } else { "" };
    Some(check(setting, seconds)? + hint)
}

/// The warning for an implausible value.
pub fn check(setting: &str, seconds: u32) -> Option<String> {
    let (least, most) = plausible(setting)?;
    let (fault, bound, limit) = match seconds {
        0 => return None,
        _ if seconds < least => ("short", "least", least),
        _ if seconds > most => ("long", "most", most),
        _ => return None,
    };
    Some(format!(
        "{setting} is {}, which is unusually {fault}: expected at {bound} {}",
        in_words(seconds),
        Period(limit)
    ))
}

pub fn check_policy(policy: &Policy) -> Vec<String> {
    let Policy { terms, delays, .. } = policy;
    check_all(&[
        ("validity", Some(policy.validity)),
        ("renewal", Some(policy.renewal)),
        ("jitter", Some(policy.jitter)),
        ("backdating", Some(policy.backdating)),
        ("max-ttl", Some(policy.max_ttl)),
        ("heartbeat", policy.heartbeat),
        ("version-interval", Some(policy.version_interval)),
        ("price", Some(terms.price)),
        ("term", terms.term),
        ("grace", Some(terms.grace)),
        ("redemption", Some(terms.redemption)),
        ("notice", Some(terms.notice)),
        ("decision-delay", delays.decision),
        ("setup-time", Some(delays.setup)),
        ("least-delay", Some(delays.least)),
        ("longest-delay", delays.longest),
    ])
}

/// Like [`check_policy`]. A part is `None` if it does not change.
pub fn check_policy_change(signing: Option<&Policy>, terms: Terms, delays: Option<Delays>) -> Vec<String> {
    check_policy(&Policy { terms, delays: delays.unwrap_or_default(), ..signing.copied().unwrap_or_default() })
}

/// The warnings for those who approve a proposal.
pub fn check_change(change: &Change) -> Vec<String> {
    match change {
        Change::Policy(change) => check_policy_change(change.policy.as_deref(), change.terms, change.delays),
        Change::AddZone(change) => check_policy(&change.policy()),
        Change::KeyPolicy(change) => check_key_policy(&change.policy),
        Change::CdsPolicy(change) => check_key_policy(&change.keys.policy),
        Change::RefreshSchedule(change) => check_all(&[("refresh-schedule", change.interval)]),
        Change::Epoch(change) => check_all(&[("--within", Some(change.within))]),
        Change::Rejoin(change) => check_all(&[("--within", Some(change.within))]),
        _ => Vec::new(),
    }
}

fn check_key_policy(policy: &KeyPolicy) -> Vec<String> {
    check_all(&[
        ("--lifetime", policy.lifetime),
        ("--propagation-delay", Some(policy.propagation_delay)),
        ("--hold-down", Some(policy.hold_down)),
        ("--replay-window", policy.replay_window),
    ])
}

fn check_all(settings: &[(&str, Option<u32>)]) -> Vec<String> {
    settings.iter().filter_map(|&(setting, seconds)| check(setting, seconds?)).collect()
}

/// Spells out the largest unit that divides the duration, because its abbreviation may be what was misread.
fn in_words(seconds: u32) -> String {
    let mut units = [(DAY, "day"), (HOUR, "hour"), (MINUTE, "minute")].into_iter();
    let (length, unit) = units.find(|&(length, _)| seconds.is_multiple_of(length)).unwrap_or((1, "second"));
    format!("{} {unit}{}", seconds / length, if seconds == length { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_zone::name::Name;

    #[test]
    fn likely_mistakes_are_explained() {
        for (setting, text, expected) in [
            ("term", "12M", "term is 12 minutes: the M in 12M means minutes"),
            ("heartbeat", "1M", "is 1 minute: the M"),
            ("term", "1M15d", "not months"),
            ("term", "12m", "is 12 minutes, which is unusually short: expected at least 1d"),
            ("term", "365", "without a unit means seconds"),
            ("--timeout", "30000", "unusually long"),
        ] {
            let warning = check_text(setting, text).unwrap();
            assert!(warning.contains(expected), "{warning}");
        }
    }

    #[test]
    fn defaults_and_ordinary_values_have_no_warning() {
        for text in ["365d", "1D", "86400", "0", "for ever", "", "M", "99999999999M"] {
            assert_eq!(check_text("term", text), None, "{text}");
        }
        assert_eq!(check_text("names-per-day", "1M"), None);
        assert_eq!(check_policy(&Policy::default()), [""; 0]);
        assert_eq!(check_key_policy(&KeyPolicy::default_for(&Name::root())), [""; 0]);
    }
}
