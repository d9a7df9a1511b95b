//! Ends the ACME authorizations and certificates that go with a removed or stolen key.

use std::collections::{BTreeMap, BTreeSet};

use crate::ca::acme::consents;
use crate::machine::{Executed, Machine};
use torrens_registry::ca::acme::consent::Consents;
use torrens_registry::ca::certificate::subject_in;
use torrens_registry::ca::crl::{Reason, Serial};
use torrens_registry::internal::access::{EndedAccess, GrantId, Record, RemovedGrants};
use torrens_zone::name::Name;

impl Machine {
    pub(crate) fn end_access(&mut self, title: &Name, ended: EndedAccess, executed: &mut Executed) {
        let EndedAccess { authorizations, certificates: mut serials, removed, all_certificates_except, examined } =
            ended;
        self.scanned_certificates = self.scanned_certificates.wrapping_add(examined);
        if removed.is_some() {
            self.meter_scan(title);
        }
        if authorizations {
            executed.rows.extend(self.authorizations.end(title));
        }
        serials.retain(|serial| self.revocable(serial).is_some_and(|certificate| certificate.title == *title));
        if let Some(removed) = removed {
            let account = |consent: &Record| consents::account_of_consent(&consent.rdata);
            let accounts: BTreeSet<String> =
                removed.consents.iter().filter_map(account).chain(removed.accounts.clone()).collect();
            serials.extend(self.unreviewed(title, &removed, &accounts));
            executed.rows.extend(self.certificates.detach_accounts_if(title, |account| accounts.contains(account)));
        }
        // The ordering account could otherwise still block the key of a revoked certificate.
        executed.rows.extend(serials.iter().filter_map(|serial| self.certificates.detach_account(serial)));
        serials.retain(|serial| self.revocations.get(serial).is_none());
        if let Some(kept) = all_certificates_except {
            let all = self.serials_of(title).into_iter();
            serials.extend(all.filter(|serial| !kept.contains(&GrantId::of_certificate(serial))));
        }
        for serial in serials {
            self.revoke_one(serial, Reason::CessationOfOperation, executed);
        }
    }

    /// The certificates missing from the review that the removed `accounts` have ordered, or that a removed delegation
    /// can have authorized for an account without a consent.
    fn unreviewed(&mut self, title: &Name, removed: &RemovedGrants, accounts: &BTreeSet<String>) -> Vec<Serial> {
        let Some(held) = self.directory.title(title) else { return Vec::new() };
        // An account must not stay attached to a certificate by revoking it first, which hides it from the review.
        let is_revoked =
            |at| self.certificates.serial(at).is_some_and(|serial| self.revocations.get(&serial).is_some());
        let positions = self.certificates.of_title(title).map(|(at, ..)| at);
        let mut ordered = BTreeMap::<&str, Vec<(u64, Vec<Name>)>>::new();
        for position in positions.filter(|at| *at > removed.reviewed || is_revoked(*at)) {
            if let Some(account) = self.certificates.account(position)
                && let Some(names) = self.certificates.to_be_signed(position).and_then(subject_in)
            {
                ordered.entry(account).or_default().push((position, names));
            }
        }
        // Each consent is parsed once, however many certificates it covers.
        let names: Vec<Name> = ordered.values().flatten().flat_map(|(_, names)| names.iter().cloned()).collect();
        let (texts, visited) = consents::texts_for(held, &names);
        let work = names.len() + visited + texts.iter().map(|(_, text)| 1 + text.len() / 256).sum::<usize>();
        let (consents, now) = (Consents::read(texts.into_iter()), self.core.progress.agreed_time);
        let mut serials = Vec::new();
        for (account, certificates) in ordered {
            let places = consents.of_thumbprint(account, (&held.zone, title), now);
            for (position, names) in certificates {
                let is_reached = names.iter().any(|name| removed.delegations.includes(name))
                    || removed.delegations.includes_target(self.certificates.alias_targets(position));
                if !names.iter().all(|name| places.include(name)) && (is_reached || accounts.contains(account)) {
                    serials.extend(self.certificates.serial(position));
                }
            }
        }
        self.scanned_certificates = self.scanned_certificates.wrapping_add(work);
        serials
    }
}
