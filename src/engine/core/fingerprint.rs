//! The part of a digest that people compare.

use std::fmt;

use data_encoding::HEXLOWER;

use crate::crypto::digest::Digest;

/// The first 160 bits of a digest, displayed in groups of four digits for reading aloud.
///
/// With 80 bits, the author of a plan or a card could find two with one fingerprint in about 2^40 attempts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fingerprint(pub [u8; 20], Halves);

/// Whether releases up to 0.1.2 know the first half as a fingerprint of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Halves {
    Separate,
    Indivisible,
}

impl Fingerprint {
    /// The bytes that releases up to 0.1.2 print and accept.
    pub const SHORT: usize = 10;

    pub fn of(digest: &Digest) -> Self {
        std::array::from_fn(|at| digest.0[at]).into()
    }

    /// For something that no such release knows. Every form of it has all bits.
    pub fn indivisible(digest: &Digest) -> Self {
        Self(Self::of(digest).0, Halves::Indivisible)
    }

    pub fn has_short_form(&self) -> bool {
        self.1 == Halves::Separate
    }

    /// The first 80 bits, for released JSON fields and for text that replicas of different releases must agree on.
    pub fn short(&self) -> String {
        if self.has_short_form() { groups(&self.0[..Self::SHORT], " ") } else { self.to_string() }
    }

    /// All bits, with a slash after the part that earlier releases accept.
    pub fn marked(&self) -> String {
        match self.1 {
            Halves::Separate => format!("{} / {}", self.short(), groups(&self.0[Self::SHORT..], " ")),
            Halves::Indivisible => self.to_string(),
        }
    }

    /// All bits as one word.
    pub fn hyphenated(&self) -> String {
        groups(&self.0, "-")
    }
}

impl From<[u8; 20]> for Fingerprint {
    fn from(bytes: [u8; 20]) -> Self {
        Self(bytes, Halves::Separate)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&groups(&self.0, " "))
    }
}

fn groups(bytes: &[u8], separator: &str) -> String {
    bytes.chunks(2).map(|group| HEXLOWER.encode(group)).collect::<Vec<_>>().join(separator)
}
