//! Limits of the replica process: files, threads, logs and benchmarks.

use std::time::Duration;

// --- configuration and log ---

/// Bytes of a configuration or key file: room for a replica's shares of the keys of a thousand zones.
pub const MAX_CONFIG_FILE: u64 = 4 * 1024 * 1024;
/// Threads that answer DNS over UDP: more than any machine we run on has cores.
pub const MAX_DNS_WORKERS: usize = 64;
/// Lines that a kind of message may have in the log at once: what happens at a start, or to all peers, fits in.
pub const LOG_BURST: u32 = 64;
/// Seconds after which such a kind may have one more line: 8,640 a day, a megabyte.
pub const LOG_LINE_SECONDS: u64 = 10;
/// Secrets of DNS cookies that are good at a time: the one in use, and that before or after it.
pub const MAX_COOKIE_SECRETS: usize = 4;

// --- threads and times ---

/// How often the testbed looks after its replicas.
pub const TESTBED_POLL: Duration = Duration::from_millis(100);
/// Inputs that wait for the core: peers' budgets and owners' operations.
pub const CORE_INPUTS: usize = 4096;
/// Inputs that the core takes before it looks whether a round is due: blocks of several rounds at once.
pub const CORE_BATCH: usize = 256;
/// Time for which writes that need no sync are gathered, at least: each is a system call. The next own block takes them
/// along; a process that is killed reads the same from its peers again.
pub const FLUSH_INTERVAL: Duration = Duration::from_millis(10);
/// Bytes of blocks with payloads that wait to be ordered, above which rounds keep a distance: what is under way at some
/// 8,000 operations of 300 bytes a second.
pub const PACED_ABOVE: usize = 32 * 1024;
/// That distance. Without it four replicas on one machine of two cores make 500 rounds a second under load, each for
/// 0.5 ms of every replica; p50 to commit is 5 rounds, thus below 15 ms still.
pub const ROUND_DISTANCE: Duration = Duration::from_micros(2500);
/// The distance while nothing is awaited but that shares of certificates are computed. Their deadlines count rounds.
pub const SHARE_ROUND_DISTANCE: Duration = Duration::from_millis(20);
/// The distance for each certificate that waits while there are other things to do: a part of what its shares take.
pub const DISTANCE_PER_CERTIFICATE: Duration = Duration::from_millis(1);
/// Certificates that it is counted for, at most: whoever asks for many holds up the updates of others by no more.
pub const MAX_CERTIFICATES_PACED: usize = 8;
/// Time after which the core asks again for what is missing: links lose messages only when they break.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Time between two looks whether anybody still reads a store that another has taken the place of.
pub const RETIRE_POLL: Duration = Duration::from_millis(50);
/// Requests for state of one peer that wait for the thread that answers them. A replica that copies has one under way
/// with each peer; a second may follow when the first was given up.
pub const STATE_REQUESTS_PER_PEER: usize = 2;
/// Copies of the state that are open for others at a time: the newest, and the one before for who began with it.
pub const STATE_COPIES_OPEN: usize = 2;
/// Time that the threads which answer peers rest after an answer, at most: as long as it took, or this.
pub const MAX_REST: Duration = Duration::from_secs(1);
/// Requests for old blocks of one peer that wait for the thread that reads them: one for what is missing and one for
/// the rest, and some more when many blocks come at once.
pub const BLOCK_REQUESTS_PER_PEER: usize = 8;
/// Time without a request after which the copy of a state that others took is closed.
pub const STATE_IDLE: Duration = Duration::from_secs(30);
/// Time that one copy is held for those who take it, at most: its files take room.
pub const STATE_HELD: Duration = Duration::from_secs(1800);
/// Time between two steps of the scrubber, of [`ROWS_AT_A_TIME`](super::ROWS_AT_A_TIME) rows each: a million rows are
/// read in an hour, by 0.1 % of a core.
pub const SCRUB_PAUSE: Duration = Duration::from_secs(15);
/// Ticks of the core between two looks at what the blocks take on the disk.
pub const BLOCK_BYTES_TICKS: u64 = 240;
/// Time that tasks have to end when the process is told to stop.
pub const STOP_WITHIN: Duration = Duration::from_secs(2);
/// Time between two lines in the log about work that takes long.
pub const JOB_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Time between two looks whether the service manager is to hear another status: people read it, and each goes through
/// the system's first process.
pub const SERVICE_STATUS_INTERVAL: Duration = Duration::from_secs(5);
/// Time that a message to the service manager may wait for room, which there is at once unless that hangs.
pub const SERVICE_MANAGER_TIMEOUT: Duration = Duration::from_secs(1);
/// Jobs of one replica that a client shows: as many zones as anybody signs at a time, and a few more.
pub const MAX_JOBS_SHOWN: usize = 16;
/// Characters shown of the version that a replica claims to be.
pub const MAX_VERSION_TEXT: usize = 24;
/// Bytes of a key, CSR, certificate or cluster file.
pub const MAX_INPUT_FILE: u64 = 256 * 1024;

// --- benchmarks ---

/// Port of replica 0's DNS in a testbed that a benchmark starts: beside the demonstration's.
pub const BENCH_PORT_BASE: u16 = 8300;
/// Seconds of load before anything is measured: connections are open and caches are warm.
pub const BENCH_WARM_UP_S: u64 = 2;
/// Registrations under way at a time before the load.
pub const BENCH_REGISTER_WORKERS: usize = 32;
