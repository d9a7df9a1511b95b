use super::{Kind, invalid};
use crate::machine::{Executed, Machine, Snapshot};
use crate::zones::zone_set::ZoneSet;
use torrens_core::time::Timestamp;
use torrens_registry::directory::Directory;
use torrens_registry::directory::rules::{WITH_FURTHER_SERVERS, WITH_PORTABLE_RECORDS};
use torrens_registry::governance::apex::{ApexChange, Plan};
use torrens_registry::governance::{Governance, Preview};

fn plan(change: &ApexChange, machine: &Machine) -> Result<Plan, String> {
    plan_in(change, &machine.directory, &machine.governance, &machine.zone_set, machine.rules.in_force())
}

fn plan_in(
    change: &ApexChange,
    directory: &Directory,
    governance: &Governance,
    zones: &ZoneSet,
    version: u16,
) -> Result<Plan, String> {
    let registry = zones.added.get(&change.zone).map_or(governance.founding_registry(), |added| added.registry);
    let mut plan = change.plan(directory, registry)?;
    if version >= WITH_FURTHER_SERVERS {
        plan.allow_further_servers(directory, &governance.configuration().members);
    }
    Ok(plan)
}

impl Kind for ApexChange {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        let plan = plan(self, machine)?;
        if machine.rules.in_force() >= WITH_PORTABLE_RECORDS {
            plan.check_portable().map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn notice(&self, machine: &Machine, now: Timestamp) -> u32 {
        let takes_title = |plan: &Plan| plan.converts_titles() && machine.governance.has_replaced_registry_key();
        let affects_owners = plan(self, machine).is_ok_and(|plan| plan.affects_owners() || takes_title(&plan));
        if affects_owners { machine.notice_period(&self.zone, now) } else { 0 }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let (Ok(plan), Some(zone)) = (plan(self, machine), machine.zones.get_mut(&self.zone)) else { return };
        let (names, rows) = plan.apply(&mut machine.directory);
        executed.rows.extend(rows);
        zone.queue_all(names);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let plan =
            plan_in(self, &snapshot.directory, snapshot.governance(), snapshot.zone_set(), snapshot.rules.in_force());
        plan.map_or_else(|reason| invalid(&reason), |plan| plan.preview(&snapshot.directory))
    }
}
