//! Executes the commits that consensus has ordered.

use crate::envelope::digest_of_bytes;
use crate::epochs::Epochal;
use crate::machine::{ExecutedBy, Machine, Moment};
use crate::payload::Payload;
use crate::progress::Progress;
use crate::sealed::backlog::{Held, HeldBlock};
use torrens_core::codec;
use torrens_core::mutants::{Mutant, planted};
use torrens_core::time::Timestamp;
use torrens_order::Commit;
use torrens_threshold::Event;

/// Processes the next commit from consensus. `reading` is its clock reading, which is behind consensus time if that has
/// run ahead.
///
/// The commit's decryption shares decrypt earlier sealed requests, and its own sealed requests get tickets
/// ([`crate::sealed`]). It executes at once unless it or an earlier commit has a request that is still encrypted, and waits
/// in the backlog otherwise. Execution has these steps:
///
/// 1. Height and consensus time advance ([`Machine::begin_commit`]).
/// 2. Each block is processed in commit order: nonce commitments, signature shares ([`Machine::signed`]), sealed requests,
///    plain requests, and attachments.
/// 3. Key generation and an epoch change take their next steps.
/// 4. The machine opens signing tasks ([`Machine::request_signatures`]), and the commit's coin assigns them. Deadlines count
///    from the round of the latest ordered commit, since no replica could know of the tasks earlier.
/// 5. [`Machine::end_commit`].
///
/// When no further commit can execute, the epoch closes if it is ready to ([`crate::epochs`]).
pub fn execute<M: Machine>(machine: &mut M, commit: &Commit, reading: Timestamp) -> ExecutedBy<M> {
    let mut executed = ExecutedBy::<M>::default();
    machine.ordered(commit, reading);
    let held = decode(machine, commit, &mut executed);
    let is_first = machine.core().backlog.is_empty() || planted(Mutant::SealedNotAwaited);
    if is_first && held.tickets().next().is_none() {
        run(machine, held, commit, &mut executed);
    } else {
        machine.core_mut().backlog.push(held, &mut executed.rows);
    }
    while executed.unknown_rules.is_none()
        && let core = machine.core_mut()
        && let Some(held) = core.backlog.pop_if(|held| held.tickets().all(|ticket| core.sealed.is_open(ticket)))
    {
        executed.rows.push(held.deletion());
        run(machine, held, commit, &mut executed);
    }
    machine.settle(commit, &mut executed);
    crate::epochs::close(machine, &mut executed);
    if machine.records_sharing_origins() {
        machine.core_mut().keys.set_origin(commit.leader.digest);
    }
    machine.finish(&mut executed);
    executed
}

/// Passes the scheduler's events to the machine.
pub fn handle_events<M: Machine>(machine: &mut M, events: Vec<Event>, executed: &mut ExecutedBy<M>) {
    for event in events {
        match event {
            Event::Signed { task, signature } => machine.signed(task, signature, executed),
            Event::Fault(fault) => executed.faults.push((fault.culprit, format!("{:?}", fault.kind))),
        }
    }
}

/// Applies a commit's decryption shares and issues its tickets. Returns what is left to execute.
fn decode<M: Machine>(machine: &mut M, commit: &Commit, executed: &mut ExecutedBy<M>) -> Held<M::Vote, M::Part> {
    let (mut blocks, mut envelopes, mut counts) = (Vec::new(), Vec::new(), Vec::new());
    for block in &commit.blocks {
        let (author, round) = (block.author(), block.round());
        match Payload::from_bytes(block.payload()) {
            Ok(Payload { operations, nonces, shares, mut sealed, openings, votes, parts }) => {
                if !sealed.is_empty() && !machine.has_room_for_sealed(author, machine.core().progress.agreed_time) {
                    let digests = sealed.drain(..).map(|envelope| digest_of_bytes(&envelope));
                    executed.without_room.extend(digests.map(|envelope| (author, envelope)));
                }
                executed.faults.extend(machine.core_mut().sealed.on_openings(author, openings));
                let taken =
                    if machine.is_closing() { 0 } else { machine.meter_sealed(author, &sealed, commit.agreed_time) };
                // Other replicas may have these envelopes too, and must not wait for this author to propose them.
                let deferred = sealed.drain(taken.min(sealed.len())..).map(|envelope| digest_of_bytes(&envelope));
                executed.passed_over.extend(deferred);
                counts.push(sealed.len());
                envelopes.extend(sealed.into_iter().map(|envelope| (author, envelope)));
                let sealed = Vec::new();
                blocks.push(HeldBlock { author, round, nonces, shares, sealed, operations, votes, parts });
            }
            Err(error) => executed.faults.push((author, format!("payload in round {round}: {error}"))),
        }
    }
    let digests = envelopes.iter().map(|(_, envelope)| digest_of_bytes(envelope));
    let known: Vec<_> = digests.filter(|digest| machine.knows(digest)).collect();
    let (tickets, misbehaviour) = machine.core_mut().sealed.on_envelopes(envelopes, |digest| known.contains(digest));
    for (author, _) in &misbehaviour {
        machine.invalid_ciphertext(*author, commit.agreed_time);
    }
    executed.faults.extend(misbehaviour);
    let mut tickets = tickets.into_iter();
    for (block, count) in blocks.iter_mut().zip(counts) {
        block.sealed = tickets.by_ref().take(count).flatten().collect();
    }
    let Commit { height, round, agreed_time, coin, alive, .. } = *commit;
    Held { height, round, agreed_time, coin, alive, blocks }
}

