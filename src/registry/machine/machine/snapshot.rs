//! Immutable copies of the state, for readers on other threads.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;

use super::Machine;
use crate::ca::acme::account_keys::AccountKeys;
use crate::ca::acme::authorizations::Authorizations;
use crate::ca::certificates::Certificates;
use crate::ca::revocations::Revocations;
use crate::ca::time_stamps::TimeStamps;
use crate::zones::activity::Revision;
use torrens_core::time::Timestamp;
use torrens_registry::directory::Directory;
use torrens_registry::directory::rules::Rules;
use torrens_registry::governance::{Configuration, Governance};
use torrens_registry::protocol::outcome::Outcomes;
use torrens_registry::protocol::progress::Progress;
use torrens_registry::signing::keyring::KeyRing;
use torrens_registry::signing::keyring::report::Work;
use torrens_registry::signing::version::Chains;
use torrens_zone::name::Name;
use torrens_zone::view::View;

/// The state that readers can see at one height. Cheap to clone.
#[derive(Clone)]
pub struct Snapshot {
    pub progress: Progress,
    pub rules: Rules,
    pub directory: Directory,
    pub outcomes: Outcomes,
    pub certificates: Certificates,
    pub authorizations: Authorizations,
    pub account_keys: AccountKeys,
    pub revocations: Revocations,
    pub time_stamps: TimeStamps,
    /// The published serial of each zone, or `None` while its first version is being signed.
    pub serials: BTreeMap<Name, Option<u32>>,
    /// When the first signature of each zone expires.
    pub signed_until: BTreeMap<Name, Timestamp>,
    /// The serial of the version from which each zone answers queries, which may be speculative.
    pub answered: BTreeMap<Name, Option<u32>>,
    /// For each zone, the titles with changes that queries cannot see yet, each with the position of the first such
    /// change.
    pub unshown: BTreeMap<Name, OrdMap<Name, u64>>,
    /// The number of open signing tasks.
    pub pending: usize,
    /// The number of sealed operations that wait for decryption. `held` counts the commits that wait for them.
    pub unopened: usize,
    pub held: usize,
}

/// The attachment with further state of each zone.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct ZoneDetails {
    /// The key ring, its progress, and the end of the zone's introduction.
    pub rings: BTreeMap<Name, (Arc<KeyRing>, Work, Option<Timestamp>)>,
    pub chains: BTreeMap<Name, Chains>,
}

impl Snapshot {
    pub(crate) fn zone_details(&self) -> &Arc<ZoneDetails> {
        self.attachment()
    }

    /// The value of this type that `Machine::attachments` added. Panics if there is none.
    #[doc(hidden)]
    pub fn attachment<T: Any>(&self) -> &T {
        self.rules.attachment().expect("`Machine::attachments` lists this type")
    }

    #[doc(hidden)]
    pub fn governance(&self) -> &Governance {
        self.attachment()
    }

    #[doc(hidden)]
    pub fn configuration(&self) -> &Configuration {
        self.governance().configuration()
    }

    /// When the account with this thumbprint completed a challenge for `name`, if that is recorded.
    #[doc(hidden)]
    pub fn validated(&self, account: &str, name: &Name) -> Option<Timestamp> {
        self.authorizations.validated(self.validator().holder(name).ok()?.name(), name, account)
    }
}

impl Machine {
    pub fn view(&self) -> View {
        self.view_from(None)
    }

    /// Like [`Self::view`], reusing the maps of an earlier view of the same zones.
    pub(super) fn view_from(&self, earlier: Option<(View, Revision)>) -> View {
        let Progress { height, agreed_time, .. } = self.core.progress;
        let (View { mut zones, mut differences, .. }, revision) = earlier.unwrap_or_default();
        let mut early = BTreeMap::new();
        for (apex, zone) in self.zones.active_since(&revision) {
            zones.extend(zone.serial().map(|_| (apex.clone(), Arc::clone(zone.published()))));
            early.extend(zone.shown_early().map(|shown| (apex.clone(), Arc::clone(shown))));
            differences.insert(apex.clone(), zone.differences().clone());
        }
        View { height, agreed_time, zones, early, differences, ..View::default() }
    }

    /// Further state for readers, because [`Snapshot`] is released and cannot gain fields. Each value needs a type of
    /// its own and must be cheap to make, since every commit can cause a snapshot. Read it with
    /// [`Snapshot::attachment`]. Readers get a new snapshot only after a commit that sets `Executed::changed`.
    fn attachments(&self, zones: Arc<ZoneDetails>) -> Vec<Box<dyn Any + Send + Sync>> {
        vec![
            Box::new(zones),
            // Proposals and the configuration.
            Box::new(self.governance.clone()),
            Box::new(Arc::clone(&self.core.epochs)),
            Box::new(Arc::clone(&self.founding)),
            Box::new(Arc::clone(&self.replica_accounts)),
            Box::new(self.core.keys.clone()),
            Box::new(self.zone_set.clone()),
            Box::new(self.issuers.set().clone()),
            Box::new(self.issuers.schedule.clone()),
            Box::new(self.issuers.retirements.clone()),
            Box::new(self.issuers.time_stamp_root),
            Box::new(self.resharings.clone()),
            Box::new(crate::governance::time_recovery::Upgraded(self.recovery.upgraded())),
        ]
    }

    pub fn snapshot(&self) -> Snapshot {
        self.snapshot_from(None)
    }

    /// Like [`Self::snapshot`], reusing the maps of an earlier snapshot of the same zones.
    pub(super) fn snapshot_from(&self, earlier: Option<(Snapshot, Revision)>) -> Snapshot {
        let maps = earlier.map(|(it, revision)| {
            (Arc::clone(it.zone_details()), it.serials, it.answered, it.signed_until, it.unshown, revision)
        });
        let (mut details, mut serials, mut answered, mut signed_until, mut unshown, revision) =
            maps.unwrap_or_default();
        let ZoneDetails { rings, chains } = Arc::make_mut(&mut details);
        for (apex, zone) in self.zones.active_since(&revision) {
            serials.insert(apex.clone(), zone.serial());
            answered.insert(apex.clone(), zone.answered());
            match zone.signed_until() {
                Some(until) => signed_until.insert(apex.clone(), until),
                None => signed_until.remove(apex),
            };
            unshown.insert(apex.clone(), zone.unshown());
            chains.insert(apex.clone(), zone.chains().clone());
            let generation = zone.key_ring().generating().and_then(|number| self.core.keys.status(number));
            let work = Work { generation, resigned: zone.resigned() };
            rings.insert(apex.clone(), (Arc::clone(zone.key_ring()), work, zone.introduction_end()));
        }
        Snapshot {
            progress: self.core.progress,
            rules: self.rules.with_attachments(self.attachments(details)),
            directory: self.directory.clone(),
            outcomes: self.outcomes.clone(),
            certificates: self.certificates.with_early(&self.core.scheduler),
            authorizations: self.authorizations.clone(),
            account_keys: self.account_keys.clone(),
            revocations: self.revocations.clone(),
            time_stamps: self.time_stamps.clone(),
            serials,
            answered,
            signed_until,
            unshown,
            pending: self.core.scheduler.pending(),
            unopened: self.core.sealed.unopened(),
            held: self.core.backlog.len(),
        }
    }
}
