//! Revokes certificates for a title's owner, an ACME client (RFC 8555 §7.6), a transfer or a revoked issuer, and starts
//! the CRLs.

use std::sync::Arc;

use super::{Revocable, Revoked};
use crate::limits::MAX_CERTIFICATE_DAYS;
use crate::machine::{Executed, Machine};
use crate::signing;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::FixedBug;
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::revocation::{Revocation, Signer};
use torrens_registry::ca::certificate::{subject, to_be_signed, verify_signature};
use torrens_registry::ca::constraints::Subjects;
use torrens_registry::ca::crl::{Reason, Serial, serial_of};
use torrens_registry::directory::apply;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rewind::Rewind;
use torrens_registry::directory::rules::{
    WITH_BLOCKED_KEYS, WITH_CRL_PREPUBLICATION, WITH_DATED_CRL_NUMBERS, WITH_ECDSA_PIPELINING, WITH_LOST_CERTIFICATES,
    WITH_PROPOSALS, WITH_REVOCATION,
};
use torrens_registry::governance::authorities::{Issuer, IssuerStatus};
use torrens_registry::internal::LostCertificate;
use torrens_registry::internal::access::{BlockedKey, KeyDigest};
use torrens_registry::protocol::outcome::Outcome;
use torrens_state::Moment;
use torrens_zone::name::Name;

impl Machine {
    /// Whether the issuer must keep its CRL current.
    pub(crate) fn needs_crl(&self, issuer: &Issuer) -> bool {
        // Certificates that were dropped as expired while consensus time was ahead may still be in use.
        let longest = u64::from(MAX_CERTIFICATE_DAYS) * 86_400;
        let may_be_in_use = |rewind: Rewind| self.core.progress.agreed_time < rewind.to.later_by(longest);
        // A new issuer's CRL must not lapse before it renews the first of its predecessor's certificates.
        let awaits_renewals = self.rules.in_force() >= WITH_CRL_PREPUBLICATION
            && issuer.status == IssuerStatus::Active
            && self.certificates.has_any(0..u64::MAX);
        // A certificate that was discarded unsigned may have been served early.
        let lists_discarded = || {
            self.rules.in_force() >= WITH_ECDSA_PIPELINING
                && self.revocations.has_unexpired(issuer.number, self.core.progress.agreed_time)
        };
        issuer.status == IssuerStatus::Starting
            || awaits_renewals
            || self.certificates.has_any(self.authorities().positions(issuer))
            || self.lost_certificates.of_issuer(issuer.number).next().is_some()
            || lists_discarded()
            || self.revocations.list_of(issuer.number).is_some() && self.recovery.latest().is_some_and(may_be_in_use)
    }

    pub(crate) fn signs_crls(&self, issuer: u32) -> bool {
        let status = self.authorities().issuer(issuer).map(|issuer| issuer.status);
        matches!(status, Some(IssuerStatus::Starting | IssuerStatus::Active | IssuerStatus::Superseded))
    }

    fn list_due(&self, issuer: &Issuer) -> Option<Timestamp> {
        if !self.signs_crls(issuer.number) || self.rules.in_force() < WITH_REVOCATION {
            return None;
        }
        self.revocations.next_due(issuer.number, self.needs_crl(issuer))
    }

    /// When the next CRL of any issuer is due.
    pub(crate) fn next_list_due(&self) -> Option<Timestamp> {
        self.authorities().issuers.iter().filter_map(|issuer| self.list_due(issuer)).min()
    }

    /// Starts signing the CRLs that are due.
    pub(crate) fn list_revoked(&mut self) -> Vec<Row> {
        let (set, now, mut rows) = (Arc::clone(self.issuers.set()), self.core.progress.agreed_time, Vec::new());
        let retain_from = (self.rules.in_force() >= WITH_PROPOSALS).then(|| self.recovery.floor());
        // A mere counter would repeat its numbers after a forced recovery.
        let min_number = if self.rules.in_force() >= WITH_DATED_CRL_NUMBERS && !FixedBug::CrlNumberRepeats.is_planted()
        {
            now.seconds()
        } else {
            0
        };
        for issuer in &set.issuers {
            if self.list_due(issuer).is_none_or(|due| due > now) {
                continue;
            }
            let Some(authority) = self.issuers.authority(issuer, Subjects::Names(&[]), now) else { continue };
            let open =
                |edition, entries| signing::crl(&mut self.core.scheduler, (issuer.key, authority), edition, entries);
            let siblings: Vec<u32> = set.siblings(issuer.number).map(|sibling| sibling.number).collect();
            let signer = (issuer.number, authority, &siblings[..]);
            for serial in self.revocations.begin_list(signer, now, min_number, retain_from, open, &mut rows) {
                self.certificates.set_revoked(&serial, false);
            }
        }
        rows
    }

