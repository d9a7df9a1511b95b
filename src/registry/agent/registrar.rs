//! Decides which unregistered names the agent registers with the registry key, when an update adds records to them.
//!
//! Replicas let that key register reserved names. The agent must not, because a DHCP client chooses its own host name.

use torrens_client::report::proposals::ConfigurationReport;
use torrens_registry::directory::operator_names::RESERVED_BY_DEFAULT;
use torrens_registry::internal::reserved_addresses;
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rdata::names_in;
use torrens_zone::rrset::Rtype;

/// Whether a title stands for an address or a network in a reverse zone.
pub(crate) fn is_address(title: &Name) -> bool {
    let is_in = |tree| Name::parse(tree, None).is_ok_and(|tree| title.is_within(&tree));
    let label = first_label(title);
    is_in("in-addr.arpa.") && label.parse::<u8>().is_ok_and(|octet| octet.to_string() == label)
        || is_in("ip6.arpa.") && matches!(label.as_bytes(), [nibble] if nibble.is_ascii_hexdigit())
}

fn first_label(name: &Name) -> &str {
    name.labels().next().and_then(|label| std::str::from_utf8(label).ok()).unwrap_or_default()
}

/// Whether only a person may register the title. A zone from an early release reserves nothing, so the default list
/// always applies.
pub fn is_reserved(title: &Name, settings: &ConfigurationReport) -> bool {
    let above = settings.zones.iter().filter(|it| it.zone != *title && title.is_within(&it.zone));
    let Some(zone) = above.max_by_key(|it| it.zone.label_count()) else { return true };
    let Ok(records) = parse_records(&zone.records, &zone.zone, 0) else { return true };
    // The owner of a host that the operators' records point to would receive the zone's mail or queries.
    let rrsets = records.iter().map(|(_, rrset)| rrset).filter(|rrset| rrset.rtype != Rtype::SOA);
    let mut targets = rrsets.flat_map(|rrset| rrset.rdatas().iter().flat_map(|rdata| names_in(rrset.rtype, rdata)));
    let label = first_label(title);
    let is_listed = match Prefix::of_title(title).filter(|_| Prefix::of_zone(&zone.zone).is_some()) {
        Some(prefix) => reserved_addresses(&zone.zone, &zone.reserved_names).overlaps(prefix),
        None => zone.reserved_names.iter().any(|reserved| reserved == label),
    };
    label.starts_with(['_', '*'])
        || RESERVED_BY_DEFAULT.contains(&label)
        || is_listed
        || targets.any(|target| target.is_within(title))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_octets_and_nibbles_are_addresses() {
        let is = |text| is_address(&Name::parse(text, None).unwrap());
        assert!(["20.2.0.192.in-addr.arpa.", "70.64/26.2.0.192.in-addr.arpa.", "a.8.ip6.arpa."].into_iter().all(is));
        assert!(!["256.10.in-addr.arpa.", "01.10.in-addr.arpa.", "ab.ip6.arpa.", "20.example."].into_iter().any(is));
    }
}
