//! Loads a replica's state from its store, and verifies it.

use std::cell::RefCell;

use crate::Tuning;
use crate::deciding::APPLIED_KEY;
use crate::heads::{ATTESTATIONS_PREFIX, Head, SCHEDULE_KEY, Schedule, SignedHead, Stored};
use crate::limits::{MAX_HEAD_MESSAGE, MAX_META_ROW, ROWS_AT_A_TIME};
use crate::sync::Staged;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_order::evidence::ACCUSATIONS;
use torrens_order::startup::own_record;
use torrens_order::{
    BlockFault, BlockRef, CLOSING_BLOCKS_KEY, CURSOR_KEY, OrderPublic, Recovered, RecoveryError, VerifiedBlock,
};
use torrens_state::progress::{DamagedState, PROGRESS_ROW, Progress};
use torrens_state::{Epochal, Machine};
use torrens_store::internal::lost_at;
use torrens_store::serve::for_each_row_of;
use torrens_store::tree::{RowDigests, StateTree};
use torrens_store::{Batch, Durability, Local, Store, StoreError};

/// Why a replica cannot start from its store.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    State(#[from] DamagedState),
    #[error(transparent)]
    Order(#[from] RecoveryError),
    #[error("a stored block is damaged: {0}")]
    Block(#[from] BlockFault),
    #[error(
        "this replica stopped earlier because its state diverged from the cluster's: at height {} its state root was \
         {}, but the other replicas signed {}. Keep a copy of its data, and check that the service is deterministic",
        ours.height, ours.root, theirs.root
    )]
    Diverged { ours: Box<Head>, theirs: Box<Head> },
    #[error(
        "the cluster has activated protocol version {version} or later, but this release supports only versions up to \
         {supported}. Install a newer release and restart: no data is lost"
    )]
    Outdated { version: u16, supported: u16 },
}

impl RecoverError {
    /// Whether damage to the store can explain this error. So can a fault of the software.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Store(error) => matches!(error, StoreError::Corrupt { .. }),
            Self::State(_) | Self::Order(_) | Self::Block(_) => true,
            Self::Diverged { .. } | Self::Outdated { .. } => false,
        }
    }
}

/// Creates the machine `M` for [`recover`]. A service typically implements this for its genesis.
pub trait Loader<M> {
    type Error: From<RecoverError>;

    /// The row of [`Table::Meta`] with the active protocol version as a `u16`, if the service has versions.
    const VERSION_ROW: Option<&'static [u8]> = None;

    /// Decodes the stored state, or returns `None` if it has no progress row. [`recover`] verifies the rows afterwards.
    fn load(&self, rows: &dyn Fn(Table) -> TableRows) -> Result<Option<M>, Self::Error>;

    /// The initial state and all of its rows.
    fn genesis(&self) -> Result<(M, Vec<Row>), Self::Error>;

    /// Unstable: like [`Self::genesis`], but may pass rows to `write` instead of returning them, to free their memory early.
    /// Those must not belong to [`Table::Meta`].
    #[doc(hidden)]
    fn genesis_in_parts(
        &self,
        write: &mut dyn FnMut(Vec<Row>) -> Result<(), StoreError>,
    ) -> Result<(M, Vec<Row>), Self::Error> {
        let _ = write;
        self.genesis()
    }

    /// The newest protocol version that this release can execute.
    fn supported_version(&self) -> u16 {
        u16::MAX
    }

    /// Reads what the service wants to serve while the rest loads, and calls `count` for each row. Nothing may be served
    /// unless `may_serve`: after the loss of a disk, the state can be older than what clients have seen.
    fn preload<S: Store>(&self, store: &S, may_serve: bool, count: &mut dyn FnMut()) -> Result<(), Self::Error> {
        let _ = (store, may_serve, count);
        Ok(())
    }
}

