//! The proposals `issuer-csr` and `issuer-chain`, which put an issuer under an outside root.
//!
//! Clients find an issuer by its subject and key identifier, and many CAs rewrite both. If the certificate keeps them, the
//! issuer gains a chain, which also completes its earlier certificates. Otherwise a new issuer with the same keys takes
//! over, because it needs a CRL and a TSA certificate under the new identity.

use serde::{Deserialize, Serialize};

use super::extension::SigningRequest;
use super::installation::{ChainContext, ChainInstallation};
use super::{AuthoritySet, Coverage, Issuer, IssuerCertificate, fingerprint};
use crate::ca::outside::certificate::CaCertificate;
use crate::ca::outside::clients::client_warnings;
use crate::ca::outside::{Chain, Identity, portable_request_info, request_info};
use crate::ca::root::AuthorityError;
use crate::directory::rules::{WITH_OUTSIDE_ROOTS, WITH_TOLERANT_CHAINS};
use crate::governance::{Describe, Subject};
use torrens_core::codec;
use torrens_core::time::Timestamp;

/// Has the pending issuer, or else the active one, sign a CSR.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IssuerCsr;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IssuerChain {
    /// In DER, the issuer's first and the root's last.
    #[serde(with = "codec::bytes")]
    pub certificates: Vec<Vec<u8>>,
    /// Whether the cluster's own chain stays the default.
    pub is_alternate: bool,
    /// Whether the issuer's certificate may permit more than the cluster's zones and prefixes.
    pub allows_unconstrained: bool,
}

/// The effect of an [`IssuerChain`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Installed {
    pub issuer: u32,
    pub root: u32,
    pub is_new_root: bool,
    /// If `issuer` is new: the one whose keys it has, and the part of its identity that the CA changed.
    pub replaces: Option<(u32, &'static str)>,
    /// Something outside the cluster's zones and prefixes that the issuer's certificate permits.
    pub excess: Option<String>,
    /// The zones and certified ranges that the chain does not cover.
    pub uncovered: Vec<String>,
    pub chain: Chain,
}

impl Describe for IssuerCsr {
    fn subject(&self) -> Subject {
        Subject::of_cluster("issuer-csr")
    }

    fn summary(&self) -> String {
        "sign a CSR with the issuing CA's key, for an outside CA".into()
    }
}

impl Describe for IssuerChain {
    fn subject(&self) -> Subject {
        Subject::of_cluster("issuer-chain")
    }

    fn summary(&self) -> String {
        let role = if self.is_alternate { "an alternate" } else { "the default" };
        let warning = if self.allows_unconstrained { ", EVEN IF IT IS NOT NAME-CONSTRAINED" } else { "" };
        format!("install a chain from an outside root as {role}{warning}")
    }

    fn details(&self) -> Vec<String> {
        let describe = |der: &Vec<u8>| match CaCertificate::parse(der) {
            Some(it) => format!("{}, until {}, sha256 {}", it.subject_text(), it.lifetime.not_after, fingerprint(der)),
            None => format!("unreadable certificate, sha256 {}", fingerprint(der)),
        };
        let warnings = client_warnings(&self.slices()).into_iter().map(|warning| format!("warning: {warning}"));
        self.certificates.iter().map(describe).chain(warnings).collect()
    }
}

impl IssuerCsr {
    /// Returns the issuer whose key is to sign.
    pub fn apply(&self, set: &mut AuthoritySet) -> Result<u32, String> {
        let &Issuer { number: issuer, revoked, .. } = set.pending().unwrap_or(set.active());
        if revoked.is_some() {
            return Err(format!("issuer {issuer} is revoked: replace it with `torrens proposal new roll-issuer`"));
        }
        set.check_capacity()?;
        set.extension.request = Some(SigningRequest { issuer, csr: None });
        Ok(issuer)
    }
}

