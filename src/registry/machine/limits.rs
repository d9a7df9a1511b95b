//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_driver::limits::*;
pub use torrens_registry::limits::*;

// --- Comparing histories ---

/// Polls for which a nonce, and an answer to it, stay fresh.
pub(crate) const HISTORY_FRESH_POLLS: usize = 10;
/// Polls between two queries while both histories stand still. The answer has two more before the last one expires.
pub(crate) const HISTORY_IDLE_POLLS: usize = HISTORY_FRESH_POLLS - 2;
/// Consecutive answers in which a conflicting member must report that a quorum shares its history. The first ones can
/// predate its own comparisons.
pub(crate) const HISTORY_CONFIRMATIONS: u32 = 3;
/// Queries and answers that are examined per peer and poll. A correct peer sends two, and more when a link comes up.
pub(crate) const HISTORY_MESSAGES_PER_POLL: u32 = 8;
/// Rounds whose ordered blocks a summary lists. A late leader orders nothing in its last two.
pub(crate) const HISTORY_ROUNDS: u64 = 4;
/// Bytes of a query or answer: 64 for each ordered block, and a state root.
pub(crate) const MAX_HISTORY_MESSAGE: usize = 64 * HISTORY_ROUNDS as usize * MAX_REPLICAS + 1024;
/// Own state roots that are kept for comparison: at least half an hour of them, in 500 KB.
pub(crate) const HISTORY_ROOTS: usize = 4096;
/// Messages that wait per peer for the first comparison. They hold slots of the link, which must have some left.
#[doc(hidden)]
pub const HISTORY_DEFERRED: usize = 16;
/// Bytes of those messages.
#[doc(hidden)]
pub const HISTORY_DEFERRED_BYTES: usize = MAX_FRAME / 2;

// --- Imports ---

/// Titles, and warnings, that the preview of a zone of prefixes lists: enough for every address of a /24.
pub(crate) const MAX_PREVIEWED_IMPORT_LINES: usize = 256;

// --- Re-signing with a new key ---

/// RRsets that a version re-signs while owners are changing the zone: about a tenth of a second of work.
pub const RESIGNED_WHILE_BUSY: usize = 64;
/// Seconds after a change during which a zone counts as busy.
pub const RESIGNING_BUSY_S: u64 = 2;
/// A busy zone pauses for this many times as long as its last batch took, which leaves owners two thirds of the time.
pub const RESIGNING_PAUSE_FACTOR: u64 = 2;
/// The longest such pause, in milliseconds, so that an outage during a batch does not cause a second one.
pub const MAX_RESIGNING_PAUSE_MS: u64 = 10_000;
/// Names that one commit inspects for old signatures, for each RRset that it may re-sign.
pub const NAMES_INSPECTED_PER_RESIGNED: usize = 16;

// --- Certificates and ACME ---

