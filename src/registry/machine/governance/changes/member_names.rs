use super::Kind;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::directory::apply::Revocation;
use torrens_registry::governance::Preview;
use torrens_registry::internal::member_names::MemberNamesChange;

impl Kind for MemberNamesChange {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        Self::check(self, &machine.directory, &machine.configuration().members)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        machine.change_member_hosts(executed, |state| self.apply_to(state));
        if let Self::Revoke(host) = self {
            machine.revoke(host, Revocation::OfTitle, executed);
        }
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (mut preview, mut directory) = (Preview::default(), snapshot.directory.clone());
        directory.change_member_hosts(|state| self.apply_to(state));
        snapshot.preview_names(&directory, snapshot.rules.committee(), &snapshot.configuration().members, &mut preview);
        if matches!(self, Self::Revoke(_)) {
            preview.note("The member orders a new certificate, with a new key.");
        }
        preview
    }
}
