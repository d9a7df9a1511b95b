//! Reads the state at a signed root from a replica's directory or a backup, without changing it.

use std::path::Path;

use anyhow::{Context, anyhow, bail};
use tempfile::TempDir;

use super::attestation;
use crate::config::ReplicaConfig;
use crate::config::row_file::{History, Stored};
use crate::config::streamed_inheritance::initial_state;
use crate::node::founding::ceremony::cluster_file;
use torrens_client::{Cluster, input};
use torrens_core::rows::Table;
use torrens_machine::genesis::Genesis;
use torrens_machine::internal::{Replay, SplitState, StateHeader, stored_blocks};
use torrens_machine::storage::recovery::stored_progress;
use torrens_machine::storage::signed_state::{SignedState, check_signature};
use torrens_registry::governance::CONFIGURATION_ROW;
use torrens_registry::protocol::head::SignedHead;
use torrens_registry::protocol::progress::Progress;
use torrens_store::rocks::{PinnedDatabase, RocksReader, RocksStore, copies};
use torrens_store::tree::RowDigests;
use torrens_store::{Local, Read, Store};

pub struct Export {
    pub state: SignedState,
    /// How many operations the replica executed after the root.
    pub left_out: u64,
}

/// The data directory of the replica in `home`. A copy of a replica's directory has its own, whatever its configuration says.
pub(super) fn data_directory(home: &Path) -> anyhow::Result<std::path::PathBuf> {
    let (inner, config) = (home.join("data"), home.join("replica.toml"));
    if inner.is_dir() {
        return Ok(inner);
    }
    if !config.try_exists().with_context(|| format!("cannot read {}", home.display()))? {
        bail!("{} is not a replica's directory or a backup", home.display());
    }
    Ok(ReplicaConfig::read(&config)?.data)
}

/// The state at `root`, or at the newest signed root that the replica has. The replica may be running.
pub fn export(home: &Path, root: Option<SignedHead>, tell: &dyn Fn(&str)) -> anyhow::Result<Export> {
    let survivor = Survivor::open(home, tell)?;
    let (state, history) = survivor.state_at(root, tell)?;
    let left_out = survivor.progress.position.saturating_sub(state.root().head.position);
    let (mut header, mut tables) = state.into_parts();
    // Auditors export older roots too, whose attestations are gone. Only a successor's plan refuses such a state.
    let _ = attestation::add(&mut header, &tables, std::slice::from_ref(&survivor), None);
    history.for_each(&mut |key, value| {
        tables.entry(Table::History).or_default().push((key.to_vec(), value.to_vec()));
        Ok(())
    })?;
    Ok(Export { state: SignedState::verify(header, tables, RowDigests::default())?, left_out })
}

/// A scratch copy of a replica's database.
pub(super) struct Survivor<'a> {
    pub home: &'a Path,
    pub genesis: Genesis,
    pub progress: Progress,
    pub newest_root: Option<SignedHead>,
    pub store: RocksStore,
    cluster: String,
    /// Dropped after the store.
    scratch: TempDir,
}

impl<'a> Survivor<'a> {
    pub fn open(home: &'a Path, tell: &dyn Fn(&str)) -> anyhow::Result<Self> {
        let (data, file) = (data_directory(home)?, cluster_file(home));
        let (_, cluster) = Cluster::restore(&input::read_text(&file)?, &file)?;
        tell("copying the database");
        let scratch = tempfile::tempdir().context("cannot create a temporary directory")?;
        PinnedDatabase::open(&data)?.copy_to(scratch.path(), |_| {})?;
        let unusable = || format!("cannot read the database in {}: use another replica's, or a backup", data.display());
        let store = RocksStore::open_any(scratch.path()).with_context(unusable)?;
        let genesis = Genesis::from_bytes(&store.genesis().with_context(unusable)?)?;
        let progress = stored_progress(&store).with_context(unusable)?;
        let newest_root = newest_root(&store, progress.height).with_context(unusable)?;
        Ok(Self { home, genesis, progress, newest_root, store, cluster, scratch })
    }

    /// The verified state at `root` or the newest one. Its history is returned separately, and stays on disk.
    pub fn state_at(&self, root: Option<SignedHead>, tell: &dyn Fn(&str)) -> anyhow::Result<(SignedState, History)> {
        let (store, home, executed) = (&self.store, self.home.display(), self.progress.height);
        let Some(root) = root.or(self.newest_root) else {
            bail!("{home} has no signed state root: use a replica that has run with its cluster");
        };
        let height = root.head.height;
        let failed = || format!("cannot get the state at height {height} from {home}");
        check_signature(
            &self.genesis,
            store.get(Table::Meta, CONFIGURATION_ROW).with_context(failed)?.as_deref(),
            &root,
        )?;
        if height > executed {
            bail!("the state root is at height {height}, but {home} ends at height {executed}");
        }

        tell(&format!("rebuilding and verifying the state at height {height}"));
        // Rows can change while the height stands still, so even those of the right height may not match.
        let mut result = (height == executed).then(|| self.rebuild(root, Some(store.reader())));
        let mut checkpoints = copies(self.scratch.path())?;
        checkpoints.retain(|checkpoint| *checkpoint <= height);
        checkpoints.sort_unstable();
        while !result.as_ref().is_some_and(Result::is_ok) {
            let Some(checkpoint) = checkpoints.pop() else {
                if store.next_round(0)? == Some(1) {
                    result = Some(self.rebuild(root, None));
                }
                break;
            };
            result =
                Some(store.copy(checkpoint).map_err(anyhow::Error::from).and_then(|copy| self.rebuild(root, copy)));
        }
        result
            .ok_or_else(|| anyhow!("{home} no longer has the state at height {height}: use an older backup"))?
            .with_context(failed)
    }

    /// Executes the stored blocks from `base`, or from the genesis.
    fn rebuild(&self, root: SignedHead, base: Option<RocksReader>) -> anyhow::Result<(SignedState, History)> {
        let genesis = &self.genesis;
        let (mut replay, stored) = match base {
            Some(base) => (Replay::new(genesis, SplitState::from_store(&base)?)?, Stored::Database(Box::new(base))),
            None => {
                let (stored, rows) = initial_state(self.home, genesis)?;
                (Replay::from_genesis(genesis, rows)?, stored)
            }
        };
        replay.run_to(root.head.height, &|recovered| stored_blocks(&[&self.store], recovered))?;
        let SplitState { tables, history: changes } = replay.finish()?;
        let (history, mut digests) = (History { stored, changes }, RowDigests::default());
        history.for_each(&mut |key, value| {
            digests.add(Table::History, key, value);
            Ok(())
        })?;
        let header = StateHeader {
            genesis: genesis.clone(),
            root,
            cluster: self.cluster.clone(),
            blocks: Vec::new(),
            attested: None,
        };
        Ok((SignedState::verify(header, tables, digests)?, history))
    }
}

fn newest_root(store: &RocksStore, executed: u64) -> anyhow::Result<Option<SignedHead>> {
    let stored = [store.local(Local::Head)?, store.local(Local::Checkpoint)?].into_iter().flatten();
    let roots = stored.filter_map(|bytes| SignedHead::from_bytes(&bytes));
    Ok(roots.filter(|root| root.head.height <= executed).max_by_key(|root| root.head.height))
}
