//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub use crate::integrity::is_intact;
pub use crate::recovery::may_serve;
