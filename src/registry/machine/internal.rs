//! Items that only other crates of this workspace use. They are unstable: any release may change them.

#[cfg(debug_assertions)]
pub use crate::planted_panic::plant_panic;
pub use crate::storage::signed_data::{SignedZones, read_crls, read_zones};