/// The state of the machine and of consensus, as loaded from the store.
pub struct Recovery<M> {
    pub machine: M,
    pub order: Recovered,
    /// The round of this replica's last block, from its own record, or `None` after a lost disk or a restore.
    pub own_last: Option<u64>,
    /// Whether the state was ever lost, discarded or restored from a backup.
    pub forgot: bool,
    /// The boot number of this start, which is above any that this replica has had ordered.
    pub boot: u64,
    pub heads: Stored,
    /// The data of a state sync that an earlier process began.
    pub staged: Option<Staged>,
}

/// Loads the state, or writes the genesis if the store is empty, and counts one more start.
///
/// `progress` is called with the number of rows read so far and their total, which is 0 if it is unknown.
pub fn recover<M: Machine, L: Loader<M>, S: Store>(
    peer_id: ReplicaId,
    loader: &L,
    tuning: &Tuning,
    store: &mut S,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Recovery<M>, L::Error> {
    check_version(store, L::VERSION_ROW, loader.supported_version())?;
    let History { own_last, forgot, mut heads } = read_history(store)?;
    let rows = heads.newest.or(heads.checkpoint).map_or(0, |signed| signed.head.rows);
    let mut tally = Tally { report: progress, read: 0, preloaded: 0, rows };
    loader.preload(store, !forgot || heads.newest.is_some(), &mut || tally.count_preloaded())?;
    let machine = match load(loader, store, &mut heads, &mut tally)? {
        Some(machine) => machine,
        None => {
            let (machine, rows) =
                loader.genesis_in_parts(&mut |rows| write_lazily(rows, &mut heads.tree, store, &mut tally))?;
            write_genesis(rows, &mut heads.tree, store, &mut tally).map_err(RecoverError::from)?;
            machine
        }
    };
    // A replica that lost its disk continues from the boot number in the replicated state.
    let known_boot = machine.membership().seat_of(peer_id).and_then(|seat| machine.core().scheduler.boot_of(seat));
    let boot = store.next_boot().map_err(RecoverError::from)?.max(known_boot.map_or(1, |boot| boot.saturating_add(1)));
    let order = recover_order(&tuning(machine.order_public()), store)?;
    let staged = match store.staged().map(Staged::read) {
        // State sync starts again if it is needed.
        Some(Err(StoreError::Corrupt { .. })) => None,
        staged => staged.transpose().map_err(RecoverError::from)?.flatten(),
    };
    Ok(Recovery { machine, order, own_last, forgot, boot, heads, staged })
}

/// Refuses the state of a later protocol version, whose rows would look damaged.
fn check_version<S: Store>(store: &S, row: Option<&[u8]>, supported: u16) -> Result<(), RecoverError> {
    let of_state = row.map(|row| store.get(Table::Meta, row)).transpose()?.flatten();
    let versions = [of_state, store.local(Local::Outdated)?].into_iter().flatten();
    match versions.filter_map(|version| codec::decode::<u16>(&version, MAX_META_ROW).ok()).max() {
        Some(version) if version > supported => Err(RecoverError::Outdated { version, supported }),
        _ => Ok(()),
    }
}

/// What the store records about earlier runs.
struct History {
    own_last: Option<u64>,
    forgot: bool,
    heads: Stored,
}

fn read_history<S: Store>(store: &S) -> Result<History, RecoverError> {
    // An unreadable record counts as damage, so the state is not served in that case either.
    if let Some(mark) = store.local(Local::Diverged)? {
        let heads = codec::decode(&mark, MAX_HEAD_MESSAGE);
        let (ours, theirs) = heads.map_err(|_| DamagedState("divergence record: unreadable".into()))?;
        return Err(RecoverError::Diverged { ours: Box::new(ours), theirs: Box::new(theirs) });
    }
    let own = store.own_last()?.round;
    let lost_at = lost_at(store)?;
    let own_last = own_record(own, lost_at);
    let forgot = lost_at.is_some() || store.local(Local::GivenUp)?.is_some();
    let heads = read_heads(store)?;
    // The last batch of the genesis has the progress row and the sum, and is written before any message is sent.
    let was_begun = heads.newest.is_some() || store.local(Local::Sum)?.is_some() || own > 0 && !forgot;
    if was_begun && store.get(Table::Meta, PROGRESS_ROW)?.is_none() {
        return Err(DamagedState("progress: missing".into()).into());
    }
    Ok(History { own_last, forgot, heads })
}

/// Unstable: whether anything in `store` may be served without loading the state.
#[doc(hidden)]
pub fn may_serve(store: &impl torrens_store::Read) -> Result<bool, StoreError> {
    let has = |local| store.local(local).map(|value| value.is_some());
    let is_unproven = (has(Local::Lost)? || has(Local::GivenUp)?) && !has(Local::Head)?;
    Ok(!is_unproven && !has(Local::Diverged)?)
}

/// Returns how far the state in `store` was executed, without loading it.
pub fn stored_progress(store: &impl torrens_store::Read) -> Result<Progress, RecoverError> {
    let Some(row) = store.get(Table::Meta, PROGRESS_ROW)? else { return Ok(Progress::default()) };
    Ok(codec::decode(&row, MAX_META_ROW).map_err(|error| DamagedState(format!("progress: {error}")))?)
}

/// Writes the initial state in several batches, to bound memory. [`Table::Meta`] comes last, so an interrupted start
/// begins again.
fn write_genesis<S: Store>(
    rows: Vec<Row>,
    tree: &mut StateTree,
    store: &mut S,
    tally: &mut Tally<'_>,
) -> Result<(), StoreError> {
    let (last, first): (Vec<Row>, Vec<Row>) = rows.into_iter().partition(|row| row.table == Table::Meta);
    write_lazily(first, tree, store, tally)?;
    last.iter().for_each(|row| tree.apply(row));
    store.commit(Batch { rows: last, local: tree.local_sums().into(), ..Batch::default() }, Durability::Sync)
}

fn write_lazily<S: Store>(
    rows: Vec<Row>,
    tree: &mut StateTree,
    store: &mut S,
    tally: &mut Tally<'_>,
) -> Result<(), StoreError> {
    let mut rest = rows.into_iter().peekable();
    while rest.peek().is_some() {
        let rows: Vec<Row> = rest.by_ref().take(ROWS_AT_A_TIME).collect();
        for row in &rows {
            tree.apply(row);
            tally.count();
        }
        store.commit(Batch { rows, ..Batch::default() }, Durability::Lazy)?;
    }
    Ok(())
}

fn read_heads<S: Store>(store: &S) -> Result<Stored, RecoverError> {
    let signed = |local| -> Result<Option<SignedHead>, StoreError> {
        Ok(store.local(local)?.and_then(|bytes| SignedHead::from_bytes(&bytes)))
    };
    let schedule = store.get(Table::Meta, SCHEDULE_KEY)?;
    let schedule = Schedule::from_row(schedule.as_deref());
    Ok(Stored {
        tree: StateTree::default(),
        schedule: schedule.ok_or_else(|| DamagedState("state root signing schedule".into()))?,
        newest: signed(Local::Head)?,
        checkpoint: signed(Local::Checkpoint)?,
        first_block: store.next_round(0)?.unwrap_or(0),
        due: store.local(Local::Due)?.and_then(|bytes| codec::decode(&bytes, MAX_HEAD_MESSAGE).ok()),
        changes: store.local(Local::Changes)?,
    })
}

/// Counts rows as they are read. Preloaded rows are read twice.
struct Tally<'t> {
    report: &'t mut dyn FnMut(u64, u64),
    read: u64,
    preloaded: u64,
    /// The total number of rows, or 0 if it is unknown.
    rows: u64,
}

