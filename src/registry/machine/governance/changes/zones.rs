use super::Kind;
use crate::genesis::check_policy;
use crate::limits::MAX_ZONES;
use crate::machine::{Executed, Machine, Snapshot};
use crate::zones::zone_set::requirements::Requirements;
use crate::zones::zone_set::{Pending, ZoneSet};
use torrens_core::time::Timestamp;
use torrens_registry::directory::Directory;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::rules::WITH_MEMBER_NAMES;
use torrens_registry::directory::rules::{WITH_PREFIX_TITLES, WITH_ZONE_SAFEGUARDS};
use torrens_registry::governance::Preview;
use torrens_registry::governance::zones::content::{Summary, inspect, record_lines};
use torrens_registry::governance::zones::{AddZone, Content, RemoveZone};
use torrens_registry::internal::member_names::note_hosts_in;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rrset::{Rrset, Rtype};

fn summary(change: &AddZone, zone_set: &ZoneSet) -> Result<Summary, String> {
    match &change.content {
        Content::Inline(bytes) => inspect(bytes),
        Content::Uploaded(id) => zone_set.uploads.summary(*id),
    }
}

fn requirements(change: &AddZone, zone_set: &ZoneSet) -> Requirements {
    match &change.content {
        Content::Inline(bytes) => Requirements::of(bytes),
        Content::Uploaded(id) => zone_set.uploads.requirements(*id),
    }
}

fn name_servers(summary: &Summary) -> Option<&Rrset> {
    summary.at_apex.iter().find(|rrset| rrset.rtype == Rtype::NS)
}

impl Kind for AddZone {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        let (apex, policy, Machine { directory, zone_set, .. }) = (&self.apex, self.policy(), machine);
        directory.check_new_zone(apex, policy.source)?;
        if let Some(other) = zone_set.pending.keys().find(|other| other.is_within(apex) || apex.is_within(other)) {
            return Err(format!("{other} is being added: wait until its key has been generated"));
        }
        // A prefix can have the name of a title in a nested zone.
        let may_collide = machine.rules.in_force() >= WITH_PREFIX_TITLES && Prefix::of_name(apex).is_some();
        let collides =
            |other: &&Name| *other == apex || may_collide && (other.is_within(apex) || apex.is_within(other));
        if let Some(removed) = zone_set.removed.iter().find(collides) {
            return Err(format!("the data of the removed zone {removed} is still being deleted: try again shortly"));
        }
        if directory.zones().len() + zone_set.pending.len() >= MAX_ZONES {
            return Err(format!("the cluster has reached the limit of {MAX_ZONES} zones, which cannot be raised"));
        }
        let summary = summary(self, zone_set)?;
        requirements(self, zone_set).check(machine.rules.in_force())?;
        if machine.rules.in_force() < WITH_ZONE_SAFEGUARDS && summary.has_safeguards() {
            return Err(format!("`record-types` and `history-per-day` need protocol version {WITH_ZONE_SAFEGUARDS}"));
        }
        if machine.rules.in_force() < WITH_PREFIX_TITLES && summary.has_prefixes() {
            return Err(format!("`titles = \"prefixes\"` needs protocol version {WITH_PREFIX_TITLES}"));
        }
        if let Some(inner) = directory.zone_beneath(apex).filter(|_| summary.has_prefixes()) {
            return Err(format!(
                "the zone {inner} lies inside {apex}: add it with `titles = \"names\"`, and switch it with a `policy` proposal"
            ));
        }
        self.check_settings(&summary)?;
        self.algorithm.check(&machine.core.committee)?;
        check_policy(apex, &policy, directory.zones().keys()).map_err(|error| error.to_string())?;
        match directory.delegating_zone(apex).zip(name_servers(&summary)) {
            Some((parent, servers)) => directory.check_delegation(parent, apex, servers),
            None => Ok(()),
        }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let (apex, key) = (&self.apex, machine.core.keys.request(self.algorithm.key_algorithm()));
        executed.rows.push(machine.zone_set.set_pending(apex, Some(Pending { change: self.clone(), key })));
        // The delegation keeps the name from being registered meanwhile. A zone below it already does that.
        let parent = machine.directory.delegating_zone(apex).filter(|_| machine.directory.zone_beneath(apex).is_none());
        let servers = summary(self, &machine.zone_set).ok().and_then(|summary| name_servers(&summary).cloned());
        if let Some((parent, servers)) = parent.cloned().zip(servers) {
            machine.delegate(&parent, apex, [((apex.clone(), Rtype::NS), servers)].into(), executed);
        }
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (apex, directory, mut preview) = (&self.apex, &snapshot.directory, Preview::default());
        preview.add(format!("zone {apex}"));
        match summary(self, snapshot.zone_set()) {
            Ok(Summary { at_apex, rrsets, owned, .. }) => {
                at_apex.iter().flat_map(|rrset| record_lines(apex, rrset)).for_each(|line| preview.add(line));
                preview
                    .note(format!("The zone has {rrsets} RRsets. The replicas generate a key for it, then serve it."));
                if self.policy().source == ZoneSource::Titles {
                    preview
                        .note(format!("KEY records give {owned} of its titles to owners. The registry gets the rest."));
                }
            }
            Err(reason) => return super::invalid(&reason),
        }
        match requirements(self, snapshot.zone_set()).titles(snapshot.rules.in_force()) {
            Ok(titles) => {
                preview.diff.extend(titles.diff);
                preview.consequences.extend(titles.consequences);
            }
            Err(reason) => return super::invalid(&reason),
        }
        if self.policy().source == ZoneSource::Primary {
            preview.note("Each operator must add a [[primary]] entry for the zone to replica.toml.");
        } else if snapshot.rules.in_force() >= WITH_MEMBER_NAMES {
            let configuration = snapshot.configuration();
            note_hosts_in(apex, directory, configuration.members.iter().chain(&configuration.joining), &mut preview);
        }
        preview.note(match directory.delegating_zone(apex) {
            Some(parent) => format!("The cluster publishes the zone's NS and DS records in {parent} itself."),
            None => "The parent zone needs the zone's NS and DS records. For a public zone, `torrens status` prints each when it is safe.".into(),
        });
        if !snapshot.authorities().permits_zone(apex)
            && !summary(self, snapshot.zone_set()).is_ok_and(|it| it.has_prefixes())
        {
            preview.note(format!(
                "{apex} lies outside the CA's name constraints, so the cluster cannot issue certificates for its names \
                 until `add-root` or `issuer-chain` installs a chain that permits them."
            ));
        }
        preview
    }
}

