//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_link::limits::*;
pub use torrens_registry::limits::*;

// --- Certificates and ACME ---

/// Bytes of a list: an entry has 53 with its reason.
pub const MAX_CRL: usize = MAX_CRL_ENTRIES * 56 + 4096;

// --- Client ---
//
// The client's timers allow for a round trip of 600 ms, as over a satellite. A request on a new connection takes three round
// trips, or 1.8 s. Each timer is one of these kinds:
//
// - Deadline: the request counts as failed afterwards. It must cover the round trips, with room for a lost packet.
// - Hedge: the client tries something else as well, and still accepts the late reply. It may be shorter than a round trip.
// - Grace: the client has a valid result and waits for a better one. It stays short, because a dead replica can use it up.
//   No diagnosis may depend on it.
// - Pause: it limits the rate of requests, whatever the distance.

/// Bytes of a reply that a client reads: one owner name with the most records possible, in presentation format.
pub const MAX_ANSWER: usize = 8 * 1024 * 1024;
/// Bytes of the file that describes a network: 64 replicas and as many zones as a plan has.
pub const MAX_CLUSTER_FILE: usize = 256 * 1024;
/// Milliseconds between requests for a configuration that a replica claims to have but does not prove. A pause.
pub const CONFIGURATION_RETRY_MS: u64 = 1_000;
/// Milliseconds after learning of an epoch in which a client waits for its members to present their new link keys.
/// A grace: callers repeat a request that fails afterwards.
pub const LINK_KEY_SWITCH_MS: u64 = 1_000;
/// Milliseconds for which a client reuses the roots and issuing CAs that it has fetched. A pause.
pub const AUTHORITIES_REUSE_MS: u64 = 5_000;
/// Milliseconds between an idle agent's checks for a new configuration. A pause.
pub const CONFIGURATION_POLL_MS: u64 = 600_000;
/// Bytes of an outcome or acknowledgement that a client reads: a few fields, with a message for the owner.
pub const MAX_OUTCOME_ANSWER: usize = 16 * 1024;
/// Milliseconds after which a DNS query is sent again, and through the proxy: a hedge. It is a deadline only for
/// `Probe` and the benchmarks, which poll replicas on the same machine.
pub const PROBE_TIMEOUT_MS: u64 = 500;
/// Times that a DNS query is sent over UDP.
pub const PROBE_TRIES: u32 = 4;
/// Milliseconds after which a DNS server counts as silent. A deadline: the last copy of a query has 1.5 s, and a retry
/// over TCP, which takes two round trips, has the whole time again.
pub(crate) const DNS_TIMEOUT_MS: u64 = 3_000;
/// Zones of which a look at the whole network verifies an answer of each replica: `torrens check` does it for any.
pub const MAX_ZONES_LOOKED_AT: usize = 8;
/// Milliseconds after which a check asks those again that are behind: a version reaches all replicas in far less.
/// A pause: it depends on the links between replicas, and not on the client's.
pub const CHECK_AGAIN_MS: u64 = 1_000;
/// Seconds that a heartbeat may be late, for signing it and for clocks that differ.
pub const HEARTBEAT_GRACE: u64 = 60;
/// Commits that a replica may be behind without anything wrong: some seconds of a busy network.
pub const BEHIND_COMMITS: u64 = 200;
/// Milliseconds by which a clock may differ from the others' before its operator is told.
pub const CLOCKS_DIFFER_MS: u64 = 60_000;
/// Bytes free on a disk below which its operator is told: hours of a busy network.
pub const DISK_NEARLY_FULL: u64 = 1 << 30;
/// Rounds for which a proven violation is recent, if the replica does not report which rounds are less than a day old.
pub const RECENT_ROUNDS: u64 = 10_000;
/// Milliseconds before signatures end at which operators are told: a day, after all renewals have failed.
pub const SIGNATURES_END_SOON_MS: u64 = 24 * 3600 * 1000;
/// Seconds that work may wait for a commit before `status` reports a stall. A commit normally takes milliseconds.
pub const ORDERING_STALL_S: u64 = 4;
/// Seconds that the signing backlog may fail to shrink before `status` reports a stall.
pub const SIGNING_STALL_S: u64 = 10;
/// Milliseconds after which a diagnosis counts a replica as unreachable. A deadline: twice what a new connection needs.
pub(crate) const DIAGNOSIS_TIMEOUT_MS: u64 = 4_000;
/// Milliseconds for each step of finding out why a replica does not answer. A deadline for one round trip.
pub const SURVEY_TIMEOUT_MS: u64 = 2_000;
/// Milliseconds without agreement after which `status` looks whether enough replicas are running to expect any.
/// A hedge: the status request continues meanwhile.
pub const STATUS_PATIENCE_MS: u64 = 3_000;
/// Characters shown of a replica's error message, which includes its remedy.
pub const MAX_MESSAGE_SHOWN: usize = 2_000;
/// Deadlines in the text of `torrens status`. Its JSON has all of them.
pub const DEADLINES_SHOWN: usize = 5;
/// Findings of one replica that a client considers: one for each zone, and a few more.
pub const MAX_HEALTH_FINDINGS: usize = 2_048;
/// Maximum number of attempts at a change that conflicts with concurrent changes to the same title.
pub const MAX_UPDATE_TRIES: usize = 64;
/// The longest pauses between those attempts.
pub(crate) const CONFLICT_BACKOFF: torrens_core::internal::Backoff =
    torrens_core::internal::Backoff::from_millis((50, 12_800));
