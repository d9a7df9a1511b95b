//! The cluster's current members, addresses, link keys, zones and DNSKEYs, verified against the original `cluster.toml`.
//!
//! The cluster file is the trust anchor and never changes. Everything that operators can change is in one row of the
//! replicated state, the [`Configuration`]. A Merkle proof links that row to a state root, which is signed with the key
//! in the cluster file or with one that this key has endorsed. Such a proof is valid whoever delivers it, and its revision orders it among the others.
//!
//! # How a client follows changes
//!
//! 1. A replica states its revision in the [`REVISION_HEADER`] of every response. While the client has that revision, it
//!    sends no extra request. Replicas of earlier releases send no such header.
//! 2. If the revision is newer, the client fetches the proof from that replica before it uses the response. A
//!    Byzantine replica that claims a newer revision delays only its own responses. The response is used even if the
//!    proof does not arrive, or was requested from that replica a moment ago, except by a read that needs a quorum.
//! 3. If a replica presents another TLS key than the pinned one, the client fetches the proof from it over plain HTTP.
//! 4. Requests in progress continue at the new addresses. A response that was authenticated by a key that has just been
//!    replaced is discarded if it is still in flight.
//!
//! A result therefore does not imply that the client is up to date. Until it is, an attacker with a retired link key
//! can impersonate that member at its old address, and can complete a vote before any correct replica answers.
//!
//! The client accepts only a higher revision, under a state root at least as high as the one that it had saved when it
//! started. It has no limit on the root's age, because an idle cluster signs no new roots. It saves the proof next to
//! the saved height, and verifies it again when it loads it.
//!
//! # Epochs
//!
//! A new [epoch](torrens_registry::governance::epochs) can have other members at the same seats, so each attempt at a
//! request belongs to one epoch. When the client learns of a later one, it discards the replies that it has counted and
//! repeats the request with the new members, within the original timeout.
//!
//! Former members may be able to use a state root key that has been replaced. The client therefore accepts a
//! configuration only if it [may follow](ProvenConfiguration::may_follow) the one that it has, and a fresh state root
//! only under the newest key that it knows.

pub(crate) mod current;
mod refresh;
#[cfg(test)]
mod tests;

use std::fs;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::Cluster;
use crate::connecting::cluster::{Replica, Zone};
use crate::connecting::head::{ChainedHead, chain};
use crate::connecting::post_quantum::is_attested;
use crate::files::{ConfigError, file};
use crate::limits::MAX_CONFIGURATION_PROOF;
use crate::report::proposals::ConfigurationProof;
use crate::report::receipt::Part;
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::HeadKey;
use torrens_core::crypto::bls::sealing::SealingKey;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::Table;
use torrens_link::internal::client_state;
use torrens_registry::governance::epochs::{KEY_REPLACEMENTS_ROW, KeyReplacements};
use torrens_registry::governance::{Configuration, Member, Membership};
use torrens_registry::protocol::head::Head;
use torrens_registry::signing::keyring::{ZoneAlgorithm, ZoneAnchor};
use torrens_state::rosters::{ROSTERS_ROW, Roster, Rosters};

/// The response header in which a replica states the revision of its configuration.
pub const REVISION_HEADER: &str = "torrens-configuration";

/// The revision that the cluster file describes.
pub const FOUNDING_REVISION: u64 = 1;

#[doc(hidden)]
pub const PROOF_PATH: &str = "/v1/configuration/proof";

/// Unstable: for an [`AttestedProof`]. Earlier releases ignore the query.
#[doc(hidden)]
pub const ATTESTED_PROOF_PATH: &str = "/v1/configuration/proof?attested";

/// Unstable: a [`DatedProof`] with the cluster's rosters, whose state root is attested if there are any.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[doc(hidden)]
pub struct AttestedProof {
    #[serde(flatten)]
    pub dated: DatedProof,
    /// Under the same state root. Absent while any member has a curve approval key, because there are none then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rosters: Option<Part>,
}

impl AttestedProof {
    pub fn key() -> (Table, Vec<u8>) {
        (Table::Meta, ROSTERS_ROW.to_vec())
    }

    /// Whether a proof of this configuration must show the rosters, or that there are none. Otherwise a faulty replica
    /// could hide a migration.
    pub fn needs_rosters(configuration: &Configuration) -> bool {
        configuration.members.iter().all(|member| member.approval_key.is_post_quantum())
    }

    /// The form that released clients can verify.
    pub fn without_attestations(mut self) -> Option<Self> {
        self.dated.configuration.head = ChainedHead::from_bytes(&self.dated.configuration.head)?.to_bytes();
        Some(Self { rosters: None, ..self })
    }

