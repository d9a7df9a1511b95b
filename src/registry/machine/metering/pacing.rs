//! Limits the work that one owner's small but expensive requests cause. This is local policy, under every protocol version.
//!
//! The [budget](super::budget) does not limit a client that submits to every replica. Each replica therefore keeps a debt
//! for each key of a title: the work that its requests cause beyond an allowance for their size. Ordinary requests stay
//! within the allowance. A request adds to the debt when this replica checks it, and again when any replica proposes it
//! and it executes. All debts together are repaid at a fixed rate, so each further key or title buys only one burst.
//!
//! A replica admits a request if any of its signers is within the limit. A thief therefore cannot delay a request that
//! another of the title's keys has signed. Requests that end access also have debts of their own, so a flood of edits
//! does not delay them even if the same key signs both. A cancellation, or `RevokeCertificate`, is always admitted.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits::{
    MAX_PACED_DIGESTS, MAX_PACING_DEBT_US, PACING_BURST_US, PACING_PER_MS_US, UNPACED_EFFECTS_US, UNPACED_READS_US,
};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_driver::host::Source;
use torrens_registry::internal::{Purpose, Reads, Role};
use torrens_zone::name::Name;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Payer {
    Key(Name, Role, Purpose),
    /// All ACME clients of a title.
    Acme(Name),
    /// A payer's requests that peers forward, or that this replica has checked before.
    Relayed(Box<Payer>),
    /// One proposer's sealed requests, whose signers are unknown until they execute.
    Sealed(ReplicaId),
}

impl Payer {
    pub fn of(reads: &Reads) -> Vec<Self> {
        let key = |role: &Role| Self::Key(reads.title.clone(), *role, reads.purpose);
        let acme = reads.signers.is_empty().then(|| Self::Acme(reads.title.clone()));
        reads.signers.iter().map(key).chain(acme).collect()
    }
}

/// The part of these prices that exceeds the allowances of a request of `bytes`.
pub(crate) fn excess(reads: u64, effects: u64, bytes: usize) -> u64 {
    let beyond = |price: u64, (base, per_kib): (u64, u64)| price.saturating_sub(base + bytes as u64 * per_kib / 1024);
    beyond(reads, UNPACED_READS_US) + beyond(effects, UNPACED_EFFECTS_US)
}

#[derive(Default)]
pub(crate) struct Pacing {
    debts: BTreeMap<Payer, u64>,
    /// The expensive requests for whose check the signers have paid.
    checked: BTreeSet<Digest>,
    /// The local time of the last repayment.
    repaid: Timestamp,
}

impl Pacing {
    /// Whether a request of `bytes` may be checked now. If not, it may not at any higher price either.
    pub fn allows(&self, reads: &Reads, (digest, bytes): (Digest, usize), source: Source) -> bool {
        let digest = reads.joint.unwrap_or(digest);
        // Anyone can add to a shared debt, so that must not affect ordinary requests. A key's request can still become
        // expensive before it executes.
        let is_ordinary = excess(reads.price, 0, bytes) == 0 && !self.checked.contains(&digest);
        let may_pay = |payer: &Payer| is_ordinary && !matches!(payer, Payer::Key(..)) || self.wait_ms(payer) == 0;
        reads.purpose == Purpose::Control || self.payers(reads, &digest, source).iter().any(may_pay)
    }

    /// Charges for the check if it is [allowed](Self::allows).
    pub fn admit(&mut self, reads: &Reads, request: (Digest, usize), source: Source) -> bool {
        let is_admitted = self.allows(reads, request, source);
        if is_admitted {
            self.charge_check(reads, request, source);
        }
        is_admitted
    }

    pub fn charge_check(&mut self, reads: &Reads, (digest, bytes): (Digest, usize), source: Source) {
        let work @ 1.. = excess(reads.price, 0, bytes) else { return };
        let digest = reads.joint.unwrap_or(digest);
        self.payers(reads, &digest, source).iter().for_each(|payer| self.charge(payer, work));
        if self.checked.len() >= MAX_PACED_DIGESTS {
            self.checked.clear();
        }
        self.checked.extend((source == Source::Client).then_some(digest));
    }

    /// Anyone who has seen a request can send it again, so its signers pay for only one check.
    fn payers(&self, reads: &Reads, digest: &Digest, source: Source) -> Vec<Payer> {
        let is_first = source == Source::Client && !self.checked.contains(digest);
        Payer::of(reads).into_iter().map(|it| if is_first { it } else { Payer::Relayed(Box::new(it)) }).collect()
    }

    pub fn charge(&mut self, payer: &Payer, work: u64) {
        if work > 0 {
            let debt = self.debts.entry(payer.clone()).or_default();
            *debt = debt.saturating_add(work).min(MAX_PACING_DEBT_US);
        }
    }

