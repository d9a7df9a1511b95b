//! Mail policies, of which a name may have only one.

use super::Records;
use crate::name::Name;
use crate::rrset::{Rrset, Rtype};

const SPF: &str = "v=spf1";

/// The version tag, the policy's name, and the effect of a second record.
const UNIQUE: [(&str, &str, &str); 5] = [
    (SPF, "SPF", "every SPF check fails"),                      // RFC 7208 §4.5
    ("v=DMARC1", "DMARC", "receivers apply none of them"),      // RFC 7489 §6.6.3
    ("v=STSv1", "MTA-STS", "senders apply none of them"),       // RFC 8461 §3.1
    ("v=TLSRPTv1", "TLS reporting", "senders send no reports"), // RFC 8460 §3
    ("v=BIMI1", "BIMI", "receivers show no logo"),
];

/// Preference 0 and the root (RFC 7505 §3).
const NULL_MX: [u8; 3] = [0; 3];

pub(super) fn check(records: &Records, owner: &Name, rrset: &Rrset) -> Option<String> {
    let total = rrset.rdatas().len();
    match rrset.rtype {
        Rtype::SPF if records.get(&(owner.clone(), Rtype::TXT)).is_none_or(|text| count(text, SPF) == 0) => {
            Some(format!("receivers ignore the record of type SPF at {owner}: publish the policy as a TXT record"))
        }
        _ if total < 2 => None,
        Rtype::MX if rrset.rdatas().iter().any(|rdata| *rdata == NULL_MX) => Some(format!(
            "{owner} has mail servers beside \"MX 0 .\", which says that it accepts no mail: remove one or the other"
        )),
        // A DKIM key's version tag is optional (RFC 6376 §3.6.1, §3.6.2.2).
        Rtype::TXT if owner.labels().skip(1).any(|label| label == b"_domainkey") => Some(format!(
            "{owner} has {total} DKIM records, so signatures may fail to verify: keep one record for each selector"
        )),
        Rtype::TXT => UNIQUE.iter().find_map(|(tag, policy, effect)| {
            let count = count(rrset, tag);
            (count > 1).then(|| format!("{owner} has {count} {policy} records, so {effect}: merge them into one"))
        }),
        _ => None,
    }
}

/// The number of TXT records whose concatenated strings start with the word `tag`.
fn count(rrset: &Rrset, tag: &str) -> usize {
    let has_tag = |mut rdata: &[u8]| {
        let strings = std::iter::from_fn(|| {
            let length = *rdata.split_off_first()?;
            rdata.split_off(..usize::from(length))
        });
        let word = strings.flatten().take_while(|byte| !b" \t;".contains(byte));
        word.map(u8::to_ascii_lowercase).eq(tag.bytes().map(|byte| byte.to_ascii_lowercase()))
    };
    rrset.rdatas().iter().filter(|rdata| has_tag(rdata)).count()
}
