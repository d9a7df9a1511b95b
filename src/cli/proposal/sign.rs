//! `torrens proposal approve`, `withdraw` and `submit`

use std::io::{self, IsTerminal};

use serde_json::{Value, json};

use super::show::{self, Found, id_prefix, unknown};
use super::{Connection, refused};
use crate::cli::approver::{Approver, ApproverArgs};
use crate::cli::operation::position_if_accepted;
use crate::cli::output::{Exit, Failure, Report, readable};
use crate::cli::packaged;
use crate::cli::pasted::find;
use torrens_client::Client;
use torrens_client::report::proposals::MemberReport;
use torrens_core::committee::ReplicaId;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::governance::epochs::EpochChange;
use torrens_registry::governance::{Action, Change, Draft, SignedAction, Status};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The change applies when a quorum has approved it (2f + 1 of 3f + 1), or a notice period later if it affects owners.

Examples:
  torrens proposal approve 3f9a2c71
  torrens proposal approve proposal --offline --approval-key approval.key --as 2 > approval")]
pub struct ApproveArgs {
    #[command(flatten)]
    signing: Signing,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The author closes an open proposal. Another member takes its approval back, and cannot give it again. During the notice
period, any member can withdraw, and the change is cancelled once a quorum has.

Example:
  torrens proposal withdraw 3f9a2c71")]
pub struct WithdrawArgs {
    #[command(flatten)]
    signing: Signing,
}

#[derive(Debug, clap::Args)]
struct Signing {
    /// The proposal's id, a unique prefix of it, or a file from `torrens proposal show --export`
    #[arg(value_name = "ID|FILE")]
    proposal: String,
    /// Use no network: sign the proposal in FILE and print the result for `torrens proposal submit`
    #[arg(long)]
    offline: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    approver: ApproverArgs,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
This needs no key. If the proposal is a draft, list its author's approval first.

Example:
  torrens proposal submit st-marys.approval university.approval")]
pub struct SubmitArgs {
    /// Output of `torrens proposal approve --offline` or `withdraw --offline`, or a file that contains it
    #[arg(value_name = "FILE", required = true)]
    signed: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

impl ApproveArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let mut signing = self.signing;
        if signing.offline {
            let (draft, approver) = signing.open_offline()?;
            check_supported(&draft.proposal.change)?;
            signing.confirm(&show::content(&draft), approver.member)?;
            return Ok(signed_offline(&draft, approval(&draft, approver.member), &approver));
        }
        let (client, approver) = signing.open().await?;
        let (draft, description) = match signing.find(&client).await? {
            Target::Unknown => return Ok(unknown(&signing.proposal)),
            Target::Draft(draft) => (Draft::clone(&draft), show::content(&draft)),
            Target::Found(found) => match without_approval(&client, &found, approver.member) {
                Some(report) => return Ok(report),
                None => (found.draft.clone(), found.text(&client.cluster().committee)),
            },
        };
        check_supported(&draft.proposal.change)?;
        signing.confirm(&description, approver.member)?;
        let signed = approval(&draft, approver.member).sign(&draft.network, approver.member, &approver.key);
        submit(&client, &signed).await
    }
}

impl WithdrawArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let mut signing = self.signing;
        if signing.offline {
            let (draft, approver) = signing.open_offline()?;
            return Ok(signed_offline(&draft, Action::Withdraw(draft.id()), &approver));
        }
        let (client, approver) = signing.open().await?;
        let Target::Found(found) = signing.find(&client).await? else { return Ok(unknown(&signing.proposal)) };
        if !found.detail.report.status.is_pending() {
            return Ok(closed(&found));
        }
        let signed = Action::Withdraw(found.draft.id()).sign(&found.draft.network, approver.member, &approver.key);
        submit(&client, &signed).await
    }
}

impl SubmitArgs {
    pub async fn run(mut self) -> Result<Report, Failure> {
        let parse = |text: &String| find(text, "signed approval or withdrawal", SignedAction::parse);
        let all = self.signed.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let (client, _) = self.connection.open().await?;
        let mut report = Report::accepted("", Value::Null);
        for (index, signed) in all.iter().enumerate() {
            report = submit(&client, signed).await?;
            if report.exit != Exit::Accepted {
                if all.len() > 1 {
                    report.text += &format!("This concerns argument {}. Later ones were not submitted.\n", index + 1);
                }
                break;
            }
        }
        Ok(report)
    }
}

enum Target {
    Found(Box<Found>),
    /// It was given as a file, and the cluster does not have it.
    Draft(Box<Draft>),
    Unknown,
}

impl Signing {
    async fn open(&mut self) -> Result<(Client, Approver), Failure> {
        let (client, settings) = self.connection.open().await?;
        Ok((client, self.approver.load(self.connection.dir.as_deref(), &settings.members)?))
    }

    fn open_offline(&self) -> Result<(Draft, Approver), Failure> {
        if let Ok(id) = id_prefix(&self.proposal) {
            return Err(Failure::Usage(format!(
                "--offline needs the proposal itself: pass the output of `torrens proposal show {id} --export`"
            )));
        }
        let draft = find(&self.proposal, "proposal", Draft::parse)?;
        let members = self.saved_members(&draft).unwrap_or_default();
        let dir = self.connection.dir.clone().or_else(|| packaged::replica_of(draft.network));
        Ok((draft, self.approver.load(dir.as_deref(), &members)?))
    }

    /// The members that this user last saw, if nothing else can tell the approval key's seat.
    fn saved_members(&self, draft: &Draft) -> Option<Vec<MemberReport>> {
        if self.connection.dir.is_some() || self.approver.names_signer() || !self.approver.names_key() {
            return None;
        }
        let client = self.connection.cluster.client().ok().filter(|it| it.cluster().network == draft.network)?;
        Some(MemberReport::all(client.configuration()?.configuration()))
    }

