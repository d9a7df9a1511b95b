//! Diagnoses a cluster, and carries its operators' proposals and decisions.

pub(crate) mod deciding;
pub(crate) mod delegation;
pub mod denial;
pub mod diagnosis;
pub mod health;
pub mod probe;
pub(crate) mod proposals;
pub(crate) mod safeguards;
pub(crate) mod upgrade;
