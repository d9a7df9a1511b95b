//! Replies about proposals and the cluster's configuration.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use super::receipt::{Bytes, Part};
use super::{as_base64, as_optional_text, as_text, lines};
use crate::connecting::head::ChainedHead;
use crate::limits::MAX_PROPOSAL;
use torrens_core::codec;
use torrens_core::committee::ReplicaSet;
use torrens_core::crypto::bls::HeadKey;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::Table;
use torrens_core::time::Timestamp;
use torrens_registry::directory::Directory;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::governance::{
    CONFIGURATION_ROW, Configuration, Member, Membership, Preview, Proposal, Record, Status, ZoneConfiguration,
};
use torrens_registry::internal::member_names::NamesReport;
use torrens_registry::protocol::head::Head;
use torrens_zone::name::Name;

/// The status of a proposal.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProposalReport {
    #[serde(with = "as_text")]
    pub id: Digest,
    pub kind: String,
    pub summary: String,
    pub author: u8,
    pub status: Status,
    pub made: Timestamp,
    /// When it entered its status.
    pub since: Timestamp,
    /// When an open proposal expires or a waiting one applies.
    pub due: Option<Timestamp>,
    /// The notice period in seconds.
    pub notice: u32,
    pub approvals: Vec<u8>,
    pub withdrawals: Vec<u8>,
    /// Its number in the history, if it was applied.
    pub number: Option<u64>,
}

/// A proposal with its content.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProposalDetail {
    #[serde(flatten)]
    pub report: ProposalReport,
    /// The encoded [`Proposal`].
    #[serde(with = "as_base64")]
    pub content: Vec<u8>,
    pub details: Vec<String>,
    /// Present while the proposal is pending.
    pub preview: Option<Preview>,
    /// Why it failed. A replica forgets this when it restarts.
    pub failure: Option<String>,
    /// The author's own words, which nobody has checked. The history omits them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author_reason: Option<String>,
}

/// Applied proposals, newest first.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryPage {
    pub proposals: Vec<ProposalDetail>,
    /// The value of `before` for the next page, if there is one.
    pub next: Option<u64>,
}

impl ProposalReport {
    pub fn new(id: Digest, record: &Record) -> Self {
        let ids = |set: ReplicaSet| set.iter().map(|member| member.0).collect();
        Self {
            id,
            kind: record.proposal.change.kind().into(),
            summary: record.proposal.change.describe().summary(),
            author: record.proposal.author.0,
            status: record.status,
            made: record.made,
            since: record.since,
            due: record.status.is_pending().then_some(record.due),
            notice: record.notice,
            approvals: ids(record.approvals),
            withdrawals: ids(record.withdrawals),
            number: record.number,
        }
    }
}

impl ProposalDetail {
    pub fn new(id: Digest, record: &Record, preview: Option<Preview>) -> Self {
        Self {
            report: ProposalReport::new(id, record),
            content: codec::encode(&record.proposal),
            details: record.proposal.change.describe().details(),
            preview,
            failure: record.failure.clone(),
            author_reason: None,
        }
    }

    /// The proposal, if this release can decode it and its digest is the id.
    pub fn proposal(&self, network: &Digest) -> Option<Proposal> {
        let proposal: Proposal = codec::decode(&self.content, MAX_PROPOSAL).ok()?;
        (proposal.id(network) == self.report.id).then_some(proposal)
    }
}

/// The settings that proposals change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConfigurationReport {
    /// 0 if the protocol version has no proposals.
    pub revision: u64,
    pub epoch: u64,
    /// By seat.
    pub members: Vec<MemberReport>,
    pub zones: Vec<ZoneReport>,
    pub crl_urls: Vec<String>,
    #[serde(with = "as_text")]
    pub registry: PublicKey,
    /// Unstable: from protocol version 18. [`Self::new`] omits it.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_names: Option<NamesReport>,
    /// Unstable: the hosts of current, new and former members that prevent a registration. [`Self::new`] omits them.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reserved_hosts: Vec<Name>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberReport {
    /// Its seat in this epoch.
    pub id: u8,
    /// The `id` in its `replica.toml`, which never changes.
    pub peer_id: u8,
    /// Its first epoch.
    pub joined: u64,
    pub name: Option<String>,
    pub dns: Option<SocketAddr>,
    pub http: Option<String>,
    pub peers: Option<String>,
    #[serde(with = "as_text")]
    pub block_key: PublicKey,
    #[serde(with = "as_text")]
    pub link_key: PublicKey,
    #[serde(with = "as_text")]
    pub approval_key: PublicKey,
    /// The key that stays valid until `approval_key` has signed something. [`Self::all`] omits this and later fields.
    #[serde(with = "as_optional_text", default, skip_serializing_if = "Option::is_none")]
    pub previous_approval_key: Option<PublicKey>,
    /// When `approval_key` last signed, from protocol version 17.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval_key_signed: Option<Timestamp>,
    /// The names for which it uses the consent to an earlier ACME account, each with that account's thumbprint.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub carried_consents: BTreeMap<Name, String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ZoneReport {
    pub zone: Name,
    pub source: ZoneSource,
    /// DNSKEY RDATA in base64.
    pub dnskeys: Vec<String>,
    pub reserved_names: Vec<String>,
    /// The records at the apex, and the operators' records below it.
    pub records: Vec<String>,
}

