//! The text and JSON that commands of several roles print.

pub mod agenda;
pub mod authorities;
pub mod checks;
pub mod history;
pub mod outage;
pub mod problems;
pub mod recoveries;
pub mod title;
