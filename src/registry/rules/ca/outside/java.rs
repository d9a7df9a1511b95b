//! Predicts where Java deviates from RFC 5280 when it merges name constraints.

use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;

use super::clients::ClientWarning;
use super::{CaCertificate, constraints_of};
use crate::ca::constraints::{address_bytes, address_of, range_of};
use crate::limits::MAX_CHAIN_CONSTRAINTS;
use torrens_zone::prefix::Prefix;

const DNS: &str = "DNS";
const IP: &str = "IP";

#[derive(Clone, PartialEq)]
struct Subtree {
    kind: &'static str,
    text: String,
    range: Option<Prefix>,
}

impl Subtree {
    fn read(subtree: &GeneralSubtree) -> Option<Self> {
        let (kind, host) = match &subtree.base {
            GeneralName::DnsName(host) => (DNS, host),
            GeneralName::Rfc822Name(host) => ("email", host),
            GeneralName::UniformResourceIdentifier(host) => ("URI", host),
            GeneralName::IpAddress(bytes) => {
                return range_of(bytes.as_bytes()).map(|it| Self { kind: IP, text: it.to_string(), range: Some(it) });
            }
            _ => return None,
        };
        Some(Self { kind, text: host.as_str().to_ascii_lowercase().escape_debug().to_string(), range: None })
    }

    fn contains(&self, other: &Self) -> bool {
        if let Some((own, other)) = self.range.zip(other.range) {
            return own.contains(other);
        }
        let is_below =
            |rest: &str| rest.is_empty() || self.text.starts_with('.') || self.kind == DNS && rest.ends_with('.');
        self.kind == other.kind && other.text.strip_suffix(&self.text).is_some_and(is_below)
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.contains(other) || other.contains(self)
    }
}

/// `path` omits the root, whose constraints Java ignores.
pub fn warnings(path: &[CaCertificate]) -> Vec<ClientWarning> {
    let (mut warnings, mut permitted, mut excluded) = (Vec::new(), Vec::new(), Vec::<Subtree>::new());
    let addresses = path.iter().map(|it| constraints_of(it).unwrap_or_default().addresses());
    let addresses = addresses.reduce(|a, b| a.intersection(&b)).unwrap_or_default();
    for (index, own) in path.iter().enumerate().rev() {
        let Ok(Some(constraints)) = own.extension::<NameConstraints>() else { continue };
        let mut warn =
            |clients, cause: &str| warnings.push(ClientWarning { clients, cause: own.describe(index, cause) });
        let [permits, excludes] = [constraints.permitted_subtrees, constraints.excluded_subtrees]
            .map(|subtrees| Vec::from_iter(subtrees.iter().flatten().filter_map(Subtree::read)));
        if permitted.len() + permits.len() > MAX_CHAIN_CONSTRAINTS {
            break;
        }
        permitted = merge(&permitted, &permits).unwrap_or_else(|cause| {
            warn("Java", &cause);
            permits
        });
        let is_mistaken = |range: &Prefix| in_other_family(*range).is_some_and(|it| addresses.overlaps(it));
        if let Some(range) = excludes.iter().filter_map(|it| it.range).find(is_mistaken) {
            warn("Java 17", &format!("excludes {range}, which Java also applies to addresses of the other family"));
        }
        let is_merged = !excluded.is_empty() && !excludes.is_empty();
        excluded.extend(excludes);
        let ranges = || excluded.iter().filter_map(|it| it.range);
        if is_merged && Prefix::ALL.iter().all(|family| ranges().any(|range| range == *family)) {
            warn("Java 17", "and a CA above it both have exclusions, and Java cannot merge those of all addresses");
        }
    }
    warnings
}

/// The addresses of the other family that start with the same bits.
fn in_other_family(range: Prefix) -> Option<Prefix> {
    let mut bytes = address_bytes(range.first());
    bytes.resize(if range.first().is_ipv4() { 16 } else { 4 }, 0);
    Prefix::new(address_of(&bytes)?, range.length().min(32)).ok()
}

/// Follows `GeneralSubtrees.intersect`. An error says what goes wrong with the lower certificate.
fn merge(upper: &[Subtree], lower: &[Subtree]) -> Result<Vec<Subtree>, String> {
    if upper.is_empty() {
        return Ok(lower.to_vec());
    }
    let (mut kept, mut narrowed) = (Vec::<Subtree>::new(), Vec::new());
    let first_match = |outer: &Subtree| lower.iter().find(|inner| inner.overlaps(outer));
    let matches: Vec<_> = upper.iter().map(first_match).collect();
    for (index, outer) in upper.iter().enumerate() {
        match matches[index] {
            Some(inner) if inner.contains(outer) => kept.push(outer.clone()),
            Some(inner) => narrowed.push(inner.clone()),
            None if lower.iter().all(|inner| inner.kind != outer.kind) => kept.push(outer.clone()),
            None if kept.iter().chain(matches[index..].iter().flatten().copied()).any(|it| it.kind == outer.kind) => {}
            None => {
                return Err(format!(
                    "permits nothing of {}:{}, which a CA above it permits. Have the root sign it directly",
                    outer.kind, outer.text
                ));
            }
        }
    }
    kept.extend(narrowed);
    for inner in lower {
        let is_permitted = upper.iter().all(|it| it.kind != inner.kind) || upper.iter().any(|it| it.contains(inner));
        if kept.iter().all(|it| it.kind != inner.kind) {
            kept.push(inner.clone());
        } else if [DNS, IP].contains(&inner.kind) && is_permitted && !kept.iter().any(|it| it.contains(inner)) {
            return Err(format!(
                "permits {}, which Java drops when it merges the constraints of a CA above. Have the root sign it directly",
                inner.text
            ));
        }
    }
    Ok(kept)
}
