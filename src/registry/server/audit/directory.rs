//! The auditor's directory. `torrens network plan --from` reads it like a replica's.
//!
//! ```text
//! cluster.toml, genesis, inherited.state, data/    as in a replica's directory
//! audit.json                                       gaps and violations
//! evidence/                                        one file for each proven violation
//! last-good/, before-gap-HEIGHT/                   the state at one signed root, with the same layout
//! before-recovery-EPOCH/                           the same, for the last good root of that epoch
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use super::evidence::Evidence;
use super::replay::batch_of;
use super::roots::Mismatch;
use super::{Gap, Options, Violation};
use crate::config::file;
use crate::node::founding::ceremony::cluster_file;
use crate::node::members::origin;
use crate::successor::{attestation, export};
use torrens_client::Client;
use torrens_link::internal::durable;
use torrens_machine::genesis::Genesis;
use torrens_machine::storage::signed_state::{SignedState, parse_root, root_to_text};
use torrens_registry::protocol::head::SignedHead;
use torrens_store::rocks::RocksStore;
use torrens_store::{Durability, Read, Store};
use torrens_zone::name::Name;

const RECORD: &str = "audit.json";
const LAST_GOOD: &str = "last-good";

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Record {
    pub gaps: Vec<Gap>,
    /// The titles whose keys changed in a gap without a chain of signatures, by the height at which it starts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unsigned: BTreeMap<u64, Vec<Name>>,
    pub violations: Vec<Violation>,
    /// The last good root before the first violation.
    last_good: Option<String>,
    /// The last good root before the latest forced recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    before_recovery: Option<String>,
    /// The one or two roots of the first [`Mismatch`]. The replicas may never serve them again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    mismatch: Vec<String>,
}

pub(super) struct Directory {
    home: PathBuf,
    record: Record,
    /// The state that was last rebuilt, until the next gap is crossed. Several findings can need it.
    rebuilt: Option<Arc<SignedState>>,
}

