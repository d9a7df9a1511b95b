//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

use std::time::Duration;

pub use torrens_ceremony::limits::*;
pub use torrens_client::limits::*;
pub use torrens_dns::limits::*;
pub use torrens_runtime::limits::*;

// --- Proposals ---

/// The shortest interval at which a replica examines the proposals. An objection must precede the last approval.
pub(crate) const PROPOSAL_POLL: Duration = Duration::from_millis(100);

/// The shortest interval at which a replica compares `trust/ca.pem` with the roots, and the pause after a failed write.
pub(crate) const TRUST_BUNDLE_POLL: Duration = Duration::from_secs(1);
pub(crate) const TRUST_BUNDLE_RETRY: Duration = Duration::from_secs(600);

// --- Divergence ---

/// How often a replica asks its peers to compare histories.
pub(crate) const HISTORY_POLL: Duration = Duration::from_secs(1);
/// How long a query or answer may wait before it is dropped. It holds a slot of its link, which consensus needs too.
pub(crate) const HISTORY_MESSAGE_WAIT: Duration = Duration::from_secs(5);
const _: () = assert!(4 * HISTORY_DEFERRED <= INBOUND_MESSAGES && 4 * HISTORY_DEFERRED_BYTES <= INBOUND_BYTES);

// --- Certificates and ACME ---

/// Bytes of a request in JSON: all that in base64 once more.
pub const MAX_ACME_REQUEST: usize = MAX_FINALIZATION * 4 / 3 + 4096;
/// Nonces of one replica of which another remembers that they were used: those of some minutes, or of a moment under
/// attack, after which clients are asked to take new ones. 400 KB.
pub const MAX_USED_NONCES: usize = 16 * 1024;
/// Milliseconds for which a nonce counts, and by which the clocks of replicas may differ: an order takes less.
pub const ACME_NONCE_VALIDITY_MS: u64 = 3_600_000;
/// Failed or deactivated pending authorizations that a replica remembers, in up to 2 KB each.
pub const MAX_FAILED_CHALLENGES: usize = 4096;
/// Recent orders that a replica remembers for accounts' order lists: 1 MB, or 40 MB with the longest names.
pub const MAX_UNFINISHED_ORDERS: usize = 4096;
/// Finalized orders per page of that list, and unfinished ones on its first page.
pub const ORDERS_PER_PAGE: usize = 100;
/// ACME accounts that a replica keeps in memory: 5 MB, or 50 MB with the longest contacts.
pub const MAX_CACHED_ACME_ACCOUNTS: usize = 16 * 1024;
/// Authorized ACME accounts that a replica keeps on disk, in one small file each.
pub const MAX_STORED_ACME_ACCOUNTS: usize = 64 * 1024;
/// Contacts per account.
pub const MAX_ACME_CONTACTS: usize = 10;
/// Bytes per contact: `mailto:` and the longest email address.
pub const MAX_ACME_CONTACT: usize = 7 + 254;
/// After scanning all titles for authorized accounts, a replica rests this many times as long as the scan took.
pub const ACCOUNT_SCAN_REST: u32 = 9;
/// How long `finalize` waits for the signature before it answers `processing`.
pub const ACME_SIGNATURE_WAIT: Duration = Duration::from_secs(5);
/// How long a replica waits to catch up with the one that issued a request's nonce.
pub const ACME_CATCH_UP_WAIT: Duration = Duration::from_secs(2);
/// The pause before a replica resubmits an ACME request that found a queue full.
pub const ACME_RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Unsigned certificates of a title that add one second to the Retry-After of its `processing` orders.
pub const QUEUED_PER_RETRY_SECOND: usize = 200;
/// The highest such Retry-After, in seconds. Some clients wait only 30 s in total.
pub const MAX_ORDER_RETRY_AFTER_S: usize = 10;

// --- Key ceremony ---

