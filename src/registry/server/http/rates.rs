//! Rate limits for HTTP requests, with one token bucket per client prefix (an IPv4 /24 or IPv6 /56).
//!
//! A client that exceeds a limit gets status 429 and the time to wait (RFC 6585 §4). Operators can exempt networks. A
//! caller refunds a request once it is known to be legitimate, so the limit for all other requests can be low.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use crate::limits::{
    COST_OF_HISTORY_RECEIPT, COST_OF_HOLDER_LOOKUP, COST_OF_SUBMITTED_ENVELOPE, COST_OF_TIME_STAMP, MAX_RATED_NETWORKS,
    MAX_READS_WAITING, OWNER_OPERATION_UNIT, OWNER_RATE_FACTOR, SUBMISSION_BURST_S,
};
use torrens_core::throttle::{Limit, TokenBucket, nanos, network_of};
use torrens_zone::access::Subnet;

type Buckets = BTreeMap<[u8; 8], TokenBucket>;

pub struct Rates {
    /// What one submission takes; none if there is no limit.
    interval: Option<Duration>,
    /// How long a full bucket takes to fill.
    burst: Duration,
    exempt: Vec<Subnet>,
    /// The counter that rejections are added to.
    limit: Option<Limit>,
    start: Instant,
    /// By client prefix, ticking in nanoseconds since `start`. A missing bucket is full.
    buckets: Mutex<Buckets>,
}

/// The bucket is empty: whole seconds until there is enough in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ComeLater(pub u64);

/// A rate limit as an error message names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Budget {
    Submissions,
    Operations,
    Reads,
    Rdap,
    Timestamps,
    Crls,
}

/// The content of a 429 response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Throttled {
    pub seconds: u64,
    /// Names the limit, its value and who can raise it.
    pub detail: String,
}

impl Throttled {
    /// Clients remove the last sentence before they compare the messages of several replicas.
    fn new(limit: &str, seconds: u64) -> Self {
        Self { seconds, detail: format!("{limit}. Retry in {seconds} s") }
    }

    /// For [`super::Unreadable::Busy`].
    pub fn queue_full() -> Self {
        let limit = format!(
            "your client prefix already has {MAX_READS_WAITING} requests for histories, receipts or owners waiting. \
             This limit is fixed: send fewer requests at a time"
        );
        Self::new(&limit, 1)
    }
}

impl Rates {
    /// `rate`: how many a second from one network.
    pub fn new(rate: Option<NonZeroU32>, exempt: Vec<Subnet>) -> Self {
        let interval = rate.map(|rate| Duration::from_secs(1) / rate.get());
        let burst = Duration::from_secs(SUBMISSION_BURST_S);
        Self { interval, burst, exempt, limit: None, start: Instant::now(), buckets: Mutex::default() }
    }

    /// Counts rejections under `limit`.
    pub(crate) fn counted_as(self, limit: Limit) -> Self {
        Self { limit: Some(limit), ..self }
    }

    /// With so many seconds' worth in a full bucket.
    #[must_use]
    pub fn with_burst(self, seconds: u64) -> Self {
        Self { burst: Duration::from_secs(seconds), ..self }
    }

    /// Separate buckets with the same exemptions and `factor` times the rate.
    pub(super) fn scaled(&self, factor: u32) -> Self {
        Self {
            interval: self.interval.map(|interval| interval / factor),
            exempt: self.exempt.clone(),
            buckets: Mutex::default(),
            ..*self
        }
    }

    /// Whether this client is subject to the limit.
    pub(super) fn applies_to(&self, client: IpAddr) -> bool {
        self.interval.is_some() && !self.is_exempt(client)
    }

    /// Like [`Self::take`], with an error that describes this limit as `budget`.
    pub(crate) fn admit(&self, client: IpAddr, cost: u32, budget: Budget) -> Result<(), Throttled> {
        self.take(client, cost).map_err(|later| self.explain(later, budget))
    }

