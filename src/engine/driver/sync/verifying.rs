//! Verifies the manifest, the rows and the blocks that peers send, before they are staged.

use std::collections::BTreeMap;
use std::ops::Range;

use super::staged::{StagedBucket, is_read_again};
use super::{Asked, Job, Layout, Step, Sync};
use crate::limits::SYNC_CHUNK;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::ed25519::{FrequentKey, PublicKey};
use torrens_core::crypto::merkle::{BUCKETS, BucketDigest, root_of};
use torrens_core::mutants::{Mutant, planted};
use torrens_core::rows::{Row, read_rows};
use torrens_order::{BlockRef, OrderPublic, VerifiedBlock};
use torrens_store::Batch;
use torrens_store::serve::{read_manifest, starts};

impl Sync {
    pub(super) fn take_manifest(&mut self, bytes: &[u8]) -> Result<Option<Batch>, String> {
        let is_signed = |buckets: &_| root_of(buckets) == Some(self.signed.head.root);
        let sound = read_manifest(bytes).filter(|buckets| is_signed(buckets) || planted(Mutant::ManifestUnverified));
        let layout = sound.and_then(|buckets| Some(Layout { starts: starts(&buckets)?, buckets }));
        let layout = layout.ok_or("a manifest that does not match the signed state root")?;
        self.waiting.clear();
        let mut left_over = Batch::default();
        let mut run: Option<Range<usize>> = None;
        for bucket in 0..BUCKETS {
            let staged = self.staged.get(&bucket);
            let there = staged.is_some_and(|staged| staged.digest == layout.buckets[bucket]);
            if let Some(staged) = staged.filter(|_| there) {
                self.done += staged.digest.bytes;
                let round = self.signed.head.round;
                self.frontier.extend(staged.blocks.iter().filter(|block| is_read_again(block, round)));
            } else if layout.buckets[bucket].bytes == 0 {
                left_over.rows.extend(self.staged.remove(&bucket).iter().flat_map(StagedBucket::delete));
            }
            let fits = run
                .as_ref()
                .is_some_and(|run| layout.starts[bucket + 1] - layout.starts[run.start] <= SYNC_CHUNK as u64);
            if there || !fits {
                self.waiting.extend(run.take());
            }
            if !there && layout.buckets[bucket].bytes > 0 {
                run = Some(run.map_or(bucket, |run| run.start)..bucket + 1);
            }
        }
        self.waiting.extend(run);
        self.layout = Some(layout);
        Ok((!left_over.is_empty()).then_some(left_over))
    }

    /// Verifies a run of buckets against the manifest, and returns the batch that stages their rows.
    pub(super) fn check(&mut self, run: &Range<usize>, bytes: &[u8]) -> Result<Option<Batch>, String> {
        let layout = self.layout.as_ref().expect("runs are cut from the manifest");
        let mut batch = Batch::default();
        let mut staged = Vec::new();
        let begin = layout.starts[run.start];
        let round = self.signed.head.round;
        for bucket in run.clone() {
            let of_bucket = (layout.starts[bucket] - begin) as usize..(layout.starts[bucket + 1] - begin) as usize;
            let rows = read_rows(&bytes[of_bucket]);
            let digest = rows.as_ref().and_then(|rows| BucketDigest::of_rows(bucket, rows.iter().copied()));
            let expected = layout.buckets[bucket];
            if digest != Some(expected) && !planted(Mutant::ChunkUnverified) {
                return Err(format!("state rows that do not match the manifest for bucket {bucket}"));
            }
            // A late answer can overlap with another.
            if self.is_staged(bucket) {
                continue;
            }
            batch.rows.extend(self.staged.get(&bucket).into_iter().flat_map(StagedBucket::delete));
            let mut there = StagedBucket { digest: expected, ..StagedBucket::default() };
            for (table, key, value) in rows.into_iter().flatten() {
                there.add(table, key, value, round);
                batch.rows.push(Row::put(table, key, value.to_vec()));
            }
            there.keys.shrink_to_fit();
            staged.push((bucket, there));
        }
        for (_, there) in &staged {
            self.done += there.digest.bytes;
            self.frontier.extend(&there.blocks);
        }
        self.staged.extend(staged);
        Ok(Some(batch))
    }

