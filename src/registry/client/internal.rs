//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub mod public_key;
pub mod sheet;

pub use crate::connecting::local_replica::LocalReplica;
pub use crate::connecting::proxy::Proxy;
pub use crate::connecting::recoveries::decisions_key;
pub use crate::operating::delegation::{Delegation, apex_rrset};
pub use crate::operating::health::condition::{Condition, Outage};
pub use crate::operating::health::problem::{Problem, Rank, Triage};
pub use crate::operating::health::procedures::{Due, Intent, Procedures, Target, needs_parent};
pub use crate::operating::safeguards::SafeguardsReport;
pub use crate::owning::access_state::{
    AccessState, BlockedKeyLine, PageWithTargets, PendingProtection, WithdrawnGrants,
};
pub use crate::owning::key_titles::{KeyPage, Role, TitleSummary};
pub use crate::relying::authorities::root_usage::{DependentCertificate, RootUsage};
pub use crate::report::events::{AccessEvent, EventKind, EventPage, TitleEvent};
pub use crate::signing::description::{Description, describe, new_owner};
pub use crate::signing::keyfile::locked::{KeyLabels, set_key_unlocker};
pub use torrens_link::internal::{client_state, durable};
pub use torrens_state::decision;

/// Lists the first few of `count` items.
pub fn some_of(items: &[String], count: usize) -> String {
    crate::report::some_of(items, count)
}

/// The post-quantum cluster file, and attested proofs.
pub mod post_quantum {
    pub use crate::connecting::configuration::{ATTESTED_PROOF_PATH, AttestedProof};
    pub use crate::connecting::post_quantum::{FILE, QUERY, saved_file, state_of_user};
    pub use crate::report::receipt::ATTESTED_VERSION;
}

/// The signed changes of a title's keys.
pub mod deeds {
    pub use crate::relying::deeds::chain::{Caveat, Chain, Finding, InvalidStep, StepKind, is_signed_change};
    pub use crate::relying::deeds::report::StepReport;
    pub use crate::relying::deeds::{Deed, DeedPage, Encoded};
}

/// DNS queries without validation.
pub mod dns {
    pub use crate::relying::dns_query::{connect_and_exchange, exchange_over_tcp, query};
    pub use crate::relying::dns_response::Response;
}

/// The edit loop's interface for the command line and the agent, and its parts that perform no I/O.
pub mod edit {
    pub use crate::owning::edit::attempts::{Attempts, Intent, backoff};
    pub use crate::owning::edit::batches::fits_one_operation;
    pub use crate::owning::edit::editor::{Editor, Ended, Options, Plan, Reading};
    pub use crate::owning::edit::records::{DEFAULT_TTL, Place, Verb, change, contains, without};
}

/// The steps of an owner's request, for programs that present more than its result.
pub mod owner {
    pub use crate::owning::access::{
        AccessList, Notes, Prediction, Setting, granting_records, pending_request, protection_of, unlisted_warning,
    };
    pub use crate::owning::owner::keys::{Recovery, Settings, describe_pending};
    pub use crate::owning::owner::observer::{Approval, Observer, Signing};
    pub use crate::owning::owner::registration::host_reservation;
    pub use crate::owning::owner::request::Sent;
    pub use crate::owning::owner::vouching::Endorsed;
    pub use crate::relying::authorities::anchor::TrustAnchor;
}

/// The PEM bundle of roots that other programs trust.
pub mod root_bundle {
    pub use crate::relying::authorities::root_bundle::{bundle, certificates, refresh};
}

/// The entries of a title's access list, and the delays of its key changes.
pub mod grants {
    pub use crate::owning::grants::*;
}

/// Keys that owners publish for SSH, signatures and TLS.
pub mod keys {
    pub use crate::connecting::submit::Confirmation;
    pub use crate::relying::keys::choice::Choice;
    pub use crate::relying::keys::endorsed::{Evidence, SignedKeys};
    pub use crate::relying::keys::file::{Key, read_key_list};
    pub use crate::relying::keys::lookup::{FoundKeys, LookupError};
    pub use crate::relying::keys::pin::Pin;
    pub use crate::relying::keys::record::{Fingerprint, KeyRecord, Purpose, Slot, affects_keys, is_key_rrset};
    pub use crate::relying::keys::ssh::SshKey;
}
