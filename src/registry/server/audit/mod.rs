//! An auditor: it holds no key share, executes the cluster's log itself, and compares what the cluster signs and serves.
//!
//! | Module | Role |
//! |---|---|
//! | `follower` | Runs an observer replica on the auditor's own database |
//! | `sources` | Carries its requests over HTTP |
//! | `roots` | Compares signed state roots with computed ones |
//! | `forks` | Detects the blocks of a second history |
//! | `served` | Checks DNS answers and certificates |
//! | `divergence`, `gaps` | Examine a root that differs, and a checkpoint that the log does not reach |
//! | `recoveries` | Verifies a forced recovery, and leaves the history that it gave up |
//! | [`evidence`] | The file format, and its offline verification |
//! | `directory` | The files that outlast a restart |
//!
//! The observer receives only the signed roots that it has reproduced. Its database therefore always names a good root,
//! and it never starts a state sync by itself. A finding counts as proven only if [`evidence::Evidence::verify`] accepts it.

mod directory;
mod divergence;
mod dns;
pub mod evidence;
mod follower;
mod forks;
mod gaps;
mod recoveries;
mod replay;
mod roots;
mod served;
mod sources;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::directory::Directory;
use self::evidence::{Evidence, ProvenTitle};
use self::follower::Follower;
use self::sources::{Reply, Sources};
use crate::limits::{AUDIT_GRACE, AUDIT_PRUNED_PATIENCE, RETRY_INTERVAL};
use torrens_client::configuration::ProvenConfiguration;
use torrens_client::head::ChainedHead;
use torrens_client::report::receipt::Receipt;
use torrens_client::{Client, Recovery};
use torrens_machine::genesis::Genesis;
use torrens_machine::storage::signed_state::SignedState;
use torrens_registry::protocol::head::SignedHead;
use torrens_state::message::PeerMessage;
use torrens_state::rosters::Attestations;
use torrens_zone::name::Name;

pub struct Options {
    pub dir: PathBuf,
    /// The text of the cluster file.
    pub cluster_file: String,
    /// Names to check in every pass, besides the sample.
    pub names: Vec<Name>,
    /// How many names, and how many certificates, each pass samples.
    pub sample: usize,
    /// DER certificates, each with the name of its file.
    pub certificates: Vec<(String, Vec<u8>)>,
    /// Receipts whose state roots are compared too, each with the name of its file.
    pub receipts: Vec<(String, Receipt)>,
    /// How long to wait for blocks and signatures.
    pub patience: Duration,
}

/// Something that more than f members must have done.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Violation {
    pub kind: String,
    pub statement: String,
    /// The evidence, relative to the auditor's directory. `None` if the violation cannot be proven offline.
    pub evidence: Option<PathBuf>,
}

/// A part of the log that the auditor has not executed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Gap {
    /// The height of the last good root before it, or 0.
    pub from_height: u64,
    pub to_height: u64,
    pub operations: u64,
    /// The number of titles whose owners or protection changed in it. 0 if `from_height` is.
    pub changed_titles: usize,
    /// The first of them.
    pub changed_names: Vec<String>,
    /// The directory with the state before it, relative to the auditor's.
    pub state_before: Option<PathBuf>,
}

/// The result of one pass.
#[derive(Clone, Default, Debug)]
pub struct Pass {
    /// The newest signed root that the auditor has reproduced, or the checkpoint that it started from.
    pub good_root: Option<SignedHead>,
    /// The directory that `torrens network plan --from` takes for that root.
    pub good_directory: PathBuf,
    /// All gaps so far, and whether this pass skipped history after a good root.
    pub gaps: Vec<Gap>,
    pub has_new_gap: bool,
    /// The files of the receipts whose roots are in a part of the log that this run has not executed.
    pub unchecked_receipts: Vec<String>,
    pub violations: Vec<Violation>,
    /// Answers that the state does not explain, but that one faulty replica could have given.
    pub unexplained: Vec<String>,
    /// What could not be checked.
    pub notes: Vec<String>,
    /// Why the auditor has not reached the cluster's latest root.
    pub incomplete: Option<String>,
    pub answers: usize,
    pub certificates: usize,
}

/// No replica supplied what a new auditor starts from.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub struct Unreachable(anyhow::Error);

