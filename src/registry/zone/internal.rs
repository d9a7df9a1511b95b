//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub use crate::lint::{Lint, has_target, target_of};
pub use crate::master::findings::FindingKind;
pub use crate::master::provider::{AUTOMATIC_TTL, AUTOMATIC_TTL_SECONDS};
pub use crate::master::size::memory_to_import;
pub use crate::master::title::{FileQuota, Location, OwnerRecords, ReadRrset, Rejected, read_title_file};
pub use crate::master::typed::read_arguments;
pub use crate::prefix::classless::{addresses_named, alias_target, fills, is_classless, prefix_named, spellings};
pub use crate::prefix::import::{Import, ImportedTitle, declaration_name};
pub use crate::prefix::set::AddressSet;
pub use crate::rdata::portability::{check_portable, check_portable_zone, is_validated_or_private};
pub use crate::visits::Visit;
