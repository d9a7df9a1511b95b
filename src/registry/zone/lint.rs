//! Finds records that are valid, but break mail or the web. The results are warnings: replicas never act on them.

mod policies;
mod targets;

use std::collections::BTreeMap;

pub(crate) use self::targets::is_malformed;
pub use self::targets::{has_target, target_of};
use crate::name::Name;
use crate::rrset::{Rrset, Rtype};

type Records = BTreeMap<(Name, Rtype), Rrset>;

const BAD_TARGET: &str = "bad-target";
const ALIAS_TARGET: &str = "alias-target";
const UNREACHABLE_TARGET: &str = "unreachable-target";
const BROKEN_POLICY: &str = "broken-policy";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Lint {
    pub owner: Name,
    pub rtype: Rtype,
    pub target: Option<Name>,
    pub code: &'static str,
    pub message: String,
}

impl Lint {
    pub const CODES: [&str; 4] = [BAD_TARGET, ALIAS_TARGET, UNREACHABLE_TARGET, BROKEN_POLICY];

    /// Checks one RRset of `records`, which are those of the zone or title at `apex`. Of a target elsewhere, only the
    /// spelling is checked.
    pub fn find(records: &Records, apex: &Name, owner: &Name, rrset: &Rrset) -> Vec<Self> {
        let rtype = rrset.rtype;
        let lint = |target, (code, message)| Self { owner: owner.clone(), rtype, target, code, message };
        let targets = rrset.rdatas().iter().filter_map(|rdata| target_of(rtype, rdata)).filter_map(|target| {
            targets::check(records, apex, owner, rtype, &target).map(|fault| lint(Some(target), fault))
        });
        targets.chain(policies::check(records, owner, rrset).map(|it| lint(None, (BROKEN_POLICY, it)))).collect()
    }
}
