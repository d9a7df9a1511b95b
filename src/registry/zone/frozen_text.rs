//! RRset error text that is consensus state.
//!
//! Protocol versions up to 14 store these strings under the state root, in the `why` field of
//! [`RecordsError`](super::records::RecordsError). Changing a byte would make replicas of different releases diverge.

use super::name::Name;

pub(super) const EMPTY_RRSET: &str = "no records: ask for deletion to have none";
pub(super) const UNSORTED_RRSET: &str = "records are to be in ascending order of their bytes, each once";
pub(super) const NOT_CANONICAL: &str = "not in its canonical form: write names in lower case";
pub(super) const WILDCARD_DELEGATION: &str = "a wildcard cannot delegate (RFC 4592 §4): set it at the names meant";
pub(super) const NS_WITH_DNAME: &str = "NS and DNAME cannot both hold for what is beneath: delete one";
pub(super) const DS_WITHOUT_NS: &str = "DS vouches for a delegation: set NS at this name too, or delete DS";

pub(super) fn unportable_name(name: &Name) -> String {
    format!("{name} has a character that not every server can keep in its files: leave out \" $ ( ) ; @")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::records::{RecordsError, check_relations, check_rrset, check_spelling};
    use crate::rrset::{Rrset, Rtype};

    fn name(text: &str) -> Name {
        Name::parse(text, None).unwrap()
    }

    fn stored(result: Result<(), RecordsError>) -> String {
        match result {
            Err(RecordsError::BadData { why, .. } | RecordsError::DelegationConflict { why, .. }) => why,
            other => panic!("{other:?} stores no text"),
        }
    }

    /// Each line of the golden file has a type, invalid RDATA, and the text that the release stored for it.
    #[test]
    fn stored_rdata_errors_match_release_5139d82() {
        let check = |rtype, rdata| stored(check_rrset(&name("a."), &Rrset::new(Rtype(rtype), 60, vec![rdata])));
        for line in include_str!("../../../tests/golden/frozen-text-rdata.txt").lines() {
            let [rtype, rdata, released] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let rdata = data_encoding::HEXLOWER.decode(rdata.as_bytes()).unwrap();
            assert_eq!(check(rtype.parse().unwrap(), rdata), released, "{line}");
        }
        assert_eq!(check(65280, vec![0; 16385]), "16385 bytes of RDATA, of which 16384 are allowed");
    }

    #[test]
    fn stored_rrset_errors_match_release_5139d82() {
        let to_root = |rtype| Rrset::new(rtype, 60, vec![vec![0]]);
        let together = |types: &[Rtype]| {
            let records: BTreeMap<_, _> = types.iter().map(|&rtype| ((name("a."), rtype), to_root(rtype))).collect();
            stored(check_relations(&records))
        };
        assert_eq!(
            stored(check_rrset(&name("a."), &Rrset::new(Rtype::A, 60, Vec::new()))),
            "no records: ask for deletion to have none"
        );
        // `Rrset::new` sorts, but decoding an operation does not.
        let mut bytes = postcard::to_vec(&Rrset::new(Rtype::A, 60, vec![vec![1; 4], vec![2; 4]])).unwrap();
        let last = bytes.len() - 4;
        bytes[last] = 0;
        assert_eq!(
            stored(check_rrset(&name("a."), &postcard::from_bytes(&bytes).unwrap())),
            "records are to be in ascending order of their bytes, each once"
        );
        assert_eq!(
            stored(check_rrset(&name("*.a."), &to_root(Rtype::NS))),
            "a wildcard cannot delegate (RFC 4592 §4): set it at the names meant"
        );
        assert_eq!(
            stored(check_spelling(&name("x\\;y.a."), &to_root(Rtype::NS))),
            "x\\;y.a. has a character that not every server can keep in its files: leave out \" $ ( ) ; @"
        );
        assert_eq!(
            together(&[Rtype::NS, Rtype::DNAME]),
            "NS and DNAME cannot both hold for what is beneath: delete one"
        );
        assert_eq!(together(&[Rtype::DS]), "DS vouches for a delegation: set NS at this name too, or delete DS");
    }
}
