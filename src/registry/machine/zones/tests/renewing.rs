//! Batched renewal and the IXFR history.

use super::*;
use crate::zones::ZoneMachine;
use torrens_registry::directory::rules::WITH_BATCHED_RENEWAL;

const HOUR: u64 = 3600;

impl Cluster {
    fn with_hosts(rules: u16) -> Self {
        let mut cluster = Self::new(rules);
        cluster.set_hosts(0..100, 1);
        cluster.settle();
        cluster
    }

    fn first_zone(&self) -> &ZoneMachine {
        self.machine.zones.values().next().unwrap()
    }

    /// Sets the consensus time of the next commit to `time`, or to less than a second later.
    fn jump_to(&mut self, time: Timestamp) {
        self.jump += time.0.saturating_sub(self.machine.progress().agreed_time.0).div_ceil(1000);
    }

    fn finish_version(&mut self) {
        while self.first_zone().signing().is_some() {
            self.commit(None);
        }
    }

    fn version_at(&mut self, time: Timestamp) {
        self.jump_to(time);
        self.commit(None);
        self.finish_version();
    }

    /// The signatures that are due within ten minutes.
    fn due_soon(&self) -> usize {
        self.first_zone().renewals.due(self.machine.progress().agreed_time.later_by(600), usize::MAX).count()
    }
}

#[test]
fn an_unchanged_zone_renews_its_signatures_with_its_heartbeats() {
    let versions_in_an_hour = |rules| {
        let (mut cluster, start) = (Cluster::with_hosts(rules), Timestamp(START).later_by(13 * HOUR));
        cluster.version_at(start);
        let serial = cluster.first_zone().serial;
        while let Some(due) = cluster.first_zone().next_due().filter(|due| *due < start.later_by(HOUR + 60)) {
            assert!(Some(due) <= cluster.first_zone().renewals.earliest(), "a renewal is postponed");
            cluster.version_at(due);
        }
        cluster.first_zone().serial - serial
    };
    assert_eq!(versions_in_an_hour(WITH_BATCHED_RENEWAL), 6);
    assert!(versions_in_an_hour(WITH_BATCHED_RENEWAL - 1) > 18);
}

#[test]
fn nothing_is_renewed_early_while_owners_change_the_zone() {
    let mut cluster = Cluster::with_hosts(WITH_BATCHED_RENEWAL);
    let renewals = &cluster.first_zone().renewals;
    let due_by = |time: Timestamp| renewals.due(time, usize::MAX).count();
    // One signature is due two seconds after this time, and several more soon after.
    let mut times = (13 * HOUR..20 * HOUR).map(|seconds| Timestamp(START).later_by(seconds));
    let is_suitable = |time: &Timestamp| {
        let [before, at, after] = [1, 2, 600].map(|seconds| due_by(time.later_by(seconds)));
        before < at && at + 3 < after
    };
    let time = times.find(is_suitable).unwrap();
    cluster.jump_to(time);
    cluster.owner = cluster.owner.until(time.later_by(600));
    cluster.set_hosts(0..1, 2);
    cluster.finish_version();
    let waiting = cluster.due_soon();
    assert!(waiting > 3, "the version with the change renewed early");
    cluster.version_at(time.later_by(2));
    assert!((1..waiting).contains(&cluster.due_soon()), "the next version takes only what is due");
    cluster.version_at(time.later_by(600));
    assert_eq!(cluster.due_soon(), 0);
}

#[test]
fn differences_expire_after_a_week() {
    let mut cluster = Cluster::new(WITH_BATCHED_RENEWAL);
    cluster.finish_version();
    for step in 1..=6 {
        cluster.version_at(Timestamp(START).later_by(step * 48 * HOUR));
    }
    // Those of today, and of two, four and six days ago.
    assert_eq!((cluster.first_zone().differences.len(), cluster.count(Table::Difference, b"")), (4, 4));
}
