//! Key compromise, from protocol version 18: the title's other certificates for the key are revoked, and it gets no
//! new ones.
//!
//! This stays within one title, because an owner can request a certificate for somebody else's public key.

use crate::machine::{Executed, Machine};
use torrens_registry::ca::crl::{Reason, Serial};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::directory::rules::WITH_BLOCKED_KEYS;
use torrens_registry::internal::access::{BlockedKey, KeyDigest};
use torrens_zone::name::Name;

impl Machine {
    pub(crate) fn check_not_blocked(&self, title: &Name, spki: &[u8]) -> Result<(), Refusal> {
        if self.is_blocked(title, KeyDigest::of(spki)) { Err(Rejection::KeyBlocked.into()) } else { Ok(()) }
    }

    pub(super) fn is_blocked(&self, title: &Name, key: KeyDigest) -> bool {
        self.directory.blocked_keys(title).iter().any(|entry| entry.key == key)
    }

    pub(crate) fn blocks_key(&self, reason: Reason) -> bool {
        reason == Reason::KeyCompromise && self.rules.in_force() >= WITH_BLOCKED_KEYS
    }

    /// The entry that the owners add by revoking this certificate.
    pub(super) fn owners_block(&self, serial: &Serial, reason: Reason) -> Option<BlockedKey> {
        self.blocks_key(reason).then(|| self.key_of(serial))?.map(|key| BlockedKey { key, by_owners: true })
    }

    pub(super) fn block_key(&mut self, title: &Name, entry: BlockedKey, executed: &mut Executed) {
        self.meter_scan(title);
        for serial in self.serials_of(title) {
            if self.revocations.get(&serial).is_none() && self.key_of(&serial) == Some(entry.key) {
                self.revoke_one(serial, Reason::KeyCompromise, executed);
            }
        }
        // A lost certificate can be for a free name, whose next owner must not inherit the entry.
        if self.validator().holder(title).is_ok() {
            executed.rows.extend(self.directory.block_key(title, entry));
        }
    }

    /// Repeats the block of a restored CRL entry, which does not say who reported it.
    pub(crate) fn restore_block(&mut self, title: &Name, serial: &Serial, reason: Reason, executed: &mut Executed) {
        if let Some(entry) = self.owners_block(serial, reason) {
            self.block_key(title, BlockedKey { by_owners: false, ..entry }, executed);
        }
    }

    pub(crate) fn is_revoked_as_compromised(&self, serial: &Serial) -> bool {
        self.revocations.get(serial).is_some_and(|revoked| revoked.reason == Reason::KeyCompromise)
    }

    fn key_of(&self, serial: &Serial) -> Option<KeyDigest> {
        match self.certificates.find(serial) {
            Some((position, ..)) => KeyDigest::in_certificate(self.certificates.to_be_signed(position)?),
            None => self.lost_certificates.key(serial),
        }
    }
}
