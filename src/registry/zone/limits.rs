//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_core::limits::*;

// --- Titles and operations ---

/// RRsets under one label of a zone behind a primary, before protocol version 15, which stores them all in one row.
pub const MAX_RRSETS_PER_LABEL: usize = 32_768;
/// Bytes of all RDATA beneath such a label, and of the owner name of each RRset.
pub const MAX_LABEL_BYTES: usize = 2 * 1024 * 1024;
const _: () = assert!(MAX_RRSETS_PER_LABEL >= MAX_RRSETS_PER_TITLE && MAX_LABEL_BYTES >= MAX_TITLE_BYTES);

// --- DNS ---

/// Bytes of a TSIG secret. Below 16 it could be guessed; more than a block of SHA-512 adds nothing.
pub const MIN_TSIG_SECRET: usize = 16;
pub const MAX_TSIG_SECRET: usize = 128;
/// Bytes of a message over a stream (RFC 1035 §4.2.2).
pub const MAX_STREAM_MESSAGE: usize = 65_535;
/// Bytes of a query that is read, over any transport: a name, a type and some options are a tenth of it.
pub const MAX_QUERY: usize = 4096;

// --- Replication ---

/// Bytes of an encoded genesis: a zone of a million names.
pub const MAX_GENESIS: usize = 256 * 1024 * 1024;

// --- Signing ---

/// Seconds for which a secondary may be behind and still get an incremental transfer. With either algorithm's default
/// policy, every signature has been replaced by then, so that a full transfer is smaller.
pub const DIFFERENCES_KEPT_S: u32 = 7 * 86_400;
/// Versions that a secondary may be behind instead, before protocol version 18.
pub const MAX_DIFFERENCES: usize = 4096;
/// Bytes of what these versions changed, for each zone: at half a kilobyte for an operation more than 20,000 of them,
/// or the renewals of 60,000 RRsets. A version that changes more than this is transferred as the whole zone.
pub const MAX_DIFFERENCE_BYTES: usize = 16 * 1024 * 1024;

// --- Names and records ---

/// Bytes in a name on the wire (RFC 1035 §2.3.4).
pub const MAX_NAME: usize = 255;
/// Records in one RRset. More make an answer that no UDP client can use (CVE-2024-1737).
pub const MAX_RECORDS_PER_RRSET: usize = 100;
/// Types at one name. BIND as a secondary refuses a zone with more than 100 at a name (CVE-2024-1737), where it counts
/// the signatures of a type as another: with what the service adds (NSEC; at the apex DNSKEY, CDS, CDNSKEY, ZONEMD)
/// these are 98.
pub const MAX_TYPES_PER_NAME: usize = 44;
/// RRsets per title before protocol version 15, and the smallest quota since. The glue beneath `net.` in the root zone takes 337.
pub const MAX_RRSETS_PER_TITLE: usize = 512;
/// Bytes of one record's RDATA: a message holds 65,535 bytes; leave room for header, owner, signature.
pub const MAX_RDATA: usize = 16 * 1024;
/// Fields of a new SPF, APL, SVCB or HTTPS record. NSD rejects a zone that has a record with more.
pub const MAX_RDATA_FIELDS: usize = 64;
/// Bytes on the wire of all records at one name, owner names compressed: with their signatures and a question, they
/// fit in one message of 65,535 bytes.
pub const MAX_NAME_RECORDS_BYTES: usize = 48 * 1024;
/// Bytes of a title's RDATA and of each RRset's owner name before protocol version 15, and the smallest quota since.
pub const MAX_TITLE_BYTES: usize = 64 * 1024;
/// Seconds a record may be cached: a week, so that a transfer is seen everywhere within that time.
pub const MAX_TTL: u32 = 7 * 24 * 3600;
/// Errors, and warnings, of a master file that are listed: who mends these may ask again.
pub const MAX_FINDINGS: usize = 100;
/// Hosts of several labels without a last dot that are looked for in the zone: where there are more, they are meant so.
pub const MAX_UNDOTTED_HOSTS: usize = 10_000;
/// $INCLUDE inside $INCLUDE, at most: deeper ones are loops.
pub const MAX_INCLUDE_DEPTH: usize = 8;
/// Files read for one zone: bounds what nested includes multiply to.
pub const MAX_INCLUDED_FILES: usize = 1024;
/// Records in one zone's file, signatures among them: a million names with theirs, and some more.
pub const MAX_ZONE_RECORDS: usize = 8_000_000;
/// Bytes of a zone file and the files that it includes: 128 for each record.
pub const MAX_ZONE_FILE: usize = 1024 * 1024 * 1024;
/// Records in the file of one title: twice the RRsets of the largest quota.
pub const MAX_TITLE_FILE_RECORDS: usize = 2_000_000;
/// Tokens in one entry of a master file: a parenthesis left open ends here. A WKS record can list 65,536 ports.
pub(crate) const MAX_PARSED_TOKENS: usize = 100_000;
/// Bytes of one word or string in an owner's records: the largest RDATA with every byte escaped, and room to spare.
pub(crate) const MAX_TOKEN: usize = 8 * MAX_RDATA;
/// Tokens in one entry that every release can read. Exports stay below it.
pub const MAX_ENTRY_TOKENS: usize = 4096;
/// Prefixes of an address set that a message lists. The complement of one IPv6 address alone has 128.
pub(crate) const MAX_SHOWN_PREFIXES: usize = 64;
