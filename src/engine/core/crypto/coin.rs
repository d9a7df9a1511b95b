//! The common coin: threshold Diffie–Hellman on ristretto255.
//!
//! Specification: `docs/auditors/cryptography.md#common-coin`.

mod memory;
#[cfg(test)]
mod tests;
mod weighted_sum;

use std::fmt;

use curve25519_dalek::constants::RISTRETTO_BASEPOINT_POINT;
use curve25519_dalek::ristretto::{CompressedRistretto, RistrettoPoint};
use curve25519_dalek::scalar::Scalar;
use curve25519_dalek::traits::{IsIdentity, VartimeMultiscalarMul};
use rand_core::CryptoRngCore;
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, Zeroizing};

pub use self::memory::CoinMemory;
use self::weighted_sum::WeightedSum;
use super::dealing::DealtKey;
use super::lsss::Sharing;
use crate::committee::{Committee, ReplicaId, ReplicaSet};
use crate::crypto::digest::{Digest, hash};
use crate::limits::MAX_SHARES_PER_REPLICA;

/// Identifies a coin, normally by cluster, epoch and round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CoinName(Digest);

impl CoinName {
    pub fn new(network: &Digest, epoch: u64, round: u64) -> Self {
        Self(hash("torrens v1 coin name", &[&network.0, &epoch.to_be_bytes(), &round.to_be_bytes()]))
    }

    /// The coin that re-randomizes the ECDSA presignatures of the binding with this digest.
    #[doc(hidden)]
    pub fn of_binding(digest: &Digest) -> Self {
        Self(hash("torrens v1 ecdsa coin name", &[&digest.0]))
    }
}

/// A coin's name with its base point H(C). Hashing to the group takes 9 µs, so callers keep this to reuse it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CoinBase {
    name: CoinName,
    point: RistrettoPoint,
}

impl CoinBase {
    pub fn name(&self) -> &CoinName {
        &self.name
    }
}

impl From<&CoinName> for CoinBase {
    fn from(name: &CoinName) -> Self {
        let point = RistrettoPoint::from_uniform_bytes(&wide_hash("torrens v1 coin base", &[&name.0.0]));
        Self { name: *name, point }
    }
}

/// One share of a coin with its proof: 128 unchecked bytes.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoinShare {
    /// H(C)^{x_i}, compressed.
    value: [u8; 32],
    /// The nonce commitment to the base g, compressed.
    to_generator: [u8; 32],
    /// The nonce commitment to the base H(C), compressed.
    to_base: [u8; 32],
    response: [u8; 32],
}

impl fmt::Debug for CoinShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CoinShare({}…)", data_encoding::HEXLOWER.encode(&self.value[..4]))
    }
}

/// All of one author's shares of the coin `name`, verified or trusted.
#[derive(Clone, Debug)]
pub struct VerifiedShares {
    author: ReplicaId,
    name: CoinName,
    /// In the order of the author's rows.
    points: Vec<RistrettoPoint>,
    /// Whether the shares are known to be valid. Trusted shares may not be, so results from them are not cached.
    is_sound: bool,
}

impl VerifiedShares {
    pub fn author(&self) -> ReplicaId {
        self.author
    }
}

/// The value of a coin. It is the same for all replicas, and unpredictable until a kernel of correct replicas has
/// released its shares.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoinValue(pub [u8; 32]);

impl CoinValue {
    /// A placeholder for a coin that is not known yet, for callers whose result does not depend on it.
    pub const UNKNOWN: Self = Self([0; 32]);

    /// A uniformly random permutation of the replicas, derived from the coin. Permutations for different `domain`s are
    /// independent.
    pub fn permutation(&self, domain: &str, committee: &Committee) -> Vec<ReplicaId> {
        let mut drawn: Vec<_> = committee.ids().map(|id| (hash(domain, &[&self.0, &[id.0]]), id)).collect();
        drawn.sort_unstable();
        drawn.into_iter().map(|(_, id)| id).collect()
    }
}

