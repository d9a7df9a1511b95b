//! Protocol versions, and how a running cluster activates a new one.
//!
//! The protocol version (`rules` in the code) covers everything that makes equal blocks produce equal states: how
//! blocks are ordered, which operations and records are valid, what is signed and published when, and the limits and
//! encodings involved. Replicas that applied different versions would diverge, so the active version is part of the
//! replicated state. The genesis sets the first version. An ordered [`Upgrade`] activates a later one on all replicas
//! after the same commit. The `WITH_*` constants list what each version changed.
//!
//! A release supports several versions and always follows the active one. This allows a rolling upgrade:
//!
//! 1. Each operator installs the new release, which continues with the active version.
//! 2. Each operator signs an [`Approval`] of the new version with its approval key.
//! 3. Anyone collects approvals from a quorum and submits them as one operation.
//!
//! Any two quorums share a correct operator, so f operators can neither force an upgrade nor block one. An approval
//! cannot be withdrawn, and stays valid until its version or a later one is active. An operator should therefore
//! approve only once the new release is running.
//!
//! A replica whose release does not support the new version stops before executing anything under it. It has written
//! nothing from that commit, and resumes there after its software is upgraded.
//!
//! Releases that support only version 7 do not recognise upgrades. They treat one as a malformed operation, diverge
//! from the other replicas, and stop at the next signed state root.

mod attachments;
mod switches;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Serialize};

use self::attachments::Attachments;
pub use self::switches::*;
use super::quota::change::SignedChange;
use super::terms::change::ApprovedTerms;
use crate::limits::MAX_UPGRADE;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::{Digest, Domain};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};

/// Where the version in force is stored, if it is not that of the genesis.
pub const RULES_ROW: &[u8] = b"rules";

/// What an upgrade begins with, where other operations have the digest of a network.
const MARK: &[u8; 32] = b"torrens: go over to other rules ";
/// What an approval begins with, where people see it.
const PREFIX: &str = "torrens-approval:";

static APPROVED: Domain = Domain::new("torrens v1 approval of rules");

/// The rules in force, and who may change them. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Rules {
    in_force: u16,
    members: Arc<Members>,
    attachments: Attachments,
}

#[derive(Clone, Debug)]
struct Members {
    network: Digest,
    committee: Committee,
    /// Keys that sign blocks, by replica.
    identities: Vec<PublicKey>,
    /// Keys that sign approvals, by replica. Each is the member's first block key until its operator registers another.
    approval_keys: Vec<PublicKey>,
    /// The keys that stay valid while a member's approval key is pending.
    previous_keys: BTreeMap<ReplicaId, PublicKey>,
    /// The identities that countersign statements, by speaker. `None` unless the cluster is post-quantum.
    member_keys: Option<Vec<PublicKey>>,
}

/// A digest, and the operators' signatures on it.
pub(crate) type Approvals = (Digest, BTreeMap<ReplicaId, Signature>);

/// One operator's word that the network may go over to these rules.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Approval {
    pub rules: u16,
    pub member: ReplicaId,
    signature: Signature,
}

/// Approvals that are to take effect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Upgrade {
    pub rules: u16,
    approvals: BTreeMap<ReplicaId, Signature>,
}

/// Why the rules stay as they are.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotUpgraded {
    #[error("malformed request: create it with `torrens network upgrade` or `torrens network change`")]
    Malformed,
    #[error("protocol version {in_force} is already active: no upgrade to version {asked} is needed")]
    Past { asked: u16, in_force: u16 },
    #[error("too few operators approved: {}", how_many(*.0, .1))]
    TooFew(ReplicaSet, Committee),
    #[error("the approval from {0} is not from a replica of this cluster: omit it")]
    Stranger(ReplicaId),
    #[error(
        "the approval from {0} has an invalid signature: ask its operator to run `torrens operator approve` again, with \
         --approval-key if it has registered an offline key"
    )]
    BadSignature(ReplicaId),
}

