//! Verifies a whole deed, and says what it proves.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};

use super::Deed;
use super::chain::{Caveat, Chain, StepKind};
use crate::{Cluster, Digest, Name, PublicKey, Timestamp};
use torrens_registry::directory::protection::KeySet;
use torrens_registry::internal::signed::{Parties, Quorum};

/// Why a deed does not prove who owns its title.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DeedError {
    /// No title can have the trusted keys and threshold.
    #[error("{0}")]
    BadKeys(String),
    #[error("step {number} of the deed of {name} is invalid: {reason}")]
    InvalidStep { name: Name, number: usize, reason: String },
    /// This does not prove a forgery: an honest history can have such a gap.
    #[error("no unbroken chain of signatures leads from the trusted keys to the current owners of {}", .0.name)]
    NoChain(Box<DeedReport>),
}

/// What the signatures in a deed show. They do not show that the deed is up to date.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct DeedReport {
    /// Compare it with the name that you expect.
    pub name: Name,
    /// Unstable: the number of earlier steps that the deed lacks.
    #[doc(hidden)]
    pub omitted: u64,
    /// Unstable: oldest first.
    #[doc(hidden)]
    pub steps: Vec<StepReport>,
    /// Unstable: the current keys, as the deed states them.
    #[doc(hidden)]
    #[serde(serialize_with = "parties")]
    pub keys: Parties,
    /// Whether the chain also leads to the stated lock and recovery keys.
    pub reaches_all_keys: bool,
    /// Whether the chain also holds against an attacker who can compute every discrete logarithm.
    pub post_quantum: bool,
    /// Unstable: always true in the result of [`Deed::verify`].
    #[doc(hidden)]
    pub reaches_owners: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct StepReport {
    pub sequence: u64,
    pub time: Timestamp,
    pub kind: StepKind,
    #[serde(serialize_with = "keys")]
    pub signers: Vec<PublicKey>,
    #[serde(serialize_with = "keys")]
    pub requesters: Vec<PublicKey>,
    /// Whether the chain from the trusted owners starts here.
    #[serde(rename = "anchor")]
    pub is_anchor: bool,
    #[serde(serialize_with = "parties")]
    pub empowered: Parties,
    #[serde(serialize_with = "parties")]
    pub result: Parties,
    #[serde(rename = "cluster_says")]
    pub caveats: Vec<Caveat>,
}

impl DeedReport {
    /// The last owners in the deed, and how many of them must sign.
    pub fn owners(&self) -> (Vec<PublicKey>, u8) {
        let owners = self.keys.owners();
        (owners.keys.iter().copied().collect(), owners.threshold)
    }
}

impl Deed {
    /// Succeeds only if signatures lead from earlier `owners`, of whom `threshold` had to sign, to the deed's last
    /// owners. `clusters` starts with the current one, and may add its predecessors. Take no argument from the replicas.
    pub fn verify(&self, clusters: &[&Cluster], owners: &[PublicKey], threshold: u8) -> Result<DeedReport, DeedError> {
        let from = KeySet::new(threshold, owners.to_vec()).map_err(|fault| DeedError::BadKeys(fault.to_string()))?;
        let report = self.examine(&Vec::from_iter(clusters.iter().map(|it| it.network)), Some(Quorum::from(&from)))?;
        if report.reaches_owners { Ok(report) } else { Err(DeedError::NoChain(Box::new(report))) }
    }

    /// Unstable: follows the steps. Without `from`, anybody can have written a chain that reaches the owners.
    #[doc(hidden)]
    pub fn examine(&self, clusters: &[Digest], from: Option<Quorum>) -> Result<DeedReport, DeedError> {
        let name = self.deed_of.clone();
        let mut chain = Chain::new(&self.deed_of, clusters, from);
        let mut steps = Vec::new();
        for (number, step) in (1..).zip(self.steps()) {
            let finding = chain.follow(step);
            let finding = finding.map_err(|why| DeedError::InvalidStep {
                name: name.clone(),
                number,
                reason: why.to_string(),
            })?;
            steps.push(StepReport {
                sequence: step.sequence,
                time: step.time,
                kind: finding.kind,
                signers: finding.signers,
                requesters: finding.requesters,
                is_anchor: finding.is_anchor,
                empowered: finding.empowered,
                result: step.result.clone(),
                caveats: finding.caveats,
            });
        }
        // Replicas can replay an anchor after a forged step, so the verdict covers only what follows the last one.
        steps.iter_mut().rev().filter(|step| step.is_anchor).skip(1).for_each(|step| step.is_anchor = false);
        let keys = self.parties.0.clone();
        let reaches_owners = chain.reaches(keys.owners());
        let reaches_all_keys = reaches_owners && steps.last().is_some_and(|last| last.empowered == keys);
        let post_quantum = reaches_owners && chain.is_post_quantum();
        Ok(DeedReport { name, omitted: self.omitted, steps, keys, reaches_all_keys, post_quantum, reaches_owners })
    }
}

fn keys<S: Serializer>(keys: &[PublicKey], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(keys.iter().map(ToString::to_string))
}

fn parties<S: Serializer>(parties: &Parties, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Party {
        threshold: u8,
        keys: Vec<String>,
    }
    let party =
        |it: &Quorum| Party { threshold: it.threshold, keys: it.keys.iter().map(ToString::to_string).collect() };
    BTreeMap::from_iter(parties.present().map(|(role, it)| (role, party(it)))).serialize(serializer)
}
