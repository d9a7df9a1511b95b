//! Limits of the HTTP API, the web page and RDAP.

use std::time::Duration;

use super::MAX_NAME;

/// Connections to the HTTP API at a time: each may hold a long poll, none costs more than some ten kilobytes.
pub const MAX_HTTP_CONNECTIONS: usize = 1024;
/// Of these, from one client address (an IPv6 client counts by its /64): a load generator of 64 workers fits in. What
/// is over takes the place of the client's own.
pub const MAX_HTTP_CONNECTIONS_PER_CLIENT: usize = 512;
/// Submissions a second from one network of clients, unless the configuration says otherwise: more than people do, and
/// a fiftieth of what a cluster orders.
pub const DEFAULT_SUBMISSION_RATE: u32 = 10;
/// Seconds' worth of submissions that may come at once.
pub const SUBMISSION_BURST_S: u64 = 10;
/// Open operations that submitting a sealed one costs as much as: some 6 ms of each replica against a fraction of one.
pub const COST_OF_SUBMITTED_ENVELOPE: u32 = 5;
/// Milliseconds before the end of a title's term from which on its owner is reminded: 30 days.
pub const REMIND_BEFORE_MS: u64 = 30 * 86_400_000;
/// TLS handshakes a second from one network, each for some 0.3 ms: a client makes two for an operation.
pub const HANDSHAKE_RATE: u32 = 50;
/// Bytes of answers about the state that count as one, beside the request itself.
pub const READ_UNIT: u64 = 1024;
/// Units a second for one network of clients, and [`SUBMISSION_BURST_S`] times as many at once: two thousand small titles,
/// or seven of 300 KB, which take 2 ms each to write. A registrar looks at all its names within seconds.
pub const READ_RATE: u32 = 2048;
/// Networks whose submissions are counted at a time: 4 MiB.
pub const MAX_RATED_NETWORKS: usize = 1 << 16;
/// Milliseconds that one request may wait for an outcome.
pub const MAX_HTTP_WAIT_MS: u64 = 30_000;
/// Milliseconds between two looks for an outcome below which a request that waits looks at each commit.
pub const HTTP_LOOK_PAUSE_MS: u64 = 4;
/// Seconds between two requests on a connection, and to read a request's head, before it is closed.
pub const HTTP_HEAD_TIMEOUT_S: u64 = 10;
/// Seconds in which a request's body must have come: 72 KiB in 10 s is slower than any modem.
pub const HTTP_BODY_TIMEOUT_S: u64 = 10;
/// Seconds that a client may leave an answer unread before it is cut off.
pub const HTTP_WRITE_TIMEOUT_S: u64 = 10;
/// Seconds for which a client may go on sending after its last answer: 1 MB, the longest body that nginx passes on.
pub const HTTP_END_TIMEOUT_S: u64 = 2;
/// Bytes of a request's head.
pub const MAX_HTTP_HEAD: usize = 16 * 1024;
/// Bytes of the name of a replica's operator, and of the address of its page.
pub const MAX_OPERATOR: usize = 64;
pub const MAX_PAGE_ADDRESS: usize = 256;
/// Bytes of a name as strangers write it, in UTF-8 or with each byte as `\\DDD`: what is longer takes long to convert.
pub const MAX_NAME_TEXT: usize = 4 * MAX_NAME;
/// Names that one search gives, and titles that it looks at: those of a zone beneath may lie between them.
pub const MAX_NAMES_FOUND: usize = 8;
pub const MAX_TITLES_SEARCHED: usize = 1000;
/// Operations and changes of replicas that the page shows.
pub const MAX_HAPPENINGS: usize = 24;
/// Operations at a time of which it is measured how long they take to a signed answer.
pub const MAX_OPERATIONS_FOLLOWED: usize = 16;
/// Seconds that the page's plots go back, with a sample each.
pub const PAGE_SAMPLES: usize = 300;
/// Questions to the registration data service (RDAP) a second from one network of clients: many more than people have.
pub const RDAP_RATE: u32 = 20;
/// Which of these a search for an owner counts as: it may look at each title.
pub const COST_OF_HOLDER_LOOKUP: u32 = 20;
/// Searches for an owner at a time.
pub const MAX_HOLDER_LOOKUPS: usize = 1;
/// Seconds that a page is told what is new on one connection: then its place is free, and it comes again.
pub const LIVE_STREAM_S: u64 = 300;
/// Misbehaviour of others listed in a replica's status.
pub const MAX_MISBEHAVIOUR_REPORTED: usize = 32;
/// Blocks that prove the misbehaviour of one replica in one round: twins, and one with a false share of the coin.
pub const MAX_PROOF_BLOCKS: usize = 3;
/// Entries in one answer about a title's history. On the disk each has up to 72 KiB: all are read in a tenth of a
/// second.
pub const MAX_HISTORY_ENTRIES: u64 = 50;
/// Histories read from the disk at a time: nobody's readers keep the machine busy.
pub const MAX_HISTORY_READS: usize = 1;
/// Requests of one network that wait for one of these, or for a search for an owner. A page takes a tenth of a second at
/// most: the last has its own before it gives up, after [`REQUEST_TIMEOUT_MS`](super::REQUEST_TIMEOUT_MS).
pub const MAX_READS_WAITING: usize = 16;
/// Operations taken in last that a replica can tell of while they are not ordered: a second of its greatest load, some
/// 200 KiB.
pub const MAX_TAKEN_IN: usize = 1024;
/// Of these, on one title in one answer.
pub const MAX_WAITING_REPORTED: usize = 8;
/// Names listed in one event of a history.
pub const MAX_EVENT_ITEMS: usize = 8;
/// Milliseconds that an ACME client waits for its certificate within one request: afterwards it asks again, by itself.
pub const ACME_WAIT_MS: u64 = 15_000;
/// Milliseconds that a replica waits for the record which is to meet a challenge, or for word that one was met, before
/// anything is ordered: the client may have been told by others that it is there.
pub const ACME_RECORD_WAIT_MS: u64 = 5000;
/// Seconds after which ACME clients ask again whether a certificate is to be renewed (RFC 9773 §4.3.2 has six hours):
/// one that is revoked is to be replaced soon.
pub const RENEWAL_CHECK_S: u64 = 2 * 3600;
/// Renewal information and lists of revoked certificates a second for one network of clients.
pub const ACME_READ_RATE: u32 = 20;
/// Signed requests by ACME a second of one network of clients of which no certificate comes. Checking a signature takes
/// longer than making one, so whoever sends junk gets refusals for most of it, which cost us less.
pub const ACME_RATE: u32 = 2;
/// Seconds' worth of them that may come at once: fifty certificates are under way then.
pub const ACME_BURST_S: u64 = 200;
/// How long a refusal of one too many is held back on an encrypted connection: as many as there can be get a hundred a
/// second, which takes a hundredth of a core. No client waits less for an answer.
pub const ACME_REFUSAL_DELAY: Duration = Duration::from_secs(10);
/// Requests that a certificate takes, beside one for each of its names, and how many more for a challenge: what is given
/// back for it.
pub const ACME_REQUESTS: u32 = 8;
pub const ACME_REQUESTS_PER_CHALLENGE: u32 = 3;
/// Bytes of one request, as these are counted: longer ones count as several.
pub const ACME_REQUEST: u32 = 4096;
/// Bytes of a receipt: a title's whole history, if it has no more than [`MAX_RECEIPT_KEYS`] pages.
pub const MAX_RECEIPT: usize = 8 * 1024 * 1024;
/// Bytes of the rows in one, which take a third more as text.
pub const MAX_RECEIPT_ROWS: usize = 5 * 1024 * 1024;
/// Places of the state that one receipt proves: 16,128 operations on a title. Each costs the core a copy of some
/// kilobytes.
pub const MAX_RECEIPT_KEYS: usize = 65;
/// Bytes of the proof of one place: 64 for each row in its bucket, of which there are some 60 in a state of a million
/// rows. Whoever looks for names or operations that fall into one bucket has to have 32,000 of them there before it has
/// no proofs.
pub const MAX_PROOF: usize = 2 * 1024 * 1024;
/// Submissions that the receipt of a history costs as much as: thousands of rows may be read for it.
pub const COST_OF_HISTORY_RECEIPT: u32 = 10;
/// Milliseconds between two looks whether what a receipt is asked for is under a signed head.
pub const RECEIPT_PAUSE_MS: u64 = 100;
