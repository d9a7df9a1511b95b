//! The rules that move a key ring forward, and the events that start its timers.
//!
//! With one algorithm (RFC 7583 §3.2.1 for the signatures, §3.3.1 for the DS):
//!
//! 1. Publish the new DNSKEY.
//! 2. When it has propagated, replace the signatures and ask the parent to replace the DS.
//! 3. When the old signatures and the old DS are gone, and resolvers have accepted the new trust anchor, remove the old
//!    DNSKEY. With trust anchors, publish it as revoked first.
//!
//! With a new algorithm, the conservative order of RFC 6781 §4.1.4 applies: add signatures, add the DNSKEY, replace the
//! DS, remove the old DNSKEY, remove the old signatures.

use super::{Key, KeyRing, State, Successor, Trust};
use crate::limits::{DNSKEY_TTL, MAX_TTL};
use crate::signing::keys::KeyNumber;
use crate::signing::policy::unfold;
use crate::signing::rrsig::Validity;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

impl KeyRing {
    /// Takes every step that is safe at `now`. Returns the labels of the cluster's keys that are no longer needed.
    pub fn advance(&mut self, now: Timestamp) -> Vec<Name> {
        self.follow_clock(now);
        if !self.needs_parent() {
            self.keys.iter_mut().for_each(|key| key.ds = State::Hidden);
        }
        let before: Vec<State> = self.keys.iter().map(|key| key.ds).collect();
        while self.introduce_wanted() | self.withdraw_unwanted() {}
        if self.keys.iter().map(|key| key.ds).ne(before) {
            self.parent.observe_again();
        }
        let is_finished = |key: &mut Key| !key.is_wanted && key.states() == [State::Hidden; 4];
        let finished = self.keys.extract_if(.., is_finished).filter_map(|key| key.label).collect();
        if self.scheduled().is_some_and(|due| due <= now) {
            self.successor = Some(Successor::Needed);
        }
        self.parent.needs_recheck &= self.keys.len() > 1 && self.needs_parent();
        let is_pending =
            self.parent.needs_recheck || self.awaits_ds_deletion() || self.keys.iter().any(|key| key.ds.is_pending());
        self.parent.pending_since = is_pending.then(|| self.parent.pending_since.map_or(now, |since| since.min(now)));
        finished
    }

    /// Runs the timers. Times that lie too far ahead are from before operators set consensus time back.
    fn follow_clock(&mut self, now: Timestamp) {
        let ds_timers = |ring: &Self| ring.keys.iter().filter(|key| key.ds.timer().is_some()).count();
        let running = ds_timers(self);
        self.keys.iter_mut().flat_map(Key::states_mut).for_each(|state| state.tick(now));
        if ds_timers(self) < running {
            self.parent.on_wait_ended();
        }
        self.parent.former_ds.take_if(|timer| timer.tick(now));
        self.created = self.created.map(|created| created.min(now));
        for until in [&mut self.cached.data, &mut self.cached.ds] {
            *until = now.later_by(2 * u64::from(MAX_TTL)).min(*until);
        }
    }

    /// Adapts to consensus time that was set back. The replicas report again, because their reports are ordered by time.
    /// `validity` is the lifetime of the zone's RRSIGs.
    pub fn on_time_set_back(&mut self, validity: u32, now: Timestamp) {
        self.parent.observe_again();
        self.cached.dnskey = self.cached.dnskey.min(now.later_by(DNSKEY_TTL.into()));
        self.cached.dnskey_rrsig = self.cached.dnskey_rrsig.min(now.later_by(validity.into()));
    }

    /// Returns whether anything changed.
    fn introduce_wanted(&mut self) -> bool {
        let (is_emergency, needs_parent, index) = (self.is_emergency(), self.needs_parent(), self.wanted_index());
        let algorithm = self.keys[index].algorithm();
        // A key's anchor is present from its publication until it is revoked or removed, whatever the trust setting.
        let is_known_algorithm = self.own().any(|key| key.anchor.is_present() && key.algorithm() == algorithm);
        let (key, mut changed) = (&mut self.keys[index], false);
        if (is_known_algorithm || key.rrsig.is_established(is_emergency)) && key.dnskey.introduce() {
            changed = key.anchor.introduce();
        }
        let is_established = key.dnskey.is_established(is_emergency);
        if is_established || !is_known_algorithm {
            changed |= key.rrsig.introduce();
        }
        if is_established && needs_parent {
            changed |= key.ds.introduce();
        }
        for key in self.keys.iter_mut().filter(|key| !key.is_own() && key.is_wanted) {
            changed |= key.dnskey.introduce();
            changed |= needs_parent && key.is_entry_point() && key.ds.introduce();
        }
        changed
    }

    /// Returns whether anything changed.
    fn withdraw_unwanted(&mut self) -> bool {
        let (is_emergency, needs_parent, new) = (self.is_emergency(), self.needs_parent(), self.wanted().clone());
        let has_anchors = self.policy.trust != Trust::Parent;
        let is_trusted = new.dnskey.is_established(is_emergency)
            && (is_emergency || self.parent.is_settled())
            && (!needs_parent || new.ds.is_established(is_emergency))
            && (!has_anchors || new.anchor.is_established(is_emergency));
        // After an emergency, an outgoing algorithm can have several keys. They leave together, because only one signs.
        let listed = self.own().filter(|key| key.anchor.is_present() && !key.ds.is_gone(is_emergency));
        let listed: Vec<u8> = listed.map(Key::algorithm).collect();
        let mut changed = false;
        for key in self.keys.iter_mut().filter(|key| !key.is_wanted) {
            if !key.is_own() {
                changed |= key.ds.withdraw();
                changed |= key.rrsig == State::Hidden && key.dnskey.withdraw();
                continue;
            }
            let is_same_algorithm = key.algorithm() == new.algorithm();
            if new.rrsig.is_present() && (is_same_algorithm || key.dnskey.is_gone(is_emergency)) {
                changed |= key.rrsig.withdraw();
            }
            changed |= new.ds.is_present() && key.ds.withdraw();
            let is_unused = key.ds.is_gone(is_emergency)
                && if is_same_algorithm { key.rrsig.is_gone(is_emergency) } else { !listed.contains(&key.algorithm()) };
            if is_trusted && is_unused && !key.is_revoked() {
                if has_anchors && key.anchor.withdraw() {
                    changed = true;
                } else {
                    key.anchor = State::Hidden;
                    changed |= key.dnskey.withdraw();
                }
            } else if key.anchor == State::Hidden {
                // Its revocation is over, and it must never reappear without the flag.
                changed |= key.dnskey.withdraw();
            }
        }
        changed
    }

