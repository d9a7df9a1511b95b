//! Limits on titles and the operations that change them.

use super::{MAX_QUERY, MAX_RRSETS_PER_TITLE, MAX_TITLE_BYTES, VERSION_SIGNATURES};

// --- titles ---

/// RRsets beneath one label of a zone that comes from a primary: ten thousand delegations with DS, and glue. A row of
/// the state has them all, and is written anew when one of them changes.
pub const MAX_RRSETS_PER_LABEL: usize = 32_768;
/// Bytes of all RDATA beneath such a label, and of the owner name of each RRset.
pub const MAX_LABEL_BYTES: usize = 2 * 1024 * 1024;
/// Bytes of a title's stored row: records beneath such a label at their bounds, type, TTL and lengths beside them
/// (RDATA of a byte takes two), and the title's own fields.
pub const MAX_TITLE_ROW: usize = 8 * 1024 * 1024;
const _: () = assert!(2 * MAX_LABEL_BYTES + 16 * MAX_RRSETS_PER_LABEL < MAX_TITLE_ROW);
const _: () = assert!(MAX_RRSETS_PER_LABEL >= MAX_RRSETS_PER_TITLE && MAX_LABEL_BYTES >= MAX_TITLE_BYTES);

// --- operations ---

/// Bytes of one encoded signed operation: a title's whole allowance fits in, with its envelope.
pub const MAX_OPERATION: usize = 72 * 1024;
/// Bytes of an upgrade of the rules: a signature of 64 bytes for each of 128 replicas, which is more than there are.
pub const MAX_UPGRADE: usize = 16 * 1024;
/// Milliseconds that an operation's validity may reach beyond agreed time: how long outcomes must be kept to know a
/// replay.
pub const MAX_OPERATION_VALIDITY_MS: u64 = 3_600_000;
/// Milliseconds after its validity during which an operation that is ordered is refused, and its owner hears why. Later
/// it is void, and nothing is said.
pub const LATE_OPERATION_MS: u64 = 60_000;
/// subjectAltName entries in one certificate.
pub const MAX_SANS: usize = 32;
/// Bytes of a SubjectPublicKeyInfo: RSA-8192 fits.
pub const MAX_SPKI: usize = 1200;
/// Sets of names for which one title has valid certificates, since rules of version 13: a server each. Before,
/// certificates, of which some clients have a dozen for the same names.
pub const MAX_CERTIFICATES_PER_TITLE: usize = 64;
/// Changed RRsets that one entry of a title's history names: it is kept for ever.
pub const MAX_CHANGES_TOLD: usize = 8;
/// Certificates forgotten in one commit when they are not valid any more: less than a millisecond.
pub const MAX_CERTIFICATES_FORGOTTEN: usize = 256;
/// Places that come free in a zone in an hour, unless its policy says otherwise: 86,400 new titles a day, a gigabyte of
/// memory and disk at every replica at most.
pub const TITLES_PER_HOUR: u32 = 3600;
/// Bytes of records that a title has for one place in its zone. The first place has room for what most titles ever
/// have.
pub const PLACE_BYTES: usize = 4096;
/// Bytes that an RRset counts beyond its own: its signature, its part of the chain, and the memory around them.
pub const RRSET_OVERHEAD: usize = 224;

// --- terms ---

/// Terms from now until the end of a title, at most: ten years where names are registered by the year, as registries
/// do.
pub const MAX_TERMS_AHEAD: u64 = 10;
/// Names that one commit takes out of all zones because the terms of their titles are over, each title counting one
/// more. Even a build without optimizations takes some 20 ms for as many, and the last title may have 512 names beyond.
pub const MAX_NAMES_ENDED: usize = 128;
/// Titles of a zone that wait for its next version, from which on a commit ends no more than one of its titles: half as
/// many as the version has room for, so that what owners change rides in it all the same.
pub const MAX_WAITING_WHILE_ENDING: usize = VERSION_SIGNATURES / 2;

// --- protections ---

