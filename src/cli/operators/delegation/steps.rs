//! Chooses the next step of a move. A signed zone follows model 2 of RFC 8901 in both directions: the operators publish each
//! other's keys, the parent lists both, and only then do the NS records change.

use std::collections::BTreeSet;

use super::caches::Caches;
use super::chain::{lists, refers};
use super::observe::{Observation, Obstacle, Server, ZoneCopy, foreign};
use super::{Zone, hosts};
use crate::limits::ASSUMED_DS_TTL;
use torrens_client::internal::{Delegation, needs_parent};
use torrens_core::time::Timestamp;
use torrens_registry::signing::keyring::report::{KeyReport, RecordState, Role};
use torrens_registry::signing::keyring::{CdsPolicy, Trust};
use torrens_zone::name::Name;

/// DNSKEY RDATA.
type Keys = Vec<Vec<u8>>;
/// The first requirement that is not met ends the search, with the step that meets it.
type Progress = Result<(), Step>;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::cli::operators) enum Step {
    Unknown(Obstacle),
    /// The guide's fault must be repaired first.
    Repair,
    /// No delegated server answers, so the previous provider's keys are unknown.
    ProviderSilent,
    /// This server must serve the zone.
    Serve(Name),
    /// This server of the next provider needs the current content.
    Copy(Name),
    /// This server must sign with keys of its own, and with the cluster's algorithm.
    Sign(Name),
    /// The parent delegates to this secondary, so it must not start signing with keys of its own.
    Undelegate(Name),
    /// This server must publish these keys of the cluster.
    ShareKeys(Name, Keys),
    /// This server must ask the parent for no DS records, or for those of exactly these keys.
    WithdrawCds(Name, Keys),
    AddForeignKeys(Keys),
    RemoveForeignKeys(Vec<u16>),
    /// The parent must list exactly these keys.
    SetDs(Keys),
    ConfirmDs,
    /// The zone's own NS records must name these hosts.
    SetNs(BTreeSet<Name>),
    Delegate,
    Wait(Expiry, Timestamp),
    /// The cluster's own timers must run out.
    AwaitKeys,
    /// This server must stop following the cluster.
    Detach(Name),
    Left,
    Done,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::cli::operators) enum Expiry {
    Ds,
    Dnskeys,
    Referral,
}

pub(super) struct Situation<'a> {
    pub zone: &'a Zone,
    pub seen: &'a Observation,
    pub caches: &'a Caches,
    pub now: Timestamp,
}

fn require(is_met: bool, step: Step) -> Progress {
    if is_met { Ok(()) } else { Err(step) }
}

fn require_of_all(servers: &[Server], is_met: impl Fn(&ZoneCopy) -> bool, step: fn(Name) -> Step) -> Progress {
    servers.iter().try_for_each(|server| require(server.copy.as_ref().is_some_and(&is_met), step(server.host.clone())))
}

fn is_active_foreign(key: &KeyReport) -> bool {
    key.foreign && key.role == Role::Active
}