impl fmt::Debug for CoinValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}…", data_encoding::HEXLOWER.encode(&self.0[..4]))
    }
}

/// One replica's shares of the exponent. Wiped when dropped.
pub struct CoinSecret {
    index: ReplicaId,
    rows: Vec<SecretRow>,
    memory: Option<CoinMemory>,
}

struct SecretRow {
    exponent: Scalar,
    /// g^{x_i}.
    key: CompressedRistretto,
}

impl Drop for SecretRow {
    fn drop(&mut self) {
        self.exponent.zeroize();
    }
}

impl fmt::Debug for CoinSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CoinSecret([redacted] of {})", self.index)
    }
}

impl CoinSecret {
    pub fn index(&self) -> ReplicaId {
        self.index
    }

    /// The encoding for the key bundle: the replica id, then each scalar in little-endian order.
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        // Allocated once, so that growing leaves no copy behind.
        let mut bytes = Zeroizing::new(Vec::with_capacity(1 + 32 * self.rows.len()));
        bytes.push(self.index.0);
        for row in &self.rows {
            bytes.extend_from_slice(row.exponent.as_bytes());
        }
        bytes
    }

    /// Returns `None` if the length is wrong or a scalar is not reduced.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (&index, scalars) = bytes.split_first()?;
        let (scalars, rest) = scalars.as_chunks::<32>();
        (rest.is_empty() && scalars.len() <= MAX_SHARES_PER_REPLICA).then_some(())?;
        let row = |bytes: &[u8; 32]| Some(SecretRow::new(&Zeroizing::new(canonical(bytes)?)));
        Some(Self { index: ReplicaId(index), rows: scalars.iter().map(row).collect::<Option<_>>()?, memory: None })
    }

    /// This replica's shares of `coin`.
    pub fn shares(&self, coin: impl Into<CoinBase>) -> Vec<CoinShare> {
        let coin = coin.into();
        let make = || self.rows.iter().map(|row| row.share(self.index, &coin)).collect();
        match &self.memory {
            Some(memory) => memory.made(self.index, &coin.name, make),
            None => make(),
        }
    }

    /// Caches this replica's shares in `memory`, which must be used for no other key.
    #[must_use]
    pub fn remembering(self, memory: &CoinMemory) -> Self {
        Self { memory: Some(memory.clone()), ..self }
    }
}

impl SecretRow {
    fn new(exponent: &Scalar) -> Self {
        Self { key: RistrettoPoint::mul_base(exponent).compress(), exponent: *exponent }
    }

    fn share(&self, owner: ReplicaId, CoinBase { name, point: base }: &CoinBase) -> CoinShare {
        let value = (base * self.exponent).compress();
        let nonce = self.nonce(owner, name, &value);
        let mut share = CoinShare {
            value: value.to_bytes(),
            to_generator: RistrettoPoint::mul_base(&nonce).compress().to_bytes(),
            to_base: (base * *nonce).compress().to_bytes(),
            response: [0; 32],
        };
        share.response = (*nonce + share.challenge(owner, &self.key, name) * self.exponent).to_bytes();
        share
    }

    fn nonce(&self, owner: ReplicaId, name: &CoinName, value: &CompressedRistretto) -> Zeroizing<Scalar> {
        let bytes = Zeroizing::new(wide_hash(
            "torrens v1 coin nonce",
            &[self.exponent.as_bytes(), &[owner.0], &name.0.0, value.as_bytes()],
        ));
        Zeroizing::new(Scalar::from_bytes_mod_order_wide(&bytes))
    }
}

/// The public part of a coin key: the committee, and g^{x_i} for every share.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "EncodedPublic", into = "EncodedPublic")]
pub struct CoinPublic {
    committee: Committee,
    sharing: Sharing,
    /// The verification key of each row, as a point and compressed.
    keys: Vec<(RistrettoPoint, CompressedRistretto)>,
    memory: Option<CoinMemory>,
}