    pub(super) fn explain(&self, ComeLater(seconds): ComeLater, budget: Budget) -> Throttled {
        const RAISE: &str = "raise `submission_rate`, or add your network to `exempt`,";
        const EXEMPT: &str = "add your network to `exempt`";
        let (unit, counting, remedy) = match budget {
            Budget::Submissions => (
                "submissions",
                format!(
                    "registrations, history reads, receipts and operations that no owner or delegate signed count as \
                     one, a sealed operation as {COST_OF_SUBMITTED_ENVELOPE}, a history receipt as \
                     {COST_OF_HISTORY_RECEIPT}"
                ),
                RAISE,
            ),
            Budget::Operations => (
                "operations",
                format!(
                    "{OWNER_RATE_FACTOR} times `submission_rate`; every {OWNER_OPERATION_UNIT} bytes count as one more, \
                     and a forged signature as {OWNER_RATE_FACTOR} more"
                ),
                RAISE,
            ),
            Budget::Reads => ("read units", "one per request and one per KiB of response".into(), EXEMPT),
            Budget::Rdap => (
                "RDAP requests",
                format!("an entity lookup counts as {COST_OF_HOLDER_LOOKUP} more, a search as one per result"),
                EXEMPT,
            ),
            Budget::Crls => ("CRL downloads", "one per request".into(), EXEMPT),
            Budget::Timestamps => ("timestamp units", format!("a timestamp costs {COST_OF_TIME_STAMP}"), RAISE),
        };
        let rate = self.interval.map_or(0, |interval| 1_000_000_000 / nanos(interval).max(1));
        let limit = format!(
            "your client prefix exceeded the limit of {rate} {unit} per second ({counting}). The replica's operator can \
             {remedy} under [http] in replica.toml"
        );
        Throttled::new(&limit, seconds)
    }

    /// Takes what costs as much as `cost` submissions, or says when to come again.
    pub fn take(&self, client: IpAddr, cost: u32) -> Result<(), ComeLater> {
        self.take_at(client, cost, self.start.elapsed())
    }

    /// Whether what one submission costs is there, without taking it.
    pub fn check(&self, client: IpAddr) -> Result<(), ComeLater> {
        self.check_at(client, self.start.elapsed())
    }