    /// Revokes every certificate of a revoked issuer, because most clients check only the CRL that a leaf names.
    /// Unsigned ones are discarded too, but still listed: their signature shares may already be public.
    pub(crate) fn revoke_all_of(&mut self, number: u32, executed: &mut Executed) {
        let set = Arc::clone(self.issuers.set());
        let Some(issuer) = set.issuer(number) else { return };
        let mut serials = self.certificates.all_at(set.positions(issuer));
        serials.extend(self.lost_certificates.of_issuer(number));
        for serial in serials {
            self.revoke_one(serial, Reason::Unspecified, executed);
        }
        let rows = &mut executed.rows;
        let mut tasks = self.certificates.discard_unsigned(set.positions(issuer), rows);
        let is_revoked = |tsa: &[u8]| set.issuer_of_tsa(tsa).number == number;
        tasks.extend(self.time_stamps.discard(is_revoked, rows));
        tasks.into_iter().for_each(|task| self.core.scheduler.cancel_ecdsa(task));
        rows.extend(self.issuers.stop_certifying(number, &mut self.core.scheduler));
    }

    /// Checks that the owner of `title` may make this revocation.
    pub(crate) fn check_revocation(&self, title: &Name, revocation: apply::Revocation) -> Result<(), Refusal> {
        let apply::Revocation::One { serial, reason } = revocation else { return Ok(()) };
        let reason = Reason::of_code(reason).ok_or(Refusal::BadRevocationReason(reason))?;
        if self.revocable(&serial).is_none_or(|certificate| certificate.title != *title) {
            return Err(Refusal::NoSuchCertificate);
        }
        // A thief must not prevent the block by revoking the certificate first, for another reason.
        let block = self.owners_block(&serial, reason);
        if block.is_some_and(|entry| !self.directory.blocked_keys(title).contains(&entry)) {
            return Ok(());
        }
        self.check_not_revoked(&serial)
    }

    fn check_not_revoked(&self, serial: &Serial) -> Result<(), Refusal> {
        if self.revocations.get(serial).is_some() { Err(Refusal::AlreadyRevoked) } else { Ok(()) }
    }

    pub(crate) fn revoke(&mut self, title: &Name, revocation: apply::Revocation, executed: &mut Executed) {
        if !matches!(revocation, apply::Revocation::One { .. }) {
            self.meter_scan(title);
            executed.rows.extend(self.authorizations.end(title));
        }
        match revocation {
            apply::Revocation::OfTitle => {
                // A former owner's account could otherwise still block the key of a revoked certificate.
                if self.rules.in_force() >= WITH_BLOCKED_KEYS {
                    executed.rows.extend(self.certificates.detach_accounts(title));
                }
                for serial in self.serials_of(title) {
                    self.revoke_one(serial, Reason::CessationOfOperation, executed);
                }
            }
            apply::Revocation::One { serial, reason } => {
                let reason = Reason::of_code(reason).unwrap_or_default();
                self.revoke_one(serial, reason, executed);
                if let Some(entry) = self.owners_block(&serial, reason) {
                    self.block_key(title, entry, executed);
                }
            }
            apply::Revocation::OfAccounts => executed.rows.extend(self.certificates.detach_accounts(title)),
        }
    }

    /// The title's certificates that were issued or reported as lost.
    pub(super) fn serials_of(&self, title: &Name) -> Vec<Serial> {
        [self.certificates.serials_of(title), self.lost_certificates.of_title(title)].concat()
    }

    /// The certificate with this serial number, if it was issued or reported as lost.
    pub(crate) fn revocable(&self, serial: &Serial) -> Option<Revocable> {
        let Some((position, title, expires)) = self.certificates.find(serial) else {
            return self.lost_certificates.get(serial).filter(|lost| self.signs_crls(lost.issuer)).cloned();
        };
        Some(Revocable { issuer: self.authorities().issuer_at(position).number, title: title.clone(), expires })
    }

    pub(crate) fn revoke_one(&mut self, serial: Serial, reason: Reason, executed: &mut Executed) {
        let Some(Revocable { issuer, title, expires }) = self.revocable(&serial) else { return };
        let revoked = Revoked { title, at: self.core.progress.agreed_time, reason, expires };
        self.add_crl_entry(issuer, serial, revoked, executed);
    }

    pub(crate) fn add_crl_entry(&mut self, issuer: u32, serial: Serial, revoked: Revoked, executed: &mut Executed) {
        if self.blocks_key(revoked.reason) {
            self.revocations.change(issuer, &mut executed.rows, |list, rows| list.escalate(serial, rows));
        }
        let set = self.issuers.set();
        self.revocations.revoke(issuer, serial, revoked, &mut executed.rows);
        for sibling in set.siblings(issuer).filter(|it| it.number != issuer && it.status != IssuerStatus::Retired) {
            self.revocations.outdate(sibling.number, &mut executed.rows);
        }
        self.certificates.set_revoked(&serial, true);
    }

