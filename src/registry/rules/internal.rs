//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub use crate::ca::csr_builder::server_csr_info;
pub use crate::ca::csr_version::{csr_info, nonstandard_csr_version};
pub use crate::ca::lost::{LostCertificate, crl_entries};
pub use crate::ca::outside::bundle::{arrange_chain, unpack_certificates};
pub use crate::ca::outside::certificate::CaCertificate;
pub use crate::ca::outside::clients::{ClientWarning, client_warnings};
pub use crate::ca::serial_seed::serial_seed;
pub use crate::directory::decide::label_fault;
pub use crate::directory::passkey_origin::{PASSKEY_HOST, PASSKEY_PORTS};
pub use crate::directory::portability::UnportableRrset;
pub use crate::directory::prefixes::aliases::complete as complete_aliases;
pub use crate::directory::prefixes::delegation::delegated_zone;
pub use crate::directory::prefixes::reservation::reserved_addresses;
pub use crate::directory::reads::{Affordable, Purpose, READ_PRICES, Reads, Role, price_of_name};
pub use crate::directory::safeguards::deed_meter::{DeedMeter, StepCost};
pub use crate::directory::safeguards::{HistoryLimit, InvalidHistoryLimit, RecordTypes, SAFEGUARDS_ROWS, Safeguards};
pub use crate::directory::sharing::Resident;
pub use crate::directory::strict_succession::strictly_after;
pub use crate::governance::authorities::installation::{ChainContext, ChainInstallation, ChainOutcome};
pub use crate::governance::authorities::retirement::PlannedRetirement;
pub use crate::governance::epochs::report::{EpochReply, KeyOwner};
pub use crate::governance::migration::Migration;
pub use crate::governance::note::{Note, SignedNote, VerifiedNote};
pub use crate::governance::objection::Objection;
pub use crate::governance::quota::QuotaChange;
pub use crate::governance::restore_revocations::{RestoreRevocations, RestoredEntry};
pub use crate::governance::root_sharing::RootSharing;
pub use crate::governance::root_signers::RootSigners;
pub use crate::governance::safeguards::SafeguardsChange;
pub use crate::governance::state::key_use::KeyUse;

/// Who has access to a title, and the requests that remove it.
pub mod access {
    pub use crate::directory::access::alias_targets::AliasTargets;
    pub use crate::directory::access::blocked::{BlockedKey, KeyDigest};
    pub use crate::directory::access::challenges::{AcmeScope, ChallengeAliases};
    pub use crate::directory::access::details::{Details, Fact};
    pub use crate::directory::access::grant::{Access, Difference, Grant, GrantId, Record, RecordKind};
    pub use crate::directory::access::request::{AccessRequest, Condition, Removal};
    pub use crate::directory::access::store::{ACCESS_ROWS, EndedAccess, RemovedGrants};
    pub use crate::directory::access::withdrawn::{GrantTag, Withdrawal};
}

/// Keys that sign with both Ed25519 and ML-DSA-65.
pub mod post_quantum {
    pub use crate::directory::claim::{claim_text, parse_claim};
    pub use crate::directory::exported_keys::imports_post_quantum_key;
    pub use crate::directory::invitation::INVITATION_KEY_ROW;
    pub use crate::directory::post_quantum::{is_owner_key, mentions_post_quantum_key, signature_overhead};
    pub use crate::pacing::size_for_pacing;
    pub use torrens_state::rosters::MAX_ROSTER_MEMBERS;
}

/// What signed pins and deeds verify.
pub mod signed {
    pub use crate::directory::access::endorsements::StoredEndorsement;
    pub use crate::directory::signed_forms::{Endorsement, Naming, Parties, Quorum, Step, authentic, unmarked};
}

/// The host names, NS records and CRL URLs that follow the member list.
pub mod member_names {
    pub use crate::directory::member_hosts::{Endpoint, Host, MEMBER_HOSTS_ROW, MemberHosts, RecordEdits, Role};
    pub use crate::governance::member_names::change::{MemberNamesChange, check_hosts_unclaimed};
    pub use crate::governance::member_names::founding::{Founders, are_name_servers};
    pub use crate::governance::member_names::host_of;
    pub use crate::governance::member_names::preview::note_hosts_in;
    pub use crate::governance::member_names::report::{Control, HostReport, NamesReport};
    pub use crate::governance::member_names::update::{Inputs, Update, is_due, with_earlier_hosts};
}
