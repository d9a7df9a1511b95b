//! The simulator's own tests, and a sample of seeds.

mod backpressure;
mod bounds;
mod checkpoints;
mod coverage;
mod epochs;
mod features;
mod links;
mod regressions;
mod restores;
mod script;

use std::sync::OnceLock;

use super::adversary::{STRATEGIES, Strategy};
use super::plan::{self, Plan};
use super::run::{Report, run};
use super::scenario::Scenario;
use super::{Keyring, Options, Primes};

pub(crate) fn keyring() -> &'static Keyring {
    static KEYRING: OnceLock<Keyring> = OnceLock::new();
    KEYRING.get_or_init(|| Keyring::new(Primes::Fixture))
}

fn assert_sound(report: &Report, options: &Options) {
    assert_eq!(report.violation, None, "{}", report.replay(options));
}

#[test]
#[ignore = "long"]
fn every_strategy_is_tolerated() {
    for (seed, strategy) in (0..).zip(STRATEGIES) {
        let options = Options { replicas: Some(4), adversary: Some(strategy), ..Options::default() };
        assert_sound(&run(seed, &options, keyring()), &options);
    }
}

#[test]
fn a_seed_determines_its_run() {
    let options = Options::default();
    for seed in 1..4 {
        assert_eq!(run(seed, &options, keyring()), run(seed, &options, keyring()));
    }
}

#[test]
fn seeds_with_rolled_back_disks_pass() {
    let options = Options::default();
    let is_wanted = |seed: &u64| {
        let Scenario { plan, steps, .. } = Scenario::draw(*seed, &options);
        plan.n == 4 && steps.is_empty() && plan.incidents.iter().any(|(_, it)| it.kind() == "disk-set-back")
    };
    for seed in (0..).filter(is_wanted).take(6) {
        let report = run(seed, &options, keyring());
        assert_sound(&report, &options);
        assert!(report.counts.contains_key("disk-set-back"));
    }
}

/// The number of seeds in which a replica with this strategy was reported.
fn faults(name: &str, seeds: u64) -> u64 {
    let options = Options { replicas: Some(4), adversary: Strategy::find(name), ..Options::default() };
    let found = (1..=seeds).map(|seed| {
        let report = run(seed, &options, keyring());
        assert_sound(&report, &options);
        u64::from(report.counts.contains_key("fault reported"))
    });
    found.sum()
}

#[test]
#[ignore = "long"]
fn invalid_and_early_decryption_shares_and_invalid_state_roots_are_reported() {
    for name in ["bad-openings", "early-openings", "bad-heads"] {
        assert!(faults(name, 6) > 0, "{name} goes unnoticed");
    }
}

#[test]
fn valid_changes_of_a_byzantine_proposer_stay_within_its_budget() {
    for name in ["own-changes", "sealed-changes"] {
        let options = Options { replicas: Some(4), adversary: Strategy::find(name), ..Options::default() };
        let reports: Vec<Report> = (1..=3).map(|seed| run(seed, &options, keyring())).collect();
        reports.iter().for_each(|report| assert_sound(report, &options));
        assert!(reports.iter().any(|report| report.counts.contains_key("budget exceeded")), "{name} is too weak");
    }
}

#[test]
#[ignore = "long"]
fn withheld_stale_and_false_state_is_tolerated() {
    for name in ["no-heads", "stale-heads", "lying-state"] {
        let _ = faults(name, 4);
    }
}

/// One Byzantine member lies about the state or withholds it, while another causes over 100 commits a second.
#[test]
#[ignore = "long"]
fn a_state_sync_completes_during_a_flood_of_commits() {
    let options = Options::default();
    let report = run(270_105_500_367, &options, keyring());
    assert_sound(&report, &options);
    assert!(report.counts.contains_key("state sync"));
}

#[test]
#[ignore = "long"]
fn a_change_completes_after_one_whose_newcomer_refused_every_member() {
    let report = crate::epochs::run(270_108_600_057, None, keyring());
    assert_sound(&report, &Options::default());
    assert!(report.counts.contains_key("newcomer cut off") && report.counts.contains_key("epoch closed"));
}

/// The faulty set is one of the structure's, and may have more than a third of the replicas.
#[test]
fn a_general_structure_tolerates_a_whole_fail_prone_set() {
    let options = Options { structure: Some(("classes-9.toml".into(), plan::nine())), ..Options::default() };
    for seed in 1..3 {
        let plan = Plan::draw(seed, &options);
        let failed = plan.corrupt.keys().copied().chain(plan.forgetful).collect();
        assert!(plan.corrupt.is_empty() || plan.committee.fail_prone_sets().unwrap().contains(&failed));
        assert_sound(&run(seed, &options, keyring()), &options);
    }
}

#[test]
fn proposals_pass_among_crashes_and_byzantine_replicas() {
    let options = Options { replicas: Some(4), ..Options::default() };
    let is_wanted = |seed: &u64| {
        let Scenario { plan, steps, .. } = Scenario::draw(*seed, &options);
        steps.is_empty() && plan.has_proposals() && !plan.incidents.is_empty()
    };
    let reports: Vec<Report> = (0..).filter(is_wanted).take(6).map(|seed| run(seed, &options, keyring())).collect();
    reports.iter().for_each(|report| assert_sound(report, &options));
    for kind in ["add-zone", "apex", "roll-key"] {
        assert!(reports.iter().any(|report| report.counts.contains_key(kind)), "{kind}");
    }
}

#[test]
fn a_cheating_dealer_is_reported() {
    assert!(faults("cheating-dealer", 3) > 0);
}

#[test]
fn most_runs_are_small_and_some_have_structures() {
    let plans: Vec<Plan> = (0..2000).map(|seed| Plan::draw(seed, &Options::default())).collect();
    let with = |count: &dyn Fn(&Plan) -> bool| plans.iter().filter(|plan| count(plan)).count();
    assert!(with(&|plan| plan.n == 9) > 5 && with(&|plan| !plan.committee.is_threshold()) < 40);
    assert!([(7, 120), (10, 30), (13, 12), (16, 8)].iter().all(|&(n, least)| with(&|plan| plan.n == n) >= least));
    assert!(with(&|plan| plan.n == 4) > 1600 && (35..=40).contains(&with(&|plan| plan.real)));
}

#[test]
fn strategies_have_distinct_names() {
    let mut names: Vec<&str> = STRATEGIES.iter().map(|strategy| strategy.name).collect();
    names.sort_unstable();
    names.dedup();
    assert!(names.len() == STRATEGIES.len() && names.len() >= 18);
}
