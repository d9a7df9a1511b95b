//! An index of the staged store, by bucket.

use std::collections::BTreeMap;

use crate::heads::SignedHead;
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::crypto::merkle::BucketDigest;
use torrens_core::rows::{Row, Table, read_rows, write_row};
use torrens_order::{BlockRef, settled_block};
use torrens_state::decision::{DECISIONS_ROW, Record};
use torrens_state::epochs::{EPOCHS_ROW, Epochs};
use torrens_state::membership::{CONFIGURATION_ROW, Member, Membership};
use torrens_state::rosters::{MEMBER_KEYS_ROW, MemberKeys, ROSTERS_ROW, Rosters};
use torrens_store::serve::for_each_row;
use torrens_store::tree::RowDigests;
use torrens_store::{Local, Read, StoreError};

/// The data that an interrupted state sync has left in the staged store.
#[derive(Clone, Debug)]
pub struct Staged {
    pub(super) signed: SignedHead,
    pub(super) buckets: StagedBuckets,
}

pub(super) type StagedBuckets = BTreeMap<usize, StagedBucket>;

/// The staged part of one bucket.
#[derive(Clone, Debug)]
pub(super) struct StagedBucket {
    pub(super) digest: BucketDigest,
    /// Its rows without their values, as [`write_row`] writes them.
    pub(super) keys: Vec<u8>,
    /// The blocks that its rows refer to, and that must be fetched.
    pub(super) blocks: Vec<BlockRef>,
    /// The state's epoch and its block keys, if the configuration is in this bucket.
    pub(super) block_keys: Option<(u64, Vec<PublicKey>)>,
    /// The block keys of the previous epoch, which signed the blocks of a closing checkpoint.
    pub(super) previous_block_keys: Option<Vec<PublicKey>>,
    pub(super) decisions: Option<Vec<Record>>,
    pub(super) rosters: Option<Rosters>,
    pub(super) member_keys: Option<Box<MemberKeys>>,
}

impl Staged {
    /// Reads a staged store. Returns `None` if no sync was begun in it.
    pub fn read(store: &dyn Read) -> Result<Option<Self>, StoreError> {
        let Some(signed) = store.local(Local::Checkpoint)?.and_then(|bytes| SignedHead::from_bytes(&bytes)) else {
            return Ok(None);
        };
        let mut digests = RowDigests::default();
        let mut buckets = StagedBuckets::new();
        for_each_row(store, |table, key, value| {
            let bucket = digests.add(table, key, value);
            buckets.entry(bucket).or_default().add(table, key, value, signed.head.round);
        })?;
        for (index, digest) in digests.bucket_digests().into_iter().enumerate() {
            if let Some(bucket) = buckets.get_mut(&index) {
                bucket.digest = digest;
            }
        }
        Ok(Some(Self { signed, buckets }))
    }
}

impl StagedBucket {
    /// Records a row of the state at a head of this round.
    pub(super) fn add(&mut self, table: Table, key: &[u8], value: &[u8], round: u64) {
        write_row(&mut self.keys, table, key, &[]);
        if table == Table::Emitted {
            self.blocks.extend(settled_block(key, value).filter(|block| is_read_again(block, round)));
        }
        let keys_of = |members: Vec<Member>| members.iter().map(|member| member.block_key).collect();
        if (table, key) == (Table::Meta, CONFIGURATION_ROW) {
            self.block_keys = Membership::from_row(value).map(|it| (it.epoch, keys_of(it.members)));
        } else if (table, key) == (Table::Meta, DECISIONS_ROW) {
            self.decisions = Record::from_row(value);
        } else if (table, key) == (Table::Meta, ROSTERS_ROW) {
            self.rosters = Rosters::from_row(value);
        } else if (table, key) == (Table::Meta, MEMBER_KEYS_ROW) {
            self.member_keys = MemberKeys::from_row(value).map(Box::new);
        } else if (table, key) == (Table::Meta, EPOCHS_ROW) {
            let previous = codec::decode::<Epochs>(value, usize::MAX).ok().and_then(|epochs| epochs.previous);
            self.previous_block_keys = previous.map(|(_, members)| keys_of(members));
        }
    }

    /// The changes that delete its rows.
    pub(super) fn delete(&self) -> impl Iterator<Item = Row> {
        let rows = read_rows(&self.keys).expect("written by `write_row`");
        rows.into_iter().map(|(table, key, _)| Row::delete(table, key))
    }
}

impl Default for StagedBucket {
    fn default() -> Self {
        let digest = BucketDigest { bytes: 0, content: Digest::ZERO };
        Self {
            digest,
            keys: Vec::new(),
            blocks: Vec::new(),
            block_keys: None,
            previous_block_keys: None,
            decisions: None,
            rosters: None,
            member_keys: None,
        }
    }
}

/// Whether the block affects consensus time after a head of this round.
pub(super) fn is_read_again(block: &BlockRef, round: u64) -> bool {
    block.round.checked_add(1).is_some_and(|next| next >= round)
}
