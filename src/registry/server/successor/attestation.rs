//! The attestations of the state from which a post-quantum cluster's successor starts.
//!
//! Specification: `docs/developers/post-quantum-clusters.md#successors`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Context;

use super::state::Survivor;
use crate::config::file;
use crate::node::members::cluster_files;
use torrens_client::Cluster;
use torrens_client::head::ChainedHead;
use torrens_client::internal::post_quantum::FILE;
use torrens_core::rows::Table;
use torrens_driver::internal::stored_attestations;
use torrens_machine::internal::StateHeader;
use torrens_machine::storage::signed_state::Tables;
use torrens_registry::governance::{CONFIGURATION_ROW, Membership};
use torrens_state::rosters::{ROSTERS_ROW, RosterProof, Rosters, load_endorsements};

/// The attested root of a state that an auditor has kept, in that state's directory.
const KEPT_ROOT: &str = "attested-root";

/// Completes the header of a state that has rosters. `given` is the root as the user named it, which may be attested.
pub(super) fn add(
    header: &mut StateHeader,
    tables: &Tables,
    survivors: &[Survivor<'_>],
    given: Option<&[u8]>,
) -> anyhow::Result<()> {
    let meta: BTreeMap<_, _> = tables.get(&Table::Meta).into_iter().flatten().cloned().collect();
    let Some(rosters) = meta.get(ROSTERS_ROW) else { return Ok(()) };
    let rosters = Rosters::from_row(rosters).context("the state's rosters are damaged")?;
    let endorsements = load_endorsements(&meta, &rosters).context("the state's endorsements are damaged")?;
    let head_keys = meta.get(CONFIGURATION_ROW).and_then(|row| Membership::head_keys_from_row(row)).unwrap_or_default();
    let chained = ChainedHead::new(header.root, &head_keys);
    let stored = survivors.iter().filter_map(|it| stored_attestations(&it.store, &header.root.head).ok()?);
    let stored = stored.map(|it| chained.to_attested_bytes(&RosterProof::new(&rosters, &endorsements, it)));
    let kept = survivors.iter().filter_map(|it| fs::read(it.home.join(KEPT_ROOT)).ok());
    let roots: Vec<Vec<u8>> = given.map(<[u8]>::to_vec).into_iter().chain(stored).chain(kept).collect();

    // The last roster has not attested the checkpoint that introduces it. An earlier file then vouches for it.
    let original = Cluster::read(&header.cluster, Path::new("cluster.toml"))?;
    let saved = survivors.iter().filter_map(|it| cluster_files::saved(it.home, header.root.head.network).ok()?);
    let files = original.with_last_roster(&rosters).into_iter().chain(saved).chain([original]);
    let attested = files.filter(Cluster::is_post_quantum).find_map(|cluster| {
        let root = roots.iter().find(|root| cluster.verify_root(root).is_some_and(|it| it.signed == header.root))?;
        Some((cluster.to_toml(), root.clone()))
    });
    header.attested = Some(attested.with_context(|| {
        format!(
            "no survivor has the post-quantum signatures on the state root at height {}: pass a receipt as --root, or omit \
             that option",
            header.root.head.height
        )
    })?);
    Ok(())
}

/// Writes what [`add`] needs into a directory that has only the rows of this state.
pub(crate) fn keep(home: &Path, header: &StateHeader) -> anyhow::Result<()> {
    let Some((cluster, root)) = &header.attested else { return Ok(()) };
    file::replace(&home.join(FILE), cluster.as_bytes(), 0o644)?;
    Ok(file::replace(&home.join(KEPT_ROOT), root, 0o644)?)
}
