//! Items that only other crates of this workspace use. They are unstable: any release may change them.

use crate::Card;
use crate::plan::PlanError;

/// Checks that no two members have a key, an address or a name in common.
pub fn check_distinct(members: &[Card]) -> Result<(), PlanError> {
    for (at, card) in members.iter().enumerate() {
        for other in &members[..at] {
            let shared = [
                (card.identity == other.identity || card.link == other.link, "key"),
                (card.transport == other.transport, "key"),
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
