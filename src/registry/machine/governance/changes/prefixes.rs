//! Neither proposal has a notice period: no owner loses a name or a certificate.

use super::{Kind, invalid};
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::directory::rules::{WITH_EXACT_IMPORTS, WITH_KEPT_DELEGATIONS};
use torrens_registry::governance::Preview;
use torrens_registry::governance::prefixes::{CertifiedAddresses, TitlesChange};
use torrens_zone::internal::AddressSet;
use torrens_zone::prefix::Titles;

impl Kind for TitlesChange {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        machine.directory.check_switch(&self.zone, self.titles)?;
        let wildcard = self.zone.child(b"*").ok().filter(|wildcard| machine.directory.title(wildcard).is_some());
        match wildcard.filter(|_| self.titles == Titles::Prefixes && machine.rules.in_force() >= WITH_EXACT_IMPORTS) {
            Some(wildcard) => Err(format!(
                "the title {wildcard} would answer for the addresses of other titles: its owner must release it first"
            )),
            None => Ok(()),
        }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        executed.rows.extend(machine.directory.switch_titles(&self.zone, self.titles));
        let (rules, progress) = (machine.rules.in_force(), &machine.core.progress);
        let Some(zone) = machine.zones.get_mut(&self.zone).filter(|_| rules >= WITH_KEPT_DELEGATIONS) else { return };
        for applied in machine.directory.add_aliases(&self.zone, (progress.agreed_time, progress.position), rules) {
            executed.rows.extend(applied.rows);
            zone.queue_all(applied.dirty.into_keys());
        }
    }

    /// The check reads every title, so a preview omits it.
    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let mut preview = Preview::default();
        preview.replace("titles", snapshot.directory.titles_of(&self.zone), self.titles);
        preview.note("Existing titles keep their owners and records.");
        let is_at_once = snapshot.rules.in_force() >= WITH_KEPT_DELEGATIONS;
        preview.note(match self.titles {
            Titles::Prefixes => format!(
                "Owners can then register any free prefix in the zone. Their certificates are for addresses, in the \
                 ranges that `certified-addresses` enables, and no longer for reverse names. A delegated prefix \
                 longer than /24 gets its aliases {}.",
                if is_at_once { "at once" } else { "with its owner's next change" }
            ),
            Titles::Names => "The zone's addresses can no longer get certificates.".into(),
        });
        preview
    }
}

impl Kind for CertifiedAddresses {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        CertifiedAddresses::check(&self.by_zone(&machine.directory, machine.rules.in_force()), &machine.directory)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let ranges = self.by_zone(&machine.directory, machine.rules.in_force()).ranges;
        executed.rows.extend(machine.directory.set_certified_ranges(&ranges));
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let by_zone = self.by_zone(&snapshot.directory, snapshot.rules.in_force());
        if let Err(reason) = CertifiedAddresses::check(&by_zone, &snapshot.directory) {
            return invalid(&reason);
        }
        let (mut preview, after) = (Preview::default(), AddressSet::from_iter(&self.ranges));
        let before = AddressSet::from_iter(snapshot.directory.certified_ranges());
        before.difference(&after).prefixes().iter().for_each(|range| preview.remove(range));
        after.difference(&before).prefixes().iter().for_each(|range| preview.add(range));
        preview.note("The owner of a prefix gets certificates for its addresses, without proving that it routes them.");
        if !before.is_subset(&after) {
            preview.note("Existing certificates stay valid until they expire.");
        }
        for range in self.ranges.iter().filter(|range| !snapshot.authorities().permits_range(**range)) {
            preview.note(format!(
                "No chain permits all of {range} yet: that needs a new root (`add-root`) or an outside chain \
                 (`issuer-chain`)."
            ));
        }
        preview
    }
}
