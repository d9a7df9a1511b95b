//! Checks that the simulators detect every planted bug. `.ci/run mutants-planted` prints the table.
//!
//! The search for each mutant uses the ordinary simulators and checks, in this order:
//!
//! 1. the runs that its [`clue`] names, such as those with an adversary that exploits the bug;
//! 2. simulations of whole replicas, as `torrens simulate` runs them;
//! 3. clusters and random graphs of consensus alone, which are cheaper and have more hostile schedules;
//! 4. races for a name, because no single run shows that an order is unfair;
//! 5. scripted scenarios of whole replicas and of consensus, each with its own assertions.
//!
//! The unmodified code goes through all of these first, and must show no violation.

#![allow(clippy::disallowed_methods, reason = "the search reports its duration")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use super::Keyring;
use super::Options;
use super::Primes;
use super::adversary::{STRATEGIES, Strategy};
use super::run;
use super::scenario::Scenario;
use super::scenarios::mutants as replica;
use torrens_core::mutants::{Mutant, plant};
use torrens_order::tests::mutants as order;
use torrens_order::tests::mutants::{Behaviour, Bias};

/// For each kind of run: the seeds after which a mutant has survived, and those that run before the other kinds.
const SIMULATIONS: u64 = 120;
const SIMULATIONS_FIRST: u64 = 30;
const CLUSTERS: u64 = 300;
const CLUSTERS_FIRST: u64 = 60;
/// Seeds of the runs that a clue names.
const DIRECTED: u64 = 60;

/// One run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Run {
    /// Whole replicas, with this adversary or the one that the seed draws.
    Simulation(u64, Option<&'static str>),
    /// Consensus alone.
    Cluster(u64, Bias),
    Races,
    /// By its index in [`scenarios`].
    Scenario(usize),
}

/// Scenarios by name: of whole replicas, and of consensus.
fn scenarios() -> Vec<(&'static str, fn())> {
    replica::SCENARIOS.iter().chain(order::SCENARIOS).copied().collect()
}

