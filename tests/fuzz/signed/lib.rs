//! Fuzz targets that sign what they generate, so that boundary values reach the code behind the signature checks.
//!
//! Each target reads its input as a series of choices, and panics if it finds a bug. `../fuzz_targets` runs them under
//! libFuzzer, and `sample.rs` on seeded inputs. They need the test support of a debug build.

#![cfg(debug_assertions)]

mod acme;
mod adversary;
mod cluster;
mod comparison;
pub mod deed_growth;
mod examples;
pub mod full_titles;
mod generator;
mod input;
mod pipeline;
pub mod post_quantum;
mod requests;
mod setup;
pub mod signed_peer_message;
pub mod signed_request;
mod work;

// For the model test in `access`.
pub use examples::{key, name, zone_file};
pub use pipeline::Pipeline;
pub use requests::next_operation;
pub use setup::at_version;

/// The situations that an input has reached.
pub type Coverage = std::collections::BTreeSet<String>;
