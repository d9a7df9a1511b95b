//! The proposals that retire a root.

use super::{Kind, invalid};
use crate::ca::issuers::TimeStampRoot;
use crate::limits::{MAX_CERTIFICATE_DAYS, ROOT_PREPUBLICATION_S};
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::governance::Preview;
use torrens_registry::governance::authorities::{AuthoritySet, Coverage, RetireRoot};
use torrens_registry::internal::PlannedRetirement;
use torrens_zone::prefix::Titles;

impl Kind for RetireRoot {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        self.apply_with_fallback(&mut machine.authorities().clone(), &Coverage::of(&machine.directory), &[], now)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let now = machine.core.progress.agreed_time;
        let (coverage, urls) = (Coverage::of(&machine.directory), machine.configuration().crl_urls.clone());
        machine.apply_to_authorities(executed, |set, _| self.apply_with_fallback(set, &coverage, &urls, now));
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (before, mut after) = (snapshot.authorities(), snapshot.authorities().clone());
        let coverage = Coverage::of(&snapshot.directory);
        if let Err(reason) = self.apply_with_fallback(&mut after, &coverage, &[], snapshot.progress.agreed_time) {
            return invalid(&reason);
        }
        let mut preview = Preview::default();
        preview.remove(format!("root {}", self.root));
        preview.note("It leaves the trust bundle and the chains. Clients that trust only this root reject new chains.");
        preview.note(
            "Joined machines remove it at their next update, and then reject every server that sends a chain to it. Unless \
             the root is compromised, use `retire-root --planned`.",
        );
        preview.note("Other clients trust its key until it is removed from their trust stores.");
        let zones =
            snapshot.directory.zones().keys().filter(|zone| snapshot.directory.titles_of(zone) == Titles::Names);
        for zone in zones.filter(|zone| before.permits_zone(zone) && !after.permits_zone(zone)) {
            preview.note(format!("Names in {zone} can no longer get certificates."));
        }
        let lost = before.permitted_addresses().difference(&after.permitted_addresses());
        let lost = lost.intersection(&snapshot.directory.certified_ranges().iter().collect());
        if !lost.is_empty() {
            preview.note(format!("Addresses in {lost} can no longer get certificates."));
        }
        for root in after.current_roots().filter(|root| before.is_retiring(root.number)) {
            preview.note(format!("Root {} returns to service, which cancels its planned retirement.", root.number));
            if after.trusted_certificates(after.active()).all(|it| it.root != root.number) {
                preview.note("That root has no chain until it has certified the active issuer.");
            }
        }
        show_switch(&mut preview, snapshot, &after);
        preview
    }
}

impl Kind for PlannedRetirement {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        PlannedRetirement::apply(self, &mut machine.authorities().clone(), &Coverage::of(&machine.directory), now)
    }

    fn notice(&self, machine: &Machine, now: Timestamp) -> u32 {
        if self.switch_now {
            0
        } else {
            machine.issuers.retirements.remaining_prepublication(machine.authorities(), now)
        }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let (coverage, now) = (Coverage::of(&machine.directory), machine.core.progress.agreed_time);
        machine.apply_to_authorities(executed, |set, _| PlannedRetirement::apply(self, set, &coverage, now));
        machine.plan_retirement(self.root, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (mut after, coverage) = (snapshot.authorities().clone(), Coverage::of(&snapshot.directory));
        if let Err(reason) = PlannedRetirement::apply(self, &mut after, &coverage, snapshot.progress.agreed_time) {
            return invalid(&reason);
        }
        let (mut preview, root) = (Preview::default(), self.root);
        preview.replace(&format!("root {root} is"), "trusted", "retiring");
        show_switch(&mut preview, snapshot, &after);
        if !self.switch_now {
            preview.note(format!(
                "Chains switch once the newest root has been published for {} minutes, so that joined machines have it.",
                ROOT_PREPUBLICATION_S / 60
            ));
        }
        preview.note(format!(
            "Clients that trust only root {root} reject new chains. A joined machine installs an outside root, or one for \
             further names or addresses, only after its administrator has run `torrens trust install` again."
        ));
        preview.note(format!(
            "Root {root} stays in the trust bundle until its certificates have expired, for up to {MAX_CERTIFICATE_DAYS} \
             days, and needs a valid CRL until then. If its key may be stolen, use `retire-root --compromised`."
        ));
        preview
    }
}

fn show_switch(preview: &mut Preview, snapshot: &Snapshot, after: &AuthoritySet) {
    let before = snapshot.authorities();
    let (now, chosen) = (snapshot.progress.agreed_time, *snapshot.attachment::<TimeStampRoot>());
    let defaults = [before, after].map(|set| set.default_root(set.active(), now));
    let time_stamps = [before, after].map(|set| chosen.chain(set, set.active(), now).map(|it| it.root));
    for (what, roots) in [("the default chain leads to root", defaults), ("timestamps lead to root", time_stamps)] {
        if let [Some(old), Some(new)] = roots {
            preview.replace(what, old, new);
        }
    }
}