/// Seconds that a member which has finished waits for the others to say so too: whoever does not has to be helped by
/// another run.
pub const FAREWELL: Duration = Duration::from_secs(15);
/// Bytes of the public part of a member's share of the root's key: the key with what shares of 64 members are checked
/// against, and a certificate that names 256 zones.
pub const MAX_ROOT_SHARE: usize = 128 * 1024;
/// Bytes of a file that the holders of a root's shares exchange. With four members, a file has a few kilobytes.
#[doc(hidden)]
pub const MAX_ROOT_FILE: usize = 4 * 1024 * 1024;
/// Seconds by which a request to a root may be ahead of the clock of an offline machine, which can be poorly set.
#[doc(hidden)]
pub const ROOT_CLOCK_SKEW_S: u64 = 24 * 3600;

/// Age of the oldest request that `torrens root show --check` accepts.
pub const MAX_ROOT_REQUEST_AGE_S: u64 = 30 * 24 * 3600;
/// Time for which links outlive the last message.
pub const LAST_WORDS: Duration = Duration::from_millis(300);
/// Time between two lines about who is waited for.
pub const CEREMONY_REPORT: Duration = Duration::from_secs(5);
/// Statements that one member passes on to another at a time, which lacks them. Each is at most
/// [`MAX_CEREMONY_MESSAGE`].
pub const PASSED_ON: usize = 16;
/// Seconds by which the clocks of members may differ: agreed time follows the slower ones, and signatures begin an hour
/// before it.
pub const CEREMONY_CLOCK_SKEW: u64 = 60;
/// Bytes of a plan: the text of a zone of a million delegations.
pub const MAX_PLAN: u64 = 256 * 1024 * 1024;
/// Bytes of an invitee's request, which holds a card.
pub(crate) const MAX_INVITATION_REQUEST: usize = 4096;
/// Bytes of the inviter's response, which may hold a plan.
pub(crate) const MAX_INVITATION_RESPONSE: usize = MAX_PLAN as usize + 64;
/// Connections that the inviter serves at once. Each invitee needs one.
pub(crate) const MAX_INVITATION_CONNECTIONS: usize = 256;
/// The same for one client address. A further connection replaces that client's oldest.
pub(crate) const MAX_INVITATION_CONNECTIONS_PER_CLIENT: usize = 64;
/// Time to connect to the inviter, for the TLS handshake, and to send the request, each.
pub(crate) const INVITATION_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for each chunk of the inviter's response. The whole has no deadline, because a large plan can take an hour on a
/// lossy path.
pub(crate) const INVITATION_CHUNK_TIMEOUT: Duration = Duration::from_secs(120);
/// Bytes of such a chunk. A peer that is slower than about 4 kbit/s is disconnected.
pub(crate) const INVITATION_CHUNK: usize = 64 * 1024;
/// Bytes of an auditor's evidence, or of a state that it downloads for that. Both are read into memory.
pub const MAX_STATE_FILE: u64 = 8 * 1024 * 1024 * 1024;
/// Seconds for which an old DNSSEC key's signature over its successor can be valid.
pub const MAX_INTRODUCTION_S: u32 = 365 * 86_400;
/// Seconds by which that signature is backdated, for validators whose clocks are behind.
pub const INTRODUCTION_BACKDATING_S: u32 = 3600;

// --- Cryptography ---

/// Argon2id as RFC 9106 §4 recommends where memory is short: KiB, passes, and lanes. A guess costs a tenth of a second.
pub const PASSPHRASE_MEMORY_KIB: u32 = 64 * 1024;
pub const PASSPHRASE_PASSES: u32 = 3;
pub const PASSPHRASE_LANES: u32 = 4;

// --- DNS ---

