//! Zones as resolvers, validators, primaries and secondaries see them.

mod classless_zones;
mod corpus;
mod differential;
mod encrypted_dns;
mod hidden_primary;
mod lints;
mod nsec3;
mod portable_records;
mod previous_servers;
mod providers;
mod rollover;
mod root_zone;
mod secondaries;
mod signing_policy;
mod transfers;
mod validators;
mod zone_files;
pub mod zonemd;
mod zones;
