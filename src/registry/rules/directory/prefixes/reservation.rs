//! The addresses that only the registry can register.

use crate::directory::Directory;
use torrens_zone::internal::{AddressSet, addresses_named};
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

/// The addresses that these labels below `zone` stand for.
pub fn reserved_addresses<'a>(zone: &Name, labels: impl IntoIterator<Item = &'a String>) -> AddressSet {
    let names = labels.into_iter().filter_map(|label| zone.child(label.as_bytes()).ok());
    names.flat_map(|name| addresses_named(&name).prefixes().to_vec()).collect()
}

/// Whether `prefix` has addresses of a reserved label of `zone`, or of a classless zone of the cluster inside it.
pub(crate) fn is_reserved(directory: &Directory, zone: &Name, prefix: Prefix) -> bool {
    let mut inner = directory.zones().keys().filter(|inner| *inner != zone && inner.is_within(zone));
    reserved_addresses(zone, &directory.operator_names(zone).reserved).overlaps(prefix)
        || inner.any(|inner| addresses_named(inner).overlaps(prefix))
}
