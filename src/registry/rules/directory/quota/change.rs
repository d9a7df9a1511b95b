//! Requests that change a quota.
//!
//! - A quorum of operators changes a zone's quota, by the same draft and approvals as the rest of its policy
//!   ([`crate::directory::terms::change`]). Lowering it requires the zone's notice period.
//! - The zone's registry key sets a title's quota. The zone's quota still applies where it is higher, so the registry can
//!   withdraw a grant but cannot single a title out for less than its neighbours get.
//!
//! Each request carries the number of earlier changes to that quota, so it cannot be replayed.

use std::collections::BTreeMap;
use std::fmt;

use data_encoding::BASE64URL_NOPAD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Quota, TitleQuota, ZoneQuota};
use crate::directory::refusal::Refusal;
use crate::directory::rules::{Approvals, NotUpgraded, Rules, WITH_POST_QUANTUM_KEYS};
use crate::directory::state::Directory;
use crate::limits::MAX_UPGRADE;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, Domain};
use torrens_core::crypto::ed25519::{SecretKey, Signature};
use torrens_core::crypto::p256::HardwareKey;
use torrens_core::internal::PostQuantumHalf;
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// The prefix of an encoded [`SignedChange`]. An owner's operation starts with the cluster's fingerprint instead.
const MARK: &[u8; 32] = b"torrens: change a title's quota ";
const DRAFT: &str = "torrens-quota:";
const APPROVAL: &str = "torrens-quota-approval:";

static ZONE_DOMAIN: Domain = Domain::new("torrens v1 approval of a zone quota");
static TITLE_DOMAIN: Domain = Domain::new("torrens v1 title quota");

/// A draft of a zone's new quota.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ZoneChange {
    pub zone: Name,
    /// The number of earlier changes.
    pub number: u64,
    /// The consensus time from which it applies.
    pub from: Timestamp,
    pub quota: Quota,
}

/// One operator's signature on a draft.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ZoneApproval {
    change: ZoneChange,
    member: ReplicaId,
    signature: Signature,
}

/// A title's new quota.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TitleChange {
    pub title: Name,
    /// The title's registration time, which distinguishes it from later registrations of the name.
    pub since: Timestamp,
    /// The number of earlier changes.
    pub number: u64,
    pub valid_until: Timestamp,
    pub quota: Quota,
}

/// A change with its signatures, which are not verified yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SignedChange {
    Zone(ZoneChange, BTreeMap<ReplicaId, Signature>),
    Title(TitleChange, Signature),
}

/// A change whose signatures are valid, or that a quorum has approved by proposal.
#[derive(Clone, Debug)]
pub struct VerifiedChange(SignedChange);

impl ZoneChange {
    fn digest(&self, network: &Digest) -> Digest {
        ZONE_DOMAIN.hash(&[&network.0, &codec::encode(self)])
    }

    /// Signs the draft with the approval key of `member`.
    pub fn approve(self, network: &Digest, member: ReplicaId, identity: &SecretKey) -> ZoneApproval {
        ZoneApproval { signature: identity.sign(&self.digest(network).0), change: self, member }
    }

    /// The inverse of [`fmt::Display`].
    pub fn parse(text: &str) -> Option<Self> {
        from_text(text, DRAFT)
    }

    /// A description for the operators who review the draft.
    pub fn describe(&self) -> String {
        format!("{} from {} on: {} per title", self.zone, self.from, self.quota)
    }
}

impl ZoneApproval {
    /// The inverse of [`fmt::Display`].
    pub fn parse(text: &str) -> Option<Self> {
        from_text(text, APPROVAL)
    }

    pub fn change(&self) -> &ZoneChange {
        &self.change
    }
}

fn from_text<T: Serialize + DeserializeOwned>(text: &str, prefix: &str) -> Option<T> {
    codec::decode(&BASE64URL_NOPAD.decode(text.trim().strip_prefix(prefix)?.as_bytes()).ok()?, MAX_UPGRADE).ok()
}

