//! Finds the procedure that returns a member to service, and repairs its directory.
//!
//! [`Examination`] only reads. [`Facts::procedure`] decides, without I/O. [`Examination::repair`] adds what is missing,
//! deletes no database, and can be repeated after an interruption.

mod discarded;
mod examination;
mod procedure;
mod repair;

pub use self::examination::{Backup, Backups, Examination};
pub use self::procedure::{Database, Facts, Procedure};
