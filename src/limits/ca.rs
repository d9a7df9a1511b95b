//! Limits of the CA and its certificates.

use super::{MAX_CERTIFICATES_PER_TITLE, MAX_SANS, MAX_SPKI};

/// Certificates that wait for their signature, in all: replicas far from each other sign eight a second and more, so
/// that the last one is there while its owner's client still waits.
pub const MAX_WAITING_CERTIFICATES: usize = 128;
/// Certificates of one title that wait for their signature: of every kind of key one, and one to spare.
pub const MAX_WAITING_CERTIFICATES_PER_TITLE: usize = 4;
/// Days from a certificate's first to its last second, if its owner asks for no other life: the most that needs no
/// revocation pointers.
pub const CERTIFICATE_DAYS: u8 = 7;
/// By rules before version 13: seconds that it is valid from agreed time on.
pub const CERTIFICATE_VALIDITY_S: u64 = 6 * 24 * 3600;
/// Seconds from a certificate's first to its last second, at most, if it does not say where the list of revoked ones
/// is: what the BR call short-lived.
pub const MAX_CERTIFICATE_VALIDITY_S: u64 = 7 * 24 * 3600;
const _: () = assert!(CERTIFICATE_DAYS as u64 * 24 * 3600 == MAX_CERTIFICATE_VALIDITY_S);
/// Days from a certificate's first to its last second, at most, whatever its owner asks for: what public ones may hold
/// from 2029 on (BR §6.3.2).
pub const MAX_CERTIFICATE_DAYS: u8 = 47;
/// Bytes of the addresses of the list of revoked certificates, which each has that lives long: those of f + 1 replicas,
/// and [`MAX_TBS`] has room for them.
pub const MAX_CRL_URLS: usize = 1024;
/// Seconds by which validity starts before agreed time, for clients whose clocks are late (`ca::profile`).
pub const CERTIFICATE_BACKDATE_S: u64 = 3600;
/// Seconds that a title must still live to be worth a certificate.
pub const MIN_CERTIFICATE_VALIDITY_S: u64 = 3600;
/// Seconds since the epoch of the last second of the year 9999, the last that X.509 can name (RFC 5280 §4.1.2.5).
pub const MAX_CERTIFICATE_TIME_S: u64 = 253_402_300_799;
/// Bytes of a to-be-signed certificate: the names and the key at their largest, and 2 KiB for the rest.
pub const MAX_TBS: usize = MAX_SANS * 260 + MAX_SPKI + 2048;
/// Bytes of a certification request, in DER or PEM: one with a hundred names and an RSA-4096 key has under 8 KiB.
pub const MAX_CSR: usize = 16 * 1024;
/// Bits of an RSA modulus in a certificate, at least (BR §6.1.5).
pub const MIN_RSA_BITS: u32 = 2048;
/// Bits of an RSA modulus in a certificate, at most: larger ones cost every client, and some refuse them.
pub const MAX_RSA_BITS: u32 = 4096;
/// The largest prime tried against an RSA modulus (BR §6.1.6: no factors smaller than 752).
pub const MAX_SMALL_PRIME: u16 = 751;
/// Rounds of Fermat's factorization tried against an RSA modulus (BR §6.1.1.3 asks for 100).
pub const FERMAT_ROUNDS: usize = 100;
/// Bytes of the authority's RSA modulus and of its signatures: 2048 bits, which every client accepts.
pub const RSA_AUTHORITY_BYTES: usize = 256;
/// Zones in the authority's name constraints: verifiers compare each with each name of a chain, and cap that work.
pub const MAX_CONSTRAINED_ZONES: usize = 256;
/// Bytes of an ACME account in its URL: an RSA modulus of 4096 bits, and its kind.
pub const MAX_ACCOUNT: usize = 520;
/// Bytes of an order in its URL: its names.
pub const MAX_ORDER: usize = MAX_SANS * 256 + 64;
/// Bytes of a request to finalize an order: the order in its URL and the certification request, both in base64, and the
/// rest.
pub const MAX_FINALIZATION: usize = (MAX_CSR + MAX_ORDER) * 4 / 3 + 4096;
/// Bytes of a request to revoke a certificate: that in base64, and the rest.
pub const MAX_ACME_REVOCATION: usize = (MAX_TBS + 512) * 4 / 3 + 4096;
const _: () = assert!(MAX_ACME_REVOCATION <= MAX_FINALIZATION);
/// Bytes of an authorization in its URL: its name, and the rest.
pub const MAX_AUTHORIZATION: usize = 256 + 64;
/// Bytes of a request that says that a challenge is met: two URLs with an RSA key and a name in them, and a signature.
pub const MAX_CHALLENGE_RESPONSE: usize = 4096;
/// Bytes of a request to change an account's key: three RSA keys of 4096 bits, two of them in base64 three times over.
pub const MAX_KEY_CHANGE: usize = 16 * 1024;
/// Names of one title that accounts may order for by a challenge at a time: those of eight large orders.
pub const MAX_AUTHORIZATIONS_PER_TITLE: usize = 8 * MAX_SANS;
/// Authorizations that one commit forgets, at most: the rest is void all the same.
pub const MAX_AUTHORIZATIONS_FORGOTTEN: usize = 256;
/// Keys of accounts that one title's certificates speak for in so many milliseconds, 30 days: each is remembered for
/// ever, in at most 1.2 KB.
pub const MAX_KEY_CHANGES_PER_TITLE: usize = 32;
pub const KEY_CHANGE_PERIOD_MS: u64 = 30 * 86_400_000;
/// Milliseconds from one list of revoked certificates to the next, if something was revoked meanwhile, and a little
/// more for each certificate in it: a long one takes replicas and readers longer, and is to come within a minute all
/// the same.
pub const CRL_INTERVAL_MS: u64 = 10_000;
pub const CRL_ENTRIES_PER_MS: u64 = 10;
/// Seconds after which there is a new one though nothing was revoked: a quarter of its validity.
pub const CRL_RENEWAL_S: u64 = 12 * 3600;
/// Seconds that a list may be gone by: whoever keeps the newest one from a client can do it for so long. Two days, so
/// that operators have a weekend to start enough replicas again.
pub const CRL_VALIDITY_S: u64 = 48 * 3600;
/// Certificates in a list.
pub const MAX_CRL_ENTRIES: usize = 100_000;
/// Bytes of a list: an entry has 53 with its reason.
pub const MAX_CRL: usize = MAX_CRL_ENTRIES * 56 + 4096;
/// Valid certificates of one title at most, with those that were revoked: who had all of them revoked may have new
/// ones, but not for ever.
pub const MAX_CERTIFICATES_WITH_REVOKED: usize = 4 * MAX_CERTIFICATES_PER_TITLE;
/// The same since rules of version 13, with those that were renewed: sixteen for each set of names, since some clients
/// renew twice a day whatever they have. That is 1 MB of state for an owner with one host name in each, and 12 MB with
/// as many as fit.
pub const MAX_CERTIFICATES_WITH_RENEWED: usize = MAX_CERTIFICATES_OF_NAMES * MAX_CERTIFICATES_PER_TITLE;
/// Certificates beside which a title may have one more each hour, however many it had revoked: a thousand more than
/// otherwise while one holds, and whoever bought it does not wait for weeks.
pub const FEW_CERTIFICATES: usize = 8;
pub const NEXT_OF_FEW_CERTIFICATES_MS: u64 = 3_600_000;
/// Of these, for one set of names: whoever may order for one host takes no others' places.
pub const MAX_CERTIFICATES_OF_NAMES: usize = 16;
/// Bytes of a request in JSON: all that in base64 once more.
pub const MAX_ACME_REQUEST: usize = MAX_FINALIZATION * 4 / 3 + 4096;
/// Nonces of one replica of which another remembers that they were used: those of some minutes, or of a moment under
/// attack, after which clients are asked to take new ones. 400 KB.
pub const MAX_USED_NONCES: usize = 16 * 1024;
/// Milliseconds for which a nonce counts, and by which the clocks of replicas may differ: an order takes less.
pub const ACME_NONCE_VALIDITY_MS: u64 = 3_600_000;
/// Challenges of which a replica remembers that they were not met, in some 2 KB each: clients ask within seconds.
pub const MAX_FAILED_CHALLENGES: usize = 512;
/// Milliseconds for which an order stands: as long as any operation, less what its way into the order may take.
pub const ORDER_VALIDITY_MS: u64 = 50 * 60 * 1000;