pub struct Auditor {
    options: Options,
    client: Arc<Client>,
    genesis: Arc<Genesis>,
    directory: Directory,
    follower: Follower,
    sources: Sources,
    recoveries: Vec<Recovery>,
    /// Whether the client had a post-quantum cluster file when this run began.
    was_post_quantum: bool,
    /// The titles in [`Options::receipts`].
    receipts: Vec<ProvenTitle>,
    /// The height of each receipt's root, or `None` if the auditor had passed it before this run.
    receipt_heights: Vec<Option<u64>>,
    /// Where the rotating samples continue.
    cursor: served::Cursor,
    next_tick: Instant,
    pass: Pass,
    tell: Box<dyn Fn(&str) + Sync>,
}

impl Auditor {
    /// Opens or creates the auditor's directory. `tell` receives progress.
    pub async fn open(client: Client, options: Options, tell: Box<dyn Fn(&str) + Sync>) -> anyhow::Result<Self> {
        let was_post_quantum = client.anchor().is_post_quantum();
        let client = Arc::new(client);
        let (directory, store, genesis) = Directory::open(&options, &client, &*tell).await?;
        tell("loading the state");
        let genesis = Arc::new(genesis);
        let mut auditor = Self {
            follower: Follower::start(&options.dir, Arc::clone(&genesis), store)?,
            sources: Sources::new(Arc::clone(&client)),
            options,
            client,
            genesis,
            directory,
            recoveries: Vec::new(),
            was_post_quantum,
            receipts: Vec::new(),
            receipt_heights: Vec::new(),
            cursor: served::Cursor::random(),
            next_tick: Instant::now(),
            pass: Pass::default(),
            tell,
        };
        auditor.follower.roots.resume(auditor.directory.mismatch());
        if !auditor.options.receipts.is_empty() {
            let added = auditor.add_receipts().await;
            auditor.keep_findings(added)?;
        }
        Ok(auditor)
    }

    async fn add_receipts(&mut self) -> anyhow::Result<()> {
        self.client.refresh_after_miss().await;
        self.follow_recoveries().await?.map_err(|error| Unreachable(error.into()))?;
        let Self { client, follower, .. } = self;
        for (file, receipt) in &self.options.receipts {
            let root = client.anchor().verify_root(&receipt.head);
            let root = root.with_context(|| format!("{file}: its state root is not signed by this cluster"))?;
            client.check_root(&root).with_context(|| format!("cannot use {file}"))?;
            follower.extend_chain(&root.chain);
            self.receipt_heights.push(follower.roots.add(root.signed).then_some(root.signed.head.height));
            self.receipts.extend(ProvenTitle::from_receipt(receipt));
        }
        Ok(())
    }

    /// Catches up and runs every check once. After a violation, it only repeats that result.
    pub async fn check(&mut self) -> anyhow::Result<Pass> {
        if !self.directory.has_violations() {
            let checked = self.check_log_and_answers().await;
            self.keep_findings(checked)?;
            if let Some(mismatch) = self.follower.roots.mismatch() {
                self.examine(mismatch).await?;
            }
            self.pass.notes.extend(self.sources.failures());
        }
        // A later run repeats this if it fails.
        if self.directory.frozen_root() == Some(None) {
            let frozen = self.freeze();
            self.keep_findings(frozen)?;
        }
        let saved = self.follower.save();
        self.keep_findings(saved)?;
        let record = self.directory.record();
        let is_skipped = |height| record.gaps.iter().any(|gap| gap.from_height < height && height <= gap.to_height);
        let receipts = self.options.receipts.iter().zip(&self.receipt_heights);
        let unchecked = receipts.filter(|(_, height)| height.is_none_or(is_skipped));
        Ok(Pass {
            unchecked_receipts: unchecked.map(|((file, _), _)| file.clone()).collect(),
            good_root: self.directory.frozen_root().unwrap_or(self.follower.roots.good()),
            good_directory: self.directory.good_directory(),
            gaps: record.gaps.clone(),
            violations: record.violations.clone(),
            ..std::mem::take(&mut self.pass)
        })
    }

    async fn check_log_and_answers(&mut self) -> anyhow::Result<()> {
        self.pass.incomplete = self.catch_up().await?;
        if self.can_follow() && self.pass.incomplete.is_none() {
            self.check_served().await?;
        }
        Ok(())
    }

