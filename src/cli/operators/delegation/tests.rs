//! Single observations that the model of whole moves does not reach.

use super::caches::Cached;
use super::observe::{Parent, Referral, Server, ZoneCopy, signature_by};
use super::steps::Expiry;
use super::*;
use crate::limits::ASSUMED_DS_TTL;
use torrens_client::internal::dns::Response;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_registry::signing::keyring::KeyRing;
use torrens_registry::signing::keyring::parent::ds_of;
use torrens_registry::signing::keyring::report::Work;
use torrens_registry::signing::rrsig::{dnskey_rdata, key_tag};

pub(super) const OWN: u8 = 1;
pub(super) const OTHER: u8 = 2;
pub(super) const TTL: u32 = 100_000;

pub(super) fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

pub(super) fn key(seed: u8) -> Vec<u8> {
    dnskey_rdata(&SecretKey::from_seed(&[seed; 32]).public())
}

pub(super) fn at(seconds: u32) -> Timestamp {
    Timestamp(0).later_by(seconds.into())
}

pub(super) fn zone(goal: Delegation) -> Zone {
    let mut keys = KeyRing::new(name("zone"), name("zone"), key(OWN)).report(&Work::default());
    keys.policy.propagation_delay = 0;
    let ns = Rrset::new(Rtype::NS, 1, vec![name("member").as_wire().into()]);
    Zone {
        name: name("zone"),
        goal,
        source: ZoneSource::Titles,
        ns,
        member_hosts: [name("member")].into(),
        keys,
        max_ttl: 7,
    }
}

/// The first key signs.
pub(super) fn server(host: &str, keys: &[u8]) -> Server {
    let dnskeys: Vec<_> = keys.iter().copied().map(key).collect();
    let signers = dnskeys.iter().take(1).cloned().collect();
    let ns = [(name(host), [].into())].into();
    let copy = ZoneCopy {
        is_clusters: host == "member",
        zone_signers: dnskeys.iter().take(1).cloned().collect(),
        signers,
        dnskeys,
        ns,
        ..ZoneCopy::default()
    };
    Server { host: name(host), address: None, via: None, copy: (host != "silent").then_some(copy), is_expired: false }
}

fn seen(delegated: &[Server], ds: &[u8], targets: &[Server]) -> Observation {
    let referral = |servers: &[Server]| -> Referral { servers.iter().map(|it| (it.host.clone(), [].into())).collect() };
    let ds = ds.iter().map(|seed| ds_of(&name("zone"), &key(*seed))).collect();
    let parent = Parent {
        host: name("parent"),
        referral: referral(delegated),
        ns_ttl: TTL,
        ds,
        ds_ttl: TTL,
        hides_referral: false,
    };
    Observation {
        parents: vec![parent],
        wanted: referral(targets),
        reachable: delegated.into(),
        delegated: delegated.into(),
        targets: targets.into(),
        obstacle: None,
    }
}

fn next(zone: &Zone, seen: &Observation, caches: &mut Caches, now: u32) -> Step {
    Guide::new(zone.clone(), seen.clone(), caches, at(now)).step
}

#[test]
fn a_first_look_advises_nothing_that_could_break_the_zone() {
    let (member, silent) = ([server("member", &[OWN])], [server("silent", &[])]);
    let both = [member[0].clone(), silent[0].clone()];
    let other = |keys| [server("other", keys)];
    let down = [Server { copy: Some(ZoneCopy { is_clusters: true, ..ZoneCopy::default() }), ..member[0].clone() }];
    for (seen, expected) in [
        (seen(&[], &[], &member), Step::Delegate),
        (seen(&[], &[], &down), Step::Unknown(Obstacle::MembersSilent)),
        (seen(&silent, &[], &member), Step::Wait(Expiry::Ds, at(TTL))),
        (seen(&member, &[OWN], &member), Step::Done),
        (seen(&member, &[], &member), Step::Wait(Expiry::Referral, at(TTL + ASSUMED_DS_TTL))),
        (seen(&other(&[OTHER]), &[], &member), Step::Wait(Expiry::Ds, at(ASSUMED_DS_TTL))),
        (seen(&other(&[]), &[], &member), Step::Wait(Expiry::Ds, at(TTL))),
        (seen(&other(&[]), &[OWN], &member), Step::Repair),
        (seen(&member, &[OTHER], &member), Step::Repair),
        (seen(&other(&[OWN, 3]), &[OWN], &member), Step::Repair),
        (seen(&other(&[3, OTHER, OWN]), &[OTHER], &member), Step::Repair),
        (seen(&other(&[OTHER]), &[OTHER], &member), Step::ShareKeys(name("other"), vec![key(OWN)])),
        (seen(&other(&[OTHER, OWN]), &[OTHER], &member), Step::AddForeignKeys(vec![key(OTHER)])),
        (seen(&silent, &[OTHER, OWN], &member), Step::ProviderSilent),
        (seen(&silent, &[], &silent), Step::Serve(name("silent"))),
        (seen(&both, &[OTHER, OWN], &both), Step::Serve(name("silent"))),
        (seen(&both, &[OWN], &member), Step::Delegate),
    ] {
        assert_eq!(next(&zone(Delegation::Public), &seen, &mut Caches::default(), 0), expected);
    }
}