/// After this many of those attempts, the agent stops merging updates. Under protocol version 17, an edit that removes
/// records also allows others to overtake it.
pub const MAX_STRICT_TRIES: usize = 8;
/// Certificates that one removal revokes, so that its request fits into an operation.
pub(crate) const MAX_REMOVED_CERTIFICATES: usize = MAX_OPERATION / 64;
/// Pages of a title's history in which a client looks for the authors of its records and grants.
pub(crate) const MAX_AUTHOR_PAGES: usize = 4;
/// Pages of a title's history in which a client looks for changes to an RRset. Beyond them, it assumes a change.
pub(crate) const MAX_TITLE_HISTORY_PAGES: usize = 40;
/// Pages of the proposal history in which a client looks for the addresses of former members.
pub const MAX_HISTORY_PAGES_SEARCHED: usize = 32;
/// Milliseconds for the TCP handshake with a replica. A deadline for one round trip and one lost SYN, which costs a second.
pub const CONNECT_TIMEOUT_MS: u64 = 2_000;
/// Milliseconds to reach a server through a proxy. A deadline for three round trips: TCP, CONNECT and TLS. If the proxy hangs,
/// the rest of [`REQUEST_TIMEOUT_MS`] must suffice to fetch a replica's new link key directly.
pub(crate) const PROXY_TIMEOUT_MS: u64 = 3_500;
/// Connections from a command on one title to each replica. Further requests wait for one of them.
pub(crate) const COMMAND_CONNECTIONS: usize = 3;
/// Those that the command opens with its first request: a submission needs one for the operation and one for the outcome.
pub(crate) const EARLY_CONNECTIONS: usize = 2;
/// Bytes of an operation that add a millisecond to the deadline for sending it. Replicas accept the largest one at this rate.
pub(crate) const UPLOAD_BYTES_PER_MS: u64 = 7;
/// Unreachable replicas whose connection errors are part of a "not confirmed" message.
pub const MAX_CONNECTION_ERRORS_SHOWN: usize = 4;
/// Milliseconds for a request that does not wait. A deadline for a new connection, through a proxy if necessary.
/// In a voted read, it starts again with each part of the response.
pub const REQUEST_TIMEOUT_MS: u64 = 5_000;
/// Milliseconds after which an operation that is not confirmed goes to all replicas, and a receipt is requested from
/// the next one. A hedge: replicas execute an operation only once.
pub const ESCALATE_AFTER_MS: u64 = 1_000;
/// Milliseconds after which the client warns of an unconfirmed sealed operation. A distant cluster needs about half.
pub(crate) const SEALED_WARNING_MS: u64 = 10_000;
/// Milliseconds of one long poll: short enough that a replica which forgets us is asked again. A pause: the request's
/// deadline is [`REQUEST_TIMEOUT_MS`] later.
pub const POLL_WAIT_MS: u64 = 5_000;
/// Milliseconds before the client's timeout at which the last long poll ends. A grace: if the reply takes longer, the client
/// reports what the earlier polls returned.
pub(crate) const POLL_MARGIN_MS: u64 = 500;
/// Milliseconds between two requests to the same replica for the same thing: first, and at most. A pause, which starts
/// when the previous request has ended.
pub const RETRY_MS: (u64, u64) = (25, 1_000);
/// Milliseconds that an owner waits for a confirmation, unless told otherwise. A deadline for each read or submission.
pub const CLIENT_TIMEOUT_MS: u64 = 30_000;
/// Milliseconds that a client waits for a signed head that covers what it has done: two intervals between heads,
/// as long as they are while there is much to do. A grace: without the head, the client saves no new proof.
pub const HEAD_PATIENCE_MS: u64 = 4 * HEAD_INTERVAL_MS;
/// Seconds for which a client leaves a replica alone that says so, at most. A pause.
pub const MAX_RETRY_AFTER_S: u64 = 60;
/// Milliseconds that a read waits for further replicas once enough have answered. A grace: reads that need a quorum do not
/// use it, and `torrens status` asks the missing replicas again.
pub const STRAGGLERS_MS: u64 = 500;
/// Milliseconds that `Client::commit` waits for a quorum once f + 1 replicas report an outcome. A read that follows needs
/// a quorum, and would repeat its request to a lagging replica only after [`RETRY_MS`]. A grace.
pub const COMMIT_QUORUM_MS: u64 = 20;
/// Milliseconds that outstanding requests may run on after a result, because cancelling one closes its TLS connection. A
/// deadline for a new connection, which delays no command.
pub(crate) const DISTANT_LINGER_MS: u64 = 2_500;
/// Results whose requests may run on for that long at a time. This bounds the connections to a replica that hangs.
pub(crate) const MAX_LINGERING: usize = 8;
/// Milliseconds that the requests of further results may run on in a long-running client. A grace.
pub const LINGER_MS: u64 = 100;
/// Bytes kept of what a replica lied with: 64 of them fit in a file that is read whole.
pub const MAX_EVIDENCE: usize = 3 * 1024;
/// Bytes of what an SSH agent answers: a signature, some hundred.
pub const MAX_AGENT_ANSWER: usize = 4096;
/// Milliseconds that somebody may take to confirm something in a browser: less than an operation is valid.
pub const PASSKEY_WAIT_MS: u64 = 300_000;