    fn check_at(&self, client: IpAddr, now: Duration) -> Result<(), ComeLater> {
        match self.interval {
            Some(interval) if !self.is_exempt(client) => {
                self.debited(&self.buckets(), network_of(client), interval, now).map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Gives back what was taken, as far as there is room for it.
    pub fn give_back(&self, client: IpAddr, cost: u32) {
        let Some(interval) = self.interval else { return };
        if let Some(bucket) = self.buckets().get_mut(&network_of(client)) {
            bucket.refund(nanos(interval * cost));
        }
    }

    /// Takes what something cost that was done already, though there may not be enough: until there is again, whoever
    /// asks [`Self::check`] is told to come later.
    pub fn charge(&self, client: IpAddr, cost: u32) {
        self.charge_at(client, cost, self.start.elapsed());
    }

    /// As [`Self::take`], from whoever is known by something else than an address.
    pub fn take_of(&self, who: [u8; 8], cost: u32) -> Result<(), ComeLater> {
        self.take_of_at(who, cost, self.start.elapsed())
    }

    fn take_at(&self, client: IpAddr, cost: u32, now: Duration) -> Result<(), ComeLater> {
        if self.is_exempt(client) {
            return Ok(());
        }
        self.take_of_at(network_of(client), cost, now)
    }

    fn is_exempt(&self, client: IpAddr) -> bool {
        self.exempt.iter().any(|network| network.contains(client))
    }

    fn buckets(&self) -> MutexGuard<'_, Buckets> {
        self.buckets.lock().expect("never poisoned: nothing panics while it is held")
    }

    /// A copy of the prefix's bucket with `cost` removed.
    fn debited(
        &self,
        buckets: &Buckets,
        prefix: [u8; 8],
        cost: Duration,
        now: Duration,
    ) -> Result<TokenBucket, ComeLater> {
        let mut bucket = buckets.get(&prefix).copied().unwrap_or_default();
        if let Err(wait) = bucket.take(nanos(cost), nanos(self.burst), nanos(now)) {
            if let Some(limit) = self.limit {
                limit.count_rejection();
            }
            return Err(ComeLater(Duration::from_nanos(wait).as_secs() + 1));
        }
        Ok(bucket)
    }

    fn take_of_at(&self, prefix: [u8; 8], cost: u32, now: Duration) -> Result<(), ComeLater> {
        let Some(interval) = self.interval else { return Ok(()) };
        let mut buckets = self.buckets();
        let debited = self.debited(&buckets, prefix, interval * cost, now)?;
        *entry(&mut buckets, prefix, now) = debited;
        Ok(())
    }

    fn charge_at(&self, client: IpAddr, cost: u32, now: Duration) {
        let Some(interval) = self.interval.filter(|_| !self.is_exempt(client)) else { return };
        entry(&mut self.buckets(), network_of(client), now).charge(nanos(interval * cost), nanos(now));
    }
}

/// The prefix's bucket. Evicts other buckets if the table is full.
fn entry(buckets: &mut Buckets, prefix: [u8; 8], now: Duration) -> &mut TokenBucket {
    if buckets.len() >= MAX_RATED_NETWORKS && !buckets.contains_key(&prefix) {
        buckets.retain(|_, bucket| bucket.used(nanos(now)) > 0);
        // Per-prefix limits do not restrain an attacker with this many prefixes, so bounding memory comes first.
        if buckets.len() >= MAX_RATED_NETWORKS {
            buckets.clear();
        }
    }
    buckets.entry(prefix).or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates(exempt: &[&str]) -> Rates {
        Rates::new(NonZeroU32::new(2), exempt.iter().map(|network| network.parse().unwrap()).collect())
    }

    /// How many of a flood get in at this second.
    fn admitted(rates: &Rates, client: &str, cost: u32, second: u64) -> usize {
        let client = client.parse().unwrap();
        std::iter::repeat_with(|| rates.take_at(client, cost, Duration::from_secs(second)))
            .take(1000)
            .filter(Result::is_ok)
            .count()
    }

    #[test]
    fn a_prefix_has_its_burst_and_then_its_rate() {
        let rates = rates(&[]);
        let burst = 2 * SUBMISSION_BURST_S as usize;
        assert_eq!(admitted(&rates, "192.0.2.1", 1, 0), burst);
        assert_eq!(admitted(&rates, "192.0.2.200", 1, 0), 0, "of the same /24");
        assert_eq!(admitted(&rates, "192.0.3.1", 4, 0), burst / 4, "of another, for four times as much");
        assert_eq!(admitted(&rates, "192.0.2.1", 1, 3), 6);
        assert_eq!(rates.take_at("192.0.2.1".parse().unwrap(), 3, Duration::from_secs(3)), Err(ComeLater(2)));
        assert_eq!(admitted(&rates, "192.0.2.1", 1, 1000), burst);
    }

    #[test]
    fn refunds_can_be_reused_up_to_a_full_bucket() {
        let (rates, client) = (rates(&[]).with_burst(5), "192.0.2.1".parse().unwrap());
        assert_eq!(admitted(&rates, "192.0.2.1", 1, 0), 10);
        rates.give_back(client, 3);
        assert_eq!(admitted(&rates, "192.0.2.1", 1, 0), 3);
        rates.give_back(client, 1000);
        assert_eq!(admitted(&rates, "192.0.2.1", 1, 0), 10);
    }

    #[test]
    fn a_debt_is_paid_before_the_next_request() {
        let (rates, client) = (rates(&["198.51.100.0/24"]), "192.0.2.1".parse().unwrap());
        let check = |second| rates.check_at(client, Duration::from_secs(second));
        assert_eq!(check(0), Ok(()));
        rates.charge_at(client, 2 * SUBMISSION_BURST_S as u32 + 100, Duration::ZERO);
        assert_eq!(check(0), Err(ComeLater(51)));
        assert_eq!([check(50), check(51)], [Err(ComeLater(1)), Ok(())]);
        let exempt = "198.51.100.1".parse().unwrap();
        rates.charge_at(exempt, 1_000_000, Duration::ZERO);
        assert_eq!(rates.check_at(exempt, Duration::ZERO), Ok(()));
    }

    #[test]
    fn exempt_clients_and_absent_rates_are_unlimited() {
        assert_eq!(admitted(&rates(&["192.0.2.0/25"]), "192.0.2.1", 1, 0), 1000);
        assert_eq!(admitted(&Rates::new(None, Vec::new()), "192.0.2.1", 1, 0), 1000);
    }

    #[test]
    fn the_table_of_prefixes_is_bounded() {
        let rates = rates(&[]);
        for network in 0..2 * MAX_RATED_NETWORKS as u128 {
            let client = IpAddr::V6((network << 72).into());
            assert_eq!(rates.take_at(client, 1, Duration::ZERO), Ok(()));
            rates.charge_at(client, 1, Duration::ZERO);
        }
        assert!(rates.buckets.lock().unwrap().len() <= MAX_RATED_NETWORKS);
    }
}