impl Tally<'_> {
    fn count_preloaded(&mut self) {
        self.preloaded += 1;
        self.count();
    }

    fn count(&mut self) {
        self.read += 1;
        if self.read.is_multiple_of(ROWS_AT_A_TIME as u64) {
            let total = if self.rows == 0 { 0 } else { self.rows + self.preloaded };
            (self.report)(self.read, total);
        }
    }
}

/// Loads all rows, and verifies them against their stored sum or, after state sync, the signed root.
fn load<M: Machine, L: Loader<M>, S: Store>(
    loader: &L,
    store: &S,
    heads: &mut Stored,
    tally: &mut Tally<'_>,
) -> Result<Option<M>, L::Error> {
    let tally = RefCell::new(tally);
    let failed = RefCell::new(None);
    let digests = RefCell::new(RowDigests::default());
    let seen = RefCell::new(Vec::new());
    let loaded = loader.load(&|table| {
        let is_new = !seen.borrow().contains(&table);
        seen.borrow_mut().push(table);
        let mut rows = Vec::new();
        let read = for_each_row_of(store, table, |key, value| {
            if is_new {
                tally.borrow_mut().count();
                digests.borrow_mut().add(table, key, value);
            }
            rows.push((key.to_vec(), value.to_vec()));
        });
        if let Err(error) = read {
            *failed.borrow_mut() = Some(error);
            rows.clear();
        }
        rows
    });
    if let Some(error) = failed.into_inner() {
        return Err(RecoverError::from(error).into());
    }
    let Some(machine) = loaded? else { return Ok(None) };
    let mut digests = digests.into_inner();
    let mut unseen: Vec<Table> = Table::STATE.into_iter().filter(|table| !seen.borrow().contains(table)).collect();
    unseen.sort_by_key(|table| *table == Table::History);
    for table in unseen {
        if table == Table::History && store.add_indexed_history(&mut digests).map_err(RecoverError::from)? {
            continue;
        }
        for_each_row_of(store, table, |key, value| {
            tally.borrow_mut().count();
            digests.add(table, key, value);
        })
        .map_err(RecoverError::from)?;
    }
    heads.tree = digests.tree();
    let copied = heads.checkpoint.filter(|signed| signed.head.height == machine.core().progress.height);
    let sound = match store.local(Local::Sum).map_err(RecoverError::from)? {
        Some(sum) => sum == heads.tree.sum().0,
        None => copied.is_some_and(|signed| signed.head.root == heads.tree.root()),
    };
    if !sound {
        return Err(RecoverError::State(DamagedState("the rows do not match what was written".into())).into());
    }
    Ok(Some(machine))
}

