//! The state of access control, in rows of [`Table::Meta`]. Released clients decode a title's own rows in receipts, so
//! those cannot grow.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Serial;
use super::blocked::BlockedKey;
use super::challenges::AcmeScope;
use super::consents::RemovedConsents;
use super::deeds::Requests;
use super::details::Fact;
use super::endorsements::{Endorsements, StoredEndorsement};
use super::grant::{GrantId, Record};
use super::recent::Recent;
use super::withdrawn::{GrantTag, Withdrawal};
use crate::directory::Directory;
use crate::directory::protection::Party;
use crate::directory::safeguards::deed_meter::{DeedMeter, StepCost};
use crate::directory::signed_forms::Step;
use torrens_core::codec;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::{Row, Table};
use torrens_zone::name::Name;

/// The prefix of all keys. A letter and the title's name follow.
pub const ACCESS_ROWS: &[u8] = b"access/";

/// What each party's pending request keeps, if it reports a theft.
pub(in crate::directory) type Thefts = BTreeMap<Party, BTreeSet<GrantId>>;

#[derive(Clone, PartialEq, Default, Debug)]
pub(in crate::directory) struct AccessStore {
    pub recent: ByTitle<Recent, b'r'>,
    pub thefts: ByTitle<Thefts, b't'>,
    pub blocked: ByTitle<Vec<BlockedKey>, b'b'>,
    pub removed_consents: ByTitle<RemovedConsents, b'c'>,
    pub withdrawn: ByTitle<Vec<GrantTag>, b'w'>,
    /// The latest page of details, and the number of its rows. Like the history, it outlasts the title.
    pub details_page: ByTitle<(u64, u8), b'p'>,
    /// One value for all titles, under the root name.
    pub details_since: ByTitle<u64, b's'>,
    /// These two outlast the title too.
    pub deed_length: ByTitle<u64, b'd'>,
    pub deed_meter: ByTitle<DeedMeter, b'm'>,
    pub requests: ByTitle<Requests, b'q'>,
    pub endorsements: Endorsements,
}

/// New values for one title. `None` leaves a value unchanged.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(in crate::directory) struct AccessChange {
    pub recent: Option<Box<Recent>>,
    pub thefts: Option<Thefts>,
    pub blocked: Option<Vec<BlockedKey>>,
    pub removed_consents: Option<RemovedConsents>,
    pub ended: EndedAccess,
    /// The signers after the first, if the protocol version records [details](super::details).
    pub cosigners: Option<Vec<PublicKey>>,
    /// Those that do not follow from the title's two versions.
    pub facts: Vec<Fact>,
    pub withdrawal: Withdrawal,
    /// The grants that a withdrawal names, and that an ordinary edit has deleted first.
    pub already_deleted: BTreeSet<Record>,
    pub step: Option<Box<Step>>,
    pub step_cost: Option<StepCost>,
    pub deed_meter: Option<Box<DeedMeter>>,
    pub requests: Option<Requests>,
    /// An owner name with all its endorsements.
    pub endorsed: Option<(Name, Vec<StoredEndorsement>)>,
}

/// What an operation ends in the CA's state.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct EndedAccess {
    /// Whether the title's validated ACME challenges end.
    pub authorizations: bool,
    pub certificates: Vec<Serial>,
    pub removed: Option<RemovedGrants>,
    /// If set, every other certificate of the title is revoked.
    pub all_certificates_except: Option<BTreeSet<GrantId>>,
    /// The number of aliases and records that were examined, for metering.
    pub examined: usize,
}

/// What may have authorized ACME orders since the signers of a removal last looked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemovedGrants {
    /// The position of the newest certificate that they saw.
    pub reviewed: u64,
    pub consents: BTreeSet<Record>,
    /// The thumbprints of further accounts.
    pub accounts: BTreeSet<String>,
    pub delegations: AcmeScope,
}