#[test]
fn only_a_new_domain_gets_its_ds_record_at_once() {
    let zone = zone(Delegation::Public);
    let member = [server("member", &[OWN])];
    for (before, wait) in [(vec![], 0), (vec![server("other", &[])], TTL + 7), (vec![server("silent", &[])], TTL + 7)] {
        let caches = &mut Caches::default();
        next(&zone, &seen(&before, &[], &member), caches, 0);
        for now in [0, wait.saturating_sub(1), wait] {
            let step = next(&zone, &seen(&member, &[], &member), caches, 5 * TTL + now);
            assert_eq!(step == Step::SetDs(vec![key(OWN)]), now == wait, "{step:?}");
        }
    }
}

#[test]
fn the_providers_ds_record_stays_while_caches_have_its_keys() {
    let (zone, member, caches) = (zone(Delegation::Public), [server("member", &[OWN])], &mut Caches::default());
    let mut other = [server("other", &[OTHER, OWN])];
    other[0].copy.as_mut().unwrap().dnskey_ttl = 500;
    next(&zone, &seen(&other, &[OTHER, OWN], &member), caches, 0);
    let moved = seen(&member, &[OTHER, OWN], &member);
    for now in [TTL, 2 * TTL + 499] {
        assert_eq!(next(&zone, &moved, caches, now), Step::Wait(Expiry::Referral, at(2 * TTL + 500)));
    }
    assert_eq!(next(&zone, &moved, caches, 2 * TTL + 500), Step::SetDs(vec![key(OWN)]));
}

#[test]
fn a_delegated_provider_copies_no_ns_records_that_lead_to_an_unlisted_cluster() {
    let leaving = zone(Delegation::Leaving { to: [name("other"), name("next")].into(), is_unsigned: false });
    let targets = [server("other", &[OTHER]), server("next", &[OTHER])];
    let step = next(&leaving, &seen(&targets[..1], &[OTHER], &targets), &mut Caches::default(), 0);
    assert_eq!(step, Step::SetNs([name("other")].into()));
}

#[test]
fn without_an_observation_only_the_reported_ds_records_count() {
    let own = zone(Delegation::Public).keys.ds;
    assert_eq!(own.len(), 1);
    for (parent_ds, is_first, defers) in [
        (None, true, false),
        (Some(Vec::new()), true, false),
        (Some(vec![own[0].clone(), "0 13 2 00".to_owned()]), false, false),
        (Some(own.clone()), false, true),
    ] {
        let mut public = zone(Delegation::Public);
        public.keys.parent_ds = parent_ds;
        assert_eq!(may_be_first_ds(&public.keys), is_first);
        let unknown = Guide::unknown(public, Obstacle::ParentSilent);
        assert_eq!(unknown.defers_to_rollover(), defers);
    }
}

#[test]
fn only_the_operators_can_decide_to_leave_unsigned() {
    for (is_unsigned, expected) in [(false, Step::Sign(name("other"))), (true, Step::SetDs(Vec::new()))] {
        let zone = zone(Delegation::Leaving { to: [name("other")].into(), is_unsigned });
        let mut seen = seen(&[server("member", &[OWN])], &[OWN], &[server("other", &[])]);
        assert_eq!(next(&zone, &seen, &mut Caches::default(), 0), Step::Copy(name("other")));
        seen.targets[0].copy.as_mut().unwrap().goal = Delegation::parse(&zone.goal.rdata().unwrap());
        assert_eq!(next(&zone, &seen, &mut Caches::default(), 0), expected);
    }
}

#[test]
fn no_step_invalidates_a_delegated_secondary() {
    let (public, stale, caches) = (zone(Delegation::Public), [server("member", &[OTHER])], &mut Caches::default());
    let steps = [0, 3 * TTL].map(|now| next(&public, &seen(&stale, &[OTHER], &stale), caches, now));
    assert_eq!(steps[1], Step::Serve(name("member")));

    let leaving = zone(Delegation::Leaving { to: [name("member")].into(), is_unsigned: false });
    let secondary = [server("member", &[OWN])];
    assert_eq!(next(&leaving, &seen(&secondary, &[OWN], &secondary), caches, 0), Step::Undelegate(name("member")));
}

