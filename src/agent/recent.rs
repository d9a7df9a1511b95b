//! Replay cache for updates, keyed by their TSIG MAC.
//!
//! A client that gets no response retransmits (`nsupdate` does so every three seconds). The agent applies the update
//! once and repeats its response. A replayed update has no effect either.

use std::collections::{BTreeMap, VecDeque};

use crate::limits::{MAX_REMEMBERED_UPDATES, TSIG_FUDGE_SECONDS};
use torrens_core::crypto::digest::{Digest, hash};

/// Seconds in which a signed message may be taken for new: as much too early as too late (RFC 8945 §5.2.3).
const MEMORY: u32 = 2 * TSIG_FUDGE_SECONDS as u32;

#[derive(Default)]
pub struct Recent {
    /// The answers, as far as there are any.
    updates: BTreeMap<Digest, Option<Vec<u8>>>,
    /// The same, oldest first, with the second in which each came.
    order: VecDeque<(u32, Digest)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Heard {
    /// For the first time.
    New(Digest),
    UnderWay,
    Answered(Vec<u8>),
}

impl Recent {
    /// Records a message with this verified MAC. `now` is in seconds since 1970.
    pub fn hear(&mut self, mac: &[u8], now: u32) -> Heard {
        while let Some((since, digest)) = self.order.front()
            && (self.order.len() >= MAX_REMEMBERED_UPDATES || now.saturating_sub(*since) > MEMORY)
        {
            self.updates.remove(digest);
            self.order.pop_front();
        }
        let digest = hash("torrens agent update", &[mac]);
        match self.updates.get(&digest) {
            Some(Some(answer)) => Heard::Answered(answer.clone()),
            Some(None) => Heard::UnderWay,
            None => {
                self.updates.insert(digest, None);
                self.order.push_back((now, digest));
                Heard::New(digest)
            }
        }
    }

    pub fn answer(&mut self, digest: &Digest, answer: &[u8]) {
        if let Some(entry) = self.updates.get_mut(digest) {
            *entry = Some(answer.to_vec());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_datagram_that_comes_again_is_one_update_with_one_answer() {
        let mut recent = Recent::default();
        let Heard::New(digest) = recent.hear(b"one", 1000) else { panic!("it is new") };
        assert_eq!(recent.hear(b"one", 1003), Heard::UnderWay);
        recent.answer(&digest, b"done");
        assert_eq!(recent.hear(b"one", 1006), Heard::Answered(b"done".to_vec()));
        assert!(matches!(recent.hear(b"two", 1006), Heard::New(_)));
    }

    #[test]
    fn it_is_remembered_as_long_as_its_signature_holds() {
        let mut recent = Recent::default();
        recent.hear(b"one", 1000);
        assert_eq!(recent.hear(b"one", 1600), Heard::UnderWay);
        assert!(matches!(recent.hear(b"one", 1601), Heard::New(_)));
        (0..MAX_REMEMBERED_UPDATES as u32).for_each(|n| _ = recent.hear(&n.to_be_bytes(), 1602));
        assert_eq!(recent.order.len(), MAX_REMEMBERED_UPDATES);
        assert_eq!(recent.updates.len(), MAX_REMEMBERED_UPDATES);
        assert!(matches!(recent.hear(b"one", 1602), Heard::New(_)), "the oldest gave way");
    }
}