    async fn find(&self, client: &Client) -> Result<Target, Failure> {
        if let Ok(prefix) = id_prefix(&self.proposal) {
            return Ok(Found::by_prefix(client, &prefix).await?.map_or(Target::Unknown, |it| Target::Found(it.into())));
        }
        let draft = find(&self.proposal, "proposal", Draft::parse)?;
        if draft.network != client.cluster().network {
            return Err(Failure::Usage(format!("the proposal is for another cluster, {}", draft.network)));
        }
        let found = Found::by_id(client, draft.id()).await?;
        Ok(found.map_or_else(|| Target::Draft(draft.into()), |found| Target::Found(found.into())))
    }

    fn confirm(&self, description: &str, member: ReplicaId) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        eprintln!("{}", readable(description));
        if !io::stdin().is_terminal() {
            return Err(Failure::Usage(
                "not approved: there is no terminal to confirm on. Pass --yes to approve".into(),
            ));
        }
        eprint!("Approve this as {member}? [y/N] ");
        let mut answer = String::new();
        let is_yes =
            io::stdin().read_line(&mut answer).is_ok() && ["y", "yes"].contains(&&*answer.trim().to_lowercase());
        if is_yes { Ok(()) } else { Err(Failure::Usage("not approved".into())) }
    }
}

/// The author's approval carries the proposal, because the cluster may not have it yet.
fn approval(draft: &Draft, member: ReplicaId) -> Action {
    match member == draft.proposal.author {
        true => Action::Propose(Box::new(draft.proposal.clone())),
        false => Action::Approve(draft.id()),
    }
}

/// An operator must not approve a protocol version that its own release cannot execute, or a failure structure on which
/// ordering could stall. Checking that costs too much for the replicas to do it.
pub(super) fn check_supported(change: &Change) -> Result<(), Failure> {
    match change {
        Change::Upgrade(upgrade) if upgrade.version > NEWEST => Err(Failure::Usage(format!(
            "this release supports protocol versions up to {NEWEST}: install a newer release first"
        ))),
        Change::Epoch(EpochChange { committee: Some(committee), .. }) => {
            committee.check_progress().map_err(|error| Failure::Usage(format!("unusable structure: {error}")))
        }
        _ => Ok(()),
    }
}

fn signed_offline(draft: &Draft, action: Action, Approver { member, key }: &Approver) -> Report {
    let verb = if matches!(action, Action::Withdraw(_)) { "withdraws from" } else { "approves" };
    let signed = action.sign(&draft.network, *member, key).to_string();
    let text = format!("{signed}\n\n{member} {verb} this proposal:\n{}", show::content(draft));
    Report::accepted(text, json!({ "id": draft.id().to_string(), "signed": signed, "replica": member.0 }))
}

/// The result of approving, if no signature is needed or possible.
fn without_approval(client: &Client, found: &Found, member: ReplicaId) -> Option<Report> {
    let report = &found.detail.report;
    let why = match report.status {
        Status::Waiting | Status::Applied => "The proposal needs no further approval.".to_owned(),
        Status::Open if report.approvals.contains(&member.0) => format!("{member} has already approved."),
        Status::Open if report.withdrawals.contains(&member.0) => {
            let reason = format!("{member} has withdrawn from this proposal for good");
            return Some(refused(Rejection::AlreadySigned.because(reason)));
        }
        Status::Open => return None,
        _ => return Some(closed(found)),
    };
    let mut json = found.json();
    json["result"] = "unchanged".into();
    Some(Report::accepted(format!("{why}\n{}", found.status(&client.cluster().committee)), json))
}

fn closed(found: &Found) -> Report {
    match found.detail.report.status {
        Status::Expired => refused(Rejection::ProposalExpired),
        Status::Stale => refused(Rejection::ProposalStale),
        status => refused(Rejection::ProposalClosed.because(format!("the proposal is closed: {}", status.as_str()))),
    }
}

/// Submits an action, and reports the state of its proposal afterwards.
pub(super) async fn submit(client: &Client, signed: &SignedAction) -> Result<Report, Failure> {
    let id = signed.action.id(&client.cluster().network);
    let submission = client.act_on_proposal(signed).await.map_err(|error| {
        Failure::NotConfirmed(format!("{error}\nIt may still be executed; check with `torrens proposal show {id}`."))
    })?;
    let accepted = position_if_accepted(submission);
    // The outcome is known, so a failed read is not an error.
    let found = Found::by_id(client, id).await.ok().flatten();
    let position = match accepted {
        Ok(position) => position,
        Err(refusal) => {
            // Other members may have completed the quorum meanwhile.
            let is_late = refusal.json["code"] == Rejection::ProposalClosed.code();
            let late = found.filter(|_| is_late && !matches!(signed.action, Action::Withdraw(_)));
            return Ok(late.and_then(|found| without_approval(client, &found, signed.member)).unwrap_or(refusal));
        }
    };
    let mut json = found.as_ref().map_or_else(|| json!({ "id": id.to_string() }), Found::json);
    (json["result"], json["position"]) = ("accepted".into(), position.into());
    let state = found.as_ref().map(|found| found.text(&client.cluster().committee)).unwrap_or_default();
    if found.is_some_and(|found| found.detail.report.status == Status::Failed) {
        let text = format!("accepted at position {position}, but the proposal failed and changed nothing\n\n{state}");
        return Ok(Report { exit: Exit::Refused, text, json });
    }
    Ok(Report::accepted(format!("accepted at position {position}\n\n{state}"), json))
}