impl NotUpgraded {
    /// Stable, for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Malformed => "malformed-upgrade",
            Self::Past { .. } => "rules-in-force",
            Self::TooFew(..) => "too-few-approvals",
            Self::Stranger(_) | Self::BadSignature(_) => "bad-approval",
        }
    }
}

/// Who approved, and what is missing to a quorum.
fn how_many(approved: ReplicaSet, committee: &Committee) -> String {
    if committee.is_threshold() {
        return format!("{} of the required {}", approved.len(), committee.quorum_threshold());
    }
    let named = |set: ReplicaSet| set.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ");
    let missing = committee.everybody().difference(approved);
    format!(
        "replicas {} approved, but the remaining replicas ({}) exceed what may fail together: at least one of them \
         must also approve",
        named(approved),
        named(missing)
    )
}

impl Rules {
    pub fn new(in_force: u16, network: Digest, committee: Committee, identities: Vec<PublicKey>) -> Self {
        let members = Members {
            network,
            committee,
            approval_keys: identities.clone(),
            identities,
            previous_keys: BTreeMap::new(),
            member_keys: None,
        };
        Self { in_force, members: Arc::new(members), attachments: Attachments::default() }
    }

    pub(crate) fn block_key(&self, member: ReplicaId) -> Option<PublicKey> {
        self.members.identities.get(member.index()).copied()
    }

    pub(crate) fn approval_key(&self, member: ReplicaId) -> Option<PublicKey> {
        self.members.approval_keys.get(member.index()).copied()
    }

    /// `approval_keys` has one key for each member. `block_keys` continues with those of the newcomers.
    #[doc(hidden)]
    pub fn set_members(&mut self, committee: Committee, block_keys: Vec<PublicKey>, approval_keys: Vec<PublicKey>) {
        self.members = Arc::new(Members {
            network: self.members.network,
            committee,
            identities: block_keys,
            approval_keys,
            previous_keys: BTreeMap::new(),
            member_keys: None,
        });
    }

    /// Unstable: adds the keys that stay valid while an approval key is pending. Call it after [`Self::set_members`].
    #[doc(hidden)]
    pub fn set_previous_keys(&mut self, keys: BTreeMap<ReplicaId, PublicKey>) {
        Arc::make_mut(&mut self.members).previous_keys = keys;
    }

    /// Unstable: sets the identities that countersign statements. Call it after [`Self::set_members`].
    #[doc(hidden)]
    pub fn set_member_keys(&mut self, keys: Option<Vec<PublicKey>>) {
        Arc::make_mut(&mut self.members).member_keys = keys;
    }

    pub(crate) fn member_keys(&self) -> Option<&[PublicKey]> {
        self.members.member_keys.as_deref()
    }

    /// The member's approval key, and its previous one while that is pending.
    pub(crate) fn approval_keys(&self, member: ReplicaId) -> impl Iterator<Item = PublicKey> {
        self.approval_key(member).into_iter().chain(self.members.previous_keys.get(&member).copied())
    }

    /// The one of [`Self::approval_keys`] that made this signature.
    pub(crate) fn signer(&self, member: ReplicaId, digest: &Digest, signature: &Signature) -> Option<PublicKey> {
        self.approval_keys(member).find(|key| key.verify(&digest.0, signature))
    }

    /// Unstable: the members and keys that signed an upgrade, a policy or a zone's quota. Other requests have none.
    #[doc(hidden)]
    pub fn quorum_signers(&self, bytes: &[u8]) -> Vec<(ReplicaId, PublicKey)> {
        let network = &self.members.network;
        let approvals = Upgrade::approvals_in(bytes, network)
            .or_else(|| ApprovedTerms::approvals_in(bytes, network))
            .or_else(|| SignedChange::approvals_in(bytes, network));
        let Some((digest, approvals)) = approvals else { return Vec::new() };
        approvals.iter().filter_map(|(&id, signature)| Some((id, self.signer(id, &digest, signature)?))).collect()
    }

    /// The failure structure of the current epoch.
    #[doc(hidden)]
    pub fn committee(&self) -> &Committee {
        &self.members.committee
    }

    pub fn in_force(&self) -> u16 {
        self.in_force
    }

