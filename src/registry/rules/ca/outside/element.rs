//! Splits DER into elements without interpreting them. `x509_cert` refuses values that real roots contain.

pub const BOOLEAN: u8 = 1;
pub const INTEGER: u8 = 2;
pub const OCTET_STRING: u8 = 4;
pub const OID: u8 = 6;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Element<'a> {
    pub tag: u8,
    pub value: &'a [u8],
    /// The tag, the length and the value.
    pub der: &'a [u8],
}

impl<'a> Element<'a> {
    /// The first element, and the bytes after it.
    pub fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (header, length) = match *bytes {
            [_, short @ 0..=0x7f, ..] => (2, [0, 0, 0, short]),
            [_, 0x81, a @ 0x80..=0xff, ..] => (3, [0, 0, 0, a]),
            [_, 0x82, a @ 1..=0xff, b, ..] => (4, [0, 0, a, b]),
            [_, 0x83, a @ 1..=0xff, b, c, ..] => (5, [0, a, b, c]),
            _ => return None,
        };
        let (der, rest) = bytes.split_at_checked(header + u32::from_be_bytes(length) as usize)?;
        Some((Self { tag: der[0], value: &der[header..], der }, rest))
    }

    /// Requires exactly one element.
    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        Self::split(bytes).filter(|(_, rest)| rest.is_empty()).map(|(element, _)| element)
    }

    /// The elements inside this one, if it has this tag.
    pub fn fields(self, tag: u8) -> Option<Vec<Self>> {
        let (mut rest, mut fields) = ((self.tag == tag).then_some(self.value)?, Vec::new());
        while !rest.is_empty() {
            let (field, after) = Self::split(rest)?;
            fields.push(field);
            rest = after;
        }
        Some(fields)
    }
}