    /// Saves a mismatch or fork. Once there is a finding, an error in `result` becomes a note, so that it cannot hide it.
    fn keep_findings(&mut self, result: anyhow::Result<()>) -> anyhow::Result<()> {
        let saved = match (self.follower.roots.mismatch(), self.follower.forks.first()) {
            _ if self.directory.has_violations() => Ok(()),
            (Some(mismatch), _) => self.directory.hold(mismatch),
            (None, Some(fork)) => self.record_violation("conflict", fork.to_string(), None),
            (None, None) => return result,
        };
        for note in [result, saved].into_iter().filter_map(Result::err).map(|error| format!("{error:#}")) {
            if !self.pass.notes.contains(&note) {
                self.pass.notes.push(note);
            }
        }
        Ok(())
    }

    /// Follows the log between two passes. It returns early if a signed root differs, or on learning of a forced recovery.
    pub async fn follow(&mut self, duration: Duration) -> anyhow::Result<()> {
        let was_before = self.is_before_recovery();
        self.follow_until(duration, |auditor| !auditor.can_follow() || auditor.is_before_recovery() && !was_before)
            .await
            .map(drop)
    }

    /// Writes everything to disk.
    pub fn close(mut self) -> anyhow::Result<()> {
        let saved = self.follower.save();
        self.keep_findings(saved)
    }

    fn can_follow(&self) -> bool {
        self.follower.roots.mismatch().is_none()
            && self.follower.forks.first().is_none()
            && !self.directory.has_violations()
    }

    /// Returns whether `is_done` held within the time.
    async fn follow_until(&mut self, within: Duration, is_done: impl Fn(&Self) -> bool) -> anyhow::Result<bool> {
        let deadline = Instant::now() + within;
        while !is_done(self) {
            if Instant::now() >= deadline {
                return Ok(false);
            }
            self.step().await?;
        }
        Ok(true)
    }

