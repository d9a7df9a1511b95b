//! What ACME clients are told of this replica's state: [`crate::http::acme`].

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::http::acme::{Issuer, Validity};
use crate::limits::MAX_CHALLENGE_ALIASES;
use crate::node::api::Api;
use crate::node::process::clock;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_dns::lookup::{Place, Wildcard, place};
use torrens_machine::account_keys::AccountKeys;
use torrens_machine::machine::Snapshot;
use torrens_registry::ca::acme::authorization::ChallengeRecord;
use torrens_registry::ca::acme::{Account, Authorization, Challenge};
use torrens_registry::ca::certificate::begins;
use torrens_registry::ca::crl::Serial;
use torrens_registry::directory::place::title_of;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{WITH_CHALLENGES, WITH_LONG_LIVES};
use torrens_registry::governance::addresses::is_in_prefix_zone;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::NodeRef;
use torrens_zone::view::View;

/// Agreed time stands still while nothing is ordered.
fn now(snapshot: &Snapshot) -> Timestamp {
    snapshot.progress.agreed_time.max(clock::now())
}

/// Why the account may not order for the first of these names that it could order for if it met a challenge.
fn unauthorized(
    snapshot: &Snapshot,
    account: &Account,
    names: &[Name],
    until: Timestamp,
) -> Result<Option<Refusal>, Refusal> {
    let judged = snapshot.validator().check_account(account, names, (now(snapshot), until));
    let (holder, refusal) = judged.map_err(|refusal| match refusal {
        // Which title there can be, and whether any.
        Refusal::NoSuchTitle { name } if is_in_prefix_zone(&snapshot.directory, &name) => Refusal::NoSuchTitle { name },
        Refusal::NoSuchTitle { name } => title_of(snapshot.directory.zones().keys(), &name)
            .map_or_else(|why| why, |name| Refusal::NoSuchTitle { name }),
        refusal => refusal,
    })?;
    if snapshot.rules.in_force() < WITH_CHALLENGES {
        return refusal.map_or(Ok(None), Err);
    }
    // A certificate is for names of one title.
    let directory = &snapshot.directory;
    let titles =
        directory.zone_of_title(holder.name()).map_or_else(Default::default, |zone| directory.titles_of(&zone.apex));
    match names.iter().find(|name| !titles.covers(holder.name(), name)) {
        Some(name) => Err(holder.unauthorized(name, account)),
        None => Ok(refusal),
    }
}

/// ACME clients put a challenge where a DNS lookup ends, but validation follows only explicit CNAME records.
fn detour(view: &View, start: &Name) -> Option<String> {
    let alias = |node: NodeRef<'_>| Name::from_wire(node.get(Rtype::CNAME)?.rdatas().next()?).ok();
    let mut name = start.clone();
    for _ in 0..=MAX_CHALLENGE_ALIASES {
        let (what, owner, remedy) = match place(view.zone_for(&name)?, name.as_ref()) {
            Place::Here(node) => {
                name = alias(node)?;
                continue;
            }
            Place::Missing { wildcard: Wildcard::Node(node), encloser, .. } => {
                let target = alias(node)?;
                let mut remedy = format!(": add the record `{name} CNAME {target}`");
                // The new record makes its ancestors exist (RFC 4592 §2.2.2).
                if let Some(host) = name.parent().filter(|host| host.as_ref() != encloser) {
                    remedy +=
                        &format!(", and `{host} CNAME {target}` because the wildcard then no longer covers that name");
                }
                ("wildcard alias", node.owner(), remedy)
            }
            Place::Redirected { owner, .. } => ("DNAME record", owner, String::new()),
            Place::Delegated { cut } => ("delegation", cut.owner(), String::new()),
            Place::Missing { .. } | Place::EmptyNonTerminal { .. } => return None,
        };
        return Some(format!("this CA does not follow the {what} at {}{remedy}", owner.to_name()));
    }
    Some(format!("this CA follows at most {MAX_CHALLENGE_ALIASES} CNAME records"))
}

impl Issuer for Api {
    fn state(&self) -> (u16, Timestamp) {
        let snapshot = self.snapshot();
        (snapshot.rules.in_force(), now(&snapshot))
    }

    fn network(&self) -> Digest {
        self.network
    }

    fn unauthorized(&self, account: &Account, names: &[Name], until: Timestamp) -> Result<Option<Refusal>, Refusal> {
        unauthorized(&self.snapshot(), account, names, until)
    }

    async fn when_met(
        &self,
        account: &Account,
        authorization: &Authorization,
        record: Option<&ChallengeRecord>,
        wait: Duration,
    ) -> Result<(), Refusal> {
        let judge = |snapshot: &Snapshot| match record {
            Some(record) => snapshot.validator().check_challenge(authorization, record, account).map(drop),
            None => {
                let Authorization { name, until, .. } = authorization;
                unauthorized(snapshot, account, std::slice::from_ref(name), *until)?.map_or(Ok(()), Err)
            }
        };
        self.wait_until(wait, |snapshot| judge(snapshot).is_ok()).await;
        judge(&self.snapshot())
    }

    fn detour(&self, name: &Name) -> Option<String> {
        detour(&self.view.load(), name)
    }

    async fn when_issued(&self, position: u64, wait: Duration) -> Option<Vec<u8>> {
        self.wait_until(wait, |snapshot| snapshot.certificates.issued(position).is_some()).await;
        self.snapshot().certificates.issued(position).map(|der| der.to_vec())
    }

    fn challenge_met(&self, account: &Account, authorization: &Authorization) -> Option<Challenge> {
        let (snapshot, Authorization { name, until, .. }) = (self.snapshot(), authorization);
        let holder = snapshot.validator().holder(name).ok()?;
        snapshot.authorizations.get(holder.name(), name, &account.thumbprint(), *until)
    }

    fn account_keys(&self) -> AccountKeys {
        self.snapshot().account_keys.clone()
    }

    fn finalized(&self, order: &Digest) -> Option<u64> {
        self.snapshot().certificates.of_order(order)
    }

    fn authority(&self) -> Vec<u8> {
        let snapshot = self.snapshot();
        let newest = snapshot.authorities().active().certificates.last();
        newest.map(|it| it.certificate.der.clone()).unwrap_or_default()
    }

    fn has_long_lives(&self) -> bool {
        let snapshot = self.snapshot();
        snapshot.rules.in_force() >= WITH_LONG_LIVES && !snapshot.configuration().crl_urls.is_empty()
    }

    fn validity(&self, serial: &Serial) -> Option<Validity> {
        let snapshot = self.snapshot();
        let (position, _, expires) = snapshot.certificates.find(serial)?;
        let begins = begins(snapshot.certificates.issued(position)?)?;
        let revoked = snapshot.revocations.get(serial).map(|revoked| revoked.at);
        Some(Validity { begins, expires, revoked })
    }

    fn revocation_list(&self) -> Option<Arc<[u8]>> {
        self.snapshot().revocations.list().cloned()
    }

    fn replicated_state(&self) -> Option<Arc<Snapshot>> {
        Some(self.snapshot())
    }

    async fn when_executed(&self, position: u64, wait: Duration) {
        self.wait_until(wait, |snapshot| snapshot.progress.position >= position).await;
    }

    fn account_directory(&self) -> Option<PathBuf> {
        Some(self.data.join("acme-accounts"))
    }

    fn issues_for(&self) -> Vec<String> {
        let snapshot = self.snapshot();
        snapshot.directory.zones().keys().map(|apex| apex.to_host()).collect()
    }
}