impl MemberReport {
    /// By seat.
    pub fn all(configuration: &Configuration) -> Vec<Self> {
        let report = |(id, member): (u8, &Member)| {
            let Member { peer_id, joined, name, service: dns, http, peers, block_key, link_key, approval_key, .. } =
                member.clone();
            Self {
                id,
                peer_id: peer_id.0,
                joined,
                name,
                dns,
                http,
                peers,
                block_key,
                link_key,
                approval_key,
                previous_approval_key: None,
                approval_key_signed: None,
                carried_consents: BTreeMap::new(),
            }
        };
        (0..).zip(&configuration.members).map(report).collect()
    }
}

impl ConfigurationReport {
    pub fn new(configuration: &Configuration, directory: &Directory) -> Self {
        let zone = |(apex, zone): (&Name, &ZoneConfiguration)| ZoneReport {
            zone: apex.clone(),
            source: zone.source,
            dnskeys: zone.dnskeys.iter().map(|rdata| BASE64.encode(rdata)).collect(),
            reserved_names: directory.operator_names(apex).reserved.iter().cloned().collect(),
            records: directory
                .operator_records(apex)
                .iter()
                .flat_map(|((name, _), rrset)| lines(name, rrset))
                .collect(),
        };
        Self {
            revision: configuration.revision,
            epoch: configuration.epoch,
            members: MemberReport::all(configuration),
            zones: configuration.zones.iter().map(zone).collect(),
            crl_urls: configuration.crl_urls.clone(),
            registry: configuration.registry,
            member_names: None,
            reserved_hosts: Vec::new(),
        }
    }
}

/// The configuration row, or the row of the CAs, with its Merkle proof under a signed state root.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConfigurationProof {
    /// An encoded [`ChainedHead`].
    #[serde(with = "as_base64")]
    pub head: Vec<u8>,
    pub part: Part,
}

impl ConfigurationProof {
    pub fn key() -> (Table, Vec<u8>) {
        (Table::Meta, CONFIGURATION_ROW.to_vec())
    }

    pub fn new(head: &ChainedHead, part: Part) -> Self {
        Self { head: head.to_bytes(), part }
    }

    /// Returns the signed state root and the configuration under it, or `None` if the proof is invalid. There is no
    /// configuration before protocol version 15. `key` is that of the cluster file, and the configuration has the chain
    /// that leads from there to the signer. The caller must check that the state root is recent enough.
    #[allow(clippy::disallowed_methods, reason = "it is banned too")]
    pub fn verify(&self, key: &HeadKey, network: Digest) -> Option<(Head, Option<Configuration>)> {
        let (mut head, row) = self.open(&Self::key())?;
        if let Some(row) = row {
            head.chain = Membership::head_keys_from_row(row)?;
        }
        // Decoding the row validates its failure structure, which an attacker could make slow.
        head.verify(key, network).then_some(())?;
        let configuration = match row {
            Some(row) => Some(Configuration::from_row(row)?),
            None => None,
        };
        if let Some(configuration) = &configuration {
            // The last state root of an epoch already has the configuration of the next.
            configuration.epoch.checked_sub(head.signed.head.epoch).filter(|ahead| *ahead <= 1)?;
        }
        Some((head.signed.head, configuration))
    }

    /// The state root, whose signature is not verified yet, and the row under it.
    pub(crate) fn open(&self, key: &(Table, Vec<u8>)) -> Option<(ChainedHead, Option<&[u8]>)> {
        let head = ChainedHead::from_bytes(&self.head).filter(|it| self.part.is_under(&it.signed.head.root, key))?;
        Some((head, self.part.rows.first().map(|Bytes(row)| &row[..])))
    }
}