/// Loads the blocks that consensus still needs, and verifies them again.
fn recover_order<S: Store>(public: &OrderPublic, store: &S) -> Result<Recovered, RecoverError> {
    const ROUNDS_AT_A_TIME: u64 = 256;
    let cursor = store.get(Table::Meta, CURSOR_KEY)?;
    let mut recovered = Recovered::from_rows(public.depth, cursor.as_deref(), &store.scan(Table::Emitted, &[])?)?
        .with_accusations(&store.scan(Table::Evidence, &ACCUSATIONS)?)?
        .with_closing_blocks(store.get(Table::Evidence, CLOSING_BLOCKS_KEY)?.as_deref())?;
    recovered.decisions = store.get(Table::Evidence, APPLIED_KEY)?.unwrap_or_default();
    recovered.attestations = store.scan(Table::Evidence, ATTESTATIONS_PREFIX)?;
    let mut next = store.next_round(recovered.floor() + 1)?;
    while let Some(from) = next {
        for stored in store.blocks_in(from..from + ROUNDS_AT_A_TIME)? {
            let reference = BlockRef { round: stored.round, author: stored.author, digest: stored.digest };
            if recovered.wants(&reference) {
                recovered.offer(VerifiedBlock::verify(public, stored.bytes)?);
            }
        }
        next = store.next_round(from + ROUNDS_AT_A_TIME)?;
    }
    recovered.check()?;
    Ok(recovered)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_reported_up_to_the_total() {
        let mut reported = Vec::new();
        let mut report = |read, total| reported.push((read, total));
        const PART: u64 = ROWS_AT_A_TIME as u64;
        let mut tally = Tally { report: &mut report, read: 0, preloaded: 0, rows: 3 * PART };
        (0..PART).for_each(|_| tally.count_preloaded());
        (0..3 * PART).for_each(|_| tally.count());
        assert_eq!(reported, [(PART, 4 * PART), (2 * PART, 4 * PART), (3 * PART, 4 * PART), (4 * PART, 4 * PART)]);
    }
}
