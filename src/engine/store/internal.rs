//! Items that only other crates of this workspace use. They are unstable: any release may change them.

#[cfg(feature = "rocksdb")]
pub use crate::rocks::history_index::{HistoryIndex, HistoryIndexer};
#[cfg(feature = "rocksdb")]
pub use crate::rocks::hold::CopyHold;
#[cfg(feature = "rocksdb")]
pub use crate::rocks::quarantine::{Quarantined, quarantine, quarantined};