/// Secondaries that are told of new versions: a task and a socket each.
pub const MAX_NOTIFIED: usize = 64;
/// Zones that a secondary is told of at a time.
pub const NOTIFY_BATCH: usize = 64;
/// Time that a secondary has to reply to the first NOTIFY; the distance doubles with each that is not replied to.
pub const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);
/// Times that a secondary is told of one version, over a minute in all; the next version begins anew.
pub const NOTIFY_TRIES: u32 = 6;
/// Milliseconds between two moments at which secondaries are told of versions: faster ones are told of together. NSD
/// loads what it was given once a second, and takes what comes meanwhile for a failure after which it asks for the
/// whole zone.
pub const NOTIFY_DISTANCE_MS: u64 = 2000;
/// Responses a second to one network of clients and question, unless the configuration says otherwise: what NSD has.
pub const DEFAULT_RATE_LIMIT: u32 = 200;
/// Descriptors that a replica takes beside those of clients: the database's files, links, and what listens.
pub const DESCRIPTORS_BESIDE: usize = 1024;
/// Stream connections that wait to be accepted: as many as may be served.
pub const DNS_BACKLOG: u32 = 1024;
/// Updates of one network of clients that wait to be looked at.
pub const MAX_UPDATES_PER_NETWORK: usize = 4;
/// Networks whose updates wait after which none that comes over UDP is taken: 16 MiB if all are of the greatest length.
pub const MAX_UPDATING_NETWORKS: usize = 1024;
/// Updates that are submitted and not answered, at a time.
pub const MAX_UPDATES_UNDER_WAY: usize = 1024;
/// What looks at updates rests so many times as long as it works: it has a tenth of one core, and verifies over a
/// thousand signatures a second.
pub const UPDATE_REST: u32 = 9;

// --- HTTP ---

