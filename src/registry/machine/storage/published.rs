//! Reads the published zones before the rest of the state, so that a starting replica can already answer queries.
//!
//! They are served only if no row is missing or stale. Every write includes a checksum of these rows
//! ([`StateTree::published_sum`](torrens_store::tree::StateTree::published_sum)). [`super::recovery`] later verifies a
//! second checksum, of all rows.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::previous::PreviousState;
use crate::genesis::Genesis;
use crate::limits::MAX_GENESIS;
use crate::zones::zone_set::REMOVED_ROW;
use torrens_core::codec;
use torrens_core::rows::Table;
use torrens_driver::heads::Head;
use torrens_order::{BlockFault, RecoveryError};
use torrens_registry::directory::rules;
use torrens_registry::directory::state::{ZONES_ROW, ZoneRegistry};
use torrens_registry::protocol::progress::{DamagedState, PROGRESS_ROW, Progress};
use torrens_store::tree::RowSum;
use torrens_store::{Local, Read, StoreError};
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::{Gathering, SignedRrset, SignedZone};
use torrens_zone::view::View;

/// The latest published version of every zone.
pub struct Published {
    /// This includes the signed part of an incomplete first version.
    pub view: View,
    /// Whether the rows match their checksum. State sync stores none, and verifies the state root instead.
    pub is_whole: bool,
}

impl Published {
    /// The zones to serve. A zone whose first version is incomplete has no SOA record yet, and is left empty.
    pub fn shown(&self) -> View {
        let mut view = self.view.clone();
        for (apex, zone) in view.zones.iter_mut().filter(|(_, zone)| zone.serial().is_none()) {
            *zone = Arc::new(SignedZone::new(apex.clone()));
        }
        view
    }
}

/// The zones that may have signed rows in `store`: the active ones, and those that are still being deleted.
#[doc(hidden)]
pub fn apexes<R: Read>(genesis: &Genesis, store: &R) -> Result<Vec<Name>, RecoverError> {
    let Some(row) = store.get(Table::Meta, ZONES_ROW)? else {
        return Ok(genesis.zones.iter().map(|zone| zone.apex.clone()).collect());
    };
    let unreadable = || DamagedState("zones: unreadable".into());
    let zones: BTreeMap<Name, ZoneRegistry> = codec::decode(&row, usize::MAX).map_err(|_| unreadable())?;
    let mut apexes: Vec<Name> = zones.into_keys().collect();
    for (key, _) in store.scan(Table::Meta, REMOVED_ROW)? {
        let apex = key.strip_prefix(REMOVED_ROW).and_then(|apex| Name::from_wire(apex).ok());
        apexes.push(apex.ok_or_else(unreadable)?);
    }
    Ok(apexes)
}

/// Reads the published zones, and calls `seen` for every row.
pub fn read<R: Read>(genesis: &Genesis, store: &R, seen: &mut dyn FnMut()) -> Result<Published, RecoverError> {
    read_sharing(genesis, &PreviousState::default(), store, seen)
}

pub(super) fn read_sharing<R: Read>(
    genesis: &Genesis,
    previous: &PreviousState,
    store: &R,
    seen: &mut dyn FnMut(),
) -> Result<Published, RecoverError> {
    let mut view = View::starting(apexes(genesis, store)?);
    if let Some(progress) = store.get(Table::Meta, PROGRESS_ROW)? {
        let progress: Progress =
            codec::decode(&progress, usize::MAX).map_err(|_| DamagedState("progress: unreadable".into()))?;
        (view.height, view.agreed_time) = (progress.height, progress.agreed_time);
    }
    let mut found = RowSum::default();
    for (apex, zone) in &mut view.zones {
        *zone = Arc::new(read_zone(apex, previous.zones.get(apex).map(Arc::as_ref), store, &mut found, seen)?);
    }
    let written = store.local(Local::Published)?;
    let is_whole = match &written {
        Some(written) if *written != found.digest().0 => {
            return Err(DamagedState("the published RRsets do not match what was written".into()).into());
        }
        written => written.is_some(),
    };
    Ok(Published { view, is_whole })
}

pub(super) fn read_zone<R: Read>(
    apex: &Name,
    previous: Option<&SignedZone>,
    store: &R,
    sum: &mut RowSum,
    seen: &mut dyn FnMut(),
) -> Result<SignedZone, RecoverError> {
    let mut rows = Rows { apex, gathering: Gathering::new(apex.clone()).sharing(previous.cloned()), name: None };
    let mut is_readable = true;
    store.for_each_row(Table::Signed, apex.as_wire(), &mut |key, value| {
        seen();
        sum.add(Table::Signed, key, value);
        is_readable = rows.add(key, value).is_some();
        if is_readable { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    if !is_readable {
        return Err(DamagedState(format!("a published RRset of {apex} is unreadable")).into());
    }
    Ok(rows.zone())
}

/// Builds a zone from its rows. The rows of a name are consecutive, but the names are not in canonical order.
struct Rows<'a> {
    apex: &'a Name,
    gathering: Gathering,
    /// The current name, and its RRsets so far.
    name: Option<(Name, Vec<SignedRrset>)>,
}

impl Rows<'_> {
    fn add(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let (owner, signed) = read_row(self.apex, key, value)?;
        match &mut self.name {
            Some((name, rrsets)) if name.as_wire() == owner => rrsets.push(signed),
            _ => {
                let name = Name::from_wire(owner).ok().filter(|name| name.is_within(self.apex))?;
                self.end_name();
                self.name = Some((name, vec![signed]));
            }
        }
        Some(())
    }

    fn end_name(&mut self) {
        if let Some((name, rrsets)) = self.name.take() {
            self.gathering.add(&name, &rrsets);
        }
    }

    fn zone(mut self) -> SignedZone {
        self.end_name();
        self.gathering.zone()
    }
}

/// The owner in wire form, and the RRset.
fn read_row<'r>(apex: &Name, key: &'r [u8], value: &[u8]) -> Option<(&'r [u8], SignedRrset)> {
    let (owner, rtype) = key.strip_prefix(apex.as_wire())?.split_last_chunk::<2>()?;
    let signed: SignedRrset = codec::decode(value, MAX_GENESIS).ok()?;
    (Rtype(u16::from_be_bytes(*rtype)) == signed.rrset.rtype).then_some((owner, signed))
}

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    State(#[from] DamagedState),
    #[error(transparent)]
    Order(#[from] RecoveryError),
    #[error("a stored block is damaged: {0}")]
    Block(#[from] BlockFault),
    #[error(
        "this replica stopped earlier because its state diverged from the cluster's: at height {} its state root was \
         {}, but the other replicas signed {}. Keep a copy of the data directory, report the problem, and start this \
         replica once with --lost-disk",
        ours.height, ours.root, theirs.root
    )]
    Diverged { ours: Box<Head>, theirs: Box<Head> },
    #[error(transparent)]
    Outdated(#[from] Outdated),
}

/// The cluster has activated a protocol version that this release does not support.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the cluster has activated protocol version {rules} or later, but this release supports only versions up to {}. \
     Install a newer release and restart: no data is lost",
    rules::NEWEST
)]
pub struct Outdated {
    pub rules: u16,
}

impl RecoverError {
    /// Whether damage to the store can explain this error. So can a fault of the software.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Store(error) => matches!(error, StoreError::Corrupt { .. }),
            Self::State(_) | Self::Order(_) | Self::Block(_) => true,
            Self::Diverged { .. } | Self::Outdated(_) => false,
        }
    }
}