    pub fn is_missing(&self, block: &BlockRef) -> bool {
        self.frontier.contains(block)
    }

    /// Stages those blocks from `from` that are still missing. Excludes it if it was asked for blocks and sent none of them.
    pub fn receive_blocks(
        &mut self,
        from: ReplicaId,
        blocks: &[Vec<u8>],
        public: &OrderPublic,
        peers: ReplicaSet,
    ) -> Vec<Step> {
        let is_fetching_rows = self.jobs.values().any(|job| job.is_awaited() && !matches!(job.what, Asked::Blocks));
        let is_excluded = self.given_up.contains(from) && !self.jobs.contains_key(&from);
        if self.layout.is_none() || !self.waiting.is_empty() || is_fetching_rows || is_excluded {
            return Vec::new();
        }
        let wanted = |bytes| Some((VerifiedBlock::peek(public, bytes).filter(|it| self.is_missing(it))?, bytes));
        let wanted: BTreeMap<BlockRef, &[u8]> = blocks.iter().map(Vec::as_slice).filter_map(wanted).collect();
        let is_signed = |(name, bytes): (&BlockRef, &&[u8])| {
            let key = self.block_key(name.author, public).and_then(|key| self.with_member_key(name.author, key));
            key.is_some_and(|key| VerifiedBlock::has_signatures_of(bytes, name, &key))
        };
        if !wanted.iter().all(is_signed) {
            self.give_up(from);
            let mut steps = vec![Step::Fault { culprit: from, what: "a block with an invalid signature".into() }];
            steps.extend(self.go_on(peers));
            return steps;
        }
        self.frontier.retain(|name| !wanted.contains_key(name));
        let blocks = wanted.into_iter().map(|(name, bytes)| (name.round, name.author, name.digest, bytes.to_vec()));
        let batch = Batch { blocks: blocks.collect(), ..Batch::default() };
        if !matches!(self.jobs.get(&from), Some(Job { what: Asked::Blocks, .. })) && batch.is_empty() {
            return Vec::new();
        }
        if batch.is_empty() {
            self.give_up(from);
        } else if matches!(self.jobs.get(&from), Some(Job { what: Asked::Blocks, .. })) {
            self.jobs.remove(&from);
            self.given_up.remove(from);
        }
        let mut steps = Vec::new();
        if !batch.is_empty() {
            steps.push(Step::Stage(batch));
        }
        steps.extend(self.go_on(peers));
        steps
    }

    /// The block key of `seat` in the checkpoint's epoch, once all rows are staged. A state without a configuration is of
    /// epoch 0, and so is this replica, whose parameters are `public`.
    fn block_key(&self, seat: ReplicaId, public: &OrderPublic) -> Option<PublicKey> {
        let keys = match self.staged.values().find_map(|bucket| bucket.block_keys.as_ref()) {
            None => return public.identities.get(seat.index()).map(|key| key.key()),
            Some((epoch, keys)) if *epoch == self.signed.head.epoch => keys,
            Some(_) => self.staged.values().find_map(|bucket| bucket.previous_block_keys.as_ref())?,
        };
        keys.get(seat.index()).copied()
    }

    /// Adds the post-quantum key of `seat` to its block key, if the checkpoint's epoch has a roster.
    fn with_member_key(&self, seat: ReplicaId, key: PublicKey) -> Option<FrequentKey> {
        let rosters = self.staged.values().find_map(|bucket| bucket.rosters.as_ref());
        let Some(roster) = rosters.and_then(|it| it.in_epoch(self.signed.head.epoch)) else { return Some(key.into()) };
        let keys = self.staged.values().find_map(|bucket| bucket.member_keys.as_ref())?;
        Some(FrequentKey::from(key).countersigned_by(keys.get(roster.members.get(seat.index())?)?.clone()))
    }
}
