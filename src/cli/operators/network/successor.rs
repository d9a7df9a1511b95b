//! `torrens network plan --from`, and what `show` and `join` add for a successor.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use super::{PlanArgs, member_warnings, now, wrong};
use crate::cli::support::cluster::{checked, with_joined_file, with_machine_configuration};
use crate::cli::support::output::{Failure, Report, date};
use crate::cli::support::spinner::spinner;
use crate::limits::MAX_RECEIPT;
use torrens_ceremony::{Card, Plan};
use torrens_client::files::rollback::Rollback;
use torrens_client::head::ChainedHead;
use torrens_client::report::receipt::Receipt;
use torrens_client::seen::{Seen, folder_of_user};
use torrens_client::{Client, Cluster, input};
use torrens_core::committee::ReplicaId;
use torrens_core::rows::Table;
use torrens_core::text::{normalize, token};
use torrens_machine::internal::Handover;
use torrens_registry::directory::layout::{read_title, split_key};
use torrens_registry::directory::rules;
use torrens_registry::directory::terms::Period;
use torrens_replica::signed_state::{ROOT_TOKEN, parse_root, root_to_text};
use torrens_server::config::plan::successor::{self, Written};
use torrens_server::config::{file, plan};
use torrens_server::internal::{
    Exported, StateFile, StreamedSuccession, Unproven, build_succession, export_to, read_succession,
};

/// Follows the command that starts a successor's replica.
pub(super) const STANDBY: &str = "\
Resolvers reject its zones until the old key has introduced the new one. Until then, keep the old replicas serving and add \
--standby PORT.\n";

/// Reads any plan. That of a successor comes with its verified state.
pub(super) fn read(path: &Path) -> Result<(Plan, Option<StreamedSuccession>), Failure> {
    let bar = spinner().with_message("verifying the plan");
    let read = read_succession(path).map_err(wrong)?;
    if let Some((_, succession)) = &read {
        check_key(&successor::state_file(path), succession)?;
    }
    bar.finish_and_clear();
    match read {
        Some((plan, succession)) => Ok((plan, Some(succession))),
        None => Ok((plan::read(path).map_err(wrong)?, None)),
    }
}

/// Checks the state against the predecessor's state root keys, as far as this user has followed them.
fn check_key(state_file: &Path, succession: &StreamedSuccession) -> Result<(), Failure> {
    // The state file's author chose its cluster file, so that file must neither supply a roster nor change the user's state.
    let cluster = with_joined_file(succession.predecessor.with_curves_only())?;
    let copy = copy_of_state(&cluster).map_err(|error| wrong(format!("cannot read the client state: {error}")))?;
    let client =
        checked(with_machine_configuration(Client::new(cluster.clone(), Seen::in_folder(copy.path(), &cluster))))?;
    let invalid = |why: &dyn std::fmt::Display| wrong(format!("{}: {why}", state_file.display()));
    let (anchor, attested) = (client.anchor(), succession.attested.as_ref());
    if anchor.is_post_quantum() && attested.and_then(|it| anchor.verify_root(&it.root)).is_none() {
        return Err(invalid(&format!(
            "the state lacks the post-quantum signatures of the members in your cluster file {}, so it may be forged. Only \
             if it is older than that file and you trust its source, repeat this command with an empty XDG_STATE_HOME",
            anchor.full_fingerprint()
        )));
    }
    if client.epoch() == 0 {
        return Ok(());
    }
    let root = ChainedHead::new(succession.root, &succession.head_keys);
    if let Some(replaced) = client.check_root(&root).map_err(|error| invalid(&error))? {
        tracing::warn!("{}: {replaced}, so former members could have forged this state", state_file.display());
    }
    Ok(())
}