#[derive(Serialize, Deserialize)]
struct EncodedPublic {
    committee: Committee,
    keys: Vec<[u8; 32]>,
}

impl From<CoinPublic> for EncodedPublic {
    fn from(public: CoinPublic) -> Self {
        Self { committee: public.committee, keys: public.keys.iter().map(|(_, key)| key.to_bytes()).collect() }
    }
}

impl TryFrom<EncodedPublic> for CoinPublic {
    type Error = &'static str;

    fn try_from(encoded: EncodedPublic) -> Result<Self, Self::Error> {
        let sharing = Sharing::new(encoded.committee.quorum_formula());
        if encoded.keys.len() != sharing.rows() {
            return Err("a coin key needs one verification key for each share");
        }
        let decode = |bytes: [u8; 32]| {
            let compressed = CompressedRistretto(bytes);
            let point = compressed.decompress().filter(|point| !point.is_identity());
            Ok((point.ok_or("a verification key of the coin is not a point of the group")?, compressed))
        };
        let keys = encoded.keys.into_iter().map(decode).collect::<Result<_, Self::Error>>()?;
        Ok(Self { committee: encoded.committee, sharing, keys, memory: None })
    }
}

impl fmt::Debug for CoinPublic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CoinPublic(of {} replicas)", self.committee.len())
    }
}

/// Deals a fresh key. Returns the public part and each replica's secret, by id. The key itself is discarded.
pub fn deal(committee: &Committee, rng: &mut impl CryptoRngCore) -> (CoinPublic, Vec<CoinSecret>) {
    let sharing = Sharing::new(committee.quorum_formula());
    let secret = Zeroizing::new(Scalar::random(rng));
    let exponents = sharing.deal(&*secret, rng);
    let rows_of = |index| sharing.rows_of(index).map(|row| SecretRow::new(&exponents[row])).collect();
    let secrets = committee.ids().map(|index| CoinSecret { index, rows: rows_of(index), memory: None }).collect();
    let point = |exponent| {
        let point = RistrettoPoint::mul_base(exponent);
        (point, point.compress())
    };
    let keys = exponents.iter().map(point).collect();
    (CoinPublic { committee: committee.clone(), sharing, keys, memory: None }, secrets)
}

impl CoinPublic {
    /// How this key is shared among the members of a committee.
    pub fn sharing(committee: &Committee) -> Sharing {
        Sharing::new(committee.quorum_formula())
    }

