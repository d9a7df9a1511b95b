//! TLS 1.3 (RFC 8446) with raw public keys (RFC 7250), so without host names, expiry dates or CAs.
//!
//! Each replica has an Ed25519 key that it uses only for links. The dialling side accepts only the key of the replica
//! that it dials. Between replicas, the accepting side accepts the keys of all others and identifies the peer by its
//! key. Clients (*owners*) have no link key and present none ([`server_config_for_owners`]). Sessions are never
//! resumed, so every link proves possession of its key.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption, WantsClientCert};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, WantsServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible,
    ServerConfig, SignatureScheme, WantsVerifier, version,
};

use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};

/// The DER prefix of the SubjectPublicKeyInfo of an Ed25519 key (RFC 8410 §4).
const SPKI_PREFIX: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

type Spki = [u8; 44];

/// The keys that the other end may present, and the replicas that they belong to.
#[derive(Debug)]
pub struct Pinned {
    members: BTreeMap<Spki, ReplicaId>,
    /// Only for [`client_config_unpinned`].
    accepts_any: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Pinned {
    pub fn new(members: impl IntoIterator<Item = (ReplicaId, PublicKey)>) -> Self {
        let members = members.into_iter().map(|(id, key)| (spki(&key), id)).collect();
        Self { members, accepts_any: false, algorithms: provider().signature_verification_algorithms }
    }

    /// The replica whose key was presented. TLS has verified that the other side holds the private key.
    pub fn member(&self, shown: Option<&[CertificateDer<'_>]>) -> Option<ReplicaId> {
        match shown? {
            [key] => self.members.get(key.as_ref()).copied(),
            _ => None,
        }
    }

    fn check(&self, key: &CertificateDer<'_>, others: &[CertificateDer<'_>]) -> Result<(), Error> {
        if others.is_empty() && (self.accepts_any || self.members.contains_key(key.as_ref())) {
            return Ok(());
        }
        Err(Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure))
    }

    fn check_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check(key, &[])?;
        if signed.scheme != SignatureScheme::ED25519 {
            return Err(Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon));
        }
        let key = SubjectPublicKeyInfoDer::from(key.as_ref());
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(end_entity, intermediates).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::PeerIncompatible(PeerIncompatible::Tls12NotOfferedOrEnabled))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for Pinned {
    fn client_auth_mandatory(&self) -> bool {
        true
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(end_entity, intermediates).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::PeerIncompatible(PeerIncompatible::Tls12NotOfferedOrEnabled))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

/// The configuration for dialling the replica whose key is pinned in `peer`.
pub fn client_config(link_key: &SecretKey, peer: Pinned) -> ClientConfig {
    let resolver = Arc::new(AlwaysResolvesClientRawPublicKeys::new(certified(link_key)));
    without_sessions(dialling(peer).with_client_cert_resolver(resolver))
}

/// The configuration for a client that dials the replica whose key is pinned in `replica`.
pub fn client_config_of_owner(replica: Pinned) -> ClientConfig {
    without_sessions(dialling(replica).with_no_client_auth())
}

/// For a client that does not know the replica's current key. The connection is not authenticated, so it is only good for
/// data that carries its own proof.
pub fn client_config_unpinned() -> ClientConfig {
    client_config_of_owner(Pinned { accepts_any: true, ..Pinned::new([]) })
}

/// For the side that accepts the replicas in `members`.
pub fn server_config(link_key: &SecretKey, members: Arc<Pinned>) -> ServerConfig {
    showing(Arc::new(PresentedKey::new(link_key)), accepting().with_client_cert_verifier(members))
}

/// For the side that accepts any client. Requests carry their own authentication.
pub fn server_config_for_owners(link_key: &SecretKey) -> ServerConfig {
    server_config_presenting(Arc::new(PresentedKey::new(link_key)))
}

/// Like [`server_config_for_owners`], with a key that can be replaced.
pub fn server_config_presenting(link_key: Arc<PresentedKey>) -> ServerConfig {
    showing(link_key, accepting().with_no_client_auth())
}

/// The link key that a server presents in new handshakes.
#[derive(Debug)]
pub struct PresentedKey(RwLock<Arc<CertifiedKey>>);

impl PresentedKey {
    pub fn new(link_key: &SecretKey) -> Self {
        Self(RwLock::new(certified(link_key)))
    }

    pub fn replace(&self, link_key: &SecretKey) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = certified(link_key);
    }
}

