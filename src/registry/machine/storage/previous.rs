//! The state that a replica still serves while it loads a synced one. The two share the titles and signed names that are
//! equal, so that state sync does not double the replica's memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::machine::Machine;
use crate::zones::ZoneMachine;
use torrens_registry::directory::Directory;
use torrens_zone::name::Name;
use torrens_zone::signed::SignedZone;

/// The default shares nothing.
#[derive(Default)]
pub struct PreviousState {
    pub(crate) directory: Option<Directory>,
    pub(crate) zones: BTreeMap<Name, Arc<SignedZone>>,
}

impl PreviousState {
    /// Also frees the parts of `machine` that readers do not need. It must never execute again.
    pub fn retire(machine: &mut Machine) -> Self {
        machine.zones.values_mut().for_each(ZoneMachine::retire);
        Self { directory: Some(machine.directory.clone()), zones: machine.view().zones }
    }
}
