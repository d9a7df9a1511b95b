//! Canonical, size-limited serialization: every value has exactly one encoding.
//!
//! The format is postcard. Input is accepted only if re-encoding the decoded value reproduces the same bytes, so a
//! digest of the bytes identifies the value: `accept(b)` implies `encode(decode(b)) = b`.

use std::convert::Infallible;

use postcard::ser_flavors::Flavor;
use serde::Serialize;
use serde::de::DeserializeOwned;

#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum CodecError {
    #[error("{length} bytes exceeds the limit of {limit}")]
    TooLong { length: usize, limit: usize },
    #[error("malformed encoding")]
    Malformed,
    #[error("non-canonical encoding")]
    NotCanonical,
}

/// Encodes `value`.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("values of our own types always encode")
}

/// Decodes `bytes`. Fails if they are longer than `limit` or are not the canonical encoding of a value.
pub fn decode<T: Serialize + DeserializeOwned>(bytes: &[u8], limit: usize) -> Result<T, CodecError> {
    if bytes.len() > limit {
        return Err(CodecError::TooLong { length: bytes.len(), limit });
    }
    let value: T = postcard::from_bytes(bytes).map_err(|_| CodecError::Malformed)?;
    match strip(&value, bytes) {
        Some([]) => Ok(value),
        _ => Err(CodecError::NotCanonical),
    }
}

/// Decodes the start of `bytes`, accepting non-canonical encodings too. Use it only to screen input for [`decode`].
#[doc(hidden)]
pub fn peek<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    Some(postcard::take_from_bytes(bytes).ok()?.0)
}

/// Strips the encoding of `value` from the start of `bytes`. Returns `None` if they do not start with it.
pub fn strip<'a, T: Serialize>(value: &T, bytes: &'a [u8]) -> Option<&'a [u8]> {
    postcard::serialize_with_flavor(value, Expected(bytes)).ok()
}

/// A postcard flavor that compares its output with existing bytes, and returns the remainder.
struct Expected<'a>(&'a [u8]);

impl<'a> Flavor for Expected<'a> {
    type Output = &'a [u8];
    type PushError = CodecError;
    type FinalizeError = Infallible;

    fn try_push(&mut self, byte: u8) -> Result<(), CodecError> {
        self.try_extend(&[byte])
    }

    fn try_extend(&mut self, encoded: &[u8]) -> Result<(), CodecError> {
        self.0 = self.0.strip_prefix(encoded).ok_or(CodecError::NotCanonical)?;
        Ok(())
    }

    fn finalize(self) -> Result<&'a [u8], Infallible> {
        Ok(self.0)
    }
}

/// Use `#[serde(with = "codec::bytes")]` to serialize byte strings as slices, also inside a list or an option. The
/// encoding is the same as serde's byte-by-byte default, which takes ten times as long.
pub mod bytes {
    use std::fmt;
    use std::sync::Arc;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// A field type that contains byte strings.
    pub trait Field: Sized {
        fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error>;
        fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;
    }

    pub fn serialize<T: Field, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
        value.write(serializer)
    }

    pub fn deserialize<'de, T: Field, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
        T::read(deserializer)
    }

    struct Written<'a>(&'a [u8]);

    impl Serialize for Written<'_> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.serialize_bytes(self.0)
        }
    }

    struct Owned(Vec<u8>);

    impl<'de> Deserialize<'de> for Owned {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            struct Visitor;
            impl<'de> serde::de::Visitor<'de> for Visitor {
                type Value = Owned;
                fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                    f.write_str("bytes")
                }
                fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Owned, E> {
                    Ok(Owned(bytes.to_vec()))
                }
                // JSON has no byte strings.
                fn visit_seq<A: serde::de::SeqAccess<'de>>(self, bytes: A) -> Result<Owned, A::Error> {
                    Vec::deserialize(serde::de::value::SeqAccessDeserializer::new(bytes)).map(Owned)
                }
            }
            deserializer.deserialize_bytes(Visitor)
        }
    }

    impl Field for Vec<u8> {
        fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            Written(self).serialize(serializer)
        }

        fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            Owned::deserialize(deserializer).map(|Owned(bytes)| bytes)
        }
    }

    impl Field for Option<Vec<u8>> {
        fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            self.as_deref().map(Written).serialize(serializer)
        }

        fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            Ok(Option::<Owned>::deserialize(deserializer)?.map(|Owned(bytes)| bytes))
        }
    }

    impl Field for Vec<Vec<u8>> {
        fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(self.iter().map(|bytes| Written(bytes)))
        }

        fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            Ok(Vec::<Owned>::deserialize(deserializer)?.into_iter().map(|Owned(bytes)| bytes).collect())
        }
    }

    impl Field for Arc<[Vec<u8>]> {
        fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(self.iter().map(|bytes| Written(bytes)))
        }

        fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            Vec::<Vec<u8>>::read(deserializer).map(Self::from)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_has_one_encoding() {
        let bytes = encode(&(7u32, "title".to_string()));
        assert_eq!(decode::<(u32, String)>(&bytes, 100), Ok((7, "title".into())));
        // The same number with a padded varint, and trailing bytes.
        assert_eq!(decode::<u32>(&[0x87, 0x00], 100), Err(CodecError::NotCanonical));
        assert_eq!(decode::<u32>(&[7, 0], 100), Err(CodecError::NotCanonical));
    }

    #[test]
    fn strip_returns_the_remainder_only_after_a_matching_prefix() {
        let value = (300u32, "title".to_string());
        let bytes = [encode(&value), vec![1, 2]].concat();
        assert_eq!(strip(&value, &bytes), Some(&[1, 2][..]));
        for cut in 0..bytes.len() - 2 {
            assert_eq!(strip(&value, &bytes[..cut]), None, "{cut}");
        }
        assert_eq!(strip(&(301u32, "title"), &bytes), None);
    }

    #[test]
    fn byte_strings_are_written_alike_in_one_piece_and_byte_by_byte() {
        type Fields = (Vec<u8>, Option<Vec<u8>>, Option<Vec<u8>>, Vec<Vec<u8>>);
        #[derive(serde::Serialize, serde::Deserialize, PartialEq, Debug)]
        struct InPieces(
            #[serde(with = "bytes")] Vec<u8>,
            #[serde(with = "bytes")] Option<Vec<u8>>,
            #[serde(with = "bytes")] Option<Vec<u8>>,
            #[serde(with = "bytes")] Vec<Vec<u8>>,
        );
        let plain: Fields = (vec![0, 128, 255], Some(vec![7; 200]), None, vec![vec![], vec![1; 3]]);
        let (a, b, c, d) = plain.clone();
        let pieces = InPieces(a, b, c, d);
        let encoded = encode(&plain);
        assert_eq!(encode(&pieces), encoded);
        assert_eq!(decode::<InPieces>(&encoded, 1000), Ok(pieces));
        for cut in 0..encoded.len() {
            assert_eq!(decode::<InPieces>(&encoded[..cut], 1000), Err(CodecError::Malformed), "{cut}");
        }
        // A length of 3 in two bytes.
        let padded = [&[0x83, 0], &encoded[1..]].concat();
        assert_eq!(decode::<InPieces>(&padded, 1000), Err(CodecError::NotCanonical));
    }

    #[test]
    fn too_many_bytes_are_refused_before_they_are_read() {
        assert_eq!(decode::<u32>(&[0; 9], 8), Err(CodecError::TooLong { length: 9, limit: 8 }));
    }
}
