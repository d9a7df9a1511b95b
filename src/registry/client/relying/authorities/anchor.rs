//! Validates an issued certificate as a TLS client would.

use rustls::pki_types::{self, CertificateDer, ServerName, UnixTime};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Encode};

use crate::owner::Error;
use crate::{Client, Cluster, NotConfirmed};
use torrens_core::time::Timestamp;
use torrens_registry::ca::Uses;
use torrens_registry::ca::certificate::{addresses, subject, to_pem};
use torrens_registry::ca::constraints::Subjects;
use torrens_registry::governance::authorities::AuthoritySet;
use torrens_registry::internal::CaCertificate;
use torrens_registry::limits::OUTSIDE_CLOCK_SKEW_S;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

pub struct TrustAnchor {
    /// The root in the cluster file.
    pub certificate: CertificateDer<'static>,
    /// The issuing CA in the cluster file, unless the root issues directly.
    pub issuer: Option<CertificateDer<'static>>,
    /// The current CAs, which replace those of the cluster file.
    pub current: Option<AuthoritySet>,
    /// The purpose that a certificate must have. The default is every purpose of its issuer.
    pub uses: Option<Uses>,
}

/// A certificate's default chain, in DER. A root that issues directly is in both fields.
pub struct Path<'a> {
    pub root: &'a [u8],
    /// The issuer's, then any intermediates.
    pub certificates: Vec<&'a [u8]>,
}

impl TrustAnchor {
    pub fn new(cluster: &Cluster, uses: Option<Uses>) -> Result<Self, Error> {
        let certificate = CertificateDer::from(cluster.ca.clone());
        let issuer = cluster.issuer.as_ref().map(|issuer| CertificateDer::from(issuer.certificate.clone()));
        anchor_from_trusted_cert(&certificate)
            .map_err(|error| Error::Invalid(format!("invalid CA certificate in the cluster file: {error}")))?;
        Ok(Self { certificate, issuer, current: None, uses })
    }

    pub async fn update(&mut self, client: &Client) {
        self.current = client.best_authorities().await.ok().map(|agreed| agreed.body);
    }

    /// Like [`Self::update`], but insists on current CAs if the known ones have no chain for `leaf`, or an outside
    /// chain may have replaced it.
    pub async fn update_for(&mut self, client: &Client, leaf: &[u8]) -> Result<(), NotConfirmed> {
        self.update(client).await;
        if self
            .current
            .as_ref()
            .is_some_and(|set| set.chains_of(leaf).is_none() || set.is_extended() || addresses(leaf).is_some())
        {
            self.current = Some(client.authorities().await?.body);
        }
        Ok(())
    }

