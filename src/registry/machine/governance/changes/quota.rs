use super::{Kind, invalid};
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::directory::terms::Period;
use torrens_registry::governance::Preview;
use torrens_registry::internal::QuotaChange;

impl Kind for QuotaChange {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        QuotaChange::check(self, &machine.directory, now)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        executed.rows.push(QuotaChange::apply(self, &mut machine.directory, machine.core.progress.agreed_time));
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (directory, now) = (&snapshot.directory, snapshot.progress.agreed_time);
        if let Err(reason) = QuotaChange::check(self, directory, now) {
            return invalid(&reason);
        }
        let (before, mut preview) = (directory.zone_quota(&self.zone, now), Preview::default());
        preview.replace("title-rrsets", before.rrsets, self.quota.rrsets);
        preview.replace("title-certificates", before.certificates, self.quota.certificates);
        preview.note(match self.delay(directory, now) {
            0 => "The quota takes effect on approval.".into(),
            delay => format!("The lower quota takes effect {} after approval. It deletes nothing.", Period(delay)),
        });
        if let Some((from, quota)) = directory.announced_quota(&self.zone, now) {
            preview.note(format!("It cancels the change to {quota} that was announced for {from}."));
        }
        preview
    }
}
