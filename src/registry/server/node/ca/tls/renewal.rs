//! Orders and renews a replica's certificates.
//!
//! The replica signs an ACME finalization (RFC 8555 §7.4) with its link key and submits it to itself. Every replica
//! checks that request and the owner's consent as it would for any ACME client. The link key also signs TLS 1.3
//! handshakes and a 32-byte digest on the member's card; neither can be mistaken for a JWS signing input.
//!
//! Until a certificate is due, the task only reads the published state: it writes nothing and starts no round.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use data_encoding::BASE64URL_NOPAD;
use rand_core::{OsRng, RngCore};
use serde_json::json;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::x509::Key;
use super::{Credential, Slot, Tls, account};
use crate::http::Backend;
use crate::limits::{ORDER_VALIDITY_MS, TLS_CHECK_INTERVAL, TLS_FIRST_RETRY, TLS_LAST_RETRY, TLS_SLOW_ORDER};
use crate::node::api::Api;
use crate::node::ca::authorities::default_path;
use crate::node::members::membership::Active;
use crate::node::process::clock;
use torrens_ceremony::hosts;
use torrens_client::authorities::Chains;
use torrens_client::files::file;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_core::internal::Backoff;
use torrens_core::time::Timestamp;
use torrens_link::internal::durable;
use torrens_machine::machine::Snapshot;
use torrens_registry::ca::Uses;
use torrens_registry::ca::acme::{Account, Finalization, Order};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_ONE_SIDED_CERTIFICATES;
use torrens_registry::governance::authorities::{AuthoritySet, Issuer};
use torrens_zone::name::Name;

const NEEDS_QUORUM: &str = "restore a quorum of connected replicas, which `torrens status` lists";
const RETRIES: &str = "The replica retries; `torrens status` shows the state of the CA and the quotas";

impl Tls {
    /// Keeps the certificates current, and follows changes to the replica's link key and host name, until it is dropped.
    /// `assigned` is the configuration that [`Self::load`] was given.
    pub async fn renew(self: Arc<Self>, api: Arc<Api>, assigned: Arc<Active>) {
        let mut changes = api.membership.active.subscribe();
        changes.mark_changed();
        let mut active = assigned;
        loop {
            let (link, wanted) = (Arc::clone(&active.link_key), self.wanted(&active.configuration));
            let mut tasks = JoinSet::new();
            if active.has_link_key {
                tasks = self.renewals(&api, &link);
                tasks.spawn(account::take_over(Arc::clone(&api), Arc::clone(&link)));
            }
            while active.link_key.public() == link.public() && self.wanted(&active.configuration) == wanted {
                if changes.changed().await.is_err() {
                    return;
                }
                active = changes.borrow_and_update().clone();
            }
            tasks.shutdown().await;
            let now_wanted = self.wanted(&active.configuration);
            if now_wanted != wanted {
                self.assign(&now_wanted);
            }
        }
    }

    fn renewals(self: &Arc<Self>, api: &Arc<Api>, link: &Arc<SecretKey>) -> JoinSet<()> {
        let earlier_keys: Vec<PublicKey> = api.membership.keys.links.all().iter().map(SecretKey::public).collect();
        let renewal = |(index, slot): (usize, &Slot)| Renewal {
            tls: Arc::clone(self),
            api: Arc::clone(api),
            link: Arc::clone(link),
            account: hosts::account(&link.public()),
            earlier_keys: earlier_keys.clone(),
            moving_since: None,
            index,
            slot: slot.clone(),
            pending: None,
            unsaved: None,
            failure: None,
            backoff: RetryTimer::default(),
            issuer: None,
        };
        self.slots().iter().enumerate().map(renewal).map(Renewal::run).collect()
    }
}

/// The task that maintains one [`Slot`].
struct Renewal {
    tls: Arc<Tls>,
    api: Arc<Api>,
    link: Arc<SecretKey>,
    /// The account that `link` signs for.
    account: Account,
    /// The link keys whose account may still have to move to `link`, and since when one has been waiting for that.
    earlier_keys: Vec<PublicKey>,
    moving_since: Option<Instant>,
    index: usize,
    slot: Slot,
    pending: Option<Pending>,
    /// The key and chain in use, until they are on the disk.
    unsaved: Option<Zeroizing<String>>,
    /// Why the last attempt failed.
    failure: Option<String>,
    backoff: RetryTimer,
    /// The active issuer at the last step. A new or newly certified one may accept what the last one refused.
    issuer: Option<Issuer>,
}

