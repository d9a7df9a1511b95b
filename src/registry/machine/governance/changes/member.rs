use super::{Kind, invalid};
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::time::Timestamp;
use torrens_registry::directory::rules::WITH_MEMBER_NAMES;
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_registry::governance::member::MemberChange;
use torrens_registry::governance::{Member, Preview};

impl Kind for MemberChange {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        MemberChange::check(self, &machine.core.network, &machine.governance.without_pending_keys())?;
        self.link_key.map_or(Ok(()), |endorsed| machine.check_link_key(&endorsed.key, now))
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        machine.configure(executed, |configuration| {
            let member = &mut configuration.members[self.member.index()];
            *member = self.applied_to(member);
        });
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let id = self.member;
        let Some(before) = snapshot.configuration().member(id) else {
            return invalid(&format!("{id} is not a member of this cluster"));
        };
        let (after, mut preview) = (self.applied_to(before), Preview::default());
        for ((field, old), (_, new)) in fields(before).into_iter().zip(fields(&after)) {
            match (old, new) {
                (Some(old), Some(new)) => preview.replace(field, old, new),
                (None, Some(new)) => preview.add(format_args!("{field} {new}")),
                (_, None) => {}
            }
        }
        let has_new_key = after.link_key != before.link_key;
        if after.peers != before.peers {
            preview.note(format!(
                "From their next connection on, replicas dial {id} at the new peer address, and fall back to the one in \
                 their replica.toml."
            ));
        }
        if (after.service, &after.http, &after.peers) != (before.service, &before.http, &before.peers) {
            preview.note(format!("The operator of {id} must make it listen on the new addresses."));
        }
        if snapshot.rules.in_force() >= WITH_MEMBER_NAMES {
            let mut members = snapshot.configuration().members.clone();
            members[id.index()] = after.clone();
            snapshot.preview_names(&snapshot.directory, snapshot.rules.committee(), &members, &mut preview);
        } else if after.service != before.service {
            preview.note("No NS or address record changes. Update them in the zones and their parents.");
        }
        if has_new_key {
            preview.note(format!(
                "{id} switches to the new link key, which it has endorsed. Replicas reconnect and refuse the old key."
            ));
            snapshot.note_carried_consents(before, &mut preview);
        }
        if (has_new_key || after.http != before.http) && snapshot.predates(WITH_PROPOSALS) {
            preview.note(format!(
                "Clients from before protocol version 15 keep the API address and link key in their cluster file. If \
                 either no longer works, they report that {id} does not answer. They fail with \"not confirmed\" once \
                 they reach fewer than f + 1 replicas. Give them the file from `torrens trust refresh --export FILE`."
            ));
        }
        preview
    }
}

fn fields(member: &Member) -> [(&'static str, Option<String>); 5] {
    [
        ("name", member.name.clone()),
        ("DNS address", member.service.map(|dns| dns.to_string())),
        ("API address", member.http.clone()),
        ("peer address", member.peers.clone()),
        ("link key", Some(member.link_key.to_string())),
    ]
}
