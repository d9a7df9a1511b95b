//! `torrens proposal approve`, `withdraw` and `submit`

use std::io::{self, IsTerminal};

use serde_json::{Value, json};

use super::notes::{self, Reason};
use super::show::{self, Found, id_prefix, unknown};
use super::versions::{self, VersionCheck};
use super::{Connection, backup_warning, confirm, refused};
use crate::cli::operators::approver::{Approver, ApproverArgs};
use crate::cli::support::operation::position_if_accepted;
use crate::cli::support::output::{Exit, Failure, Report, readable};
use crate::cli::support::packaged;
use crate::cli::support::pasted::find;
use torrens_client::Client;
use torrens_client::report::proposals::MemberReport;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::governance::epochs::EpochChange;
use torrens_registry::governance::{Action, Change, Draft, SignedAction, Status};
use torrens_registry::internal::{Note, SignedNote};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The change applies when a quorum has approved it (2f + 1 of 3f + 1), or a notice period later if it affects owners.

Examples:
  torrens proposal approve 3f9a2c71
  torrens proposal approve proposal --offline --approval-key approval.key --as 2 > approval")]
pub struct ApproveArgs {
    #[command(flatten)]
    signing: Signing,
    /// For a rejoin: the request's fingerprint, as its operator told you; repeat it for each request [default: ask, unless
    /// --yes is given]
    #[arg(long = "fingerprint", value_name = "FINGERPRINT")]
    fingerprints: Vec<String>,
    #[command(flatten)]
    comparison: confirm::FingerprintCheck,
    #[command(flatten)]
    reason: Reason,
    #[command(flatten)]
    versions: VersionCheck,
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
    /// Output of `torrens proposal approve`, `withdraw` or `prove-key` with --offline, or a file that contains it
    #[arg(value_name = "FILE", required = true)]
    signed: Vec<String>,
    #[command(flatten)]
    versions: VersionCheck,
    #[command(flatten)]
    connection: Connection,
}

impl ApproveArgs {
    pub async fn run(mut self) -> Result<Report, Failure> {
        if self.signing.offline {
            return self.run_offline();
        }
        let (client, members, approver) = self.signing.open().await?;
        self.reason.check(&client).await?;
        let (draft, description) = match self.signing.find(&client).await? {
            Target::Unknown => return Ok(unknown(&self.signing.proposal)),
            Target::Draft(draft) => (Draft::clone(&draft), show::content(&draft)),
            Target::Found(found) => {
                // A pending key supersedes what the previous key has signed.
                let is_pending =
                    |it: &MemberReport| it.previous_approval_key.is_some() && it.approval_key == approver.key.public();
                let signs_again = found.detail.report.status == Status::Open && members.iter().any(is_pending);
                if let Some(report) = without_approval(&client, &found, approver.member).filter(|_| !signs_again) {
                    return match self.signed_reason(&found.draft, &approver)? {
                        Some(reason) => Ok(notes::submit(&client, &reason).await?.unwrap_or_else(Report::from)),
                        None => Ok(report),
                    };
                }
                (found.draft.clone(), found.text(&client.cluster().committee))
            }
        };
        let reason = self.signed_reason(&draft, &approver)?;
        check_supported(&draft.proposal.change)?;
        versions::check(&client, &draft.proposal.change, &self.versions.leave_behind).await?;
        backup_warning::warn(&client, self.signing.connection.dir.as_deref(), &draft.proposal.change).await;
        self.confirm(&description, &draft.proposal.change, approver.member)?;
        approve(&client, &draft, &approver, reason).await
    }

    fn run_offline(&self) -> Result<Report, Failure> {
        let (draft, approver) = self.signing.open_offline()?;
        let reason = self.signed_reason(&draft, &approver)?;
        check_supported(&draft.proposal.change)?;
        backup_warning::remind(&draft.proposal.change);
        self.confirm(&show::content(&draft), &draft.proposal.change, approver.member)?;
        let mut report = signed_offline(&draft, approval(&draft, approver.member), &approver);
        if let Some(reason) = reason {
            report.text += &format!("\n{reason}\n");
            report.json["signed_reason"] = reason.to_string().into();
        }
        Ok(report)
    }

    fn signed_reason(&self, draft: &Draft, approver: &Approver) -> Result<Option<SignedNote>, Failure> {
        let author = draft.proposal.author;
        if self.reason.why.is_some() && approver.member != author {
            return Err(Failure::Usage(format!("--why: only the author, {author}, can give a reason")));
        }
        Ok(self.reason.sign(draft.id(), &approver.key))
    }

    fn confirm(&self, description: &str, change: &Change, member: ReplicaId) -> Result<(), Failure> {
        if !self.fingerprints.is_empty() {
            self.comparison.check(change, &self.fingerprints)?;
        }
        if self.signing.yes {
            return Ok(());
        }
        eprintln!("{}", readable(&confirm::conceal(description, change)));
        if !io::stdin().is_terminal() {
            return Err(Failure::Usage(
                "not approved: there is no terminal to confirm on. Pass --yes to approve".into(),
            ));
        }
        if confirm::ask_approval(member, "y/N") != Some(true) {
            return Err(Failure::Usage("not approved".into()));
        }
        if self.fingerprints.is_empty() { self.comparison.ask(change) } else { Ok(()) }
    }
}