/// Signatures under one operation: some owners', a lock's and a recovery's, and new keys'. Each costs every replica 50
/// µs.
pub const MAX_SIGNATURES: usize = 8;
/// Keys of which some sign together.
pub const MAX_KEYS_PER_SET: usize = 8;
/// Seconds that a decision over a title may have to wait: 90 days.
pub const MAX_PROTECTION_DELAY: u32 = 90 * 86_400;
/// Seconds after its registration in which a title need not wait for its one key, if the policy does not say: an hour,
/// for its owner to name a second one.
pub const SETUP_TIME: u32 = 3600;
/// Delays for which the lock alone can object to what the owners ask for, where nobody else could decide with them:
/// with a week, two months to bring the second key into play.
pub const OBJECTING_DELAYS: u64 = 8;
/// Keys of a title that may change some of its records: a server each.
pub const MAX_DELEGATES: usize = 16;
/// Types of records that one of them may be for.
pub const MAX_DELEGATED_TYPES: usize = 16;
/// Bytes of a stored protection, with one more that each of three parties asked for: 24 keys each, and names of 255
/// bytes for every delegate. No replica starts with a row that is longer.
pub const MAX_PROTECTION_ROW: usize = 4 * (MAX_DELEGATES * (32 + 255 + 3 * MAX_DELEGATED_TYPES + 8) + 1024);

// --- DNS updates ---

/// Titles that one update may look at: each is read from the replicas, or copied in each of them.
pub const MAX_TITLES_PER_UPDATE: usize = 8;
/// Bytes of an update that is signed with SIG(0): some dozens of records.
pub const MAX_SIGNED_UPDATE: usize = MAX_QUERY;
/// Seconds that a SIG(0) may hold: as many as `nsupdate` gives it.
pub const MAX_SIG0_VALIDITY_S: u32 = 600;
/// Seconds by which it may begin after agreed time: as far as clocks may be apart for TSIG (RFC 8945 §10).
pub const SIG0_FUDGE_S: u32 = 300;
/// Seconds that it may begin before the latest one that the same key had accepted: less than the twelve after which
/// `nsupdate` gives one up, more than clocks are apart that somebody sets.
pub const SIG0_BEHIND_S: u32 = 10;
/// Keys under which a signature is tried: two of a title may have the same tag, more are nobody's need.
pub const MAX_SIG0_KEYS: usize = 2;

// --- terms of registration ---

/// Seconds that a core works for a name where a price is set and not how high: a minute at most for a person, whose
/// machine has four.
pub const NAME_PRICE: u32 = 20;
/// The highest price that terms can set, in seconds: an hour. It can still double ten times.
pub const MAX_NAME_PRICE: u32 = 3600;
/// Names that can be sold in a day and leave the price as it is, if the terms do not say.
pub const NAMES_PER_DAY: u32 = 1000;
/// Tries of work that a core makes in a second: one takes 30 to 40 µs, less than a signature takes to verify.
pub const TRIES_PER_SECOND: u64 = 32_768;
/// Milliseconds from one beacon to the next: as long as from one heartbeat to the next, which wake everybody anyway.
pub const BEACON_INTERVAL_MS: u64 = 600_000;
/// Milliseconds for which a beacon is remembered, and work that was done for it pays: an operation may be valid for an
/// hour, and twice that leaves several people the time to sign. A dozen rows.
pub const BEACON_KEPT_MS: u64 = 7_200_000;
const _: () = assert!(BEACON_KEPT_MS > super::MAX_OPERATION_VALIDITY_MS + 2 * BEACON_INTERVAL_MS);
/// KiB that a try fills: as much as the fast memory beside a core has room for, and too much for all the units of a
/// graphics card at a time.
pub const WORK_MEMORY: u32 = 64;
/// Milliseconds of sales at the rate that leaves the price as it is, with which it doubles: half a day.
pub const PRICE_DOUBLING_MS: u64 = 43_200_000;
/// How often the price doubles at most: 1024 times the price is a night's work of a laptop, and falls back within five
/// days. Whoever has the machines for more would otherwise keep everybody else out.
pub const MAX_PRICE_DOUBLINGS: u64 = 10;
/// Seconds between the order of other terms and their effect, if the terms do not say: a week, for owners to see it
/// coming.
pub const TERMS_NOTICE: u32 = 7 * 86_400;
/// The longest notice that terms can promise, in seconds: two years.
pub const MAX_TERMS_NOTICE: u32 = 731 * 86_400;
/// Terms of a zone that are announced at a time: operators agree on one after the other.
pub const MAX_ANNOUNCED_TERMS: usize = 8;
/// Used invitations forgotten in one commit when they have ended: less than a millisecond.
pub const MAX_INVITATIONS_FORGOTTEN: usize = 256;
