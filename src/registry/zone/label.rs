//! Names as the labels of threshold keys.
//!
//! A zone's key from the genesis has the zone's apex as its label. All other labels have a parent that no zone can have.

use serde::{Deserialize, Serialize};

use crate::name::Name;
use torrens_core::label::Label;

/// In wire format. Its first label is a NUL byte, and `invalid.` is reserved (RFC 6761).
const PARENT: &[u8] = b"\x01\x00\x07invalid\x00";

/// A key label that is not the apex of any zone. `first` must be a valid DNS label.
pub fn reserved(first: &str) -> Name {
    let parent = Name::from_wire(PARENT).expect("a valid name");
    parent.child(first.as_bytes()).expect("a label of at most 20 bytes")
}

/// Whether `name` could be a result of [`reserved`].
#[doc(hidden)]
pub fn is_reserved(name: &Name) -> bool {
    name.parent().is_some_and(|parent| parent.as_wire() == PARENT)
}

/// Which key signs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum KeyId {
    /// The Ed25519 or P-256 key with this label.
    Zone(Name),
    /// The certificate authority's threshold RSA key.
    Authority,
}

impl Label for Name {
    type Id = KeyId;

    const RSA: KeyId = KeyId::Authority;

    fn id(self) -> KeyId {
        KeyId::Zone(self)
    }

    fn of(id: &KeyId) -> Option<&Self> {
        match id {
            KeyId::Zone(label) => Some(label),
            KeyId::Authority => None,
        }
    }

    fn numbered(number: u64) -> Self {
        reserved(&number.to_string())
    }

    fn number(&self) -> Option<u64> {
        let digits = std::str::from_utf8(self.labels().next()?).ok()?;
        digits.parse().ok().filter(|&number| Self::numbered(number) == *self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_identifies_its_key() {
        for number in [0, 7, u64::MAX] {
            assert_eq!(Name::numbered(number).number(), Some(number));
        }
        for other in [".", "7.example.", "7.invalid.", "07.\\000.invalid.", "+7.\\000.invalid."] {
            assert_eq!(Name::parse(other, None).unwrap().number(), None, "{other}");
        }
    }

    #[test]
    fn labels_are_frozen() {
        assert_eq!(Name::numbered(17).as_wire(), b"\x0217\x01\x00\x07invalid\x00");
    }
}
