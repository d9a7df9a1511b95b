//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub use crate::integrity::is_intact;
pub use crate::pacing::probe::is_probe;
pub use crate::recovery::may_serve;

use torrens_state::head::Head;
use torrens_state::rosters::Attestations;
use torrens_store::{Read, StoreError};

/// The attestations of a signed state root that `replica` keeps, if the cluster is post-quantum.
pub fn attestations<H: crate::Host>(replica: &crate::Replica<H>, head: &Head) -> Option<Attestations> {
    replica.heads.attestations_of(head).cloned()
}

/// The attestations of the newest signed state root or checkpoint in a replica's store.
pub fn stored_attestations(store: &impl Read, head: &Head) -> Result<Option<Attestations>, StoreError> {
    let key = [crate::heads::ATTESTATIONS_PREFIX, &head.digest().0].concat();
    let row = store.get(torrens_core::rows::Table::Evidence, &key)?;
    Ok(row.and_then(|row| torrens_core::codec::decode(&row, row.len()).ok()))
}

/// Whether `replica` accepts only attested state roots.
pub fn knows_roster<H: crate::Host>(replica: &crate::Replica<H>) -> bool {
    !replica.heads.trusted_rosters().is_empty()
}

/// The digests of all rows that `replica` has executed.
pub fn state_tree<H: crate::Host>(replica: &crate::Replica<H>) -> &torrens_store::tree::StateTree {
    replica.heads.tree()
}

/// Stops `replica` from deleting blocks by itself. The shell calls [`prune_below`] instead.
pub fn leave_pruning_to_shell<H: crate::Host>(replica: &mut crate::Replica<H>) {
    replica.heads.is_pruned_by_shell = true;
}

/// Gives up the blocks below `cutoff`, except `kept` rounds below the newest signed checkpoint. Returns the round below
/// which the caller must delete them, or `None` if there are too few.
pub fn prune_below<H: crate::Host>(replica: &mut crate::Replica<H>, cutoff: u64, kept: u64) -> Option<u64> {
    replica.heads.prune_below(cutoff, kept)
}

/// The round below which `replica` has no blocks.
pub fn first_round<H: crate::Host>(replica: &crate::Replica<H>) -> u64 {
    replica.heads.pruned()
}

/// The peers for which `replica` slows consensus, because signing or an epoch change needs them and they lag.
pub fn awaited_peers<H: crate::Host>(replica: &crate::Replica<H>) -> torrens_core::committee::ReplicaSet {
    replica.backpressure.awaited()
}

/// Makes a simulated Byzantine `replica` ignore lagging peers.
pub fn disable_backpressure<H: crate::Host>(replica: &mut crate::Replica<H>) {
    replica.backpressure.is_disabled = true;
}
