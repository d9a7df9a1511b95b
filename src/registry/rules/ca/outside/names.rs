//! Reads distinguished names in any of the string types of RFC 5280 §4.1.2.4.

use data_encoding::HEXLOWER;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::{Decode, Tag};

use super::element::{Element, SEQUENCE, SET};
use crate::ca::encoding::{sequence, tagged};

pub const PRINTABLE_STRING: u8 = 19;
const TELETEX_STRING: u8 = 20;
pub const UNIVERSAL_STRING: u8 = 28;
const BMP_STRING: u8 = 30;

/// The type and the value of each attribute in each relative name.
pub fn attributes<'a>(name: Element<'a>) -> Option<Vec<Vec<[Element<'a>; 2]>>> {
    let pair = |attribute: Element<'a>| attribute.fields(SEQUENCE)?.try_into().ok();
    name.fields(SEQUENCE)?.into_iter().map(|relative| relative.fields(SET)?.into_iter().map(pair).collect()).collect()
}

/// The name in the form of RFC 4514, safe to print.
pub fn text(name: Element) -> String {
    let Some(attributes) = attributes(name) else { return format!("#{}", HEXLOWER.encode(name.der)) };
    let parts = attributes.iter().rev().map(|relative| Vec::from_iter(relative.iter().map(attribute_text)).join("+"));
    Vec::from_iter(parts).join(",").escape_debug().to_string()
}

/// Whether two names differ at most in string types and ASCII case.
pub fn are_equivalent(first: Element, second: Element) -> bool {
    let fold = |[kind, value]: [Element; 2]| (kind.der.to_vec(), decode(value).to_ascii_lowercase());
    let [a, b] = [first, second].map(|name| Some(Vec::from_iter(attributes(name)?.into_iter().flatten().map(fold))));
    first == second || a.is_some() && a == b
}

fn attribute_text([kind, value]: &[Element; 2]) -> String {
    let value = decode(*value);
    let converted = sequence(&[kind.der.to_vec(), tagged(Tag::Utf8String, value.as_bytes())]);
    let text = AttributeTypeAndValue::from_der(&converted).ok().map(|it| it.to_string());
    // The library prints the value in hexadecimal if it has no name for the type.
    let named = text.filter(|text| text.starts_with(char::is_alphabetic));
    named.unwrap_or_else(|| format!("{}={}", super::oid_text(kind.value), value.replace(',', "\\,")))
}

fn decode(string: Element) -> String {
    let width = match string.tag {
        // CAs use it for Latin-1.
        TELETEX_STRING => 1,
        BMP_STRING => 2,
        UNIVERSAL_STRING => 4,
        _ => return String::from_utf8_lossy(string.value).into_owned(),
    };
    let codes = string.value.chunks(width).map(|unit| unit.iter().fold(0, |code, byte| (code << 8) | u32::from(*byte)));
    codes.map(|code| char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
}