    /// Executes an ACME revocation. The request has no expiry: once its outcome is deleted, a replay is refused because
    /// the certificate is already revoked.
    pub(crate) fn execute_acme_revocation(
        &mut self,
        revocation: &Revocation,
        digest: Digest,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> Option<Arc<Outcome>> {
        let until = moment.reached;
        self.execute_unless_known((digest, until), proposer, moment, executed, |machine, executed| {
            let (at, reason) = (machine.core.progress.agreed_time, revocation.reason());
            let (serial, Revocable { issuer, title, expires }, key) =
                machine.authorize_acme_revocation(revocation, at)?;
            // An entry has this reason only if its key was blocked, so each certificate blocks it at most once by ACME.
            let reason = if key.is_none() && machine.blocks_key(reason) { Reason::Unspecified } else { reason };
            let accepted = machine.accept(&title);
            machine.add_crl_entry(issuer, serial, Revoked { title: title.clone(), at, reason, expires }, executed);
            if let Some(key) = key.filter(|_| machine.blocks_key(reason)) {
                machine.block_key(&title, BlockedKey { key, by_owners: false }, executed);
            }
            Ok(accepted)
        })
    }

    /// The certificate's serial number, if the signer may revoke it. The signer must be the account that ordered it, an
    /// account that is authorized for all its names, or the holder of its key.
    #[doc(hidden)]
    pub fn check_acme_revocation(&self, revocation: &Revocation, now: Timestamp) -> Result<Serial, Refusal> {
        self.authorize_acme_revocation(revocation, now).map(|(serial, ..)| serial)
    }

    /// Also returns the certificate's key, if the signer may report it as compromised.
    fn authorize_acme_revocation(
        &self,
        revocation: &Revocation,
        now: Timestamp,
    ) -> Result<(Serial, Revocable, Option<KeyDigest>), Refusal> {
        let der = revocation.certificate();
        let serial = serial_of(der).ok_or(Refusal::NoSuchCertificate)?;
        let position = self.certificates.find(&serial).map(|(position, ..)| position);
        let certificate = match position {
            Some(position) if self.is_certificate_at(position, der) => self.revocable(&serial),
            None if self.rules.in_force() >= WITH_LOST_CERTIFICATES
                && !FixedBug::LostCertificateIrrevocable.is_planted() =>
            {
                LostCertificate::from_der(der).and_then(|lost| self.verify_lost(&lost, now))
            }
            _ => None,
        };
        let certificate = certificate.ok_or(Refusal::NoSuchCertificate)?;
        // A thief must not prevent the block by revoking the certificate first, for another reason.
        let is_escalation = self.blocks_key(revocation.reason())
            && self.revocations.get(&serial).is_some_and(|revoked| revoked.reason != Reason::KeyCompromise);
        if !is_escalation {
            self.check_not_revoked(&serial)?;
        }
        if let Signer::Account(account) = revocation.signer() {
            self.account_keys.check(account, revocation.key())?;
        }
        let (names, public_key) = subject(der).ok_or(Refusal::NoSuchCertificate)?;
        let key = KeyDigest::of(&public_key);
        let is_holder = match revocation.signer() {
            Signer::Key(key) => key.public_key_info() == Some(public_key),
            Signer::Account(account) => {
                position.and_then(|it| self.certificates.account(it)) == Some(account.thumbprint().as_str())
            }
        };
        match revocation.signer() {
            _ if is_holder => Ok((serial, certificate, Some(key))),
            _ if is_escalation => Err(Refusal::AlreadyRevoked),
            Signer::Account(account) if self.check_account(account, &names, (now, now)).is_ok() => {
                Ok((serial, certificate, None))
            }
            _ => Err(Refusal::MayNotRevoke),
        }
    }

    /// Whether `der` is the certificate at `position`. One that was served early can have a signature that the log has
    /// not recorded.
    fn is_certificate_at(&self, position: u64, der: &[u8]) -> bool {
        let set = self.issuers.set();
        let mut authorities = set.issuer_at(position).certificates.iter().filter_map(|it| set.authority(it).ok());
        self.certificates.issued(position) == Some(der)
            || self.rules.in_force() >= WITH_ECDSA_PIPELINING
                && to_be_signed(der).is_some_and(|contents| self.certificates.to_be_signed(position) == Some(contents))
                && authorities.next().is_some_and(|authority| verify_signature(der, &authority))
    }
}
