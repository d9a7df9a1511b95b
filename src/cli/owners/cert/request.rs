//! Reads the CSR for `cert issue` and reports requested names that the certificate will lack.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use x509_cert::der::Decode;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::request::ExtensionReq;

use torrens_client::input::{self, InputError};
use torrens_registry::ca::diagnosis::check_csr;
use torrens_registry::internal::csr_info;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};

pub(super) struct Request {
    /// SubjectPublicKeyInfo in DER.
    pub public_key: Vec<u8>,
    pub warnings: Vec<String>,
}

impl Request {
    /// Reads the CSR for a certificate that will cover `names`, all within `title`.
    pub(super) fn read(path: &Path, title: &Name, names: &[Name]) -> Result<Self, InputError> {
        let der = input::read_der(path, &["CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST"])?;
        let public_key = check_csr(&der).map_err(|cause| InputError::new(path, None, cause))?;
        let omitted = omitted(&der, title, names)
            .unwrap_or_else(|_| ["any names in this CSR: they cannot be parsed, so use --san".to_owned()].into());
        let warning = |what| format!("{}: the certificate omits {what}", path.display());
        Ok(Self { public_key, warnings: omitted.into_iter().map(warning).collect() })
    }
}

/// Describes each requested name that is not among `names`, with the remedy or reason.
fn omitted(der: &[u8], title: &Name, names: &[Name]) -> x509_cert::der::Result<BTreeSet<String>> {
    let host = |text: &str| match Name::parse(&text.to_ascii_lowercase(), None) {
        _ if text.parse().is_ok_and(|it: IpAddr| names.contains(&Prefix::from(it).title())) => None,
        Ok(name) if names.contains(&name) => None,
        Ok(name) if name.is_within(title) => Some(format!("{0}: add --san '{0}' to include it", name.to_host())),
        _ => Some(format!("{}: it is not a name within {title}", text.escape_debug())),
    };
    let info = csr_info(der)?;
    let mut omitted = BTreeSet::new();
    // A common name may also describe a person or a device.
    if let Some(name) = info.subject.common_name()?
        && name.value().contains('.')
        && !name.value().contains(' ')
    {
        omitted.extend(host(&name.value()));
    }
    let attributes = info.attributes.iter().filter(|attribute| attribute.oid == ExtensionReq::OID);
    for value in attributes.flat_map(|attribute| attribute.values.iter()) {
        let ExtensionReq(extensions) = value.decode_as()?;
        for extension in extensions.iter().filter(|extension| extension.extn_id == SubjectAltName::OID) {
            let SubjectAltName(requested) = SubjectAltName::from_der(extension.extn_value.as_bytes())?;
            omitted.extend(requested.iter().filter_map(|name| match name {
                GeneralName::DnsName(name) => host(name.as_str()),
                other => {
                    let name = describe(other).unwrap_or_else(|| "a name of another type".into());
                    match name.parse::<IpAddr>().map(|address| Prefix::from(address).title()) {
                        Ok(reverse) if names.contains(&reverse) => None,
                        Ok(reverse) if Titles::Prefixes.covers(title, &reverse) => {
                            Some(format!("{name}: add --san {name} to include it"))
                        }
                        Ok(_) => Some(format!("{name}: an address needs a certificate from the title of its prefix")),
                        Err(_) => Some(format!("{name}: the CA certifies only DNS names and addresses")),
                    }
                }
            }));
        }
    }
    Ok(omitted)
}

fn describe(name: &GeneralName) -> Option<String> {
    match name {
        GeneralName::Rfc822Name(text) | GeneralName::UniformResourceIdentifier(text) => {
            Some(text.as_str().escape_debug().to_string())
        }
        GeneralName::IpAddress(octets) => {
            let v4 = <[u8; 4]>::try_from(octets.as_bytes()).map(IpAddr::from);
            let v6 = <[u8; 16]>::try_from(octets.as_bytes()).map(IpAddr::from);
            v4.or(v6).ok().map(|address| address.to_string())
        }
        _ => None,
    }
}