impl Directory {
    pub async fn open(
        options: &Options,
        client: &Client,
        tell: &(dyn Fn(&str) + Sync),
    ) -> anyhow::Result<(Self, RocksStore, Genesis)> {
        let (home, network) = (&options.dir, client.anchor().network);
        let (path, data) = (home.join(RECORD), home.join("data"));
        let record = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).with_context(|| format!("{} is damaged", path.display()))?,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let is_empty = fs::read_dir(home).map_or(true, |mut entries| entries.next().is_none());
                ensure!(is_empty, "{} is not an auditor's directory: choose a new or empty one", home.display());
                Record::default()
            }
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
        };
        let directory = Self { home: home.clone(), record, rebuilt: None };
        if !data.exists() {
            tell("fetching the genesis");
            // The founders' addresses may be out of date. Any request brings the current ones.
            let _ = client.epoch_report().await;
            let origin = origin::fetch_as_client(home, client, network, tell).await.map_err(super::Unreachable)?;
            durable::create_dir_all(home, 0o777).with_context(|| format!("cannot create {}", home.display()))?;
            directory.save()?;
            origin.write(home)?;
            file::replace(&cluster_file(home), options.cluster_file.as_bytes(), 0o644)?;
            create(&data, |path| Ok(RocksStore::create(path, network, &origin.genesis.to_bytes()).map(drop)?))?;
        }
        let store = RocksStore::open(&data, network)?;
        let genesis = Genesis::from_bytes(&store.genesis()?)?;
        Ok((directory, store, genesis))
    }

    pub fn record(&self) -> &Record {
        &self.record
    }

    pub fn has_violations(&self) -> bool {
        !self.record.violations.is_empty()
    }

    /// After a violation, the last good root if there was one.
    pub fn frozen_root(&self) -> Option<Option<SignedHead>> {
        self.has_violations().then(|| self.record.last_good.as_deref().and_then(parse_root))
    }

    pub fn good_directory(&self) -> PathBuf {
        if self.has_violations() { self.home.join(LAST_GOOD) } else { self.home.clone() }
    }

    /// Rebuilds the state at `root` from the database, which must have been flushed.
    pub fn state_at(&mut self, root: SignedHead, tell: &dyn Fn(&str)) -> anyhow::Result<Arc<SignedState>> {
        if let Some(state) = self.rebuilt.take().filter(|state| *state.root() == root) {
            return Ok(Arc::clone(self.rebuilt.insert(state)));
        }
        Ok(Arc::clone(self.rebuilt.insert(Arc::new(export(&self.home, Some(root), tell)?.state))))
    }

    /// Keeps the state at the last good root.
    pub fn freeze(&mut self, state: &SignedState) -> anyhow::Result<()> {
        self.keep(Path::new(LAST_GOOD), state)?;
        self.record.last_good = Some(root_to_text(state.root()));
        self.save()
    }

    pub fn mismatch(&self) -> Option<Mismatch> {
        match &self.record.mismatch[..] {
            [root] => parse_root(root).map(Mismatch::NotReproduced),
            [one, other] => Some(Mismatch::Conflict([parse_root(one)?, parse_root(other)?])),
            _ => None,
        }
    }

    /// Saves the first mismatch, so that the next run examines it if this one is interrupted.
    pub fn hold(&mut self, mismatch: Mismatch) -> anyhow::Result<()> {
        self.record.mismatch = match mismatch {
            _ if !self.record.mismatch.is_empty() => return Ok(()),
            Mismatch::NotReproduced(root) => vec![root_to_text(&root)],
            Mismatch::Conflict(roots) => roots.iter().map(root_to_text).collect(),
        };
        self.save()
    }

    /// Keeps the last good state, before a forced recovery makes the auditor empty its database.
    pub fn set_aside(&mut self, state: &SignedState) -> anyhow::Result<()> {
        self.keep(&before_recovery(state.root()), state)?;
        self.record.before_recovery = Some(root_to_text(state.root()));
        self.save()
    }

    pub fn state_set_aside(&self, tell: &dyn Fn(&str)) -> anyhow::Result<Option<Arc<SignedState>>> {
        let Some(root) = self.record.before_recovery.as_deref().and_then(parse_root) else { return Ok(None) };
        Ok(Some(Arc::new(export(&self.home.join(before_recovery(&root)), Some(root), tell)?.state)))
    }

    /// Writes the evidence of the next violation, and returns its relative path.
    pub fn write_evidence(&self, kind: &str, evidence: &Evidence) -> anyhow::Result<PathBuf> {
        let name = PathBuf::from(format!("evidence/{}-{kind}.evidence", self.record.violations.len() + 1));
        durable::create_dir_all(&self.home.join("evidence"), 0o777)
            .context("cannot create the directory for evidence")?;
        file::replace(&self.home.join(&name), &evidence.to_bytes(), 0o644)?;
        Ok(name)
    }

    pub fn add_violation(&mut self, violation: Violation) -> anyhow::Result<()> {
        self.record.violations.push(violation);
        self.save()
    }

    /// Records a gap before the state is replaced. One that was recorded but never crossed gives way to it.
    pub fn add_gap(&mut self, gap: Gap, unsigned: Vec<Name>, before: Option<&SignedState>) -> anyhow::Result<()> {
        if let Some((name, state)) = gap.state_before.as_ref().zip(before) {
            self.keep(name, state)?;
        }
        self.record.gaps.retain(|earlier| earlier.from_height != gap.from_height);
        self.record.unsigned.insert(gap.from_height, unsigned);
        self.record.gaps.push(gap);
        self.rebuilt = None;
        self.save()
    }

    fn keep(&self, name: &Path, state: &SignedState) -> anyhow::Result<()> {
        create(&self.home.join(name), |path| {
            let genesis = state.genesis();
            let mut store = RocksStore::create(&path.join("data"), genesis.network(), &genesis.to_bytes())?;
            store.commit(batch_of(state), Durability::Sync)?;
            attestation::keep(path, state.header())?;
            Ok(file::replace(&cluster_file(path), state.cluster_file().as_bytes(), 0o644)?)
        })
    }

    fn save(&self) -> anyhow::Result<()> {
        Ok(file::replace(&self.home.join(RECORD), &serde_json::to_vec_pretty(&self.record)?, 0o644)?)
    }
}

pub(super) fn before_recovery(root: &SignedHead) -> PathBuf {
    format!("before-recovery-{}", root.head.epoch).into()
}

/// Fills a directory under another name first, so that a crash leaves no partial one.
fn create(path: &Path, fill: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let remove = |path: &Path| match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    };
    let (partial, failed) = (path.with_extension("partial"), || format!("cannot create {}", path.display()));
    remove(&partial).with_context(failed)?;
    fill(&partial)?;
    remove(path).and_then(|()| durable::rename(&partial, path)).with_context(failed)
}
