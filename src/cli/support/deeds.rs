//! Presents what a deed proves, and what only its source says.

use std::fmt;

use serde::Serialize;

use super::denial::Denial;
use super::output::{Exit, Failure, Report, date};
use torrens_client::internal::deeds::{Caveat, StepKind, StepReport};
use torrens_client::{DeedError, DeedReport};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::protection::KeySet;
use torrens_registry::internal::signed::{Parties, Quorum};

/// Keys that the user named. The threshold of several has no default, because a guess would be signed or trusted.
pub fn key_set(keys: &[PublicKey], threshold: Option<u8>, option: &str) -> Result<KeySet, Failure> {
    let threshold = threshold.or((keys.len() == 1).then_some(1));
    let threshold = threshold.ok_or_else(|| Failure::Usage(format!("several keys need {option} N")))?;
    KeySet::new(threshold, keys.to_vec()).map_err(|fault| Failure::Usage(fault.to_string()))
}

/// What a command has found out about a deed.
#[derive(Serialize)]
#[serde(tag = "result", rename_all = "lowercase")]
pub enum Verdict {
    /// The cluster has just supplied the deed. Nothing is verified about its first signers.
    #[serde(rename = "valid")]
    Fetched,
    /// Signatures lead from keys that the user named to the owners.
    Proven {
        #[serde(skip)]
        from: Quorum,
    },
    #[serde(untagged)]
    Refused(Denial),
}

#[derive(Serialize)]
#[serde(tag = "of", rename = "deed")]
struct Examination<'a> {
    #[serde(flatten)]
    verdict: Verdict,
    #[serde(flatten)]
    deed: &'a DeedReport,
}

impl fmt::Display for Examination<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { verdict, deed } = self;
        let source = if matches!(verdict, Verdict::Fetched) { "the cluster" } else { "this file" };
        writeln!(f, "Deed of {}", deed.name)?;
        if deed.omitted > 0 {
            writeln!(f, "{} earlier steps are not in this file.", deed.omitted)?;
        }
        for (number, step) in (1..).zip(&deed.steps) {
            f.write_str(&describe(number, step, source))?;
        }
        writeln!(
            f,
            "\nOnly {source} says when each step took effect, that none is missing, and that nothing came later."
        )?;
        if deed.steps.last().is_none_or(|last| last.empowered != deed.keys) {
            writeln!(f, "Only {source} says that the keys are now: {}", in_words(&deed.keys))?;
        }
        let owners = deed.keys.owners();
        match verdict {
            Verdict::Fetched if deed.reaches_owners => writeln!(
                f,
                "The last chain leads to the owners {owners}. The cluster could have invented its start: to rule that out, verify with --from."
            ),
            Verdict::Fetched => {
                writeln!(f, "No chain leads to the current owners. They can start one with `torrens title declare`.")
            }
            Verdict::Proven { from } => {
                let others = if deed.reaches_all_keys { "" } else { " The lock and recovery keys are not proven." };
                writeln!(f, "Verified: signatures lead from {from} to the owners {owners}.{others}")?;
                f.write_str(if deed.post_quantum {
                    "The chain is post-quantum: curve keys alone could not have signed any step of it.\n"
                } else {
                    "The chain is not post-quantum: whoever breaks elliptic curves could have forged or can continue it.\n"
                })
            }
            Verdict::Refused(denial) => f.write_str(&denial.text()),
        }
    }
}

/// The deed's steps, followed by the verdict.
pub fn report(deed: &DeedReport, verdict: Verdict) -> Report {
    let exit = if matches!(verdict, Verdict::Refused(_)) { Exit::Refused } else { Exit::Accepted };
    Report::of(exit, &Examination { verdict, deed })
}

/// The report of a deed that has a false or damaged step.
pub fn invalid(error: &DeedError) -> Report {
    Report::refused("unproven", &error.to_string())
}

fn describe(number: usize, step: &StepReport, who: &str) -> String {
    let StepReport { kind, signers, requesters, is_anchor, empowered, caveats, .. } = step;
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
            Caveat::OtherCluster => "that the current cluster succeeds the one for which this was signed".into(),
            Caveat::NotCancelled => "that any delay passed, and nobody cancelled this".into(),
            Caveat::UnnamedKeys => "the other keys and thresholds, which no signer named".into(),
            Caveat::Merged => format!("that a merge with concurrent requests resulted in {}", in_words(&step.result)),
        };
        format!("only {who} says: {claim}")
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
