//! An owner under load: signs, submits, waits for the outcome and for the signed answer.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Bytes;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use tokio::task::JoinSet;

use super::answer::Resolver;
use super::link::Link;
use crate::cli::support::operation::local_time;
use crate::limits;
use torrens_client::Cluster;
use torrens_client::cluster::Zone;
use torrens_client::report::{OperationResult, OutcomeReport};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::OwnerKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::operation::{Action, Operation, RecordChange, SignedOperation};
use torrens_registry::protocol::rank::{rank, turn_of};
use torrens_server::http::Until;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// Seconds that the records may be cached.
const TTL: u32 = 300;

/// A title, with what its owner must know to change it.
pub struct Title {
    pub name: Name,
    key: OwnerKey,
    /// Sequence number and digest of the last operation; none before the registration.
    last: Option<(u64, Digest)>,
}

impl Title {
    pub fn new(name: Name, key: SecretKey) -> Self {
        Self::with_any_key(name, OwnerKey::Ed25519(key))
    }

    pub(super) fn with_any_key(name: Name, key: OwnerKey) -> Self {
        Self { name, key, last: None }
    }
}

/// How long one update took, from its submission.
pub struct Sample {
    /// When it was over.
    pub at: Instant,
    /// Until f + 1 replicas reported the same outcome.
    pub ordered: Duration,
    /// Until the new answer was there and its signature verified.
    pub answered: Duration,
}

/// One worker: a connection to each replica and a resolver.
pub struct Owner {
    cluster: Arc<Cluster>,
    zone: Zone,
    links: BTreeMap<ReplicaId, Link>,
    resolver: Resolver,
}

impl Owner {
    pub async fn new(cluster: Arc<Cluster>, zone: Zone) -> std::io::Result<Self> {
        let links = cluster.replicas.iter().map(|replica| (replica.id, Link::new(replica.api.clone())));
        Ok(Self { links: links.collect(), cluster, zone, resolver: Resolver::new().await? })
    }

    /// Validates answers with these DNSKEY RDATA instead of the key in the cluster file.
    pub(super) fn with_dnskeys(mut self, dnskeys: Vec<Vec<u8>>) -> Self {
        self.resolver.dnskeys = Some(dnskeys);
        self
    }

    /// Takes the title.
    pub async fn register(&mut self, title: &mut Title) -> Result<(), String> {
        self.act_once(title, Action::Register).await
    }

    /// Does this with the title, and waits until it is ordered.
    pub async fn act_once(&mut self, title: &mut Title, action: Action) -> Result<(), String> {
        self.act(title, action).await.map(|_| ())
    }