    /// The shortest time after which `payer` is within the limit.
    pub fn wait_ms(&self, payer: &Payer) -> u64 {
        self.debts.get(payer).map_or(0, |debt| debt.saturating_sub(PACING_BURST_US).div_ceil(PACING_PER_MS_US))
    }

    pub fn repay(&mut self, clock: Timestamp) {
        let elapsed = clock.0.saturating_sub(self.repaid.0);
        let share = elapsed.saturating_mul(PACING_PER_MS_US) / self.debts.len().max(1) as u64;
        // Waiting for a whole unit keeps rounding, and the cost of visiting many debts, small.
        if share >= PACING_PER_MS_US || clock < self.repaid {
            self.repaid = clock;
            self.debts.retain(|_, debt| {
                *debt = debt.saturating_sub(share);
                *debt > 0
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Purpose::{Control, EndsAccess, Other};
    use super::*;

    const PRICE: u64 = 50_000;

    fn reads(signers: &[usize], purpose: Purpose, price: u64) -> Reads {
        Reads {
            title: Name::root(),
            signers: signers.iter().copied().map(Role::Delegate).collect(),
            purpose,
            price,
            joint: None,
        }
    }

    #[test]
    fn copies_of_a_joint_request_cost_its_signers_once() {
        let (mut pacing, removal) = (Pacing::default(), reads(&[0, 1], EndsAccess, PRICE));
        let copy = Reads { joint: Some(Digest([0xff; 32])), ..removal.clone() };
        assert!(!(1..20).all(|number| pacing.admit(&copy, (Digest([number; 32]), 100), Source::Client)));
        assert!(submit(&mut pacing, &removal));
    }

    /// Submits a request that the replica has not seen.
    fn submit(pacing: &mut Pacing, reads: &Reads) -> bool {
        pacing.checked.clear();
        pacing.admit(reads, (Digest::ZERO, 0), Source::Client)
    }

    #[test]
    fn more_keys_buy_only_one_burst_each() {
        for keys in [1, 40] {
            let (mut pacing, mut work, end) = (Pacing::default(), 0, 60_000);
            for now in (0..end).step_by(20) {
                pacing.repay(Timestamp(now));
                let admitted = (0..keys).filter(|key| submit(&mut pacing, &reads(&[*key], Other, PRICE))).count();
                work += admitted as u64 * excess(PRICE, 0, 0);
            }
            let sustained = end * PACING_PER_MS_US;
            assert!((sustained..=sustained + keys as u64 * (PACING_BURST_US + PRICE)).contains(&work));
        }
    }

    #[test]
    fn a_flood_delays_only_its_own_keys_and_purpose() {
        let mut pacing = Pacing::default();
        while submit(&mut pacing, &reads(&[0], Other, PRICE)) | submit(&mut pacing, &reads(&[], Other, PRICE)) {}
        assert!(!submit(&mut pacing, &reads(&[0], Other, 0)));
        assert!((0..10).all(|_| submit(&mut pacing, &reads(&[0], Control, PRICE))));
        for other in [reads(&[0], EndsAccess, PRICE), reads(&[0, 1], Other, PRICE), reads(&[], Other, 10)] {
            assert!(submit(&mut pacing, &other), "{other:?}");
        }
    }

    #[test]
    fn replays_are_bounded_and_do_not_delay_the_signer() {
        let (rescue, earlier) = ((Digest([1; 32]), 0), (Digest([2; 32]), 0));
        for (replayed, source) in [(rescue, Source::Peer), (earlier, Source::Client)] {
            let (mut pacing, reads) = (Pacing::default(), reads(&[0], EndsAccess, PRICE));
            assert!((0..100).filter(|_| pacing.admit(&reads, replayed, source)).count() <= 4);
            assert!(pacing.admit(&reads, rescue, Source::Client));
        }
    }

    #[test]
    fn a_thiefs_replays_do_not_delay_a_retry() {
        let mut pacing = Pacing::default();
        while pacing.admit(&reads(&[1], EndsAccess, PRICE), (Digest([1; 32]), 0), Source::Client) {}
        assert!((0..2).all(|_| pacing.admit(&reads(&[0], EndsAccess, PRICE), (Digest::ZERO, 0), Source::Client)));
    }

    #[test]
    fn debts_are_repaid_after_the_clock_is_set_back() {
        let mut pacing = Pacing::default();
        pacing.repay(Timestamp(u64::MAX));
        pacing.charge(&Payer::Acme(Name::root()), u64::MAX);
        pacing.repay(Timestamp(0));
        pacing.repay(Timestamp(MAX_PACING_DEBT_US / PACING_PER_MS_US));
        assert!(pacing.debts.is_empty());
    }
}
