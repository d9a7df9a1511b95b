use super::*;
use crate::fixture::{START, fixture};
use torrens_registry::ca::acme::Challenge;
use torrens_registry::ca::acme::request::tests::Client;
use torrens_registry::directory::primary::policy::PrimaryPolicy;
use torrens_zone::master::parse_zone;

const TIMES: (Timestamp, Timestamp) = (Timestamp(START), Timestamp(START));

const ZONE: &str = r#"$ORIGIN uk.
$TTL 300
@ SOA ns host 7 3600 600 86400 60
@ NS ns
ns A 192.0.2.3
_acme-challenge.a.co TXT "token"
_acme-challenge.b.co CNAME _acme-challenge.a.co
_acme-challenge.loop CNAME _acme-challenge.loop
_acme-challenge.outside CNAME _acme-challenge.example.org.
_acme-challenge.co TXT "token"
child.b.co NS ns.example.org.
_domainkey.a.co NS ns.example.org.
old DNAME a.co
closed CAA 0 issue "other.example"
open.closed CAA 0 issue "uk"
alias CNAME closed
cycle CNAME cycle
*.parked CNAME closed
bound CAA 0 issue "uk; validationmethods=dns-account-01"
"#;

fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

struct Scene {
    directory: Directory,
    authorizations: Authorizations,
    account: Account,
}

impl Scene {
    fn new(acme: bool) -> Self {
        let account = Client::new(1).account;
        let consent = format!("uk; accounturi=https://ca.example/acme/acct/{}; policy=wildcard", account.thumbprint());
        let text = format!("{ZONE}_validation-persist.c.co TXT \"{consent}\"\n_validation-persist TXT \"{consent}\"\n");
        let file = parse_zone(&text, "uk.zone", None, &mut |_| Err("no includes".into())).unwrap();
        let (mut directory, _) = Directory::genesis(vec![file], fixture().registry.public(), TIMES.0).unwrap();
        let mut policy = PrimaryPolicy::default();
        (policy.acme, policy.public_suffixes) = (acme, [name("co.uk.")].into());
        let _ = (directory.leave_to_primary(&name("uk.")), directory.set_primary_policy(&name("uk."), policy));
        Self { directory, authorizations: Authorizations::default(), account }
    }

    fn zone(&self) -> TransferredZone<'_> {
        TransferredZone::of(&self.directory, &self.authorizations, &name("uk.")).unwrap()
    }

    fn challenge(&self, host: &str) -> Result<String, String> {
        let at = name(&format!("_acme-challenge.{}", host.trim_start_matches("*.")));
        let checked = self.zone().check_challenge(&name(host), &ChallengeRecord { name: at, text: "token".into() });
        checked.map(|holder| holder.to_string()).map_err(|refusal| refusal.to_string())
    }

    fn authorize(&mut self, host: &str) {
        let place = (self.zone().holder(&name(host)).unwrap(), name(host), self.account.thumbprint());
        let _ = self.authorizations.add(place, (TIMES.1, Challenge::Dns), None, None);
    }

    /// The registrable name that the certificate counts against.
    fn order(&self, hosts: &[&str]) -> Result<String, String> {
        let names: Vec<Name> = hosts.iter().map(|host| name(host)).collect();
        let checked = self.zone().check_account(&self.account, &names, TIMES).and_then(|(holder, refusal)| {
            refusal.map_or(Ok(()), Err)?;
            self.zone().check_issuance(&self.account, &names, TIMES).map(|()| holder.to_string())
        });
        checked.map_err(|refusal| refusal.to_string())
    }
}

#[track_caller]
fn assert_refused(result: Result<String, String>, expected: &str) {
    assert!(result.as_ref().is_err_and(|why| why.contains(expected)), "{result:?}");
}

#[test]
fn challenges_need_the_policy_and_an_authoritative_record() {
    assert_refused(Scene::new(false).challenge("a.co.uk."), "have not set `acme = true`");
    let scene = Scene::new(true);
    assert_eq!(scene.challenge("*.a.co.uk.").unwrap(), "a.co.uk.");
    assert_eq!(scene.challenge("b.co.uk.").unwrap(), "b.co.uk.");
    for (host, expected) in [
        ("new.uk.", "no TXT record"),
        ("loop.uk.", "no TXT record"),
        ("outside.uk.", "no TXT record"),
        ("co.uk.", "public suffix"),
        ("*.co.uk.", "public suffix"),
        ("child.b.co.uk.", "delegation or DNAME at child.b.co.uk."),
        ("www.child.b.co.uk.", "delegation or DNAME at child.b.co.uk."),
        ("www.old.uk.", "delegation or DNAME at old.uk."),
    ] {
        assert_refused(scene.challenge(host), expected);
    }
}

#[test]
fn an_order_counts_against_one_registrable_name() {
    let mut scene = Scene::new(true);
    for host in ["a.co.uk.", "*.a.co.uk.", "b.co.uk.", "*.b.co.uk."] {
        scene.authorize(host);
    }
    assert_eq!(scene.order(&["a.co.uk.", "*.a.co.uk."]).unwrap(), "a.co.uk.");
    assert_eq!(scene.order(&["www.c.co.uk.", "*.c.co.uk."]).unwrap(), "c.co.uk.");
    assert_eq!(scene.order(&["a.co.uk.", "uk."]).unwrap(), "uk.");
    assert_refused(scene.order(&["a.co.uk.", "b.co.uk."]), "order it separately");
    assert_refused(scene.order(&["a.co.uk.", "example.org."]), "order it separately");
    assert_refused(scene.order(&["*.b.co.uk."]), "would cover the delegation child.b.co.uk.");
    assert_refused(scene.order(&["uk.", "www.a.co.uk."]), "not authorized for www.a.co.uk.");
}

#[test]
fn the_closest_caa_records_decide_after_aliases_and_wildcards() {
    let mut scene = Scene::new(true);
    for (host, expected) in [
        ("www.open.closed.uk.", None),
        ("parked.uk.", None),
        ("closed.uk.", Some("CAA records at closed.uk. forbid")),
        ("a.b.closed.uk.", Some("CAA records at closed.uk. forbid")),
        ("www.alias.uk.", Some("CAA records at alias.uk. forbid")),
        ("a.b.parked.uk.", Some("CAA records at a.b.parked.uk. forbid")),
        ("bound.uk.", Some("CAA records at bound.uk. forbid")),
        ("cycle.uk.", Some("too many CNAME records")),
    ] {
        scene.authorize(host);
        match expected {
            Some(expected) => assert_refused(scene.order(&[host]), expected),
            None => assert_eq!(scene.order(&[host]).err(), None),
        }
    }
}
