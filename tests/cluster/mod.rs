//! Founding, operating and monitoring a cluster, including its handling of invalid input.

mod addresses;
mod audit;
mod bad_input;
mod ceremony;
mod check;
mod crypto_corpus;
mod distance;
mod durations;
mod end_to_end;
mod epochs;
mod failure_structures;
mod faulty_replica;
mod founding;
mod host_names;
mod hostile_clients;
mod idle;
pub mod input_files;
mod listeners;
mod members;
pub mod monitoring;
mod peer_corpus;
mod proposals;
mod proxies;
mod secret_files;
mod status;
mod trust;