/// A temporary copy of what this user has saved about a cluster.
fn copy_of_state(cluster: &Cluster) -> std::io::Result<tempfile::TempDir> {
    let copy = tempfile::tempdir()?;
    let entries = folder_of_user().and_then(|folder| folder.read_dir().ok()).into_iter().flatten();
    for entry in entries {
        let (name, path) = entry.map(|entry| (entry.file_name(), entry.path()))?;
        if name.to_string_lossy().starts_with(&cluster.network.to_string()) && path.is_file() {
            std::fs::copy(path, copy.path().join(name))?;
        }
    }
    Ok(copy)
}

pub(super) fn plan(args: &PlanArgs, cards: &[Card], structure: String, dealer: ReplicaId) -> Result<Report, Failure> {
    let state_file = successor::state_file(&args.out);
    if state_file == args.out {
        return Err(wrong("--out: the extension `state` is for the state file: use `toml`"));
    }
    if let Some(existing) = [&args.out, &state_file].into_iter().find(|path| path.exists()) {
        return Err(wrong(format!("{} already exists and will not be overwritten", existing.display())));
    }
    let (root, bar) = (args.root.as_deref().map(read_root).transpose()?, spinner());
    let exported = export_to(&state_file, &args.from, root.as_deref(), &|what| bar.set_message(what.to_owned()));
    let Exported { registry, left_out, unproven } = exported.map_err(|error| wrong(format!("{error:#}")))?;
    let mut rollback = Rollback::default();
    rollback.created(&state_file);
    bar.set_message("verifying the plan");
    let state = StateFile::open(&state_file).map_err(wrong)?;
    let written = Written {
        rules: rules::NEWEST,
        created: now().seconds(),
        state: StateFile::digest(&state_file).map_err(wrong)?.to_string(),
        registry: args.registry.clone().unwrap_or(registry.into()).to_string(),
        authority_dealer: dealer.0,
        structure,
        member: cards.iter().map(|card| plan::Member { card: card.to_string() }).collect(),
    };
    let (plan, succession) = build_succession(&written, state).map_err(wrong)?;
    args.post_quantum.check(&plan).map_err(wrong)?;
    bar.finish_and_clear();
    file::write_new(&args.out, written.to_toml().as_bytes(), 0o644).map_err(wrong)?;
    rollback.commit();

    let mut notes = member_warnings(&plan);
    for card in cards {
        let old = &succession.predecessor.replicas;
        if old.iter().any(|replica| replica.api == card.facts.http) {
            notes += &format!(
                "warning: {} has the API address of an old replica, {}, so both cannot run at once. To keep the old one \
                 serving, change `http` and `peers` under [listen] in its replica.toml, or make a card with other ports\n",
                card.facts.name, card.facts.http
            );
        }
    }
    if left_out > 0 {
        notes += &format!("warning: {left_out} later operations are not carried over\n");
    }
    if !unproven.is_empty() {
        notes += "warning: these changes are not carried over, but may have been confirmed. Ask their owners to repeat them\n";
        notes.extend(unproven.iter().map(unproven_line));
    }
    let mut report = super::report(&plan, &notes);
    describe(&succession, &mut report);
    report.text += &format!("Send both {} and {} to every member.\n", args.out.display(), state_file.display());
    report.json["warnings"] = notes.lines().filter_map(|note| note.strip_prefix("warning: ")).collect();
    report.json["predecessor"]["left_out"] = left_out.into();
    report.json["predecessor"]["unproven"] = unproven.iter().map(unproven_json).collect();
    Ok(report)
}

fn unproven_line(Unproven { digest, position, title, description }: &Unproven) -> String {
    let seen = position.map_or_else(|| "proposed".into(), |position| format!("accepted at position {position}"));
    let title = title.as_ref().map(|title| format!("{title}: ")).unwrap_or_default();
    format!("  {title}{description} ({seen}, {digest})\n")
}

fn unproven_json(Unproven { digest, position, title, description }: &Unproven) -> Value {
    let title = title.as_ref().map(ToString::to_string);
    json!({ "digest": digest.to_string(), "position": position, "title": title, "description": description })
}