/// Connections to the HTTP API at a time: each may hold a long poll, none costs more than some ten kilobytes.
pub const MAX_HTTP_CONNECTIONS: usize = 1024;
/// Of these, from one client address (an IPv6 client counts by its /64): a load generator of 64 workers fits in. What
/// is over takes the place of the client's own.
pub const MAX_HTTP_CONNECTIONS_PER_CLIENT: usize = 512;
/// Submissions a second from one network of clients, unless the configuration says otherwise: more than people do, and
/// a fiftieth of what a cluster orders.
pub const DEFAULT_SUBMISSION_RATE: u32 = 10;
/// How many times the submission rate a client prefix may use for operations that owners or delegates signed.
pub const OWNER_RATE_FACTOR: u32 = 50;
/// Bytes of such an operation that count as one more operation.
pub const OWNER_OPERATION_UNIT: usize = 4096;
/// Seconds in `Retry-After` when a zone's growth quota is used up.
pub const GROWTH_RETRY_AFTER_S: u64 = 60;
/// Seconds' worth of submissions that may come at once.
pub const SUBMISSION_BURST_S: u64 = 10;
/// Open operations that submitting a sealed one costs as much as: some 6 ms of each replica against a fraction of one.
pub const COST_OF_SUBMITTED_ENVELOPE: u32 = 5;
/// TLS handshakes per second from one network. A client makes two for an operation.
pub const HANDSHAKE_RATE: u32 = 50;
/// Bytes of answers about the state that count as one, beside the request itself.
pub const READ_UNIT: u64 = 1024;
/// Units a second for one network of clients, and [`SUBMISSION_BURST_S`] times as many at once: two thousand small titles,
/// or seven of 300 KB, which take 2 ms each to write. A registrar looks at all its names within seconds.
pub const READ_RATE: u32 = 2048;
/// Certificates that cost one read unit when the replica collects them and then refuses the list as too long.
pub const CERTIFICATES_PER_READ_UNIT: u64 = 8;
/// Networks whose submissions are counted at a time: 4 MiB.
pub const MAX_RATED_NETWORKS: usize = 1 << 16;
/// Milliseconds that one request may wait for an outcome.
pub const MAX_HTTP_WAIT_MS: u64 = 30_000;
/// Milliseconds between two looks for an outcome below which a request that waits looks at each commit.
pub const HTTP_LOOK_PAUSE_MS: u64 = 4;
/// Waiting requests whose outcomes are looked up per millisecond, at most. That takes a few percent of a core.
pub(crate) const WAITERS_PER_MS: usize = 128;
/// Seconds in which a request's body must arrive. The largest, of 72 KiB, needs 60 kbit/s.
pub const HTTP_BODY_TIMEOUT_S: u64 = 10;
/// Seconds that a client may leave an answer unread before it is cut off.
pub const HTTP_WRITE_TIMEOUT_S: u64 = 10;
/// Seconds for which a client may go on sending after its last answer: 1 MB, the longest body that nginx passes on.
pub const HTTP_END_TIMEOUT_S: u64 = 2;
/// Bytes of the name of a replica's operator, and of the address of its page.
pub const MAX_OPERATOR: usize = 64;
pub const MAX_PAGE_ADDRESS: usize = 256;
/// Operations at a time of which it is measured how long they take to a signed answer.
pub const MAX_OPERATIONS_FOLLOWED: usize = 16;
/// Seconds that the page's plots go back, with a sample each.
pub const PAGE_SAMPLES: usize = 300;
/// Records or certificates in one page of a lookup.
pub const LOOKUP_PAGE_ITEMS: usize = 25;
/// Bytes of records or certificates that one lookup request searches.
pub const LOOKUP_SCAN_BYTES: usize = 128 * 1024;
/// Bytes in the filter of a lookup.
pub const MAX_LOOKUP_FILTER: usize = 255;
/// Commits by which a replica may lag and still count toward the fault margin.
pub const MAX_HEALTHY_LAG: u64 = 20;
/// Sets of replicas that the search for the fault margin visits.
pub const MAX_MARGIN_STEPS: usize = 100_000;
/// Questions to the registration data service (RDAP) a second from one network of clients: many more than people have.
pub const RDAP_RATE: u32 = 20;
/// Which of these a search for an owner counts as: it may look at each title that names the key.
pub const COST_OF_HOLDER_LOOKUP: u32 = 20;
/// Searches for an owner at a time.
pub const MAX_HOLDER_LOOKUPS: usize = 1;
/// Seconds that a page is told what is new on one connection: then its place is free, and it comes again.
pub const LIVE_STREAM_S: u64 = 300;
/// Blocks that prove the misbehaviour of one replica in one round: twins, and one with a false share of the coin.
pub const MAX_PROOF_BLOCKS: usize = 3;
/// History entries read with one permit in the search for a title's latest change of owners.
pub(crate) const TENURE_SEARCH_STEP: u64 = 256;
/// Titles for which the result of that search is kept, at about 400 bytes each.
pub(crate) const MAX_CACHED_TENURES: usize = 16_384;
/// Histories read from the disk at a time: nobody's readers keep the machine busy.
pub const MAX_HISTORY_READS: usize = 1;
/// Requests of one network that wait for one of these, or for a search for an owner. A page takes a tenth of a second at
/// most: the last has its own before it gives up, after [`REQUEST_TIMEOUT_MS`].
pub const MAX_READS_WAITING: usize = 16;
/// Operations taken in last that a replica can tell of while they are not ordered: a second of its greatest load, some
/// 200 KiB.
pub const MAX_TAKEN_IN: usize = 1024;
/// Milliseconds that an ACME request waits for admission and execution. With the other waits, a response takes less
/// than the 15 s after which lego gives up.
pub const ACME_WAIT_MS: u64 = 9_000;
/// Milliseconds that a replica waits for the record which is to meet a challenge, or for word that one was met, before
/// anything is ordered: the client may have been told by others that it is there.
pub const ACME_RECORD_WAIT_MS: u64 = 5000;
/// Seconds after which ACME clients ask again whether a certificate is to be renewed (RFC 9773 §4.3.2 has six hours):
/// one that is revoked is to be replaced soon.
pub const RENEWAL_CHECK_S: u64 = 2 * 3600;
/// CRL downloads per second for one client prefix.
pub const ACME_READ_RATE: u32 = 20;
/// ACME requests per second for one client prefix, by authorized accounts: more than a cluster can issue for.
pub const ACME_RATE: u32 = 1000;
/// What any other signed request counts as. Fifty per second take about 1% of a core.
pub const COST_OF_UNAUTHORIZED_ACME: u32 = 20;
/// The burst, as time at the full rate: enough for a thousand new accounts to complete their first challenge at once.
pub const ACME_BURST_S: u64 = 100;
/// Bytes of one request, as these are counted: longer ones count as several.
pub const ACME_REQUEST: u32 = 4096;
/// Bytes of the rows in one, which take a third more as text.
pub const MAX_RECEIPT_ROWS: usize = 5 * 1024 * 1024;
/// Places of the state that one receipt proves: 16,128 operations on a title. Each costs the core a copy of some
/// kilobytes.
pub const MAX_RECEIPT_KEYS: usize = 65;
/// Submissions that the receipt of a history costs as much as: thousands of rows may be read for it.
pub const COST_OF_HISTORY_RECEIPT: u32 = 10;
/// Milliseconds between two looks whether what a receipt is asked for is under a signed head.
pub const RECEIPT_PAUSE_MS: u64 = 100;