    /// Digest of the genesis.
    pub fn network(&self) -> Digest {
        self.members.network
    }

    /// From now on these are in force.
    pub fn go_over_to(&mut self, rules: u16) {
        self.in_force = rules;
    }

    /// The version that ordered bytes would put in force, if they are an upgrade at all. The cheap checks come first.
    pub fn read(&self, bytes: &[u8]) -> Option<Result<u16, NotUpgraded>> {
        let rest = bytes.strip_prefix(MARK)?;
        let upgrade = codec::decode::<Upgrade>(rest, MAX_UPGRADE).map_err(|_| NotUpgraded::Malformed);
        Some(upgrade.and_then(|upgrade| self.check(&upgrade)))
    }

    fn check(&self, upgrade: &Upgrade) -> Result<u16, NotUpgraded> {
        let (rules, in_force) = (upgrade.rules, self.in_force);
        if rules <= in_force {
            return Err(NotUpgraded::Past { asked: rules, in_force });
        }
        self.check_quorum(&approved(&self.members.network, rules), &upgrade.approvals).map(|_| rules)
    }

    /// Whether a quorum of the operators signed this, and nobody else. The key of the first.
    pub(crate) fn check_quorum(
        &self,
        digest: &Digest,
        approvals: &BTreeMap<ReplicaId, Signature>,
    ) -> Result<PublicKey, NotUpgraded> {
        let committee = self.committee();
        if let Some(&non_member) = approvals.keys().find(|id| !committee.contains(**id)) {
            return Err(NotUpgraded::Stranger(non_member));
        }
        let members: ReplicaSet = approvals.keys().copied().collect();
        let first = members.iter().next().filter(|_| committee.is_quorum(members));
        let Some(first) = first else { return Err(NotUpgraded::TooFew(members, committee.clone())) };
        let signer = |id: ReplicaId| self.signer(id, digest, &approvals[&id]).ok_or(NotUpgraded::BadSignature(id));
        let key = signer(first)?;
        members.iter().skip(1).try_for_each(|id| signer(id).map(drop))?;
        Ok(key)
    }
}

fn approved(network: &Digest, rules: u16) -> Digest {
    APPROVED.hash(&[&network.0, &rules.to_be_bytes()])
}

impl Approval {
    /// `identity` is the member's approval key.
    pub fn new(network: &Digest, rules: u16, member: ReplicaId, identity: &SecretKey) -> Self {
        Self { rules, member, signature: identity.sign(&approved(network, rules).0) }
    }

    /// As [`fmt::Display`] writes it.
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = BASE64URL_NOPAD.decode(text.trim().strip_prefix(PREFIX)?.as_bytes()).ok()?;
        codec::decode(&bytes, MAX_UPGRADE).ok()
    }
}

impl fmt::Display for Approval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", BASE64URL_NOPAD.encode(&codec::encode(self)))
    }
}

impl Upgrade {
    fn approvals_in(bytes: &[u8], network: &Digest) -> Option<Approvals> {
        let upgrade: Self = codec::decode(bytes.strip_prefix(MARK)?, MAX_UPGRADE).ok()?;
        Some((approved(network, upgrade.rules), upgrade.approvals))
    }

    /// What these approve; none if there are none, or of different versions.
    pub fn new(approvals: &[Approval]) -> Option<Self> {
        let rules = approvals.first()?.rules;
        let is_same = approvals.iter().all(|approval| approval.rules == rules);
        let signed = approvals.iter().map(|approval| (approval.member, approval.signature)).collect();
        is_same.then_some(Self { rules, approvals: signed })
    }

