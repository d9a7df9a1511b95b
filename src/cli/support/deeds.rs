//! Presents what a deed proves, and what is only the cluster's word.

use serde_json::{Value, json};

use super::output::{Exit, Failure, Report, date};
use torrens_client::internal::deeds::{Caveat, Chain, Deed, Finding, StepKind};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::protection::KeySet;
use torrens_registry::internal::signed::{Parties, Quorum, Step};

/// Keys that the user named. The threshold of several has no default, because a guess would be signed or trusted.
pub fn key_set(keys: &[PublicKey], threshold: Option<u8>, option: &str) -> Result<KeySet, Failure> {
    let threshold = threshold.or((keys.len() == 1).then_some(1));
    let threshold = threshold.ok_or_else(|| Failure::Usage(format!("several keys need {option} N")))?;
    KeySet::new(threshold, keys.to_vec()).map_err(|fault| Failure::Usage(fault.to_string()))
}

/// Verifies a deed, and returns the report with whether its last chain leads to the current owners.
pub fn report(deed: &Deed, clusters: &[Digest], from: Option<Quorum>) -> (Report, bool) {
    let (name, current) = (&deed.deed_of, &deed.parties.0);
    let mut chain = Chain::new(name, clusters, from.clone());
    let (mut text, mut steps) = (format!("Deed of {name}\n"), Vec::new());
    if deed.omitted > 0 {
        text += &format!("{} earlier steps are not in this file.\n", deed.omitted);
    }
    let (mut empowered, mut findings) = (Parties::default(), Vec::new());
    for (number, step) in (1..).zip(deed.steps()) {
        match chain.follow(step) {
            Ok(finding) => findings.push((number, step, finding)),
            Err(why) => {
                let message = format!("step {number} of the deed of {name} is invalid: {why}");
                return (Report::refused("unproven", &message), false);
            }
        }
    }
    // Replicas can replay an anchor after a forged step, so the verdict covers only what follows the last one.
    let anchor = findings.iter().rfind(|it| it.2.is_anchor).map(|it| it.0);
    for (number, step, mut finding) in findings {
        finding.is_anchor = anchor == Some(number);
        text += &describe(number, step, &finding);
        let Finding { kind, signers, requesters, is_anchor, caveats, .. } = &finding;
        steps.push(json!({
            "sequence": step.sequence,
            "time": step.time,
            "kind": kind,
            "signers": texts(signers),
            "requesters": texts(requesters),
            "anchor": is_anchor,
            "empowered": to_json(&finding.empowered),
            "result": to_json(&step.result),
            "cluster_says": caveats,
        }));
        empowered = finding.empowered;
    }
    text += "\nOnly the cluster says when each step took effect, that none is missing, and that nothing came later.\n";
    if empowered != *current {
        text += &format!("Only the cluster says that the keys are now: {}\n", in_words(current));
    }
    let (owners, reaches) = (current.owners(), chain.reaches(current.owners()));
    let others = if empowered == *current { "" } else { " The lock and recovery keys are not proven." };
    let mut report = match (&from, reaches) {
        (Some(from), false) => Report::refused(
            "not-shown",
            &format!(
                "no unbroken chain of signatures leads from {from} to the current owners of {name} This does not prove a \
             forgery: see docs/owners/deeds.md#if-no-chain-is-found"
            ),
        ),
        (Some(from), true) => Report::accepted(
            format!("Verified: signatures lead from {from} to the owners {owners}.{others}\n"),
            json!({}),
        ),
        (None, true) => Report::accepted(
            format!(
                "The last chain leads to the owners {owners}. The cluster could have invented its start: to rule that out, verify with --from.\n"
            ),
            json!({}),
        ),
        (None, false) => Report::accepted(
            "No chain leads to the current owners. They can start one with `torrens title declare`.\n",
            json!({}),
        ),
    };
    report.text.insert_str(0, &text);
    if report.exit == Exit::Accepted {
        report.json["result"] = if from.is_some() { "proven" } else { "valid" }.into();
    }
    for (field, value) in [
        ("of", json!("deed")),
        ("name", json!(name)),
        ("omitted", json!(deed.omitted)),
        ("steps", json!(steps)),
        ("keys", to_json(current)),
        ("reaches_all_keys", json!(reaches && empowered == *current)),
        ("reaches_owners", json!(reaches)),
    ] {
        report.json[field] = value;
    }
    (report, reaches)
}

fn describe(number: usize, step: &Step, finding: &Finding) -> String {
    let Finding { kind, signers, requesters, is_anchor, empowered, caveats } = finding;
    let what = match kind {
        StepKind::Registration => "Registration",
        StepKind::Declaration => "Declaration of keys",
        StepKind::KeyChange => "Change of keys",
        StepKind::Transfer => "Transfer",
        StepKind::Release => "Release",
    };
    let anchor = if *is_anchor { " (the chain for --from starts here)" } else { "" };
    let mut lines = vec![format!("\n{number}. {what}, {}{anchor}", date(step.time))];
    if !requesters.is_empty() {
        let noun = if *kind == StepKind::Transfer { "offer" } else { "request" };
        lines.push(format!("{noun} signed by {}", texts(requesters).join(", ")));
    }
    lines.push(format!("signed by {}", texts(signers).join(", ")));
    lines.push(format!("empowers {}", in_words(empowered)));
    lines.extend(caveats.iter().map(|caveat| {
        let claim = match caveat {
            Caveat::NewChain if number == 1 => "that the signers held the name".into(),
            Caveat::NewChain if *kind == StepKind::Registration => {
                "that the name was free, as after an expiry; a new chain starts".into()
            }
            Caveat::NewChain => "that the previous keys authorized this; a new chain starts".into(),
            Caveat::OtherCluster => "that it succeeds the cluster for which this was signed".into(),
            Caveat::NotCancelled => "that any delay passed, and nobody cancelled this".into(),
            Caveat::UnnamedKeys => "the other keys and thresholds, which no signer named".into(),
            Caveat::Merged => format!("that a merge with concurrent requests resulted in {}", in_words(&step.result)),
        };
        format!("the cluster's word: {claim}")
    }));
    lines.join("\n   ") + "\n"
}

fn texts<'a>(keys: impl IntoIterator<Item = &'a PublicKey>) -> Vec<String> {
    keys.into_iter().map(PublicKey::to_string).collect()
}

fn in_words(parties: &Parties) -> String {
    let parties = Vec::from_iter(parties.present().map(|(role, keys)| format!("{role} {keys}")));
    if parties.is_empty() { "no keys".into() } else { parties.join("; ") }
}

fn to_json(parties: &Parties) -> Value {
    parties.present().map(|(role, it)| (role, json!({ "threshold": it.threshold, "keys": texts(&it.keys) }))).collect()
}
