//! `cluster.toml`: what a client needs to know of a cluster. Whoever can write this file decides whom to believe.
//!
//! The members of a network sign it when they make their keys, so anybody can pass it on; who they are follows from its
//! fingerprint, which each publishes in its own way ([`Cluster::fingerprint`]). A file without signatures is taken too:
//! it is its reader's own.
//!
//! The file describes the cluster as it was founded. [`crate::connecting::configuration`] proves later changes from it.
//!
//! ```toml
//! network = "64 hexadecimal digits"
//! faults = 1                   # of the replicas; with `weights = [2, 1, …]` by weight; or, instead, such a family as
//!                              # `fail-prone = "any 2 replicas or any 1 of [0 1 2 3, 4 5, 6 7, 8]"`
//! ca = "BASE64"                # the certificate of the root, which TLS clients trust
//! issuer = "BASE64"            # that of the authority beneath it, which signs all others; networks that began with
//!                              # rules before version 12 have none: there the root does
//! ca-crl = "BASE64"            # the root's list of revoked certificates, if there is such an authority
//! sealing = "BASE64"           # the 48 bytes of the key that operations are sealed to
//! heads = "BASE64"             # the 48 bytes of the key that heads are signed with
//!
//! [[replica]]
//! id = 0
//! api = "127.0.0.1:5304"
//! dns = "127.0.0.1:5300"
//! identity = "ed25519:BASE64"  # what its blocks are signed with
//! link = "ed25519:BASE64"      # what its API proves in TLS to be itself
//!
//! [[zone]]
//! name = "names.example."
//! dnskey = "BASE64"            # its DNSSEC key in 32 bytes: Ed25519, or the short form of a P-256 key
//!
//! [[signature]]                # of all that is above the first of them
//! id = 0
//! value = "BASE64"
//! ```
//!
//! The sealing key comes from this file or from a proven configuration, never from a replica's unverified reply.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;

use serde::Deserialize;
use toml::Spanned;