impl fmt::Display for ZoneChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{DRAFT}{}", BASE64URL_NOPAD.encode(&codec::encode(self)))
    }
}

impl fmt::Display for ZoneApproval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{APPROVAL}{}", BASE64URL_NOPAD.encode(&codec::encode(self)))
    }
}

impl TitleChange {
    fn digest(&self, network: &Digest) -> Digest {
        TITLE_DOMAIN.hash(&[&network.0, &codec::encode(self)])
    }

    pub fn sign(self, network: &Digest, registry: &SecretKey) -> SignedChange {
        let signature = registry.sign(&self.digest(network).0);
        SignedChange::Title(self, signature)
    }

    /// Unstable: the encoded request, for either kind of key. A post-quantum key's further data follows the change.
    #[doc(hidden)]
    pub fn to_request(self, network: &Digest, sign: impl Fn(&[u8; 32]) -> (Signature, Option<HardwareKey>)) -> Vec<u8> {
        let (signature, half) = sign(&self.digest(network).0);
        let mut request = SignedChange::Title(self, signature).to_bytes();
        request.extend(half.iter().flat_map(codec::encode));
        request
    }
}

impl SignedChange {
    /// Combines approvals. Returns `None` if there are none, or if they are for different drafts.
    pub fn approved(approvals: &[ZoneApproval]) -> Option<Self> {
        let change = approvals.first()?.change.clone();
        let signatures = approvals.iter().map(|approval| (approval.member, approval.signature)).collect();
        approvals.iter().all(|approval| approval.change == change).then_some(Self::Zone(change, signatures))
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        [&MARK[..], &codec::encode(self)].concat()
    }

    pub(crate) fn approvals_in(bytes: &[u8], network: &Digest) -> Option<Approvals> {
        match codec::decode::<Self>(bytes.strip_prefix(MARK)?, MAX_UPGRADE).ok()? {
            Self::Zone(change, approvals) => Some((change.digest(network), approvals)),
            Self::Title(..) => None,
        }
    }

    /// Whether `bytes` start like a quota change.
    pub fn is_meant(bytes: &[u8]) -> bool {
        bytes.starts_with(MARK)
    }
}

impl VerifiedChange {
    pub(crate) fn by_proposal(change: ZoneChange) -> Self {
        Self(SignedChange::Zone(change, BTreeMap::new()))
    }

    /// Decodes a change and verifies its signatures. Of `directory`, only the zones and their registry keys are used.
    pub fn read<E>(bytes: &[u8], rules: &Rules, directory: &Directory) -> Result<Self, E>
    where
        E: From<Refusal> + From<NotUpgraded>,
    {
        let encoded = bytes.strip_prefix(MARK).ok_or(Refusal::Malformed)?;
        let (signed, half) = decode(encoded, rules.in_force()).ok_or(Refusal::Malformed)?;
        let (SignedChange::Zone(ZoneChange { quota, .. }, _) | SignedChange::Title(TitleChange { quota, .. }, _)) =
            &signed;
        quota.check().map_err(|_| Refusal::Malformed)?;
        match &signed {
            SignedChange::Zone(change, approvals) => {
                rules.check_quorum(&change.digest(&rules.network()), approvals)?;
            }
            SignedChange::Title(change, signature) => {
                let zone = directory.zone_of_title(&change.title).ok_or_else(|| outside(directory, &change.title))?;
                let message = change.digest(&rules.network()).0;
                let is_valid = match half {
                    Some(half) => half.identity() == zone.registry && half.verify(&message, signature),
                    None => zone.registry.verify(&message, signature),
                };
                if !is_valid {
                    return Err(Refusal::BadSignature { signer: zone.registry }.into());
                }
            }
        }
        Ok(Self(signed))
    }

    /// The consensus time at which the request expires, if it does.
    pub fn valid_until(&self) -> Option<Timestamp> {
        match &self.0 {
            SignedChange::Zone(..) => None,
            SignedChange::Title(change, _) => Some(change.valid_until),
        }
    }