impl Renewal {
    async fn run(mut self) {
        while self.api.ready().is_err() {
            sleep(TLS_CHECK_INTERVAL).await;
        }
        // Only the state knows the current issuers, so a stored certificate from another cluster is found only now.
        self.slot.credential.take_if(|it| Chains::of(self.api.snapshot().authorities(), &it.key.cert[0]).is_none());
        loop {
            // A replica that is not ready may have an incomplete state, and cannot propose.
            if self.api.ready().is_ok() {
                self.step().await;
            }
            sleep(TLS_CHECK_INTERVAL).await;
        }
    }

    async fn step(&mut self) {
        let snapshot = self.api.snapshot();
        // The links can switch to the keys of a new epoch before the published state has them.
        if !snapshot.configuration().members.iter().any(|member| member.link_key == self.link.public()) {
            return;
        }
        let now = snapshot.progress.agreed_time.max(clock::now());
        if let Some(account) = account::account_of(&self.link, &snapshot.account_keys) {
            self.account = account;
        }
        let (names, mut unauthorized) = self.authorized_names(&snapshot, now);
        if account::awaits_move(&self.link.public(), &self.earlier_keys, &snapshot) {
            // The owner's authorization belongs to the account, and applies again once that has its new key.
            // Ordering with a carried consent meanwhile would make the new key an account of its own.
            if self.moving_since.get_or_insert_with(Instant::now).elapsed() <= TLS_SLOW_ORDER {
                return;
            }
            if names.is_empty() {
                unauthorized =
                    Some(format!("the replica's ACME account has not moved to its new link key: {NEEDS_QUORUM}"));
            }
        }
        if let Err(error) = self.follow_order(&snapshot, &names, now) {
            self.failure = Some(format!("{error:#}"));
        }
        let current = self.slot.credential.as_ref();
        let revoked = current.and_then(|it| it.serial).is_some_and(|it| snapshot.revocations.get(&it).is_some());
        let reason = reason_to_order(current, &names, revoked, snapshot.authorities(), now);
        if revoked && names.is_empty() {
            self.slot.credential = None;
        }
        let issuer = snapshot.authorities().active();
        if self.issuer.as_ref() != Some(issuer) {
            (self.issuer, self.backoff) = (Some(issuer.clone()), RetryTimer::default());
        }
        let rules = snapshot.rules.in_force();
        self.slot.authorized =
            !names.is_empty() || self.slot.names.iter().any(|it| snapshot.had_consent(self.api.me, it));
        drop(snapshot);

        if reason.is_none() && self.unsaved.is_none() {
            (self.failure, self.backoff) = (None, RetryTimer::default());
        } else if self.backoff.try_now(Instant::now()) {
            let saved = self.save().await;
            let ordered = match reason {
                Some(reason) => self.order(names, reason, rules, now).await,
                None => Ok(()),
            };
            if let Err(error) = ordered.and(saved) {
                self.failure = Some(format!("{error:#}"));
            }
        }
        let problem = self.failure.clone().or(unauthorized);
        let is_new = problem != self.slot.problem;
        self.slot.problem = problem;
        self.tls.update(self.index, self.slot.clone());
        if let Some(problem) = self.slot.problem.as_ref().filter(|_| is_new) {
            self.tls.log_problem(problem);
        }
    }

