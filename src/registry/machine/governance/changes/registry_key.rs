use super::Kind;
use super::migration::check_key_kind;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::internal::PostQuantumHalf;
use torrens_core::time::Timestamp;
use torrens_registry::governance::Preview;
use torrens_registry::governance::registry_key::RegistryKeyChange;

impl Kind for RegistryKeyChange {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        let (key, configuration) = (self.key, machine.configuration());
        check_key_kind(&key, machine)?;
        if !key.is_usable() && !key.is_post_quantum() {
            return Err(format!("{key} is not a valid signing key: create one with `torrens key generate`"));
        }
        if !self.has_consent(&machine.core.network) {
            return Err(format!("{key} has not signed its consent to become this cluster's registry key"));
        }
        if key == configuration.registry { Err(format!("{key} is already the registry key")) } else { Ok(()) }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        executed.rows.push(machine.directory.set_registry_key(self.key));
        if let Some(half) = self.hardware.as_deref().and_then(PostQuantumHalf::of) {
            executed.rows.push(machine.directory.set_invitation_key(self.key, half.ed25519));
        }
        machine.configure(executed, |configuration| configuration.registry = self.key);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let mut preview = Preview::default();
        preview.replace("registry key", snapshot.configuration().registry, self.key);
        preview.note("In every zone, the new key invites owners, admits registrations and grants quotas.");
        preview.note("Unused invitations from the old key become invalid.");
        preview.note("Titles that the old key owns stay with it. Only that key can transfer them.");
        preview.note("An `apex` proposal can still take over its untouched service labels, after the notice period.");
        preview
    }
}
