//! A delegate interferes with the owner's request.

use std::collections::BTreeSet;

use torrens_client::edit::Edit;
use torrens_client::internal::edit::{Attempts, Intent};
use torrens_fuzz_signed::key;
use torrens_registry::directory::operation::{Action, RecordChange};
use torrens_registry::directory::rules::{NEWEST, WITH_ACCESS_CONTROL};
use torrens_registry::directory::staged::split;
use torrens_registry::directory::update::testing::name;
use torrens_registry::internal::access::{AccessRequest, Record, Removal};
use torrens_registry::limits::MAX_STAGED_BYTES;
use torrens_zone::rrset::{Rrset, Rtype};

use crate::Stream;
use crate::model::{AGENT, CHALLENGES, LOGINS, TITLE};
use crate::world::{World, rrset, signed};

/// Returns the result of each attempt.
fn edit(world: &mut World, edit: &Edit) -> Vec<Result<(), &'static str>> {
    let (mut attempts, mut results) = (Attempts::new(NEWEST, false), Vec::new());
    loop {
        let before = world.title().records.to_map();
        let mut operation = world.operation(Action::Set { changes: edit.changes(&before) });
        attempts.bind(&mut operation, edit.intent(), &before);
        let result = world.execute(&signed(operation, &[0]));
        results.push(result);
        if !result.is_err_and(|code| attempts.retry(code)) {
            return results;
        }
    }
}

#[test]
fn a_ds_record_obstructs_no_removal_of_named_ns_records() {
    let (sub, conflict) = (name("sub.alice"), Err("delegation-conflict"));
    let ns = Rrset::new(Rtype::NS, 300, vec![name("ns.bob").as_wire().to_vec()]);
    let ds = |digest| Rrset::new(Rtype::DS, 300, vec![[&[0, 1, 15, 2][..], &[digest; 32]].concat()]);
    let remove = || Edit::default().remove(sub.clone(), ns.clone());
    for (change, results, remaining) in [
        (remove(), &[Ok(())][..], 0),
        (remove().add(sub.clone(), rrset("a")), &[conflict], 2),
        (remove().add(sub.clone(), ds(2)), &[conflict], 2),
        (Edit::default().delete(sub.clone(), Rtype::NS), &[conflict], 2),
    ] {
        let world = &mut World::new(NEWEST, &[0], false);
        assert_eq!(edit(world, &Edit::default().add(sub.clone(), ns.clone()).add(sub.clone(), ds(1))), [Ok(())]);
        assert_eq!(edit(world, &change), results, "{change:?}");
        assert_eq!(world.title().records.at(&sub).len(), remaining);
    }
}

#[test]
fn a_raced_edit_applies_whole_or_is_refused_and_a_removal_applies() {
    for seed in 0..8 {
        let (mut world, mut rng) = (World::new(NEWEST, &[0], false), Stream::new(seed, "races", 0));
        let records = |world: &World| world.title().records.to_map();
        for round in 0..40 {
            world.pipeline.clock.0 += 1000;
            let texts = |rng: &mut Stream| {
                let letters = 1 + rng.below(15);
                Rrset::new(Rtype::TXT, 60, (0..4).filter(|at| letters >> at & 1 == 1).map(|at| vec![1, at]).collect())
            };
            let step = |edit: Edit, rng: &mut Stream| match rng.below(4) {
                0 => edit.add(name(CHALLENGES), texts(rng)),
                1 => edit.remove(name(CHALLENGES), texts(rng)),
                2 => edit.set(name(CHALLENGES), texts(rng)),
                _ => edit.delete(name(CHALLENGES), Rtype::TXT),
            };
            let edit = (0..=rng.below(2)).fold(Edit::default(), |edit, _| step(edit, &mut rng));
            let (seen, mut attempts) = (records(&world), Attempts::new(NEWEST, rng.chance(1, 2)));
            (0..=rng.below(40)).for_each(|_| _ = attempts.retry("wrong-previous"));
            let changes = edit.changes(&seen);
            let mut operation = world.operation(Action::Set { changes: changes.clone() });
            attempts.bind(&mut operation, edit.intent(), &seen);

            let rival = vec![RecordChange::Put { name: name(CHALLENGES), rrset: texts(&mut rng) }];
            world.execute(&signed(world.operation(Action::Set { changes: rival }), &[AGENT])).unwrap();
            if changes.is_empty() {
                continue;
            }
            let (raced, result) = (records(&world), world.execute(&signed(operation, &[0])));
            let place = (name(CHALLENGES), Rtype::TXT);
            let values = |it: Option<&Rrset>| BTreeSet::from_iter(it.into_iter().flat_map(Rrset::rdatas).cloned());
            let planned = values(if let RecordChange::Put { rrset, .. } = &changes[0] { Some(rrset) } else { None });
            let (seen, raced) = (values(seen.get(&place)), values(raced.get(&place)));
            let expected = match edit.intent() {
                Intent::Removal => &raced - &(&seen - &planned),
                _ if result.is_ok() && raced == seen => planned,
                _ => raced,
            };
            assert_eq!(values(records(&world).get(&place)), expected, "seed {seed}, round {round}: {edit:?}");
        }
    }
}