// --- The replica's TLS certificates ---

/// Entries in `tls_names`. A replica typically has two: its own name and a shared one.
pub const MAX_TLS_NAMES: usize = 16;
/// How often the replica compares its certificates with the replicated state, which is in memory.
pub const TLS_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Delay before the first retry of an order. It doubles with each attempt.
pub const TLS_FIRST_RETRY: Duration = Duration::from_secs(2);
/// Longest delay between attempts. The last third of a seven-day certificate allows over 300 of them.
pub const TLS_LAST_RETRY: Duration = Duration::from_secs(600);
/// Time after which an order without a result is reported as a problem.
pub const TLS_SLOW_ORDER: Duration = Duration::from_secs(60);
/// Lifetime of a testbed's certificates for localhost. Apple's TLS clients reject longer ones.
pub const LOCALHOST_CERTIFICATE_DAYS: u64 = 825;

// --- Process ---

/// Threads that answer DNS over UDP: more than any machine we run on has cores.
pub const MAX_DNS_WORKERS: usize = 64;
/// Lines that a kind of message may have in the log at once: what happens at a start, or to all peers, fits in.
pub const LOG_BURST: u32 = 64;
/// Seconds after which such a kind may have one more line: 8,640 a day, a megabyte.
pub const LOG_LINE_SECONDS: u64 = 10;
/// Secrets of DNS cookies that are good at a time: the one in use, and that before or after it.
pub const MAX_COOKIE_SECRETS: usize = 4;
/// How often the testbed looks after its replicas.
pub const TESTBED_POLL: Duration = Duration::from_millis(100);
/// Time that tasks have to end when the process is told to stop.
pub const STOP_WITHIN: Duration = Duration::from_secs(2);
/// Time between two lines in the log about work that takes long.
pub const JOB_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Time between two looks whether the service manager is to hear another status: people read it, and each goes through
/// the system's first process.
pub const SERVICE_STATUS_INTERVAL: Duration = Duration::from_secs(5);
/// Time that a message to the service manager may wait for room, which there is at once unless that hangs.
pub const SERVICE_MANAGER_TIMEOUT: Duration = Duration::from_secs(1);
/// Port of replica 0's DNS in a testbed that a benchmark starts: beside the demonstration's.
pub const BENCH_PORT_BASE: u16 = 8300;
/// Seconds of load before anything is measured: connections are open and caches are warm.
pub const BENCH_WARM_UP_S: u64 = 2;
/// Registrations under way at a time before the load.
pub const BENCH_REGISTER_WORKERS: usize = 32;

// --- Peer links ---

/// How often a replica without any link asks the members' APIs for a newer configuration.
pub const UNLINKED_POLL: Duration = Duration::from_secs(10);
/// How often a newcomer asks the members whether its card has been approved.
pub const JOIN_POLL: Duration = Duration::from_millis(500);
/// How long it waits for each reply.
pub const JOIN_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How often it prints what it is waiting for.
pub const JOIN_REPORT: Duration = Duration::from_secs(30);
/// Seconds by which the time in a member's signed `GET /v1/peers` may differ from the replica's.
pub const PEER_HINTS_WINDOW_S: u64 = 3600;
/// Bytes of a reply to `GET /v1/peers`.
pub const MAX_PEER_HINTS: usize = 64 * 1024;
/// Bytes in a page of the genesis or of the inherited state.
pub const ORIGIN_PAGE: usize = 1024 * 1024;
/// How long fetching one such page may take.
pub const ORIGIN_PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Milliseconds after which a silent peer is reported as unreachable: one ping interval, and a margin for a busy machine.
/// Consensus does not depend on it.
pub const SILENT_AFTER_MS: u64 = 4_000;
/// Seconds of warning before a predecessor's introduction ends: time for a registrar to change the DS record.
pub const INTRODUCTION_LEAD_S: u64 = 14 * 86_400;
/// Seconds that a zone may wait for its parent before that is reported, as in the alert rules.
pub const PARENT_PATIENCE_S: u64 = 3 * 86_400;

