use std::collections::BTreeMap;

use super::{Kind, invalid};
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::governance::Preview;
use torrens_registry::governance::denial::DenialChange;
use torrens_registry::signing::version::Chains;
use torrens_zone::name::Name;

fn check(change: &DenialChange, chains: Option<&Chains>) -> Result<(), String> {
    let DenialChange { zone, denial } = change;
    let chains = chains.ok_or_else(|| format!("{zone} is not a zone of this cluster"))?;
    if chains.wanted() == *denial {
        let state = if chains.is_switching() { "is already switching to" } else { "already uses" };
        return Err(format!("{zone} {state} {denial}"));
    }
    denial.check(zone).map_err(|error| error.to_string())
}

impl Kind for DenialChange {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        check(self, machine.zones.get(&self.zone).map(|zone| zone.chains()))
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        executed.rows.extend(machine.zones.get_mut(&self.zone).and_then(|zone| zone.set_denial(self.denial)));
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let chains = snapshot.denial_chains().get(&self.zone);
        match check(self, chains) {
            Ok(()) => self.preview_from(chains.map(Chains::wanted).unwrap_or_default()),
            Err(reason) => invalid(&reason),
        }
    }
}

impl Snapshot {
    /// Each zone's denial method, and the progress of a switch.
    #[doc(hidden)]
    pub fn denial_chains(&self) -> &BTreeMap<Name, Chains> {
        &self.zone_details().chains
    }
}
