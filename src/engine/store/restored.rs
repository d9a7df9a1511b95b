//! The own record of a restored store, which may be older than the replica's last block.

use crate::{Batch, Durability, Local, Read, Store, StoreError};

/// Makes the own record count as missing until the replica stores its next block.
pub fn invalidate_own_record(store: &mut impl Store) -> Result<(), StoreError> {
    let local = [(Local::Lost, store.own_last()?.round.to_be_bytes().to_vec())].into();
    store.commit(Batch { local, ..Batch::default() }, Durability::Sync)
}

/// The round in the own record when the store was last restored, or 0 if it replaced a lost one.
pub fn lost_at(store: &impl Read) -> Result<Option<u64>, StoreError> {
    Ok(store.local(Local::Lost)?.map(|round| round.try_into().map_or(0, u64::from_be_bytes)))
}
