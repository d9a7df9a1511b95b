//! Reads who has access to a title, and reports how a command changes that.
//!
//! The registry defines what a grant is. This module turns grants into typed results, from which both the text and the
//! JSON output are derived.

#[path = "../../registry/client/owning/access/change.rs"]
mod change;
#[path = "../../registry/client/owning/access/forecast.rs"]
mod forecast;
#[path = "../../registry/client/owning/access/list.rs"]
mod list;
#[path = "../../registry/client/owning/access/prediction.rs"]
mod plan;
#[path = "../../registry/client/owning/access/selector.rs"]
mod selector;
#[path = "../../registry/client/owning/access/target.rs"]
mod sweep;
#[path = "../../registry/client/owning/access/timing.rs"]
mod timing;
#[path = "../../registry/client/owning/access/unlisted.rs"]
mod unlisted;

pub use self::change::Change;
pub use self::list::{AccessList, granting_record, granting_records};
pub use self::plan::{Plan, Preview};
pub use self::selector::{Selection, Selector};
pub use self::sweep::{Sweep, SweepArgs, without_signer};
pub use self::unlisted::{unlisted_warning, warn_of_unlisted};
pub use torrens_client::internal::grants::{Entry, Kind, Rule};
