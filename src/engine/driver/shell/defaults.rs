//! The default methods of [`Shell`] as functions, for shells that extend or wrap them.

use super::{Queued, Shell, Todo};
use crate::{BlocksAnswer, Effect, Effects, Host, Replica};
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::internal::FixedBug;
use torrens_state::message::StatePart;
use torrens_store::serve::StateServer;
use torrens_store::{Durability, Local, Store};
use torrens_threshold::RsaJob;

fn enqueue<H: Host, E: Queued<H>, S: Shell<H, E>>(shell: &mut S, effects: Effects<H>) {
    shell.todo().effects.extend(effects.into_iter().map(E::from));
}

/// [`Shell::show`].
pub fn show<H: Host, E: Queued<H>, S: Shell<H, E>>(shell: &mut S, signatures: bool) -> Result<(), S::Error> {
    shell.flush()?;
    if !FixedBug::PublishedBeforeDurable.is_planted() {
        shell.store().sync_rows()?;
    }
    shell.publish(signatures)
}

/// [`Shell::serve`].
pub fn serve<H: Host, E: Queued<H>, S: Shell<H, E>>(
    shell: &mut S,
    to: ReplicaId,
    answer: BlocksAnswer,
) -> Result<(), S::Error> {
    shell.flush()?;
    let answer = answer.read(shell.store())?;
    shell.send(to, answer)
}

/// [`Shell::serve_state`].
pub fn serve_state<H: Host, E: Queued<H>, S: Shell<H, E>>(
    shell: &mut S,
    to: ReplicaId,
    height: u64,
    part: StatePart,
) -> Result<(), S::Error> {
    let server = shell.store().copy(height)?.map(StateServer::new).transpose()?;
    let answer = crate::sync::answer(server.as_ref(), height, part)?;
    shell.send(to, answer)
}

/// [`Shell::compute`].
pub fn compute<H: Host, E: Queued<H>, S: Shell<H, E>>(shell: &mut S, job: RsaJob) -> Result<(), S::Error> {
    let effects = shell.replica().computed(job.compute());
    enqueue(shell, effects);
    Ok(())
}

/// [`Shell::perform`].
pub fn perform<H: Host, E: Queued<H>, S: Shell<H, E>>(shell: &mut S, effects: Vec<E>) -> Result<(), S::Error> {
    shell.todo().effects.extend(effects);
    while let Some(effect) = shell.next_effect() {
        match effect.into() {
            Effect::Write(batch) => shell.todo().writes.append(batch),
            Effect::Persist { batch, round } => {
                shell.todo().writes.append(batch);
                if !shell.waits_for_disk(round) {
                    shell.persisted(round)?;
                }
            }
            Effect::Sync { height } => {
                shell.sync()?;
                let effects = shell.replica().durable(height);
                enqueue(shell, effects);
            }
            Effect::Send { to, message } => shell.send(to, message)?,
            Effect::Broadcast(message) => shell.broadcast(message)?,
            Effect::Serve { to, answer } => shell.serve(to, answer)?,
            Effect::Publish { signatures } => shell.show(signatures)?,
            Effect::KeepCopy { height } => {
                shell.flush()?;
                shell.store().keep_copy(height)?;
            }
            Effect::ReleaseCopies { below } => shell.release_copies(below)?,
            Effect::ServeState { to, height, part } => shell.serve_state(to, height, part)?,
            Effect::BeginStaging => shell.store().begin_staging()?,
            Effect::Stage(batch) => shell.store().stage(batch)?,
            Effect::Adopt => shell.adopt()?,
            Effect::Diverged { ours, theirs } => shell.diverged(ours, theirs)?,
            Effect::Outdated { version } => {
                shell.todo().effects.clear();
                shell.todo().writes.local.insert(Local::Outdated, codec::encode(&version));
                shell.sync()?;
                shell.outdated(version)?;
            }
            Effect::Compute(job) => shell.compute(job)?,
            Effect::Fault { culprit, what } => shell.fault(culprit, &what)?,
            Effect::Notice(notice) => shell.notice(notice)?,
        }
    }
    Ok(())
}

/// [`Shell::persisted`].
pub fn persisted<H: Host, E: Queued<H>, S: Shell<H, E>>(shell: &mut S, round: u64) -> Result<(), S::Error> {
    shell.sync()?;
    let effects = shell.replica().persisted(round);
    enqueue(shell, effects);
    Ok(())
}

/// [`Shell::sync`].
pub fn sync<H: Host, E: Queued<H>, S: Shell<H, E>>(shell: &mut S) -> Result<(), S::Error> {
    let writes = std::mem::take(&mut shell.todo().writes);
    Ok(shell.store().commit(writes, Durability::Sync)?)
}

/// [`Shell::flush`].
pub fn flush<H: Host, E: Queued<H>, S: Shell<H, E>>(shell: &mut S) -> Result<(), S::Error> {
    let writes = std::mem::take(&mut shell.todo().writes);
    if writes.is_empty() {
        return Ok(());
    }
    Ok(shell.store().commit(writes, Durability::Lazy)?)
}

/// [`Shell::take_over`].
pub fn take_over<H: Host, E: Queued<H>, S: Shell<H, E>>(
    shell: &mut S,
    launched: (Replica<H>, Vec<E>),
    peers: ReplicaSet,
) -> Result<(), S::Error> {
    let (replica, mut effects) = launched;
    *shell.todo() = Todo::default();
    let before = std::mem::replace(shell.replica(), replica);
    effects.extend(shell.replica().inherit(before).into_iter().map(E::from));
    for peer in peers.iter() {
        effects.extend(shell.replica().connected(peer).into_iter().map(E::from));
    }
    shell.perform(effects)
}