fn has_titles(directory: &Directory, apex: &Name) -> bool {
    let is_registry = directory.zones().get(apex).is_some_and(|zone| zone.source == ZoneSource::Titles);
    is_registry && directory.titles(apex).next().is_some()
}

impl Kind for RemoveZone {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        let (apex, Machine { directory, zone_set, .. }) = (&self.apex, machine);
        if zone_set.pending.contains_key(apex) {
            return Ok(());
        }
        if !directory.zones().contains_key(apex) {
            return Err(format!("{apex} is not a zone of this cluster: `torrens status` lists the zones"));
        }
        if directory.zones().len() == 1 {
            return Err(format!("{apex} is the cluster's only zone"));
        }
        // Only the key that received the zone's imported titles. A later registry key may have been an owner before.
        let registry = zone_set.added.get(apex).map_or(machine.governance.founding_registry(), |added| added.registry);
        match directory.title_of_another_owner(apex, registry).filter(|_| has_titles(directory, apex)) {
            Some(title) => Err(format!(
                "{title} belongs to an owner, and operators cannot destroy a title: close registration, and wait until \
                 the owners have released their titles or let them expire"
            )),
            None => Ok(()),
        }
    }

    fn notice(&self, machine: &Machine, now: Timestamp) -> u32 {
        if has_titles(&machine.directory, &self.apex) { machine.notice_period(&self.apex, now) } else { 0 }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let Some(pending) = machine.zone_set.pending.get(&self.apex).cloned() else {
            return machine.remove_zone(&self.apex, executed);
        };
        executed.rows.push(machine.zone_set.set_pending(&self.apex, None));
        machine.abandon_zone(&self.apex, &pending, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (apex, directory, mut preview) = (&self.apex, &snapshot.directory, Preview::default());
        preview.remove(format!("zone {apex}"));
        preview.note(
            "The replicas stop serving the zone, delete its records and erase their shares of its generated keys.",
        );
        if has_titles(directory, apex) {
            preview.note("The registry's titles in the zone are deleted, and their certificates are revoked.");
            preview.note("The removal fails if anybody else holds a title there when the notice period ends.");
        }
        preview.note(match directory.delegating_zone(apex) {
            Some(parent) => format!("The cluster withdraws the zone's delegation from {parent} itself."),
            None => "Remove the zone's NS and DS records from its parent first, or resolvers will fail.".into(),
        });
        preview
    }
}
