//! The table of protocol-version switches: every behaviour that differs between the supported versions.
//!
//! Each `WITH_*` constant is the first protocol version that has the behaviour. Code selects it with
//! `version >= WITH_*`. Replicas must execute old logs exactly as before, so a released row never changes.

/// The oldest protocol version that this release supports. An older cluster must upgrade with an earlier release first.
pub const OLDEST: u16 = 7;
/// The newest supported protocol version, which new clusters start with. Any change to replicated behaviour needs a new
/// version and must preserve the earlier ones; the golden-log test checks this.
pub const NEWEST: u16 = 20;

/// Defines one documented constant per row, and checks at compile time that its version is supported.
macro_rules! switches {
    ($($version:literal $name:ident $meaning:literal;)*) => {$(
        #[doc = concat!("From protocol version ", $version, ": ", $meaning, ".")]
        pub const $name: u16 = $version;
        const _: () = assert!(OLDEST < $name && $name <= NEWEST);
    )*};
}

switches! {
    8  WITH_ACME                         "ACME accounts can order certificates, until the title is transferred";

    9  WITH_REVOCATION                   "certificates can be revoked";
    9  WITH_UNPROVEN_SHARES              "CA signature shares need proofs only after they fail to combine";

    10 WITH_LONG_LIVES                   "certificates can be valid for longer than seven days";
    10 WITH_PROTECTION                   "owners can protect titles, and several keys can sign one operation";

    11 WITH_TERMS                        "operators set who may register, the proof-of-work difficulty and the term";
    11 WITH_TIME_STAMPS                  "the CA signs RFC 3161 time-stamps";
    11 WITH_HARDWARE_KEYS                "P-256 hardware keys can sign operations";
    11 WITH_JOINT_DECISIONS              "one party alone cannot invalidate a decision that two parties signed";
    11 WITH_SIG0                         "DNS updates signed with SIG(0) are ordered unmodified";

    12 WITH_CHALLENGES                   "ACME accounts can complete challenges and change their keys";
    12 WITH_ORDERED_POLICY               "operators can change a zone's whole policy, not only registration";
    12 WITH_BEACONS                      "proof of work must be bound to a recent beacon";
    12 WITH_UNDISTURBED_OWNERS           "neither other keys' operations nor the lock alone block owners for long";
    12 WITH_CLOCKS_APART                 "SIG(0) tolerates seconds of clock skew; updates see only published records";
    12 WITH_ISSUING_AUTHORITY            "new clusters have a root CA above the issuing CA";

    13 WITH_OWNERS_TOLD                  "history distinguishes owner key changes from other protection changes";
    13 WITH_NONE_INVALID                 "new clusters' name constraints use `none.invalid` to match no host";
    13 WITH_REKEY_REVOKING               "changing a title's keys revokes its certificates, as a transfer does";
    13 WITH_FREE_RENEWALS                "a certificate that was renewed no longer counts against the title's quota";
    13 WITH_ONE_SIDED_CERTIFICATES       "certificates can be for TLS servers only or TLS clients only";
    13 WITH_WHOLE_WEEKS                  "the default certificate validity is a full seven days";
    13 WITH_DELAYS                       "a zone's policy can delay ownership changes signed by a single key";
    13 WITH_SHARED_LINE                  "half of the certificate queue is reserved for titles with nothing queued";

    14 WITH_HOURLY_CERTIFICATES          "a title with few certificates gets one per hour, however many were revoked";
    14 WITH_SHORT_HISTORIES              "history stores a count, not a list, when many records change";
    14 WITH_FALSE_ENVELOPES_HELD_AGAINST "a replica that proposes an invalid sealed operation is throttled";

    15 WITH_QUOTAS                       "zone policy and the registry set a title's record and certificate quotas";
    15 WITH_LARGE_TITLES                 "a large title's records are stored in one row per owner name";
    15 WITH_CERTIFICATE_QUEUE            "certificates queue for signing, in round-robin order between titles";
    15 WITH_ACME_ACCOUNTS                "ACME accounts list their orders; accounts and authorizations can be deactivated";
    15 WITH_CHALLENGE_ALIASES            "DNS challenges follow CNAME records within the cluster's zones";
    15 WITH_SHA512_REQUESTS              "a CSR can be signed with ECDSA and SHA-512";
    15 WITH_COST_BUDGET                  "each proposer has one budget of execution cost";
    15 WITH_PROPOSALS                    "operators change the configuration by proposals, and replicas make statements";
    15 WITH_ECDSA                        "the CA and zones can use threshold ECDSA, and the CA can be renewed";

    16 WITH_KEY_CONFIRMATION             "a member's announced keys take effect only if it confirms that it still has them";
    16 WITH_REJOIN                       "a quorum can give new keys to a member that has lost its own";
    16 WITH_SHARING_ORIGINS              "each sharing of a key records the commit that started it";
    16 WITH_CRL_AFTER_RENEWAL            "an issuer signs a new CRL as soon as it has a new certificate";
    16 WITH_ROOT_HOLDERS                 "operators can record that the current members hold a root's shares";
    16 WITH_BOUNDED_STRUCTURES           "the work to validate a proposed failure structure is limited";
    16 WITH_ROUND_ROBIN_RETRIES          "signing deadlines grow linearly, and demoted signers are tried round-robin";
    16 WITH_RDATA_CASE                   "names in RDATA keep their case";
    16 WITH_CAPPED_TTLS                  "a SIG(0) update with an excessive TTL gets the maximum instead of a refusal";
    16 WITH_LARGE_UPDATES                "an owner can stage an update in several parts and apply it atomically";
    16 WITH_CERTIFICATE_POOLS            "only the quota of a title limits its certificates for one set of names";
    16 WITH_CRL_PREPUBLICATION           "a new issuer publishes its CRL before it issues certificates";
    16 WITH_CLASSLESS_TITLES             "names such as 64/26.2.0.192.in-addr.arpa can be registered";
    16 WITH_ISSUER_CRL_URLS              "changing the CRL URLs requests new certificates for the issuers";
    16 WITH_STABLE_ACME_URLS             "the `keyChange` URL never expires, and order URLs keep `replaces`";
    16 WITH_DELETIONS_IN_HISTORY         "history entries distinguish deleted RRsets from those that were set";
    16 WITH_CDS_POLICY                   "a key policy can always publish CDS records, or the delete signal";
    16 WITH_UNIQUE_FROST_SIGNATURES      "a FROST attempt has one signature, and every signer states its group commitment";
    16 WITH_MEGA_ENCRYPTION              "shares are encrypted with MEGa, and product proofs hash the verification shares";
    16 WITH_KEY_REPLACEMENT_TIMES        "the state records when each state root key was replaced";
    16 WITH_ECDSA_PIPELINING             "ECDSA shares are used before they are ordered, and keys in use keep a reserve";
    16 WITH_BACKGROUND_BULKS             "a very large change of an Ed25519 zone is signed in bulks";
    16 WITH_PREFIX_TITLES                "the titles of a reverse zone can be prefixes, and addresses can be certified";
    16 WITH_CLAIM_CODES                  "the key that a title is offered to can accept it for a co-signing key";
    16 WITH_OUTSIDE_ROOTS                "an outside root can certify the issuer, and root CRLs have a lifetime setting";

    17 WITH_ABRIDGED_REFUSALS            "a stored refusal lists only the first zones of the cluster";
    17 WITH_LOST_CERTIFICATES            "a certificate can be revoked although the state has no record of it";
    17 WITH_TOLERANT_CHAINS              "outside chains are read as clients read them, and an issuer has one default";
    17 WITH_ROOT_SHARINGS                "the record of a resharing identifies the new shares of the root";
    17 WITH_CONTENT_SERIALS              "a certificate's serial number also depends on its names and public key";
    17 WITH_DATED_CRL_NUMBERS            "an issuer's CRL number is at least the consensus time in seconds";
    17 WITH_CSR_VERSIONS                 "the CSR of an ACME order can have a version other than 0";
    17 WITH_PORTABLE_RECORDS             "records that a stock secondary rejects are refused";
    17 WITH_ZONE_SAFEGUARDS              "a zone's policy can restrict record types and the growth of history";
    17 WITH_ROAST_RETRIES                "FROST attempts stay open, and a signer that owes a share is not drawn again";
    17 WITH_PRUNED_PROPOSERS             "the proposers of an idle zone's last version are forgotten";
    17 WITH_PACKED_ROWS                  "the short-lived rows of signing are stored in packs";
    17 WITH_SPLIT_PLANS                  "each bulk of a large first version is stored in its own row";
    17 WITH_SIGNING_WINDOW               "all background signing uses bulks, and versions grow with the waiting titles";
    17 WITH_ECDSA_SESSIONS_V2            "founders and offline signers draw the randomizer of an ECDSA signature jointly";
    17 WITH_ADDRESS_SETS                 "reserved labels and certified ranges are compared as sets of addresses";
    17 WITH_EXACT_IMPORTS                "aliases decide the prefix of an imported delegation, and unclear holders are refused";
    17 WITH_KEPT_DELEGATIONS             "a delegated prefix keeps the name of its zone, and has aliases under any name";
    17 WITH_ENROLMENT_BURSTS             "a member can enrol for ECDSA presignatures four times without waiting";
    17 WITH_QUOTA_PROPOSALS              "a proposal can change a zone's quota";
    17 WITH_APPROVAL_KEY_PROOFS          "an approval key stays valid until its replacement has signed something";
    17 WITH_NOTES                        "an approval key can sign the reason for a proposal, or a proof of possession";
    17 WITH_OBJECTIONS                   "a member that has its block key can close a `rejoin` proposal in its name";
    17 WITH_CARRIED_CONSENTS             "the registry's HTTPS consents follow a member to its next link key";
    17 WITH_SUCCESSOR_HANDOVER           "a successor keeps the schedules, and the returning members' HTTPS consents";
    17 WITH_PASSKEY_ORIGINS              "a passkey of `torrens.localhost` signs only from the reserved ports";
    17 WITH_STRICT_SUCCESSION            "an operation on a protected title can require that no other overtakes it";
    17 WITH_THRESHOLD_HISTORY            "the history records a new threshold of the owner keys as a change of owners";

    18 WITH_PLANNED_RETIREMENT           "a root can leave the chains first, and retire when its certificates have expired";
    18 WITH_RECOVERY_DECISIONS           "only a signed decision gives up history, and it starts a new epoch";
    18 WITH_ACCESS_CONTROL               "a request changes only what its signers saw, and access can be removed at once";
    18 WITH_BATCHED_RENEWAL              "RRSIGs are renewed in batches, and the differences for IXFR expire by age";
    18 WITH_HOLDER_IDS                   "the cluster records which member has each share of a root, and who signed";
    18 WITH_MEMBER_NAMES                 "members' host names, NS records and CRL URLs follow the member list";
    18 WITH_BLOCKED_KEYS                 "a key that was revoked as compromised is not certified again for its title";

    19 WITH_PAID_READS                   "a request pays for the stored records that it reads, and large subtrees are published in steps";
    19 WITH_FURTHER_SERVERS              "NS records that follow the member list can also name other servers";
    19 WITH_RECOVERY_SERIALS             "a recovery decision advances every zone's serial beyond those of the lost history";
    19 WITH_ACCESS_HISTORY               "titles record every signer, each change of access, and withdrawn grants";
    19 WITH_OWNER_SIGNATURES             "replicas keep the operations that publish keys or change a title's keys";

    20 WITH_BOUNDED_DEEDS                "`history-per-day` bounds the growth of a title's deed";
    20 WITH_PERSONAL_WITHDRAWALS         "a sale withdraws the seller's consents, and an edit can withdraw only personal grants";
    20 WITH_P384                         "new issuers have P-384 keys, and roots and zones can have them";
    20 WITH_POST_QUANTUM_KEYS            "owners, the registry and members can have keys that sign with Ed25519 and ML-DSA-65";
}