    /// When the wanted key reaches the end of its lifetime. A rollover or a foreign key postpones that.
    pub(super) fn scheduled(&self) -> Option<Timestamp> {
        let lifetime = self.policy.lifetime.filter(|_| self.successor.is_none() && self.keys.len() == 1)?;
        Some(self.created?.later_by(lifetime.into()))
    }

    /// When [`Self::advance`] next has something to do.
    pub fn next_due(&self) -> Option<Timestamp> {
        let timers = self.keys.iter().flat_map(Key::states).filter_map(State::timer);
        timers.chain(self.parent.former_ds).map(|timer| timer.due()).chain(self.scheduled()).min()
    }

    /// Whether a key is to be generated. The caller starts that and calls [`Self::on_generating`].
    pub fn needs_key(&self) -> bool {
        self.successor == Some(Successor::Needed)
    }

    pub fn on_generating(&mut self, number: KeyNumber) {
        self.successor = Some(Successor::Generating(number));
    }

    /// The key that is being generated.
    pub fn generating(&self) -> Option<KeyNumber> {
        match self.successor? {
            Successor::Generating(number) => Some(number),
            Successor::Needed => None,
        }
    }

    /// Makes the generated key, which has this DNSKEY RDATA, the wanted one. Returns false if its key tag collides with
    /// another key's: then the caller retires it, and the ring needs another.
    #[must_use]
    pub fn on_generated(&mut self, rdata: Vec<u8>, now: Timestamp) -> bool {
        let Some(number) = self.generating() else { return false };
        if self.keys.iter().any(|key| key.collides_with(&rdata)) {
            self.successor = Some(Successor::Needed);
            return false;
        }
        self.keys.iter_mut().filter(|key| key.is_own()).for_each(|key| key.is_wanted = false);
        self.keys.push(Key::new(rdata, Some(number.label())));
        (self.successor, self.created) = (None, Some(now));
        true
    }

    /// Records that a published version replaced or deleted RRsets: a DNSKEY RRset with `dnskey_ttl`, and others with TTLs
    /// of up to `largest_ttl`. Zero stands for none.
    pub fn on_replaced(&mut self, dnskey_ttl: u32, largest_ttl: u32, now: Timestamp) {
        if dnskey_ttl > 0 {
            self.cached.dnskey = self.cached.dnskey.max(now.later_by(dnskey_ttl.into()));
        }
        if self.extends_caching(largest_ttl, now) {
            // Rounding up spares most versions a change of the ring.
            self.cached.data = now.later_by(u64::from(largest_ttl) + u64::from(largest_ttl.div_ceil(8)));
        }
    }

    /// Records that a published version replaced a DNSKEY RRset whose RRSIGs had this validity.
    pub fn on_key_signatures_replaced(&mut self, validity: Validity, now: Timestamp) {
        // A signature from before consensus time was set back may lie years ahead.
        let latest = now.later_by(validity.expiration.wrapping_sub(validity.inception).into());
        let expiration = Timestamp(0).later_by(unfold(validity.expiration, now));
        self.cached.dnskey_rrsig = self.cached.dnskey_rrsig.max(expiration.min(latest));
    }

    /// Whether [`Self::on_replaced`] has anything to record for this `largest_ttl`.
    pub fn extends_caching(&self, largest_ttl: u32, now: Timestamp) -> bool {
        largest_ttl > 0 && now.later_by(largest_ttl.into()) > self.cached.data
    }

    /// Records that the published version has the DNSKEY RRset of [`Self::key_set`].
    pub fn on_keys_published(&mut self, now: Timestamp) {
        let cached = self.wait_for(self.cached.dnskey, now);
        let last_copy = self.policy.replayed_until(self.cached.dnskey_rrsig, self.cached.dnskey.max(now));
        let replayable = cached.max(self.wait_for(last_copy, now));
        let algorithm = self.wanted().algorithm();
        for key in &mut self.keys {
            // Only the erasure of its shares waits for the removal of such a key.
            let is_last_step = key.is_own() && !key.dnskey.is_present() && key.algorithm() == algorithm;
            key.dnskey.start(if is_last_step { cached } else { replayable }, now);
            key.anchor.start(replayable + self.policy.anchor_delay(), now);
        }
    }

    /// Records that exactly the zone signers of [`Self::key_set`] have signed the data of the published version.
    pub fn on_zone_signed(&mut self, now: Timestamp) {
        let seconds = self.wait_for(self.cached.data, now);
        self.keys.iter_mut().for_each(|key| key.rrsig.start(seconds, now));
    }

    /// Seconds from `now` until `cached`, plus the propagation delay.
    pub(super) fn wait_for(&self, cached: Timestamp, now: Timestamp) -> u64 {
        cached.0.saturating_sub(now.0).div_ceil(1000) + u64::from(self.policy.propagation_delay)
    }
}