impl ResolvesServerCert for PresentedKey {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner)))
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }
}

fn dialling(peer: Pinned) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])
        .expect("the provider has suites of TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(peer))
}

fn without_sessions(mut config: ClientConfig) -> ClientConfig {
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    config
}

fn accepting() -> ConfigBuilder<ServerConfig, WantsVerifier> {
    ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])
        .expect("the provider has suites of TLS 1.3")
}

fn showing(link_key: Arc<PresentedKey>, builder: ConfigBuilder<ServerConfig, WantsServerCert>) -> ServerConfig {
    let mut config = builder.with_cert_resolver(link_key);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config
}

/// A placeholder server name. Only the key identifies the server.
pub fn server_name() -> ServerName<'static> {
    ServerName::try_from("replica").expect("a host name")
}

/// Unstable: the cryptography of every TLS connection. It prefers X25519MLKEM768, and then P-384.
#[doc(hidden)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

fn certified(link_key: &SecretKey) -> Arc<CertifiedKey> {
    let private = link_key.to_pkcs8();
    let signer = aws_lc_rs::sign::any_eddsa_type(&PrivatePkcs8KeyDer::from(private.as_slice()))
        .expect("PKCS #8 of an Ed25519 key as RFC 8410 writes it");
    let public = CertificateDer::from(spki(&link_key.public()).to_vec());
    Arc::new(CertifiedKey::new(vec![public], signer))
}

fn spki(key: &PublicKey) -> Spki {
    let mut bytes = [0; 44];
    bytes[..12].copy_from_slice(&SPKI_PREFIX);
    bytes[12..].copy_from_slice(&key.0);
    bytes
}

/// A value that identifies this connection. `None` without ML-KEM: whoever breaks the curves could then take it over.
pub(crate) fn post_quantum_binding<D>(connection: &rustls::ConnectionCommon<D>) -> Option<[u8; 32]> {
    connection.negotiated_key_exchange_group().filter(|group| group.name() == rustls::NamedGroup::X25519MLKEM768)?;
    connection.export_keying_material([0; 32], b"EXPORTER-torrens-link", None).ok()
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
    use rustls::{ClientConnection, Connection, ServerConnection};

    use super::*;

    fn deliver(from: &mut Connection, to: &mut Connection) {
        let mut flight = Vec::new();
        from.write_tls(&mut flight).unwrap();
        to.read_tls(&mut flight.as_slice()).unwrap();
        to.process_new_packets().unwrap();
    }

    #[test]
    fn clients_connect_with_every_group_that_a_release_accepted() {
        let server = Arc::new(server_config_for_owners(&SecretKey::from_seed(&[1; 32])));
        let cases = [
            // Released clients send an X25519 share, and the server asks for a P-384 share instead.
            (vec![SECP384R1, X25519, X25519MLKEM768], X25519MLKEM768),
            (vec![X25519, SECP256R1, SECP384R1], SECP384R1),
            (vec![SECP384R1], SECP384R1),
            (vec![X25519], X25519),
            (vec![SECP256R1], SECP256R1),
        ];
        for (kx_groups, expected) in cases {
            let provider = CryptoProvider { kx_groups, ..Arc::unwrap_or_clone(provider()) };
            let config = ClientConfig::builder_with_provider(Arc::new(provider))
                .with_protocol_versions(&[&version::TLS13])
                .unwrap()
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(Pinned { accepts_any: true, ..Pinned::new([]) }))
                .with_no_client_auth();
            let mut client = ClientConnection::new(Arc::new(config), server_name()).unwrap().into();
            let mut server = ServerConnection::new(Arc::clone(&server)).unwrap().into();
            for _ in 0..2 {
                deliver(&mut client, &mut server);
                deliver(&mut server, &mut client);
            }
            assert!(!client.is_handshaking(), "{expected:?}");
            assert_eq!(client.negotiated_key_exchange_group().map(|group| group.name()), Some(expected.name()));
            let Connection::Server(server) = server else { unreachable!() };
            let can_prove = post_quantum_binding(&server).is_some();
            assert_eq!(can_prove, expected.name() == X25519MLKEM768.name(), "{expected:?}");
        }
    }
}