impl Situation<'_> {
    pub fn next(&self) -> Step {
        if self.caches.is_exit_finished(self.zone, self.seen) {
            return Step::Left;
        }
        if let [one, other, ..] = &self.seen.parents[..] {
            return Step::Unknown(Obstacle::ParentDiffers(one.host.clone(), other.host.clone()));
        }
        let last = match &self.zone.goal {
            Delegation::Leaving { to, is_unsigned } => self.leave(to, *is_unsigned).map(|()| Step::Left),
            _ => self.arrive().map(|()| Step::Done),
        };
        last.unwrap_or_else(|step| step)
    }

    /// Whether resolvers query only the wanted servers, and those have the cluster's zone.
    pub fn is_settled(&self) -> bool {
        self.zone.goal == Delegation::Public
            && matches!(&self.seen.parents[..], [parent] if parent.referral == self.seen.wanted)
            && self.check_targets().and(self.await_arrival()).is_ok()
    }

    fn arrive(&self) -> Progress {
        let Observation { wanted, delegated, targets, .. } = self.seen;
        let parent = self.seen.parent();
        let keys = &self.zone.keys;
        let previous = foreign(delegated);
        if !previous.is_empty() {
            self.prepare_switch(&previous)?;
        } else if !self.lists_only_cluster() {
            // A silent server may be the previous provider's, which needs its DS record and has unknown keys.
            let is_known = |it: &Server| it.copy.is_some() || wanted.contains_key(&it.host);
            let answers =
                parent.ds.is_empty() || delegated.iter().all(is_known) && delegated.iter().any(|it| it.copy.is_some());
            require(answers, Step::ProviderSilent)?;
            if parent.ds.is_empty() && !delegated.iter().all(is_known) {
                self.wait(Expiry::Ds, self.caches.ds.settled)?;
            }
        }
        if !foreign(targets).is_empty() {
            let kept = targets.iter().filter(|it| it.copy.as_ref().is_some_and(|copy| copy.is_clusters));
            let servers: BTreeSet<_> = kept.map(|it| &it.host).chain(&self.zone.member_hosts).cloned().collect();
            require(servers.is_empty() || servers == hosts(&self.zone.ns), Step::SetNs(servers))?;
        }
        self.check_targets()?;
        let answering = targets.iter().filter(|it| it.copy.as_ref().is_some_and(|copy| !copy.ns.is_empty())).count();
        let step = if 2 * answering > targets.len() { Step::Delegate } else { Step::Unknown(Obstacle::MembersSilent) };
        require(parent.referral == *wanted, step)?;
        if !self.lists_only_cluster() || keys.keys.iter().any(is_active_foreign) {
            self.await_arrival()?;
        }
        self.secure()?;
        self.await_arrival()?;
        require_of_all(targets, |_| true, Step::Serve)
    }

    /// Once the zone is secure, a secondary that is down must not hold up a rollover.
    fn check_targets(&self) -> Progress {
        let is_secure = self.lists_only_cluster() && self.seen.parent().referral == self.seen.wanted;
        require_of_all(if is_secure { &[] } else { &self.seen.targets }, |copy| copy.is_clusters, Step::Serve)
    }

    fn await_arrival(&self) -> Progress {
        let (referral, keys) = (&self.caches.referral, &self.zone.keys);
        let is_unsigned = self.seen.parent().ds.is_empty();
        let adds_ds = is_unsigned && keys.policy.trust != Trust::Anchor && keys.cds != CdsPolicy::Delete;
        let is_routine =
            !adds_ds && (is_unsigned || self.lists_only_cluster()) && !keys.keys.iter().any(is_active_foreign);
        if self.caches.is_new || is_routine && !referral.has_changed {
            return Ok(());
        }
        // A user who has not seen the previous provider does not know its TTLs.
        let unseen = if referral.has_changed { 0 } else { ASSUMED_DS_TTL };
        let records_expire = referral.settled.later_by(self.zone.max_ttl.max(unseen).into());
        let until = if adds_ds {
            // A validator behind a cache would reject the previous provider's unsigned answers.
            records_expire
        } else if is_routine {
            referral.settled
        } else {
            // Resolvers fetch the previous provider's DNSKEY RRset until the referral expires. It needs that provider's DS.
            self.caches.dnskeys.expiry(referral.settled).unwrap_or(records_expire)
        };
        self.wait(Expiry::Referral, until)
    }

    /// Makes the parent list the cluster's keys alone.
    fn secure(&self) -> Progress {
        let keys = &self.zone.keys;
        if keys.policy.trust == Trust::Anchor && self.seen.parent().ds.is_empty() {
            return Ok(());
        }
        require(!keys.lists_compromised_key(), Step::AwaitKeys)?;
        let tags: Vec<u16> = keys.keys.iter().filter(|key| is_active_foreign(key)).map(|key| key.tag).collect();
        let is_trusted = keys.keys.iter().any(|key| !key.foreign && key.ds == Some(RecordState::Propagated));
        self.require_ds(self.zone.dnskeys(|key| keys.cds != CdsPolicy::Delete && keys.dnskey.contains(&key.record)))?;
        require(tags.is_empty(), if is_trusted { Step::RemoveForeignKeys(tags) } else { Step::AwaitKeys })
    }

    fn leave(&self, to: &BTreeSet<Name>, is_unsigned: bool) -> Progress {
        let Observation { wanted, delegated, targets, .. } = self.seen;
        let parent = self.seen.parent();
        // Later changes of the NS or DS records are the next provider's business.
        if hosts(&self.zone.ns) == *to && !foreign(delegated).is_empty() && !self.seen.involves_cluster(self.zone) {
            return self.await_departure();
        }
        let is_current = |copy: &ZoneCopy| copy.goal.as_ref() == Some(&self.zone.goal);
        let is_delegated = parent.referral == *wanted;
        if !is_delegated && targets.iter().any(|it| parent.referral.contains_key(&it.host)) {
            // That server would publish the zone's NS records as soon as it copies them.
            require(!self.leads_to_unlisted_cluster(), Step::SetNs(parent.referral.keys().cloned().collect()))?;
        }
        require_of_all(targets, |copy| is_delegated || is_current(copy), Step::Copy)?;
        let is_listed = self.zone.dnskeys(|key| !key.foreign).iter().any(|key| self.lists(key));
        require(!is_unsigned || parent.ds.is_empty() || is_delegated && !is_listed, Step::SetDs(Vec::new()))?;
        let is_secondary =
            |it: &&Server| !parent.ds.is_empty() && it.copy.as_ref().is_some_and(|copy| copy.is_clusters);
        for Server { host, .. } in targets.iter().filter(is_secondary) {
            require(
                !parent.referral.contains_key(host) && !hosts(&self.zone.ns).contains(host),
                Step::Undelegate(host.clone()),
            )?;
            self.wait(Expiry::Referral, self.caches.referral.settled)?;
        }
        require_of_all(
            targets,
            |copy| parent.ds.is_empty() || !copy.is_clusters && !copy.signers.is_empty(),
            Step::Sign,
        )?;
        if !is_delegated {
            self.prepare_switch(&foreign(targets))?;
        }
        require(hosts(&self.zone.ns) == *to, Step::SetNs(to.clone()))?;
        require_of_all(targets, |copy| copy.ns.keys().eq(to), Step::Copy)?;
        require(is_delegated, Step::Delegate)?;
        self.await_departure()?;
        if is_listed {
            self.wait(Expiry::Ds, self.caches.ds.settled)?;
            let theirs = self.listed_signers(&foreign(targets));
            self.require_no_other_cds(&theirs)?;
            return Err(Step::SetDs(theirs));
        }
        require_of_all(targets, |copy| !is_current(copy) && !copy.is_clusters, Step::Detach)
    }

    /// The next provider must publish the cluster's key while caches have its signatures.
    fn await_departure(&self) -> Progress {
        let is_signed = !self.seen.parent().ds.is_empty();
        let signatures = if is_signed { self.zone.max_ttl.into() } else { 0 };
        self.wait(Expiry::Referral, self.caches.referral.settled.later_by(signatures))?;
        // A DS record that this user has never seen is assumed to last long, but no later step depends on it.
        if self.caches.ds.has_changed { self.wait(Expiry::Ds, self.caches.ds.settled) } else { Ok(()) }
    }

    /// Makes it safe for a resolver to combine answers of the cluster and of the `others`.
    fn prepare_switch(&self, others: &[(&Name, &ZoneCopy)]) -> Progress {
        let (zone, keys) = (self.zone, &self.zone.keys);
        if self.seen.parent().ds.is_empty() {
            // A parent can add DS records by itself, unless their algorithm is 0 (RFC 8078).
            for Server { host, copy, .. } in &self.seen.delegated {
                let mut requested = copy.iter().flat_map(|copy| &copy.requested_ds).flatten();
                require(requested.all(|ds| ds.get(2) == Some(&0)), Step::WithdrawCds(host.clone(), Vec::new()))?;
            }
            return self.wait(Expiry::Ds, self.caches.ds.settled);
        }
        let own = zone.dnskeys(|key| !key.foreign);
        let with_ds = || [zone.dnskeys(|key| keys.dnskey.contains(&key.record)), self.listed_signers(others)].concat();
        let algorithm = keys.zone_algorithm().map(|algorithm| algorithm.number());
        for (host, copy) in others {
            let is_accepted = |key: &Vec<u8>| own.contains(key) || key.get(3) == algorithm.as_ref();
            require(copy.dnskeys.iter().all(is_accepted), Step::Sign((*host).clone()))?;
        }
        if keys.rolling {
            // The cluster accepts no foreign key before the rollover ends.
            require(needs_parent(keys) && !keys.lists_compromised_key(), Step::AwaitKeys)?;
            return self.require_ds(with_ds());
        }
        for (host, copy) in others {
            require(own.iter().all(|key| copy.dnskeys.contains(key)), Step::ShareKeys((*host).clone(), own.clone()))?;
        }
        let (known, active) = (zone.dnskeys(|_| true), zone.dnskeys(|key| !key.foreign || is_active_foreign(key)));
        let theirs: BTreeSet<_> = others.iter().flat_map(|(_, copy)| &copy.dnskeys).collect();
        let missing: Keys = theirs.into_iter().filter(|key| !active.contains(key)).cloned().collect();
        require(!missing.iter().any(|key| known.contains(key)), Step::AwaitKeys)?;
        require(missing.is_empty(), Step::AddForeignKeys(missing))?;
        self.require_ds(with_ds())?;
        let mut added = keys.keys.iter().filter(|key| is_active_foreign(key));
        require(added.all(|key| key.dnskey == RecordState::Propagated), Step::AwaitKeys)?;
        self.wait(Expiry::Dnskeys, self.caches.dnskeys.settled)?;
        self.wait(Expiry::Ds, self.caches.ds.settled)
    }

    /// Whether the zone's own NS records would lead from a copy of it to the cluster, although the parent has DS records
    /// only for other keys.
    fn leads_to_unlisted_cluster(&self) -> bool {
        let parent = self.seen.parent();
        let is_secondary = |host: &Name| {
            self.seen.targets.iter().any(|it| it.host == *host && it.copy.as_ref().is_some_and(|it| it.is_clusters))
        };
        let is_clusters = |host: &Name| {
            !parent.referral.contains_key(host) && (self.zone.member_hosts.contains(host) || is_secondary(host))
        };
        !parent.ds.is_empty()
            && hosts(&self.zone.ns).iter().any(is_clusters)
            && !self.zone.dnskeys(|key| !key.foreign).iter().any(|key| self.lists(key))
    }

    /// A parent that polls another provider's CDS or CDNSKEY records would replace the DS records of `keys`.
    fn require_no_other_cds(&self, keys: &Keys) -> Progress {
        for (host, copy) in [foreign(&self.seen.delegated), foreign(&self.seen.targets)].concat() {
            let agrees = |records: &Keys| {
                keys.iter().all(|key| lists(&self.zone.name, records, key))
                    && records.iter().all(|ds| keys.iter().any(|key| self.refers(ds, key)))
            };
            require(copy.requested_ds.iter().all(agrees), Step::WithdrawCds(host.clone(), keys.clone()))?;
        }
        Ok(())
    }

    /// A validator may use only the strongest digest type (RFC 4509 §3), so each type must cover all `keys`.
    fn require_ds(&self, mut keys: Keys) -> Progress {
        let records = &self.seen.parent().ds;
        let covers = |like: &Vec<u8>, key| records.iter().any(|ds| ds.get(3) == like.get(3) && self.refers(ds, key));
        keys.sort();
        keys.dedup();
        self.require_no_other_cds(&keys)?;
        let is_exact = records.is_empty() == keys.is_empty()
            && records
                .iter()
                .all(|ds| keys.iter().any(|key| self.refers(ds, key)) && keys.iter().all(|key| covers(ds, key)));
        for Server { host, copy, .. } in self.seen.reachable.iter().filter(|_| !is_exact && !keys.is_empty()) {
            let stays_valid = |it: &ZoneCopy| it.ns.is_empty() || it.signers.iter().any(|key| keys.contains(key));
            require(copy.as_ref().is_none_or(stays_valid), Step::Serve(host.clone()))?;
        }
        require(is_exact, Step::SetDs(keys.clone()))?;
        require(!needs_parent(&self.zone.keys), Step::ConfirmDs)
    }

    fn listed_signers(&self, servers: &[(&Name, &ZoneCopy)]) -> Keys {
        let signers: BTreeSet<_> = servers.iter().flat_map(|(_, copy)| &copy.signers).collect();
        signers.into_iter().filter(|key| self.lists(key)).cloned().collect()
    }

    fn lists_only_cluster(&self) -> bool {
        let records = &self.seen.parent().ds;
        let own = self.zone.dnskeys(|key| !key.foreign);
        !records.is_empty() && records.iter().all(|ds| own.iter().any(|key| self.refers(ds, key)))
    }

    fn lists(&self, key: &[u8]) -> bool {
        lists(&self.zone.name, &self.seen.parent().ds, key)
    }

    fn refers(&self, ds: &[u8], key: &[u8]) -> bool {
        refers(&self.zone.name, ds, key)
    }

    fn wait(&self, expiry: Expiry, until: Timestamp) -> Progress {
        require(until <= self.now, Step::Wait(expiry, until))
    }
}