/// Where to look first.
#[derive(Clone, Copy)]
enum Clue {
    /// Simulations with this adversary.
    With(&'static str),
    Clusters(Bias),
    /// The random clusters from this seed on, because few reach the bug.
    ClustersFrom(u64),
    Races,
    Scenario(&'static str),
}

fn clue(mutant: Mutant) -> Option<Clue> {
    use Mutant as M;
    let clue = match mutant {
        M::HeadUnverified | M::DivergedByOne => Clue::With("bad-heads"),
        M::ChunkUnverified | M::ManifestUnverified => Clue::Scenario("a lying server"),
        M::ShareBeforeOrder => Clue::With("early-openings"),
        M::SealReadTwoWays => Clue::With("envelope-thief"),
        M::SignatureUnchecked => Clue::Clusters(Bias::Corrupt(Behaviour::Forge)),
        M::EpochUnchecked => Clue::Clusters(Bias::Corrupt(Behaviour::Replay)),
        M::ParentQuorumUnchecked | M::GapNotRequired | M::TwinParentsAllowed => {
            Clue::Clusters(Bias::Corrupt(Behaviour::Malformed))
        }
        M::CoinUnchecked | M::RoundBeforeCoin => Clue::Clusters(Bias::Corrupt(Behaviour::FalseShares)),
        M::TimeIsMaximum | M::TimeIsMean | M::TimeNotMonotone => Clue::Clusters(Bias::Corrupt(Behaviour::LieAboutTime)),
        M::FutureUnbounded | M::JoinsNoRound => Clue::Clusters(Bias::Corrupt(Behaviour::Flood)),
        M::BothTwinsEmitted | M::EvidenceRepeated => Clue::Clusters(Bias::Corrupt(Behaviour::Equivocate)),
        M::WantedTwinRefused | M::TwinsByArrival | M::PassedOverForgotten => {
            Clue::Clusters(Bias::Corrupt(Behaviour::Fork))
        }
        M::MissingAskedOnce => Clue::Clusters(Bias::Corrupt(Behaviour::Withhold)),
        M::CommitWithoutQuorum => Clue::ClustersFrom(230),
        M::WholeByKernel => Clue::ClustersFrom(205),
        M::SupportByArrival
        | M::CertificateWithoutSupport
        | M::CertificateByKernel
        | M::SkipWithoutQuorum
        | M::UndecidedAnchorPassed
        | M::AnchorTooNear
        | M::AnchorNeedsNoCertificate
        | M::OpenExtentIsArrived
        | M::ExtentByOwnGraph => Clue::Clusters(Bias::Graphs),
        M::FenceSkipped | M::FenceByKernel | M::ResumeAtNextRound | M::MissingRecordIsZero => {
            Clue::Clusters(Bias::LostDisks)
        }
        M::ForgetfulNotAwaited => Clue::Scenario("disks fail in turn"),
        M::ClaimsUnproven => Clue::Scenario("a claim without proof"),
        M::EmittedForgotten => Clue::Clusters(Bias::Cuts),
        M::LateLeaders => Clue::Races,
        M::OrderByOwnRound => Clue::ClustersFrom(119),
        M::CoinReleasedEarly
        | M::CoinWithoutRound
        | M::FixedAuthorPriority
        | M::KernelOffByOne
        | M::UnorderedForgotten => Clue::Clusters(Bias::None),
        M::VainChecksUnlimited => Clue::Scenario("a flood of junk"),
        M::OldBlocksForFree => Clue::Scenario("a flood of requests"),
        M::RefusedForFree => Clue::Scenario("a flood of refused operations"),
        M::RoomUnasked => Clue::Scenario("a full zone"),
        M::JunkForFree => Clue::Scenario("a flood of junk in blocks"),
        M::CheckpointByChange => Clue::Scenario("rounds without a change"),
        M::FalseHeadsForFree => Clue::Scenario("a flood of false heads"),
        M::EnvelopeUnchecked => Clue::Scenario("checks on admission"),
        M::EvidenceForgotten => Clue::Scenario("blame once"),
        M::VersionBelowKernel | M::PartUnverified => Clue::With("invented-zone"),
        M::VotesForgotten => Clue::With("empty-votes"),
        M::VersionTakesAll => Clue::Scenario("a flood of changes"),
        M::LargeForFree => Clue::Scenario("a block beyond the budget"),
        M::OldestPassedOver => Clue::Scenario("a large change"),
        M::NonceTwice => Clue::Scenario("two tasks"),
        M::MessageOfAnyAttempt => Clue::With("silent"),
        M::SealedNotAwaited => Clue::Scenario("the thief"),
        M::TimeFromZero | M::ExecutedTooEarly | M::OutcomeForgotten => Clue::Scenario("one outcome"),
        _ => return None,
    };
    Some(clue)
}

fn cluster(seed: u64) -> Run {
    Run::Cluster(seed, Bias::None)
}

/// All runs for a mutant, each once, in the order they are made.
fn runs(mutant: Mutant) -> Vec<Run> {
    let scenario =
        |name| Run::Scenario(scenarios().iter().position(|(known, _)| *known == name).expect("a known name"));
    let mut runs: Vec<Run> = match clue(mutant) {
        Some(Clue::With(adversary)) => (0..DIRECTED).map(|seed| Run::Simulation(seed, Some(adversary))).collect(),
        Some(Clue::Clusters(bias)) => (0..DIRECTED).map(|seed| Run::Cluster(seed, bias)).collect(),
        Some(Clue::ClustersFrom(first)) => (first..first + DIRECTED).map(cluster).collect(),
        Some(Clue::Races) => vec![Run::Races],
        Some(Clue::Scenario(name)) => vec![scenario(name)],
        None => Vec::new(),
    };
    let any = (0..SIMULATIONS_FIRST).map(|seed| Run::Simulation(seed, None));
    let any = any.chain((0..CLUSTERS_FIRST).map(cluster)).chain([Run::Races]);
    let any = any.chain((0..scenarios().len()).map(Run::Scenario));
    let any = any.chain((SIMULATIONS_FIRST..SIMULATIONS).map(|seed| Run::Simulation(seed, None)));
    for run in any.chain((CLUSTERS_FIRST..CLUSTERS).map(cluster)) {
        if !runs.contains(&run) {
            runs.push(run);
        }
    }
    runs
}

impl Run {
    /// The check that fails in this run, and its message.
    fn find(self, mutant: Option<Mutant>, keyring: &Keyring) -> Option<(String, String)> {
        match self {
            Self::Simulation(seed, adversary) => {
                let options =
                    Options { replicas: Some(4), adversary: adversary.and_then(Strategy::find), ..Options::default() };
                // The bug must not affect which replicas are faulty.
                plant(None);
                let scenario = Scenario::draw(seed, &options);
                plant(mutant);
                let violation = run::run_scenario(scenario, &options, keyring).violation?;
                Some((violation.checker.into(), format!("seed {seed}: {}", violation.what)))
            }
            Self::Cluster(seed, bias) => order::cluster(seed, bias),
            Self::Races => order::races(),
            Self::Scenario(at) => {
                let (name, scenario) = scenarios()[at];
                let panic = catch_unwind(AssertUnwindSafe(scenario)).err()?;
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
                Some((name.into(), text.into()))
            }
        }
    }

    /// What kind of run it is, for the table.
    fn kind(self) -> String {
        match self {
            Self::Simulation(_, None) => "simulation".into(),
            Self::Simulation(_, Some(adversary)) => format!("simulation, {adversary}"),
            Self::Cluster(_, Bias::None) => "cluster".into(),
            Self::Cluster(_, Bias::Corrupt(behaviour)) => format!("cluster, {behaviour:?}"),
            Self::Cluster(_, bias) => format!("cluster, {bias:?}"),
            Self::Races => "races".into(),
            Self::Scenario(_) => "scenario".into(),
        }
    }

    /// As `TORRENS_RUNS` names it.
    fn is_of(self, kinds: &str) -> bool {
        self.kind().split(',').next().is_some_and(|kind| kinds.split(',').any(|wanted| wanted == kind))
    }
}

/// The runs for one mutant, or some of those for the unmodified code.
struct Search {
    mutant: Option<Mutant>,
    name: String,
    runs: Vec<Run>,
}

/// All searches. `TORRENS_MUTANT` selects mutants, and `TORRENS_RUNS` kinds of run.
fn searches() -> Vec<Search> {
    let mut searches = Vec::new();
    let correct = |name: &str, runs: Vec<Run>| Search { mutant: None, name: format!("(none) {name}"), runs };
    let strategies = (0..).zip(STRATEGIES).map(|(seed, strategy)| Run::Simulation(seed, Some(strategy.name)));
    searches.push(correct("clusters", (0..CLUSTERS).map(cluster).collect()));
    searches.push(correct(
        "simulations",
        (0..SIMULATIONS).map(|seed| Run::Simulation(seed, None)).chain(strategies).collect(),
    ));
    searches.push(correct("scenarios", (0..scenarios().len()).map(Run::Scenario).chain([Run::Races]).collect()));
    searches.extend(Mutant::ALL.iter().map(|&mutant| Search {
        mutant: Some(mutant),
        name: format!("{mutant:?}"),
        runs: runs(mutant),
    }));
    if let Ok(wanted) = std::env::var("TORRENS_MUTANT") {
        searches.retain(|search| {
            let name = search.mutant.map_or("None".into(), |mutant| format!("{mutant:?}"));
            wanted.split(',').any(|wanted| wanted == name)
        });
    }
    if let Ok(kinds) = std::env::var("TORRENS_RUNS") {
        searches.iter_mut().for_each(|search| search.runs.retain(|run| run.is_of(&kinds)));
    }
    searches
}

#[test]
fn no_planted_bug_survives() {
    let searches = searches();
    let in_detail = std::env::var_os("TORRENS_MUTANT").is_some();
    let keyring = Keyring::new(Primes::Fixture);
    let dealt = run::run(1, &Options { replicas: Some(4), steps: Some(1), ..Options::default() }, &keyring);
    assert_eq!(dealt.violation, None);
    replica::deal();
    std::panic::set_hook(Box::new(|_| {}));
    println!("{:>7} {:<28} {:<22} {:<28} {:>5} {:>8}", "", "mutant", "killed by", "in", "runs", "seconds");
    let (next, done, wrong) = (AtomicUsize::new(0), AtomicUsize::new(0), Mutex::new(Vec::new()));
    let work = || {
        while let Some(Search { mutant, name, runs }) = searches.get(next.fetch_add(1, Ordering::Relaxed)) {
            let start = Instant::now();
            plant(*mutant);
            let found = runs.iter().enumerate().find_map(|(at, run)| Some((at, run, run.find(*mutant, &keyring)?)));
            plant(None);
            let seconds = start.elapsed().as_secs_f64();
            let (by, place, count) = match &found {
                Some((at, run, (checker, _))) => (checker.as_str(), run.kind(), at + 1),
                None if mutant.is_some() => ("SURVIVES", String::new(), runs.len()),
                None => ("-", String::new(), runs.len()),
            };
            let turn = format!("{}/{}", done.fetch_add(1, Ordering::Relaxed) + 1, searches.len());
            println!("{turn:>7} {name:<28} {by:<22} {place:<28} {count:>5} {seconds:>8.1}");
            if let Some((_, run, (_, what))) = found.as_ref().filter(|_| in_detail || mutant.is_none()) {
                println!("        {run:?}: {}", what.chars().take(600).collect::<String>());
            }
            if found.is_some() == mutant.is_none() {
                wrong.lock().unwrap().push(name);
            }
        }
    };
    std::thread::scope(|scope| (0..2).for_each(|_| drop(scope.spawn(work))));
    let _ = std::panic::take_hook();
    let wrong = wrong.into_inner().unwrap();
    assert!(wrong.is_empty(), "{wrong:?}: an injected bug survived, or a violation was found in the unmodified code");
}
