//! How operators and replicas change the cluster itself.
//!
//! Operators approve [`proposals`], and [`changes`] has the effect of each kind. Replicas make [`statements`], for
//! example during [`keygen`] and changes of [`epochs`]. The formats are in [`torrens_registry::governance`].

mod approval_keys;
pub(crate) mod changes;
pub(crate) mod configuration;
pub(crate) mod epochs;
pub mod keygen;
mod member_names;
mod proposals;
pub(crate) mod statements;
pub(crate) mod time_recovery;
