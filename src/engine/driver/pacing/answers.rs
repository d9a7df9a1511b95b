//! Sizes the answers to a peer's requests for blocks.
//!
//! Full answers normally waste the least bandwidth. But a link that breaks loses the whole answer in flight, and a long answer
//! holds up the signature shares of a peer that the cluster waits for. In both cases, answers start small, as in TCP's slow
//! start. They double while the peer takes them in quickly, and halve if it is slow or its link breaks without progress.
//! Every release asks again for what an answer leaves out.

use crate::limits::{ANSWER_TICKS, FIRST_ANSWER_ROUNDS, FIRST_CATCH_UP_ROUNDS, MIN_ANSWER_ROUNDS};

/// It counts rounds, because the sizes of stored blocks are unknown when an answer is planned.
pub(crate) struct AnswerWindow {
    rounds: usize,
    /// A further limit while the peer reports being behind.
    catch_up_rounds: Option<usize>,
    last: Option<Answer>,
    is_new_link: bool,
    is_awaited: bool,
}

/// The first answer since the peer last made progress.
#[derive(Clone, Copy)]
struct Answer {
    /// The round that the peer had reached.
    above: u64,
    tick: u64,
    was_shortened: bool,
}

impl Default for AnswerWindow {
    fn default() -> Self {
        Self { rounds: usize::MAX, catch_up_rounds: None, last: None, is_new_link: false, is_awaited: false }
    }
}

impl AnswerWindow {
    /// The window for a peer that asks for blocks `above` this round.
    pub fn open(&mut self, above: u64, tick: u64) -> usize {
        let is_new_link = std::mem::take(&mut self.is_new_link);
        if let Some(last) = self.last.take_if(|last| is_new_link || above != last.above) {
            let took = tick - last.tick;
            if took < ANSWER_TICKS.end && above > last.above {
                self.catch_up_rounds = self.catch_up_rounds.map(|rounds| rounds.saturating_mul(2));
            }
            if is_new_link && above <= last.above {
                self.rounds = (self.rounds / 2).clamp(MIN_ANSWER_ROUNDS, FIRST_ANSWER_ROUNDS);
            } else if last.was_shortened && took >= ANSWER_TICKS.end {
                self.rounds = (self.rounds / 2).max(MIN_ANSWER_ROUNDS);
            } else if last.was_shortened && took < ANSWER_TICKS.start && above > last.above {
                self.rounds = self.rounds.saturating_mul(2);
            }
        }
        self.last.get_or_insert(Answer { above, tick, was_shortened: false });
        self.rounds.min(self.catch_up_rounds.unwrap_or(usize::MAX))
    }

    /// Answers start small when this replica begins to wait for the peer, and are full again after the wait.
    pub fn set_awaited(&mut self, is_awaited: bool) {
        if std::mem::replace(&mut self.is_awaited, is_awaited) != is_awaited {
            self.rounds = if is_awaited { self.rounds.min(FIRST_ANSWER_ROUNDS) } else { usize::MAX };
        }
    }

    /// Blocks that are still queued for a peer that is behind often make most of a full answer redundant, so its answers
    /// also start small. That limit never shrinks, and grows over any round trip that a link can have.
    pub fn set_behind(&mut self, is_behind: bool) {
        self.catch_up_rounds = is_behind.then(|| self.catch_up_rounds.unwrap_or(FIRST_CATCH_UP_ROUNDS));
    }

    pub fn answered(&mut self, was_shortened: bool) {
        let is_by_window = was_shortened && self.catch_up_rounds.is_none_or(|rounds| self.rounds <= rounds);
        self.last.iter_mut().for_each(|last| last.was_shortened |= is_by_window);
    }

    /// Handles a new link. The last answer may have been too large for the old one.
    pub fn restart(&mut self) {
        self.is_new_link = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_to_an_awaited_peer_take_seconds_on_any_link() {
        for rounds_per_tick in [1, 10, 1000] {
            let mut window = AnswerWindow::default();
            let mut reached = 0;
            for answer in 0..30 {
                window.set_awaited(true);
                let rounds = window.open(reached, reached / rounds_per_tick) as u64;
                window.answered(true);
                reached += rounds;
                assert!(answer < 20 || ANSWER_TICKS.contains(&(rounds / rounds_per_tick)), "{rounds} rounds");
            }
            window.set_awaited(false);
            assert!(window.open(reached, reached / rounds_per_tick) >= usize::MAX / 2);
        }
    }

    #[test]
    fn answers_to_a_distant_peer_that_is_behind_soon_grow_again() {
        let mut window = AnswerWindow::default();
        let mut reached = 0;
        for doublings in 0..8 {
            window.set_behind(true);
            // The handshake's timeout allows a round trip of 1.7 s.
            let rounds = window.open(reached, 7 * doublings);
            assert_eq!(rounds, FIRST_CATCH_UP_ROUNDS << doublings);
            window.answered(true);
            reached += rounds as u64;
        }
        window.set_behind(false);
        assert_eq!(window.open(reached, 1000), usize::MAX);
    }

    #[test]
    fn answers_shrink_until_they_fit_and_then_use_a_third_of_each_link() {
        for capacity in MIN_ANSWER_ROUNDS..1000 {
            let (mut window, mut reached) = (AnswerWindow::default(), 0);
            for link in 0..8 {
                let mut delivered = 0;
                while let rounds = window.open(reached, 0)
                    && rounds <= capacity - delivered
                {
                    (delivered, reached) = (delivered + rounds, reached + rounds as u64);
                    window.answered(true);
                }
                window.answered(true);
                window.restart();
                assert!(link < 4 || 3 * delivered >= capacity, "{delivered} of {capacity} rounds");
            }
        }
    }
}
