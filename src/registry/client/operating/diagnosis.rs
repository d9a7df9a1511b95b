//! Derives problems and remedies from the replicas' status replies.
//!
//! Those replies are unverified, so a finding about the whole cluster or about another replica needs f + 1 of them.

use std::collections::BTreeMap;

use crate::limits::{BEHIND_COMMITS, CLOCKS_DIFFER_MS, DISK_NEARLY_FULL, RECENT_ROUNDS, SIGNATURES_END_SOON_MS};
use crate::operating::health::condition::{Condition, Outage};
use crate::operating::health::problem::{Problem, Rank};
use crate::operating::health::procedures::Intent;
use crate::operating::health::{Survey, listed};
use crate::{Cluster, ReplicaWord, Status};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::time::Timestamp;
use torrens_order::{base_round, epoch_of};
use torrens_registry::directory::rules::WITH_PROPOSALS;

const BLOCKED_API: &str = "other replicas are connected to it, so it is running; check this host's firewall and proxy, \
                           and then the replica's API address and firewall";

/// A problem that needs an operator's attention.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trouble {
    /// The affected replica, or `None` if several are affected.
    pub replica: Option<ReplicaId>,
    pub what: String,
    pub remedy: String,
}

struct Diagnosis<'a> {
    cluster: &'a Cluster,
    status: &'a Status,
    survey: Option<&'a Survey>,
    replies: BTreeMap<ReplicaId, &'a ReplicaWord>,
    found: Vec<Problem>,
}

impl Status {
    /// Unstable: like [`diagnose`], with ranks.
    #[doc(hidden)]
    pub fn problems(&self, survey: Option<&Survey>, cluster: &Cluster, now: Timestamp) -> Vec<Problem> {
        let replies = self.replicas.iter().filter_map(|(&id, reply)| Some((id, reply.as_ref()?))).collect();
        let mut diagnosis = Diagnosis { cluster, status: self, survey, replies, found: Vec::new() };
        diagnosis.check_quorum();
        diagnosis.check_signatures(now);
        diagnosis.check_unreachable();
        diagnosis.check_evidence();
        diagnosis.check_each_replica();
        diagnosis.check_links();
        diagnosis.check_releases();
        diagnosis.check_protocol_version();
        diagnosis.found
    }

    /// The median of the clocks that replicas report.
    pub(crate) fn median_clock(&self) -> Option<Timestamp> {
        let mut clocks: Vec<_> =
            self.replicas.values().flatten().map(|reply| reply.status.clock).filter(|clock| clock.0 > 0).collect();
        clocks.sort_unstable();
        clocks.get(clocks.len() / 2).copied()
    }
}

/// The problems that `status` shows, most severe first.
pub fn troubles(status: &Status, cluster: &Cluster, now: Timestamp) -> Vec<Trouble> {
    diagnose(status, None, cluster, now)
}

/// Like [`troubles`], with the reasons that `survey` has for silent replicas and missing links.
#[doc(hidden)]
pub fn diagnose(status: &Status, survey: Option<&Survey>, cluster: &Cluster, now: Timestamp) -> Vec<Trouble> {
    status.problems(survey, cluster, now).into_iter().map(|problem| problem.trouble).collect()
}

