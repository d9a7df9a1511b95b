//! Items that only other crates of this workspace use. They are unstable: any release may change them.

use crate::plan::PlanError;
use crate::{Card, Plan};
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::rules::WITH_MEMBER_NAMES;
use torrens_registry::internal::member_names::Founders;
use torrens_zone::name::Name;

/// The addresses that the plan's genesis records, if it does.
pub fn founders(plan: &Plan) -> Option<Founders> {
    let addresses = plan.members.iter().map(|card| (card.facts.dns, &*card.facts.http));
    Founders::new(addresses).filter(|_| plan.rules >= WITH_MEMBER_NAMES)
}

/// The members' hosts that the cluster will hold. They need no address record or consent in the plan.
pub fn held_hosts(plan: &Plan) -> Vec<Name> {
    let (founders, apexes) = (founders(plan).unwrap_or_default(), plan.apexes());
    let files = plan.zones.iter().filter(|(_, policy)| policy.source == ZoneSource::Titles);
    files.flat_map(|(file, _)| founders.hosts_in(file, &apexes).into_values().flatten()).collect()
}

/// Checks that no two members have a key, an address or a name in common.
pub fn check_distinct(members: &[Card]) -> Result<(), PlanError> {
    for (at, card) in members.iter().enumerate() {
        for other in &members[..at] {
            let shared = [
                (card.identity == other.identity || card.link == other.link, "key"),
                (card.transport == other.transport, "key"),
                (card.post_quantum_key().is_some_and(|key| other.post_quantum_key() == Some(key)), "key"),
                (card.facts.peers == other.facts.peers, "peer address"),
                (card.facts.http == other.facts.http, "API address"),
                (card.facts.dns == other.facts.dns, "DNS address"),
                (card.facts.name.to_lowercase() == other.facts.name.to_lowercase(), "name"),
            ];
            if let Some((_, what)) = shared.into_iter().find(|(is_shared, _)| *is_shared) {
                let (first, second) = (other.facts.name.clone(), card.facts.name.clone());
                return Err(PlanError::Twice { first, second, what });
            }
        }
    }
    Ok(())
}
