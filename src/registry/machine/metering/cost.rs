//! Prices of execution, which proposers pay from their [budgets](crate::metering::budget).
//!
//! A price approximates microseconds of one replica's CPU time. It depends only on the ordered bytes and on their
//! effect, never on what a replica has cached. Where the algorithm is known only after decoding, the price is that of
//! the slowest. Prices are part of the protocol version.

#[cfg(test)]
mod chain;

use crate::limits::{MAX_OPERATION, MAX_REPLICAS, MAX_SIG0_KEYS, MAX_STAGED_UPDATE};
use crate::requests::kind::{RequestKind, classify};
use torrens_core::rows::Row;
use torrens_registry::ca::public_key::KeyType;
use torrens_registry::directory::operation::{Action, SignedOperation};
use torrens_registry::directory::rules::{NEWEST, WITH_ACCESS_CONTROL, WITH_LARGE_UPDATES};
use torrens_registry::directory::staged::Staged;
use torrens_registry::internal::access::AccessRequest;

/// Receiving, hashing and storing 1 KiB of a block.
const BLOCK_KIB: u64 = 8;
/// Deciding a request, and decoding and validating 1 KiB of it.
const REQUEST: u64 = 40;
const REQUEST_KIB: u64 = 80;
/// Verifying one signature. The slowest algorithm in an ACME request is P-384; RSA-4096 is faster.
const ED25519: u64 = 50;
/// A post-quantum signer takes about as long for both halves, and pays the same besides its bytes.
const P256: u64 = 150;
const ACME_SIGNATURE: u64 = 700;
/// Hashing and writing a row, and 1 KiB of it.
const ROW: u64 = 10;
const ROW_KIB: u64 = 6;
/// A threshold signature of an RRset. Beyond the first few, a change is signed in the background at a bounded pace.
const RRSIG: u64 = 120;
const BACKGROUND_RRSIG: u64 = 30;
const FOREGROUND_RRSIGS: u64 = 16;
/// An RRSIG of algorithm 13 with its presignature, and the 8 KiB that they add to the log.
const ECDSA_RRSIG: u64 = 1000 + 8 * BLOCK_KIB;
/// An RRSIG of algorithm 14 counts as this many of algorithm 13.
pub(crate) const P384_RRSIG_WEIGHT: usize = 2;
/// Building a certificate or timestamp and combining its shares. The shares are computed at low priority.
const CA_SIGNATURE: u64 = 1000;
/// The same with P-256, including the presignature. [`estimate`] assumes RSA, and the budget's margin covers the
/// difference.
const ECDSA_CA_SIGNATURE: u64 = 200 + ECDSA_RRSIG;
/// The same on P-384, where a presignature adds 12 KiB.
const P384_CA_SIGNATURE: u64 = 2800 + 12 * BLOCK_KIB;
/// Validating and decrypting a sealed operation takes 6 ms. The rest is for the rounds that later commits wait.
pub const SEALED: u64 = 16_000;
/// Rows that a typical request writes.
const TYPICAL_ROWS: u64 = 4;

/// All prices, for the test that freezes a protocol version.
pub const PRICES: [u64; 15] = [
    BLOCK_KIB,
    REQUEST,
    REQUEST_KIB,
    ED25519,
    P256,
    ACME_SIGNATURE,
    ROW,
    ROW_KIB,
    RRSIG,
    BACKGROUND_RRSIG,
    FOREGROUND_RRSIGS,
    CA_SIGNATURE,
    SEALED,
    ECDSA_CA_SIGNATURE,
    ECDSA_RRSIG,
];

/// Unstable: the prices that protocol version 20 adds.
pub const P384_PRICES: [u64; 2] = [P384_CA_SIGNATURE, P384_RRSIG_WEIGHT as u64];

/// The start of the prefix of every request that is not an owner's operation.
const REQUEST_PREFIX: &[u8] = b"torrens: ";
/// Offset of UPCOUNT (RFC 2136 §2.2) in an ordered DNS update, after its 32-byte prefix.
const UPCOUNT: usize = 32 + 8;

/// What a request asks the replicas to do, as far as its bytes show.
#[cfg_attr(test, derive(PartialEq, Debug))]
pub(crate) struct Demand {
    /// The price of deciding it, which is due even if it is refused or malformed.
    checks: u64,
    /// RRsets that it changes if it is accepted.
    changes: usize,
    /// The price of its certificate or timestamp, or zero.
    ca_signature: u64,
}

