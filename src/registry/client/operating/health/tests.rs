use super::*;
use crate::Cluster;
use crate::connecting::cluster::tests::cluster_of;
use crate::report::health::{Diagnosis, Finding, HealthReport, PrimaryHealth};
use torrens_registry::ca::certificate::assemble;
use torrens_registry::ca::crl::{self, Edition};
use torrens_registry::ca::testing::{NOW, authority, name};

fn cluster() -> Cluster {
    cluster_of(&[0, 1, 2, 3].map(|id| format!("r{id}.example:5304")))
}

fn report(change: fn(&mut HealthReport)) -> HealthReport {
    let primary = PrimaryHealth { serial: Some(7), ..PrimaryHealth::new(name("names.example."), true) };
    let mut report = HealthReport { primaries: vec![primary], ..HealthReport::default() };
    change(&mut report);
    report
}

fn problems(health: Result<&HealthReport, &Unavailable>) -> Vec<String> {
    reported::replica(health, Condition::Starting, false, &cluster(), NOW)
        .iter()
        .filter_map(|check| Some(check.trouble()?.what))
        .collect()
}

#[test]
fn validity_includes_its_first_and_last_second() {
    let lifetime = Lifetime { not_before: Timestamp(10_000), not_after: Timestamp(90_000) };
    let level = |now| Subject::new("CRL", "renew it").lifetime(lifetime, 20, Timestamp(now)).level;
    let expected = [Level::Failed, Level::Ok, Level::Ok, Level::Warning, Level::Warning, Level::Failed];
    assert_eq!([9_999, 10_000, 70_000, 71_000, 90_999, 91_000].map(level), expected);
}

#[test]
fn each_reported_fault_is_one_problem() {
    assert!(problems(Ok(&report(|_| {}))).is_empty());
    type Change = fn(&mut HealthReport);
    let cases: [(Change, &str); 7] = [
        (|it| it.not_ready = Some("two\nlines".into()), "is not ready: two lines"),
        (|it| it.ordering_stalled_seconds = 5, "ordering of operations has been stalled"),
        (|it| it.signing_stalled_seconds = 11, "signing queue has been stalled"),
        (|it| it.tls_configured = true, "TLS certificate could not be loaded"),
        (|it| it.primaries[0].serial = None, "has not completed a transfer"),
        (|it| it.primaries[0].rejected = Some("too large".into()), "was rejected: too large"),
        (|it| it.primaries[0].unadopted_seconds = 301, "serial 7, which has not been adopted"),
    ];
    for (change, expected) in cases {
        let found = problems(Ok(&report(change)));
        assert!(found.len() == 1 && found[0].contains(expected), "{expected}: {found:?}");
    }
}

#[test]
fn a_pending_tls_certificate_is_a_warning_until_its_order_fails() {
    let check = |health: &HealthReport, is_pending| {
        let check = reported::tls(health, is_pending, NOW);
        (check.level, check.detail)
    };
    assert_eq!(check(&report(|_| {}), true).0, Level::Skipped);
    let mut health = report(|it| it.tls_configured = true);
    assert_eq!(check(&health, true), (Level::Warning, "has not been issued yet".to_owned()));
    assert_eq!(check(&health, false), (Level::Failed, "could not be loaded".to_owned()));
    health.tls_problem = Some("refused".into());
    assert_eq!(check(&health, true), (Level::Failed, "cannot be obtained: refused".to_owned()));
}

#[test]
fn an_older_release_is_not_a_problem_but_a_failed_request_is() {
    assert!(problems(Err(&Unavailable::NotFound)).is_empty());
    assert_eq!(problems(Err(&Unavailable::Failed)), ["the health report could not be fetched"]);
}

#[test]
fn a_zone_needs_a_primary_on_some_replica() {
    let without = || Ok(report(|it| it.primaries[0].configured = false));
    let count = |other| reported::zones_without_primary(&[without(), other], &cluster()).len();
    assert_eq!([without(), Ok(report(|_| {})), Err(Unavailable::NotFound)].map(count), [1, 0, 0]);
}

#[test]
fn a_crl_must_exist_and_verify_unless_there_are_no_certificates() {
    let ca = authority();
    let forged = assemble(&crl::build(&ca, Edition { number: 1, period: ca.validity() }, [].into_iter()), &[1; 256]);
    let levels =
        |list| [Some(true), None, Some(false)].map(|required| pki::issuing_crl(list, required, &ca, NOW).level);
    assert_eq!(levels(Ok(&forged[..])), [Level::Failed, Level::Failed, Level::Skipped]);
    assert_eq!(levels(Err(&Unavailable::NotFound)), [Level::Warning, Level::Skipped, Level::Skipped]);
}

#[test]
fn one_replica_can_report_findings_and_names_only_about_itself() {
    let survey = |reporters: u8, local| {
        let finding = Finding { local, failed: true, ..Finding::new("kind", "zone", "is\nbogus", "mend it") };
        let diagnosis =
            Diagnosis { findings: vec![finding], names: [(3, "Archive".into())].into(), ..Diagnosis::default() };
        let reply = |id| (ReplicaId(id), survey::Reply::Diagnosis(Box::new(diagnosis.clone())));
        Survey { committee: cluster().committee, replies: (0..reporters).map(reply).collect() }
    };
    let found = |survey: Survey| survey.findings(None).into_iter().map(|it| (it.level, it.detail)).collect::<Vec<_>>();
    assert_eq!(found(survey(1, false)), []);
    assert_eq!(found(survey(1, true)), [(Level::Warning, "is bogus".to_owned())]);
    assert_eq!(found(survey(2, false)), [(Level::Failed, "is bogus".to_owned())]);
    assert_eq!([1, 2].map(|count| survey(count, false).names(|it| cluster().committee.is_kernel(it)).len()), [0, 1]);
}

