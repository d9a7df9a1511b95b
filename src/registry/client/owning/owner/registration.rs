//! A registration with what its zone asks of whoever registers: work, or an invitation.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::Owner;
use crate::limits::{OPERATION_VALIDITY_MS, TRIES_PER_SECOND};
use crate::owner::Error;
use crate::report::terms::TermsReport;
use crate::work::search;
use crate::{Client, NotConfirmed, local_time};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::invitation::Invitation;
use torrens_registry::directory::operation::{Action, Operation, Pass};
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::directory::rules::WITH_BEACONS;
use torrens_registry::directory::rules::WITH_POST_QUANTUM_KEYS;
use torrens_registry::directory::terms::OpenTo;
use torrens_registry::directory::work::{paid, paid_by, to_be_paid};
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

/// Work is begun anew so often, at the price of then: nothing is lost by that, since every try is as good as the one
/// before.
const ROUND: Duration = Duration::from_millis(OPERATION_VALIDITY_MS / 2);

/// How often the replicas are asked for what to work for, and how long after each other: half a minute in all.
const MAX_ASKED: u32 = 60;
const PAUSE: Duration = Duration::from_millis(500);

/// Why nobody can register `name`, if it is known to be reserved for a member. The request does not reveal the name.
pub async fn host_reservation(client: &Client, name: &Name) -> Option<String> {
    let (settings, parent) = (client.settings().await.ok()??, name.parent()?);
    let is_reserved = settings.zones.iter().any(|it| it.zone == parent)
        && settings.reserved_hosts.iter().any(|host| host.is_within(name));
    is_reserved.then(|| format!("{name} is reserved for a member's host: choose another name"))
}

impl Owner<'_> {
    /// The registration of the name, which is still to be signed.
    pub(super) async fn registration(&self, invitation: Option<&Invitation>) -> Result<Operation, Error> {
        let zone = &self.zone().await?;
        if let Some(prefix) = Prefix::of_title(&self.name).filter(|_| self.name.label_count() > zone.label_count() + 1)
            && self.client.prefix_zones().await?.iter().all(|it| it.zone != *zone)
        {
            let reason =
                format!("{prefix} cannot be a title, because the policy of {zone} lacks `titles = \"prefixes\"`");
            return Err(Error::refused("not-one-label-below", reason));
        }
        let mut asked = 0;
        loop {
            // Not the title: to ask for a free name would tell the replicas which one is about to be taken.
            let status = self.client.status().await?.cluster;
            // Replicas cannot say this of a sealed registration.
            if status.body.rules < WITH_POST_QUANTUM_KEYS && self.signers().iter().any(PublicKey::is_post_quantum) {
                let reason = format!(
                    "post-quantum keys need protocol version {WITH_POST_QUANTUM_KEYS}: until the cluster has \
                    activated it, use a key from `torrens key generate` without --post-quantum"
                );
                return Err(Error::refused("later-rules", reason));
            }
            let place = (0, Digest::ZERO);
            let operation =
                |action| self.with_validity(self.client.operation(zone, &self.name, place, status.agreed_time, action));
            if let Some(invitation) = invitation {
                return Ok(operation(Action::RegisterWith { pass: Pass::Invitation(invitation.clone()) }));
            }
            let terms = status.body.zones.iter().find(|status| status.zone == *zone);
            let tries = terms.and_then(|status| status.terms.as_deref()).map_or(0, |terms| self.due(terms));
            if tries == 0 {
                return Ok(operation(Action::Register));
            }
            let beacon = status.body.beacon;
            if beacon.is_none() && status.body.rules >= WITH_BEACONS {
                // It is drawn with the next commit, for which the replicas wake.
                asked += 1;
                if asked > MAX_ASKED {
                    let why = "the cluster has not published a proof-of-work challenge yet: try again".into();
                    return Err(NotConfirmed { timeout: PAUSE * MAX_ASKED, why }.into());
                }
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            let registration = operation(beacon.map_or_else(|| paid_by(0), |beacon| to_be_paid(beacon.time)));
            if let Some(reason) = host_reservation(self.client, &self.name).await {
                return Err(Error::refused(Rejection::NameReserved.code(), reason));
            }
            if let Some(work) = self.work(registration.clone(), beacon.map(|beacon| beacon.value), tries).await? {
                return Ok(paid(registration, work));
            }
        }
    }

    /// Tries that the name costs whoever signs here.
    fn due(&self, terms: &TermsReport) -> u64 {
        let is_let_in = self.signers().contains(&terms.registry);
        let (terms, tries) = terms.at(local_time());
        if is_let_in || terms.open_to != OpenTo::Anyone { 0 } else { tries }
    }

    /// Works on all cores for a while. For a quarter more than the name costs: the price may rise until it is
    /// registered.
    async fn work(&self, registration: Operation, beacon: Option<Digest>, tries: u64) -> Result<Option<u64>, Error> {
        let wanted = tries + tries / 4;
        let bar = self.observer.progress(Some(wanted));
        let seconds = wanted / TRIES_PER_SECOND;
        bar.set_message(format!("computing the proof of work (about {seconds} s on one core, on average)"));
        let (tried, owner) = (Arc::new(AtomicU64::new(0)), self.first_key()?);
        let (counted, until) = (Arc::clone(&tried), Instant::now() + ROUND);
        let mut search = tokio::task::spawn_blocking(move || {
            search(&registration, &owner, beacon.as_ref(), wanted, &counted, until)
        });
        let found = loop {
            tokio::select! {
                found = &mut search => break found,
                () = tokio::time::sleep(Duration::from_millis(200)) => {
                    bar.set_position(tried.load(Ordering::Relaxed).min(wanted));
                }
            }
        };
        bar.finish_and_clear();
        found.map_err(|error| Error::Invalid(format!("the proof-of-work search failed: {error}")))
    }
}
