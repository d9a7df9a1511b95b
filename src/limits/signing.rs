//! Limits of zone signing: signer selection and zone versioning.

use super::MAX_RRSETS_PER_TITLE;

// --- shares ---

/// Commitments of one replica that are used and still known, so that none of them counts again: what a machine uses
/// that is started from the same image again and again within an hour of an ordinary load, at 128 KiB of state a
/// replica.
pub const MAX_REMEMBERED_NONCES: usize = 2 * MAX_NONCE_BATCH;
/// Commitments in one batch of nonces: 64 bytes each, so that a full batch is a sixteenth of a block's payload.
pub const MAX_NONCE_BATCH: usize = 1024;
/// Commitments of one replica that are ordered and not yet used: enough to sign the real root zone at genesis in one go
/// (2,800 RRsets, two signers of four), at 256 KiB of memory a replica.
pub const MAX_UNUSED_NONCES: usize = 4096;
/// Nonces that a replica keeps for its commitments: those ordered, twice as many on their way, and what was lost with
/// blocks.
pub const MAX_NONCES_KEPT: usize = 4 * MAX_UNUSED_NONCES;
/// Rounds from an assignment to its first deadline. A share is ordered two wave lengths later if all goes well (one to
/// see the commit, one to commit the share); half as much again for unequal links.
pub const SHARE_DEADLINE_ROUNDS: u64 = 16;
/// Certificates whose shares replicas are asked for at a time, with proofs: each keeps two of four replicas busy for
/// 20 ms, so that the last of eight is there long before its deadline. The others wait their turn.
pub const MAX_CERTIFICATES_AT_ONCE: usize = 8;
/// The same where shares need no proof, which takes a fifth of that. If one lies, all of these are asked for again.
pub const MAX_UNPROVEN_CERTIFICATES_AT_ONCE: usize = 16;
/// Rounds from an assignment of a certificate to its deadline: its shares are made one after the other, and after those
/// of zones.
pub const CERTIFICATE_DEADLINE_ROUNDS: u64 = 64;
/// Doublings of that distance, at most: 2¹⁹ rounds are more than an hour at the fastest pace.
pub const MAX_DEADLINE_DOUBLINGS: u32 = 15;
/// Attempts at one task whose late shares still count. Distances double, so the sixteenth is hours after the first.
pub const MAX_LIVE_ATTEMPTS: usize = 16;
/// Rounds from a demotion to the first probe: a few deadlines, so that what delayed the signer may have passed.
pub const PROBE_ROUNDS: u64 = 64;
/// Doublings of that distance, at most: a replica that is back after days is tried again within minutes.
pub const MAX_PROBE_DOUBLINGS: u32 = 10;
/// Rounds without a demotion after which an earlier one is forgotten.
pub const STRIKE_DECAY_ROUNDS: u64 = 1 << 14;
/// Bytes of a share of an RSA signature: RSA-4096 with a proof of twice that size fits.
pub const MAX_RSA_SHARE: usize = 2048;
/// Commitments to nonces kept ready in ordered blocks: signatures of a second at full load.
pub const NONCES_AHEAD: usize = 512;
/// What a thread that computes a certificate's share is put behind the others by (nice(2)): it gets a tenth of what
/// they get where there is too little for all.
pub const NICE_OF_CERTIFICATES: i32 = 10;
/// Shares made in one go, so that a flood of assignments does not hold up blocks: some 50 ms of work.
pub const MAX_SIGNED_AT_ONCE: usize = 512;

// --- first versions of large zones ---

/// Signatures of a zone's first version from which on they are made in bulks. Fewer are a second's work.
pub const BULK_FROM: usize = 1024;
/// Signatures in one bulk: 12 ms of each of two signers and 4 ms of every replica. Its share takes 16 KiB of a block at
/// most.
pub const BULK_SIGNATURES: usize = 256;
/// Bulks of one zone under way at a time: as many nonces of each of four replicas as there are ([`MAX_UNUSED_NONCES`]).
pub const MAX_BULKS_AT_ONCE: usize = 32;
/// Rounds from the assignment of a bulk to its deadline. The last of 32 is answered after the others, half a second
/// later.
pub const BULK_DEADLINE_ROUNDS: u64 = 64;

// --- versions of zones ---

/// Seconds that resolvers may keep the DNSKEY RRset.
pub const DNSKEY_TTL: u32 = 3600;
/// Versions of a zone that a secondary may be behind and still get the difference alone: minutes of a busy register,
/// days of a quiet one. A row of the state each.
pub const MAX_DIFFERENCES: usize = 4096;
/// Bytes of what these versions changed, for each zone: at half a kilobyte for an operation more than 20,000 of them,
/// or the renewals of 60,000 RRsets. A version that changes more than this is transferred as the whole zone.
pub const MAX_DIFFERENCE_BYTES: usize = 16 * 1024 * 1024;
/// Seconds that a signature may hold: so long a replica that lies can show what was, and nobody can tell.
pub const MAX_SIGNATURE_VALIDITY: u32 = 90 * 24 * 3600;
/// Seconds from a signature to its renewal, at least: a zone of a few names renewed all the time is still a small load.
pub const MIN_RENEWAL: u32 = 2;
/// Seconds between two heartbeats, at least. Each is a version of the zone, which takes a few rounds to sign.
pub const MIN_HEARTBEAT: u32 = 1;
/// Names up to which a zone has a digest of all its records unless its policy says otherwise: some 1.5 MB of records,
/// hashed in a few milliseconds at each version.
pub const ZONEMD_NAMES: u32 = 2000;
/// Names of a larger zone with a digest, for each second between two of its versions: a tenth of a core is spent on
/// hashing.
pub const ZONEMD_NAMES_PER_SECOND: u32 = 50_000;
/// Seconds between two versions of a zone, at most: what owners would wait to see their changes.
pub const MAX_VERSION_INTERVAL: u32 = 3600;
/// Signatures of small changes in one version, for each second between two versions as many again: some hundred owners.
pub const VERSION_SIGNATURES: usize = 256;
/// Signatures of one version from which on it is told how many there are: some seconds of four replicas on two cores.
pub const LONG_SIGNING: usize = 4096;
/// Signatures that a small change needs at most: those of a few records and of what proves that there are no others.
pub const SMALL_CHANGE: u32 = 8;
/// Signatures for what has waited longest, large or small, beside these: where four replicas share two cores they take
/// 8 ms, a quarter of what a version takes without them.
pub const SIGNATURES_FOR_OLDEST: usize = 16;
/// Signatures of large changes that are under way at a time, in each zone. A share is ordered some eight rounds after
/// it was asked for, so this is one signature a round: an eighth more than a round takes without it.
pub const SIGNATURES_AHEAD: usize = 8;
/// How often it is found out what a title still needs signed ahead, before a version takes it as it is: its owner has
/// changed most of it each time.
pub const MAX_PASSES_AHEAD: u32 = 4;
/// Names of one title that wait for a version, before those at which nothing is left to show are let go: twice as many
/// as there can be at a time, old and new.
pub const MAX_NAMES_WAITING: usize = 4 * MAX_RRSETS_PER_TITLE;
/// RRsets renewed in one version: a large zone is renewed in steps, so that changes do not wait for all of it.
pub const MAX_RENEWALS_PER_VERSION: usize = 512;
/// Times as many, where versions are rare: 32,768 signatures take about a minute.
pub const MAX_INTERVALS_OF_RENEWALS: usize = 64;