impl Demand {
    /// Reads any bytes, and verifies nothing.
    pub fn of(bytes: &[u8]) -> Self {
        // Any other request has at most two ACME signatures, or one signature by each operator.
        let by_operators = (bytes.len() / 64).min(MAX_REPLICAS) as u64 * ED25519;
        let other = (by_operators.max(2 * ACME_SIGNATURE), 0, false);
        let (signatures, changes, needs_ca) = match classify(bytes).kind {
            RequestKind::Operation => of_operation(bytes).unwrap_or(other),
            RequestKind::Order => (2 * ACME_SIGNATURE, 0, true),
            RequestKind::ChallengeResponse | RequestKind::Revocation => (ACME_SIGNATURE, 0, false),
            RequestKind::TimeStamp => (0, 0, true),
            RequestKind::Update => {
                let count = bytes.get(UPCOUNT..).and_then(<[u8]>::first_chunk).copied().map_or(0, u16::from_be_bytes);
                (MAX_SIG0_KEYS as u64 * ED25519, count.into(), false)
            }
            RequestKind::Upgrade | RequestKind::Terms | RequestKind::KeyChange | RequestKind::Extension(_) => other,
        };
        let ca_signature = if needs_ca { CA_SIGNATURE } else { 0 };
        Self { checks: REQUEST + per_kib(bytes.len(), REQUEST_KIB) + signatures, changes, ca_signature }
    }

    /// Like [`Self::of`], with the prices that this protocol version adds. A staged part pays for signing its RRsets,
    /// and a commit for validating its parts. A removal pays for each record.
    pub fn under(version: u16, bytes: &[u8]) -> Self {
        let mut demand = Self::of(bytes);
        if let Some((parts, operation)) = Staged::fields(bytes).filter(|_| version >= WITH_LARGE_UPDATES) {
            demand.checks += per_kib(MAX_STAGED_UPDATE.min(parts.len() * MAX_OPERATION), REQUEST_KIB);
            demand.changes = of_operation(operation).map_or(0, |(_, changes, _)| changes);
        } else if version >= WITH_ACCESS_CONTROL
            && (1..=2).contains(&demand.changes)
            && let Ok(signed) = SignedOperation::from_bytes(bytes)
            && let Some(AccessRequest::Remove(removal)) = AccessRequest::from_action(&signed.operation.action)
        {
            demand.changes = demand.changes.max(removal.change_count());
        }
        demand
    }

    /// Adjusts the price to the active issuer's algorithm. [`Self::of`] assumes RSA.
    pub fn with_issuer(self, key: KeyType) -> Self {
        match key {
            KeyType::P256 if self.ca_signature > 0 => Self { ca_signature: ECDSA_CA_SIGNATURE, ..self },
            KeyType::P384 if self.ca_signature > 0 => Self { ca_signature: P384_CA_SIGNATURE, ..self },
            _ => self,
        }
    }

    /// The price after execution, excluding [`of_effects`].
    pub fn price(&self, is_accepted: bool) -> u64 {
        let signing = of_rrsigs(self.changes) + self.ca_signature;
        self.checks + if is_accepted { signing } else { 0 }
    }
}

/// The price of an operation's signatures, the RRsets that it changes, and whether it needs a certificate. `None` if it
/// is malformed, or its cluster id looks like the prefix of another kind of request.
fn of_operation(bytes: &[u8]) -> Option<(u64, usize, bool)> {
    let signed =
        SignedOperation::from_bytes(bytes).ok().filter(|it| !it.operation.network.0.starts_with(REQUEST_PREFIX))?;
    let in_hardware = signed.hardware.len() as u64;
    let signatures = (1 + signed.others.len() as u64 - in_hardware) * ED25519 + in_hardware * P256;
    Some(match &signed.operation.action {
        Action::Set { changes } => (signatures, changes.len(), false),
        Action::IssueCertificate { .. }
        | Action::IssueCertificateFor { .. }
        | Action::IssueOneSidedCertificate { .. } => (signatures, 0, true),
        _ => (signatures, 1, false),
    })
}

/// The price of writing `rows`, and of signing the NSEC records of `names` changed names.
pub(crate) fn of_effects(rows: &[Row], names: usize) -> u64 {
    let bytes = rows.iter().map(|row| row.key.len() + row.value.as_ref().map_or(0, Vec::len)).sum();
    rows.len() as u64 * ROW + per_kib(bytes, ROW_KIB) + of_rrsigs(names)
}