    /// The zone or title whose quota changes.
    pub fn name(&self) -> &Name {
        match &self.0 {
            SignedChange::Zone(change, _) => &change.zone,
            SignedChange::Title(change, _) => &change.title,
        }
    }
}

/// The change, and the further data of a post-quantum registry key.
fn decode(encoded: &[u8], rules: u16) -> Option<(SignedChange, Option<HardwareKey>)> {
    if let Ok(signed) = codec::decode(encoded, MAX_UPGRADE) {
        return Some((signed, None));
    }
    let (signed, half) = codec::decode(encoded, MAX_UPGRADE).ok()?;
    let is_allowed = rules >= WITH_POST_QUANTUM_KEYS && matches!(signed, SignedChange::Title(..));
    (is_allowed && PostQuantumHalf::of(&half).is_some()).then_some((signed, Some(half)))
}

fn outside(directory: &Directory, name: &Name) -> Refusal {
    Refusal::OutsideZones { name: name.clone(), zones: directory.zones().keys().cloned().collect() }
}

impl Directory {
    /// The `number` of the next change to this zone's quota.
    pub fn zone_quota_changes(&self, zone: &Name) -> u64 {
        self.quotas.zones.get(zone).map_or(0, |quota| quota.changes)
    }

    /// The `number` of the next change to this title's quota.
    pub fn title_quota_changes(&self, title: &Name) -> u64 {
        self.quotas.titles.get(title).map_or(0, |quota| quota.changes)
    }

    /// The zone's scheduled quota and the time from which it applies, if that is after `now`.
    pub fn announced_quota(&self, zone: &Name, now: Timestamp) -> Option<(Timestamp, Quota)> {
        self.quotas.zones.get(zone)?.next.filter(|(from, _)| *from > now)
    }

    /// Checks that the change applies to this state at consensus time `now`.
    pub fn check_quota_change(&self, change: &VerifiedChange, now: Timestamp) -> Result<(), Refusal> {
        match &change.0 {
            SignedChange::Zone(ZoneChange { zone, number, from, quota }, _) => {
                if !self.zones().contains_key(zone) {
                    return Err(outside(self, zone));
                }
                if *number != self.zone_quota_changes(zone) {
                    return Err(Refusal::TermsHaveChanged { zone: zone.clone() });
                }
                let is_lower = quota.is_lower_than(self.zone_quota(zone, now));
                let earliest = Timestamp(now.0 + 1000 * u64::from(self.terms().of(zone, now).notice));
                if is_lower && *from < earliest {
                    return Err(Refusal::ShortNotice { zone: zone.clone(), earliest });
                }
            }
            SignedChange::Title(TitleChange { title, since, number, valid_until, .. }, _) => {
                if *valid_until < now {
                    return Err(Refusal::Expired { valid_until: *valid_until, now });
                }
                if self.title(title).is_none_or(|title| title.since != *since) {
                    return Err(Refusal::NoSuchTitle { name: title.clone() });
                }
                let expected = self.title_quota_changes(title);
                if *number != expected {
                    return Err(Refusal::WrongSequence { given: *number, expected });
                }
            }
        }
        Ok(())
    }

    /// Applies a change that passed [`Self::check_quota_change`]. It replaces any change that is still scheduled.
    pub fn change_quota(&mut self, change: &VerifiedChange, now: Timestamp) -> Row {
        match change.0 {
            SignedChange::Zone(ZoneChange { ref zone, number, from, quota }, _) => {
                let current = self.quotas.zones.get(zone).and_then(|before| before.at(now));
                self.quotas.put_zone(zone, ZoneQuota { current, next: Some((from, quota)), changes: number + 1 })
            }
            SignedChange::Title(TitleChange { ref title, since, number, quota, .. }, _) => {
                self.quotas.put_title(title, TitleQuota { quota, since, changes: number + 1 })
            }
        }
    }
}
