//! All members of a network on one machine: `torrens testbed` makes its keys as operators do ([`super::join`]), each
//! replica in a directory and a thread of its own.

use std::fs;
use std::sync::Arc;

use anyhow::{Context, bail};
use rand_core::OsRng;
use tokio::sync::{Barrier, watch};

use super::ceremony::{Deal, GENESIS_FILE, cluster_file, operator, ports, replica_home, root_share_file, write_trust};
use super::join::Join;
use crate::config::plan::registry::RegistryKey;
use crate::config::{member, root_share};
use crate::node::ca::tls::testbed::Https;
use crate::node::members::cluster_files;
use crate::node::process::clock;
use torrens_ceremony::card::Facts;
use torrens_ceremony::{Card, MemberKeys, Plan};
use torrens_client::files::file;
use torrens_client::keyfile;
use torrens_core::committee::ReplicaId;
use torrens_core::internal::OwnerKey;
use torrens_link::internal::durable;
use torrens_machine::genesis::Genesis;
use torrens_registry::directory::rules;

/// As [`Deal::run`], with no process that sees all keys but the authorities', if there were a process for each.
pub fn join_all(deal: Deal, progress: &(dyn Fn(&str) + Sync)) -> anyhow::Result<()> {
    join_all_with(deal, ReplicaId(0), None, progress)
}

/// Like [`join_all`], with a choice of [`Plan::authority_dealer`] and a testbed's TLS settings.
#[doc(hidden)]
pub fn join_all_with(
    deal: Deal,
    authority_dealer: ReplicaId,
    https: Option<&Https>,
    progress: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<()> {
    found_locally(deal, Choices { authority_dealer, is_post_quantum: false, https }, progress)
}

/// Unstable: what [`Deal`] has no fields for.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct Choices<'a> {
    pub authority_dealer: ReplicaId,
    pub is_post_quantum: bool,
    pub https: Option<&'a Https>,
}

/// Unstable: like [`join_all`], with all choices.
#[doc(hidden)]
pub fn found_locally(deal: Deal, choices: Choices<'_>, progress: &(dyn Fn(&str) + Sync)) -> anyhow::Result<()> {
    deal.refuse_traces()?;
    let Choices { authority_dealer, is_post_quantum, https } = choices;
    let Deal { directory, committee, mut zones, port_base, primes } = deal;
    let (mut members, mut keys) = (Vec::new(), Vec::new());
    for id in committee.ids() {
        let listen = ports(port_base, id)?;
        let facts = Facts {
            name: operator(id),
            dns: listen.dns,
            http: listen.http.to_string(),
            peers: listen.peers.to_string(),
        };
        let own = MemberKeys::generate(&mut OsRng);
        members.push(if is_post_quantum { Card::post_quantum(facts, &own) } else { Card::new(facts, &own) }?);
        keys.push(Arc::new(own));
    }
    if let Some(https) = https {
        https.publish(&mut zones, &members.iter().map(|card| card.link).collect::<Vec<_>>())?;
    }
    let registry = OwnerKey::generate(is_post_quantum, &mut OsRng);
    let cards: String = members.iter().map(Card::to_string).collect();
    let plan = Plan {
        rules: rules::NEWEST,
        digest: Plan::digest_of(&cards),
        created: clock::now(),
        committee,
        members,
        registry: RegistryKey::from(&registry).mark(&mut zones).map_err(anyhow::Error::msg)?,
        zones,
        authority_dealer,
    };
    // An invalid plan leaves nothing behind.
    plan.check()?;
    for (id, (own, card)) in plan.committee.ids().zip(keys.iter().zip(&plan.members)) {
        let home = replica_home(&directory, id);
        durable::create_dir_all(&home, 0o777).with_context(|| format!("cannot create {}", home.display()))?;
        member::write(&home, own, card)?;
    }
    durable::create_dir_all(&directory.join("keys"), 0o777)?;
    durable::create_dir_all(&directory.join("trust"), 0o777)?;
    keyfile::create_any(&directory.join("keys/registry.key"), &registry)?;
    let plan = Arc::new(plan);
    let joining = (0..).map(ReplicaId).zip(keys).map(|(id, keys)| Join {
        home: replica_home(&directory, id),
        plan: Arc::clone(&plan),
        keys,
        listen: None,
        primes,
    });
    all_at_once(joining.collect(), progress)?;

    for id in plan.committee.ids() {
        https.map_or(Ok(()), |https| https.configure(&replica_home(&directory, id)))?;
        // No replica needs its root key share.
        durable::rename(&replica_home(&directory, id).join(root_share::FILE), &root_share_file(&directory, id))?;
    }
    let first = replica_home(&directory, ReplicaId(0));
    let genesis = Genesis::from_bytes(&fs::read(first.join(GENESIS_FILE))?)?;
    write_trust(&directory, &genesis)?;
    if let Some(cluster) = cluster_files::saved(&first, genesis.network())? {
        cluster_files::save(&directory, &cluster)?;
    }
    Ok(file::replace(&cluster_file(&directory), &fs::read(cluster_file(&first))?, 0o644)?)
}

/// If one fails, the others would wait for it for ever: they end too.
fn all_at_once(joining: Vec<Join>, progress: &(dyn Fn(&str) + Sync)) -> anyhow::Result<()> {
    let (failed, _) = watch::channel(false);
    let finished = Barrier::new(joining.len());
    let run = |(at, join): (usize, Join)| -> anyhow::Result<()> {
        // What each sees of the others is the same; only the first may be a dealer, which takes a while.
        let tell = |what: &str| {
            if at == 0 {
                progress(what)
            }
        };
        let mut others = failed.subscribe();
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let joined = runtime.block_on(async {
            tokio::select! {
                joined = join.run_until(&[], None, &tell, async || _ = finished.wait().await) => joined,
                _ = others.wait_for(|failed| *failed) => bail!("another replica could not join"),
            }
        });
        if joined.is_err() {
            failed.send_replace(true);
        }
        joined
    };
    let results: Vec<anyhow::Result<()>> = std::thread::scope(|scope| {
        let members: Vec<_> = joining.into_iter().enumerate().map(|member| scope.spawn(|| run(member))).collect();
        members.into_iter().map(|member| member.join().expect("a member does not panic")).collect()
    });
    // The first to fail has more to say than those who ended with it.
    let (_, failed): (Vec<_>, Vec<_>) = results.into_iter().partition(Result::is_ok);
    let mut errors: Vec<anyhow::Error> = failed.into_iter().filter_map(Result::err).collect();
    errors.sort_by_key(|error| error.to_string().contains("another replica could not join"));
    errors.into_iter().next().map_or(Ok(()), Err)
}
