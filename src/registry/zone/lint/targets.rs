//! The names that records point to.

use std::iter::successors;

use super::{ALIAS_TARGET, BAD_TARGET, Records, UNREACHABLE_TARGET};
use crate::name::Name;
use crate::records::CHALLENGE_LABEL;
use crate::rrset::Rtype;
use crate::wire::name_at;

/// Bounds the search for a loop.
const MAX_ALIASES: usize = 16;

/// What a target must be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// A host name with its own address (RFC 2181 §10.3, RFC 2782).
    Server,
    /// A name that leads to an address, possibly through aliases.
    Endpoint,
    Other,
}

/// The offset of the target in the RDATA, and its role.
fn layout(rtype: Rtype) -> Option<(usize, Role)> {
    Some(match rtype {
        Rtype::NS => (0, Role::Server),
        // Also AFSDB, RT and KX.
        Rtype::MX | Rtype(18 | 21 | 36) => (2, Role::Server),
        Rtype::SRV => (6, Role::Server),
        Rtype::CNAME => (0, Role::Endpoint),
        // SVCB and HTTPS.
        Rtype(64 | 65) => (2, Role::Endpoint),
        Rtype::PTR | Rtype::DNAME => (0, Role::Other),
        _ => return None,
    })
}

pub fn has_target(rtype: Rtype) -> bool {
    layout(rtype).is_some()
}

/// The name that a record points to. The root stands for none.
pub fn target_of(rtype: Rtype, rdata: &[u8]) -> Option<Name> {
    let (name, _) = name_at(rdata.get(layout(rtype)?.0..)?, 0)?;
    Some(name.as_ref().to_name()).filter(|name| !name.is_root())
}

fn is_reverse(name: &Name) -> bool {
    name.as_wire().ends_with(b"\x07in-addr\x04arpa\0") || name.as_wire().ends_with(b"\x03ip6\x04arpa\0")
}

/// Whether the name is for data such as a DKIM key, rather than for a host (RFC 8552).
fn is_underscored(name: &Name) -> bool {
    name.labels().any(|label| label.starts_with(b"_"))
}

/// Whether `target` has characters that suggest a URL, an e-mail address or a list.
pub(crate) fn is_malformed(owner: &Name, rtype: Rtype, target: &Name) -> bool {
    let Some((_, role)) = layout(rtype) else { return false };
    let is_allowed = |byte: &u8| match byte {
        b'_' => role != Role::Server,
        // RFC 2317.
        b'/' => is_reverse(owner) || is_reverse(target),
        _ => byte.is_ascii_alphanumeric() || *byte == b'-',
    };
    // The name of a service instance is free text (RFC 6763 §4.1.1).
    (rtype != Rtype::PTR || is_reverse(owner)) && !target.labels().flatten().all(is_allowed)
}

/// Returns the code and the text of a warning.
pub(super) fn check(
    records: &Records,
    apex: &Name,
    owner: &Name,
    rtype: Rtype,
    target: &Name,
) -> Option<(&'static str, String)> {
    let subject = || match rtype {
        Rtype::NS => format!("name server {target} of {owner}"),
        _ => format!("the {rtype} target {target} of {owner}"),
    };
    if is_malformed(owner, rtype, target) {
        let remedy = "use only letters, digits, hyphens and dots, without https://, a port or a path";
        return Some((BAD_TARGET, format!("{} is not a host name: {remedy}", subject())));
    }
    let (zone, (_, role)) = (Zone { records, apex }, layout(rtype)?);
    if !target.is_within(apex) || zone.has_address(target) {
        return None;
    }
    let no_address = "has no address: add an A or AAAA record, or correct the name";
    let fault = match (role, zone.look_up(target)) {
        (Role::Server, Answer::Alias(_)) => {
            let remedy = "name the host that has the A or AAAA record";
            return Some((ALIAS_TARGET, format!("{} is an alias, which {rtype} does not allow: {remedy}", subject())));
        }
        (_, Answer::At(name)) if zone.has_address(&name) => return None,
        (Role::Server, Answer::Referral(cut)) if rtype == Rtype::NS && (cut == *owner || is_reverse(apex)) => {
            no_address
        }
        (Role::Server, Answer::At(_) | Answer::Nothing) => no_address,
        _ if is_reverse(apex) => zone
            .is_stray_host(target)
            .then_some("is in the reverse zone and has no records: use the host's full name")?,
        (_, Answer::Alias(_)) if rtype == Rtype::CNAME && zone.loops(target) => {
            "leads to a loop of aliases: name a host that has an A or AAAA record"
        }
        // A challenge's record exists only during a validation.
        _ if owner.labels().any(|label| label == CHALLENGE_LABEL.as_bytes()) => return None,
        (Role::Endpoint, Answer::Nothing) => "has no records: add them, or correct the name",
        (Role::Endpoint, Answer::At(name)) if !is_underscored(owner) && !zone.has(&name, rtype) => no_address,
        _ => return None,
    };
    let mut message = format!("{} {fault}", subject());
    if let Some(relative) = target.to_string().strip_suffix(&format!(".{apex}")).filter(|it| it.contains('.')) {
        message += &format!(". If the trailing dot is missing, write {relative}. instead");
    }
    Some((UNREACHABLE_TARGET, message))
}

