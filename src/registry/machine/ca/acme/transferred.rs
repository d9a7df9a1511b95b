//! ACME for names in zones that come from a primary, from protocol version 15.
//!
//! Such names have no owner keys, so control of the transferred records is the only proof. If the zone's policy sets
//! `acme`, challenges are validated against the adopted version, and the CA applies the checks of a public CA:
//!
//! * A name at or below a delegation, or below a DNAME, gets no certificate. Neither does a wildcard that would match
//!   a delegation, a public suffix, or a wildcard directly below one.
//! * CAA records are evaluated when the order is finalized (RFC 8659 §3).
//! * A certificate is for one *registrable name* and its subdomains, and counts against that name's quota as it would
//!   against a title's. The apex is a registrable name too.
//!
//! # Deviations
//!
//! Execution cannot query other servers. The search for CAA records therefore sees only this cluster's zones: it finds
//! nothing at a CNAME target or ancestor outside them.

pub mod frozen_text;
mod lookup;
#[cfg(test)]
mod tests;

use self::lookup::{Resolver, closest_encloser, delegated_child, zone_of};
use super::authorizations::Authorizations;
use super::consents;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::Account;
use torrens_registry::ca::acme::authorization::ChallengeRecord;
use torrens_registry::ca::caa;
use torrens_registry::directory::Directory;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::state::ZoneRegistry;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

/// The challenge type that a consent record satisfies.
const PERSISTENT: &str = "dns-persist-01";

/// A zone that comes from a primary, as the CA sees it.
pub(crate) struct TransferredZone<'a> {
    directory: &'a Directory,
    authorizations: &'a Authorizations,
    zone: &'a ZoneRegistry,
}

/// The name without its wildcard label.
fn base(name: &Name) -> Name {
    name.parent().filter(|_| name.is_wildcard()).unwrap_or_else(|| name.clone())
}

impl<'a> TransferredZone<'a> {
    /// The zone of `name`, if it comes from a primary.
    pub fn of(directory: &'a Directory, authorizations: &'a Authorizations, name: &Name) -> Option<Self> {
        let zone = zone_of(directory, &base(name)).filter(|zone| zone.source == ZoneSource::Primary)?;
        Some(Self { directory, authorizations, zone })
    }

    pub fn apex(&self) -> &Name {
        &self.zone.apex
    }

    /// The registrable name that `name` belongs to.
    pub fn holder(&self, name: &Name) -> Result<Name, Refusal> {
        let policy = self.directory.primary_policy(&self.zone.apex);
        policy.registrable_name(&self.zone.apex, &base(name)).ok_or_else(|| frozen_text::public_suffix(name))
    }

    /// Like [`Self::holder`], if the CA may validate `name`.
    fn check_name(&self, name: &Name) -> Result<Name, Refusal> {
        if !self.directory.primary_policy(&self.zone.apex).acme {
            return Err(frozen_text::disabled(&self.zone.apex));
        }
        closest_encloser(self.directory, self.zone, &base(name)).map_err(|cut| frozen_text::delegated(name, &cut))?;
        self.holder(name)
    }

    /// The registrable name of `name`, if the challenge record is in place.
    pub fn check_challenge(&self, name: &Name, record: &ChallengeRecord) -> Result<Name, Refusal> {
        let holder = self.check_name(name)?;
        let answer = Resolver::new(self.directory).query(&record.name, Rtype::TXT).ok().flatten();
        let is_met =
            answer.is_some_and(|it| it.rdatas().iter().any(|it| consents::joined(it) == record.text.as_bytes()));
        if is_met { Ok(holder) } else { Err(frozen_text::challenge_not_met(&record.name, &record.text)) }
    }

    /// The registrable name that an order for `names` counts against, and the refusal for the first name that the
    /// account is not authorized for. `times` are the current time and the order's expiry.
    pub fn check_account(
        &self,
        account: &Account,
        names: &[Name],
        times: (Timestamp, Timestamp),
    ) -> Result<(Name, Option<Refusal>), Refusal> {
        let is_in_zone =
            |name: &&Name| zone_of(self.directory, &base(name)).is_some_and(|it| it.apex == self.zone.apex);
        let holders = names.iter().filter(is_in_zone).map(|name| self.check_name(name));
        let holder = holders.collect::<Result<Vec<_>, _>>()?.into_iter().min_by_key(Name::label_count);
        let holder = holder.ok_or(Refusal::WrongNumberOfNames { names: 0 })?;
        if let Some(name) = names.iter().find(|name| !is_in_zone(name) || !name.is_within(&holder)) {
            return Err(frozen_text::other_holder(name, &holder));
        }
        let unauthorized = names.iter().find(|name| self.methods(account, name, times).is_empty());
        Ok((holder, unauthorized.map(frozen_text::unauthorized)))
    }

    /// The challenge types by which the account is authorized for `name`.
    fn methods(&self, account: &Account, name: &Name, (now, until): (Timestamp, Timestamp)) -> Vec<&'static str> {
        let Ok(holder) = self.holder(name) else { return Vec::new() };
        let challenge = self.authorizations.get(&holder, name, &account.thumbprint(), until);
        let has_consent = consents::for_transferred_name(self.directory, &self.zone.apex, &holder, &base(name))
            .of(account, (&self.zone.apex, &holder), now)
            .include(name);
        challenge.map(|challenge| challenge.kind()).into_iter().chain(has_consent.then_some(PERSISTENT)).collect()
    }

    /// The checks that apply only to issuance, for names that passed [`Self::check_account`].
    pub fn check_issuance(
        &self,
        account: &Account,
        names: &[Name],
        times: (Timestamp, Timestamp),
    ) -> Result<(), Refusal> {
        let issuers: Vec<String> = self.directory.zones().keys().map(Name::to_host).collect();
        let thumbprint = account.thumbprint();
        for name in names {
            let is_wildcard = name.is_wildcard();
            if is_wildcard && let Some(cut) = delegated_child(self.directory, self.zone, &base(name)) {
                return Err(frozen_text::covers_delegation(name, &cut));
            }
            let methods = self.methods(account, name, times);
            self.check_caa(
                name,
                &caa::Request { issuers: &issuers, account: &thumbprint, methods: &methods, is_wildcard },
            )?;
        }
        Ok(())
    }

    /// Finds the Relevant RRset (RFC 8659 §3) and evaluates it.
    fn check_caa(&self, name: &Name, request: &caa::Request<'_>) -> Result<(), Refusal> {
        let (base, mut resolver) = (base(name), Resolver::new(self.directory));
        let encloser =
            closest_encloser(self.directory, self.zone, &base).map_err(|cut| frozen_text::delegated(name, &cut))?;
        // The names between `base` and its closest encloser do not exist, so they all have the same answer as `base`.
        let missing = (encloser != base).then_some((base, false));
        let existing = std::iter::successors(Some(encloser), Name::parent).filter(|name| !name.is_root());
        for (at, exists) in missing.into_iter().chain(existing.map(|name| (name, true))) {
            let answer =
                if exists { resolver.query_existing(&at, caa::RTYPE) } else { resolver.query(&at, caa::RTYPE) };
            match answer.map_err(|_| frozen_text::caa_aliases(name))? {
                Some(rrset) if caa::permits(rrset.rdatas(), request) => break,
                Some(_) => return Err(frozen_text::caa_forbids(name, &at, &self.zone.apex)),
                None => {}
            }
        }
        Ok(())
    }
}
