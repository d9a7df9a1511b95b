//! Makes a series of snapshots and views at a cost that does not depend on the number of idle zones.
//!
//! Both types have public `BTreeMap`s with an entry per zone, which cannot share structure. They are therefore
//! double-buffered: each value reuses the maps of the last but one, unless a reader still holds that.

use std::sync::Arc;

use super::{Machine, Snapshot};
use crate::zones::activity::{Revision, Zones};
use torrens_zone::view::View;

/// The buffers for one series. The machine may be replaced between calls.
#[derive(Default)]
pub struct Publisher {
    snapshots: Buffers<Snapshot>,
    views: Buffers<View>,
}

impl Publisher {
    /// Equivalent to [`Machine::snapshot`].
    pub fn snapshot(&mut self, machine: &Machine) -> Arc<Snapshot> {
        self.snapshots.next(&machine.zones, |earlier| machine.snapshot_from(earlier))
    }

    /// Equivalent to `extend(machine.view())`. `extend` may change only [`View::early`].
    pub fn view(&mut self, machine: &Machine, extend: impl FnOnce(View) -> View) -> Arc<View> {
        self.views.next(&machine.zones, |earlier| extend(machine.view_from(earlier)))
    }
}

struct Buffers<T> {
    front: Option<(Arc<T>, Revision)>,
    back: Option<(Arc<T>, Revision)>,
}

impl<T> Default for Buffers<T> {
    fn default() -> Self {
        Self { front: None, back: None }
    }
}

impl<T> Buffers<T> {
    fn next(&mut self, zones: &Zones, make: impl FnOnce(Option<(T, Revision)>) -> T) -> Arc<T> {
        if self.front.as_ref().is_some_and(|(_, revision)| !zones.continues(revision)) {
            *self = Self::default();
        }
        let earlier = self.back.take().and_then(|(value, revision)| Some((Arc::into_inner(value)?, revision)));
        let value = Arc::new(make(earlier));
        self.back = self.front.replace((Arc::clone(&value), zones.revision()));
        value
    }
}
