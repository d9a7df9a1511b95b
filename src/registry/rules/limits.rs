//! Limits of this crate, each with its unit and reason, and those of the crates that it depends on.

pub use torrens_state::limits::*;
pub use torrens_zone::limits::*;

// --- Certificates and ACME ---

/// Before protocol version 15: certificates that wait for their signature, in all. Replicas far from each other sign eight a second and more, so
/// that the last one is there while its owner's client still waits.
pub const MAX_WAITING_CERTIFICATES: usize = 128;
/// Before protocol version 15: certificates of one title that wait for their signature.
pub const MAX_WAITING_CERTIFICATES_PER_TITLE: usize = 4;
/// By rules before version 13: seconds that it is valid from agreed time on.
pub const CERTIFICATE_VALIDITY_S: u64 = 6 * 24 * 3600;
/// Seconds from a certificate's first to its last second, at most, if it does not say where the list of revoked ones
/// is: what the BR call short-lived.
pub const MAX_CERTIFICATE_VALIDITY_S: u64 = 7 * 24 * 3600;
/// Days from a certificate's first to its last second, at most, whatever its owner asks for: what public ones may hold
/// from 2029 on (BR §6.3.2).
pub const MAX_CERTIFICATE_DAYS: u8 = 47;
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
/// Milliseconds after its nonce was issued for which that request is valid: as long as an order.
pub const KEY_CHANGE_VALIDITY_MS: u64 = 50 * 60 * 1000;
/// Before protocol version 16: milliseconds for which replicas advertise the same `keyChange` URL.
pub const KEY_CHANGE_URL_PERIOD_MS: u64 = 10 * 60 * 1000;
/// Bytes of a certificate identifier (RFC 9773 §4.1). This CA's have 55.
pub const MAX_CERTIFICATE_ID: usize = 128;
/// Bytes of a request that deactivates an account or authorization: two URLs with an RSA key in them, and a signature.
pub const MAX_DEACTIVATION: usize = 8 * 1024;
/// Current challenge authorizations per title at the smallest quota, and before protocol version 15.
pub const MAX_AUTHORIZATIONS_PER_TITLE: usize = 8 * MAX_SANS;
/// ACME key changes per title in 30 days at the smallest quota, and before protocol version 15. Each is stored
/// permanently, in at most 1.2 KB.
pub const MAX_KEY_CHANGES_PER_TITLE: usize = 32;
/// Seconds that a list may be gone by: whoever keeps the newest one from a client can do it for so long. Two days, so
/// that operators have a weekend to start enough replicas again.
pub const CRL_VALIDITY_S: u64 = 48 * 3600;
/// Seconds for which a new issuer publishes its CRL before it issues. Any file of CRLs without it has expired by then.
pub const CRL_PREPUBLICATION_S: u64 = CRL_VALIDITY_S;
/// Seconds after a root is added before a planned retirement switches chains. Joined machines update every ten minutes.
pub const ROOT_PREPUBLICATION_S: u64 = 3600;
/// Seconds after that switch in which a client with cached CAs may still attach the old chain to a new certificate.
pub const CHAIN_SWITCH_GRACE_S: u64 = 600;
/// Certificates in a list.
pub const MAX_CRL_ENTRIES: usize = 100_000;
/// Entries in one `restore-revocations` proposal. They fit in [`MAX_PROPOSAL`].
pub const MAX_RESTORED_REVOCATIONS: usize = 2000;

// --- Client ---

/// Milliseconds from now that a new operation stays valid.
pub const OPERATION_VALIDITY_MS: u64 = 600_000;

// --- Titles and operations ---

