//! Which ACME order and account each certificate belongs to.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::Certificates;
use crate::ca::revocations::Revocations;
use crate::limits::MAX_CERTIFICATES_WITH_REVOKED;
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::ca::Uses;
use torrens_registry::ca::acme::Order;
use torrens_registry::ca::certificate::subject_in;
use torrens_registry::ca::crl::Serial;
use torrens_registry::directory::rules::{WITH_ACCESS_CONTROL, WITH_ACME_ACCOUNTS};
use torrens_registry::internal::access::AliasTargets;
use torrens_zone::name::Name;

/// Follows the thumbprint of an account that a previous owner of the title authorized. This is consensus state.
const FORMER: &str = " of a former owner";

/// The parts of an order's URL that its certificate does not contain.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Details {
    until: Timestamp,
    number: [u8; 16],
    days: Option<u8>,
    uses: Option<u8>,
}

#[derive(Clone)]
struct Finalized {
    order: Digest,
    account: Arc<str>,
    /// Stored from [`WITH_ACME_ACCOUNTS`] on.
    details: Option<Details>,
    /// Stored from [`WITH_ACCESS_CONTROL`] on.
    targets: Option<AliasTargets>,
}

#[derive(Clone, Default)]
pub(super) struct Orders {
    positions: OrdMap<Digest, u64>,
    by_position: OrdMap<u64, Finalized>,
    of_account: OrdSet<(Arc<str>, u64)>,
}

impl Orders {
    fn put(&mut self, position: u64, finalized: Finalized) -> Row {
        let mut value = codec::encode(&(position, &*finalized.account));
        value.extend(finalized.details.iter().flat_map(codec::encode));
        value.extend(finalized.targets.iter().flat_map(codec::encode));
        let row = Row::put(Table::Certificate, finalized.order.0, value);
        self.insert(position, finalized);
        row
    }

    fn insert(&mut self, position: u64, mut finalized: Finalized) {
        let _ = self.remove(position);
        // All of an account's certificates share one copy of its thumbprint.
        let next = self.of_account.range((Arc::clone(&finalized.account), 0)..).next();
        if let Some((shared, _)) = next.filter(|(account, _)| *account == finalized.account) {
            finalized.account = Arc::clone(shared);
        }
        self.positions.insert(finalized.order, position);
        self.of_account.insert((Arc::clone(&finalized.account), position));
        self.by_position.insert(position, finalized);
    }

    fn detach_if(&mut self, position: u64, is_selected: impl Fn(&str) -> bool) -> Option<Row> {
        let finalized = self.by_position.get(&position).filter(|it| is_selected(&it.account))?;
        let account = format!("{}{FORMER}", finalized.account.trim_end_matches(FORMER)).into();
        let finalized = Finalized { account, ..finalized.clone() };
        Some(self.put(position, finalized))
    }

    pub fn remove(&mut self, position: u64) -> Option<Row> {
        let Finalized { order, account, .. } = self.by_position.remove(&position)?;
        self.positions.remove(&order);
        self.of_account.remove(&(account, position));
        Some(Row::delete(Table::Certificate, order.0))
    }

    pub fn load(&mut self, order: Digest, value: &[u8]) -> Option<()> {
        let (position, account, details, targets) = codec::decode::<(u64, String)>(value, usize::MAX)
            .map(|(position, account)| (position, account, None, None))
            .or_else(|_| {
                codec::decode(value, usize::MAX)
                    .map(|(position, account, details)| (position, account, Some(details), None))
            })
            .or_else(|_| {
                codec::decode(value, usize::MAX)
                    .map(|(position, account, details, targets)| (position, account, Some(details), Some(targets)))
            })
            .ok()?;
        self.insert(position, Finalized { order, account: account.into(), details, targets });
        Some(())
    }

    /// The positions of the account's certificates below `before`, newest first.
    fn of_account(&self, account: &str, before: u64) -> impl Iterator<Item = u64> {
        let account: Arc<str> = account.into();
        self.of_account.range((Arc::clone(&account), 0)..(account, before)).rev().map(|(_, position)| *position)
    }
}

impl Certificates {
    /// The position at which this order was finalized, if it was.
    pub fn of_order(&self, order: &Digest) -> Option<u64> {
        self.orders.positions.get(order).copied()
    }

