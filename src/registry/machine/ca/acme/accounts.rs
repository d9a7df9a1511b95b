//! Executes ACME challenge responses and account key changes ([`torrens_registry::ca::acme`]).

use std::sync::Arc;

use super::account_keys::Holder;
use super::consents::texts;
use super::orders::title_of;
use super::validation;
use crate::limits::MAX_CHALLENGE_ALIASES;
use crate::machine::{Executed, Machine};
use crate::zones::zone_set::ZoneSet;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::authorization::ChallengeRecord;
use torrens_registry::ca::acme::{Account, Authorization, ChallengeResponse, KeyChange};
use torrens_registry::directory::Directory;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rrsets::Entry;
use torrens_registry::directory::rules::{
    WITH_ACCESS_CONTROL, WITH_ACME_ACCOUNTS, WITH_CHALLENGE_ALIASES, WITH_CHALLENGES,
};
use torrens_registry::directory::title::Title;
use torrens_registry::internal::access::AliasTargets;
use torrens_registry::protocol::outcome::Outcome;
use torrens_state::Moment;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::Rtype;

impl Machine {
    pub(crate) fn execute_response(
        &mut self,
        response: &ChallengeResponse,
        digest: Digest,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Option<Arc<Outcome>> {
        let until = response.authorization.until;
        self.execute_once((digest, until), proposer, moment, executed, |machine, executed| {
            let holder = machine.check_response(response, machine.core.progress.agreed_time)?;
            let place = (holder.name().clone(), response.authorization.name.clone(), response.account.thumbprint());
            let time = (machine.rules.in_force() >= WITH_ACME_ACCOUNTS).then_some(machine.core.progress.agreed_time);
            let is_recorded = machine.rules.in_force() >= WITH_ACCESS_CONTROL;
            let targets = is_recorded.then(|| machine.alias_targets(&holder, &response.record));
            executed.rows.push(machine.authorizations.add(place, (until, response.challenge), time, targets));
            Ok(machine.accept(holder.name()))
        })
    }

    /// The holder's own names that the challenge is redirected to, even by way of other titles.
    fn alias_targets(&self, holder: &validation::Holder, record: &ChallengeRecord) -> AliasTargets {
        let validation::Holder::Title(title) = holder else { return AliasTargets::default() };
        let chain = alias_chain((&self.directory, self.zone_set()), title, &record.name);
        let targets = chain.skip(1).take(MAX_CHALLENGE_ALIASES).map(|(name, _)| name);
        AliasTargets::new(targets.filter(|name| Titles::Prefixes.covers(&title.name, name)))
    }

    /// The holder of the challenge's name, if its records meet the challenge.
    #[doc(hidden)]
    pub fn check_response(&self, response: &ChallengeResponse, now: Timestamp) -> Result<validation::Holder, Refusal> {
        let ChallengeResponse { account, key, authorization, record, .. } = response;
        check_validity(authorization.until, now)?;
        self.check_not_suspect(authorization.until)?;
        self.account_keys.check(account, key.as_ref())?;
        if authorization.network != self.core.network {
            return Err(Refusal::WrongNetwork);
        }
        let (rules, thumbprint) = (self.rules.in_force(), account.thumbprint());
        let holder = self.validator().check_challenge(authorization, record, account)?;
        if self.authorizations.is_deactivated(authorization, &thumbprint) {
            return Err(holder.unauthorized(&authorization.name, account));
        }
        // Replacing an authorization for the same name and account needs no capacity.
        if self.authorizations.get(holder.name(), &authorization.name, &thumbprint, Timestamp(0)).is_none() {
            self.authorizations.check_capacity(holder.name(), self.directory.quota(holder.name(), now, rules))?;
        }
        Ok(holder)
    }

    pub(crate) fn execute_key_change(
        &mut self,
        change: &KeyChange,
        digest: Digest,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Option<Arc<Outcome>> {
        self.execute_once((digest, change.place.until), proposer, moment, executed, |machine, executed| {
            let now = machine.core.progress.agreed_time;
            let title = machine.check_key_change(change, now)?.clone();
            executed.rows.extend(machine.account_keys.change(&change.account, &change.new, &title, now));
            Ok(machine.accept(&title))
        })
    }

    /// Checks a key change, and returns the title whose limit it counts against: that of the account's newest
    /// certificate.
    #[doc(hidden)]
    pub fn check_key_change(&self, change: &KeyChange, now: Timestamp) -> Result<&Name, Refusal> {
        let KeyChange { account, key, new, place } = change;
        check_validity(place.until, now)?;
        self.check_not_suspect(place.until)?;
        self.account_keys.check(account, key.as_ref())?;
        if place.network != self.core.network {
            return Err(Refusal::WrongNetwork);
        }
        let is_free = self.account_keys.holder(new) == Holder::Itself
            && new != account
            && !self.account_keys.is_deactivated(new)
            && !self.certificates.has_ordered(&new.thumbprint());
        if !is_free {
            return Err(Refusal::AccountKeyInUse);
        }
        let title = self.certificates.title_of_account(&account.thumbprint(), &self.revocations);
        let title = title.ok_or(Refusal::AccountWithoutCertificate)?;
        self.account_keys.check_capacity(title, self.directory.quota(title, now, self.rules.in_force()), now)?;
        Ok(title)
    }
}

pub(super) fn check_validity(valid_until: Timestamp, now: Timestamp) -> Result<(), Refusal> {
    if valid_until < now { Err(Refusal::Expired { valid_until, now }) } else { Ok(()) }
}

/// The authorization's title, if it contains the challenge record itself. No CNAME is followed.
pub fn check_challenge<'d>(
    directory: &'d Directory,
    authorization: &Authorization,
    record: &ChallengeRecord,
    account: &Account,
) -> Result<&'d Arc<Title>, Refusal> {
    check_challenge_under(WITH_CHALLENGES, (directory, &ZoneSet::default()), authorization, record, account)
}

