//! The case of names in RDATA (RFC 4343 §4.1).
//!
//! From protocol version 16, a title stores and serves RDATA as its owner wrote it. Signatures, digests and comparisons
//! use the canonical form of RFC 4034 §6.2, in which those names are in lower case.
//!
//! That form leaves the names in newer types, such as SVCB, as they are. Torrens stores them in lower case, because a
//! secondary that normalizes them would otherwise invalidate their signatures.

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::frozen_text;
use crate::name::Name;
use crate::rdata::{RdataError, check_rdata};
use crate::records::{self, RecordsError};
use crate::rrset::{Rrset, Rtype};

/// What happens to the case of names in RDATA.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Case {
    Lower,
    Preserved,
}

impl Case {
    /// Validates RDATA and returns the form to store.
    pub fn check_rdata(self, rtype: Rtype, wire: &[u8]) -> Result<Vec<u8>, RdataError> {
        let lower = check_rdata(rtype, wire)?;
        Ok(if self == Self::Preserved && may_differ(rtype, wire) { wire.to_vec() } else { lower })
    }

    /// Like [`records::check_rrset`]. Records that differ only in case are duplicates.
    pub fn check_rrset(self, name: &Name, rrset: &Rrset) -> Result<(), RecordsError> {
        if self == Self::Lower || !rrset.is_canonical() {
            return records::check_rrset(name, rrset);
        }
        let lower = rrset.to_lowercase();
        if lower.rdatas().len() < rrset.rdatas().len() {
            let why = frozen_text::UNSORTED_RRSET.into();
            return Err(RecordsError::BadData { name: name.clone(), rtype: rrset.rtype, why });
        }
        records::check_rrset(name, &lower)
    }
}

/// A quick test that is false for nearly all canonical RDATA, and true for all other.
pub fn may_differ(rtype: Rtype, rdata: &[u8]) -> bool {
    // The types of RFC 4034 §6.2 that contain names and that owners can set.
    matches!(rtype.0, 2..=5 | 7..=9 | 12 | 14 | 15 | 17 | 18 | 21 | 26 | 33 | 35 | 36 | 39)
        && rdata.iter().any(u8::is_ascii_uppercase)
}

/// The canonical form of stored RDATA. Invalid RDATA is returned unchanged.
pub fn canonical(rtype: Rtype, rdata: &[u8]) -> Cow<'_, [u8]> {
    let lower = may_differ(rtype, rdata).then(|| check_rdata(rtype, rdata).ok()).flatten();
    lower.map_or(Cow::Borrowed(rdata), Cow::Owned)
}

/// Keeps the first of any records that differ only in case.
pub(crate) fn remove_duplicates(rtype: Rtype, rdatas: &mut Vec<Vec<u8>>) {
    if rdatas.len() > 1 && rdatas.iter().any(|rdata| may_differ(rtype, rdata)) {
        let mut seen = BTreeSet::new();
        rdatas.retain(|rdata| seen.insert(canonical(rtype, rdata).into_owned()));
    }
}

impl Rrset {
    /// The RRset in canonical form and order (RFC 4034 §6.2, §6.3).
    #[must_use]
    pub fn to_lowercase(&self) -> Cow<'_, Self> {
        if !self.has_uppercase() {
            return Cow::Borrowed(self);
        }
        let rdatas = self.rdatas().iter().map(|rdata| canonical(self.rtype, rdata).into_owned());
        Cow::Owned(Self::new(self.rtype, self.ttl, rdatas.collect()))
    }

    /// Whether a name in the RDATA has an upper-case letter.
    #[doc(hidden)]
    pub fn has_uppercase(&self) -> bool {
        let differs = |rdata: &Vec<u8>| matches!(canonical(self.rtype, rdata), Cow::Owned(lower) if lower != *rdata);
        self.rdatas().iter().any(differs)
    }

    /// Whether both have the same records, ignoring the TTL and the case of names.
    #[doc(hidden)]
    pub fn has_same_records(&self, other: &Self) -> bool {
        self.rtype == other.rtype && self.to_lowercase().rdatas() == other.to_lowercase().rdatas()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::master::check_records_with;
    use crate::rdata::rdata_to_text;

    fn parse(case: Case, rtype: &str, data: &[&str]) -> Rrset {
        let lines: Vec<String> = data.iter().map(|data| format!("a {rtype} {data}")).collect();
        check_records_with(case, &lines, &Name::root(), 60).unwrap().0.remove(0).1
    }

    fn texts(rrset: &Rrset) -> Vec<String> {
        rrset.rdatas().iter().map(|rdata| rdata_to_text(rrset.rtype, rdata)).collect()
    }

    #[test]
    fn the_canonical_form_changes_only_names_and_has_its_own_order() {
        // 65 is the letter A.
        let rrset = parse(Case::Preserved, "MX", &["65 a.", "65 B.", "65 b."]);
        assert_eq!(texts(&rrset), ["65 B.", "65 a."]);
        assert_eq!(texts(&rrset.to_lowercase()), ["65 a.", "65 b."]);
        assert!(rrset.has_uppercase() && !rrset.to_lowercase().has_uppercase());
        let naptr = parse(Case::Preserved, "NAPTR", &[r#"1 1 "S" "SIP+D2U" "" Sip."#]);
        assert_eq!(texts(&naptr.to_lowercase()), [r#"1 1 "S" "SIP+D2U" "" sip."#]);
        assert_eq!(texts(&parse(Case::Preserved, "HTTPS", &["1 Web."])), ["1 web."]);
    }

    #[test]
    fn replicas_refuse_duplicates_that_differ_in_case() {
        let bytes = torrens_core::codec::encode(&parse(Case::Preserved, "PTR", &["A.", "z."]));
        let bytes: Vec<u8> = bytes.into_iter().map(|byte| if byte == b'z' { b'a' } else { byte }).collect();
        let rrset: Rrset = torrens_core::codec::decode(&bytes, 100).unwrap();
        assert_eq!(Case::Preserved.check_rrset(&Name::root(), &rrset).unwrap_err().code(), "bad-record-data");
    }

    proptest! {
        #[test]
        fn any_label_keeps_its_bytes_through_text(label in proptest::collection::vec(any::<u8>(), 1..20)) {
            let wire = [&[label.len() as u8], &label[..], b"\x01X\0"].concat();
            let text = rdata_to_text(Rtype::PTR, &wire);
            let (kept, lower) = (parse(Case::Preserved, "PTR", &[&text]), parse(Case::Lower, "PTR", &[&text]));
            prop_assert_eq!(kept.rdatas(), [wire]);
            prop_assert_eq!(kept.to_lowercase().into_owned(), lower);
            prop_assert!(Case::Preserved.check_rrset(&Name::root(), &kept).is_ok());
            prop_assert!(Case::Lower.check_rrset(&Name::root(), &kept).is_err());
        }
    }
}