    /// The thumbprint of the ACME account that ordered the certificate at `position`, or `None` if the owner did.
    pub fn account(&self, position: u64) -> Option<&str> {
        self.orders.by_position.get(&position).map(|finalized| &*finalized.account)
    }

    /// Unstable: where aliases led the challenges of the ACME certificate at `position`, if that was recorded.
    #[doc(hidden)]
    pub fn alias_targets(&self, position: u64) -> Option<&AliasTargets> {
        self.orders.by_position.get(&position)?.targets.as_ref()
    }

    /// Whether any stored certificate was ordered by the account with this thumbprint.
    #[doc(hidden)]
    pub fn has_ordered(&self, account: &str) -> bool {
        self.orders.of_account(account, u64::MAX).next().is_some()
    }

    /// The account's finalized orders at positions below `before`, newest first. The order is `None` if it predates
    /// protocol version 15.
    #[doc(hidden)]
    pub fn orders_of(&self, account: &str, before: u64) -> impl Iterator<Item = (u64, Option<Order>)> {
        self.orders.of_account(account, before).map(|position| (position, self.order(position)))
    }

    fn order(&self, position: u64) -> Option<Order> {
        let Details { until, number, days, uses } = self.orders.by_position.get(&position)?.details?;
        let names = subject_in(self.to_be_signed(position)?)?;
        Some(Order { names, until, number, days, uses: uses.and_then(Uses::of_code) })
    }

    /// Records that `account` finalized `order` at `position`.
    pub(crate) fn note_order(
        &mut self,
        order: &Order,
        account: String,
        targets: Option<AliasTargets>,
        position: u64,
        rules: u16,
    ) -> Row {
        let &Order { until, number, days, uses, .. } = order;
        let details = Details { until, number, days, uses: uses.map(|uses| uses as u8) };
        let details = (rules >= WITH_ACME_ACCOUNTS).then_some(details);
        let targets = targets.filter(|_| rules >= WITH_ACCESS_CONTROL);
        self.orders.put(position, Finalized { order: order.digest(), account: account.into(), details, targets })
    }

    /// The title of the newest unrevoked certificate that the account ordered.
    pub(crate) fn title_of_account(&self, account: &str, revocations: &Revocations) -> Option<&Name> {
        let mut ordered = self.orders.of_account(account, u64::MAX).take(MAX_CERTIFICATES_WITH_REVOKED);
        let position = ordered.find(|position| self.is_unrevoked(*position, revocations))?;
        self.by_position.get(&position).map(|certificate| &certificate.title)
    }

    /// Detaches the title's certificates from the accounts that ordered them, when the title gets a new owner.
    pub(crate) fn detach_accounts(&mut self, title: &Name) -> Vec<Row> {
        self.detach_accounts_if(title, |_| true)
    }

    /// The same for the accounts whose thumbprint is selected.
    pub(crate) fn detach_accounts_if(&mut self, title: &Name, is_selected: impl Fn(&str) -> bool) -> Vec<Row> {
        let positions: Vec<u64> = self.of_title(title).map(|(position, ..)| position).collect();
        positions.into_iter().filter_map(|position| self.orders.detach_if(position, &is_selected)).collect()
    }

    /// The same for one certificate.
    pub(crate) fn detach_account(&mut self, serial: &Serial) -> Option<Row> {
        let (position, ..) = self.find(serial)?;
        self.orders.detach_if(position, |account| !account.ends_with(FORMER))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alias_targets_are_stored_from_version_18_and_survive_a_restart() {
        let names = vec![Name::parse("auth.alice.example.", None).unwrap()];
        let order = Order { names: names.clone(), until: Timestamp(7), number: [1; 16], days: None, uses: None };
        for targets in [AliasTargets::default(), AliasTargets::new(names)] {
            for rules in [WITH_ACME_ACCOUNTS - 1, WITH_ACCESS_CONTROL - 1, WITH_ACCESS_CONTROL] {
                let row = Certificates::default().note_order(&order, "one".into(), Some(targets.clone()), 1, rules);
                let mut loaded = Certificates::default();
                loaded.orders.load(order.digest(), &row.value.unwrap()).unwrap();
                assert_eq!(loaded.alias_targets(1), (rules == WITH_ACCESS_CONTROL).then_some(&targets));
            }
        }
    }
}
