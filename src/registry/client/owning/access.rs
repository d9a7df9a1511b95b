//! Reads who has access to a title, and predicts and observes how a request changes that.

mod authors;
mod change;
mod forecast;
mod list;
mod prediction;
mod selector;
mod sweep;
mod target;
mod timing;
mod unlisted;

pub use self::authors::Written;
pub use self::change::{Change, Notes, Setting};
pub use self::list::{AccessList, granting_record, granting_records, protection_of};
pub use self::prediction::{Prediction, pending_request};
pub use self::selector::Holder;
use self::selector::{Selection, Selector};
pub use self::sweep::Sweep;
pub use self::unlisted::unlisted_warning;
use super::grants::{Entry, Kind};