enum Answer {
    /// The name has the records of this owner, which may be a wildcard.
    At(Name),
    /// A CNAME record with its target, or a DNAME record.
    Alias(Option<Name>),
    Referral(Name),
    Nothing,
}

struct Zone<'a> {
    records: &'a Records,
    apex: &'a Name,
}

impl Zone<'_> {
    fn has(&self, name: &Name, rtype: Rtype) -> bool {
        self.records.contains_key(&(name.clone(), rtype))
    }

    fn has_address(&self, name: &Name) -> bool {
        self.has(name, Rtype::A) || self.has(name, Rtype::AAAA)
    }

    /// The first owner at or below `name`.
    fn first_owner(&self, name: &Name) -> Option<&Name> {
        let ((owner, _), _) = self.records.range((name.clone(), Rtype(0))..).next()?;
        owner.is_within(name).then_some(owner)
    }

    /// The names from the apex down to `name`.
    fn path(&self, name: &Name) -> impl Iterator<Item = Name> {
        (self.apex.label_count()..=name.label_count()).filter_map(|labels| name.suffix(labels))
    }

    /// RFC 1034 §4.3.2, for a name within the apex.
    fn look_up(&self, name: &Name) -> Answer {
        for step in self.path(name) {
            if self.first_owner(&step).is_none() {
                let wildcard = step.parent().and_then(|encloser| encloser.child(b"*").ok());
                return wildcard.map_or(Answer::Nothing, |wildcard| self.at(wildcard));
            } else if self.has(&step, Rtype::NS) && !self.has(&step, Rtype::SOA) {
                return Answer::Referral(step);
            } else if step != *name && self.has(&step, Rtype::DNAME) {
                return Answer::Alias(None);
            }
        }
        self.at(name.clone())
    }

    fn at(&self, owner: Name) -> Answer {
        match self.records.get(&(owner.clone(), Rtype::CNAME)) {
            Some(alias) => Answer::Alias(alias.rdatas().first().and_then(|rdata| target_of(Rtype::CNAME, rdata))),
            None if self.first_owner(&owner) == Some(&owner) => Answer::At(owner),
            None => Answer::Nothing,
        }
    }

    fn loops(&self, start: &Name) -> bool {
        let next = |name: &Name| match self.look_up(name) {
            Answer::Alias(target) => target.filter(|target| target.is_within(self.apex)),
            _ => None,
        };
        successors(next(start), next).take(MAX_ALIASES).any(|name| name == *start)
    }

    /// Whether a name in a reverse zone is a host name that lacks its trailing dot. Aliases to unused addresses are normal.
    fn is_stray_host(&self, name: &Name) -> bool {
        // An octet, a nibble or a classless label is not the end of a host name.
        let is_word = |label: &[u8]| label.iter().take_while(|byte| byte.is_ascii_alphabetic()).count() > 1;
        self.path(name).nth(1).is_some_and(|top| top.labels().next().is_some_and(is_word))
            && self.path(name).skip(1).all(|step| self.first_owner(&step) != Some(&step))
    }
}
