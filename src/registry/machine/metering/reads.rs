//! Finds the price of the stored records that a request of any kind reads ([`Reads`]).

use crate::ca::acme::consents;
use crate::ca::acme::orders::title_of;
use crate::machine::Machine;
use crate::requests::admission::Subject;
use crate::requests::extensions::Request;
use torrens_registry::ca::acme::deactivation::Target;
use torrens_registry::ca::acme::revocation::Signer;
use torrens_registry::ca::acme::{Finalization, Revocation};
use torrens_registry::ca::certificate::subject;
use torrens_registry::ca::crl::serial_of;
use torrens_registry::directory::operation::VerifiedOperation;
use torrens_registry::internal::{Affordable, Purpose, Reads};
use torrens_zone::name::Name;

impl Machine {
    /// What checking an admitted request reads.
    pub(crate) fn reads(&self, subject: &Subject, is_affordable: Affordable<'_>) -> Option<Reads> {
        let now = self.core.progress.agreed_time;
        match subject {
            Subject::Operation(it) => Reads::of_operation(&self.directory, it, self.context(now), is_affordable),
            Subject::Update(update) => update.reads(&self.directory, now, is_affordable),
            Subject::Order(finalization) => self.reads_of_order(finalization, is_affordable),
            Subject::Revocation(revocation) => self.reads_of_revocation(revocation),
            Subject::Request(request) => self.reads_of_request(request),
            // A challenge reads a few names, which costs less than its signature.
            Subject::Response(_) | Subject::KeyChange(_) => None,
            Subject::Envelope(_) | Subject::Upgrade | Subject::Terms(_) | Subject::TimeStamp(_) => None,
        }
    }

    pub(crate) fn reads_of_operation(&self, verified: &VerifiedOperation) -> Option<Reads> {
        Reads::of_operation(&self.directory, verified, self.context(self.core.progress.agreed_time), &|_| true)
    }

    pub(crate) fn reads_of_request(&self, request: &Request) -> Option<Reads> {
        match request {
            // Records are read only once the commit is assembled.
            Request::Staged(staged) => {
                let context = self.context(self.core.progress.agreed_time);
                let reads = Reads::of_operation(&self.directory, staged.verified(), context, &|_| false);
                reads.map(|it| Reads { price: 0, purpose: Purpose::Other, ..it })
            }
            Request::Deactivation(request) => self.reads_of_consents(std::slice::from_ref(match &request.target {
                Target::Account { authorized_for, .. } => authorized_for,
                Target::Authorization(authorization) => &authorization.name,
            })),
            Request::Quota(_) | Request::Proposal(_) | Request::Statement(_) => None,
            Request::LostCertificate(_) | Request::Note(_) => None,
        }
    }

    pub(crate) fn reads_of_order(&self, finalization: &Finalization, is_affordable: Affordable<'_>) -> Option<Reads> {
        let (order, now) = (finalization.order(), self.core.progress.agreed_time);
        let mut reads = self.reads_of_consents(&order.names)?;
        // In a zone from a primary, an authorized wildcard is compared with every name that it could cover.
        let scans = order.names.iter().filter(|it| it.is_wildcard() && self.validator().transferred_zone(it).is_some());
        let size = |name| title_of(&self.directory, name).map_or(self.directory.title_count(), |it| it.records.len());
        let scanned: usize = scans.map(size).sum();
        if scanned > 0
            && is_affordable(&reads)
            && self.check_account(finalization.account(), &order.names, (now, order.until)).is_ok()
        {
            reads.price += scanned as u64;
        }
        Some(reads)
    }

    pub(crate) fn reads_of_revocation(&self, revocation: &Revocation) -> Option<Reads> {
        let Signer::Account(account) = revocation.signer() else { return None };
        // The account that ordered the certificate needs no consent.
        let stored = self.certificates.find(&serial_of(revocation.certificate())?);
        if stored.and_then(|(position, ..)| self.certificates.account(position)) == Some(&account.thumbprint()) {
            return None;
        }
        self.reads_of_consents(&subject(revocation.certificate())?.0)
    }

    fn reads_of_consents(&self, names: &[Name]) -> Option<Reads> {
        let (validator, first) = (self.validator(), names.first()?);
        // A zone from a primary reads them again for each name.
        let at_once = if validator.transferred_zone(first).is_some() { 1 } else { names.len() };
        let prices =
            names.chunks(at_once).filter_map(|it| Some(consents::price(title_of(&self.directory, &it[0])?, it)));
        let title = validator.holder(first).ok()?.name().clone();
        Some(Reads { title, signers: Vec::new(), purpose: Purpose::Other, price: prices.sum(), joint: None })
    }
}