/// One row per title whose value is not the default.
#[derive(Clone, PartialEq, Default, Debug)]
pub(in crate::directory) struct ByTitle<T, const LETTER: u8>(OrdMap<Name, Arc<T>>);

impl<T: PartialEq + Default + Serialize + DeserializeOwned, const LETTER: u8> ByTitle<T, LETTER> {
    pub fn get(&self, title: &Name) -> Option<&T> {
        self.0.get(title).map(|value| &**value)
    }

    pub fn set(&mut self, title: &Name, value: T) -> Option<Row> {
        let value = (value != T::default()).then_some(value);
        if self.get(title) == value.as_ref() {
            return None;
        }
        let key = [ACCESS_ROWS, &[LETTER], title.as_wire()].concat();
        let row = Row { table: Table::Meta, key, value: value.as_ref().map(codec::encode) };
        match value {
            Some(value) => self.0.insert(title.clone(), Arc::new(value)),
            None => self.0.remove(title),
        };
        Some(row)
    }

    fn load(meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<Self> {
        let (prefix, mut values) = ([ACCESS_ROWS, &[LETTER]].concat(), OrdMap::new());
        for (key, value) in meta.range(prefix.clone()..) {
            let Some(title) = key.strip_prefix(prefix.as_slice()) else { break };
            values.insert(Name::from_wire(title).ok()?, Arc::new(codec::decode(value, usize::MAX).ok()?));
        }
        Some(Self(values))
    }
}

impl AccessStore {
    pub fn apply(&mut self, title: &Name, change: AccessChange, rows: &mut Vec<Row>) {
        rows.extend(change.recent.and_then(|recent| self.recent.set(title, *recent)));
        rows.extend(change.thefts.and_then(|thefts| self.thefts.set(title, thefts)));
        rows.extend(change.blocked.and_then(|blocked| self.blocked.set(title, blocked)));
        rows.extend(change.removed_consents.and_then(|consents| self.removed_consents.set(title, consents)));
        rows.extend(change.deed_meter.and_then(|meter| self.deed_meter.set(title, *meter)));
        rows.extend(change.requests.and_then(|requests| self.requests.set(title, requests)));
        rows.extend(change.endorsed.map(|(owner, list)| self.endorsements.set(title, &owner, list)));
    }

    /// Deletes the rows of a title that has ended.
    pub fn forget(&mut self, title: &Name, rows: &mut Vec<Row>) {
        rows.extend(self.recent.set(title, Recent::default()));
        rows.extend(self.thefts.set(title, Thefts::new()));
        rows.extend(self.blocked.set(title, Vec::new()));
        rows.extend(self.removed_consents.set(title, RemovedConsents::default()));
        rows.extend(self.withdrawn.set(title, Vec::new()));
        rows.extend(self.requests.set(title, Requests::new()));
        self.endorsements.forget(title, rows);
    }
}

impl Directory {
    /// Unstable: reads its rows from all of [`Table::Meta`]. Returns `None` if one is damaged.
    #[doc(hidden)]
    pub fn load_access(&mut self, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<()> {
        self.access = AccessStore {
            recent: ByTitle::load(meta)?,
            thefts: ByTitle::load(meta)?,
            blocked: ByTitle::load(meta)?,
            removed_consents: ByTitle::load(meta)?,
            withdrawn: ByTitle::load(meta)?,
            details_page: ByTitle::load(meta)?,
            details_since: ByTitle::load(meta)?,
            deed_length: ByTitle::load(meta)?,
            deed_meter: ByTitle::load(meta)?,
            requests: ByTitle::load(meta)?,
            endorsements: Endorsements::load(meta)?,
        };
        Some(())
    }

    /// Unstable: what the party's pending request keeps, if it reports a theft.
    #[doc(hidden)]
    pub fn pending_theft(&self, title: &Name, party: Party) -> Option<&BTreeSet<GrantId>> {
        self.access.thefts.get(title)?.get(&party)
    }
}
