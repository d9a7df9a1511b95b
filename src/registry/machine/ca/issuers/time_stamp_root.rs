//! Selects the chain that timestamps carry. There is only one, because OpenSSL does not try a second.

use std::collections::BTreeMap;

use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::ca::lifetime::Lifetime;
use torrens_registry::governance::authorities::{AuthoritySet, Issuer, IssuerCertificate};

const ROW: &[u8] = b"time-stamp-root";

/// The outside root that a quorum has chosen with `issuer-chain --timestamps`.
#[derive(Clone, Copy, Default)]
pub(crate) struct TimeStampRoot(pub Option<u32>);

impl TimeStampRoot {
    /// Returns `None` if the row is damaged.
    pub fn load(meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<Self> {
        meta.get(ROW).map(|row| codec::decode(row, usize::MAX)).transpose().ok().map(Self)
    }

    /// Returns the row to write, if the choice changes.
    pub fn set(&mut self, root: Option<u32>) -> Option<Row> {
        let row = || Row { table: Table::Meta, key: ROW.to_vec(), value: root.map(|root| codec::encode(&root)) };
        (std::mem::replace(&mut self.0, root) != root).then(row)
    }

    /// The chain to the chosen root, or else to one of the cluster's own, or else the default chain.
    pub fn chain<'a>(self, set: &AuthoritySet, issuer: &'a Issuer, time: Timestamp) -> Option<&'a IssuerCertificate> {
        let chains = set.chains(issuer, &[], Lifetime { not_before: time, not_after: time });
        chains.into_iter().min_by_key(|it| (Some(it.root) != self.0, set.is_outside(it.root)))
    }
}