/// Bytes of the encoded RRsets in one staged update.
pub const MAX_STAGED_UPDATE: usize = 1024 * 1024;
/// Parts of a staged update. RRsets are not split, so parts may be only half full.
pub const MAX_STAGED_PARTS: usize = 32;
/// Bytes of all staged parts. Beyond this, the oldest are discarded. From protocol version 18, the parts of owners and
/// those of delegated keys are counted separately.
pub const MAX_STAGED_BYTES: usize = 64 * MAX_STAGED_UPDATE;
/// Likewise for the parts of one title's owners, or of one of its delegated keys, from protocol version 18.
pub const MAX_STAGED_BYTES_PER_WRITER: usize = 8 * MAX_STAGED_UPDATE;
/// Existing names below the delegations that one operation adds or removes. Each is republished in the same commit.
pub const MAX_NAMES_BELOW_CUT: usize = 1024;
/// RRsets that a title stores in its own row; a larger title has one row per owner name. This is what owners could have
/// before protocol version 15, so earlier releases can still verify receipts for such titles.
pub const MAX_INLINE_RRSETS: usize = MAX_RRSETS_PER_TITLE;
/// Bytes of owner names and RDATA that a title stores in its own row.
pub const MAX_INLINE_BYTES: usize = MAX_TITLE_BYTES;
/// Names of a large title that one commit withdraws or restores after a release, expiry or renewal.
pub const SWEEP_NAMES: usize = 512;
/// RRsets that one version from a primary migrates to one row per owner name. Further labels wait for their next change.
pub const MAX_MIGRATED_RRSETS: usize = MAX_RRSETS_PER_LABEL;
/// Zones that a refusal names, so that its message fits in a reply. From protocol version 17 this is a consensus
/// rule: it determines how many are stored.
pub(crate) const MAX_ZONES_LISTED: usize = 10;
/// Bytes of a title's own row. The largest is a label behind a primary that was stored before protocol version 15.
pub const MAX_TITLE_ROW: usize = 8 * 1024 * 1024;
const _: () = assert!(2 * MAX_LABEL_BYTES + 16 * MAX_RRSETS_PER_LABEL < MAX_TITLE_ROW);
/// Bytes of an upgrade of the rules: a signature of 64 bytes for each of 128 replicas, which is more than there are.
pub const MAX_UPGRADE: usize = 16 * 1024;
/// subjectAltName entries in one certificate.
pub const MAX_SANS: usize = 32;
/// Bytes of a SubjectPublicKeyInfo: RSA-8192 fits.
pub const MAX_SPKI: usize = 1200;
/// Changed RRsets that one entry of a title's history names: it is kept for ever.
pub const MAX_CHANGES_TOLD: usize = 8;
/// Places that come free in a zone in an hour, unless its policy says otherwise: 86,400 new titles a day, a gigabyte of
/// memory and disk at every replica at most.
pub const TITLES_PER_HOUR: u32 = 3600;
/// Bytes of records that a title has for one place in its zone. The first place has room for what most titles ever
/// have.
pub const PLACE_BYTES: usize = 4096;
/// Bytes that an RRset counts beyond its own: its signature, its part of the chain, and the memory around them.
pub const RRSET_OVERHEAD: usize = 224;
/// Terms from now until the end of a title, at most: ten years where names are registered by the year, as registries
/// do.
pub const MAX_TERMS_AHEAD: u64 = 10;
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
/// Records and certificates that a report of a theft can keep.
pub const MAX_KEPT_GRANTS: usize = 1024;
/// Changed RRsets that a protected title remembers for its owners, and for each delegated key.
pub const MAX_RECENT_CHANGES: usize = 64;
/// Earlier heads, and earlier protections, that a protected title remembers.
pub const MAX_RECENT_VERSIONS: usize = 8;
/// Unstable: withdrawn grants that a title remembers.
#[doc(hidden)]
pub const MAX_WITHDRAWN_GRANTS: usize = 2048;
/// Unstable: bytes of the owners' signed publications at one name. About 700 login keys that an Ed25519 key signed one by
/// one, or 45 for a post-quantum key.
#[doc(hidden)]
pub const MAX_ENDORSEMENT_BYTES_PER_NAME: usize = 256 * 1024;
/// Unstable: added grants that one history entry identifies.
#[doc(hidden)]
pub const MAX_GRANTS_PER_ENTRY: usize = 32;
/// Unstable: the details of this many history entries, or this many steps of a deed, share a page of the state tree.
#[doc(hidden)]
pub const DETAILS_PAGE: u64 = 64;
/// Removed ACME consents that a title remembers, and the bytes of RDATA that each can have.
pub const MAX_REMOVED_CONSENTS: usize = 256;
pub const MAX_REMOVED_CONSENT: usize = 512;
/// CNAME records followed from the name of a challenge record.
pub const MAX_CHALLENGE_ALIASES: usize = 8;
/// Targets of challenge aliases that are stored with a certificate. More are stored as one subtree.
pub const MAX_ALIAS_TARGETS: usize = 32;
/// Their total size in wire format. JSON takes up to five times as much, and clients must be able to read a full page.
pub const MAX_ALIAS_TARGET_BYTES: usize = 1024;
/// Seconds after the cancellation of an offer by the lock or recovery keys in which neither can make another alone.
pub const OFFER_PAUSE_S: u64 = 3600;
/// Compromised keys that a title remembers.
pub const MAX_BLOCKED_KEYS: usize = 256;
/// Bytes of a stored protection, with one more that each of three parties asked for: 24 keys each, and names of 255
/// bytes for every delegate.
pub const MAX_PROTECTION_ROW: usize = 4 * (MAX_DELEGATES * (32 + 255 + 3 * MAX_DELEGATED_TYPES + 8) + 1024);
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
const _: () = assert!(BEACON_KEPT_MS > MAX_OPERATION_VALIDITY_MS + 2 * BEACON_INTERVAL_MS);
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