/// Encodes a signed state root, or the one in a file. A receipt contains one too, with any attestations.
fn read_root(argument: &str) -> Result<Vec<u8>, Failure> {
    let (path, is_file) = (Path::new(argument), !argument.contains(ROOT_TOKEN));
    let text = if is_file {
        input::text(path, input::read_up_to(path, MAX_RECEIPT as u64)?)?.to_string()
    } else {
        argument.into()
    };
    let in_receipt = || Some(serde_json::from_str::<Receipt>(&text).ok()?.head);
    let root = token::find(&normalize(&text), parse_root).ok().map(|root| root.to_bytes()).or_else(in_receipt);
    root.ok_or_else(|| {
        wrong(format!("--root: expected a receipt, or a signed state root that starts with `{ROOT_TOKEN}`"))
    })
}

/// Adds to a plan's summary what each founder must check.
pub(super) fn describe(succession: &StreamedSuccession, report: &mut Report) {
    let StreamedSuccession { root, progress, history_entries: history, .. } = succession;
    let predecessor = succession.vouching_file();
    let (inheritance, later) = (&succession.inheritance.rest, progress.position.saturating_sub(root.head.position));
    let own_rows = inheritance.rows(Table::Title).iter().filter(|(key, _)| split_key(key).1.is_empty());
    let titles = own_rows.filter(|(_, row)| read_title(row).is_ok_and(|title| title.is_held())).count();
    let certificates = inheritance.rows(Table::Certificate).iter().filter(|(key, _)| key.len() == size_of::<u64>());
    let [protected, revoked] = [Table::Protection, Table::Revoked].map(|table| inheritance.rows(table).len());
    let fingerprint = predecessor.full_fingerprint().marked();
    let head = root.head;
    let certificates = certificates.count();
    report.text += &format!(
        "\nThis cluster succeeds the cluster {fingerprint}. Compare that fingerprint with the one that you trust.\n\
         The state matches the root that it signed in epoch {} at height {}, consensus time {}.\n\
         Its members' signed blocks prove {later} later operations, up to height {}. The result has:\n  \
         {titles} titles ({protected} protected), {history} history entries, {certificates} certificates ({revoked} revoked)\n",
        head.epoch,
        head.height,
        date(head.agreed_time),
        progress.height,
    );
    report.json["predecessor"] = json!({
        "fingerprint": predecessor.fingerprint(),
        "full_fingerprint": fingerprint,
        "network": head.network.to_string(),
        "epoch": head.epoch,
        "height": head.height,
        "position": head.position,
        "agreed_time": head.agreed_time,
        "root": root_to_text(root),
        "proven_height": progress.height,
        "proven_operations": later,
        "titles": titles,
        "protected": protected,
        "history_entries": history,
        "certificates": certificates,
        "revoked": revoked,
    });
    if let Some(handover) = &succession.handover {
        describe_handover(handover, report);
    }
}

fn describe_handover(handover: &Handover, report: &mut Report) {
    let (text, mut https) = (&mut report.text, BTreeMap::<String, Vec<String>>::new());
    text.extend(handover.refresh_interval.map(|it| format!("  a refresh of the shares every {}\n", Period(it))));
    text.extend(handover.root_crl_days.map(|days| format!("  a lifetime of {days} days for the root's next CRLs\n")));
    for (seat, name) in handover.consents() {
        *text += &format!("  HTTPS for {}, carried over to member {}\n", name.to_host(), seat.0);
        https.entry(seat.0.to_string()).or_default().push(name.to_host());
    }
    *text += "A member gets its host name if no title contains it. For HTTPS under any other name, its owner must run `torrens network allow-https`.\n";
    let json = &mut report.json["predecessor"];
    json["refresh_interval"] = json!(handover.refresh_interval);
    json["root_crl_days"] = json!(handover.root_crl_days);
    json["https"] = json!(https);
}