    /// Converts the result of a distributed key generation.
    pub fn from_dealt(committee: &Committee, dealt: &DealtKey) -> Result<Self, &'static str> {
        let keys = dealt.rows.iter().map(|row| row.as_slice().try_into().ok()).collect::<Option<_>>();
        let keys = keys.ok_or("a verification key of the coin is not a point of the group")?;
        EncodedPublic { committee: committee.clone(), keys }.try_into()
    }

    pub fn committee(&self) -> &Committee {
        &self.committee
    }

    /// How many shares of each coin `replica` has.
    pub fn shares_of(&self, replica: ReplicaId) -> usize {
        self.sharing.rows_of(replica).count()
    }

    /// Whether `secret` matches the verification keys of its owner.
    pub fn matches(&self, secret: &CoinSecret) -> bool {
        self.sharing.rows_of(secret.index).map(|row| self.keys[row].1).eq(secret.rows.iter().map(|row| row.key))
    }

    /// Verifies that `shares` are `author`'s shares of `coin`.
    pub fn verify(&self, author: ReplicaId, coin: impl Into<CoinBase>, shares: &[CoinShare]) -> Option<VerifiedShares> {
        self.verify_all(coin, &[(author, shares)])?.pop()
    }

    /// Verifies the shares of several authors in one batch, which costs a fraction of calling [`Self::verify`] for
    /// each. Returns `None` if any share is invalid.
    pub fn verify_all(
        &self,
        coin: impl Into<CoinBase>,
        shares: &[(ReplicaId, &[CoinShare])],
    ) -> Option<Vec<VerifiedShares>> {
        let coin = coin.into();
        let Some(memory) = &self.memory else { return self.verify_batch(&coin, shares) };
        // Cache each author's result separately, because the same shares recur in different batches.
        let each = shares.iter().map(|&(author, shares)| {
            let check = || match memory.has_made(author, &coin.name, shares) {
                true => self.trust(author, &coin.name, shares),
                false => self.verify_batch(&coin, &[(author, shares)])?.pop(),
            };
            memory.checked(author, &coin.name, shares, check)
        });
        each.collect()
    }

    /// Caches verification and combination results in `memory`, which must be used for no other key. Shares that were
    /// created with the same memory are not verified.
    #[must_use]
    pub fn remembering(self, memory: &CoinMemory) -> Self {
        Self { memory: Some(memory.clone()), ..self }
    }

    fn verify_batch(&self, coin: &CoinBase, shares: &[(ReplicaId, &[CoinShare])]) -> Option<Vec<VerifiedShares>> {
        let CoinBase { name, point: base } = coin;
        let count = shares.iter().map(|(_, shares)| shares.len()).sum::<usize>();
        let mut verified = Vec::with_capacity(shares.len());
        // Accumulate the weighted sum of the equations: two scalars for the bases, and four terms for each share.
        let (mut of_generator, mut of_base) = (Scalar::ZERO, Scalar::ZERO);
        let mut scalars = Vec::with_capacity(4 * count + 2);
        let mut points = Vec::with_capacity(4 * count + 2);
        let mut factors = batch_factors(name, shares);
        for &(author, shares) in shares {
            let mut values = Vec::with_capacity(shares.len());
            (self.committee.contains(author) && shares.len() == self.shares_of(author)).then_some(())?;
            for (row, share) in self.sharing.rows_of(author).zip(shares) {
                let [a, b] = factors.next().expect("endless");
                let (key, compressed_key) = &self.keys[row];
                let response: Scalar = canonical(&share.response)?;
                let challenge = share.challenge(author, compressed_key, name);
                let value = CompressedRistretto(share.value).decompress()?;
                let [to_generator, to_base] =
                    [share.to_generator, share.to_base].map(|bytes| CompressedRistretto(bytes).decompress());
                of_generator += a * response;
                of_base += b * response;
                // Negating the points keeps the random weights short, which halves the number of additions.
                scalars.extend([a, a * challenge, b, b * challenge]);
                points.extend([-to_generator?, -key, -to_base?, -value]);
                values.push(value);
            }
            verified.push(VerifiedShares { author, name: *name, points: values, is_sound: true });
        }
        scalars.extend([of_generator, of_base]);
        points.extend([RISTRETTO_BASEPOINT_POINT, *base]);
        RistrettoPoint::vartime_multiscalar_mul(scalars, points).is_identity().then_some(verified)
    }

    /// Accepts `author`'s shares without verifying their proofs. Use it only for a replica's own shares.
    pub fn trust(&self, author: ReplicaId, name: &CoinName, shares: &[CoinShare]) -> Option<VerifiedShares> {
        let points = shares.iter().map(|share| CompressedRistretto(share.value).decompress()).collect::<Option<_>>()?;
        let whole = self.committee.contains(author) && shares.len() == self.shares_of(author);
        // A simulated Byzantine replica receives the blocks sent in its name, whose shares may have been tampered with.
        let is_sound = self.memory.as_ref().is_none_or(|memory| memory.has_made(author, name, shares));
        whole.then_some(VerifiedShares { author, name: *name, points, is_sound })
    }

    /// Computes the coin `name`. Returns `None` unless the shares are of that coin, and their authors are distinct and
    /// form a quorum.
    pub fn combine(&self, name: &CoinName, shares: &[VerifiedShares]) -> Option<CoinValue> {
        let authors = shares.iter().map(VerifiedShares::author).collect();
        self.combine_with(&self.recombination(authors)?, name, shares)
    }

    /// The coefficients that combine the shares of exactly these authors, for any coin. Returns `None` unless the
    /// authors form a quorum.
    pub fn recombination(&self, authors: ReplicaSet) -> Option<Recombination> {
        self.committee.is_quorum(authors).then_some(())?;
        Some(Recombination { authors, sum: WeightedSum::new(self.sharing.coefficients(authors)?) })
    }

    /// Like [`Self::combine`], for shares whose authors are those of `recombination`.
    pub fn combine_with(
        &self,
        recombination: &Recombination,
        name: &CoinName,
        shares: &[VerifiedShares],
    ) -> Option<CoinValue> {
        let authors: ReplicaSet = shares.iter().map(VerifiedShares::author).collect();
        let of_one_coin = shares.iter().all(|share| share.name == *name);
        if !of_one_coin || authors.len() != shares.len() || authors != recombination.authors {
            return None;
        }
        let value = || {
            let mut by_row = vec![None; self.sharing.rows()];
            for share in shares {
                for (row, point) in self.sharing.rows_of(share.author).zip(&share.points) {
                    by_row[row] = Some(*point);
                }
            }
            let point = recombination.sum.of(&by_row)?;
            Some(CoinValue(hash("torrens v1 coin value", &[&name.0.0, point.compress().as_bytes()]).0))
        };
        match &self.memory {
            Some(memory) if shares.iter().all(|share| share.is_sound) => memory.value(name, authors, value),
            _ => value(),
        }
    }
}

