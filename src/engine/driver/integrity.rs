//! Tells a damaged store from one that the software fails to load.

use crate::heads::SignedHead;
use crate::limits::INTEGRITY_CHECK_ROUNDS;
use torrens_core::rows::Table;
use torrens_state::progress::PROGRESS_ROW;
use torrens_store::serve::{for_each_row_of, tree_of};
use torrens_store::{Local, Read, StoreError};

/// Whether the store has exactly what was written to it. This reads everything, but decodes no row and no block.
pub fn is_intact(store: &impl Read) -> Result<bool, StoreError> {
    match verify(store) {
        Err(StoreError::Corrupt { .. }) => Ok(false),
        verdict => verdict,
    }
}

fn verify(store: &impl Read) -> Result<bool, StoreError> {
    // The store verifies the checksum of each value that it returns.
    let mut next = store.next_round(0)?;
    while let Some(from) = next.filter(|round| *round < u64::MAX) {
        let end = from.saturating_add(INTEGRITY_CHECK_ROUNDS);
        store.blocks_in(from..end)?;
        next = store.next_round(end)?;
    }
    for_each_row_of(store, Table::Evidence, |_, _| {})?;
    for local in [Local::Due, Local::Changes, Local::Diverged, Local::Outdated] {
        store.local(local)?;
    }
    let forgot = store.local(Local::Lost)?.or(store.local(Local::GivenUp)?).is_some();
    let has_run = store.local(Local::Head)?.is_some() || store.own_last()?.round > 0 && !forgot;

    let mut tree = tree_of(store)?;
    if store.local(Local::Published)?.is_some_and(|sum| sum != tree.published_sum().0) {
        return Ok(false);
    }
    Ok(match (store.local(Local::Sum)?, store.local(Local::Checkpoint)?) {
        (Some(sum), _) => sum == tree.sum().0,
        // State sync stores no sum.
        (None, Some(signed)) => SignedHead::from_bytes(&signed).is_some_and(|signed| signed.head.root == tree.root()),
        // The genesis has not been written yet.
        (None, None) => !has_run && store.get(Table::Meta, PROGRESS_ROW)?.is_none(),
    })
}