    /// Replaces the title's A record and waits until it is served.
    pub async fn update(&mut self, title: &mut Title, address: Ipv4Addr) -> Result<Sample, String> {
        let rrset = Rrset::new(Rtype::A, TTL, vec![address.octets().to_vec()]);
        let change = RecordChange::Put { name: title.name.clone(), rrset };
        let Ordered { started, ordered, digest, by } = self.act(title, Action::Set { changes: vec![change] }).await?;
        let deadline = started + deadline();
        let link = self.links.get_mut(&by).expect("it was just used");
        link.outcome(&digest, Until::Visible, deadline).await?;
        let server = self.cluster.replicas[by.index()].dns;
        while self.resolver.addresses(server, &self.zone, &title.name).await? != [address] {
            if Instant::now() > deadline {
                return Err(format!("{}: reported as visible, but {server} does not serve it", title.name));
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(Sample { at: Instant::now(), ordered, answered: started.elapsed() })
    }

    /// Asks for a certificate for the title's name, and waits until it is signed.
    pub async fn certify(&mut self, title: &mut Title) -> Result<Sample, String> {
        let action = Action::IssueCertificate { public_key: fresh_key()?, names: vec![title.name.clone()] };
        let Ordered { started, ordered, digest, by } = self.act(title, action).await?;
        let link = self.links.get_mut(&by).expect("it was just used");
        let report = link.outcome(&digest, Until::Visible, started + deadline()).await?;
        if !report.visible {
            return Err("timed out waiting for the certificate".into());
        }
        Ok(Sample { at: Instant::now(), ordered, answered: started.elapsed() })
    }

    /// Signs and submits the title's next operation, to f + 1 replicas by the operation's own ranking and to the next
    /// one for each that fails; waits until f + 1 report the same.
    async fn act(&mut self, title: &mut Title, action: Action) -> Result<Ordered, String> {
        let signed = self.sign(title, action);
        let sequence = signed.operation.sequence;
        let bytes = Bytes::from(signed.to_bytes());
        let digest = SignedOperation::digest_of_bytes(&bytes);
        let (committee, turn) = (&self.cluster.committee, turn_of(&title.name));
        let mut ranked: Vec<ReplicaId> = committee.ids().collect();
        ranked.sort_by_key(|&id| std::cmp::Reverse(rank(committee, &turn, id)));
        let started = Instant::now();
        let mut tasks = JoinSet::new();
        let mut reports: Vec<(ReplicaId, OutcomeReport)> = Vec::new();
        let mut why = String::new();
        loop {
            while tasks.len() + reports.len() < committee.kernel_threshold() {
                let Some(id) = ranked.pop() else { return Err(why) };
                let fresh = || Link::new(self.cluster.replicas[id.index()].api.clone());
                let link = self.links.remove(&id).unwrap_or_else(fresh);
                tasks.spawn(carry(id, link, bytes.clone(), digest, started + deadline()));
            }
            let Some(Ok((id, link, report))) = tasks.join_next().await else {
                return Err("a request task failed".into());
            };
            self.links.insert(id, link);
            match report {
                Ok(report) => reports.push((id, report)),
                Err(error) => why = error,
            }
            if reports.len() == committee.kernel_threshold() {
                break;
            }
        }
        let ordered = started.elapsed();
        let (by, first) = &reports[0];
        if reports.iter().any(|(_, report)| report.agreed() != first.agreed()) {
            return Err("replicas report different outcomes".into());
        }
        if let OperationResult::Refused { code, .. } = &first.result {
            return Err(format!("refused: {code}"));
        }
        title.last = Some((sequence, digest));
        Ok(Ordered { started, ordered, digest, by: *by })
    }

    fn sign(&self, title: &Title, action: Action) -> SignedOperation {
        let (sequence, previous) = title.last.map_or((0, Digest::ZERO), |(sequence, digest)| (sequence + 1, digest));
        let operation = Operation {
            network: self.cluster.network,
            zone: self.zone.name.clone(),
            title: title.name.clone(),
            sequence,
            previous,
            valid_until: Timestamp(local_time().0 + limits::OPERATION_VALIDITY_MS),
            action,
        };
        operation.sign_with(&[title.key.public()], |_, digest| Some(title.key.sign(digest))).expect("there is a signer")
    }
}

/// SubjectPublicKeyInfo of a P-256 key that nobody will use (RFC 5480 §2.1.1).
fn fresh_key() -> Result<Vec<u8>, String> {
    const BEFORE_POINT: [u8; 26] = [
        0x30, 0x59, 0x30, 0x13, 6, 7, 0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1, 6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7,
        3, 0x42, 0,
    ];
    let (rng, algorithm) = (SystemRandom::new(), &ECDSA_P256_SHA256_ASN1_SIGNING);
    let document = EcdsaKeyPair::generate_pkcs8(algorithm, &rng).map_err(|error| error.to_string())?;
    let key = EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &rng).map_err(|error| error.to_string())?;
    Ok([&BEFORE_POINT[..], key.public_key().as_ref()].concat())
}

struct Ordered {
    started: Instant,
    ordered: Duration,
    digest: Digest,
    /// A replica that reported it.
    by: ReplicaId,
}

fn deadline() -> Duration {
    Duration::from_millis(limits::CLIENT_TIMEOUT_MS)
}

async fn carry(
    id: ReplicaId,
    mut link: Link,
    bytes: Bytes,
    digest: Digest,
    deadline: Instant,
) -> (ReplicaId, Link, Result<OutcomeReport, String>) {
    let report = link.submit(bytes, &digest, deadline).await;
    (id, link, report)
}