/// Names whose consents follow one member to its next link key. A replica usually has one or two.
pub const MAX_CARRIED_CONSENTS: usize = 256;
/// Earlier ACME accounts that are remembered of one member, so that it can report a consent that it has lost.
pub const MAX_EARLIER_ACCOUNTS: usize = 16;
/// Milliseconds for which an ACME order is valid: the limit for any operation, less a margin for getting it ordered.
pub const ORDER_VALIDITY_MS: u64 = 50 * 60 * 1000;
/// A certificate's default validity in days: the longest that needs no CRL distribution point.
pub const CERTIFICATE_DAYS: u8 = 7;
const _: () = assert!(CERTIFICATE_DAYS as u64 * 24 * 3600 == MAX_CERTIFICATE_VALIDITY_S);
/// The total bytes of the CRL URLs in a long-lived certificate. That is enough for f + 1 replicas, and fits in
/// [`MAX_TBS`].
pub const MAX_CRL_URLS: usize = 1024;
/// Expired authorizations that one commit deletes. The others are already ineffective.
pub const MAX_AUTHORIZATIONS_FORGOTTEN: usize = 256;
pub const KEY_CHANGE_PERIOD_MS: u64 = 30 * 86_400_000;
/// Milliseconds between two CRLs if there was a revocation. Every [`CRL_ENTRIES_PER_MS`] entries add one more, because
/// a long CRL costs replicas and clients more. The total stays below a minute.
pub const CRL_INTERVAL_MS: u64 = 10_000;
pub const CRL_ENTRIES_PER_MS: u64 = 10;
/// Seconds after which a CRL is reissued without any revocation: a quarter of its validity.
pub const CRL_RENEWAL_S: u64 = 12 * 3600;
/// Before protocol version 13: a title's unexpired certificates, including revoked ones. Revoking frees quota, but not
/// without bound.
pub const MAX_CERTIFICATES_WITH_REVOKED: usize = 4 * MAX_CERTIFICATES_PER_TITLE;
/// The same from protocol version 13, including renewed ones: sixteen for each set of names, because some clients renew
/// twice a day. That is 1 MB of state with one name per certificate, and 12 MB with as many as fit.
pub const MAX_CERTIFICATES_WITH_RENEWED: usize = MAX_CERTIFICATES_OF_NAMES * MAX_CERTIFICATES_PER_TITLE;
/// A title with fewer unrevoked certificates may get one per hour, however many were revoked, so that a buyer does not
/// wait for weeks. That adds about a thousand certificates over the longest validity.
pub const FEW_CERTIFICATES: usize = 8;
pub const NEXT_OF_FEW_CERTIFICATES_MS: u64 = 3_600_000;
/// A title's unexpired certificates for one set of names, so that an account for one host cannot use up the title's
/// limit. From protocol version 16 this is only the minimum.
pub const MAX_CERTIFICATES_OF_NAMES: usize = 16;
/// Certificates that one set of names may have for each free, unreserved one in its title: three quarters of all at most.
pub const POOL_PER_FREE_CERTIFICATE: usize = 6;
/// One in this many of a title's certificates is reserved for sets of names below [`MAX_CERTIFICATES_OF_NAMES`].
pub const STORED_PER_RESERVED_CERTIFICATE: usize = 8;
/// Unexpired certificates, including renewed and revoked ones, for each certificate in a title's quota. With a default
/// quota they all fit in the CRL, so a seller cannot push a revoked certificate off it.
pub const STORED_PER_CERTIFICATE: usize = 4;
const _: () = assert!(STORED_PER_CERTIFICATE * (MANAGED_ZONE_CERTIFICATES as usize) < MAX_CRL_ENTRIES);
/// Unsigned certificates in the cluster, from protocol version 15 on: several whole fleets, and about 100 MB.
pub const MAX_QUEUED_CERTIFICATES: usize = 65_536;
/// Certificates of one title that replicas sign at a time.
pub const MAX_SIGNING_PER_TITLE: usize = MAX_UNPROVEN_CERTIFICATES_AT_ONCE / 2;
/// Certificates that a P-256 issuer signs at a time, in all and for one title. Its signatures are cheap but take two
/// commits, so throughput depends on having many in progress.
#[doc(hidden)]
pub const MAX_ECDSA_CERTIFICATES_AT_ONCE: usize = 256;
#[doc(hidden)]
pub const MAX_ECDSA_SIGNING_PER_TITLE: usize = MAX_ECDSA_CERTIFICATES_AT_ONCE / 2;
/// Unsigned certificates below which a title may use the reserved half of that queue.
pub const FEW_QUEUED_CERTIFICATES: usize = 64;
/// Current challenge authorizations that a title may have for each certificate in its quota.
pub const AUTHORIZATIONS_PER_CERTIFICATE: usize = 4;
/// Certificates in a title's quota for each key change or account deactivation that it may have in 30 days.
pub const CERTIFICATES_PER_KEY_CHANGE: usize = 2;
const _: () = assert!(MAX_CERTIFICATES_PER_TITLE * AUTHORIZATIONS_PER_CERTIFICATE == MAX_AUTHORIZATIONS_PER_TITLE);
const _: () = assert!(MAX_CERTIFICATES_PER_TITLE / CERTIFICATES_PER_KEY_CHANGE == MAX_KEY_CHANGES_PER_TITLE);

// --- Key generation in a running cluster ---

const _: () = assert!(32 * (MAX_SHARES_PER_REPLICA * MAX_REPLICAS / 2 + MAX_SHARING_ROWS) + 256 < KEY_STATEMENT_BYTES);
const _: () = assert!(KEY_STATEMENT_BYTES + 1024 + torrens_core::internal::COUNTERSIGNATURE_BYTES <= MAX_OPERATION);

// --- Titles and operations ---

/// The sets of names for which a title can have valid certificates, about one per server. Before protocol version 13 it
/// counts certificates, of which some clients have a dozen for the same names.
pub const MAX_CERTIFICATES_PER_TITLE: usize = 64;
/// Expired certificates that one commit deletes: less than a millisecond of work.
pub const MAX_CERTIFICATES_FORGOTTEN: usize = 256;
/// Names that one commit withdraws from all zones because their titles have expired. Each title counts as one more
/// name. That takes about 20 ms in an unoptimized build. The last title may exceed the limit by 512 names.
pub const MAX_NAMES_ENDED: usize = 128;
/// Titles waiting for a zone's next version, from which a commit ends only one more of its titles. That is half a
/// version's capacity, which leaves the rest for owners' changes.
pub const MAX_WAITING_WHILE_ENDING: usize = VERSION_SIGNATURES / 2;

