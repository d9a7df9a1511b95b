//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub use crate::config::plan::registry::RegistryKey;
pub use crate::config::plan::succession::{StreamedSuccession, build_succession, read_succession};
pub use crate::config::policy::defaults::{SAFE_POLICY, with_safe_defaults};
pub use crate::config::policy::durations::read_policy_inheriting;
pub use crate::config::policy::safeguards::changed_safeguards;
pub use crate::config::state_file::StateFile;
#[cfg(any(test, debug_assertions))]
pub use crate::node::founding::invitation::fuzz_invitation;
pub use crate::node::founding::invitation::{Invitation, Invitee, Inviter, Roster, Seat, Unreachable};
pub use crate::node::founding::local_founding::{Choices, found_locally};
pub use crate::node::founding::ports::check_ports;
pub use crate::node::founding::progress::{Progress, ceremony_progress};
pub use crate::node::maintenance::{checks, recovery, setup};
pub use crate::node::members::cluster_files::trusted_file;
pub use crate::node::monitor::health::report_standby;
pub use crate::node::process::preflight::{check_named_files, check_replica};
pub use crate::node::process::release::set_commit;
pub use crate::node::process::run::serve_only;
#[cfg(debug_assertions)]
pub use crate::node::process::{interception::INTERCEPTOR, startup::founding_shares};
pub use crate::successor::survivors::{Exported, export_to};
pub use crate::successor::unproven::Unproven;