/// Executes a commit. `last` is the latest ordered commit.
fn run<M: Machine>(machine: &mut M, held: Held<M::Vote, M::Part>, last: &Commit, executed: &mut ExecutedBy<M>) {
    let Held { height, round, agreed_time, coin, alive, blocks } = held;
    let is_resuming = crate::decision::is_resuming(machine);
    let progress = &mut machine.core_mut().progress;
    *progress = Progress { height, agreed_time, round, ..*progress };
    let aggregation = machine.frost_aggregation();
    machine.core_mut().scheduler.set_aggregation(aggregation);
    let is_pipelined = machine.pipelines_ecdsa();
    machine.core_mut().scheduler.set_ecdsa_pipelining(is_pipelined);
    let allows_bursts = machine.allows_enrolment_bursts();
    machine.core_mut().scheduler.set_ecdsa_enrolment_bursts(allows_bursts);
    let suite = machine.dealing_suite();
    machine.core_mut().keys.set_suite(suite);
    if is_resuming {
        machine.resume_after_recovery(executed);
    }
    machine.begin_commit(executed);
    let moment = Moment { coin, reached: last.agreed_time };
    for block in blocks {
        execute_block(machine, block, &moment, executed);
    }
    crate::epochs::start_resharing(machine, executed);
    if machine.retries_selections() {
        machine.core_mut().keys.retry_selections(&coin.0);
    }
    let core = machine.core_mut();
    core.keys.advance(&coin.0, &mut core.scheduler);
    crate::epochs::step(machine, executed);
    machine.request_signatures(executed);
    machine.core_mut().scheduler.set_ecdsa_suite(suite);
    let retries = machine.signing_retries();
    let step = machine.core_mut().scheduler.step_with(retries, last.round, &coin.0, alive);
    executed.assignments.extend(step.assignments);
    executed.faults.extend(machine.core_mut().scheduler.take_ecdsa_faults());
    handle_events(machine, step.events, executed);
    machine.end_commit(&moment, executed);
}

fn execute_block<M: Machine>(
    machine: &mut M,
    block: HeldBlock<M::Vote, M::Part>,
    moment: &Moment,
    executed: &mut ExecutedBy<M>,
) {
    let HeldBlock { author, round, nonces, shares, sealed, mut operations, votes, parts } = block;
    if let Some(batch) = nonces {
        let scheduler = &mut machine.core_mut().scheduler;
        let (size, unused) = (codec::encode(&batch).len(), scheduler.unused_nonces(author));
        let events = scheduler.on_nonces(author, round, batch);
        if scheduler.unused_nonces(author) > unused {
            executed.carried(author).bytes_of_use += size;
        }
        handle_events(machine, events, executed);
    }
    if !shares.is_empty() {
        let scheduler = &mut machine.core_mut().scheduler;
        executed.carried(author).bytes_of_use += scheduler.owed_bytes(author, &shares);
        executed.carried(author).bytes_of_use += scheduler.expected_ecdsa_bytes(author, &shares);
        let events = scheduler.on_shares(author, round, shares);
        executed.faults.extend(scheduler.take_ecdsa_faults());
        handle_events(machine, events, executed);
    }
    for ticket in sealed {
        let (envelope, message) = machine.core_mut().sealed.take(ticket);
        executed.operations.push(envelope);
        machine.execute_sealed(envelope, &message, author, moment, executed);
    }
    crate::decision::record_approvals(machine, &mut operations, executed);
    machine.execute_requests(operations, author, moment, executed);
    machine.execute_attachments(author, votes, parts, executed);
}