// --- Adding zones ---

/// Zones of a running cluster. Their registration policies share one row.
pub const MAX_ZONES: usize = 2048;
/// Bytes of the encoded records of a new zone, and of all that one member has uploaded: about a million names.
pub const MAX_ADDED_ZONE: usize = 64 * 1024 * 1024;
/// Bytes of records that travel in the proposal itself, and in one part of an upload.
pub const MAX_INLINE_ZONE: usize = 32 * 1024;
pub const ZONE_PART: usize = 64 * 1024;
const _: () = assert!(ZONE_PART + 1024 <= MAX_OPERATION);
/// Seconds for which an upload waits for its proposal, which may be signed offline.
pub const UPLOAD_KEPT_S: u64 = 7 * 86_400;
/// Bytes of one zone's delegations to the cluster's other zones: more than a thousand. They share one row.
pub const MAX_DELEGATION_BYTES: usize = 256 * 1024;
/// Signed RRsets, and other rows, of a removed zone that one commit deletes: a few milliseconds of work.
pub const REMOVED_ROWS_PER_COMMIT: usize = 1024;

// --- Proposals ---

/// Bytes of an encoded proposal. With its signature it fits into one operation.
pub const MAX_PROPOSAL: usize = 70 * 1024;
const _: () = assert!(MAX_PROPOSAL + 1024 <= MAX_OPERATION);
/// Bytes of the reason that an author gives for a proposal: a few paragraphs.
pub const MAX_PROPOSAL_REASON: usize = 2048;
/// Seconds by which the proof of an approval key may be dated ahead. An offline machine may keep local time.
pub const KEY_PROOF_SKEW_S: u64 = 86_400;
/// Days for which a proposal can stay open.
pub const MAX_PROPOSAL_DAYS: u64 = 90;
/// Open and waiting proposals of one author: enough to change one setting in each of many zones.
pub const MAX_PENDING_PROPOSALS: usize = 64;
/// Proposals of one author in memory, including closed ones. A Byzantine member can fill 18 MiB.
pub const MAX_STORED_PROPOSALS: usize = 256;
/// Days for which a closed proposal stays in memory at least. Applied ones also stay in the history, on disk.
pub const CLOSED_PROPOSAL_KEPT_DAYS: u64 = 7;
/// Applied proposals in one page of the history, and closed ones in a listing.
pub const PROPOSALS_PER_PAGE: usize = 16;
/// Reserved names in one zone. They share one row.
pub const MAX_RESERVED_NAMES: usize = 4096;
/// CRL URLs that a proposal can set. [`MAX_TBS`] has room for their encoding.
pub const MAX_CRL_URL_COUNT: usize = 32;
/// Certificates and CRLs in one `root-signed` proposal. A root signs at most three at a time.
#[doc(hidden)]
pub const MAX_ROOT_DOCUMENTS: usize = 32;
/// Bytes of all roots and issuers, beyond which none is added. A rollover adds about 2 KiB.
#[doc(hidden)]
pub const MAX_AUTHORITY_SET: usize = 512 * 1024;
/// Certificates in a chain from an outside root, including the issuer's and the root's. rustls accepts no more.
pub const MAX_CHAIN_CERTIFICATES: usize = 7;
/// Name constraints in a chain from an outside root. Comparing them takes quadratic time.
pub const MAX_CHAIN_CONSTRAINTS: usize = 2048;
/// Seconds by which an outside chain may start after consensus time. OpenSSL does not backdate, and consensus time lags.
pub const OUTSIDE_CLOCK_SKEW_S: u64 = 60;
/// Bytes of the subject that an outside CA gives to an issuer, in DER.
pub const MAX_ISSUER_NAME: usize = 512;
/// The lifetime of a root's CRL. Operators are warned 60 days before it ends, and a root lasts twenty years.
pub const ROOT_CRL_DAYS: std::ops::RangeInclusive<u32> = 90..=7305;

