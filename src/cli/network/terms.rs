//! Other terms of registration for a zone, or another policy: drafted for its operators, and submitted when they have
//! approved.

use std::path::Path;

use serde_json::json;

use super::{Failure, Report, find, wrong};
use crate::cli::cluster::{ClusterArgs, absolute_name};
use crate::cli::local_time;
use torrens_client::input::InputError;
use torrens_client::report::OperationResult;
use torrens_client::report::protection::in_units;
use torrens_client::report::terms::TermsReport;
use torrens_client::{Submission, input};
use torrens_core::text::decode_lossy;
use torrens_core::time::Timestamp;
use torrens_registry::directory::policy::Policy;
use torrens_registry::directory::rules::{WITH_DELAYS, WITH_ORDERED_POLICY};
use torrens_registry::directory::terms::change::{ApprovedTerms, TermsApproval, TermsChange};
use torrens_server::config::policy;
use torrens_zone::master::parse_seconds;
use torrens_zone::name::Name;

/// Seconds that operators have to sign a change before its notice begins, if nothing else is said: a week.
const TIME_TO_SIGN: u32 = 7 * 86_400;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Options use the syntax of policy.toml. Every option except `source` can be changed; options that you
omit keep their values. Existing registrations keep their current term. Existing DNSSEC signatures
stay valid until they expire and are replaced before then.

This command only prints a draft. Each operator reviews the draft and signs it with
`torrens operator approve`.

Example:
  torrens network propose names.example. 'price = \"on\"' 'heartbeat = \"1m\"' > draft
  torrens operator approve draft --dir /var/lib/torrens --keys /etc/torrens > st-marys.approval
  torrens network change st-marys.approval university.approval archive.approval")]
pub struct ProposeArgs {
    /// Zone whose policy to change
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// Policy option to change, or a file of options
    #[arg(value_name = "OPTION|FILE", required = true)]
    options: Vec<String>,
    /// Time until the change takes effect, such as 30d; must cover collecting approvals and the zone's notice period
    /// [default: the notice period plus 7d]
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| parse_seconds(text).ok_or("expected a duration such as 30d"))]
    after: Option<u32>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Submits the output of `torrens operator approve` from a quorum of operators (2f + 1 of 3f + 1). The
change then appears in `torrens status` and in the history of every name in the zone.

Example:
  torrens network change st-marys.approval university.approval archive.approval")]
pub struct ChangeArgs {
    /// Operator approval, or a file that contains one
    #[arg(value_name = "APPROVAL", required = true)]
    approvals: Vec<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Policy options from arguments and files, joined into one TOML table.
#[derive(Default)]
struct Options<'a> {
    text: String,
    /// For each line of `text` that came from a file, the file and line.
    origins: Vec<Option<(&'a Path, usize)>>,
}

impl<'a> Options<'a> {
    fn read(arguments: &'a [String]) -> Result<Self, InputError> {
        let mut options = Self::default();
        for argument in arguments {
            let file = Some(Path::new(argument))
                .filter(|path| path.is_file() || !argument.is_empty() && !argument.contains(['=', '#']));
            let text = match file {
                Some(path) => decode_lossy(&input::read(path)?),
                None => argument.clone().into(),
            };
            for (number, line) in (1..).zip(text.lines()) {
                options.text.extend([line, "\n"]);
                options.origins.push(file.map(|path| (path, number)));
            }
        }
        Ok(options)
    }