// --- Published keys ---

/// Bytes of an SSH public key. The largest RSA key has about half as many.
pub(crate) const MAX_SSH_KEY: usize = 4096;
/// Bits of an RSA modulus: the least that is considered secure, and the most that OpenSSH accepts.
pub(crate) const SSH_RSA_BITS: (usize, usize) = (2048, 16_384);

// --- CSV files of `registry assign` ---

/// Bytes of a file: about a million claim codes.
pub(crate) const MAX_SHEET_BYTES: u64 = 256 * 1024 * 1024;
/// Rows that are not blank: as many as a spreadsheet has.
pub(crate) const MAX_SHEET_ROWS: usize = 1_048_576;
/// Cells in a row: as many as a spreadsheet has.
pub(crate) const MAX_SHEET_COLUMNS: usize = 16_384;
/// Bytes of a title's cell: the longest name, with every byte escaped.
pub(crate) const MAX_SHEET_TITLE: usize = 1024;
/// Rows among which the header is searched, not counting comments.
pub(crate) const MAX_SHEET_HEADER_ROW: usize = 100;
/// Problems that are kept for the JSON output. Further ones are counted.
pub(crate) const MAX_SHEET_PROBLEMS: usize = 10_000;

// --- Alerts ---

/// Milliseconds that a finished command waits for its title's alerts. A deadline for several reads.
pub const ALERT_CHECK_MS: u64 = 10_000;
/// Titles that a watch reads at a time.
pub const WATCH_CONCURRENCY: usize = 8;
/// Operations on one title that one poll reports. Earlier ones are counted.
pub const MAX_WATCHED_OPERATIONS: u64 = 1_000;
/// Milliseconds after which a watch reports a lasting condition again.
pub const WATCH_REPEAT_MS: u64 = 86_400_000;
/// Seconds that the hook of a watch may run.
pub const WATCH_HOOK_TIMEOUT_S: u64 = 300;

// --- DNS ---

/// TSIG keys of a replica: one for each secondary.
pub const MAX_TSIG_KEYS: usize = 256;

// --- HTTP ---

