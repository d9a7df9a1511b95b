//! Linear secret sharing for access structures built from threshold gates.
//!
//! A *row* is the sub-share at one leaf of the formula. A replica has one row for each of its occurrences.
//!
//! Specification: `docs/auditors/cryptography.md#linear-secret-sharing`.

use curve25519_dalek::scalar::Scalar;
use rand_core::CryptoRngCore;
use zeroize::{Zeroize, Zeroizing};

use crate::committee::{Formula, ReplicaId, ReplicaSet};

/// A field of prime order. The order must exceed the number of inputs of any gate.
pub trait Field: Clone + PartialEq + Zeroize {
    fn zero() -> Self;
    fn one() -> Self;
    fn from_u64(number: u64) -> Self;
    /// A uniformly random element.
    fn random(rng: &mut impl CryptoRngCore) -> Self;
    #[must_use]
    fn plus(&self, other: &Self) -> Self;
    #[must_use]
    fn minus(&self, other: &Self) -> Self;
    #[must_use]
    fn times(&self, other: &Self) -> Self;
    /// Returns `None` for zero.
    fn inverse(&self) -> Option<Self>;
}

impl Field for Scalar {
    fn zero() -> Self {
        Self::ZERO
    }

    fn one() -> Self {
        Self::ONE
    }

    fn from_u64(number: u64) -> Self {
        Self::from(number)
    }

    fn random(rng: &mut impl CryptoRngCore) -> Self {
        Self::random(rng)
    }

    fn plus(&self, other: &Self) -> Self {
        self + other
    }

    fn minus(&self, other: &Self) -> Self {
        self - other
    }

    fn times(&self, other: &Self) -> Self {
        self * other
    }

    fn inverse(&self) -> Option<Self> {
        (*self != Self::ZERO).then(|| self.invert())
    }
}

/// How secrets are shared over one structure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sharing {
    formula: Formula,
    /// Owner of each row.
    owners: Vec<ReplicaId>,
}

impl Sharing {
    /// A sharing in which exactly the sets that satisfy `formula` can reconstruct the secret.
    pub fn new(formula: Formula) -> Self {
        Self { owners: formula.leaves(), formula }
    }

    /// The access structure.
    pub fn formula(&self) -> &Formula {
        &self.formula
    }

    /// How many sub-shares a secret has.
    pub fn rows(&self) -> usize {
        self.owners.len()
    }

    /// The replica that holds row `row`.
    pub fn owner(&self, row: usize) -> ReplicaId {
        self.owners[row]
    }

    /// The rows that `replica` holds, ascending; none if the structure does not need it.
    pub fn rows_of(&self, replica: ReplicaId) -> impl Iterator<Item = usize> + '_ {
        self.owners.iter().enumerate().filter(move |(_, owner)| **owner == replica).map(|(row, _)| row)
    }

    /// Shares `secret`: one value for each row.
    pub fn deal<F: Field>(&self, secret: &F, rng: &mut impl CryptoRngCore) -> Zeroizing<Vec<F>> {
        // Allocated once, so that growing leaves no copy behind.
        let mut rows = Zeroizing::new(Vec::with_capacity(self.rows()));
        deal_gate(&self.formula, secret, rng, &mut rows, &mut |_| ());
        rows
    }

    /// Like [`Self::deal`], and also returns the random coefficients: all but the constant term of each gate's
    /// polynomial, with the gates in pre-order.
    pub fn deal_openly<F: Field>(
        &self,
        secret: &F,
        rng: &mut impl CryptoRngCore,
    ) -> (Zeroizing<Vec<F>>, Zeroizing<Vec<F>>) {
        let mut rows = Zeroizing::new(Vec::with_capacity(self.rows()));
        let mut drawn = Zeroizing::new(Vec::with_capacity(self.drawn()));
        deal_gate(&self.formula, secret, rng, &mut rows, &mut |coefficient| drawn.push(coefficient.clone()));
        (rows, drawn)
    }

    /// The number of random coefficients in a dealing.
    pub fn drawn(&self) -> usize {
        drawn(&self.formula)
    }

    /// Evaluates a sharing over another type, such as commitments in a group. `drawn` has the coefficients in the order
    /// of [`Self::deal_openly`], and `step` computes value · abscissa + coefficient. Returns `None` if the number of
    /// coefficients is wrong.
    pub fn rows_from<V: Clone>(&self, secret: &V, drawn: &[V], step: &impl Fn(&V, u64, &V) -> V) -> Option<Vec<V>> {
        let (mut rows, mut rest) = (Vec::with_capacity(self.rows()), drawn);
        evaluate_gate(&self.formula, secret, &mut rest, step, &mut rows)?;
        rest.is_empty().then_some(rows)
    }

    /// Rows of members of `available`, with the coefficients that combine them into the secret. Returns `None` if the
    /// set is not qualified. Prefers combinations of few rows, because unused rows need no verification.
    pub fn coefficients<F: Field>(&self, available: ReplicaSet) -> Option<Vec<(usize, F)>> {
        let mut chosen = Vec::new();
        let (plan, _) = cheapest(&self.formula, available)?;
        recombine(&plan, 0, &F::one(), &mut chosen);
        Some(chosen)
    }
}

