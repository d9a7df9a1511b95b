//! Any bytes as a request of an ACME client, as an ordered one, and as the certification request within: for the fuzzer
//! and for its corpus. A signed request that was changed is refused before the last is looked at, so that is read by
//! itself.

use torrens::ca::acme::certificate_id::CertificateId;
use torrens::ca::acme::deactivation::Deactivation;
use torrens::ca::acme::{Account, ChallengeResponse, Finalization, KeyChange, Revocation, SignedRequest};
use torrens::ca::csr::{self, CertificateRequest};
use torrens::ca::diagnosis::check_csr_for;
use torrens::zone::name::Name;

pub fn acme_request(bytes: &[u8]) {
    let read = |bytes: &[u8]| {
        let _ = Finalization::read(bytes);
        let _ = Revocation::read(bytes);
        let _ = ChallengeResponse::read(bytes);
        let _ = KeyChange::read(bytes);
        let _ = Deactivation::read(bytes);
    };
    read(bytes);
    let _ = CertificateRequest::parse(bytes);
    let _ = csr::names(bytes);
    let _ = check_csr_for(bytes, &[]);
    let _ = Account::check_key_file(bytes);
    let _ = CertificateId::parse(&String::from_utf8_lossy(bytes));
    if let Some(request) = SignedRequest::from_json(bytes) {
        read(&Finalization::to_bytes(&request));
        read(&Revocation::to_bytes(&request));
        read(&ChallengeResponse::to_bytes(&request));
        read(&KeyChange::to_bytes(&request));
        read(&Deactivation::to_bytes(&request, None));
        read(&Deactivation::to_bytes(&request, Some(&Name::root())));
    }
}
