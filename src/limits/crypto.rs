//! Limits of the threshold schemes and of sealed operations.

use super::MAX_OPERATION;

/// Bits of an RSA modulus: what every TLS client accepts, for a CA that lives less than ten years (NIST SP 800-57).
pub const RSA_MODULUS_BITS: u32 = 2048;
/// Bytes of an RSA modulus, and of a signature.
pub const RSA_MODULUS_BYTES: usize = RSA_MODULUS_BITS as usize / 8;
/// Bits of each of the two primes.
pub const RSA_PRIME_BITS: u32 = RSA_MODULUS_BITS / 2;
/// Bits of the response in a proof of an RSA share: those of the modulus and twice those of the challenge (Shoup §3.1).
pub const RSA_RESPONSE_BITS: u32 = RSA_MODULUS_BITS + 2 * 256;
/// Bytes that a sealed operation is padded to a multiple of, so that its length tells little: every registration takes
/// one.
pub const SEALED_PADDING: usize = 512;
/// Bytes of a sealed message: the largest operation, padded.
pub const MAX_SEALED_MESSAGE: usize = MAX_OPERATION + SEALED_PADDING;
/// Bytes of an envelope: the ciphertext's two points and the message.
pub const MAX_ENVELOPE: usize = 48 + 96 + MAX_SEALED_MESSAGE;
/// Common denominator of a quorum's Lagrange coefficients up to which coins are combined by small numbers: for 4
/// replicas it is 3 at most, for 7 15, for 10 108; looking for it takes less than a millisecond for each quorum.
pub const MAX_DENOMINATOR: u64 = 1024;
/// Numerators likewise: a few doublings, instead of 250.
pub const MAX_NUMERATOR: u64 = 1 << 20;
/// Quorums whose Lagrange coefficients are kept: all there are with 4 and 7 replicas, and with more those that are fast
/// lately.
pub const MAX_RECOMBINATIONS: usize = 64;

// --- passphrases ---

/// Argon2id as RFC 9106 §4 recommends where memory is short: KiB, passes, and lanes. A guess costs a tenth of a second.
pub const PASSPHRASE_MEMORY_KIB: u32 = 64 * 1024;
pub const PASSPHRASE_PASSES: u32 = 3;
pub const PASSPHRASE_LANES: u32 = 4;
/// Letters of a passphrase, at least: fewer are found in hours.
pub const MIN_PASSPHRASE: usize = 12;

/// Bytes that an authenticator signs beside the digest of the client's data: 37, and extensions if it has any.
pub const MAX_AUTHENTICATOR_DATA: usize = 256;
/// Bytes of a browser's `clientDataJSON`: type, challenge, origin, and what is to come.
pub const MAX_CLIENT_DATA: usize = 1024;
