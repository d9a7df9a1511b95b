//! Writes a successor's state file from everything that the surviving replicas have.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use super::attestation;
use super::state::{Survivor, data_directory};
use super::unproven::{self, Unproven};
use crate::config::state_file::StateFile;
use crate::node::divergence::{Committees, History, is_marked_diverged};
use torrens_client::head::ChainedHead;
use torrens_core::codec;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::Table;
use torrens_machine::internal::{Replay, SplitState, stored_blocks};
use torrens_machine::storage::signed_state::{Tables, root_to_text};
use torrens_registry::directory::state::{ZONES_ROW, ZoneRegistry};
use torrens_registry::governance::{CONFIGURATION_ROW, Configuration};
use torrens_runtime::internal::catch_panic;
use torrens_store::Read;
use torrens_zone::name::Name;

pub struct Exported {
    /// The registry key after the last inherited commit.
    pub registry: PublicKey,
    /// How many later operations a survivor executed, including refused ones.
    pub left_out: u64,
    pub unproven: Vec<Unproven>,
}

/// Exports exactly the state at `encoded_root`, which may be attested. Without one, exports the newest signed state and the blocks that continue it.
pub fn export_to(
    out: &Path,
    homes: &[PathBuf],
    encoded_root: Option<&[u8]>,
    tell: &dyn Fn(&str),
) -> anyhow::Result<Exported> {
    let root = encoded_root.map(|root| ChainedHead::from_bytes(root).context("the state root is damaged"));
    let root = root.transpose()?.map(|root| root.signed);
    let mut survivors = homes.iter().map(|home| Survivor::open(home, tell)).collect::<Result<Vec<_>, _>>()?;
    survivors.sort_by_key(|survivor| Reverse(survivor.newest_root.map(|root| root.head.height)));
    let (first, others) = survivors.split_first().context("no replica's directory was given")?;
    if let Some(other) = others.iter().find(|other| other.genesis.network() != first.genesis.network()) {
        bail!("{} and {} belong to different clusters", first.home.display(), other.home.display());
    }
    if root.is_none() {
        check_one_history(&survivors)?;
    }
    let from_others = |error| others.iter().find_map(|other| other.state_at(root, tell).ok()).ok_or(error);
    let (state, history) = first.state_at(root, tell).or_else(from_others)?;
    let (mut header, tables) = state.into_parts();
    attestation::add(&mut header, &tables, &survivors, encoded_root)?;

    let (mut position, mut unexecuted) = (header.root.head.position, Vec::new());
    let mut registry = registry_key(&tables);
    if root.is_none() {
        tell("executing the blocks after the state root");
        let token = root_to_text(&header.root);
        let stores: Vec<_> = survivors.iter().map(|survivor| &survivor.store as &dyn Read).collect();
        let mut replay = Replay::new(&first.genesis, SplitState::from_tables(tables.clone()))?;
        #[cfg(debug_assertions)]
        torrens_machine::internal::plant_panic(
            std::fs::read_to_string(first.home.join("planted-panic")).unwrap_or_default().trim(),
        );
        // The blocks may contain the request that halted the old cluster.
        catch_panic(|| replay.run_to_end(&|recovered| stored_blocks(&stores, recovered)).map_err(anyhow::Error::from))
            .unwrap_or_else(|panic| Err(anyhow::Error::msg(panic)))
            .with_context(|| format!("cannot execute the latest blocks; to omit them, pass --root {token}"))?;
        let progress = replay.progress()?;
        (position, unexecuted) = (progress.position, replay.unexecuted()?);
        if progress.height > header.root.head.height {
            header.blocks = replay.proof();
            registry = registry_key(&replay.finish()?.tables);
        }
    }
    let unproven = unproven::list(&survivors, position, unexecuted)?;
    let left_out = survivors.iter().map(|it| it.progress.position.saturating_sub(position)).max().unwrap_or(0);
    tell("writing the state");
    StateFile::write(out, &header, &tables, &history).with_context(|| format!("cannot write {}", out.display()))?;
    Ok(Exported { registry: registry.unwrap_or(first.genesis.registry), left_out, unproven })
}

/// The roots and blocks of a history that a forced recovery discarded still verify, and may be the highest.
fn check_one_history(survivors: &[Survivor<'_>]) -> anyhow::Result<()> {
    for (index, Survivor { home, store, genesis, .. }) in survivors.iter().enumerate() {
        ensure!(
            !is_marked_diverged(&data_directory(home)?),
            "{} has diverged from its cluster: use other survivors, or choose a state with --root",
            home.display()
        );
        let configuration = store.get(Table::Meta, CONFIGURATION_ROW)?.and_then(|row| Configuration::from_row(&row));
        let committees = Committees::new(&genesis.committee, configuration.as_deref());
        for other in survivors[..index].iter().chain(&survivors[index + 1..]) {
            let both = format!("{} and {}", home.display(), other.home.display());
            let compare = || {
                let mut history = History::default();
                let (ours, theirs) = (history.summarize(store)?, History::default().summarize(&other.store)?);
                history.contradicts(store, committees, &ours, &theirs)
            };
            if compare().with_context(|| format!("cannot compare {both}; omit the one that is damaged"))? {
                bail!("{both} have conflicting histories: agree on the one to keep, and omit the other");
            }
        }
    }
    Ok(())
}

/// It is the same in all zones.
fn registry_key(tables: &Tables) -> Option<PublicKey> {
    let (_, row) = tables.get(&Table::Meta)?.iter().find(|(key, _)| key == ZONES_ROW)?;
    let zones: BTreeMap<Name, ZoneRegistry> = codec::decode(row, row.len()).ok()?;
    Some(zones.into_values().next()?.registry)
}