// --- Hidden primaries ---

/// Parts of zone changes in one block. The rest of the block is for operations and shares.
pub const MAX_CHANGE_PARTS_PER_BLOCK: usize = 2;
/// Votes on zones' versions in one block.
pub const MAX_VOTES_PER_BLOCK: usize = 8;
/// How many of a replica's latest votes on one zone count. Replicas may transfer different versions if the primary
/// changes the zone faster than they vote.
pub const MAX_VOTES_PER_ZONE: usize = 4;
/// Deleted RRsets, and as many added ones, that the preview of a release lists.
pub const MAX_PREVIEWED_RRSETS: usize = 50;

// --- Replication ---

const _: () = assert!(MAX_TITLE_POOL_BYTES >= 12 * MAX_OPERATION);
/// Operations per block that a proposer checks against the state while it is close to being throttled: 3 ms of work.
pub const MAX_JUDGED_PER_BLOCK: usize = 64;
/// Small operations in the cache of verified signatures: about one second of traffic.
pub const MAX_ADMITTED_REMEMBERED: usize = 1024;
/// Milliseconds of consensus time in which a proposer regains one unit of its refusal quota. At four refusals a second,
/// a Byzantine proposer costs each replica 0.1% of a core, and about 25 MB for an hour of outcomes.
pub const VAIN_OPERATION_MS: u64 = 250;
/// The size of the refusal quota, in the same unit: one block full of refused operations.
pub const MAX_VAIN_MS: u64 = MAX_OPERATIONS_PER_BLOCK as u64 * VAIN_OPERATION_MS;
/// Up to protocol version 14: operations examined per block of a proposer that has exhausted its quota of refusals.
pub const MAX_DOUBTFUL_OPERATIONS: usize = 4;
/// In protocol version 14: how long an invalid ciphertext suspends its proposer's sealed operations.
pub const FALSE_ENVELOPE_MS: u64 = 60_000;
/// Commits after an operation's execution in which a duplicate does not count as wasted, because its proposer may not
/// have known of the first. That covers several proposals, [`REPROPOSE_ROUNDS`] apart.
pub const SAME_TIME_COMMITS: u64 = 256;
/// Pairs of an operation and a proposer that a replica remembers as credited: a few seconds of traffic.
pub const MAX_CREDITED: usize = 8 * MAX_OPERATIONS_PER_BLOCK;
/// Bytes of a stored certificate with its to-be-signed part.
pub const MAX_CERTIFICATE_ROW: usize = 16 * 1024;

// --- Serials after a recovery ---

/// Unstable: what a decision adds to each serial for every five minutes that may be lost: 54 versions a second.
#[doc(hidden)]
pub const SERIALS_PER_RECOVERY_INTERVAL: u64 = 1 << 14;
/// Unstable: the period to which the time of the restored state is rounded down, in recovery intervals: 57 days.
#[doc(hidden)]
pub const SERIAL_STEP_PERIOD: u64 = 1 << 14;
/// Unstable: recovery intervals that are added for wrong clocks: one day.
#[doc(hidden)]
pub const SERIAL_STEP_MARGIN: u64 = 288;
/// Unstable: the largest step, which backups reach after about a year. The rest of 2³¹ is for secondaries that lag.
#[doc(hidden)]
pub const MAX_SERIAL_STEP: u32 = (1 << 31) - (1 << 26);

// --- Pacing of expensive requests ---

/// The price of the stored records that a request may read without pacing, and the further price per KiB of the request.
pub(crate) const UNPACED_READS_US: (u64, u64) = (1000, 512);
/// The same for the rows that it writes and the names that it changes.
pub(crate) const UNPACED_EFFECTS_US: (u64, u64) = (2000, 4096);
/// Unstable: the work beyond those that a key may owe before a replica answers `busy`.
#[doc(hidden)]
pub const PACING_BURST_US: u64 = 128_000;
/// Unstable: the debt that each millisecond repays, divided among the keys that have any.
#[doc(hidden)]
pub const PACING_PER_MS_US: u64 = 125;
/// Expensive requests that a replica remembers having checked.
pub(crate) const MAX_PACED_DIGESTS: usize = 4096;
/// The most that a key can owe after a very large change or a replica's catch-up: a wait of 15 s for each open debt.
pub(crate) const MAX_PACING_DEBT_US: u64 = 2_000_000;
/// Milliseconds for which a paced change of keys that is ahead of its title gets `busy`, under protocol version 19. By the
/// time that a lagging replica refuses it, the others have let it wait for its turn and executed it.
pub(crate) const PREDECESSOR_WAIT_MS: u64 = 2 * STEP_INTERVAL_MS;

