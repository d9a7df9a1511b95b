//! Limits what one proposer can make all replicas do and store.
//!
//! | Resource | Limit |
//! |---|---|
//! | Processor time | [`budget`], at the prices in [`cost`] and [`reads`] |
//! | Processor time that one owner causes through all proposers | [`pacing`] |
//! | Memory for stored refusals | [`refusal_quota`] |
//! | Permanent storage for names | [`growth`] |
//! | Permanent storage for one title's deed | [`DeedMeter`](torrens_registry::internal::DeedMeter) |

pub mod budget;
pub(crate) mod charging;
pub mod cost;
pub(crate) mod growth;
pub(crate) mod pacing;
mod reads;
pub(crate) mod refusal_quota;