#[test]
fn an_address_that_a_server_adds_to_a_delegated_host_is_queried_too() {
    let referral = |addresses: &[u8]| -> Referral {
        [(name("ns.zone"), addresses.iter().map(|last| [192, 0, 2, *last].into()).collect())].into()
    };
    let mut visited = super::observe::Visited::default();
    assert_eq!(visited.unvisited(&referral(&[1])), referral(&[1]));
    assert_eq!(visited.unvisited(&referral(&[1, 2])), referral(&[2]));
    assert!(visited.unvisited(&referral(&[2])).is_empty());
}

#[test]
fn a_finished_exit_stays_finished() {
    let mut zone = zone(Delegation::Leaving { to: [name("other")].into(), is_unsigned: true });
    zone.ns = Rrset::new(Rtype::NS, 1, vec![name("other").as_wire().into()]);
    let other = [server("other", &[OTHER])];
    let mut caches = Caches::default();
    next(&zone, &seen(&other, &[], &other), &mut caches, 0);
    for (delegated, ds) in [(&other[..], &[][..]), (&other, &[OTHER]), (&[server("third", &[3])], &[3]), (&[], &[])] {
        let guide = Guide::new(zone.clone(), seen(delegated, ds, &other), &mut caches, at(TTL));
        assert_eq!((guide.step, guide.fault), (Step::Left, None));
    }
    let shared = Observation { obstacle: Some(Obstacle::SharedServer), ..seen(&other, &[OTHER], &other) };
    assert_eq!(next(&zone, &shared, &mut caches, TTL), Step::Left);
    let first_look = next(&zone, &seen(&other, &[OTHER], &other), &mut Caches::default(), 0);
    assert!(matches!(first_look, Step::Wait(..)), "{first_look:?}");
}

#[test]
fn a_lower_ttl_counts_once_the_higher_one_has_passed() {
    for (changed, settled) in [(2100, 3005), (4000, 4015)] {
        let mut cached = Cached::default();
        for (records, ttl, now) in [("old", 1000, 0), ("old", 10, 2000), ("new", 10, changed), ("new", 10, 9000)] {
            cached.observe(&records, ttl, 5, at(now));
        }
        assert_eq!(cached.settled, at(settled));
    }
}

#[test]
#[cfg(feature = "server")]
fn the_algorithm_is_found_as_signers_write_it() {
    for (text, expected) in [
        ("a.\t60\tIN\tDNSKEY\t257 3 13 AAAA\r\n", Some(13)),
        ("@ NSEC a NS DNSKEY\n dnskey (256 ; ZSK\n 3 8\n AAAA )", Some(8)),
        ("@ DNSKEY 257 3 ED25519 AAAA", Some(15)),
        ("; DNSKEY 257 3 13 AAAA\n@ TXT \"a DNSKEY 257 3 13 b\"\n@ DNSKEY 257 3", None),
    ] {
        assert_eq!(new_zone::algorithm_in(text), expected, "{text}");
    }
}

#[test]
fn a_problem_names_the_server_of_the_parent_that_differs() {
    let zone = zone(Delegation::Public);
    let member = [server("member", &[OWN])];
    let secure = seen(&member, &[OWN], &member);
    for (stale, expected) in [
        (seen(&member, &[], &member), "lost its DS records at stale"),
        (seen(&[server("other", &[OTHER])], &[OWN], &member), "stale has NS records for [other]"),
    ] {
        let mut caches = Caches::default();
        for now in [0, 10 * TTL] {
            assert_eq!(next(&zone, &secure, &mut caches, now), Step::Done);
        }
        let mut both = secure.clone();
        both.parents.push(Parent { host: name("stale"), ..stale.parent().clone() });
        both.delegated.extend(stale.delegated);
        both.reachable.extend(stale.reachable);
        let guide = Guide::new(zone.clone(), both, &mut caches, at(10 * TTL));
        let problem = format!("{:?}", guide.problem().unwrap());
        assert!(problem.contains(expected), "{problem}");
        assert_eq!(guide.summary(), "delegated to member, with DS records");
    }
}

