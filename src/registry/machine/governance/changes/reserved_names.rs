use super::Kind;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::directory::rules::WITH_ADDRESS_SETS;
use torrens_registry::governance::Preview;
use torrens_registry::governance::reserved_names::ReservedNamesChange;
use torrens_registry::internal::reserved_addresses;
use torrens_zone::prefix::Titles;

impl Kind for ReservedNamesChange {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        self.result(&machine.directory).map(drop)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let Ok(reserved) = self.result(&machine.directory) else { return };
        executed.rows.push(machine.directory.set_reserved(&self.zone, reserved));
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (zone, directory) = (&self.zone, &snapshot.directory);
        let mut preview = ReservedNamesChange::preview(self, directory);
        if let (Titles::Prefixes, Ok(labels)) = (directory.titles_of(zone), self.result(directory)) {
            preview.note(match snapshot.rules.in_force() >= WITH_ADDRESS_SETS {
                true => format!(
                    "The labels then reserve {}. Registered prefixes keep their owners.",
                    reserved_addresses(zone, &labels)
                ),
                false => format!(
                    "Before protocol version {WITH_ADDRESS_SETS}, the addresses of a reserved label can still be \
                     registered as longer or shorter prefixes."
                ),
            });
        }
        preview
    }
}