/// Release 680fe25b signs this form.
#[test]
fn a_stale_replacement_applies_and_keeps_an_unseen_ttl() {
    let texts = |ttl, letters: &str| Rrset::new(Rtype::TXT, ttl, letters.bytes().map(|it| vec![1, it]).collect());
    let put = |rrset| Action::Set { changes: vec![RecordChange::Put { name: name(CHALLENGES), rrset }] };
    for (requested, concurrent, expected) in [
        (300, texts(60, "a"), texts(60, "c")),
        (900, texts(60, "a"), texts(60, "c")),
        (900, texts(60, "ab"), texts(60, "bc")),
        (900, texts(300, "ab"), texts(900, "bc")),
    ] {
        let mut world = World::new(NEWEST, &[0], false);
        let first = world.operation(put(texts(300, "a")));
        world.execute(&signed(first, &[0])).unwrap();
        let (at, rtype) = (name(CHALLENGES), Rtype::TXT);
        let removal = Removal {
            records: vec![Record { name: at.clone(), rtype, rdata: vec![1, b'a'] }],
            added: vec![(at.clone(), texts(requested, "c"))],
            replaced_ttls: Vec::from_iter((requested != 300).then_some((at, rtype, 300))),
            ..Removal::default()
        };
        let draft = world.operation(AccessRequest::Remove(removal).to_action());
        let unseen = world.operation(put(concurrent));
        world.execute(&signed(unseen, &[AGENT])).unwrap();
        world.execute(&signed(draft, &[0])).unwrap();
        assert_eq!(world.title().records.to_map().get(&(name(CHALLENGES), Rtype::TXT)), Some(&expected));
    }
}

#[test]
fn a_delegates_staged_parts_evict_only_its_own() {
    const PART: usize = 60_000;
    let delete = |at| RecordChange::Delete { name: name(at), rtype: Rtype::TXT };
    for (version, expected) in [(WITH_ACCESS_CONTROL - 1, Err("missing-part")), (NEWEST, Ok(()))] {
        let mut world = World::new(version, &[0], false);
        let deletion = world.operation(Action::Set { changes: vec![delete(TITLE), delete(LOGINS)] });
        let deletion = split(deletion, |it| Some(it.sign(&key(0)))).unwrap();
        world.execute(&deletion[0]).unwrap();
        let count = MAX_STAGED_BYTES / PART + 1;
        for number in 0..count {
            let rrset = Rrset::new(Rtype::TXT, number as u32, vec![vec![0; PART]]);
            let changes = vec![RecordChange::Put { name: name(CHALLENGES), rrset }, delete(CHALLENGES)];
            let keys = [key(100 + (number % 100) as u8), key(AGENT)];
            let flood = split(world.operation(Action::Set { changes }), |it| it.sign_by_all(&keys.each_ref()));
            world.pipeline.clock.0 += 200;
            if number == count - 2 {
                world.pipeline.reload();
            }
            world.execute(&flood.unwrap()[0]).unwrap();
        }
        assert_eq!(world.execute(&deletion[1]), expected);
    }
}

#[test]
fn clearing_an_rrset_overrides_only_other_delegates_and_cannot_be_replayed() {
    const OTHER: u8 = 8;
    let write = |world: &mut World, text: &str, signer| {
        let changes = Edit::default().add(name(CHALLENGES), rrset(text)).changes(&world.title().records.to_map());
        world.execute(&signed(world.operation(Action::Set { changes }), &[signer])).unwrap();
    };
    let texts = |world: &World| world.state().records.into_iter().map(|(_, text)| text).collect::<String>();
    for (signer, rival, expected) in
        [(0, AGENT, "a"), (OTHER, AGENT, "a"), (0, 0, "abc"), (OTHER, 0, "abc"), (6, AGENT, "abc")]
    {
        let world = &mut World::new(NEWEST, &[0], false);
        write(world, "a", 0);
        write(world, "b", 0);
        let cleared = vec![(name(CHALLENGES), Rtype::TXT, vec![vec![1, b'a'], vec![1, b'z']])];
        let mut draft = world.operation(AccessRequest::Remove(Removal { cleared, ..Removal::default() }).to_action());
        write(world, "c", rival);
        let is_accepted = world.execute(&signed(draft.clone(), &[signer])).is_ok();
        assert_eq!((is_accepted, texts(world).as_str()), (expected == "a", expected), "{signer} {rival}");
        draft.valid_until.0 += 1;
        assert!(world.execute(&signed(draft, &[signer])).is_err());
    }
}

#[test]
fn a_delegate_stages_a_removal_only_within_its_delegation() {
    let refused = Err("not-delegated");
    for (version, at, expected) in [
        (NEWEST, CHALLENGES, [Ok(()), Ok(())]),
        (NEWEST, LOGINS, [Ok(()), refused]),
        (WITH_ACCESS_CONTROL - 1, CHALLENGES, [refused, refused]),
    ] {
        let mut world = World::new(version, &[0], false);
        let records = (0..8).map(|it| Record { name: name(at), rtype: Rtype::TXT, rdata: vec![it; 10_000] }).collect();
        let operation = world.operation(AccessRequest::Remove(Removal { records, ..Removal::default() }).to_action());
        let requests = split(operation, |it| Some(it.sign(&key(AGENT)))).unwrap();
        assert_eq!([0, 1].map(|index| world.execute(&requests[index])), expected, "{version} {at}");
    }
}