/// The additional price of `count` RRSIGs of algorithm 13. As with others, those made in the background cost less.
pub(crate) fn of_ecdsa_rrsigs(count: usize) -> u64 {
    of_rrsigs(count) * ECDSA_RRSIG / RRSIG
}

/// The price of a block's payload, whatever it contains.
pub(crate) fn of_block(bytes: usize) -> u64 {
    per_kib(bytes, BLOCK_KIB)
}

/// What a proposer expects to pay for this request. It assumes that each change affects one name.
pub fn estimate(bytes: &[u8]) -> u64 {
    let demand = Demand::under(NEWEST, bytes);
    let rows = TYPICAL_ROWS * ROW + per_kib(1024 + bytes.len(), ROW_KIB);
    of_block(bytes.len()) + demand.price(true) + rows + of_rrsigs(demand.changes)
}

/// The same for a sealed operation, whose content is unknown.
pub fn estimate_sealed(bytes: &[u8]) -> u64 {
    SEALED + REQUEST + ED25519 + 2 * RRSIG + TYPICAL_ROWS * ROW + per_kib(bytes.len(), BLOCK_KIB + REQUEST_KIB)
}

fn of_rrsigs(count: usize) -> u64 {
    let foreground = FOREGROUND_RRSIGS.min(count as u64);
    foreground * RRSIG + (count as u64 - foreground) * BACKGROUND_RRSIG
}

fn per_kib(bytes: usize, price: u64) -> u64 {
    bytes as u64 * price / 1024
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha20Rng;
    use rand_core::{RngCore, SeedableRng};

    use super::*;
    use crate::fixture::Owner;
    use crate::limits::BUDGET_TARGET_US;
    use torrens_core::crypto::ed25519::SecretKey;
    use torrens_registry::directory::update::SignedUpdate;

    #[test]
    fn every_signer_is_priced_even_if_the_operation_is_refused() {
        let operation = SignedOperation::from_bytes(&Owner::new("alice").act(Action::Register)).unwrap().operation;
        let keys: Vec<_> = (0..8).map(|seed| SecretKey::from_seed(&[seed; 32])).collect();
        let price = |signers: usize| {
            let signed = operation.clone().sign_by_all(&keys.iter().take(signers).collect::<Vec<_>>()).unwrap();
            Demand::of(&signed.to_bytes()).price(false)
        };
        assert!(price(8) >= price(1) + 7 * ED25519);
    }

    #[test]
    fn threshold_signatures_are_priced_only_if_the_operation_is_accepted() {
        let signing = |bytes: &[u8]| Demand::of(bytes).price(true) - Demand::of(bytes).price(false);
        let mut owner = Owner::new("alice");
        let records: Vec<_> = (0..20).map(|host| format!("host{host} A 192.0.2.1")).collect();
        assert_eq!(signing(&owner.set_all(&records)), 16 * RRSIG + 4 * BACKGROUND_RRSIG);
        assert_eq!(signing(&owner.certify()), CA_SIGNATURE);
        assert_eq!(signing(&SignedUpdate::to_bytes(&[0, 0, 0x28, 0, 0, 1, 0, 0, 0, 3, 0, 1])), 3 * RRSIG);
    }

    #[test]
    fn a_p256_issuer_charges_the_presignature_for_certificates_only() {
        let signing = |bytes: &[u8]| {
            let demand = Demand::of(bytes).with_issuer(KeyType::P256);
            demand.price(true) - demand.price(false)
        };
        let mut owner = Owner::new("alice");
        assert_eq!(signing(&owner.set("www A 192.0.2.1")), RRSIG);
        assert_eq!(signing(&owner.certify()), ECDSA_CA_SIGNATURE);
    }

    #[test]
    fn damaged_requests_have_a_price() {
        let mut rng = ChaCha20Rng::seed_from_u64(1);
        let operation = Owner::new("alice").set("www A 192.0.2.1");
        for _ in 0..2000 {
            let mut bytes =
                if rng.next_u32().is_multiple_of(2) { operation.clone() } else { SignedUpdate::to_bytes(&[0; 12]) };
            let position = rng.next_u32() as usize % bytes.len();
            bytes[position] = rng.next_u32() as u8;
            bytes.truncate(1 + rng.next_u32() as usize % (2 * bytes.len()));
            assert!((REQUEST + ED25519..BUDGET_TARGET_US).contains(&Demand::of(&bytes).price(false)));
            assert!(estimate(&bytes) > Demand::of(&bytes).price(true));
        }
    }
}