    fn apply(&self, base: Policy) -> Result<Policy, Failure> {
        policy::changed_located(&self.text, base).map_err(|(line, cause)| {
            match line.and_then(|line| *self.origins.get(line - 1)?) {
                Some((file, line)) => InputError::new(file, Some(line), cause).into(),
                None => wrong(cause),
            }
        })
    }
}

impl ProposeArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let options = Options::read(&self.options)?;
        let status = self.cluster.client()?.status().await?.cluster;
        let Some(zone) = status.body.zones.into_iter().find(|status| status.zone == self.zone) else {
            return Err(wrong(format!(
                "{} is not a zone of this cluster: `torrens status` lists the zones",
                self.zone
            )));
        };
        let notice = zone.terms.as_ref().map_or(Policy::default().terms.notice, |terms| terms.now.notice);
        if let Some(after) = self.after.filter(|after| notice > 0 && *after <= notice) {
            return Err(wrong(format!(
                "--after {}: {} has a notice period of {}, which starts after the operators approve. Use a longer duration, or omit --after",
                in_units(after),
                self.zone,
                in_units(notice)
            )));
        }
        let is_known = |known: fn(&TermsReport) -> bool| zone.terms.as_deref().is_some_and(known);
        let (has_policy, has_delays) = (is_known(|it| it.policy.is_some()), is_known(|it| it.delays.is_some()));
        let (before, number) = zone.terms.map_or((Policy::default(), 0), |terms| (terms.last(), terms.changes));
        let policy = options.apply(before)?;
        let Policy { terms, delays, .. } = policy;
        let policy = (policy != Policy { terms, delays, ..before }).then(|| Box::new(policy));
        let delays = (delays != before.delays).then_some(delays);
        let missing = [
            (policy.is_some() && !has_policy, "only the registration policy can be changed", WITH_ORDERED_POLICY),
            (delays.is_some() && !has_delays, "ownership changes cannot be delayed", WITH_DELAYS),
        ];
        if let Some((_, what, version)) = missing.into_iter().find(|(is_missing, ..)| *is_missing) {
            let rules = status.body.rules;
            return Err(wrong(format!(
                "in protocol version {rules}, {what}. Activate version {version} first with `torrens network upgrade`"
            )));
        }
        let after = self.after.unwrap_or(notice + TIME_TO_SIGN);
        let now = status.agreed_time.max(local_time());
        let [from, hand_in] = [after, after - notice].map(|seconds| Timestamp(now.0 + 1000 * u64::from(seconds)));
        let change = TermsChange { zone: self.zone, number, from, terms, policy, delays };
        let mut rest = change.policy.as_ref().map_or_else(String::new, |_| format!("\nbefore: {before}"));
        rest += &change.delays.map_or_else(String::new, |_| format!("\nbefore: {}", before.delays));
        let text = format!(
            "{change}\n\n{}\nbefore: {}{rest}\n\nSave this output as `draft`. Each operator reviews and signs it:\n  \
             torrens operator approve draft --dir /var/lib/torrens --keys /etc/torrens\n\
             Submit the approvals with `torrens network change` by {hand_in}, or the notice period will be too short.\n",
            change.in_words(),
            before.terms
        );
        let json = json!({
            "draft": change.to_string(), "change": change, "policy": change.policy, "before": before.terms,
            "policy_before": before, "delays": change.delays, "delays_before": before.delays,
        });
        Ok(Report::accepted(text, json))
    }
}

impl ChangeArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let approvals = self.approvals.iter().map(|it| find(it, "policy approval", TermsApproval::parse));
        let approvals: Vec<TermsApproval> = approvals.collect::<Result<_, _>>()?;
        let approved = ApprovedTerms::new(&approvals).ok_or_else(|| wrong("the approvals are for different drafts"))?;
        let refused = match self.cluster.client()?.change_terms(&approved).await? {
            Submission::Refused(refused) => (refused.code, refused.message),
            Submission::Confirmed(confirmed) => match confirmed.outcome.result {
                OperationResult::Refused { code, message } => (code, message),
                OperationResult::Accepted { .. } => {
                    let text = format!("ordered at position {}\n{}\n", confirmed.position, approved.change.in_words());
                    let json = json!({ "result": "accepted", "position": confirmed.position, "change": approved.change, "policy": approved.change.policy, "delays": approved.change.delays });
                    return Ok(Report::accepted(text, json));
                }
            },
        };
        Ok(Report::refused(&refused.0, &refused.1))
    }
}
