//! Compares the rule with the one that is proved in `tests/proofs`, after every block of the graphs that Coq evaluated.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::*;
use crate::tests::Keys;
use crate::{BlockRef, VerifiedBlock, WaveLength};
use torrens_core::committee::Committee;

const VECTORS: &str = include_str!("../../../../tests/vectors/commit-rule.txt");

struct Vector {
    number: u8,
    public: Arc<OrderPublic>,
    leaders: BTreeMap<Slot, ReplicaId>,
    names: BTreeMap<&'static str, BlockRef>,
    /// Each block, and the decisions of all slots once it is inserted.
    steps: Vec<(Arc<VerifiedBlock>, Vec<&'static str>)>,
}

fn vectors() -> Vec<Vector> {
    VECTORS.split("\n\n").skip(1).map(Vector::parse).collect()
}

impl Vector {
    fn parse(text: &'static str) -> Self {
        let mut lines = text.lines();
        let mut field = |name: &str| -> Vec<u8> {
            let values = lines.next().unwrap().strip_prefix(name).unwrap();
            values.split_whitespace().map(|value| value.parse().unwrap()).collect()
        };
        let (number, weights, faults) = (field("graph")[0], field("weights"), field("faults")[0]);
        let committee = match weights.iter().all(|&weight| weight == 1) {
            true => Committee::threshold(weights.len(), faults.into()),
            false => Committee::weighted(&weights, faults.into()),
        };
        let wave = if field("wave") == [4] { WaveLength::Four } else { WaveLength::Five };
        let keys = Keys::of(committee.unwrap(), wave, 100);
        let per_round = field("leaders-per-round")[0].into();
        let slots = (1..).flat_map(|round| (0..per_round).map(move |index| Slot { round, index }));
        let leaders: BTreeMap<_, _> = slots.zip(field("leaders").into_iter().map(ReplicaId)).collect();

        let (mut names, mut steps) = (BTreeMap::new(), Vec::new());
        let mut expected = vec!["undecided"; leaders.len()];
        for line in lines {
            let mut words = line.split(' ');
            let name = words.next().unwrap();
            let mut parents = Vec::new();
            for word in words {
                match word.split_once('=') {
                    Some((slot, decision)) => expected[slot.parse::<usize>().unwrap()] = decision,
                    None => parents.push(names[word]),
                }
            }
            let (round, author) = name.trim_end_matches('\'').split_once('.').unwrap();
            let block =
                keys.block(round.parse().unwrap(), ReplicaId(author.parse().unwrap()), &parents, name.as_bytes());
            names.insert(name, block.reference());
            steps.push((block, expected.clone()));
        }
        Self { number, public: keys.public, leaders, names, steps }
    }

    fn decision(&self, dag: &Dag, text: &str) -> Decision {
        let commit = |name, extent| Decision::Commit(dag.find(&self.names[name]).unwrap(), extent);
        match text.split_once(':').unwrap_or((text, "")) {
            ("undecided", _) => Decision::Undecided,
            ("skip", _) => Decision::Skip,
            ("open", name) => commit(name, None),
            ("whole", name) => commit(name, Some(Extent::Whole)),
            ("arrived", name) => commit(name, Some(Extent::Arrived)),
            _ => panic!("unknown decision {text}"),
        }
    }

    /// Returns the kinds of decision that occurred, each with whether it was direct, or else the first difference.
    fn replay(&self) -> Result<BTreeSet<(&'static str, bool)>, String> {
        let public = &*self.public;
        let mut dag = Dag::new(public.committee.clone(), public.wave.vote_offset(), 0);
        let mut decisions = Decisions { leaders: self.leaders.clone(), ..Decisions::default() };
        let (mut taken, mut kinds) = (Vec::new(), BTreeSet::new());
        for (block, expected) in &self.steps {
            let error = |what: String| format!("graph {}, after {block:?}: {what}", self.number);
            dag.insert(Arc::clone(block));
            decisions.update(public, &dag).map_err(|broken| error(format!("{broken:?}")))?;
            while let Some((_, leader)) = decisions.take_first() {
                taken.push(leader.map_or(Decision::Skip, |(leader, extent)| Decision::Commit(leader, Some(extent))));
            }
            for (index, ((slot, &leader), text)) in self.leaders.iter().zip(expected).enumerate() {
                let ours = *taken.get(index).or(decisions.decided.get(slot)).unwrap_or(&Decision::Undecided);
                if ours != self.decision(&dag, text) {
                    return Err(error(format!("slot {index} is {ours:?}, but Coq computes {text}")));
                }
                let is_direct = Rule { public, dag: &dag, round: slot.round, leader }.direct() == Ok(ours);
                kinds.insert((text.split(':').next().unwrap(), is_direct));
            }
            let due = expected.iter().take_while(|text| self.decision(&dag, text).is_final()).count();
            if taken.len() != due {
                return Err(error(format!("{} slots are taken, but {due} are final", taken.len())));
            }
        }
        Ok(kinds)
    }
}

#[test]
fn the_rule_decides_as_the_proved_rule_does() {
    let vectors = vectors();
    for wave in [WaveLength::Four, WaveLength::Five] {
        let of_wave = vectors.iter().filter(|vector| vector.public.wave == wave);
        let kinds: BTreeSet<_> = of_wave.flat_map(|vector| vector.replay().unwrap()).collect();
        let finals = ["skip", "whole", "arrived"].into_iter().flat_map(|kind| [(kind, true), (kind, false)]);
        assert_eq!(kinds, finals.chain([("undecided", true), ("open", true)]).collect(), "coverage of {wave:?}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn the_vectors_detect_each_planted_bug_of_the_rule() {
    let vectors = vectors();
    let of_rule =
        Mutant::ALL.iter().filter(|&mutant| (Mutant::SupportByArrival..=Mutant::ExtentByOwnGraph).contains(mutant));
    let survives = |mutant: &&Mutant| {
        torrens_core::mutants::plant(Some(**mutant));
        let failures = vectors.iter().filter(|vector| vector.replay().is_err()).count();
        println!("{:<28} fails {failures} of {} vectors", format!("{mutant:?}"), vectors.len());
        failures == 0
    };
    let survivors: Vec<_> = of_rule.chain(&[Mutant::QuorumOffByOne, Mutant::KernelOffByOne]).filter(survives).collect();
    assert!(survivors.is_empty(), "{survivors:?}");
}
