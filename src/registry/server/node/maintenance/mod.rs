//! Backs up, checks and recovers a replica's directory, and carries its settings over to another.

pub mod backup;
pub mod carry_over;
pub mod checks;
pub mod recovery;
pub mod setup;