// --- Members and epochs ---

/// Bytes of a member's card: its name, three addresses, three keys, two signatures.
pub const MAX_CARD: usize = 1024;
/// Bytes of an operator's name, which must fit into tables.
pub const MAX_OPERATOR_NAME: usize = 64;
/// Digits in the name of a member, so that it cannot hold what looks like a fingerprint.
pub const MAX_NAME_DIGITS: usize = 6;

// --- Quotas ---

/// Default RRsets per title in a zone where anyone may register: several each for a few hundred hosts.
pub const OPEN_ZONE_RRSETS: u32 = 4096;
/// Default sets of names with a valid certificate, per title, in such a zone.
pub const OPEN_ZONE_CERTIFICATES: u32 = 1000;
/// Default RRsets per title in other zones and in testbeds: ten each for 10,000 hosts.
pub const MANAGED_ZONE_RRSETS: u32 = 100_000;
/// Default sets of names with a valid certificate, per title, in those zones: two each for 10,000 hosts.
pub const MANAGED_ZONE_CERTIFICATES: u32 = 20_000;
/// Upper bound on either quota. A title of this size takes gigabytes of memory on every replica.
pub const MAX_QUOTA: u32 = 1_000_000;
/// Bytes of owner names and RDATA that a title may have for each RRset in its quota.
pub const QUOTA_BYTES_PER_RRSET: usize = 128;
/// Names below a title, including empty non-terminals, for each RRset in its quota. With NSEC3, each needs a signed record.
pub const QUOTA_NAMES_PER_RRSET: usize = 4;

// --- HTTP ---

/// Bytes of a name as strangers write it, in UTF-8 or with each byte as `\\DDD`: what is longer takes long to convert.
pub const MAX_NAME_TEXT: usize = 4 * MAX_NAME;
/// Names that one search gives, and titles that it looks at: those of a zone beneath may lie between them.
pub const MAX_NAMES_FOUND: usize = 8;
pub const MAX_TITLES_SEARCHED: usize = 1000;
/// Operations and changes of replicas that the page shows.
pub const MAX_HAPPENINGS: usize = 24;

// --- Hidden primaries ---

/// Bytes of the changes from one version of a primary's zone to the next: all of a zone of a hundred thousand names, or
/// what changes in a day in one of ten million. A new zone begins with its file in the genesis.
pub const MAX_CHANGES: usize = MAX_CHANGE_PARTS * CHANGE_PART;
/// Bytes of the parts that changes are ordered in, the last aside: an eighth of a payload.
pub const CHANGE_PART: usize = 128 * 1024;
/// Parts of the changes of one version: 4 KiB of digests in a vote.
pub const MAX_CHANGE_PARTS: usize = 128;
/// Default percentage of a zone's records that one version may remove without being held.
pub const MAX_REMOVAL_PERCENT: u8 = 10;
/// Default number of records that a version may always remove, so that small zones can be edited.
pub const REMOVAL_FLOOR: u32 = 20;
/// Characters of the reason that a replica reports for a failed check command.
pub const MAX_CHECK_FAILURE: usize = 200;
/// Public suffixes per zone.
pub const MAX_PUBLIC_SUFFIXES: usize = 2048;
/// Labels by which a public suffix may be below its zone's apex.
pub const MAX_PUBLIC_SUFFIX_DEPTH: usize = 4;

// --- Replication ---

/// Bytes of a member's name in a proposal, as on a card.
pub const MAX_MEMBER_NAME: usize = 64;
/// Bytes of a member's host name (RFC 1035 §2.3.4).
pub const MAX_MEMBER_HOST: usize = 253;
/// Milliseconds that an outcome can be asked for at least.
pub const OUTCOME_KEPT_MS: u64 = 600_000;
/// Refusals that can be asked for at most; of older ones the digest alone is kept. With all its names one may have a
/// kilobyte.
pub const MAX_REFUSALS: usize = 10_000;

// --- Signing ---

