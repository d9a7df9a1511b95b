//! What convinces a verifier who knows one roster that a state root is attested.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Attestations, Roster, Rosters};
use crate::head::Head;
use torrens_core::codec;
use torrens_core::internal::FixedBug;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RosterProof {
    /// Every roster, oldest first.
    chain: Vec<Link>,
    attestations: Attestations,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Link {
    /// It stays encoded until it is endorsed, because validating a hostile failure structure can take minutes.
    #[serde(with = "codec::bytes")]
    roster: Vec<u8>,
    /// By the previous roster. Empty for the first.
    endorsement: Attestations,
}

impl RosterProof {
    /// `endorsements` has those of all rosters but the first.
    pub fn new(rosters: &Rosters, endorsements: &[Arc<Attestations>], attestations: Attestations) -> Self {
        let endorsements = std::iter::once(Attestations::new()).chain(endorsements.iter().map(|it| (**it).clone()));
        let link = |(roster, endorsement)| Link { roster: codec::encode(roster), endorsement };
        Self { chain: rosters.all.iter().zip(endorsements).map(link).collect(), attestations }
    }

    /// Whether `trusted`, or a roster that descends from it, has attested `head`. A cluster file has no [`Roster::since`], so
    /// that of `trusted` is ignored. The signatures cover the one in the proof.
    #[must_use]
    pub fn verify(&self, head: &Head, trusted: &Roster) -> bool {
        self.rosters_from(head, trusted).is_some_and(|rosters| rosters.attest(head, &self.attestations))
    }

    fn rosters_from(&self, head: &Head, trusted: &Roster) -> Option<Rosters> {
        let mut links = self.chain.iter();
        let first = links.find_map(|link| {
            let roster = Roster { since: codec::peek(&link.roster)?, ..trusted.clone() };
            (codec::encode(&roster) == link.roster).then_some(roster)
        });
        let mut all = vec![first?];
        for Link { roster, endorsement } in links {
            let previous = all.last()?;
            let is_endorsed = previous.has_signed(&previous.endorsement_message(&head.network, roster), endorsement);
            if !is_endorsed && !FixedBug::RosterEndorsementUnchecked.is_planted() {
                return None;
            }
            all.push(codec::decode(roster, roster.len()).ok()?);
        }
        Some(Rosters { all, listed: Vec::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::committee::{Committee, ReplicaId};
    use torrens_core::crypto::digest::Digest;
    use torrens_core::crypto::ed25519::SecretKey;
    use torrens_core::internal::MemberSecret;
    use torrens_core::time::Timestamp;

    const NETWORK: Digest = Digest([1; 32]);

    fn secret(member: u8) -> MemberSecret {
        MemberSecret::of(&SecretKey::from_seed(&[member; 32]))
    }

    fn roster(since: u64, members: [u8; 4]) -> Roster {
        Roster { since, committee: Committee::new(4).unwrap(), members: members.map(|it| secret(it).identity()).into() }
    }

    fn sign(members: &[u8], message: &Digest) -> Attestations {
        (0..).map(ReplicaId).zip(members).map(|(seat, member)| (seat, secret(*member).countersign(message))).collect()
    }

    #[test]
    fn only_a_roster_in_force_that_descends_from_the_trusted_one_attests() {
        let head = Head {
            network: NETWORK,
            epoch: 5,
            height: 9,
            round: 0,
            agreed_time: Timestamp(0),
            position: 0,
            rows: 0,
            checkpoint: false,
            root: Digest::ZERO,
        };
        let first = roster(1, [0, 1, 2, 3]);
        let next = roster(4, [0, 1, 2, 4]);
        let hostile = roster(4, [7, 8, 9, 3]);
        let proof = |next: &Roster, endorsers: &[u8], in_force: &Roster, attesters: &[u8]| {
            let rosters = Rosters { all: vec![first.clone(), next.clone()], listed: Vec::new() };
            let endorsement = sign(endorsers, &first.endorsement_message(&NETWORK, &codec::encode(next)));
            RosterProof::new(&rosters, &[Arc::new(endorsement)], sign(attesters, &in_force.attestation_message(&head)))
        };
        let genuine = proof(&next, &[0, 1, 2], &next, &[0, 1, 2]);
        assert!(genuine.verify(&head, &first) && genuine.verify(&head, &Roster { since: 0, ..next.clone() }));
        assert!(!genuine.verify(&head, &hostile) && !genuine.verify(&Head { height: 10, ..head }, &first));
        for (what, forged) in [
            ("cancelled", proof(&next, &[0, 1, 2], &first, &[0, 1, 2])),
            ("too few attestations", proof(&next, &[0, 1, 2], &next, &[0, 1])),
            ("too few endorsements", proof(&next, &[0, 1], &next, &[0, 1, 2])),
            ("endorsed by itself", proof(&hostile, &[7, 8, 9], &hostile, &[7, 8, 9])),
        ] {
            assert!(!forged.verify(&head, &first), "{what}");
        }
    }
}
