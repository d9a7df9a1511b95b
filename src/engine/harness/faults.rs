//! Faults of processes, disks, clocks and links, and how a seed draws them.

use crate::delays::{MS, Micros};
use crate::stream::Stream;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_store::memory::MemoryStore;
use torrens_store::{Batch, Durability, Store};

/// How a disk fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    Lost,
    /// Rolled back to a copy that is at least this old.
    SetBack(Micros),
    /// One stored value is corrupted.
    Damaged,
}

/// A fault that affects the cluster. Numbers identify processes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Incident {
    /// The process crashes after `effects` more effects: for example before a write, or during a broadcast.
    Crash {
        process: usize,
        effects: u32,
        back_after: Micros,
    },
    /// All processes crash at once.
    PowerCut {
        back_after: Micros,
    },
    Disk {
        process: usize,
        fault: DiskFault,
        back_after: Micros,
    },
    /// Each sync takes `sync` for a while.
    SlowDisk {
        process: usize,
        sync: Micros,
        lasts: Micros,
    },
    /// The process is suspended for a while.
    Pause {
        process: usize,
        lasts: Micros,
    },
    /// The clock is off by `by` milliseconds.
    ClockJump {
        process: usize,
        by: i64,
    },
    /// A link disconnects and loses the messages in flight.
    Reset {
        between: (usize, usize),
        back_after: Micros,
    },
    /// The links between `side` and the rest disconnect.
    Partition {
        side: Vec<usize>,
        lasts: Micros,
    },
    /// Messages from one group to the other are delayed, but not lost.
    Hold {
        from: Vec<usize>,
        to: Vec<usize>,
        lasts: Micros,
    },
}

impl Incident {
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Crash { .. } => "crash",
            Self::PowerCut { .. } => "power-cut",
            Self::Disk { fault: DiskFault::Lost, .. } => "lost-disk",
            Self::Disk { fault: DiskFault::SetBack(_), .. } => "disk-set-back",
            Self::Disk { fault: DiskFault::Damaged, .. } => "damaged-disk",
            Self::SlowDisk { .. } => "slow-disk",
            Self::Pause { .. } => "pause",
            Self::ClockJump { .. } => "clock-jump",
            Self::Reset { .. } => "link-reset",
            Self::Partition { .. } => "partition",
            Self::Hold { .. } => "hold",
        }
    }
}

/// Draws a maximal set of replicas that may fail together, in random order.
pub fn draw_fail_prone(rng: &mut Stream, committee: &Committee) -> Vec<ReplicaId> {
    let mut everybody: Vec<ReplicaId> = committee.ids().collect();
    rng.shuffle(&mut everybody);
    let Some(sets) = committee.fail_prone_sets() else {
        // With a threshold or weights, add replicas as long as the others form a quorum.
        let mut failed = ReplicaSet::EMPTY;
        let fails = |id: &ReplicaId| {
            let mut more = failed;
            more.insert(*id);
            let may_fail = committee.is_quorum(committee.everybody().difference(more));
            failed = if may_fail { more } else { failed };
            may_fail
        };
        return everybody.into_iter().filter(fails).collect();
    };
    let set = *rng.pick(sets).expect("a structure has sets that may fail");
    everybody.retain(|id| set.contains(*id));
    everybody
}

/// Draws the faults that occur before `until` among `n` replicas. Each kind is enabled in a quarter of all runs. Only
/// the disk of `forgetful` can fail.
pub fn draw_incidents(
    seed: u64,
    n: usize,
    correct: &[usize],
    forgetful: Option<ReplicaId>,
    until: Micros,
) -> Vec<(Micros, Incident)> {
    let rng = &mut Stream::new(seed, "incidents", 0);
    let (all, mut incidents): (Vec<usize>, Vec<_>) = ((0..n).collect(), Vec::new());
    for kind in 0..INCIDENT_KINDS {
        if !rng.chance(1, 4) {
            continue;
        }
        for _ in 0..rng.between(1, 4) {
            let at = rng.between(50 * MS, until - 1);
            incidents.extend(draw_incident(rng, kind, &all, correct, forgetful).map(|incident| (at, incident)));
        }
    }
    if rng.chance(1, 12) {
        // Each replica in turn is cut off.
        let lasts = until / n as u64;
        let rolling = |process| (process as u64 * lasts, Incident::Partition { side: vec![process], lasts });
        incidents.extend((0..n).map(rolling));
    }
    incidents
}

/// The number of kinds that [`draw_incident`] has.
pub const INCIDENT_KINDS: u64 = 9;
/// The largest clock error that it draws.
pub const MAX_CLOCK_JUMP_MS: u64 = 120_000;

/// Draws one incident of this kind among `all` processes. Only a link fault can affect one that is not `correct`.
pub fn draw_incident(
    rng: &mut Stream,
    kind: u64,
    all: &[usize],
    correct: &[usize],
    forgetful: Option<ReplicaId>,
) -> Option<Incident> {
    let process = *rng.pick(correct)?;
    Some(match kind {
        0 => Incident::Crash { process, effects: rng.below(40) as u32, back_after: rng.between(1, 1500) * MS },
        1 => Incident::PowerCut { back_after: rng.between(1, 500) * MS },
        2 => {
            let process = forgetful?.index();
            let fault = match rng.below(3) {
                0 => DiskFault::Lost,
                1 => DiskFault::SetBack(rng.between(200, 2000) * MS),
                _ => DiskFault::Damaged,
            };
            Incident::Disk { process, fault, back_after: rng.between(10, 1500) * MS }
        }
        3 => Incident::SlowDisk { process, sync: rng.between(5, 400) * MS, lasts: rng.between(100, 2000) * MS },
        4 => Incident::Pause { process, lasts: rng.between(50, 2500) * MS },
        5 => {
            Incident::ClockJump { process, by: rng.between(0, 2 * MAX_CLOCK_JUMP_MS) as i64 - MAX_CLOCK_JUMP_MS as i64 }
        }
        6 => {
            let at = all.iter().position(|&it| it == process)?;
            let other = all[(at + rng.between(1, all.len() as u64 - 1) as usize) % all.len()];
            Incident::Reset { between: (process, other), back_after: rng.between(1, 1500) * MS }
        }
        7 => Incident::Partition { side: some(rng, all), lasts: rng.between(50, 2000) * MS },
        _ => Incident::Hold { from: some(rng, all), to: some(rng, all), lasts: rng.between(50, 2000) * MS },
    })
}

/// Draws a proper, non-empty subset of the processes.
fn some(rng: &mut Stream, all: &[usize]) -> Vec<usize> {
    let mut some = all.to_vec();
    rng.shuffle(&mut some);
    some.truncate(rng.between(1, all.len() as u64 - 1) as usize);
    some
}

/// The links between `side` and the rest of `n` processes.
pub fn links_across(side: &[usize], n: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..n).flat_map(|a| (0..a).map(move |b| (a, b))).filter(|(a, b)| side.contains(a) != side.contains(b))
}

/// Keeps what was synced and a random prefix of the other writes. `writes` are the pending ones, and `synced` says
/// whether their sync had begun.
pub fn cut_power(store: &mut MemoryStore, writes: Batch, synced: bool, rng: &mut Stream) {
    if rng.chance(1, 2) && !writes.is_empty() {
        let durability = if synced { Durability::Sync } else { Durability::Lazy };
        store.commit(writes, durability).expect("the replica's writes follow each other");
    }
    // A state that is being synced has lazy writes of its own, and may have more of them.
    let lazy = store.not_durable() as u64 + if store.staged().is_some() { 8 } else { 0 };
    store.power_cut(rng.below(lazy + 1) as usize);
}
