//! Finds the changes in a database that a forced recovery has given up.

use std::collections::BTreeSet;

use super::Examination;
use crate::config::ReplicaConfig;
use torrens_core::codec;
use torrens_core::rows::Table;
use torrens_registry::directory::title::HistoryEntry;
use torrens_state::decision::Terms;
use torrens_store::rocks::open_rows;
use torrens_store::serve::for_each_row_of;
use torrens_zone::name::Name;

impl Examination {
    /// The titles that this replica's database has changed after the cut of `terms`.
    pub fn discarded_titles(&self, terms: &Terms) -> anyhow::Result<BTreeSet<Name>> {
        let store = open_rows(&ReplicaConfig::read(&self.home.join("replica.toml"))?.data)?;
        let mut titles = BTreeSet::new();
        for_each_row_of(&store, Table::History, |key, value| {
            if codec::peek::<HistoryEntry>(value).is_some_and(|entry| entry.position > terms.cut.progress.position) {
                titles.extend(key.split_last_chunk::<8>().and_then(|(name, _sequence)| Name::from_wire(name).ok()));
            }
        })?;
        Ok(titles)
    }
}