// --- Hidden primaries ---

/// Primaries that a replica asks: one for each zone, and more zones than one cluster signs.
pub const MAX_PRIMARIES: usize = 64;
/// The default time in seconds between two checks of a zone's DS records at its parent.
pub const PARENT_CHECK_INTERVAL_S: u32 = 300;
/// Addresses of one parent's servers. The root zone has 26.
pub const MAX_PARENT_SERVERS: usize = 64;
/// How long one DS query may take, including the connection.
pub const PARENT_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a replica compares its latest observation of a parent with the replicated state.
pub const PARENT_RETRY: Duration = Duration::from_secs(1);
/// Seconds between two looks at a primary's serial, at least and at most, whatever its SOA record says.
pub const PRIMARY_REFRESH: std::ops::RangeInclusive<u32> = 1..=86_400;
/// Seconds until a primary that did not answer is asked again.
pub const PRIMARY_RETRY: u32 = 30;
/// How long a connection to a primary, or its next message, may take.
pub const PRIMARY_TIMEOUT: Duration = Duration::from_secs(30);
/// Default and longest time limit of a check command, in seconds.
pub const CHECK_TIMEOUT_S: u64 = 60;
pub const MAX_CHECK_TIMEOUT_S: u64 = 3600;
/// Time after which a report about a check command is submitted again if the state does not show it.
pub const CHECK_REPORT_RETRY: Duration = Duration::from_secs(10);

// --- Replication ---

/// Envelopes checked on admission at a time, each for 5 ms of one core: whoever sends junk leaves the others to the
/// order.
pub const MAX_ENVELOPE_CHECKS: usize = 1;
/// Envelopes lately taken in whose digests are remembered: one that is sent again is not checked again.
pub const MAX_ENVELOPES_REMEMBERED: usize = 1024;

// --- Storage and state sync ---

// --- Auditing ---

/// Bytes of a response on the log's routes: a page, or a part of a checkpoint.
pub const MAX_LOG_PAGE: usize = 3 * MAX_BLOCK_MESSAGE + 2 * SYNC_CHUNK;
/// Signed roots whose attestations an auditor keeps until it has reproduced them, at up to 50 KB each.
pub(crate) const AUDIT_ATTESTED_ROOTS: usize = 256;
/// Bytes of a request for named blocks.
pub const MAX_LOG_REQUEST: usize = 64 * MAX_FETCH;
/// MiB of blocks that a replica keeps for auditors by default. Over eight days, that is 175 KiB for each of 3,000 daily
/// certificates.
pub const DEFAULT_LOG_MIB: u32 = 4096;
/// Names, and certificates, that an auditor samples in one pass.
pub const MAX_AUDIT_SAMPLE: u16 = 10_000;
/// The pause between an auditor's requests to one replica, once it has reached the end of the log.
pub const AUDIT_POLL: Duration = Duration::from_millis(500);
/// Rounds that it asks for again, because their blocks may have been late.
pub const AUDIT_OVERLAP_ROUNDS: u64 = 3;
/// Its concurrent requests to one replica for named blocks and state.
pub const AUDIT_REQUESTS: usize = 4;
/// How long it waits for one response. A replica may first have to index a checkpoint.
pub const AUDIT_REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
pub const AUDIT_QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it waits for blocks that a quorum says it has pruned.
pub const AUDIT_PRUNED_PATIENCE: Duration = Duration::from_secs(2);
/// How long it follows the log to explain an answer, before and after it asks for a timestamp.
pub const AUDIT_GRACE: Duration = Duration::from_secs(2);
/// State roots that it remembers: over half an hour's under load.
pub const AUDIT_ROOTS: usize = 4096;
/// Findings of one kind that it reports in one pass. Evidence can contain the whole state.
pub const AUDIT_FINDINGS: usize = 16;