fn deal_gate<F: Field>(
    formula: &Formula,
    value: &F,
    rng: &mut impl CryptoRngCore,
    rows: &mut Vec<F>,
    note: &mut impl FnMut(&F),
) {
    let (needed, inputs) = match formula {
        Formula::Replica(_) => return rows.push(value.clone()),
        Formula::Gate { needed, inputs } => (*needed, inputs),
    };
    let mut polynomial = Zeroizing::new(Vec::with_capacity(needed));
    polynomial.push(value.clone());
    polynomial.extend((1..needed).map(|_| F::random(rng)));
    polynomial[1..].iter().for_each(&mut *note);
    for (at, input) in inputs.iter().enumerate() {
        let at = abscissa::<F>(at);
        let horner = |sum: F, coefficient: &F| sum.times(&at).plus(coefficient);
        let value = Zeroizing::new(polynomial.iter().rev().fold(F::zero(), horner));
        deal_gate(input, &*value, rng, rows, note);
    }
}

fn drawn(formula: &Formula) -> usize {
    match formula {
        Formula::Replica(_) => 0,
        Formula::Gate { needed, inputs } => needed - 1 + inputs.iter().map(drawn).sum::<usize>(),
    }
}

fn evaluate_gate<V: Clone>(
    formula: &Formula,
    value: &V,
    rest: &mut &[V],
    step: &impl Fn(&V, u64, &V) -> V,
    rows: &mut Vec<V>,
) -> Option<()> {
    let (needed, inputs) = match formula {
        Formula::Replica(_) => {
            rows.push(value.clone());
            return Some(());
        }
        Formula::Gate { needed, inputs } => (*needed, inputs),
    };
    let (coefficients, others) = rest.split_at_checked(needed - 1)?;
    *rest = others;
    for (at, _) in inputs.iter().enumerate() {
        let mut highest_first = coefficients.iter().rev().chain([value]);
        let first = highest_first.next()?.clone();
        let value = highest_first.fold(first, |sum, coefficient| step(&sum, at as u64 + 1, coefficient));
        evaluate_gate(&inputs[at], &value, rest, step, rows)?;
    }
    Some(())
}

/// Which inputs of each gate are used.
enum Plan {
    Row,
    /// For each used input: its index, the offset of its first row from the gate's first row, and its plan.
    Gate(Vec<(usize, usize, Plan)>),
}

/// The plan that satisfies `formula` with the fewest rows of `available`, and that number of rows. Returns `None` if
/// the set is not qualified.
fn cheapest(formula: &Formula, available: ReplicaSet) -> Option<(Plan, usize)> {
    let (needed, inputs) = match formula {
        Formula::Replica(id) => return available.contains(*id).then_some((Plan::Row, 1)),
        Formula::Gate { needed, inputs } => (*needed, inputs),
    };
    let mut first = 0;
    let mut usable = Vec::new();
    for (at, input) in inputs.iter().enumerate() {
        if let Some((plan, cost)) = cheapest(input, available) {
            usable.push((cost, at, first, plan));
        }
        first += width(input);
    }
    if usable.len() < needed {
        return None;
    }
    usable.sort_by_key(|&(cost, at, ..)| (cost, at));
    usable.truncate(needed);
    usable.sort_by_key(|&(_, at, ..)| at);
    let cost = usable.iter().map(|(cost, ..)| cost).sum();
    Some((Plan::Gate(usable.into_iter().map(|(_, at, first, plan)| (at, first, plan)).collect()), cost))
}

fn width(formula: &Formula) -> usize {
    match formula {
        Formula::Replica(_) => 1,
        Formula::Gate { inputs, .. } => inputs.iter().map(width).sum(),
    }
}

fn recombine<F: Field>(plan: &Plan, first: usize, factor: &F, chosen: &mut Vec<(usize, F)>) {
    let inputs = match plan {
        Plan::Row => return chosen.push((first, factor.clone())),
        Plan::Gate(inputs) => inputs,
    };
    let places: Vec<usize> = inputs.iter().map(|(at, ..)| *at).collect();
    for ((_, offset, input), lambda) in inputs.iter().zip(lagrange_at_zero::<F>(&places)) {
        recombine(input, first + offset, &factor.times(&lambda), chosen);
    }
}

/// The abscissa of a gate's input with index `at`. The gate's own value is at 0.
fn abscissa<F: Field>(at: usize) -> F {
    F::from_u64(at as u64 + 1)
}

/// λ_i with f(0) = Σ λ_i f(i) for polynomials of degree below the number of `places`, which all differ.
fn lagrange_at_zero<F: Field>(places: &[usize]) -> Vec<F> {
    let others = |i: usize| places.iter().filter(move |&&j| j != i).map(|&j| abscissa::<F>(j));
    let product = |factors: &mut dyn Iterator<Item = F>| factors.fold(F::one(), |product, x| product.times(&x));
    let denominators: Vec<F> =
        places.iter().map(|&i| product(&mut others(i).map(|other| other.minus(&abscissa(i))))).collect();
    let inverses = inverses(&denominators);
    places.iter().zip(inverses).map(|(&i, inverse)| product(&mut others(i)).times(&inverse)).collect()
}

/// Inverts all `numbers` with one inversion (Montgomery's trick). None of them may be zero.
fn inverses<F: Field>(numbers: &[F]) -> Vec<F> {
    let mut running = F::one();
    let mut before = Vec::with_capacity(numbers.len());
    for number in numbers {
        before.push(running.clone());
        running = running.times(number);
    }
    let mut inverse = running.inverse().expect("abscissae differ, and the field is larger than any of them");
    let mut inverses = Vec::with_capacity(numbers.len());
    for (number, before) in numbers.iter().zip(&before).rev() {
        inverses.push(inverse.times(before));
        inverse = inverse.times(number);
    }
    inverses.reverse();
    inverses
}

#[cfg(test)]
mod tests;
