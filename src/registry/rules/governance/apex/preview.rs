//! The diff and the consequences of an `apex` proposal.

use super::{ADDRESSES, CAA, Plan, is_service, lines, targets};
use crate::directory::Directory;
use crate::directory::terms::Period;
use crate::governance::Preview;
use crate::signing::version::negative_ttl;
use torrens_zone::records::{CHALLENGE_LABEL, CONSENT_LABEL};
use torrens_zone::rrset::Rtype;

impl Plan {
    pub fn preview(&self, directory: &Directory) -> Preview {
        let mut preview = Preview::default();
        for key @ (name, _) in self.changed() {
            let [before, after] =
                [&self.before, &self.after].map(|records| records.get(key).map_or_else(Vec::new, |it| lines(name, it)));
            before.iter().filter(|line| !after.contains(line)).for_each(|line| preview.remove(line));
            after.iter().filter(|line| !before.contains(line)).for_each(|line| preview.add(line));
        }
        self.note_caching(directory, &mut preview);
        self.note_hosts(directory, &mut preview);
        self.note_owners(&mut preview);
        preview
    }

    fn note_caching(&self, directory: &Directory, preview: &mut Preview) {
        let (zone, max_ttl) = (&self.zone, directory.policies().of(&self.zone).max_ttl);
        let soa = (zone.clone(), Rtype::SOA);
        let [old_negative, new_negative] =
            [&self.before, &self.after].map(|records| records.get(&soa).map(negative_ttl));
        let cached =
            self.changed().into_iter().filter_map(|key| self.before.get(key).map(|it| it.ttl).or(old_negative));
        if let Some(ttl) = cached.max() {
            preview.note(format!("Resolvers may keep the old answers for {}.", Period(ttl.min(max_ttl))));
        }
        if self.changed().into_iter().filter_map(|key| self.after.get(key)).any(|rrset| rrset.ttl > max_ttl) {
            preview.note(format!("The zone's policy lowers TTLs to {}.", Period(max_ttl)));
        }
        if self.changes(zone, Rtype::SOA) {
            preview.note("The cluster keeps its own SOA serial, and lowers EXPIRE if signatures end earlier.");
        }
        if old_negative != new_negative {
            preview.note("The negative TTL changes, so every NSEC record is signed again. Updates may wait meanwhile.");
        }
    }

    fn note_hosts(&self, directory: &Directory, preview: &mut Preview) {
        let zone = &self.zone;
        let servers = targets(&self.after, zone, Rtype::NS);
        let changes_glue = servers.iter().any(|host| ADDRESSES.iter().any(|rtype| self.changes(host, *rtype)));
        if self.changes(zone, Rtype::NS) || changes_glue {
            preview.note(format!("The parent zone's delegation of {zone} must be updated to match."));
        }
        if self.switches_following(directory) {
            let verb = if self.can_follow { "start" } else { "stop" };
            preview.note(format!("The NS records {verb} following the member list."));
        }
        for rtype in [Rtype::NS, Rtype::MX] {
            for host in targets(&self.after, zone, rtype).difference(&targets(&self.before, zone, rtype)) {
                let label = host.suffix(zone.label_count() + 1).filter(|it| it.is_within(zone) && !is_service(it));
                let Some(label) = label else { continue };
                if directory.title(&label).is_some() {
                    preview.note(format!("The owner of the title {label} controls the address of {host}"));
                } else if !self.after.keys().any(|(name, _)| name.is_within(&label)) {
                    preview.note(format!(
                        "{host} has no address. Once this applies, only the registry can register {label}"
                    ));
                } else {
                    preview.note(format!("Nobody can register {label} while the operators have records in it."));
                }
            }
        }
    }

    fn note_owners(&self, preview: &mut Preview) {
        let zone = &self.zone;
        if self.changes(zone, CAA) {
            preview.note("Public CAs apply these CAA records to every title that has none of its own.");
        }
        if self.changes_label(CHALLENGE_LABEL) || self.changes_label(CONSENT_LABEL) {
            preview.note(format!("These records let public CAs issue certificates for *.{zone}, which covers titles."));
        }
        if self.changes_label("_dmarc") {
            preview.note("Mail receivers may apply this DMARC policy to titles that have none of their own.");
        }
        for label in &self.imported {
            preview.note(format!(
                "The title {label} came from the zone file. The operators take over all its records, unless its owner \
                 signs an operation for it first."
            ));
        }
    }
}