/// Milliseconds before the end of a title's term from which on its owner is reminded: 30 days.
pub const REMIND_BEFORE_MS: u64 = 30 * 86_400_000;
/// Seconds between two requests on a connection, and to read a request's head, before it is closed. The client
/// drops an idle connection after half of that, which leaves room for any round trip.
pub const HTTP_HEAD_TIMEOUT_S: u64 = 10;
/// Bytes of a request's head.
pub const MAX_HTTP_HEAD: usize = 16 * 1024;
/// Misbehaviour of others listed in a replica's status.
pub const MAX_MISBEHAVIOUR_REPORTED: usize = 32;
/// Entries in one answer about a title's history. On the disk each has up to 72 KiB: all are read in a tenth of a
/// second.
pub const MAX_HISTORY_ENTRIES: u64 = 50;
/// Bytes of records in presentation format after which a page takes no further owner name: about 1,200 records.
pub const RECORD_PAGE_BYTES: usize = 64 * 1024;
/// Owner names in one request for a title's records.
pub const MAX_OWNERS_PER_READ: usize = 256;
/// Bytes of the path and query of that request, above which the client splits it. nginx accepts 8 KiB.
pub const MAX_OWNER_QUERY: usize = 6 * 1024;
/// Times that a client starts to read a title in several parts.
pub const MAX_LISTING_PASSES: usize = 3;
/// Titles in one page of a key's titles. Each delegation counts as another title.
pub const MAX_KEY_PAGE: usize = 200;
/// Bytes in the descriptions of pending requests that count as one title in that page.
pub(crate) const KEY_PAGE_TEXT_UNIT: usize = 1024;
/// Certificates in one page.
pub const MAX_CERTIFICATE_PAGE: usize = 500;
/// Certificates in the unpaged list. An entry has at most 250 bytes, so the list fits in [`MAX_ANSWER`].
pub const MAX_CERTIFICATE_LIST: usize = 32_768;
/// Of these, on one title in one answer.
pub const MAX_WAITING_REPORTED: usize = 8;
/// Names listed in one event of a history.
pub const MAX_EVENT_ITEMS: usize = 8;
/// Bytes of a receipt: a title's whole history, if it has no more than `MAX_RECEIPT_KEYS` pages.
pub const MAX_RECEIPT: usize = 8 * 1024 * 1024;
/// Owner names whose records one receipt proves. They are all in the request line.
pub const MAX_RECEIPT_NAMES: usize = 16;
/// Bytes of the proof of one place: 64 for each row in its bucket, of which there are some 60 in a state of a million
/// rows. Whoever looks for names or operations that fall into one bucket has to have 32,000 of them there before it has
/// no proofs.
pub const MAX_PROOF: usize = 2 * 1024 * 1024;

// --- Process ---

/// Bytes of a configuration or key file: room for a replica's shares of the keys of a thousand zones.
pub const MAX_CONFIG_FILE: u64 = 4 * 1024 * 1024;
/// Jobs of one replica that a client shows: as many zones as anybody signs at a time, and a few more.
pub const MAX_JOBS_SHOWN: usize = 16;
/// Characters shown of the version that a replica claims to be.
pub const MAX_VERSION_TEXT: usize = 24;
/// Bytes of the file of `title set --file`: the largest quota with one record per RRset.
pub const MAX_RECORD_FILE: u64 = 64 * 1024 * 1024;
/// Bytes of one request from the page of `torrens ui`.
pub const MAX_UI_REQUEST: usize = 16 * 1024 * 1024;
/// Open connections to `torrens ui`.
pub const MAX_UI_CONNECTIONS: usize = 128;
/// Unanswered reviews in `torrens ui`. The oldest is declined first.
pub const MAX_UI_REVIEWS: usize = 16;
/// Changes of one title that the undo journal keeps.
pub const MAX_JOURNAL_CHANGES: usize = 100;
/// Bytes of those changes. The newest one is kept whatever its size.
pub const MAX_JOURNAL_CHANGE_BYTES: usize = 32 * 1024 * 1024;
/// Journals of titles that were edited, and as many of titles that were only read. The least recently changed go first.
pub const MAX_JOURNALS: usize = 4096;
/// Bytes of each of those two groups of journals.
pub const MAX_JOURNAL_BYTES: u64 = 512 * 1024 * 1024;
/// Bytes of a key, CSR, certificate or cluster file.
pub const MAX_INPUT_FILE: u64 = 256 * 1024;
/// Bytes of a file with keys to publish or withdraw, such as a large site's `known_hosts`.
pub(crate) const MAX_KEY_LIST: u64 = 16 * 1024 * 1024;

/// Unportable RRsets that one report lists, which bounds the work of a request.
pub(crate) const MAX_UNPORTABLE_LISTED: usize = 100;
/// Bytes of a title's endorsements that a client reads. Keys beyond them are listed as unsigned.
pub(crate) const MAX_EVIDENCE_BYTES: usize = 64 * 1024 * 1024;
/// Stored bytes of a deed after which a client omits its older steps: about 3,000 with a post-quantum signer.
pub(crate) const MAX_DEED_BYTES: usize = 16 * 1024 * 1024;
/// Unstable: bytes of a file that `torrens verify` reads. A deed grows by a third in base64, and can end with a whole page.
#[doc(hidden)]
pub const MAX_PROOF_FILE: u64 = 2 * MAX_DEED_BYTES as u64;

/// Names among which `torrens check` looks for those that a secondary must deny with further records.
pub(crate) const DENIAL_CANDIDATES: usize = 50_000;
/// Denials that it requests from one secondary, and the time after which it requests no more.
pub(crate) const MAX_DENIAL_QUERIES: usize = 500;
pub(crate) const DENIAL_CHECK_MS: u64 = 5000;