    /// The names that the replica may order, and why it may not order the first of the others.
    fn authorized_names(&self, snapshot: &Snapshot, now: Timestamp) -> (Vec<Name>, Option<String>) {
        let (mut names, mut problem) = (Vec::new(), None);
        for name in &self.slot.names {
            let judged = snapshot.validator().check_account(&self.account, std::slice::from_ref(name), (now, now));
            let host = name.to_host();
            let why = match judged.map_or_else(Some, |(_, refusal)| refusal) {
                None => {
                    names.push(name.clone());
                    continue;
                }
                Some(_) if snapshot.directory.member_hosts().held(name).is_some() => {
                    format!(
                        "the cluster holds {host}, but not for this replica's current link key: run `torrens status`"
                    )
                }
                Some(Refusal::AccountNotAllowed { .. }) => format!(
                    "the owner of {host} has not run `torrens network allow-https {host} --replica {} --key FILE`",
                    snapshot.configuration().seat_of(self.api.me).unwrap_or(self.api.me).0
                ),
                Some(Refusal::NoSuchTitle { .. }) => {
                    format!("{host} is not in a registered title: register or renew it with `torrens title`")
                }
                Some(refusal) => format!("{refusal}. Have the owner of {host} correct that, or change `tls_names`"),
            };
            problem.get_or_insert(why);
        }
        (names, problem)
    }

    /// Installs the certificate of the pending order, or drops an order that can no longer yield the right one.
    fn follow_order(&mut self, snapshot: &Snapshot, names: &[Name], now: Timestamp) -> anyhow::Result<()> {
        let Some(pending) = self.pending.take() else { return Ok(()) };
        let position = snapshot.certificates.of_order(&pending.order.digest());
        if let Some(leaf) = position.and_then(|position| snapshot.certificates.issued(position)) {
            let path = default_path(snapshot.authorities(), leaf).context(
                "the certificate has no chain to a trusted root: certify the issuer with `torrens root sign`",
            )?;
            let (credential, text) = pending.key.certified(&[vec![leaf], path].concat())?;
            let (expires, is_due) = (credential.lifetime.not_after, credential.is_due(now));
            tracing::info!(names = %list(&credential.names), %expires, "obtained a TLS certificate");
            (self.slot.credential, self.unsaved) = (Some(credential), Some(text));
            // Keeping the backoff stops a loop of orders when the CA or the title is about to expire.
            anyhow::ensure!(
                !is_due,
                "the new certificate is already due, because it expires at {expires}: renew its title with `torrens \
                 title renew`, or the issuing CA as `torrens status` advises"
            );
            (self.failure, self.backoff) = (None, RetryTimer::default());
            return Ok(());
        }
        let outcome = pending.submitted.and_then(|digest| snapshot.outcomes.get(&digest));
        if let Some(refusal) = outcome.as_ref().and_then(|outcome| outcome.result.as_ref().err()) {
            anyhow::bail!("the cluster refused the order: {refusal}. {RETRIES}");
        }
        let is_slow = pending.submitted.is_some() && pending.created.elapsed() > TLS_SLOW_ORDER;
        if position.is_some() || now <= pending.order.until && pending.order.names == names {
            self.pending = Some(pending);
        }
        anyhow::ensure!(!is_slow, "the cluster has not completed the order: {NEEDS_QUORUM}");
        Ok(())
    }

    /// Submits the pending order or a new one. Reusing the order means that retries during an outage yield one
    /// certificate, not one each.
    async fn order(&mut self, names: Vec<Name>, reason: &str, rules: u16, now: Timestamp) -> anyhow::Result<()> {
        let pending = match self.pending.take() {
            Some(pending) => pending,
            None => {
                tracing::info!(names = %list(&names), reason, "ordering a TLS certificate");
                Pending::new(&self.link, &self.account, names, rules, now)?
            }
        };
        let pending = self.pending.insert(pending);
        if self.api.snapshot().certificates.of_order(&pending.order.digest()).is_none() {
            let submitted = self.api.submit(pending.request.clone()).await;
            pending.submitted =
                Some(submitted.map_err(|error| anyhow::anyhow!("the order was not admitted: {error}. {RETRIES}"))?);
        }
        Ok(())
    }

    async fn save(&mut self) -> anyhow::Result<()> {
        let Some(text) = self.unsaved.clone() else { return Ok(()) };
        let path = self.slot.path.clone();
        spawn_blocking(move || write(&path, &text)).await?.map_err(|error| {
            anyhow::anyhow!(
                "the new certificate is in use but not stored: {error:#}. Make the replica's `tls` directory writable, \
                 and check the free space"
            )
        })?;
        self.unsaved = None;
        Ok(())
    }
}

