//! The planned retirement of a root, among those that `prefixes` has installed.

use super::Writer;
use super::proposals::{pass, propose};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::RootSigned;
use torrens_registry::internal::{PlannedRetirement, RootSigners};

const ROOT: u32 = 2;

fn planned(root: u32) -> Change {
    Change::PlannedRetirement(PlannedRetirement { root, switch_now: false })
}

pub(super) fn plan(log: &mut Writer) {
    propose(log, 0, planned(9));
    let signed = RootSigned { member: ReplicaId(0), documents: vec![vec![0]] };
    propose(
        log,
        0,
        Change::RootSigners(RootSigners { signed, root: 0, sharing: [7; 20], holders: ReplicaSet::first(3) }),
    );
    pass(log, planned(ROOT));
    assert!(!log.reader.machine.authorities().is_retiring(ROOT), "the newest root is too recent");
}

pub(super) fn finish(log: &mut Writer) {
    assert!(log.reader.machine.authorities().is_retiring(ROOT));
    log.time = log.reader.machine.snapshot().root_retirement(ROOT).unwrap().0.max(log.time);
    log.order(Vec::new());
    assert!(log.reader.machine.authorities().roots[ROOT as usize].retired.is_some());
}
