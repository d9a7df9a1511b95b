//! When a new issuer takes over, and what that and other changes mean for deployed chains.

use super::*;
use crate::scenarios::fixture::with_genesis;
use torrens_registry::ca::lifetime::Lifetime;
use torrens_registry::directory::rules::WITH_ECDSA;
use torrens_registry::governance::authorities::IssuerStatus::Starting;
use torrens_registry::governance::crl_urls::CrlUrlsChange;
use torrens_registry::signing::policy::Policy;

const HOUR: u64 = DAY / 24;

/// Issues a certificate, which it returns, and has the root certify a new issuer.
fn begin_rollover(ca: &mut Ca, root: &OfflineRoot) -> Vec<u8> {
    let leaf = ca.issue(30);
    ca.pass(roll(false));
    ca.certify(root);
    leaf
}

fn is_outdated(ca: &Ca, leaf: &[u8]) -> bool {
    let snapshot = ca.snapshot();
    snapshot.chain_outdated(snapshot.certificates.find(&serial_of(leaf).unwrap()).unwrap().0).is_some()
}

fn has_current_crl(ca: &Ca, issuer: u32) -> bool {
    ca.snapshot().revocations.list_of(issuer).is_some_and(|crl| Lifetime::of_crl(crl).unwrap().covers(ca.now()))
}

fn crl_urls(host: &str) -> Change {
    Change::CrlUrls(CrlUrlsChange { urls: vec![format!("http://{host}/ca.crl")] })
}

fn default_chain_names(ca: &Ca, leaf: &[u8], host: &str) -> bool {
    contains(&ca.set().chains_of(leaf).unwrap().1[0].certificate.der, &format!("http://{host}/ca-root-0.crl"))
}

#[test]
fn a_new_issuer_publishes_its_crl_for_two_days_before_it_issues() {
    let (mut ca, root) = start(20, &ALL);
    let old = begin_rollover(&mut ca, &root);
    assert!(has_current_crl(&ca, 1));
    ca.wait(47 * HOUR);
    assert_eq!((ca.statuses(), is_outdated(&ca, &old)), (vec![Active, Starting], false));
    ca.wait(HOUR);
    assert_eq!((ca.statuses(), is_outdated(&ca, &old)), (vec![Superseded, Active], true));
    ca.assert_refused(activate(1), "issuer 1 is already active");
    ca.assert_refused(activate(2), "there is no issuer 2");

    ca.wait(3 * DAY);
    assert!(has_current_crl(&ca, 1), "although it has issued nothing yet");
    let new = ca.issue(7);
    assert_eq!((issuer_of(&ca, &new), is_outdated(&ca, &new)), (1, false));
    ca.world.assert_agreement();
}

#[test]
#[ignore = "long"]
fn revoking_the_active_issuer_ends_the_wait() {
    let (mut ca, root) = start(21, &ALL);
    begin_rollover(&mut ca, &root);
    assert_eq!(ca.statuses(), [Active, Starting]);
    ca.pass(revoke(0));
    let new = ca.issue(7);
    assert_eq!((issuer_of(&ca, &new), ca.valid_under(&new)), (1, vec![0]));
}

#[test]
#[ignore = "long"]
fn an_expiring_issuer_hands_over_in_time_for_renewals() {
    let (mut ca, root) = start(22, &ALL);
    let set = ca.set();
    ca.wait(set.expires(set.active()).unwrap().0 - ca.now().0 - 16 * HOUR);
    let old = begin_rollover(&mut ca, &root);
    ca.wait(3 * HOUR);
    assert_eq!(ca.statuses(), [Active, Starting]);
    ca.wait(HOUR);
    assert_eq!((ca.statuses(), ca.valid_under(&old)), (vec![Superseded, Active], vec![0]));
    assert_restarts_change_nothing(&ca.world);
}

#[test]
#[ignore = "long"]
fn a_wait_that_began_while_time_was_ahead_starts_again_at_the_recovery() {
    let (mut ca, root) = start(23, &ALL);
    ca.issue(30);
    ca.pass(roll(false));
    let documents = root.documents(&ca.set(), ca.now());
    ca.world.set_clocks_ahead(20 * DAY);
    ca.wait(0);
    let expires = ca.now().later_by(86_400);
    let pass = |ca: &mut Ca, change: Change, approvers: &[u8]| {
        let proposal = Proposal { expires, ..ca.world.proposal(0, change) };
        let id = proposal.id(&ca.world.fixture().genesis.network());
        ca.world.act(0, governance::Action::Propose(Box::new(proposal))).unwrap();
        approvers.iter().for_each(|member| ca.world.act(*member, governance::Action::Approve(id)).unwrap());
        ca.wait(0);
    };
    pass(&mut ca, root_signed(documents), &[]);
    ca.world.set_clocks_ahead(0);
    let recovery = Change::RecoverTime(RecoverTime { not_before: ca.now(), jump: None });
    pass(&mut ca, recovery, &[1, 2]);
    assert_eq!(ca.statuses(), [Active, Starting]);
    ca.wait(2 * DAY);
    assert_eq!(ca.statuses(), [Superseded, Active]);
}

#[test]
#[ignore = "long"]
fn new_crl_urls_reach_every_current_issuer_and_do_not_delay_a_takeover() {
    let (mut ca, root) = start(24, &ALL);
    // From here on, all of an issuer's certificates end with the root.
    ca.wait(3700 * DAY);
    ca.pass(roll(true));
    ca.certify(&root);
    ca.wait(0);
    let old = begin_rollover(&mut ca, &root);
    let takeover = ca.snapshot().issuer_takeover().unwrap();
    ca.pass(crl_urls("mistyped.example"));
    let stale = root.documents(&ca.set(), ca.now());
    ca.pass(crl_urls("new.example"));
    ca.assert_refused(root_signed(stale), "a later proposal has replaced its request");
    assert_eq!((ca.snapshot().issuer_takeover(), is_outdated(&ca, &old)), (Some(takeover), false));

    ca.certify(&root);
    assert!(default_chain_names(&ca, &old, "new.example") && is_outdated(&ca, &old));
    ca.pass(crl_urls("new.example"));
    assert!(ca.set().issuers.iter().all(|issuer| issuer.requests.is_empty()));
    ca.wait(2 * DAY);
    let new = ca.issue(30);
    assert!(issuer_of(&ca, &new) == 1 && default_chain_names(&ca, &new, "new.example"));
}

#[test]
#[ignore = "long"]
fn retiring_a_root_outdates_only_the_chains_from_before() {
    let (mut ca, _) = start(25, &ALL);
    let (old, second) = (ca.issue(30), OfflineRoot::new(&ZONES, ca.now()));
    ca.pass(second.add());
    ca.certify(&second);
    assert!(!is_outdated(&ca, &old));
    ca.pass(retire(0));
    ca.wait(0);
    let new = ca.issue(30);
    assert_eq!([is_outdated(&ca, &old), is_outdated(&ca, &new)], [true, false]);
}

#[test]
fn protocol_version_15_neither_waits_nor_requests_certificates_for_new_urls() {
    let fixture = with_genesis(Policy { heartbeat: None, ..Policy::default() }, |genesis| genesis.rules = WITH_ECDSA);
    let root = OfflineRoot::founding(&fixture);
    let mut ca = Ca::new(Box::leak(Box::new(fixture)), 26, &ALL);
    let old = begin_rollover(&mut ca, &root);
    assert_eq!((ca.statuses(), is_outdated(&ca, &old)), (vec![Superseded, Active], false));
    let before = ca.set();
    ca.pass(crl_urls("new.example"));
    assert_eq!(ca.set(), before);
}
