//! Owners register, change and protect their titles.

mod access;
mod assignment;
mod deed_growth;
mod deeds;
mod descriptions;
mod editing;
mod expiry;
mod files;
mod hardware_keys;
pub mod keys;
mod notarised;
mod nsupdate;
mod passkeys;
mod post_quantum;
pub mod prefixes;
mod protection;
mod public_keys;
mod quotas;
mod receipts;
mod registration;
mod reverse_imports;
mod signing;
mod truncated_updates;
mod ui;
mod watching;
mod web_page;
