//! What a successor keeps of its predecessor's operation: the schedules, and the returning members' HTTPS consents.
//!
//! This depends on the successor's plan, so it is added to the [`Inheritance`] after the rows have been selected.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Inheritance, unreadable};
use crate::ca::acme::account_keys::AccountKeys;
use crate::ca::acme::replica_accounts::{self, Context, ReplicaAccounts};
use crate::ca::issuers::Issuers;
use crate::genesis::Genesis;
use crate::governance::configuration::founding_governance;
use crate::machine::{Executed, Machine, load_directory};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_registry::governance::Member;
use torrens_registry::governance::authorities::RootCrlLifetime;
use torrens_registry::protocol::progress::DamagedState;
use torrens_state::Epochal;
use torrens_state::epochs::{EPOCHS_ROW, Epochs};
use torrens_zone::name::Name;

/// The key of the row in the inheritance's [`Table::Meta`]. It does not become part of the state.
pub(super) const ROW: &[u8] = b"handover";

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Handover {
    /// Seconds between automatic refreshes.
    pub refresh_interval: Option<u32>,
    /// `None` stands for the default.
    pub root_crl_days: Option<u32>,
    accounts: ReplicaAccounts,
}

/// A member of the predecessor that is a founder of the successor.
pub struct Returning {
    pub member: Member,
    pub seat: ReplicaId,
    pub link_key: PublicKey,
}

impl Handover {
    /// Reads the predecessor's state at consensus time `now`. `returning` selects among its members.
    pub fn new(
        genesis: &Genesis,
        tables: &BTreeMap<Table, TableRows>,
        now: Timestamp,
        returning: impl FnOnce(&[Member]) -> Vec<Returning>,
    ) -> Result<Self, DamagedState> {
        let table = |table| tables.get(&table).cloned().unwrap_or_default();
        let meta: BTreeMap<Vec<u8>, Vec<u8>> = table(Table::Meta).into_iter().collect();
        let damaged = || unreadable(Table::Meta);
        let epochs = meta.get(EPOCHS_ROW).map(|row| codec::decode::<Epochs>(row, usize::MAX)).transpose();
        let refresh_interval = epochs.map_err(|_| damaged())?.and_then(|epochs| epochs.refresh_interval);

        let mut issuers = Issuers::new(genesis).map_err(|_| damaged())?;
        let default_days = issuers.set().root_crl_days();
        issuers.load(&meta).ok_or_else(damaged)?;
        let root_crl_days = Some(issuers.set().root_crl_days()).filter(|days| *days != default_days);

        let mut governance = founding_governance(genesis);
        governance.load(&meta).ok_or_else(damaged)?;
        let (configuration, directory) = (governance.configuration(), load_directory(genesis, None, &meta, table)?);
        let keys = AccountKeys::load(&table(Table::AccountKey)).ok_or_else(|| unreadable(Table::AccountKey))?;
        let accounts = ReplicaAccounts::load(&meta).ok_or_else(damaged)?;
        let context = Context { accounts: &accounts, directory: &directory, keys: &keys, now };
        let carry = |it: Returning| (it.seat, context.carry(&it.member, it.link_key, configuration.registry));
        let accounts = ReplicaAccounts(returning(&configuration.members).into_iter().map(carry).collect());
        Ok(Self { refresh_interval, root_crl_days, accounts })
    }

    /// Each name that a founder can order certificates for, with that founder's seat.
    pub fn consents(&self) -> impl Iterator<Item = (ReplicaId, &Name)> {
        self.accounts.0.iter().flat_map(|(seat, account)| account.names().map(move |name| (*seat, name)))
    }

    pub fn add_to(&self, inheritance: &mut Inheritance) {
        let meta = inheritance.tables.entry(Table::Meta).or_default();
        let at = meta.partition_point(|(key, _)| key.as_slice() < ROW);
        meta.insert(at, (ROW.to_vec(), codec::encode(self)));
    }

    /// Applies it to the successor's first state, and returns the rows.
    pub(super) fn apply(self, machine: &mut Machine) -> Vec<Row> {
        let mut executed = Executed::default();
        if self.refresh_interval.is_some() {
            machine.schedule_refreshes(self.refresh_interval, &mut executed);
        }
        if let Some(days) = self.root_crl_days {
            // An invalid lifetime leaves the default.
            executed.rows.extend(machine.issuers.change(|set| _ = RootCrlLifetime { days }.apply(set)));
        }
        executed.rows.push(Row::put(Table::Meta, replica_accounts::ROW, codec::encode(&self.accounts)));
        machine.replica_accounts = self.accounts.into();
        executed.rows
    }
}
