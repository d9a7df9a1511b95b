//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub use crate::integrity::is_intact;
pub use crate::recovery::may_serve;

/// The digests of all rows that `replica` has executed.
pub fn state_tree<H: crate::Host>(replica: &crate::Replica<H>) -> &torrens_store::tree::StateTree {
    replica.heads.tree()
}