/// Seconds that resolvers may keep the DNSKEY RRset.
pub const DNSKEY_TTL: u32 = 3600;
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
/// RRsets renewed in one version: a large zone is renewed in steps, so that changes do not wait for all of it.
pub const MAX_RENEWALS_PER_VERSION: usize = 512;
/// Times as many, where versions are rare: 32,768 signatures take about a minute.
pub const MAX_INTERVALS_OF_RENEWALS: usize = 64;
/// Seconds by which a signature may be renewed early, to join a batch: two default heartbeat intervals.
pub const EARLY_RENEWAL_S: u32 = 1200;
/// A signature also loses at most one part in this many of the shortest time between two renewals.
pub const EARLY_RENEWAL_SHARE: u32 = 16;
/// RRsets up to which a batch is filled. That is twice what 3,000 titles renew between two heartbeats, and bounds the wait
/// of a change that arrives during a batch.
pub const RENEWAL_BATCH: usize = 256;

// --- DNSSEC key rollovers ---

/// The default time in seconds for a zone version to reach every secondary, as in Knot DNS.
pub const PROPAGATION_DELAY_S: u32 = 3600;
/// The default add hold-down time in seconds (RFC 5011 §2.4.1).
pub const HOLD_DOWN_S: u32 = 30 * 24 * 3600;
/// The longest propagation delay or hold-down time, in seconds. A larger value is most likely a wrong unit.
pub const MAX_KEY_WAIT_S: u32 = 365 * 24 * 3600;
/// The shortest key lifetime, in seconds. Each rollover re-signs the whole zone.
pub const MIN_KEY_LIFETIME_S: u32 = 24 * 3600;
/// The most seconds between a change and the start of its timer: longer than a commit is normally in progress.
pub const KEY_TIMER_MARGIN_S: u64 = 10;
/// The cluster's keys in one ring: a rollover needs two, and each emergency during it adds one.
pub const MAX_OWN_KEYS: usize = 6;
/// Foreign keys in one ring: enough for two operators who each roll a KSK and a ZSK.
pub const MAX_FOREIGN_KEYS: usize = 8;
/// The TTL in seconds that is assumed for a DS RRset if its own is unknown. Few parents use a larger one.
pub const ASSUMED_DS_TTL: u32 = 2 * 24 * 3600;
/// Records in an observed DS RRset: two digests for each key of a full ring, and some to spare.
pub const MAX_DS_RECORDS: usize = 32;
/// Bytes of DS RDATA: four, and a digest of up to 512 bits.
pub const MAX_DS_BYTES: usize = 68;

// --- Time-stamps ---

/// Seconds by which the clocks of correct replicas may be wrong: operators are told of a clock that is off by more.
pub const TIME_STAMP_ACCURACY_S: u8 = 60;
/// Bytes of a query: one with a policy, a long nonce and SHA-512 has under 200.
pub const MAX_TIME_STAMP_QUERY: usize = 1024;
/// Bytes of a query's nonce: clients take 8, and some 20.
pub const MAX_TIME_STAMP_NONCE: usize = 32;
/// Bytes of what is ordered of a query: digest and nonce at their largest, a time, a number, and what tells them apart.
pub const MAX_TIME_STAMP_REQUEST: usize = 64 + MAX_TIME_STAMP_NONCE + 10 + 16 + 6;

/// Bytes that a history entry counts against `history-per-day`, besides its title's name and its event. It exceeds the
/// size of the other fields.
pub const HISTORY_ENTRY_OVERHEAD: usize = 128;
/// Unstable: milliseconds between changes of a title's keys beyond `history-per-day`. A request that waits this long
/// still finishes within the default timeout of every released client.
#[doc(hidden)]
pub const STEP_INTERVAL_MS: u64 = 20_000;
/// Unstable: bytes of a deed's step that keeps no grants. It follows from the limits on names, keys, delegates and
/// signatures, and a test checks it.
#[doc(hidden)]
pub const MAX_STEP_WITHOUT_GRANTS: usize = 100 * 1024;

/// Host names that the cluster reserves for members over its lifetime. They share one row.
pub const MAX_MEMBER_HOSTS: usize = 1024;
/// The TTL of a member's first address record. It bounds how long resolvers miss a move.
pub const MEMBER_ADDRESS_TTL: u32 = 300;
/// Zones whose changed NS records a proposal's preview or `torrens status` lists at a time.
pub const MAX_ZONES_PREVIEWED: usize = 16;