#[test]
fn a_replica_that_answers_only_the_survey_counts_towards_the_quorum() {
    let word = |id: u8| {
        let status = serde_json::json!({
            "id": id, "round": 4, "pending_signatures": 0, "peers_connected": [0, 1, 3], "version": "0.1.0",
        });
        crate::ReplicaWord { height: 1, zones_as_agreed: true, status: serde_json::from_value(status).unwrap() }
    };
    let body = crate::report::ClusterStatus { network: cluster().network, rules: 0, zones: Vec::new(), beacon: None };
    let replicas = (0..4).map(|id| (ReplicaId(id), (id < 2).then(|| word(id)))).collect();
    let status = Status { cluster: crate::Agreed { height: 1, agreed_time: NOW, body }, replicas };
    for (ready, has_quorum) in [(&[0, 1, 3][..], true), (&[0, 1], false)] {
        let replies = ready.iter().map(|&id| (ReplicaId(id), survey::Reply::Diagnosis(Box::default()))).collect();
        let problems = status.problems(Some(&Survey { committee: cluster().committee, replies }), &cluster(), NOW);
        assert_eq!(problems.iter().all(|problem| problem.rank != Rank::Quorum), has_quorum, "{problems:?}");
    }
}

#[test]
fn a_violation_is_recent_for_a_day_however_many_rounds_pass() {
    let is_reported = |round: u64, recent_round| {
        let word = |id: u8| {
            let status = serde_json::json!({
                "id": id, "round": round, "pending_signatures": 0, "peers_connected": [], "version": "0.1.0",
                "evidence": [{ "culprit": 3, "round": 500, "what": "equivocation", "proven": true }],
            });
            crate::ReplicaWord { height: 1, zones_as_agreed: true, status: serde_json::from_value(status).unwrap() }
        };
        let body = crate::report::ClusterStatus { network: cluster().network, rules: 0, zones: vec![], beacon: None };
        let replicas = (0..4).map(|id| (ReplicaId(id), Some(word(id)))).collect();
        let status = Status { cluster: crate::Agreed { height: 1, agreed_time: NOW, body }, replicas };
        let diagnosis = Box::new(Diagnosis { recent_round, ..Diagnosis::default() });
        let replies = (0..4).map(|id| (ReplicaId(id), survey::Reply::Diagnosis(diagnosis.clone()))).collect();
        let problems = status.problems(Some(&Survey { committee: cluster().committee, replies }), &cluster(), NOW);
        problems.iter().any(|problem| problem.trouble.what.contains("violate the protocol"))
    };
    assert!(is_reported(900_000, Some(400)) && !is_reported(900, Some(600)));
    assert!(is_reported(900, None) && !is_reported(900_000, None), "an older release");
    assert!(!is_reported(torrens_order::base_round(1) + 1, Some(400)), "the seat may have changed hands");
}

#[test]
fn seats_get_names_but_paths_and_hosts_do_not() {
    let names = MemberNames { by_peer_id: [(ReplicaId(4), "Museum".into())].into(), peer_ids: vec![ReplicaId(4)] };
    let annotated = names.annotate("replica-0, replica-4 and replica-0.");
    assert_eq!(annotated, "replica-0 (Museum), replica-4 and replica-0 (Museum).");
    for text in [&annotated, "bed/replica-0", "replica-0/log", "replica-0.example:53", "replica-", "replica-999"] {
        assert_eq!(names.annotate(text), text);
    }
}

#[test]
fn only_addresses_that_no_member_shares_are_left_behind() {
    let (mut before, mut after) = (departed::Addresses::default(), departed::Addresses::default());
    before.add("192.0.2.1:53".parse().ok(), Some("Old.example:5304"));
    before.add("[2001:db8::2]:53".parse().ok(), Some("[2001:db8::2]:5304"));
    after.add("[2001:db8::2]:53".parse().ok(), Some("[2001:db8::2]:5324"));
    let gone = before.without(&after);
    let contains = |address| gone.contains(address, &[]);
    assert!(["old.example.:53", "192.0.2.1:80", "[2001:db8::2]:5304"].into_iter().all(contains));
    assert!(!["mirror.example:80", "[2001:db8::2]:5324"].into_iter().any(contains));
    assert!(gone.contains("ns.example:53", &["192.0.2.1".into()]));
    assert!(!gone.contains("old.example:53", &["2001:db8::2".into()]));
}

#[test]
fn stalls_of_a_halted_replica_point_to_the_runbook() {
    for (condition, remedy) in [(Condition::Halted, "TorrensHalted"), (Condition::Starting, "its disk and its load")] {
        let mut health = report(|it| it.ordering_stalled_seconds = 5);
        health.not_ready = Some("any reason".into());
        let stall = reported::replica(Ok(&health), condition, false, &cluster(), NOW)[1].trouble().unwrap();
        assert!(stall.what.contains("stalled") && stall.remedy.contains(remedy), "{}", stall.remedy);
    }
}

#[test]
fn a_certificate_is_a_warning_only_in_its_last_third_and_its_last_year() {
    let lead = |days: u64| pki::lead(Lifetime { not_before: NOW, not_after: NOW.later_by(days * 86_400) }) / 86_400;
    assert_eq!([90, 365, 3650].map(lead), [30, 121, 365]);
}