    /// As it is ordered.
    pub fn to_bytes(&self) -> Vec<u8> {
        [&MARK[..], &codec::encode(self)].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys() -> Vec<SecretKey> {
        (0..4).map(|seed| SecretKey::from_seed(&[seed; 32])).collect()
    }

    fn rules() -> Rules {
        let identities = keys().iter().map(SecretKey::public).collect();
        Rules::new(7, Digest([1; 32]), Committee::new(4).unwrap(), identities)
    }

    fn approval(rules: u16, member: u8) -> Approval {
        Approval::new(&Digest([1; 32]), rules, ReplicaId(member), &keys()[usize::from(member)])
    }

    fn read(approvals: &[Approval]) -> Result<u16, NotUpgraded> {
        rules().read(&Upgrade::new(approvals).unwrap().to_bytes()).unwrap()
    }

    #[test]
    fn only_a_quorum_of_operators_changes_the_protocol_version() {
        let of = |members: &[u8]| members.iter().map(|&member| approval(8, member)).collect::<Vec<_>>();
        assert_eq!(read(&of(&[0, 2, 3])), Ok(8));
        assert_eq!(read(&of(&[0, 1, 2, 3])), Ok(8));
        let too_few = read(&of(&[0, 2])).unwrap_err();
        assert_eq!(too_few.to_string(), "too few operators approved: 2 of the required 3");
        assert_eq!(read(&of(&[0, 2, 2])), Err(too_few), "one of them twice");
        let non_member = Approval { member: ReplicaId(4), ..approval(8, 1) };
        assert!(matches!(read(&[of(&[0, 2, 3]), vec![non_member]].concat()), Err(NotUpgraded::Stranger(_))));
    }

    #[test]
    fn missing_approvals_are_named_under_a_general_failure_structure() {
        let set = |ids: &[u8]| ids.iter().map(|&id| ReplicaId(id)).collect::<ReplicaSet>();
        let committee = Committee::weighted(&[2, 2, 1, 1, 1], 2).unwrap();
        let said = NotUpgraded::TooFew(set(&[0, 2]), committee).to_string();
        assert!(
            said.contains("replicas 0, 2 approved, but the remaining replicas (1, 3, 4) exceed what may fail"),
            "{said}"
        );
    }

    #[test]
    fn an_approval_is_bound_to_its_cluster_version_and_member() {
        let with = |third: Approval| read(&[approval(8, 0), approval(8, 1), third]);
        assert_eq!(with(approval(8, 3)), Ok(8));
        let forged = Err(NotUpgraded::BadSignature(ReplicaId(3)));
        assert_eq!(with(Approval { rules: 8, ..approval(9, 3) }), forged, "of another version");
        assert_eq!(with(Approval { member: ReplicaId(3), ..approval(8, 2) }), forged, "of another member");
        assert_eq!(with(Approval::new(&Digest([2; 32]), 8, ReplicaId(3), &keys()[3])), forged, "of another network");
        assert_eq!(Upgrade::new(&[approval(8, 0), approval(9, 1)]), None);
    }

    #[test]
    fn the_protocol_version_cannot_be_lowered() {
        let all = |version| (0..4).map(|member| approval(version, member)).collect::<Vec<_>>();
        for asked in [0, 6, 7] {
            assert_eq!(read(&all(asked)), Err(NotUpgraded::Past { asked, in_force: 7 }));
        }
        assert_eq!(read(&all(200)), Ok(200), "whoever does not know them stops");
    }

    #[test]
    fn other_requests_are_skipped_and_a_truncated_upgrade_is_refused() {
        let bytes = Upgrade::new(&[approval(8, 0), approval(8, 1), approval(8, 2)]).unwrap().to_bytes();
        assert_eq!(rules().read(&bytes[1..]), None);
        assert_eq!(rules().read(&[]), None);
        for length in MARK.len()..bytes.len() {
            assert_eq!(rules().read(&bytes[..length]), Some(Err(NotUpgraded::Malformed)));
        }
        assert_eq!(rules().read(&[&bytes[..], &[0]].concat()), Some(Err(NotUpgraded::Malformed)));
    }

    #[test]
    fn an_approval_round_trips_as_one_line_of_text() {
        let line = approval(8, 2).to_string();
        assert_eq!(Approval::parse(&format!(" {line}\n")), Some(approval(8, 2)));
        assert!(line.len() < 120, "{line}");
        assert_eq!(Approval::parse(&line[1..]), None);
        assert_eq!(Approval::parse(&line[..line.len() - 2]), None);
    }
}
