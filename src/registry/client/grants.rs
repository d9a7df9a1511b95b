//! Describes who has access to a title, for the command line and both web pages.

mod entry;
mod rules;

pub use self::entry::{Entry, Kind, Scope, consent_text, key_record};
pub use self::rules::{Rule, Timing, rules, single_key_timing};
use torrens_registry::ca::acme::consent;
use torrens_registry::directory::protection::Delegate;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::records::CHALLENGE_LABEL;
use torrens_zone::rrset::Rtype;

/// Whether a delegation can answer, redirect or waive the ACME challenge for `host` in this protocol version.
pub fn certifies(delegate: &Delegate, version: u16, host: &Name) -> bool {
    let host = &host.parent().filter(|_| host.is_wildcard()).unwrap_or_else(|| host.clone());
    let reaches = |name: &Name, rtype| delegate.reaches(version, Titles::Prefixes, name, rtype);
    if consent::is_place(&delegate.name) {
        let covers = delegate.name.parent().is_some_and(|name| Titles::Prefixes.covers(&name, host));
        return covers && reaches(&delegate.name, Rtype::TXT);
    }
    Name::parse(CHALLENGE_LABEL, Some(host))
        .is_ok_and(|name| reaches(&name, Rtype::TXT) || reaches(&name, Rtype::CNAME))
}

/// Whether a delegation can get a certificate for any host.
pub fn certifies_any(delegate: &Delegate, version: u16) -> bool {
    let name = &delegate.name;
    let is_host = name.labels().next().is_some_and(|label| !label.starts_with(b"_"));
    if is_host {
        certifies(delegate, version, name)
    } else {
        name.parent().is_some_and(|it| certifies(delegate, version, &it))
    }
}