    pub fn path(&self, leaf: &[u8]) -> Path<'_> {
        let current = self.current.as_ref().and_then(|set| {
            let issuer = *set.chains_of(leaf)?.1.first()?;
            Some(Path { root: &set.root(issuer.root)?.certificate.der, certificates: set.path(issuer) })
        });
        let issuer = self.issuer.as_ref().unwrap_or(&self.certificate);
        current.unwrap_or_else(|| Path { root: &self.certificate, certificates: vec![issuer] })
    }

    /// The certificate and its issuers in PEM, as a server presents them.
    pub fn chain(&self, leaf: &[u8]) -> String {
        [leaf].into_iter().chain(self.path(leaf).certificates).map(to_pem).collect()
    }

    /// The time at which to validate a certificate that was issued at the consensus time `issued`. The cluster uses
    /// an outside chain from its installation, which can be slightly before the chain's start.
    pub fn validation_time(&self, leaf: &[u8], issued: Timestamp) -> Timestamp {
        let lifetimes =
            self.path(leaf).certificates.into_iter().filter_map(|it| Some(CaCertificate::parse(it)?.lifetime));
        lifetimes.map(|it| it.not_before).fold(issued, Timestamp::max).min(issued.later_by(OUTSIDE_CLOCK_SKEW_S))
    }

    /// The issuer as a trust anchor, if the leaf's chain is from an outside root. The cluster's rules validate the rest of
    /// such a chain, because a quorum may have accepted one that webpki rejects.
    fn outside_issuer(&self, leaf: &[u8], at: Timestamp) -> Result<Option<pki_types::TrustAnchor<'static>>, String> {
        let default = self.current.as_ref().and_then(|set| Some((set, *set.chains_of(leaf)?.1.first()?)));
        let Some((set, certified)) = default.filter(|(set, it)| set.is_outside(it.root)) else { return Ok(None) };
        let issuer = set.authority(certified).map_err(|error| format!("has an invalid chain: {error}"))?;
        let (names, addresses) = (subject(leaf).ok_or("cannot be read")?.0, addresses(leaf));
        if !issuer.permits_all(addresses.as_deref().map_or(Subjects::Names(&names), Subjects::Addresses)) {
            return Err("is outside the name constraints of its chain".into());
        }
        if certified.certificate.lifetime.not_after < at {
            return Err("has a chain that has expired".into());
        }
        let value = |der: &[u8]| AnyRef::from_der(der).map(|it| it.value().to_vec()).map_err(|error| error.to_string());
        Ok(Some(pki_types::TrustAnchor {
            subject: value(&issuer.name().to_der().map_err(|error| error.to_string())?)?.into(),
            subject_public_key_info: value(issuer.public_key())?.into(),
            name_constraints: None,
        }))
    }

    /// Checks that `certificate` chains to this CA, is valid at `at`, and is for this key and these names.
    pub fn check(&self, certificate: &[u8], public_key: &[u8], names: &[Name], at: Timestamp) -> Result<(), String> {
        let Path { root, certificates } = self.path(certificate);
        let root = CertificateDer::from(root);
        let anchor = match self.outside_issuer(certificate, at)? {
            Some(issuer) => issuer,
            None => anchor_from_trusted_cert(&root).map_err(|error| error.to_string())?,
        };
        let der = CertificateDer::from(certificate);
        let leaf = EndEntityCert::try_from(&der).map_err(|error| format!("cannot be read: {error}"))?;
        let time = UnixTime::since_unix_epoch(std::time::Duration::from_secs(at.seconds()));
        let algorithms = webpki::ALL_VERIFICATION_ALGS;
        let uses = self.uses.or_else(|| Uses::of_certificate(certificates[0]));
        let intermediates: Vec<CertificateDer> = certificates.into_iter().map(Into::into).collect();
        let is_for_clients = uses == Some(Uses::Clients);
        let usage = if is_for_clients { KeyUsage::client_auth() } else { KeyUsage::server_auth() };
        leaf.verify_for_usage(algorithms, &[anchor], &intermediates, time, usage, None, None)
            .map_err(|error| format!("does not chain to this CA: {error}"))?;
        if uses.is_some() && Uses::of_certificate(certificate) != uses {
            return Err("does not have the requested purpose (server, client or both)".to_owned());
        }
        for name in names.iter().filter(|name| !name.is_wildcard()) {
            let address = Prefix::address_of(name).filter(|_| addresses(certificate).is_some());
            let host = address.map_or_else(|| name.to_string(), |address| address.to_string());
            let host = host.trim_end_matches('.');
            let subject = ServerName::try_from(host).map_err(|_| format!("cannot cover {host}: invalid host name"))?;
            leaf.verify_is_valid_for_subject_name(&subject).map_err(|_| format!("does not cover {host}"))?;
        }
        let parsed =
            x509_cert::Certificate::from_der(certificate).map_err(|error| format!("cannot be read: {error}"))?;
        let key = parsed.tbs_certificate().subject_public_key_info().to_der();
        if key.as_deref() != Ok(public_key) {
            return Err("does not match the CSR's public key".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;

    use super::*;
    use torrens_registry::ca::csr::CertificateRequest;

    /// The start of both test certificates.
    const START: u64 = 1_795_233_949;

    #[test]
    fn a_new_certificate_is_accepted_if_its_chain_starts_within_the_clock_skew() {
        let certificate = CertificateDer::from_pem_slice(include_bytes!("../../../../cli/testdata/ca.pem")).unwrap();
        let leaf = CertificateDer::from_pem_slice(include_bytes!("../../../../cli/testdata/leaf.pem")).unwrap();
        let key = CertificateRequest::parse(include_bytes!("../../../../cli/testdata/alice.csr")).unwrap().spki_der;
        let anchor = TrustAnchor { certificate, issuer: None, current: None, uses: None };
        let time = |issued: u64| anchor.validation_time(&leaf, Timestamp(issued * 1000));
        let check = |issued: u64| anchor.check(&leaf, &key, &[], time(issued));

        assert_eq!(time(START + 1).seconds(), START + 1);
        assert_eq!(check(START - OUTSIDE_CLOCK_SKEW_S), Ok(()));
        assert!(check(START - OUTSIDE_CLOCK_SKEW_S - 1).unwrap_err().contains("NotValidYet"));
    }
}
