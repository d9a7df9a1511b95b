//! `torrens agent`, with standard DNS UPDATE and ACME clients.

mod acme_gateway;
mod against_bind;
mod concurrent_writers;
mod deployment;
mod overtaken;
mod public_ca;
mod records;
mod stale_copies;
mod title_zones;
mod tsig;
mod updates;
