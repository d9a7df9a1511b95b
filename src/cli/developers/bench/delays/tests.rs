//! Short runs of the commit latency model.

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use super::Args;
use super::model::{DELAY, Links, Model, Ordered, Scheduler};
use torrens_core::committee::Committee;
use torrens_order::WaveLength;

fn ordered(scheduler: Scheduler, seed: u64) -> Ordered {
    let committee = Committee::new(4).unwrap();
    let rng = ChaCha20Rng::seed_from_u64(seed);
    let model = Model::new(&committee, WaveLength::Five, 2, Links::Uniform, scheduler, 1, rng);
    Ordered::default().and(model.run(60))
}

#[test]
fn everything_is_delivered_under_every_scheduler_in_few_delays() {
    for (scheduler, delays) in
        [(Scheduler::Fair, 7.0), (Scheduler::Crashed, 9.0), (Scheduler::Slow, 20.0), (Scheduler::AgainstTurns, 60.0)]
    {
        let ordered = ordered(scheduler, 1);
        assert_eq!(ordered.delivered_percent(), 100.0, "{scheduler:?}");
        assert!(ordered.mean().unwrap() < delays * DELAY as f64, "{scheduler:?}: {:?}", ordered.mean());
    }
}

#[test]
fn one_seed_is_one_run() {
    assert_eq!(ordered(Scheduler::Fair, 3), ordered(Scheduler::Fair, 3));
}

#[tokio::test]
async fn the_table_has_a_line_for_each_committee_and_wave() {
    let (replicas, wave) = (vec![4, 7], vec![WaveLength::Five]);
    let args = Args { replicas, wave, leaders: 2, crashed: None, regions: None, seeds: 1, length: 10 };
    let report = args.run().await.unwrap();
    assert_eq!(report.text.lines().count(), 3, "{}", report.text);
    assert_eq!(report.json["rows"][1]["runs"]["all"]["delivered_percent"], 100.0, "{}", report.json);
}
