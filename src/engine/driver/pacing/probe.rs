//! Probes tell a late message from a lost one.
//!
//! Links deliver in order. The echo of a probe therefore shows that nothing sent before the probe, or by the peer before the
//! echo, is still in flight. Earlier releases close a link on an unknown message type, so a probe is a state query for a
//! height that no state has. Every release refuses it and repeats the height.

use std::ops::Range;

use torrens_state::message::{PeerMessage, StatePart};

/// The registry's comparison of histories uses `u64::MAX`.
const HEIGHTS: Range<u64> = 1 << 63..u64::MAX;

/// Whether a state query or refusal for this height is a probe or its echo.
pub fn is_probe(height: u64) -> bool {
    HEIGHTS.contains(&height)
}

/// A position in the stream of messages to a peer: the number of the next probe.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Mark(pub u64);

impl Mark {
    pub fn query(self) -> PeerMessage {
        PeerMessage::StateQuery { height: HEIGHTS.start + self.0, part: StatePart::Manifest }
    }

    pub fn of_height(height: u64) -> Self {
        Self(height.saturating_sub(HEIGHTS.start))
    }
}

/// The probes to one peer.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Probes {
    sent: Mark,
    echoed: Mark,
    is_requested: bool,
}

impl Probes {
    /// The position behind all messages so far.
    pub fn position(&self) -> Mark {
        Mark(self.sent.0 + 1)
    }

    /// Requests a probe, and returns its position.
    pub fn mark(&mut self) -> Mark {
        self.request();
        self.position()
    }

    /// Requests a probe. Callers that wait do so at each tick, because probes can be lost too.
    pub fn request(&mut self) {
        self.is_requested = true;
    }

    pub fn take(&mut self) -> Option<Mark> {
        std::mem::take(&mut self.is_requested).then(|| {
            self.sent = self.position();
            self.sent
        })
    }

    /// Records an echo, and returns whether it is new. One that is too high answers a probe from before a restart.
    pub fn echoed(&mut self, mark: Mark) -> bool {
        let is_new = self.echoed < mark && mark <= self.sent;
        if is_new {
            self.echoed = mark;
        }
        is_new
    }

    pub fn pass_all(&mut self) {
        self.echoed = self.sent;
    }

    pub fn has_passed(&self, mark: Mark) -> bool {
        mark <= self.echoed
    }
}