impl IssuerChain {
    /// Applies the rules of protocol version 16. After an error, the set may have changed.
    pub fn apply(&self, set: &mut AuthoritySet, coverage: &Coverage, now: Timestamp) -> Result<Installed, String> {
        let context = ChainContext {
            version: WITH_OUTSIDE_ROOTS,
            coverage: coverage.clone(),
            crl_urls: &[],
            time_stamp_root: None,
            now,
        };
        Ok(ChainInstallation::from(self.clone()).apply(set, &context)?.installed)
    }

    pub(super) fn slices(&self) -> Vec<&[u8]> {
        self.certificates.iter().map(Vec::as_slice).collect()
    }
}

impl AuthoritySet {
    /// The CertificationRequestInfo that the issuer is to sign, once it has its key.
    pub fn request_info(&self, issuer: &Issuer, coverage: &Coverage) -> Option<Result<Vec<u8>, AuthorityError>> {
        self.request_info_in(WITH_OUTSIDE_ROOTS, issuer, coverage)
    }

    /// Unstable: [`Self::request_info`] in this protocol version.
    #[doc(hidden)]
    pub fn request_info_in(
        &self,
        version: u16,
        issuer: &Issuer,
        coverage: &Coverage,
    ) -> Option<Result<Vec<u8>, AuthorityError>> {
        let encode = if version >= WITH_TOLERANT_CHAINS { portable_request_info } else { request_info };
        let public_key = issuer.public_key.as_ref()?;
        let identity = self.fixed_identity(issuer.number).unwrap_or_else(|| Identity::standard(public_key));
        Some(encode(&identity, public_key, &coverage.requested_zones(), &coverage.ranges))
    }

    /// The valid outside roots that have certified the active issuer, but not its successor with a new key.
    pub fn awaited_outside_roots(&self, pending: &Issuer, now: Timestamp) -> Vec<u32> {
        self.awaited_outside_roots_in(WITH_OUTSIDE_ROOTS, pending, now)
    }

    /// Unstable: [`Self::awaited_outside_roots`] in this protocol version. From version 17, a successor with the same key
    /// waits too if its outside chains are alternates, which must not displace another chain.
    #[doc(hidden)]
    pub fn awaited_outside_roots_in(&self, version: u16, pending: &Issuer, now: Timestamp) -> Vec<u32> {
        let active = self.active();
        let waits = pending.key != active.key
            || version >= WITH_TOLERANT_CHAINS && !self.trusted_certificates(pending).any(|it| self.is_preferred(it));
        let is_awaited = |it: &&IssuerCertificate| {
            self.is_outside(it.root)
                && it.certificate.lifetime.covers(now)
                && waits
                && pending.certificates.iter().all(|certified| certified.root != it.root)
        };
        let mut roots: Vec<u32> = self.trusted_certificates(active).filter(is_awaited).map(|it| it.root).collect();
        roots.sort_unstable();
        roots.dedup();
        roots
    }

    /// The issuers that have the same keys as this one, itself included.
    pub fn siblings(&self, number: u32) -> impl Iterator<Item = &Issuer> {
        let key = self.issuer(number).map(|issuer| issuer.key);
        self.issuers.iter().filter(move |issuer| Some(issuer.key) == key)
    }

    /// Whether the cluster's own roots can certify the issuer, whose identity an outside CA may have chosen.
    pub fn suits_own_roots(&self, issuer: &Issuer) -> bool {
        let first = issuer.certificates.first().filter(|first| self.is_outside(first.root));
        let outside = first.and_then(|first| self.authority(first).ok());
        // A quorum has then accepted its identifier.
        let has_own_root =
            !issuer.requests.is_empty() || issuer.certificates.iter().any(|it| !self.is_outside(it.root));
        has_own_root || outside.is_none_or(|it| Identity::of(&it).has_standard_key_identifier(it.public_key()))
    }

    /// The identity that the issuer's certificates have, or that its roots were asked for.
    pub(super) fn fixed_identity(&self, number: u32) -> Option<Identity> {
        let issuer = self.issuer(number)?;
        match issuer.certificates.first() {
            Some(first) => self.authority(first).ok().as_ref().map(Identity::of),
            None => issuer.public_key.as_deref().filter(|_| !issuer.requests.is_empty()).map(Identity::standard),
        }
    }
}