    /// Follows the log while `work` runs on another task.
    async fn follow_during<T: Send + 'static>(
        &mut self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let task = tokio::spawn(work);
        while !task.is_finished() {
            self.step().await?;
        }
        Ok(task.await?)
    }

    async fn step(&mut self) -> anyhow::Result<()> {
        let exchanged = self.exchange().await;
        self.keep_findings(exchanged)
    }

    /// Sends the requests that are due, and handles one reply or one tick.
    async fn exchange(&mut self) -> anyhow::Result<()> {
        if Instant::now() >= self.next_tick {
            self.next_tick = Instant::now() + RETRY_INTERVAL;
            if let Some(proven) = self.client.configuration() {
                self.follower.extend_chain(&proven.configuration().head_keys);
                self.follower.extend_rosters(&proven.configuration().rosters, self.was_post_quantum);
            }
            self.follower.tick(self.sources.reachable())?;
        }
        self.sources.poll(self.follower.top());
        for (to, message) in self.follower.take_requests() {
            self.sources.send(to, message);
        }
        match self.sources.next(self.next_tick).await {
            Some((from, Reply::Page(page))) => {
                let (page, mut attestations) = *page;
                attestations.resize(page.roots.len(), None);
                for (root, attestations) in page.roots.into_iter().zip(attestations) {
                    if let Some(root) = root.filter(|root| self.is_comparable(&root.head))
                        && !self.follower.has_attestations(&root)
                        && self.is_attested(&root, attestations.as_ref())
                    {
                        self.follower.offer(root, attestations);
                    }
                }
                if !self.is_before_recovery() && !self.is_before_migration() {
                    self.follower.receive(from, PeerMessage::Blocks(page.blocks))?;
                }
            }
            Some((from, Reply::Message(message))) => self.follower.receive(from, message)?,
            None => {}
        }
        if self.follower.take_staged() {
            self.cross_gap()?;
        }
        Ok(())
    }

    /// Follows the log to the newest root that the replicas have now. Returns the reason if that fails.
    async fn catch_up(&mut self) -> anyhow::Result<Option<String>> {
        let (started, patience) = (Instant::now(), self.options.patience);
        let (mut target, mut progress, mut progressed) = (None, self.follower.progress(), started);
        let mut has_prompted = false;
        self.sources.poll_soon();
        while self.can_follow() {
            self.step().await?;
            if let Err(error) = self.follow_recoveries().await? {
                return Ok(Some(error.why));
            }
            if self.is_before_recovery() {
                target = None;
            } else if target.is_none() && self.sources.have_answered(started) {
                target = Some(self.follower.roots.highest());
            }
            if target.is_some_and(|height| self.follower.roots.has_compared(height)) {
                break;
            }
            let now = self.follower.progress();
            // New blocks are no progress at the end of the log: they may never lead to the root.
            if std::mem::replace(&mut progress, now) != now && (now.1.is_some() || !self.sources.are_at_end()) {
                progressed = Instant::now();
            }
            let (height, stalled) = (self.follower.height(), progressed.elapsed());
            (self.tell)(&match now.1 {
                Some(sync) => format!("copying the checkpoint: {} of {} KiB", sync.done >> 10, sync.total >> 10),
                None => format!("executing the log: height {height} of {}", self.follower.roots.highest().max(height)),
            });
            // A root that was not due at the last height is wrong only once the log goes on, so give it a reason to.
            if stalled >= AUDIT_GRACE && !has_prompted && !self.follower.roots.has_compared(height) {
                has_prompted = true;
                let stamped = self.follow_during(served::time_stamps(Arc::clone(&self.client), Vec::new())).await?;
                self.pass.notes.extend(stamped.err());
                progressed = Instant::now();
                continue;
            }
            let is_pruned = stalled >= AUDIT_PRUNED_PATIENCE && self.sources.have_pruned(self.follower.top());
            let needs_checkpoint =
                is_pruned || stalled >= patience || self.is_before_recovery() || self.is_before_migration();
            if needs_checkpoint && self.follower.begin_sync(self.sources.reachable())? {
                progressed = Instant::now();
            } else if stalled >= patience {
                return Ok(Some(match target {
                    Some(signed) => format!(
                        "the cluster has signed a state root at height {signed}, but serves the log only to {height}"
                    ),
                    None => "no replica serves the log".into(),
                }));
            }
        }
        Ok(None)
    }

    /// Whether the state is from before a migration that preceded this run. Anybody could have signed the blocks after it.
    fn is_before_migration(&self) -> bool {
        self.was_post_quantum && self.follower.machine().configuration().rosters.is_empty()
    }

    fn is_attested(&self, root: &SignedHead, attestations: Option<&Attestations>) -> bool {
        let attests = |proven: Arc<ProvenConfiguration>| {
            attestations.is_some_and(|it| proven.configuration().rosters.attest(&root.head, it))
        };
        !self.client.anchor().is_post_quantum() || self.client.configuration().is_some_and(attests)
    }

    fn chained(&self, root: SignedHead) -> ChainedHead {
        ChainedHead::new(root, self.follower.chain())
    }

    /// Records the violation that `evidence` proves, if it proves one.
    fn prove(&mut self, evidence: &Evidence) -> anyhow::Result<Result<(), evidence::Unproven>> {
        (self.tell)("verifying the evidence");
        let proven = match evidence.verify(self.client.anchor()) {
            Ok(proven) => proven,
            Err(why) => return Ok(Err(why)),
        };
        self.record_violation(proven.kind, proven.statement, Some(evidence))?;
        Ok(Ok(()))
    }

    /// Records the violation even if its evidence cannot be written.
    fn record_violation(&mut self, kind: &str, statement: String, evidence: Option<&Evidence>) -> anyhow::Result<()> {
        let written = evidence.map(|evidence| self.directory.write_evidence(kind, evidence)).transpose();
        let evidence = written.as_ref().ok().cloned().flatten();
        let added = self.directory.add_violation(Violation { kind: kind.into(), statement, evidence });
        self.keep_findings(added.and(written.map(drop)))
    }

    fn freeze(&mut self) -> anyhow::Result<()> {
        let kept = self.good_state().and_then(|state| state.map_or(Ok(()), |state| self.directory.freeze(&state)));
        kept.context("cannot keep the last good state")
    }

    /// The state at the last good root, if there is one.
    fn good_state(&mut self) -> anyhow::Result<Option<Arc<SignedState>>> {
        let Some(root) = self.follower.roots.good() else { return self.directory.state_set_aside(&*self.tell) };
        self.follower.save()?;
        self.directory.state_at(root, &*self.tell).map(Some)
    }
}
