//! Builds certificates and queues them for threshold signing.

use crate::limits::{CERTIFICATE_DAYS, CERTIFICATE_VALIDITY_S};
use crate::machine::{Executed, Machine};
use crate::signing::{self, LintedCertificate};
use torrens_core::crypto::coin::CoinValue;
use torrens_core::internal::FixedBug;
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;
use torrens_registry::ca::constraints::Subjects;
use torrens_registry::ca::{self, Issuable};
use torrens_registry::directory::apply::CertificateRequest;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{
    WITH_CERTIFICATE_QUEUE, WITH_CONTENT_SERIALS, WITH_LONG_LIVES, WITH_QUOTAS, WITH_UNPROVEN_SHARES, WITH_WHOLE_WEEKS,
};
use torrens_registry::governance::addresses;
use torrens_registry::governance::authorities::IssuerKey;
use torrens_registry::internal::serial_seed;
use torrens_registry::protocol::uses_of;
use torrens_zone::name::Name;

/// These refusals are consensus state: do not reword them.
const ISSUER_REVOKED: &str = "the issuing CA is revoked: the operators must replace it with roll-issuer";
const NO_ISSUER: &str = "the issuing CA has no certificate from a trusted root: the operators must renew it";

impl Machine {
    /// The active issuer, as described by its best certificate for these subjects.
    fn issuing_authority(&self, subjects: Subjects, now: Timestamp) -> Result<&ca::Authority, Refusal> {
        let (set, refusal) = (self.authorities(), |reason: &str| Refusal::NotIssued { reason: reason.into() });
        if set.active().revoked.is_some() {
            return Err(refusal(ISSUER_REVOKED));
        }
        let authority = self.issuers.authority(set.active(), subjects, now);
        authority.filter(|_| set.expires(set.active()).is_some()).ok_or_else(|| refusal(NO_ISSUER))
    }

    /// Builds the certificate that an owner's operation requests: see [`Self::certificate`].
    pub(crate) fn requested_certificate(
        &self,
        asked: &CertificateRequest,
        coin: &CoinValue,
    ) -> Result<Issuable, Refusal> {
        let CertificateRequest { title, names, public_key, days, side, .. } = asked;
        let title_expires = self.directory.title(title).and_then(|title| title.published_until());
        let uses = side.map(uses_of);
        self.certificate(&ca::Request { title, names, public_key, days: *days, uses, title_expires }, coin)
    }

    /// Builds the certificate for the request at the next position, if the title's limits allow another.
    pub(crate) fn certificate(&self, request: &ca::Request, coin: &CoinValue) -> Result<Issuable, Refusal> {
        let (now, position) = (self.core.progress.agreed_time, self.core.progress.position + 1);
        let rules = self.rules.in_force();
        let (title, quota) = (request.title, self.directory.quota(request.title, now, rules));
        self.check_not_blocked(title, request.public_key)?;
        if rules >= WITH_QUOTAS {
            self.certificates.check_quota(title, request.names, quota, now, rules)?;
        } else {
            self.certificates.check_fixed_limits((title, request.names), now, &self.revocations, rules)?;
        }
        if rules >= WITH_CERTIFICATE_QUEUE {
            self.certificates.check_queue(title, quota, 0)?;
        } else {
            self.certificates.check_fixed_queue(title, rules)?;
        }
        let usual = (rules >= WITH_WHOLE_WEEKS).then_some(CERTIFICATE_DAYS);
        let request = ca::Request { days: request.days.or(usual), ..*request };
        let seed = if rules >= WITH_CONTENT_SERIALS && !FixedBug::SerialRepeats.is_planted() {
            serial_seed(&coin.0, &request, now).0
        } else {
            coin.0
        };
        let place = ca::Place { coin: &seed, position, agreed_time: now };
        let issued = if addresses::is_in_prefix_zone(&self.directory, title) {
            let addresses = addresses::check(&self.directory, self.authorities(), request.names)?;
            ca::issue_for_addresses(self.issuing_authority(Subjects::Addresses(&addresses), now)?, &request, &place)
        } else {
            ca::issue(self.issuing_authority(Subjects::Names(request.names), now)?, &request, &place)
        };
        issued.map_err(|error| Refusal::NotIssued { reason: error.frozen_text() })
    }

    /// Queues a certificate for signing. Before [`WITH_CERTIFICATE_QUEUE`], its signing task opens at once.
    pub(crate) fn queue_certificate(&mut self, issuable: Issuable, title: Name, executed: &mut Executed) {
        let (now, position) = (self.core.progress.agreed_time, self.core.progress.position + 1);
        let expires = if self.rules.in_force() >= WITH_LONG_LIVES {
            Timestamp(issuable.not_after().0 + 1000)
        } else {
            Timestamp(now.0.saturating_add(1000 * CERTIFICATE_VALIDITY_S))
        };
        self.change_retirements(executed, |retirements| retirements.cover(position, expires, now));
        let to_be_signed = LintedCertificate::from(issuable);
        if self.rules.in_force() >= WITH_CERTIFICATE_QUEUE {
            executed.rows.push(self.certificates.enqueue(position, title, expires, to_be_signed));
            return;
        }
        let task = if self.rules.in_force() >= WITH_UNPROVEN_SHARES {
            signing::certificate(&mut self.core.scheduler, IssuerKey::Rsa, &to_be_signed)
        } else {
            signing::proven_certificate(&mut self.core.scheduler, &to_be_signed)
        };
        executed.rows.push(self.certificates.wait(position, title, expires, task, to_be_signed));
    }

    /// Opens signing tasks for the certificates at the head of the queue.
    pub(crate) fn sign_queued(&mut self) -> Vec<Row> {
        let key = |position| self.issuers.set().issuer_at(position).key;
        let open = |position, linted: &LintedCertificate| {
            signing::certificate(&mut self.core.scheduler, key(position), linted)
        };
        self.certificates.start_signing(|position| key(position).algorithm(), open)
    }
}