// --- Time-stamps ---

/// Queries of one network of clients that wait at a replica while it has [`MAX_TIME_STAMPS_AT_ONCE`] under way: with
/// those, as many as a network may send at once. If more were under way, they would wait where nobody has turns.
pub const MAX_TIME_STAMPS_WAITING: usize = 16;
/// Certificates that one page of `/v1/roots/{number}` searches.
pub(crate) const ROOT_USAGE_PER_PAGE: usize = 50;
/// Milliseconds that a client waits for its time-stamp: later, it is not signed any more.
pub const TIME_STAMP_WAIT_MS: u64 = 20_000;
/// Submissions that a time-stamp costs as much as: a threshold RSA signature takes replicas some milliseconds each.
pub const COST_OF_TIME_STAMP: u32 = 5;

// --- Disk space and backups ---

/// How often the free space is sampled for the forecast.
pub const DISK_SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
/// Samples in the periods that the forecast compares: an hour, six hours and a day.
pub const DISK_TREND_PERIODS: [usize; 3] = [60, 360, 1440];
/// Seconds before a disk is forecast to be full at which its operator is warned.
pub const DISK_WARNING_LEAD_S: u64 = 7 * 86_400;
/// How often the log repeats a warning about disk space.
pub const DISK_WARNING_INTERVAL: Duration = Duration::from_secs(3600);
/// The age at which a backup is renewed. It is under a day, so that a timer's delays do not add up to a missed day.
pub const BACKUP_INTERVAL: Duration = Duration::from_secs(23 * 3600);
/// The age at which the newest backup is stale, and how long a replica may run without any.
pub const BACKUP_STALE_AFTER: Duration = Duration::from_secs(48 * 3600);
/// How long an automatic backup may take to follow a new epoch or key before the replica reports a problem.
pub(crate) const BACKUP_GRACE: Duration = Duration::from_secs(30 * 60);
/// How long the storage of scheduled backups may take to answer before the newest backup counts as missing.
pub(crate) const BACKUP_STORAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// How often at most a replica compares its shares with those of its newest backup.
pub const BACKUP_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a replica checks whether to request a backup.
pub(crate) const BACKUP_REQUEST_INTERVAL: Duration = Duration::from_secs(5);
/// The age of the key shares at which `torrens status` suggests a refresh.
pub const SHARE_REFRESH_AGE: Duration = Duration::from_secs(365 * 86_400);
/// How long a result of `torrens operator check` counts.
pub const OPERATOR_CHECK_VALIDITY: Duration = Duration::from_secs(180 * 86_400);
/// Bytes of the encoded results of an offline check.
pub const MAX_OPERATOR_PROOF: usize = 64 * 1024;
/// How long `torrens operator recover` waits for the replica to become ready.
pub const RECOVERY_PATIENCE: Duration = Duration::from_secs(120);
/// Bytes of a backup's manifest, which has about 100 for each key.
pub const MAX_BACKUP_MANIFEST: u64 = 16 * 1024 * 1024;

/// The read units that a client pays for submitting a recovery decision, whose signatures the core thread verifies.
pub const DECISION_READ_UNITS: u64 = 100;
/// How long `torrens operator recover` waits for replicas whose states differ and no longer change.
pub const CONVERGENCE_PATIENCE: Duration = Duration::from_secs(15);
/// The titles that it names among those that a forced recovery has set back.
pub const MAX_DISCARDED_TITLES: usize = 50;

/// Serial numbers in the list of a title's revocations that do not fit into their CRL.
pub(crate) const MAX_UNLISTED_SHOWN: usize = 4096;

/// Stored bytes after which a reply with typed entries, deeds or endorsements ends: about 600 ordinary entries.
pub(crate) const MAX_EVENT_PAGE_BYTES: usize = 64 * 1024;

/// How long a replica that stops waits for the threads of its DNS transports.
pub(crate) const DNS_WORKERS_STOP_TIMEOUT: Duration = Duration::from_millis(250);
