//! One member's summaries of its history must not make the divergence monitor panic or pause its replica.

use torrens_core::committee::ReplicaId;
use torrens_machine::internal::divergence::{Answer, Committees, Gate, Members, Message, Monitor, Verdict};
use torrens_state::message::PeerMessage;

use crate::Coverage;
use crate::cluster::{BYZANTINE, Cluster, FIXTURE};
use crate::examples::CONSTANT;
use crate::input::Input;

const MESSAGES: u8 = 32;

/// Sends altered queries and answers to a monitor of the victim's database.
pub fn attack(cluster: &Cluster, victim: ReplicaId, input: &mut Input, coverage: &mut Coverage) {
    let (node, founders) = (cluster.node(victim), &FIXTURE.genesis.committee);
    let configuration = node.membership.as_ref().expect("the replica has started");
    let (members, committees) =
        (Members::new(victim, founders, configuration), Committees::new(founders, Some(configuration)));
    let (mut monitor, mut gate) = (Monitor::new([0; 32]), Gate::default());
    let summary = monitor.history.summarize(&node.store).expect("the store is intact");
    for poll in 0..MESSAGES {
        let nonce = [poll; 32];
        monitor.begin_poll(nonce);
        let answer = Answer { instance: [input.below(2) as u8; 32], conflicts: input.one_in(4), has_quorum: true };
        let summary = CONSTANT.mutate(input, summary.clone());
        let mut message = Message { nonce, summary, answer: input.one_in(2).then_some(answer) }.encode();
        if let PeerMessage::StateAnswer { bytes, .. } = &mut message
            && input.one_in(4)
        {
            input.alter(bytes);
        }
        gate.reset(BYZANTINE);
        assert!(gate.admit(BYZANTINE, PeerMessage::Block(vec![poll]), ()).is_none());
        let reaction = monitor.receive(&node.store, &members, committees, BYZANTINE, &message);
        if let Some(conflicts) = reaction.conflicts {
            assert_eq!(gate.compared(BYZANTINE, conflicts).is_empty(), conflicts);
        }
        if reaction.send.iter().filter_map(|reply| Message::decode(reply)?.answer).any(|answer| answer.conflicts) {
            coverage.insert("altered a history summary".into());
        }
        assert_eq!(monitor.tally.verdict(&members, Verdict::Consistent), Verdict::Consistent);
    }
}
