//! Records when the current key shares were made.
//!
//! The replicated state has only the start of the refresh schedule, which an abandoned epoch change or a new schedule also
//! resets. The replica therefore keeps the earliest value that it has seen since the last resharing.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::config::file;
use torrens_core::time::Timestamp;

pub(crate) const FILE: &str = "share-age.json";

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShareAge {
    pub resharings: u64,
    pub made: Timestamp,
}

impl ShareAge {
    pub fn read(home: &Path) -> Option<Self> {
        serde_json::from_str(&file::read(&home.join(FILE)).ok()?).ok()
    }

    /// Blocks.
    pub fn record(self, home: &Path) -> anyhow::Result<()> {
        // A replica that has lost its database starts again from the genesis.
        let is_news = |known: Self| (self.resharings, known.made) > (known.resharings, self.made);
        if Self::read(home).is_none_or(is_news) {
            file::replace(&home.join(FILE), &serde_json::to_vec(&self)?, 0o644)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_resharing_makes_the_shares_younger() {
        let home = tempfile::tempdir().unwrap();
        for (resharings, seen, expected) in
            [(0, 10, 10), (1, 50, 50), (1, 70, 50), (0, 10, 50), (1, 40, 40), (2, 90, 90)]
        {
            ShareAge { resharings, made: Timestamp(seen) }.record(home.path()).unwrap();
            assert_eq!(ShareAge::read(home.path()).unwrap().made, Timestamp(expected));
        }
    }
}
