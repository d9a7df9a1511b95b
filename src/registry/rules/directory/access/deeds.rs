//! Stores the steps of each title's deed in [`Table::History`], from protocol version 19.

use std::collections::BTreeMap;

use crate::directory::Directory;
use crate::directory::protection::Party;
use crate::directory::signed_forms::Step;
use crate::limits::DETAILS_PAGE;
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_zone::name::Name;

/// The signed bytes of each party's pending request, and under `None` those of the offer.
pub(in crate::directory) type Requests = BTreeMap<Option<Party>, Vec<u8>>;

impl Step {
    /// No name in wire format starts with this byte.
    pub const PREFIX: &[u8] = b"\xfd";

    pub fn key_prefix(title: &Name) -> Vec<u8> {
        [Self::PREFIX, title.as_wire()].concat()
    }

    pub fn key(title: &Name, index: u64) -> Vec<u8> {
        [&Self::key_prefix(title)[..], &(index / DETAILS_PAGE).to_be_bytes(), &[(index % DETAILS_PAGE) as u8]].concat()
    }
}

impl Directory {
    /// Unstable: the number of steps, including those of earlier registrations of the name.
    #[doc(hidden)]
    pub fn deed_length(&self, title: &Name) -> u64 {
        self.access.deed_length.get(title).copied().unwrap_or(0)
    }

    pub(in crate::directory) fn append_step(&mut self, title: &Name, step: &Step, rows: &mut Vec<Row>) {
        let index = self.deed_length(title);
        rows.push(Row::put(Table::History, Step::key(title, index), codec::encode(step)));
        rows.extend(self.access.deed_length.set(title, index.saturating_add(1)));
    }
}
