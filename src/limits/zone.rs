//! Limits on names, records and zone files.

// --- names and records (RFC 1035 §2.3.4) ---

/// Bytes in a name on the wire (RFC 1035 §2.3.4).
pub const MAX_NAME: usize = 255;
/// Bytes in a label (RFC 1035 §2.3.4).
pub const MAX_LABEL: usize = 63;
/// Records in one RRset. More make an answer that no UDP client can use (CVE-2024-1737).
pub const MAX_RECORDS_PER_RRSET: usize = 100;
/// Types at one name. BIND as a secondary refuses a zone with more than 100 at a name (CVE-2024-1737), where it counts
/// the signatures of a type as another: with what the service adds (NSEC; at the apex DNSKEY, CDS, CDNSKEY, ZONEMD)
/// these are 98.
pub const MAX_TYPES_PER_NAME: usize = 44;
/// RRsets under one title, over all its names. The glue beneath `net.` in the root zone takes 337.
pub const MAX_RRSETS_PER_TITLE: usize = 512;
/// Bytes of one record's RDATA: a message holds 65,535 bytes; leave room for header, owner, signature.
pub const MAX_RDATA: usize = 16 * 1024;
/// Bytes on the wire of all records at one name, owner names compressed: with their signatures and a question, they
/// fit in one message of 65,535 bytes.
pub const MAX_NAME_RECORDS_BYTES: usize = 48 * 1024;
/// Bytes of all RDATA under one title, and of the owner name of each RRset.
pub const MAX_TITLE_BYTES: usize = 64 * 1024;
/// Seconds a record may be cached: a week, so that a transfer is seen everywhere within that time.
pub const MAX_TTL: u32 = 7 * 24 * 3600;

// --- master files (RFC 1035 §5) ---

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
/// Tokens in one entry of a master file: a parenthesis left open ends here.
pub const MAX_ENTRY_TOKENS: usize = 4096;