// --- Execution budget ---

/// Debt from which a proposer's operations are deferred, in microseconds at the prices of `cost`. It bounds a burst.
pub const BUDGET_LIMIT_US: u64 = 256_000;
/// The price of each certificate, name or consent that a revocation examines, from protocol version 18.
pub const CERTIFICATE_SCAN_US: u64 = 4;
/// Debt that a correct proposer plans for: about 350 updates in flight. The rest is a margin for low estimates.
pub const BUDGET_TARGET_US: u64 = 160_000;
const _: () = assert!(FORWARDED_BURST_US == BUDGET_TARGET_US);
/// Debt that proposers may have in common before it is cancelled for all.
pub const BUDGET_SLACK_US: u64 = 16_000;
/// Debt that each round repays: about a third of what an empty round costs a replica.
pub const BUDGET_PER_ROUND_US: u64 = 250;
/// Debt that a millisecond of consensus time repays if rounds are slow, divided among all proposers.
pub const BUDGET_PER_MS_US: u64 = 200;
/// Debt that each round repays for the only active proposer. It bounds how much slower the rounds are for a new client.
pub const BUDGET_ALONE_PER_ROUND_US: u64 = 16_000;
/// A proposer is active until both have passed since its last operation. They span a sequential client's pauses.
pub const BUDGET_ACTIVE_ROUNDS: u64 = 32;
pub const BUDGET_ACTIVE_MS: u64 = 500;
/// Rounds after a deferral in which the proposer may still have successors of that operation in flight.
pub const BUDGET_DEFERRAL_ROUNDS: u64 = 64;
/// Rounds that a zone version may wait for a sequential client's next change, which is ordered about three rounds late.
pub const ANTICIPATION_ROUNDS: u64 = 6;

// --- Outcomes ---

/// Hours in which executed requests expire, at 450 bytes each beyond the requests' digests. Consensus time can be set
/// back across this many. It is 85 days on a cluster that is never idle.
pub const RECOVERABLE_HOURS: usize = 2048;
/// Executed requests that a recovery can tell from new ones: 32 MiB, or almost five days at ten requests a second.
pub const MAX_RECORDED_REQUESTS: usize = 4_194_304;
/// Their digests in one row. Each commit with a request rewrites the last row, of up to 1 KiB.
pub const RECORDED_REQUESTS_PER_ROW: usize = 128;
/// Days between a stated jump and the upgrade to protocol version 15. ACME and SIG(0) later stop for as long.
pub const MAX_UNRECORDED_DAYS: u64 = 3;
/// The latest record changes whose outcomes are never pruned: about 8 MB of memory.
pub const CHANGE_OUTCOMES_KEPT: usize = 16_384;
/// Age before which no outcome is pruned: twice a client's default timeout.
pub const MIN_CHANGE_OUTCOME_MS: u64 = 60_000;
/// Time between two prunings under steady load.
pub const PRUNING_INTERVAL_MS: u64 = 1000;
/// Outcomes after which a commit stops pruning: a few milliseconds of work.
pub const MAX_OUTCOMES_PRUNED: usize = 1024;

// --- Signing ---