#[test]
fn an_incomplete_observation_shows_a_fault_but_gives_no_step() {
    let member = [server("member", &[OWN])];
    for obstacle in [Obstacle::ParentSilent, Obstacle::SharedServer, Obstacle::NoAddress(name("member"))] {
        for listed in [OWN, OTHER] {
            let seen = Observation { obstacle: Some(obstacle.clone()), ..seen(&member, &[listed], &member) };
            let mut caches = Caches::default();
            let guide = Guide::new(zone(Delegation::Public), seen, &mut caches, at(0));
            assert_eq!(guide.problem().is_some(), listed == OTHER);
            assert_eq!(guide.step, Step::Unknown(obstacle.clone()));
            assert!(caches == Caches::default());
        }
    }
}

#[test]
fn only_the_ds_records_that_a_validator_uses_count() {
    let zone = zone(Delegation::Public);
    let sha256 = |seed| ds_of(&zone.name, &key(seed));
    let with_digest = |digest_type, algorithm, data: &[u8]| {
        let digest = ring::digest::digest(algorithm, &[zone.name.as_wire(), data].concat());
        [&sha256(OTHER)[..3], &[digest_type], digest.as_ref()].concat()
    };
    let sha1 = with_digest(1, &ring::digest::SHA1_FOR_LEGACY_USE_ONLY, &key(OTHER));
    let sha384 = |data: &[u8]| with_digest(4, &ring::digest::SHA384, data);
    for (records, is_valid) in [
        (vec![sha1.clone()], true),
        (vec![sha1.clone(), sha256(OTHER)], true),
        (vec![sha1, sha256(OWN)], false),
        (vec![sha384(&key(OTHER))], true),
        (vec![sha384(b"another key with the same tag")], false),
    ] {
        let mut seen = seen(&[server("other", &[OTHER])], &[], &[server("member", &[OWN])]);
        seen.parents[0].ds.clone_from(&records);
        let guide = Guide::new(zone.clone(), seen, &mut Caches::default(), at(0));
        assert_eq!(guide.fault.is_none(), is_valid, "{records:?}");
    }
}

#[test]
fn an_rsa_key_signs_only_what_has_a_signature_with_its_tag() {
    let apex = name("zone");
    let [signing, published] = [1, 2].map(|modulus| vec![1, 1, 3, 8, 1, 3, modulus]);
    let times = [0, 0, 0, 60, 0, 0, 0, 9, 0, 0, 0, 1];
    let rrsig = [&[0, 48, 8, 1][..], &times, &key_tag(&signing).to_be_bytes(), apex.as_wire(), &[7]].concat();
    let header = [0, 0, 0x84, 0, 0, 1, 0, 1, 0, 0, 0, 0];
    let record = [0, 46, 0, 1, 0, 0, 0, 60, 0, rrsig.len() as u8];
    let message = [&header, apex.as_wire(), &[0, 48, 0, 1], apex.as_wire(), &record, &rrsig].concat();
    let response = Response::parse(&message).unwrap();
    for (key, rtype, expiration) in
        [(&signing, Rtype::DNSKEY, Some(9)), (&signing, Rtype::NS, None), (&published, Rtype::DNSKEY, None)]
    {
        assert_eq!(signature_by(key, &response, &apex, rtype).map(|it| it.expiration), expiration);
    }
}

#[test]
fn a_first_look_at_both_ds_records_assumes_a_long_earlier_ttl() {
    let other = [server("other", &[OTHER, OWN])];
    for (ds, settled) in [(&[OTHER][..], TTL), (&[OTHER, OWN], ASSUMED_DS_TTL)] {
        let mut caches = Caches::default();
        caches.observe(&zone(Delegation::Public), &seen(&other, ds, &[server("member", &[OWN])]), at(0));
        assert_eq!(caches.ds.settled, at(settled));
    }
}

#[test]
fn a_provider_must_remove_a_published_key_of_another_algorithm() {
    let mut other = [server("other", &[OTHER, OWN])];
    other[0].copy.as_mut().unwrap().dnskeys.push(vec![1, 0, 3, 8, 1, 3, 1]);
    let seen = seen(&other, &[OTHER], &[server("member", &[OWN])]);
    assert_eq!(next(&zone(Delegation::Public), &seen, &mut Caches::default(), 0), Step::Sign(name("other")));
}

#[test]
fn one_published_key_suffices_for_a_server_with_two_signatures() {
    let mut both = [server("member", &[OWN, 3]), server("other", &[OTHER, 3, OWN])];
    for is_double in [false, true] {
        both[1].copy.as_mut().unwrap().zone_signers.extend(is_double.then(|| key(3)));
        let seen = seen(&both, &[OWN, OTHER], &both[..1]);
        assert_eq!(
            Guide::new(zone(Delegation::Public), seen, &mut Caches::default(), at(0)).fault.is_none(),
            is_double
        );
    }
}