/// The key and the chain share one file, so that a crash cannot leave a mismatched pair.
fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    if let Some(directory) = path.parent() {
        let created = durable::create_dir_all(directory, 0o700);
        created.with_context(|| format!("cannot create {}", directory.display()))?;
    }
    Ok(file::replace(path, text.as_bytes(), 0o600)?)
}

fn list(names: &[Name]) -> String {
    names.iter().map(Name::to_host).collect::<Vec<_>>().join(",")
}

/// Why the replica needs a new certificate for the `names` that it may order, if it does.
fn reason_to_order(
    current: Option<&Credential>,
    names: &[Name],
    revoked: bool,
    authorities: &AuthoritySet,
    now: Timestamp,
) -> Option<&'static str> {
    match current {
        _ if names.is_empty() => None,
        None => Some("missing"),
        Some(_) if revoked => Some("revoked"),
        Some(current) if current.names != names => Some("names changed"),
        Some(current) if current.has_outdated_chain(authorities) => Some("chain changed"),
        Some(current) => current.is_due(now).then_some("due"),
    }
}

/// An order for a new key.
struct Pending {
    key: Key,
    order: Order,
    /// The signed finalization.
    request: Vec<u8>,
    /// The request's digest, once it was admitted.
    submitted: Option<Digest>,
    created: Instant,
}

impl Pending {
    fn new(link: &SecretKey, account: &Account, names: Vec<Name>, rules: u16, now: Timestamp) -> anyhow::Result<Self> {
        let mut number = [0; 16];
        OsRng.fill_bytes(&mut number);
        let uses = (rules >= WITH_ONE_SIDED_CERTIFICATES).then_some(Uses::Servers);
        let order = Order { names, until: now.later_by(ORDER_VALIDITY_MS / 1000), number, days: None, uses };
        let key = Key::generate()?;
        let url = format!("{}/order/{}/finalize", account::BASE_URL, order.id());
        let csr = BASE64URL_NOPAD.encode(&key.request(&order.names)?);
        let request = account::request(link, account, &url, &json!({ "csr": csr }))?;
        Ok(Self { key, order, request: Finalization::to_bytes(&request), submitted: None, created: Instant::now() })
    }
}

/// Allows one attempt at once, and later ones at doubling intervals.
#[derive(Default)]
pub(super) struct RetryTimer {
    last: Option<(Instant, Duration)>,
}

impl RetryTimer {
    /// Whether an attempt is allowed at `now`. If so, counts it.
    pub fn try_now(&mut self, now: Instant) -> bool {
        let (last, delay) = self.last.unwrap_or((now, Duration::ZERO));
        if now < last + delay {
            return false;
        }
        self.last = Some((now, Backoff::new(TLS_FIRST_RETRY, TLS_LAST_RETRY).after(delay)));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_slow_down_to_the_longest_interval() {
        let (mut backoff, start) = (RetryTimer::default(), Instant::now());
        let attempts: Vec<u64> = (0..7200).filter(|&at| backoff.try_now(start + Duration::from_secs(at))).collect();
        let gaps: Vec<u64> = attempts.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert_eq!((attempts[0], &gaps[..3]), (0, &[2, 4, 8][..]));
        assert_eq!(gaps.iter().max(), Some(&TLS_LAST_RETRY.as_secs()));
    }

    #[test]
    fn the_order_is_a_valid_finalization_by_the_replicas_account() {
        let link = SecretKey::from_seed(&[7; 32]);
        let names = ["a.ca.names.example.", "ca.names.example."].map(|name| Name::parse(name, None).unwrap());
        for (rules, uses) in [(12, None), (14, Some(Uses::Servers))] {
            let pending = Pending::new(
                &link,
                &hosts::account(&link.public()),
                names.to_vec(),
                rules,
                Timestamp(1_800_000_000_000),
            )
            .unwrap();
            let read = Finalization::read(&pending.request).unwrap();
            assert_eq!((read.account(), read.order()), (&hosts::account(&link.public()), &pending.order));
            assert_eq!((read.public_key(), read.order().uses), (&pending.key.public_key_info().unwrap()[..], uses));
        }
    }
}
