use proptest::prelude::*;

use super::*;
use crate::limits::NAME_PRICE;

const START: Timestamp = Timestamp(1_800_000_000_000);
const DAY: u64 = 86_400_000;
const BASE: u64 = NAME_PRICE as u64 * TRIES_PER_SECOND;

fn on() -> ZoneTerms {
    ZoneTerms { now: Terms { price: NAME_PRICE, ..Terms::default() }, ..ZoneTerms::default() }
}

/// Tries that so many names cost somebody who buys them evenly within a day.
fn cost_of_a_day(names: u64) -> u64 {
    let mut terms = on();
    let buy = |at| {
        let now = Timestamp(START.0 + at * DAY / names);
        let price = terms.price(now);
        terms.sell(now);
        price
    };
    (0..names).map(buy).sum()
}

#[test]
fn registration_needs_no_proof_of_work_by_default() {
    let mut terms = ZoneTerms::default();
    terms.sell(START);
    assert_eq!(terms.price(START), 0);
}

#[test]
fn the_target_rate_keeps_the_difficulty_and_ten_times_that_rate_costs_years() {
    let usual = u64::from(NAMES_PER_DAY);
    assert_eq!(cost_of_a_day(usual), usual * BASE);
    assert!(cost_of_a_day(2 * usual) < 10 * usual * BASE, "a busy day costs everybody some minutes");
    let core_days = cost_of_a_day(10_000) / TRIES_PER_SECOND / 86_400;
    assert!((900..1500).contains(&core_days), "`docs/owners/names.md` says what 10,000 names cost: {core_days} days");
}

#[test]
fn any_rise_in_difficulty_decays_within_days() {
    let mut terms = on();
    (0..100_000).for_each(|_| terms.sell(START));
    assert_eq!(terms.price(START), BASE << MAX_PRICE_DOUBLINGS);
    let at = |days: u64| terms.price(Timestamp(START.0 + days * DAY));
    assert_eq!([at(1), at(4), at(5)], [BASE << 8, BASE << 2, BASE]);
}

proptest! {
    /// Against what it is to be: a price that doubles with every half day's names sold too early.
    #[test]
    fn the_difficulty_follows_the_registration_rate(steps in prop::collection::vec((0..DAY / 10, 0..200u32), 1..60), per_day in 1..5000u32) {
        let mut terms = on();
        terms.now.names_per_day = per_day;
        let (mut now, mut ahead) = (START, 0.0f64);
        for (pause, sold) in steps {
            now.0 += pause;
            ahead = (ahead - pause as f64 / DAY as f64).max(0.0);
            for _ in 0..sold {
                let before = terms.price(now);
                terms.sell(now);
                prop_assert!(terms.price(now) >= before);
                ahead = (ahead + 1.0 / f64::from(per_day)).min(5.0);
            }
            let (price, model) = (terms.price(now) as f64, BASE as f64 * (2.0 * ahead).exp2());
            // In eight steps to a doubling.
            prop_assert!((0.91..1.07).contains(&(price / model)), "{price} {model}");
        }
    }
}

#[test]
fn a_scheduled_policy_applies_on_time_and_keeps_earlier_scheduled_ones() {
    let terms = |term| Terms { term: Some(term), ..Terms::default() };
    let at = |days: u64| Timestamp(START.0 + days * DAY);
    let mut zone = ZoneTerms::default();
    zone.change(at(7), terms(7), START);
    zone.change(at(9), terms(9), START);
    zone.change(at(8), terms(8), START);
    let held = |zone: &ZoneTerms| [6, 7, 8, 9].map(|day| zone.at(at(day)).term);
    assert_eq!(held(&zone), [None, Some(7), Some(8), Some(8)], "what comes last counts for all that is later");
    zone.change(at(20), terms(20), at(8));
    assert_eq!((zone.at(at(8)).term, zone.at(at(20)).term), (Some(8), Some(20)));
    assert_eq!((zone.next.len(), zone.changes()), (1, 4));
}

#[test]
fn the_registration_policy_prints_as_in_the_policy_file() {
    assert_eq!(
        Terms::default().to_string(),
        "open-to anyone, price off, term for ever, grace 0s, redemption 0s, notice 7d"
    );
    let terms = Terms { open_to: OpenTo::Invited, price: 90, term: Some(365 * 86_400), ..Terms::default() };
    assert!(terms.to_string().starts_with("open-to invited, price 1m30s, names-per-day 1000, term 365d"), "{terms}");
}