impl WithdrawArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let mut signing = self.signing;
        if signing.offline {
            let (draft, approver) = signing.open_offline()?;
            return Ok(signed_offline(&draft, Action::Withdraw(draft.id()), &approver));
        }
        let (client, _, approver) = signing.open().await?;
        let Target::Found(found) = signing.find(&client).await? else { return Ok(unknown(&signing.proposal)) };
        if !found.detail.report.status.is_pending() {
            return Ok(closed(&found));
        }
        let signed = Action::Withdraw(found.draft.id()).sign_with(&found.draft.network, approver.member, &approver.key);
        submit(&client, &signed, None).await
    }
}

impl SubmitArgs {
    pub async fn run(mut self) -> Result<Report, Failure> {
        let all = self.signed.iter().map(|text| Offline::read(text)).collect::<Result<Vec<_>, _>>()?;
        let (client, _) = self.connection.open().await?;
        let mut report = Report::accepted("", Value::Null);
        for (index, signed) in all.iter().enumerate() {
            report = match signed {
                Offline::Note(note) => notes::submit(&client, note).await?.unwrap_or_else(Report::from),
                Offline::Action(signed, reason) => {
                    self.check_versions(&client, &signed.action).await?;
                    submit(&client, signed, reason.as_ref()).await?
                }
            };
            if report.exit != Exit::Accepted {
                if all.len() > 1 {
                    report.text += &format!("This concerns argument {}. Later ones were not submitted.\n", index + 1);
                }
                break;
            }
        }
        Ok(report)
    }

    async fn check_versions(&self, client: &Client, action: &Action) -> Result<(), Failure> {
        let proposal = match action {
            Action::Propose(proposal) => Some((**proposal).clone()),
            Action::Approve(id) => {
                let open = client.proposal(*id).await?.filter(|detail| detail.report.status == Status::Open);
                open.and_then(|detail| detail.proposal(&client.cluster().network))
            }
            Action::Withdraw(_) => None,
        };
        let Some(proposal) = proposal else { return Ok(()) };
        versions::check(client, &proposal.change, &self.versions.leave_behind).await
    }
}

/// The output of a command with `--offline`.
enum Offline {
    /// An author's approval may come with its reason.
    Action(SignedAction, Option<SignedNote>),
    Note(SignedNote),
}

impl Offline {
    fn read(text: &str) -> Result<Self, Failure> {
        let (mut action, mut note) = (None, None);
        // One pass collects both, because the file may be a pipe.
        let searched = find(text, "signed approval or withdrawal", |token| {
            action = action.take().or_else(|| SignedAction::parse(token));
            note = SignedNote::parse(token).or(note.take());
            None::<Self>
        });
        match (action, note) {
            (Some(action), reason) => Ok(Self::Action(action, reason)),
            (None, Some(note)) => Ok(Self::Note(note)),
            (None, None) => searched,
        }
    }
}

enum Target {
    Found(Box<Found>),
    /// It was given as a file, and the cluster does not have it.
    Draft(Box<Draft>),
    Unknown,
}

impl Signing {
    async fn open(&mut self) -> Result<(Client, Vec<MemberReport>, Approver), Failure> {
        let (client, settings) = self.connection.open().await?;
        let approver = self.approver.load(self.connection.dir.as_deref(), &settings.members)?;
        Ok((client, settings.members, approver))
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
    let signed = action.sign_with(&draft.network, *member, key).to_string();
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

/// Signs and submits an approval, which makes the proposal if it is the author's.
pub(super) async fn approve(
    client: &Client,
    draft: &Draft,
    approver: &Approver,
    reason: Option<SignedNote>,
) -> Result<Report, Failure> {
    let signed = approval(draft, approver.member).sign_with(&draft.network, approver.member, &approver.key);
    submit(client, &signed, reason.as_ref()).await
}

/// The proposal stands without its reason, so a failure is only a warning.
async fn submit_reason(client: &Client, id: Digest, reason: &SignedNote) {
    let why = match notes::submit(client, reason).await {
        Ok(Err(denial)) if denial.code != Rejection::ProposalClosed.code() => denial.text(),
        Ok(_) => return,
        Err(Failure::Usage(why) | Failure::NotConfirmed(why)) => why,
    };
    eprintln!(
        "warning: the reason was not stored: {}\nGive it again with `torrens proposal approve {id} --why TEXT`.",
        readable(why.trim_end())
    );
}

/// Submits an action, and reports the state of its proposal afterwards.
async fn submit(client: &Client, signed: &SignedAction, reason: Option<&SignedNote>) -> Result<Report, Failure> {
    let id = signed.action.id(&client.cluster().network);
    let submission = client.act_on_proposal(signed).await.map_err(|error| {
        Failure::NotConfirmed(format!("{error}\nIt may still be executed; check with `torrens proposal show {id}`."))
    })?;
    let accepted = position_if_accepted(submission);
    let is_its_reason = |it: &&SignedNote| matches!(it.note, Note::Reason { proposal, .. } if proposal == id);
    if let Some(reason) = reason.filter(is_its_reason).filter(|_| accepted.is_ok()) {
        submit_reason(client, id, reason).await;
    }
    // The outcome is known, so a failed read is not an error.
    let found = Found::by_id(client, id).await.ok().flatten();
    let position = match accepted {
        Ok(position) => position,
        Err(refusal) => {
            // Other members may have completed the quorum meanwhile.
            let is_late = refusal.code == Rejection::ProposalClosed.code();
            let late = found.filter(|_| is_late && !matches!(signed.action, Action::Withdraw(_)));
            return Ok(late
                .and_then(|found| without_approval(client, &found, signed.member))
                .unwrap_or_else(|| refusal.into()));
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
