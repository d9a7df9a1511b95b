//! Idle zones. The reloaded machine of each commit visits all zones, so it is the reference for the running one.

use super::*;
use crate::fixture::deal;
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::signing::policy::Policy;
use torrens_zone::rrset::Rrset;

impl Cluster {
    /// Compares the incremental snapshot and view with complete ones.
    pub(super) fn check_publisher(&mut self) {
        let (actual, expected) = (self.publisher.snapshot(&self.machine), self.machine.snapshot());
        assert_eq!((&actual.serials, &actual.answered), (&expected.serials, &expected.answered));
        assert_eq!((&actual.signed_until, &actual.unshown), (&expected.signed_until, &expected.unshown));
        assert!(actual.zone_details() == expected.zone_details());
        // Zones become active and idle again between two views.
        if self.machine.progress().height.is_multiple_of(5) {
            let (actual, expected) = (self.publisher.view(&self.machine, |view| view), self.machine.view());
            assert!(actual.zones.values().map(Arc::as_ptr).eq(expected.zones.values().map(Arc::as_ptr)));
            assert!(expected.differences.iter().all(|(apex, it)| actual.differences[apex].len() == it.len()));
        }
    }

    /// Runs `action`, and then commits until all zones are idle. Returns the number of zones that were visited.
    fn visited(&mut self, action: impl FnOnce(&mut Self) -> Vec<Row>) -> usize {
        let before = self.machine.zones.revision();
        action(self);
        for _ in 0..100 {
            if self.machine.zones.active().next().is_none() {
                return self.machine.zones.active_since(&before).count();
            }
            self.commit(None);
        }
        panic!("a zone stays active");
    }
}

#[test]
fn commits_visit_only_zones_with_work() {
    const ZONES: usize = 16;
    let parent = &fixture().genesis.zones[0].apex;
    let file = |index| {
        let apex = if index == 0 { parent.to_string() } else { format!("child{index}.{parent}") };
        format!("$ORIGIN {apex}\n$TTL 300\n@ SOA ns.invalid. host 7 3600 600 86400 60\n@ NS ns.invalid.\n")
    };
    let files: Vec<String> = (0..ZONES).map(file).collect();
    let policy = |index| Policy { heartbeat: (index >= ZONES - 2).then_some(600), ..Policy::default() };
    let zones: Vec<_> = files.iter().enumerate().map(|(index, file)| (file.as_str(), policy(index))).collect();
    let fixture = deal(&zones);
    for rules in [WITH_LARGE_TITLES - 1, NEWEST] {
        let mut cluster = Cluster::with(&fixture, rules);
        cluster.visited(|it| it.commit(None));
        assert_eq!(cluster.visited(|it| it.commit(None)), 0);
        assert_eq!(cluster.visited(|it| it.set_hosts(0..1, 1)), 1);

        let rrset = Rrset::new(Rtype::NS, 300, vec![parent.as_wire().to_vec()]);
        let changes = vec![RecordChange::Put { name: cluster.owner.title.child(b"cut").unwrap(), rrset }];
        assert_eq!(cluster.visited(|it| it.act(Action::Set { changes })), 1, "another delegation concerns no child");

        cluster.jump = 700;
        assert_eq!(cluster.visited(|it| it.commit(None)), 2, "heartbeats");
        cluster.jump = Policy::default().validity.into();
        assert_eq!(cluster.visited(|it| it.commit(None)), ZONES, "renewals");
    }
}

#[test]
fn a_publisher_leaves_held_values_alone_and_follows_another_machine() {
    let (mut cluster, mut other) = (Cluster::new(NEWEST), Cluster::new(NEWEST));
    other.visited(|it| it.commit(None));
    let (held, serials) = (cluster.publisher.snapshot(&cluster.machine), cluster.machine.snapshot().serials);
    cluster.visited(|it| it.set_hosts(0..1, 1));
    (0..2).for_each(|_| cluster.check_publisher());
    assert!(held.serials == serials && cluster.machine.snapshot().serials != serials);
    other.publisher = cluster.publisher;
    (0..3).for_each(|_| other.check_publisher());
}
