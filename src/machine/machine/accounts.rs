//! What ACME accounts ask for beside certificates ([`torrens_registry::ca::acme`]): that a challenge which they have met be
//! remembered, and another key.

use std::sync::Arc;

use super::orders::{texts, title_of};
use super::{Executed, Machine, Moment};
use crate::account_keys::Holder;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::authorization::ChallengeRecord;
use torrens_registry::ca::acme::{Account, Authorization, ChallengeResponse, KeyChange};
use torrens_registry::directory::Directory;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::title::Title;
use torrens_registry::protocol::outcome::{Accepted, Outcome};
use torrens_zone::name::Name;

impl Machine {
    pub(super) fn execute_response(
        &mut self,
        response: &ChallengeResponse,
        digest: Digest,
        carrier: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Option<Arc<Outcome>> {
        let until = response.authorization.until;
        self.execute_once((digest, until), carrier, moment, executed, |machine, executed| {
            let title = Arc::clone(machine.check_response(response, machine.progress.agreed_time)?);
            let (name, account) = (&response.authorization.name, response.account.thumbprint());
            let added = machine.authorizations.add(&title.name, name, account, (until, response.challenge));
            executed.rows.push(added);
            Ok(machine.accept(&title.name))
        })
    }

    /// The title whose records meet the challenge, if that is so.
    #[doc(hidden)]
    pub fn check_response(&self, response: &ChallengeResponse, now: Timestamp) -> Result<&Arc<Title>, Refusal> {
        let ChallengeResponse { account, key, authorization, record, .. } = response;
        check_validity(authorization.until, now)?;
        self.account_keys.check(account, key.as_ref())?;
        if authorization.network != self.network {
            return Err(Refusal::WrongNetwork);
        }
        let title = check_challenge(&self.directory, authorization, record, account)?;
        // One that is there already takes the place of its own.
        if self.authorizations.get(&title.name, &authorization.name, &account.thumbprint(), Timestamp(0)).is_none() {
            self.authorizations.check_room(&title.name)?;
        }
        Ok(title)
    }

    pub(super) fn execute_key_change(
        &mut self,
        change: &KeyChange,
        digest: Digest,
        carrier: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Option<Arc<Outcome>> {
        self.execute_once((digest, change.place.until), carrier, moment, executed, |machine, executed| {
            let now = machine.progress.agreed_time;
            let title = machine.check_key_change(change, now)?.clone();
            executed.rows.extend(machine.account_keys.change(&change.account, &change.new, &title, now));
            Ok(machine.accept(&title))
        })
    }

    /// The title for which the account has a certificate, if it may have the key.
    #[doc(hidden)]
    pub fn check_key_change(&self, change: &KeyChange, now: Timestamp) -> Result<&Name, Refusal> {
        let KeyChange { account, key, new, place } = change;
        check_validity(place.until, now)?;
        self.account_keys.check(account, key.as_ref())?;
        if place.network != self.network {
            return Err(Refusal::WrongNetwork);
        }
        let is_free = self.account_keys.holder(new) == Holder::Itself
            && new != account
            && !self.certificates.has_ordered(&new.thumbprint());
        if !is_free {
            return Err(Refusal::AccountKeyInUse);
        }
        let title = self.certificates.title_of_account(&account.thumbprint(), &self.revocations);
        let title = title.ok_or(Refusal::AccountWithoutCertificate)?;
        self.account_keys.check_room(title, now)?;
        Ok(title)
    }

    /// What changes nothing that is published.
    pub(super) fn accept(&self, title: &Name) -> Accepted {
        let zone = self.directory.zone_of_title(title).and_then(|zone| self.zones.get(&zone.apex));
        let serial = zone.and_then(|zone| zone.serial()).unwrap_or_default();
        Accepted { title: title.clone(), serial, certificate: false }
    }
}

fn check_validity(valid_until: Timestamp, now: Timestamp) -> Result<(), Refusal> {
    if valid_until < now { Err(Refusal::Expired { valid_until, now }) } else { Ok(()) }
}

/// The title whose records meet a challenge of this authorization: they have this one. Nobody is asked for it over the
/// network.
pub fn check_challenge<'d>(
    directory: &'d Directory,
    authorization: &Authorization,
    record: &ChallengeRecord,
    account: &Account,
) -> Result<&'d Arc<Title>, Refusal> {
    let name = &authorization.name;
    let title = title_of(directory, name).ok_or_else(|| Refusal::NoSuchTitle { name: name.clone() })?;
    title.check_published()?;
    if texts(title, &record.name).iter().any(|text| *text == record.text.as_bytes()) {
        return Ok(title);
    }
    let ChallengeRecord { name: at, text } = record.clone();
    Err(Refusal::ChallengeNotMet { at, text, title: title.name.clone(), account: account.uri(&title.zone) })
}