/// Signatures from which a zone's first version is signed in bulk. Fewer take about a second one by one.
pub const BULK_FROM: usize = 1024;
/// Signatures in one bulk task: 12 ms for each of two signers, and 4 ms for every replica. One share is at most 16 KiB.
pub const BULK_SIGNATURES: usize = 256;
/// Open bulk tasks of one zone: as many as the nonces of four replicas allow ([`MAX_UNUSED_NONCES`]).
pub const MAX_BULKS_AT_ONCE: usize = 32;
/// ECDSA signatures of one zone version that are requested at a time: a full batch of renewals beside owners' changes,
/// and about three seconds of each replica's CPU.
#[doc(hidden)]
pub const MAX_ECDSA_TASKS: usize = 1024;
/// Signatures for small changes in one version, and as many again for each second of the zone's version interval. That
/// serves about a hundred owners.
pub const VERSION_SIGNATURES: usize = 256;
/// From protocol version 17, a version has this many for each waiting title, if that gives more: one new host each.
pub const SIGNATURES_PER_WAITING_TITLE: usize = 2;
/// The upper bound on that number: half of [`MAX_UNUSED_NONCES`].
pub const MAX_VERSION_SIGNATURES: usize = 2048;
/// Signatures that a switch between NSEC and NSEC3 adds to a version, and as many again for each second of the zone's
/// version interval.
pub const SWITCH_SIGNATURES: usize = VERSION_SIGNATURES;
/// The same for a version that also changes records, whose owners wait for all its signatures.
pub const SWITCH_SIGNATURES_WHILE_BUSY: usize = 32;
/// Signatures from which a version's progress is reported: a few seconds for four replicas on two cores.
pub const LONG_SIGNING: usize = 4096;
/// The most signatures that a small change needs: those of a few RRsets and their NSEC records.
pub const SMALL_CHANGE: u32 = 8;
/// Before protocol version 15: a version's further signatures for the oldest changes of any size. With four replicas on
/// two cores they take 8 ms, which adds a quarter to a version.
pub const SIGNATURES_FOR_OLDEST: usize = 16;
/// The same from protocol version 15, shared with further changes of the titles in the version: 64 new hosts.
pub const BATCH_SIGNATURES: usize = 128;
/// Background bulks that a zone has open for each key while no small changes compete: about a thousand new hosts with
/// Ed25519.
pub const WINDOW_BULKS: usize = 8;
/// The same while small changes compete. One is signed while the other waits for its commit.
pub const NARROW_WINDOW_BULKS: usize = 2;
/// Consensus time between two such bulks of a zone. That zone then takes an estimated tenth of each replica's core.
pub const BULK_INTERVAL_MS: u64 = 200;
/// Rounds that count as that interval, because consensus time can stand still.
pub const BULK_INTERVAL_ROUNDS: u64 = 128;
/// Such intervals between the starts of two batches. This slows a queue of medium changes, each of which delays the
/// version that publishes it. A batch of an import takes longer anyway.
pub const BATCH_INTERVALS: u64 = 5;
/// Signatures in a background bulk of a zone that signs with ECDSA. A full window needs one full reserve of
/// presignatures.
pub const ECDSA_BULK_SIGNATURES: usize = 32;
/// Rounds after a version with small changes in which the window is narrow. They span a
/// sequential client's pauses.
pub const CONTENTION_ROUNDS: u64 = 24;
/// Before protocol version 17: background signatures in progress in each zone.
pub const SIGNATURES_AHEAD: usize = 8;
/// In versions 15 and 16, one background signature is in progress for this many in the title's backlog, if that
/// gives more.
pub const BACKLOG_PER_SIGNATURE_AHEAD: usize = 64;
/// The upper bound on that number: as much work as the batches in one version.
pub const MAX_SIGNATURES_AHEAD: usize = BATCH_SIGNATURES;
/// In protocol version 16, the RRsets from which a batch is signed in bulks, which cost half as much per signature.
pub const BULK_AHEAD_FROM: usize = 2 * BULK_SIGNATURES;
/// Such bulks in progress in each zone. One is signed while the other waits for its commit.
pub const MAX_BULKS_AHEAD: usize = 2;
/// Passes of background signing for one batch that its owner keeps changing. After the last, a version signs the rest
/// itself.
pub const MAX_PASSES_AHEAD: u32 = 4;
/// Signatures that a version makes for such a title after the last pass: about a second's work.
pub const MAX_FORCED_SIGNATURES: usize = 2048;
/// Before protocol version 15: a title's queued names above which those with nothing to publish or withdraw are
/// dropped. It is twice the most that can matter, counting old and new names. Later versions drop such names at once.
pub const MAX_NAMES_WAITING: usize = 4 * MAX_RRSETS_PER_TITLE;
/// Short-lived rows that are stored as one. A change to any of them rewrites all.
pub const ROWS_PER_PACK: usize = 32;
/// Bytes of the largest value in such a pack: a task with a typical RRset, but not one with a long CRL.
pub const MAX_PACKED_ROW: usize = 2048;

// --- Time-stamps ---

/// Unsigned time-stamp queries of one proposer. A Byzantine proposer can keep this many ahead of all others, which
/// takes a second or two to sign.
pub const MAX_TIME_STAMPS_PER_CARRIER: usize = 16;
/// Time-stamps that replicas sign at a time: half of the CA's signing slots, so that certificates always have some.
pub const MAX_TIME_STAMPS_AT_ONCE: usize = MAX_UNPROVEN_CERTIFICATES_AT_ONCE / 2;
/// The same for a P-256 TSA key.
#[doc(hidden)]
pub const MAX_ECDSA_TIME_STAMPS_AT_ONCE: usize = 64;
/// Milliseconds for which a signed token is kept. Its client is already waiting for it.
pub const TIME_STAMP_KEPT_MS: u64 = 60_000;