    fn rosters_under(&self, head: &Head) -> Option<Rosters> {
        let Some(part) = &self.rosters else { return Some(Rosters::default()) };
        part.is_under(&head.root, &Self::key()).then_some(())?;
        part.rows.first().map_or(Some(Rosters::default()), |row| Rosters::from_row(&row.0))
    }
}

/// The body at [`PROOF_PATH`]: a [`ConfigurationProof`], and when state root keys were replaced.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[doc(hidden)]
pub struct DatedProof {
    #[serde(flatten)]
    pub configuration: ConfigurationProof,
    /// Under the same state root. Absent unless a key was replaced under protocol version 16 or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_replacements: Option<Part>,
}

impl DatedProof {
    pub fn key() -> (Table, Vec<u8>) {
        (Table::Meta, KEY_REPLACEMENTS_ROW.to_vec())
    }

    fn replacements_under(&self, head: &Head) -> Option<KeyReplacements> {
        let Some(part) = &self.key_replacements else { return Some(KeyReplacements::new()) };
        let row = part.rows.first().filter(|_| part.is_under(&head.root, &Self::key()))?;
        codec::decode(&row.0, MAX_CONFIGURATION_PROOF).ok()
    }
}

/// A configuration whose proof has been verified.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProvenConfiguration {
    configuration: Configuration,
    head: Head,
    key_replacements: KeyReplacements,
    /// The number of links up to the cluster file's key. Their endorsements were not verified.
    skipped_links: usize,
    proof: Vec<u8>,
}

/// Why a client did not accept a configuration.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Rejected {
    #[error("{0}")]
    Unavailable(String),
    #[error("the reply is not a configuration proof")]
    Malformed,
    #[error("the configuration is not signed by this cluster, or needs a newer release")]
    Unproven,
    #[error("the cluster has no replicated configuration, which needs protocol version 15")]
    Absent,
    #[error("the configuration is from height {height}, but height {seen} was seen before")]
    Stale { height: u64, seen: u64 },
    #[error(
        "the configuration contradicts that of epoch {epoch}, which was seen before: former members may have forged it"
    )]
    Conflicting { epoch: u64 },
}

impl ProvenConfiguration {
    /// Verifies the body of `GET /v1/configuration/proof` with the state root key of the cluster file.
    ///
    /// This checks only curve signatures. A [`Client`](crate::Client) also checks those of a post-quantum cluster.
    pub fn verify(proof: &[u8], key: &HeadKey, network: Digest) -> Result<Self, Rejected> {
        Self::with_curves(serde_json::from_slice(proof).map_err(|_| Rejected::Malformed)?, key, network)
    }

    /// Unstable: verifies the body at [`ATTESTED_PROOF_PATH`] with everything that `cluster` offers.
    #[doc(hidden)]
    pub fn verify_for(proof: &[u8], cluster: &Cluster) -> Result<Self, Rejected> {
        Self::verify_with(proof, &cluster.heads, cluster.network, cluster.roster().as_ref())
    }

    /// Unstable: like [`Self::verify_for`]. `trusted` is a roster of the cluster, if one is known.
    #[doc(hidden)]
    pub fn verify_with(
        proof: &[u8],
        key: &HeadKey,
        network: Digest,
        trusted: Option<&Roster>,
    ) -> Result<Self, Rejected> {
        let parsed: AttestedProof = serde_json::from_slice(proof).map_err(|_| Rejected::Malformed)?;
        let root = parsed.dated.configuration.head.clone();
        // This comes first, because decoding the rows of a forged state can be slow.
        if trusted.is_some_and(|roster| !is_attested(&root, roster)) {
            return Err(Rejected::Unproven);
        }
        let has_rosters = parsed.rosters.is_some();
        let proven = Self::with_curves(parsed, key, network)?;
        let first = proven.configuration.rosters.all.first().filter(|_| trusted.is_none());
        let is_complete = has_rosters || !AttestedProof::needs_rosters(&proven.configuration);
        let is_valid = is_complete && first.is_none_or(|roster| is_attested(&root, roster));
        if is_valid { Ok(proven) } else { Err(Rejected::Unproven) }
    }

    #[allow(clippy::disallowed_methods, reason = "`verify_with` adds the attestations")]
    fn with_curves(parsed: AttestedProof, key: &HeadKey, network: Digest) -> Result<Self, Rejected> {
        let (head, configuration) = parsed.dated.configuration.verify(key, network).ok_or(Rejected::Unproven)?;
        let key_replacements = parsed.dated.replacements_under(&head).ok_or(Rejected::Unproven)?;
        // Encoding it again drops any padding that the sender added.
        let proof = serde_json::to_vec(&parsed).expect("strings and lists always encode");
        let mut configuration = configuration.ok_or(Rejected::Absent)?;
        configuration.rosters = parsed.rosters_under(&head).ok_or(Rejected::Unproven)?;
        let skipped_links = configuration.head_keys.0.len() - chain::after(&configuration.head_keys, key).0.len();
        Ok(Self { configuration, head, key_replacements, skipped_links, proof })
    }