use crate::input::{self, InputError};
use torrens_core::committee::{Committee, FailProne, ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::HeadKey;
use torrens_core::crypto::bls::sealing::SealingKey;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{PublicKey, Signature};
use torrens_core::crypto::p256::short;
use torrens_core::internal::Fingerprint;
use torrens_core::text::{layout, line_at, normalize};
use torrens_registry::ca::Authority;
use torrens_registry::ca::root::AuthorityError;
use torrens_registry::directory::place::title_of;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::signing::keyring::{Algorithm, ZoneAnchor};
use torrens_zone::name::Name;

/// A cluster as a client knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cluster {
    pub network: Digest,
    pub committee: Committee,
    /// By id.
    pub replicas: Vec<Replica>,
    pub zones: Vec<Zone>,
    /// The certificate that TLS clients trust, in DER.
    pub ca: Vec<u8>,
    /// The authority beneath it that signs all others, if it does not do that itself.
    pub issuer: Option<Issuer>,
    /// What operations are sealed to.
    pub sealing: SealingKey,
    /// What signed heads are checked with.
    pub heads: HeadKey,
    /// Replicas whose operators signed the file.
    pub signers: ReplicaSet,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replica {
    pub id: ReplicaId,
    /// Host and port of the HTTP API.
    pub api: String,
    pub dns: SocketAddr,
    /// Signs its blocks. In a post-quantum cluster file, it identifies the member's ML-DSA key.
    pub identity: PublicKey,
    /// Its key for links: who is at the other end of a connection to its API.
    pub link: PublicKey,
}

/// An authority between the root and the certificates of servers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Issuer {
    /// In DER.
    pub certificate: Vec<u8>,
    /// The root's list of revoked certificates, in DER.
    pub root_list: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Zone {
    pub name: Name,
    /// The zone's Ed25519 key, or the short form of the P-256 key that it was founded with. See [`Self::dnskey_rdata`].
    pub dnskey: [u8; 32],
}

impl Zone {
    /// The RDATA of the key's DNSKEY record, with algorithm 15 or 13.
    pub fn dnskey_rdata(&self) -> Vec<u8> {
        match short::expand(&self.dnskey) {
            Some(point) => Algorithm::EcdsaP256Sha256.dnskey(&point.0),
            None => Algorithm::Ed25519.dnskey(&self.dnskey),
        }
    }
}

impl Cluster {
    pub fn load(path: &Path) -> Result<Self, InputError> {
        Self::read(&input::read_text(path)?, path)
    }

    /// The cluster in a text; errors name `path`.
    pub fn read(text: &str, path: &Path) -> Result<Self, InputError> {
        Self::restore(text, path).map(|(cluster, _)| cluster)
    }

    /// Parses a copy whose whitespace may have changed in transit. Also returns the text that the signatures cover.
    #[doc(hidden)]
    pub fn restore(text: &str, path: &Path) -> Result<(Self, String), InputError> {
        let parse = |text: &str| Self::parse(text).map(|cluster| (cluster, text.to_owned()));
        parse(text).or_else(|_| {
            let text = normalize(text);
            let rejoined = layout::space_tables(&layout::trim(&layout::rejoin(&text, layout::starts_toml_line)));
            parse(&layout::trim(&text)).or_else(|_| parse(&rejoined)).or_else(|(span, what)| match span {
                None => Err(InputError::new(path, None, what)),
                // Report the position in the user's file, not in the restored text.
                Some(_) => parse(&text)
                    .map_err(|(span, what)| InputError::new(path, span.map(|span| line_at(&*text, span.start)), what)),
            })
        })
    }

    /// The first 80 bits of what people compare to identify the cluster. It follows from the members' keys and the
    /// genesis, and all else in the file holds if the members signed it. A post-quantum file's has 160 bits, and covers
    /// the whole file.
    pub fn fingerprint(&self) -> String {
        self.full_fingerprint().short()
    }

    /// Unstable: all 160 bits of [`Self::fingerprint`].
    #[doc(hidden)]
    pub fn full_fingerprint(&self) -> Fingerprint {
        // Only curve signatures would protect the rest of the file.
        if self.is_post_quantum() {
            return Fingerprint::indivisible(&hash("torrens v2 cluster file", &[self.to_toml().as_bytes()]));
        }
        let identities: Vec<u8> = self.replicas.iter().flat_map(|replica| replica.identity.0).collect();
        let structure = self.committee.to_toml();
        Fingerprint::of(&hash("torrens v1 network fingerprint", &[&self.network.0, structure.as_bytes(), &identities]))
    }

    /// The authority that signs certificates, lists and time-stamps.
    pub fn signing_authority(&self) -> Result<Authority, AuthorityError> {
        let root = Authority::from_certificate(&self.ca)?;
        self.issuer.as_ref().map_or(Ok(root.clone()), |issuer| Authority::issued_by(&root, &issuer.certificate))
    }

    /// What a member signs of a file.
    pub fn digest_of(text: &str) -> Digest {
        let signed = text.find(SIGNATURES).map_or(text, |end| &text[..end]);
        hash("torrens v1 clients' file", &[signed.as_bytes()])
    }

    /// The file with all members' signatures, by id.
    pub fn signed(text: &str, signatures: &[Signature]) -> String {
        let table = |(id, signature): (usize, &Signature)| {
            format!("{SIGNATURES}\nid = {id}\nvalue = \"{}\"\n", data_encoding::BASE64.encode(&signature.to_bytes()))
        };
        text.to_owned() + &signatures.iter().enumerate().map(table).collect::<String>()
    }

    /// The zone that `name` belongs to: the one with the closest apex.
    pub fn zone_for(&self, name: &Name) -> Option<&Zone> {
        self.zones.iter().filter(|zone| name.is_within(&zone.name)).max_by_key(|zone| zone.name.label_count())
    }

    /// The title that a name belongs to, whether or not somebody holds that.
    pub fn title_of(&self, name: &Name) -> Result<Name, Refusal> {
        title_of(self.zones.iter().map(|zone| &zone.name), name)
    }

    /// The zones' keys as BIND has them: for `delv -a FILE +root=ZONE`, or to be included in named.conf.
    pub fn delv_conf(&self) -> String {
        ZoneAnchor::delv_conf(&self.anchors())
    }

    /// The file that [`Cluster::load`] reads, without signatures.
    pub fn to_toml(&self) -> String {
        let quoted = |text: String| toml::Value::String(text).to_string();
        let base64 = |bytes: &[u8]| data_encoding::BASE64.encode(bytes);
        let issuer = |issuer: &Issuer| {
            format!("issuer = \"{}\"\nca-crl = \"{}\"\n", base64(&issuer.certificate), base64(&issuer.root_list))
        };
        let mut text = format!(
            "network = \"{}\"\n{}\nca = \"{}\"\n{}sealing = \"{}\"\nheads = \"{}\"\n",
            self.network,
            self.committee.to_toml(),
            base64(&self.ca),
            self.issuer.as_ref().map(issuer).unwrap_or_default(),
            base64(&self.sealing.to_bytes()),
            base64(&self.heads.to_bytes()),
        );
        for Replica { id, api, dns, identity, link } in &self.replicas {
            let api = quoted(api.clone());
            text += &format!("\n[[replica]]\nid = {}\napi = {api}\ndns = \"{dns}\"\n", id.0);
            text += &format!("identity = \"{identity}\"\nlink = \"{link}\"\n");
        }
        for Zone { name, dnskey } in &self.zones {
            let dnskey = data_encoding::BASE64.encode(dnskey);
            text += &format!("\n[[zone]]\nname = {}\ndnskey = \"{dnskey}\"\n", quoted(name.to_string()));
        }
        text
    }

    fn parse(text: &str) -> Result<Self, Complaint> {
        let file: ClusterFile =
            toml::from_str(text).map_err(|error| (error.span(), error.message().trim().to_owned()))?;
        let committee = file.committee()?;
        let network = value(&file.network, "64 hexadecimal digits", Digest::parse)?;
        let point = "a base64-encoded 48-byte BLS12-381 point";
        let sealing = value(&file.sealing, point, |text| SealingKey::from_bytes(&base64(text)?))?;
        let heads = value(&file.heads, point, |text| HeadKey::from_bytes(&base64(text)?))?;
        let mut replicas: Vec<Replica> = Vec::with_capacity(file.replica.len());
        for (at, replica) in file.replica.into_iter().enumerate() {
            let replica = replica.validate(at)?;
            let is_same =
                |it: &Replica| it.identity == replica.identity || it.link == replica.link || it.api == replica.api;
            if replicas.iter().any(is_same) {
                return Err((None, format!("replica {at} has the identity, key or API address of another replica")));
            }
            if replicas.iter().any(|it| it.identity.is_post_quantum() != replica.identity.is_post_quantum()) {
                return Err((None, "either all replicas' identities must be post-quantum keys, or none".to_owned()));
            }
            replicas.push(replica);
        }
        let zones: Vec<Zone> = file.zone.into_iter().map(ZoneTable::validate).collect::<Result<_, _>>()?;
        if zones.is_empty() {
            return Err((None, "missing [[zone]]: a cluster must have at least one zone".to_owned()));
        }
        let der =
            |text: &Spanned<String>, what| value(text, what, |text| data_encoding::BASE64.decode(text.as_bytes()).ok());
        let ca = der(&file.ca, "a base64-encoded certificate")?;
        let issuer = match (&file.issuer, &file.ca_crl) {
            (Some(issuer), Some(list)) => Some(Issuer {
                certificate: der(issuer, "a base64-encoded certificate")?,
                root_list: der(list, "a base64-encoded CRL")?,
            }),
            (None, None) => None,
            _ => return Err((None, "issuer and ca-crl must be set together".to_owned())),
        };
        let mut signatures = Vec::new();
        for SignatureTable { value: text_of, .. } in &file.signature {
            signatures.push(value(text_of, "a base64-encoded 64-byte signature", base64).map(Signature::from_bytes)?);
        }
        let (digest, mut signers) = (Self::digest_of(text), ReplicaSet::EMPTY);
        for (replica, signature) in replicas.iter().zip(&signatures) {
            if replica.identity.verify(&digest.0, signature) {
                signers.insert(replica.id);
            }
        }
        // Nothing else may stand among the signatures, which they are not of.
        let unsigned = text.find(SIGNATURES).map_or(text, |end| &text[..end]);
        if signers.len() != signatures.len() || Self::signed(unsigned, &signatures) != text {
            return Err((None, CHANGED.to_owned()));
        }
        Ok(Self { network, committee, replicas, zones, ca, issuer, sealing, heads, signers })
    }
}

/// Where the first signature begins.
const SIGNATURES: &str = "\n[[signature]]";
const CHANGED: &str = "the file was changed after the operators signed it. Download it again, or remove the \
                       signatures if you edited it on purpose";

/// Where, in bytes from the start of the file, and what.
type Complaint = (Option<Range<usize>>, String);

/// The file as written.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ClusterFile {
    network: Spanned<String>,
    faults: Option<Spanned<u16>>,
    weights: Option<Spanned<Vec<u8>>>,
    #[serde(rename = "fail-prone")]
    fail_prone: Option<Spanned<String>>,
    ca: Spanned<String>,
    issuer: Option<Spanned<String>>,
    #[serde(rename = "ca-crl")]
    ca_crl: Option<Spanned<String>>,
    sealing: Spanned<String>,
    heads: Spanned<String>,
    replica: Vec<ReplicaTable>,
    zone: Vec<ZoneTable>,
    #[serde(default)]
    signature: Vec<SignatureTable>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SignatureTable {
    /// They stand in this order.
    #[serde(rename = "id")]
    _id: ReplicaId,
    value: Spanned<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReplicaTable {
    id: Spanned<usize>,
    api: Spanned<String>,
    dns: Spanned<String>,
    identity: Spanned<String>,
    link: Spanned<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ZoneTable {
    name: Spanned<String>,
    dnskey: Spanned<String>,
}

impl ClusterFile {
    fn committee(&self) -> Result<Committee, Complaint> {
        let replicas = self.replica.len();
        match (&self.faults, &self.weights, &self.fail_prone) {
            (Some(faults), None, None) => {
                let most = Committee::new(replicas).map_err(|error| (None, error.to_string()))?.faults();
                let faults = (usize::from(*faults.get_ref()), faults.span());
                Committee::threshold(replicas, faults.0).map_err(|_| {
                    (Some(faults.1), format!("faults must be at most {most} with {replicas} replicas (n ≥ 3f + 1)"))
                })
            }
            (Some(faults), Some(weights), None) if weights.get_ref().len() == replicas => {
                Committee::weighted(weights.get_ref(), *faults.get_ref())
                    .map_err(|error| (Some(weights.span()), error.to_string()))
            }
            (None, None, Some(text)) => {
                let wrong = |what| (Some(text.span()), what);
                let family = FailProne::parse(text.get_ref(), &|_| None).map_err(wrong)?;
                Committee::general(replicas, family).map_err(|error| wrong(error.to_string()))
            }
            (_, Some(weights), _) => Err((
                Some(weights.span()),
                format!("weights requires faults and one entry for each of the {replicas} replicas"),
            )),
            _ => Err((None, "set either faults or fail-prone to define the fault model".to_owned())),
        }
    }
}

impl ReplicaTable {
    fn validate(self, at: usize) -> Result<Replica, Complaint> {
        if *self.id.get_ref() != at {
            return Err((Some(self.id.span()), format!("replicas must be listed in id order: expected {at}")));
        }
        let host_and_port = |text: &str| {
            let authority: axum::http::uri::Authority = text.parse().ok()?;
            (authority.port_u16().is_some() && !text.contains('@')).then(|| text.to_owned())
        };
        let ed25519 = |text: &str| PublicKey::parse(text).filter(PublicKey::is_usable);
        let identity = |text: &str| PublicKey::parse(text).filter(|key| key.is_usable() || key.is_post_quantum());
        Ok(Replica {
            id: ReplicaId(u8::try_from(at).expect("a committee has at most 64 members")),
            api: value(&self.api, "host:port", host_and_port)?,
            dns: value(&self.dns, "address:port", |text| text.parse().ok())?,
            identity: value(&self.identity, "a public key (ed25519:BASE64)", identity)?,
            link: value(&self.link, "a public key (ed25519:BASE64)", ed25519)?,
        })
    }
}

impl ZoneTable {
    fn validate(self) -> Result<Zone, Complaint> {
        Ok(Zone {
            name: value(&self.name, "a domain name", |text| Name::parse(text, None).ok())?,
            dnskey: value(&self.dnskey, "a base64-encoded 32-byte key", base64)?,
        })
    }
}

fn base64<const N: usize>(text: &str) -> Option<[u8; N]> {
    data_encoding::BASE64.decode(text.as_bytes()).ok()?.try_into().ok()
}

fn value<T>(text: &Spanned<String>, form: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, Complaint> {
    parse(text.get_ref()).ok_or_else(|| (Some(text.span()), format!("\"{}\" is not {form}", text.get_ref())))
}

#[cfg(any(test, debug_assertions))]
#[cfg_attr(not(test), allow(dead_code, unused_imports))]
#[doc(hidden)]
pub mod tests {
    use rand_chacha::ChaCha20Rng;
    use rand_core::SeedableRng;

    use super::*;
    use torrens_core::crypto::bls::sealing::{self, SealingPublic, SealingSecret};
    use torrens_core::crypto::bls::{HeadPublic, HeadSecret, heads};
    use torrens_core::crypto::ed25519::SecretKey;

    /// The key that the tests' clusters are sealed to, and its shares.
    pub fn sealing_key() -> (SealingPublic, Vec<SealingSecret>) {
        sealing::deal(&Committee::new(4).unwrap(), &mut ChaCha20Rng::seed_from_u64(4))
    }

    /// The key that signs the tests' heads, and its shares.
    pub fn head_key() -> (HeadPublic, Vec<HeadSecret>) {
        heads::deal(&Committee::new(4).unwrap(), &mut ChaCha20Rng::seed_from_u64(5))
    }

    /// What the API of a replica of the tests' clusters shows.
    pub fn link_key(at: usize) -> SecretKey {
        SecretKey::from_seed(&[at as u8 + 200; 32])
    }

    /// A cluster of four with the given API addresses, serving `names.example.`.
    pub fn cluster_of(apis: &[String]) -> Cluster {
        let replicas = apis.iter().enumerate().map(|(at, api)| Replica {
            id: ReplicaId(at as u8),
            api: api.clone(),
            dns: SocketAddr::from(([127, 0, 0, 1], 5300 + 20 * at as u16)),
            identity: SecretKey::from_seed(&[at as u8 + 100; 32]).public(),
            link: link_key(at).public(),
        });
        Cluster {
            network: Digest([0x11; 32]),
            committee: Committee::new(apis.len()).unwrap(),
            replicas: replicas.collect(),
            zones: vec![Zone { name: Name::parse("names.example.", None).unwrap(), dnskey: [5; 32] }],
            ca: vec![0x30, 0],
            issuer: None,
            sealing: sealing_key().0.key(),
            heads: head_key().0.key(),
            signers: ReplicaSet::EMPTY,
        }
    }

    fn four() -> Cluster {
        cluster_of(&[0, 1, 2, 3].map(|at| format!("127.0.0.1:{}", 5304 + 20 * at)))
    }

    fn complaint(text: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.toml");
        std::fs::write(&path, text).unwrap();
        let error = Cluster::load(&path).unwrap_err().to_string();
        error.strip_prefix(&format!("{}:", path.display())).unwrap().to_owned()
    }

    #[test]
    fn a_cluster_file_round_trips() {
        let issuer = Issuer { certificate: vec![0x30, 0], root_list: vec![0x30, 1, 0] };
        for cluster in [four(), Cluster { issuer: Some(issuer.clone()), ..four() }] {
            assert_eq!(Cluster::parse(&cluster.to_toml()), Ok(cluster));
        }
        let text = Cluster { issuer: Some(issuer), ..four() }.to_toml().replace("ca-crl = \"MAEA\"\n", "");
        assert!(complaint(&text).contains("issuer and ca-crl must be set together"));
    }

    #[test]
    fn a_signed_file_is_accepted_unless_it_was_modified() {
        let text = four().to_toml();
        let digest = Cluster::digest_of(&text);
        let signatures = [0, 1, 2, 3].map(|at| SecretKey::from_seed(&[at + 100; 32]).sign(&digest.0));
        let signed = Cluster::signed(&text, &signatures);
        let cluster = Cluster::parse(&signed).unwrap();
        assert_eq!((cluster.signers, cluster.fingerprint()), (cluster.committee.everybody(), four().fingerprint()));
        assert!(
            complaint(&signed.replace("127.0.0.1:5304", "192.0.2.1:5304"))
                .contains("changed after the operators signed")
        );
        // Among the signatures nothing is signed.
        let zone = "\n[[zone]]\nname = \"names.example.\"\ndnskey = \"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\"\n";
        assert!(complaint(&(signed.clone() + zone)).contains("changed after the operators signed"));
        assert!(complaint(&(signed.clone() + "# note\n")).contains("changed after the operators signed"));
        let mailed = signed.replace('\n', " \r\n\r\n");
        assert_eq!(Cluster::restore(&mailed, Path::new("mailed")), Ok((cluster, signed)));
        let others = Cluster { network: Digest([0x12; 32]), ..four() };
        assert_ne!(others.fingerprint(), four().fingerprint());
    }

    #[test]
    fn every_kind_of_structure_is_written_and_read_back() {
        let family = "any 2 replicas or any 1 of [0 1 2 3, 4 5, 6 7, 8]";
        let committees = [
            Committee::threshold(7, 1),
            Committee::weighted(&[2, 2, 2, 1, 1, 1], 2),
            Committee::general(9, FailProne::parse(family, &|_| None).unwrap()),
        ];
        for committee in committees.map(Result::unwrap) {
            let apis: Vec<String> = committee.ids().map(|id| format!("127.0.0.1:{}", 5304 + u16::from(id.0))).collect();
            let cluster = Cluster { committee, ..cluster_of(&apis) };
            assert_eq!(Cluster::parse(&cluster.to_toml()), Ok(cluster));
        }
        let text = four().to_toml();
        assert!(
            complaint(&text.replace("faults = 1", "fail-prone = \"any 2 replicas\"")).contains("cover every replica")
        );
        assert!(complaint(&text.replace("faults = 1\n", "")).contains("either faults or fail-prone"));
        assert!(
            complaint(&text.replace("faults = 1", "faults = 1\nweights = [1, 2]"))
                .starts_with("3: weights requires faults")
        );
    }

    #[test]
    fn an_invalid_file_is_reported_with_its_line() {
        let text = four().to_toml();
        assert!(complaint(&text.replace("faults = 1", "faults = 2")).starts_with("2: faults must be at most 1 with 4"));
        assert!(complaint(&text.replace("network = \"11", "network = \"zz")).starts_with("1: "));
        assert!(complaint(&text.replace("id = 1", "id = 3")).starts_with("15: replicas must be listed in id order"));
        assert!(complaint(&text.replace("127.0.0.1:5324", "nowhere")).starts_with("16: \"nowhere\" is not host:port"));
        assert!(complaint(&text.replace("faults = 1", "faults == 1")).starts_with("2: "));
        assert!(complaint(&text.replace("sealing = \"", "sealing = \"A")).starts_with("4: "));
        assert!(complaint(&text.replace("heads = \"", "heads = \"A")).starts_with("5: "));
        assert!(complaint(&text.replace("faults", "fautls")).starts_with("2: unknown field"));
    }

    #[test]
    fn one_replica_cannot_be_listed_twice() {
        let text = four().to_toml();
        assert!(complaint(&text.replace("127.0.0.1:5324", "127.0.0.1:5304")).contains("of another replica"));
    }

    #[test]
    fn the_zone_of_a_name_is_the_closest() {
        let mut cluster = four();
        let apexes = ["example.", "names.example.", "other."];
        cluster.zones =
            apexes.iter().map(|apex| Zone { name: Name::parse(apex, None).unwrap(), dnskey: [0; 32] }).collect();
        let zone_of =
            |name: &str| cluster.zone_for(&Name::parse(name, None).unwrap()).map(|zone| zone.name.to_string());
        assert_eq!(zone_of("a.names.example.").as_deref(), Some("names.example."));
        assert_eq!(zone_of("b.example.").as_deref(), Some("example."));
        assert_eq!(zone_of("c.org."), None);
    }
}
