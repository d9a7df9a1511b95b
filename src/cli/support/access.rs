//! Reads who has access to a title, and reports how a command changes that.
//!
//! The registry defines what a grant is. This module turns grants into typed results, from which both the text and the
//! JSON output are derived.

mod change;
mod forecast;
mod list;
mod plan;
mod selector;
mod sweep;
mod timing;
mod unlisted;

pub use self::change::Change;
pub use self::list::{AccessList, granting_record, granting_records};
pub use self::plan::{Plan, Preview};
pub use self::selector::{Selection, Selector};
pub use self::sweep::{Sweep, SweepArgs, without_signer};
pub use self::unlisted::{unlisted_warning, warn_of_unlisted};
pub use torrens_client::internal::grants::{Entry, Kind, Rule};