    pub fn revision(&self) -> u64 {
        self.configuration.revision
    }

    pub fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// Whether this can be a later configuration than `known`. Former members cannot sign such a one with a key that
    /// `known` has replaced.
    pub fn may_follow(&self, known: &Configuration) -> bool {
        self.revision() > known.revision
            && self.head.epoch >= known.epoch
            && !self.configuration.undoes(known)
            && self.configuration.head_keys.0.starts_with(&known.head_keys.0)
            && self.configuration.rosters.all.starts_with(&known.rosters.all)
            // Otherwise an unendorsed link could reinstate the cluster file's key.
            && self.skipped_links <= known.head_keys.0.len()
    }

    /// Whether this proves the same configuration under its newest key, with the replacements that `known` omits.
    fn completes(&self, known: &Self) -> bool {
        self.key_replacements.len() > known.key_replacements.len()
            && self.head.epoch >= known.configuration.epoch
            && self.configuration == known.configuration
    }

    fn lacks_key_replacements(&self) -> bool {
        self.key_replacements.is_empty() && !self.configuration.head_keys.0.is_empty()
    }

    /// The signed state root that it was proven under.
    pub fn head(&self) -> &Head {
        &self.head
    }

    pub(crate) fn key_replacements(&self) -> &KeyReplacements {
        &self.key_replacements
    }

    /// The input for [`Self::verify`].
    pub fn as_bytes(&self) -> &[u8] {
        &self.proof
    }

    /// The cluster that `anchor` describes, with its current members, zones and sealing key. The state root key stays
    /// the anchor's, because chains start there. Only the anchor has the cluster's fingerprint.
    ///
    /// An address that was never changed is the anchor's. A zone's key is the anchor's while that is published, and
    /// otherwise its first key-signing key, preferably of Ed25519. A zone is omitted until it has such a key.
    pub fn apply_to(&self, anchor: &Cluster) -> Cluster {
        let mut cluster = anchor.clone();
        let Membership { epoch, committee, members, sealing_key, rosters, .. } = &self.configuration.membership;
        let committee = committee.as_ref().unwrap_or(&anchor.committee);
        if committee.len() == members.len() {
            let identity = |seat: ReplicaId| rosters.all.last()?.members.get(seat.index()).copied();
            let replicas =
                committee.ids().zip(members).map(|(seat, it)| replica(anchor, *epoch, seat, it, identity(seat)));
            (cluster.committee, cluster.replicas) = (committee.clone(), replicas.collect());
        }
        if *epoch > 0 {
            cluster.signers = ReplicaSet::EMPTY;
        }
        let sealing = sealing_key.as_deref().and_then(|key| SealingKey::from_bytes(key.try_into().ok()?));
        cluster.sealing = sealing.unwrap_or(cluster.sealing);
        let zones = self.configuration.zones.iter().filter_map(|(name, zone)| {
            let keys: Vec<ZoneAnchor> = zone.dnskeys.iter().filter_map(|rdata| ZoneAnchor::new(name, rdata)).collect();
            let original = anchor.zones.iter().find(|zone| zone.anchor().is_some_and(|key| keys.contains(&key)));
            let first = || keys.iter().min_by_key(|key| key.algorithm != ZoneAlgorithm::Ed25519).map(Zone::with_anchor);
            original.cloned().or_else(first)
        });
        cluster.zones = zones.collect();
        // The anchor's zones keep their order, ahead of the added ones.
        let position = |zone: &Zone| anchor.zones.iter().position(|original| original.name == zone.name);
        cluster.zones.sort_by_cached_key(|zone| position(zone).unwrap_or(usize::MAX));
        cluster
    }

    /// Unstable: the post-quantum cluster file of the current members, if the cluster has one. Every genuine `anchor` gives
    /// the same.
    #[doc(hidden)]
    pub fn post_quantum_file(&self, anchor: &Cluster) -> Option<Cluster> {
        anchor.with_last_roster(&self.configuration.rosters)
    }

    /// Unstable: whether the members in `file` have been replaced by those in `other`, or were never the cluster's.
    #[doc(hidden)]
    pub fn is_earlier(&self, file: &Cluster, other: &Cluster) -> bool {
        let position = |file: &Cluster| {
            let own = file.roster()?;
            self.configuration
                .rosters
                .all
                .iter()
                .rposition(|it| it.members == own.members && it.committee == own.committee)
        };
        position(file) < position(other)
    }