impl Diagnosis<'_> {
    fn report(&mut self, rank: Rank, replica: Option<ReplicaId>, what: String, remedy: &str) {
        self.found.push(Problem::new(rank, replica, what, remedy));
    }

    fn answering(&self) -> ReplicaSet {
        self.replies.keys().copied().collect()
    }

    fn check_quorum(&mut self) {
        let committee = &self.cluster.committee;
        // A replica that missed the status request, but told the survey that it is ready, is slow and not down.
        let is_ready = |id: &ReplicaId| self.survey.is_some_and(|survey| survey.condition(*id) == Condition::Ready);
        let slow: ReplicaSet = committee.everybody().difference(self.answering()).iter().filter(is_ready).collect();
        let running = self.answering().union(slow);
        let condition = |id| if running.contains(id) { Condition::Ready } else { Condition::Unreachable };
        let silence = || Some(Outage::of(committee, condition)?.problem(committee));
        if let Some(outage) = self.survey.and_then(Survey::outage).or_else(silence) {
            self.found.push(outage);
            return;
        }
        let reaches_quorum = |id: &ReplicaId| committee.is_quorum(self.linked_to(*id));
        if !committee.is_quorum(self.answering().iter().filter(reaches_quorum).chain(slow.iter()).collect()) {
            let what = "the replicas are partitioned: there is no quorum, so the cluster accepts no changes".to_owned();
            self.report(
                Rank::Quorum,
                None,
                what,
                "restore the links listed below; consensus then resumes automatically. If an epoch has just started, \
                 first run `torrens status` again: the replicas reconnect with their new link keys by themselves",
            );
        }
    }

    /// A replica, and those to which it reports a link.
    fn linked_to(&self, id: ReplicaId) -> ReplicaSet {
        let peers = self.replies.get(&id).into_iter().flat_map(|reply| &reply.status.peers_connected);
        peers.map(|&peer| ReplicaId(peer)).chain([id]).collect()
    }

    /// Whether f + 1 replicas, and so at least one correct one, report a link to this replica.
    fn is_linked(&self, id: ReplicaId) -> bool {
        let peers: ReplicaSet = self.answering().iter().filter(|&peer| self.linked_to(peer).contains(id)).collect();
        self.cluster.committee.is_kernel(peers)
    }

    /// Reports overdue re-signing if f + 1 replicas, and so at least one correct one, have RRSIGs that expire soon.
    fn check_signatures(&mut self, now: Timestamp) {
        // While re-signing is on schedule, every RRSIG has the margin left that its zone's policy defines.
        let margins = self.status.cluster.body.zones.iter().map(|zone| {
            let policy = zone.terms.as_ref().and_then(|terms| terms.policy.as_ref());
            policy.map_or(SIGNATURES_END_SOON_MS, |policy| u64::from(policy.now.certainly_left()) * 1000)
        });
        let margin = margins.min().unwrap_or(SIGNATURES_END_SOON_MS);
        let ends = |reply: &ReplicaWord| reply.status.signed_until.filter(|until| until.0 < now.0 + margin);
        let ending: BTreeMap<ReplicaId, Timestamp> =
            self.replies.iter().filter_map(|(&id, reply)| Some((id, ends(reply)?))).collect();
        if let Some(until) = ending.values().max()
            && self.cluster.committee.is_kernel(ending.keys().copied().collect())
        {
            let what = format!("re-signing is overdue: the earliest RRSIG expiration is {until}");
            self.report(
                Rank::Symptom,
                None,
                what,
                "check that a quorum of replicas is connected and that their clocks are correct",
            );
        }
    }

    fn check_unreachable(&mut self) {
        let silent = self.status.replicas.iter().filter(|(_, reply)| reply.is_none()).map(|(&id, _)| id);
        for id in silent.collect::<Vec<_>>() {
            let Some(replica) = self.cluster.replicas.get(id.index()) else { continue };
            let address = &replica.api;
            match self.survey.map(|survey| survey.problem_of(id)) {
                Some(Some(mut problem)) => {
                    if self.survey.is_some_and(|survey| survey.is_port_closed(id)) && self.is_linked(id) {
                        problem.trouble.remedy = BLOCKED_API.into();
                    }
                    self.found.push(problem);
                }
                Some(None) => {
                    let what = format!("does not answer at {address} as quickly as the others");
                    self.report(
                        Rank::Symptom,
                        Some(id),
                        what,
                        "if this persists, check its load and the network path to it",
                    );
                }
                None => {
                    let remedy = "check the service (`systemctl status torrens-replica`) and the firewall";
                    self.report(Rank::Replica, Some(id), format!("does not answer at {address}"), remedy);
                }
            }
        }
    }

    /// Reports replicas against which f + 1 others hold recent evidence. Older evidence is kept but not reported.
    fn check_evidence(&mut self) {
        let mut accusers: BTreeMap<ReplicaId, ReplicaSet> = BTreeMap::new();
        for (&id, reply) in &self.replies {
            let dated = self.survey.and_then(|survey| survey.diagnoses().find(|(it, _)| *it == id)?.1.recent_round);
            // Evidence names a seat, which another member may have had in an earlier epoch.
            let epoch_start = base_round(epoch_of(reply.status.round));
            let since = dated.unwrap_or(reply.status.round.saturating_sub(RECENT_ROUNDS)).max(epoch_start);
            for it in reply.status.evidence.iter().filter(|it| it.proven && it.round >= since) {
                accusers.entry(ReplicaId(it.culprit)).or_default().insert(id);
            }
        }
        for (id, _) in accusers.into_iter().filter(|(_, accusers)| self.cluster.committee.is_kernel(*accusers)) {
            let what = "signed messages that violate the protocol".to_owned();
            let remedy = "unless it took part in a forced recovery, check for a second instance or stolen keys; other \
                          replicas serve the proof at /v1/evidence. Then run `torrens status --acknowledge-violations`";
            self.report(Rank::Fault, Some(id), what, remedy);
        }
    }

    fn check_each_replica(&mut self) {
        let usual = self.status.median_clock().unwrap_or_default().0;
        for (id, reply) in self.replies.clone() {
            let reported = &reply.status;
            let behind = self.status.cluster.height.saturating_sub(reply.height.max(reported.height));
            if behind > BEHIND_COMMITS {
                let remedy = "it catches up automatically; if the gap grows, check its disk and network";
                self.report(Rank::Symptom, Some(id), format!("is {behind} commits behind"), remedy);
            }
            if reply.height == self.status.cluster.height && !reply.zones_as_agreed {
                let remedy = "it may be damaged or compromised; run `torrens check ZONE`";
                self.report(
                    Rank::Fault,
                    Some(id),
                    "reports zones that differ from the cluster's at the same height".to_owned(),
                    remedy,
                );
            }
            if reported.clock.0 > 0 && reported.clock.0.abs_diff(usual) > CLOCKS_DIFFER_MS {
                let (seconds, direction) = (
                    reported.clock.0.abs_diff(usual) / 1000,
                    if reported.clock.0 < usual { "behind" } else { "ahead of" },
                );
                let what = format!("has a clock {seconds} s {direction} the other replicas");
                self.report(
                    Rank::Replica,
                    Some(id),
                    what,
                    "synchronize it with chrony or systemd-timesyncd (`timedatectl set-ntp true`)",
                );
            }
            if let Some(free) = reported.disk_free.filter(|&free| free < DISK_NEARLY_FULL) {
                let what = format!("has {} MiB left on its disk", free >> 20);
                self.report(
                    Rank::Warning,
                    Some(id),
                    what,
                    "free some space; with a full disk, the replica serves its zones but accepts no changes",
                );
            }
        }
    }

    fn check_links(&mut self) {
        for id in self.answering().iter() {
            let mut by_error = BTreeMap::<Option<String>, ReplicaSet>::new();
            for other in self.answering().difference(self.linked_to(id)).iter() {
                by_error.entry(self.survey.and_then(|survey| survey.link_error(id, other))).or_default().insert(other);
            }
            let rank = if self.cluster.committee.is_quorum(self.linked_to(id)) { Rank::Fault } else { Rank::Replica };
            for (error, others) in by_error {
                let error = error.map_or_else(String::new, |error| format!(": {error}"));
                let remedy = "both ends are running; if this lasts for more than a few seconds, check the peer address, \
                              and allow the peer port through the firewall in both directions";
                let what = format!("has no link to {}{error}", listed(others));
                self.found.push(Problem { unlinked: others, ..Problem::new(rank, Some(id), what, remedy) });
            }
        }
    }

    fn check_releases(&mut self) {
        // Several releases have the same number, and differ only in their protocol versions.
        let mut releases: BTreeMap<(&str, u16), Vec<String>> = BTreeMap::new();
        for (id, reply) in &self.replies {
            releases
                .entry((reply.status.version.as_str(), reply.status.known_rules))
                .or_default()
                .push(id.0.to_string());
        }
        let name = |(number, protocol): (&str, u16)| match releases.keys().filter(|it| it.0 == number).count() {
            1 => number.to_owned(),
            _ => format!("{number} with protocol version {protocol}"),
        };
        if releases.len() > 1 {
            let each: Vec<String> =
                releases.iter().map(|(release, ids)| format!("{} at {}", name(*release), ids.join(", "))).collect();
            self.report(
                Rank::Warning,
                None,
                format!("replicas run different releases: {}", each.join("; ")),
                "upgrade the replicas one at a time",
            );
        }
    }

    /// Reports replicas that do not support the active protocol version, and an upgrade that all of them support.
    fn check_protocol_version(&mut self) {
        let in_force = self.status.cluster.body.rules;
        let behind = |(_, reply): &(&ReplicaId, &&ReplicaWord)| reply.status.known_rules < in_force;
        for id in self.replies.iter().filter(behind).map(|(&id, _)| id).collect::<Vec<_>>() {
            let what = format!("runs a release that does not support the active protocol version {in_force}");
            self.report(Rank::Replica, Some(id), what, "upgrade it; it cannot participate until then");
        }
        let all = self.replies.len() == self.cluster.committee.len();
        let known = self.replies.values().map(|reply| reply.status.known_rules).min().unwrap_or_default();
        if all && known > in_force {
            let what = format!("protocol version {in_force} is active, but all replicas support version {known}");
            let remedy = match in_force >= WITH_PROPOSALS {
                true => "activate it with `torrens proposal new upgrade`",
                false => "each operator runs `torrens operator approve`, then one runs `torrens network upgrade`",
            };
            let intent = (in_force >= WITH_PROPOSALS).then(|| Intent::propose("upgrade"));
            self.found.push(Problem { intent, ..Problem::new(Rank::Warning, None, what, remedy) });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Agreed;
    use crate::connecting::cluster::tests::cluster_of;
    use crate::report::{ClusterStatus, Misbehaviour, ReplicaStatus};

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    fn reply(id: u8) -> ReplicaWord {
        let others = (0..4).filter(|&other| other != id).collect();
        let status = ReplicaStatus {
            id,
            height: 900,
            round: 100_000,
            pending_signatures: 0,
            jobs: Vec::new(),
            peers_connected: others,
            version: "1.0".into(),
            known_rules: 8,
            clock: NOW,
            disk_free: Some(1 << 40),
            signed_until: Some(Timestamp(NOW.0 + 10 * SIGNATURES_END_SOON_MS)),
            evidence: Vec::new(),
        };
        ReplicaWord { height: 900, zones_as_agreed: true, status }
    }

    fn found(change: impl Fn(&mut BTreeMap<ReplicaId, Option<ReplicaWord>>)) -> Vec<(Option<u8>, String)> {
        let cluster = cluster_of(&[0, 1, 2, 3].map(|at| format!("r{at}.example:5304")));
        let mut replicas = (0..4).map(|id| (ReplicaId(id), Some(reply(id)))).collect();
        change(&mut replicas);
        let body = ClusterStatus { network: cluster.network, rules: 8, zones: Vec::new(), beacon: None };
        let status = Status { cluster: Agreed { height: 900, agreed_time: NOW, body }, replicas };
        let found = troubles(&status, &cluster, NOW);
        found.into_iter().map(|it| (it.replica.map(|id| id.0), it.what)).collect()
    }

    fn of(replicas: &mut BTreeMap<ReplicaId, Option<ReplicaWord>>, id: u8) -> &mut ReplicaWord {
        replicas.get_mut(&ReplicaId(id)).unwrap().as_mut().unwrap()
    }

    #[test]
    fn a_healthy_cluster_has_no_problems() {
        assert_eq!(found(|_| {}), []);
    }

    #[test]
    fn each_problem_names_the_affected_replica() {
        type Change = fn(&mut ReplicaWord);
        let cases: [(Change, &str); 7] = [
            (|reply| (reply.height, reply.status.height) = (1, 1), "is 899 commits behind"),
            (|reply| reply.zones_as_agreed = false, "reports zones that differ from the cluster's at the same height"),
            (|reply| reply.status.clock.0 -= 3_600_000, "has a clock 3600 s behind the other replicas"),
            (|reply| reply.status.disk_free = Some(5 << 20), "has 5 MiB left on its disk"),
            (|reply| reply.status.peers_connected = vec![0, 1], "has no link to replica-3"),
            (|reply| reply.status.version = "0.9".into(), "replicas run different releases: 0.9 at 2; 1.0 at 0, 1, 3"),
            (|reply| reply.status.signed_until = Some(NOW), ""),
        ];
        for (change, what) in cases {
            let expected: Vec<_> = Some((Some(2), what.to_owned())).into_iter().filter(|_| !what.is_empty()).collect();
            let found = found(|replicas| change(of(replicas, 2)));
            let found: Vec<_> = found.into_iter().map(|(id, what)| (id.or(Some(2)), what)).collect();
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn a_protocol_upgrade_is_suggested_once_every_replica_supports_it() {
        let know = |count| found(move |replicas| (0..count).for_each(|id| of(replicas, id).status.known_rules = 9));
        let releases = "1.0 with protocol version 8 at 3; 1.0 with protocol version 9 at 0, 1, 2";
        assert_eq!(know(3), [(None, format!("replicas run different releases: {releases}"))]);
        assert_eq!(know(4), [(None, "protocol version 8 is active, but all replicas support version 9".to_owned())]);
    }

    #[test]
    fn more_than_f_silent_replicas_are_a_problem_of_the_cluster() {
        let silent = |replicas: &mut BTreeMap<_, _>, id: u8| _ = replicas.insert(ReplicaId(id), None);
        assert_eq!(found(|replicas| silent(replicas, 1)), [(Some(1), "does not answer at r1.example:5304".to_owned())]);
        let two = found(|replicas| (1..3).for_each(|id| silent(replicas, id)));
        assert!(two[0].0.is_none() && two[0].1.contains("there is no quorum") && two.len() == 3, "{two:?}");
    }

    #[test]
    fn a_partition_is_reported_from_both_sides() {
        let split = found(|replicas| (0..4).for_each(|id| of(replicas, id).status.peers_connected = vec![id ^ 1]));
        assert!(split[0].1.contains("partitioned: there is no quorum") && split.len() == 5, "{split:?}");
        assert_eq!(split[4], (Some(3), "has no link to replica-0, replica-1".to_owned()));
        let isolated = found(|replicas| of(replicas, 3).status.peers_connected.clear());
        assert_eq!(isolated, [(Some(3), "has no link to replica-0, replica-1, replica-2".to_owned())]);
    }

    #[test]
    fn expiring_signatures_need_f_plus_1_reports_and_old_evidence_is_ignored() {
        let ends = found(|replicas| (0..2).for_each(|id| of(replicas, id).status.signed_until = Some(NOW)));
        assert!(ends[0].0.is_none() && ends[0].1.contains("re-signing is overdue"), "{ends:?}");
        let accused = |accusers, round| {
            let lie = Misbehaviour { culprit: 3, round, what: "equivocation".into(), proven: true };
            found(|replicas| (0..accusers).for_each(|id| of(replicas, id).status.evidence = vec![lie.clone()]))
        };
        assert_eq!(accused(2, 99_999), [(Some(3), "signed messages that violate the protocol".to_owned())]);
        assert_eq!(accused(2, 1), []);
        assert_eq!(accused(1, 99_999), [], "one alone may lie");
    }
}
