//! Checks that an operator's secrets and backups still work.
//!
//! A check has two halves. [`Evidence`] is gathered where the secret is, and has only public values. [`Operator`] compares
//! it with the cluster and the replica's directory. This guards against an operator's mistakes, not against the operator.

mod evidence;
mod location;
mod operator;
mod records;
mod root_history;

pub use self::evidence::{Evidence, FoundingShares, Proof};
pub use self::location::Location;
pub use self::operator::{Operator, Standing, has_passphrase};
pub(super) use self::records::{FILE, is_backup_damaged};
pub use self::records::{Item, forget_backup, is_proved, record_new};