/// The Lagrange coefficients for one set of authors. Computing them takes longer than combining a coin, so callers
/// cache them.
pub struct Recombination {
    authors: ReplicaSet,
    sum: WeightedSum,
}

impl CoinShare {
    /// The Fiat–Shamir challenge: a hash of the owner, its key, the coin's name, the share and the nonce commitments.
    fn challenge(&self, owner: ReplicaId, key: &CompressedRistretto, name: &CoinName) -> Scalar {
        let parts: [&[u8]; 6] = [&[owner.0], key.as_bytes(), &name.0.0, &self.value, &self.to_generator, &self.to_base];
        Scalar::from_bytes_mod_order_wide(&wide_hash("torrens v1 coin proof", &parts))
    }
}

/// Two 128-bit weights for each share, derived by hashing the whole batch.
fn batch_factors(name: &CoinName, shares: &[(ReplicaId, &[CoinShare])]) -> impl Iterator<Item = [Scalar; 2]> + use<> {
    let mut hasher = blake3::Hasher::new_derive_key("torrens v1 coin batch");
    hasher.update(&name.0.0);
    for &(author, shares) in shares {
        for share in shares {
            hasher.update(&[author.0]);
            for part in [&share.value, &share.to_generator, &share.to_base, &share.response] {
                hasher.update(part);
            }
        }
    }
    let mut stream = hasher.finalize_xof();
    let mut next = move || {
        let mut bytes = [0; 16];
        stream.fill(&mut bytes);
        Scalar::from(u128::from_le_bytes(bytes))
    };
    std::iter::repeat_with(move || [next(), next()])
}

fn canonical(bytes: &[u8; 32]) -> Option<Scalar> {
    Scalar::from_canonical_bytes(*bytes).into()
}

/// 64 bytes for reduction to a scalar or a point; parts are length-prefixed as in [`hash`].
fn wide_hash(domain: &str, parts: &[&[u8]]) -> [u8; 64] {
    let mut hasher = blake3::Hasher::new_derive_key(domain);
    for part in parts {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
    let mut bytes = [0; 64];
    hasher.finalize_xof().fill(&mut bytes);
    bytes
}
