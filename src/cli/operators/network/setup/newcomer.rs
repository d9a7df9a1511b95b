//! `torrens network join URL`

use std::collections::BTreeMap;

use serde_json::json;

use super::home::Home;
use super::machine::{Machine, choose_service};
use super::questions::ask;
use super::{SetupArgs, failure, progress};
use crate::cli::operators::carry_over::CarryOver;
use crate::cli::operators::network::{MachineArgs, now, wrong};
use crate::cli::operators::setup::key_copy;
use crate::cli::support::cluster_source::{Source, api_address};
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::post_quantum::prefer_saved;
use torrens_client::internal::post_quantum::FILE;
use torrens_client::seen::Seen;
use torrens_client::{Client, Cluster};
use torrens_server::node::ceremony::GENESIS_FILE;
use torrens_server::node::newcomer::Newcomer;
use torrens_server::node::{clock, passphrase};

pub(in crate::cli::operators::network) async fn run(
    url: &str,
    machine: &MachineArgs,
    args: &SetupArgs,
    settings: &CarryOver,
) -> Result<Report, Failure> {
    if machine.root_share.is_some() {
        return Err(wrong("--root-share is for founders: a later member gets its share with `torrens root receive`"));
    }
    let fingerprint = match &args.fingerprint {
        Some(fingerprint) => fingerprint.clone(),
        None => ask("Cluster fingerprint, as its members publish it", "--fingerprint", |text| Ok(text.to_owned()))?,
    };
    let source = Source::new(url);
    // Once this member is admitted, the replicas serve a post-quantum file with another fingerprint.
    let saved = machine.dir.join(FILE);
    let is_repeated = Cluster::load(&saved).is_ok_and(|it| it.has_fingerprint(&fingerprint).is_ok_and(|same| same));
    let saved = is_repeated.then(|| Source::File(saved.display().to_string()));
    let (cluster, text) = saved.as_ref().unwrap_or(&source).read(Some(&fingerprint)).await?;
    let cluster = prefer_saved(cluster, [machine.dir.as_path()])?;
    check_clock(&cluster, &source).await?;

    let (dir, mut home) = (&machine.dir, Home::open(machine)?);
    // Other clusters may have members with earlier releases, which cannot read a card with a post-quantum key.
    home.is_post_quantum = cluster.is_post_quantum() || source.offers_post_quantum_file().await;
    // The genesis is the first file that an admitted member writes.
    let is_admitted = dir.join(GENESIS_FILE).exists();
    let location = (!is_admitted).then(|| home.check_has_no_replica().and_then(|()| home.locate(args))).transpose()?;
    let (service, copy) = (choose_service(dir, args)?, key_copy::choose(dir, args.key_copy.as_deref(), None)?);
    let setup = Machine::new(machine, service, copy, None)?;
    if let Some(location) = &location {
        let card = home.identity(location, || Ok(None))?.card;
        progress(&format!(
            "\nSend this command to a member. To take over a seat, it uses `replace-member SEAT` instead.\n\n\
             torrens proposal new add-member {card}\n\n\
             Read your card's fingerprint to each operator who approves: {}\n",
            card.full_fingerprint()
        ));
    }
    let newcomer = Newcomer {
        home: dir,
        cluster: &cluster,
        cluster_text: &text,
        from: &[api_address(url)],
        listen: location.as_ref().map_or(&machine.listen, |location| &location.listen),
        passphrase: &|| passphrase::find(machine.passphrase_file.as_deref(), None),
        tell: &progress,
    };
    let peer_id = newcomer.prepare().await.map_err(failure)?;
    settings.apply(dir)?;
    drop(home);

    let summary = setup.set_up().await?;
    let (result, state) = match &setup.service {
        Some(_) => ("joined", "This machine is a member."),
        None => {
            ("prepared", "The members have approved. The epoch change waits for this replica, and has a time limit.")
        }
    };
    let text = format!(
        "{state}\n{summary}\n`torrens status` shows the remaining steps, such as the update of the parent zone.\n",
    );
    let json = json!({
        "result": result, "directory": dir.display().to_string(), "peer_id": peer_id.0,
        "fingerprint": cluster.fingerprint(), "full_fingerprint": cluster.full_fingerprint().marked(),
        "service": setup.service.is_some(),
    });
    Ok(Report::accepted(text, json))
}

/// Fails if the clocks of more than f members differ from this machine's.
async fn check_clock(cluster: &Cluster, source: &Source) -> Result<(), Failure> {
    let client = Client::new(cluster.clone(), Seen::in_memory());
    source.update(&client).await;
    let sent = now().seconds().cast_signed();
    let status = match client.status().await {
        Ok(status) => status,
        // Members may restrict access to their status.
        Err(error) => {
            progress(&format!("warning: cannot compare this machine's clock with the members': {error}"));
            return Ok(());
        }
    };
    let received = now().seconds().cast_signed().max(sent);
    let mut ahead = BTreeMap::new();
    for (id, reply) in &status.replicas {
        if let Some(theirs @ 1..) = reply.as_ref().map(|reply| reply.status.clock.seconds().cast_signed()) {
            ahead.insert(*id, theirs - theirs.clamp(sent, received));
        }
    }
    clock::is_off(&client.cluster().committee, &ahead).map_or(Ok(()), |clock::Off { seconds, word, .. }| {
        Err(wrong(format!(
            "this machine's clock is {seconds} s {word} the members': synchronize it with NTP, and run this command again"
        )))
    })
}