    /// Unstable: splits [`Self::anchors`] into those at or below a zone of `anchor`, and the others. Operators can add any
    /// zone, even the root, so the cluster's fingerprint vouches only for the first.
    #[doc(hidden)]
    pub fn anchors_within(&self, anchor: &Cluster) -> (Vec<ZoneAnchor>, Vec<ZoneAnchor>) {
        let is_within = |key: &ZoneAnchor| anchor.zones.iter().any(|original| key.zone.is_within(&original.name));
        self.anchors().into_iter().partition(is_within)
    }

    /// Reads and verifies a saved proof. A file that is missing or unusable counts as none.
    #[doc(hidden)]
    pub fn load(path: &Path, key: &HeadKey, network: Digest) -> Option<Self> {
        Self::load_with(path, key, network, None)
    }

    /// Unstable: like [`Self::load`], with the checks of [`Self::verify_for`].
    #[doc(hidden)]
    pub fn load_for(path: &Path, cluster: &Cluster) -> Option<Self> {
        Self::load_with(path, &cluster.heads, cluster.network, cluster.roster().as_ref())
    }

    /// Unstable: like [`Self::load`], with the checks of [`Self::verify_with`].
    #[doc(hidden)]
    pub fn load_with(path: &Path, key: &HeadKey, network: Digest, trusted: Option<&Roster>) -> Option<Self> {
        let verified = Self::read(path).map(|proof| proof.map(|it| Self::verify_with(&it, key, network, trusted)));
        let error = match verified {
            // It may be from before that roster.
            Ok(Some(Err(Rejected::Unproven))) if trusted.is_some() => return None,
            Ok(Some(Err(error))) => ConfigError::new(path, None, error.to_string()),
            Ok(verified) => return verified?.ok(),
            Err(error) => error,
        };
        tracing::warn!("{error}; ignoring the saved configuration");
        None
    }

    fn read(path: &Path) -> Result<Option<Zeroizing<Vec<u8>>>, ConfigError> {
        let is_missing = |error: io::Error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory);
        if fs::metadata(path).is_err_and(is_missing) {
            return Ok(None);
        }
        file::read_bytes(path, MAX_CONFIGURATION_PROOF as u64, |_| Ok(())).map(Some)
    }

    /// Replaces the file atomically, unless another process has saved this revision or a later one.
    pub(crate) fn save_if_newer(&self, path: &Path, anchor: &Cluster) -> Result<(), ConfigError> {
        let unwritable = |error| ConfigError::new(path, None, format!("cannot be written: {error}"));
        let _lock = client_state::lock(path).map_err(unwritable)?;
        match Self::read(path).ok().flatten().and_then(|proof| Self::verify_for(&proof, anchor).ok()) {
            Some(saved) if !self.may_follow(&saved.configuration) && !self.completes(&saved) => Ok(()),
            saved => {
                saved.map_or(Ok(()), |saved| saved.keep_if_first(path)).map_err(unwritable)?;
                client_state::save(path, &self.proof).map_err(unwritable)
            }
        }
    }

    /// Keeps the earliest proof with each state root key. It dates a replacement that later proofs have no record of.
    fn keep_if_first(&self, path: &Path) -> io::Result<()> {
        let first = self.configuration.head_keys.0.last().map(|link| first_proof_file(path, link.epoch));
        first.filter(|first| !first.exists()).map_or(Ok(()), |first| client_state::save(&first, &self.proof))
    }
}

fn first_proof_file(newest: &Path, epoch: u64) -> PathBuf {
    newest.with_extension(format!("epoch-{epoch}"))
}

/// A member as a client reaches it. Newcomers always have addresses, and founders have those of the cluster file.
pub(super) fn replica(
    anchor: &Cluster,
    epoch: u64,
    seat: ReplicaId,
    member: &Member,
    member_key: Option<PublicKey>,
) -> Replica {
    // An exported file and a post-quantum one list the seats of their own epoch.
    let listed = anchor.replicas.iter().find(|it| it.link == member.link_key || Some(it.identity) == member_key);
    let listed = listed.or_else(|| anchor.replicas.get(member.founding_seat()?.index()));
    let block_key = listed.filter(|_| epoch == 0).map_or(member.block_key, |listed| listed.identity);
    let nowhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    Replica {
        id: seat,
        api: member.http.clone().or_else(|| Some(listed?.api.clone())).unwrap_or_else(|| nowhere.to_string()),
        dns: member.service.or_else(|| Some(listed?.dns)).unwrap_or(nowhere),
        identity: member_key.unwrap_or(block_key),
        link: member.link_key,
    }
}