/// The authorization's title, if the challenge record is in place according to protocol version `rules`.
///
/// A CNAME is not followed into a zone that was added by proposal, unless the name is in that zone too. Operators can
/// add any zone with any records, so they could otherwise answer for a CNAME that was meant for another DNS service.
/// The target's owner proves nothing, because the zone's file names it.
pub(super) fn check_challenge_under<'d>(
    rules: u16,
    (directory, zone_set): (&'d Directory, &ZoneSet),
    authorization: &Authorization,
    record: &ChallengeRecord,
    account: &Account,
) -> Result<&'d Arc<Title>, Refusal> {
    let name = &authorization.name;
    let title = title_of(directory, name).ok_or_else(|| Refusal::NoSuchTitle { name: name.clone() })?;
    title.check_published()?;
    let aliases = if rules >= WITH_CHALLENGE_ALIASES { MAX_CHALLENGE_ALIASES } else { 0 };
    let chain = alias_chain((directory, zone_set), title, &record.name);
    if chain.take(1 + aliases).flat_map(|(_, entries)| texts(entries)).any(|text| text == record.text.as_bytes()) {
        return Ok(title);
    }
    let ChallengeRecord { name: at, text } = record.clone();
    Err(Refusal::ChallengeNotMet { at, text, title: title.name.clone(), account: account.uri(&title.zone) })
}

/// `start` and each name that CNAME records lead to from there, with its RRsets, as long as they are in published
/// titles of trusted zones. A loop of aliases never ends.
fn alias_chain<'d>(
    (directory, zone_set): (&'d Directory, &'d ZoneSet),
    title: &'d Title,
    start: &Name,
) -> impl Iterator<Item = (Name, &'d [Entry])> {
    let follow = move |(_, entries): &(Name, &'d [Entry])| {
        let (_, alias) = entries.iter().find(|((_, rtype), _)| *rtype == Rtype::CNAME)?;
        let target = Name::from_wire(alias.rdatas().first()?).ok()?;
        let is_trusted = |zone: &Name| *zone == title.zone || !zone_set.added.contains_key(zone);
        let holder = title_of(directory, &target).filter(|it| is_trusted(&it.zone) && it.check_published().is_ok())?;
        let entries = holder.records.at(&target);
        Some((target, entries))
    };
    std::iter::successors(Some((start.clone(), title.records.at(start))), follow)
}
