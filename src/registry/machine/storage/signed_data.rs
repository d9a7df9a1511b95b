//! Reads the signed zones and CRLs for a replica that cannot load its state. It decodes as few rows as possible, and leaves
//! out only the zone or CRL that an unreadable row belongs to.

use std::sync::Arc;

use super::published::{self, Published, RecoverError};
use crate::ca::revocations::issuer_of_crl_row;
use crate::genesis::Genesis;
use crate::zones::zone_set::{CHANGES_ROW, REMOVED_ROW};
use torrens_core::codec;
use torrens_core::rows::Table;
use torrens_driver::internal::{is_intact, may_serve};
use torrens_registry::governance::authorities::{AUTHORITIES_ROW, AuthoritySet, CrlName, EXTENDED_AUTHORITIES_ROW};
use torrens_registry::protocol::progress::DamagedState;
use torrens_store::serve::for_each_row_of;
use torrens_store::tree::RowSum;
use torrens_store::{Read, StoreError};
use torrens_zone::view::View;

pub struct SignedZones {
    pub view: View,
    /// How often zones were added or removed, which determines the serial of the catalog zone.
    pub changes: u32,
}

/// The latest signed version of each zone.
pub fn read_zones(genesis: &Genesis, store: &impl Read) -> Result<SignedZones, RecoverError> {
    if !may_serve(store)? {
        return Ok(SignedZones { view: View::withheld(), changes: 0 });
    }
    let published = match published::read(genesis, store, &mut || {}) {
        Ok(published) if published.is_whole => published,
        _ if !is_intact(store)? => return Err(DamagedState("the rows do not match what was written".into()).into()),
        Ok(published) => published,
        Err(_) => readable_zones(genesis, store)?,
    };
    let mut view = published.shown();
    let removed = store.scan(Table::Meta, REMOVED_ROW)?;
    view.zones.retain(|apex, _| !removed.iter().any(|(key, _)| key.strip_prefix(REMOVED_ROW) == Some(apex.as_wire())));
    let changes = store.get(Table::Meta, CHANGES_ROW)?.and_then(|row| codec::peek(&row));
    Ok(SignedZones { view, changes: changes.unwrap_or(0) })
}

fn readable_zones(genesis: &Genesis, store: &impl Read) -> Result<Published, RecoverError> {
    let mut view = View::starting(published::apexes(genesis, store)?);
    for (apex, zone) in &mut view.zones {
        if let Ok(read) = published::read_zone(apex, None, store, &mut RowSum::default(), &mut || {}) {
            *zone = Arc::new(read);
        }
    }
    Ok(Published { view, is_whole: false })
}

/// The latest CRL of each issuer and root, in DER.
pub fn read_crls(genesis: &Genesis, store: &impl Read) -> Result<Vec<(CrlName, Vec<u8>)>, StoreError> {
    let mut crls = Vec::new();
    if !may_serve(store)? {
        return Ok(crls);
    }
    for_each_row_of(store, Table::Revoked, |key, der| {
        let issuer = issuer_of_crl_row(key).filter(|_| !der.is_empty());
        crls.extend(issuer.map(|issuer| (CrlName::Issuer(issuer), der.to_vec())));
    })?;
    let set = match (store.get(Table::Meta, EXTENDED_AUTHORITIES_ROW)?, store.get(Table::Meta, AUTHORITIES_ROW)?) {
        (Some(row), _) => AuthoritySet::from_extended_row(&row),
        (None, Some(row)) => AuthoritySet::from_row(&row),
        (None, None) => genesis.authority_set().ok(),
    };
    let roots = set.iter().flat_map(|set| &set.roots);
    crls.extend(roots.filter_map(|root| Some((CrlName::Root(root.number), root.crl.as_ref()?.der.to_vec()))));
    Ok(crls)
}
