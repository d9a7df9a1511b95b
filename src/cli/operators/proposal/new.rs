//! `torrens proposal new`

use rand_core::{OsRng, RngCore};
use serde_json::json;

use super::kinds::{Context, Kind};
use super::notes::Reason;
use super::{Connection, backup_warning, refused, show, sign, versions};
use crate::cli::local_time;
use crate::cli::operators::approver::ApproverArgs;
use crate::cli::support::output::{Exit, Failure, Report, readable};
use crate::limits::{MAX_PROPOSAL, MAX_PROPOSAL_DAYS};
use torrens_client::Client;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::internal::COUNTERSIGNATURE_BYTES;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::governance::{Change, Draft, Proposal};
use torrens_zone::master::parse_seconds;

#[derive(Debug, clap::Args)]
#[command(
    // The options may follow the kind.
    mut_args = |arg| arg.global(true),
    after_help = "\
Prints the proposal's id, and describes the proposal on standard error. The replicas refuse a change that is not valid.

Examples:
  torrens proposal new apex names.example '@ MX 10 mail' --why 'The mail server has moved'
  torrens proposal new apex names.example '@ MX 10 mail' --draft --as 0 > draft"
)]
pub struct NewArgs {
    #[command(subcommand)]
    kind: Kind,
    #[command(flatten)]
    proposer: Proposer,
}

/// The options of every command that makes a proposal.
#[derive(Debug, clap::Args)]
pub struct Proposer {
    /// Time for a quorum to approve, such as 12h or 30d
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = lifetime)]
    expires_in: u32,
    /// Print the proposal for `torrens proposal approve --offline` instead of signing and submitting it
    #[arg(long)]
    draft: bool,
    #[command(flatten)]
    reason: Reason,
    /// Ask no question; only `add-zone` and `retire-root` have any
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    approver: ApproverArgs,
    #[command(flatten)]
    connection: Connection,
}

fn lifetime(text: &str) -> Result<u32, String> {
    let seconds = parse_seconds(text).filter(|seconds| (1..MAX_PROPOSAL_DAYS * 86_400).contains(&u64::from(*seconds)));
    seconds.ok_or_else(|| format!("expected a duration such as 30d, of less than {MAX_PROPOSAL_DAYS} days"))
}

impl NewArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let leave_behind =
            if let Kind::Upgrade(args) = &self.kind { args.check.leave_behind.clone() } else { Vec::new() };
        self.proposer.propose(&leave_behind, async |context| self.kind.change(context).await).await
    }
}

impl Proposer {
    /// Proposes a change that depends only on the cluster and its author.
    pub async fn propose_change(
        self,
        change: impl AsyncFnOnce(&Client, ReplicaId) -> Result<Change, Failure>,
    ) -> Result<Report, Failure> {
        self.propose(&[], async |context| change(context.client, context.author).await).await
    }

    async fn propose(
        mut self,
        leave_behind: &[u8],
        change: impl AsyncFnOnce(&Context<'_>) -> Result<Change, Failure>,
    ) -> Result<Report, Failure> {
        if self.draft && self.reason.why.is_some() {
            return Err(Failure::Usage("a draft has no reason: pass --why to `torrens proposal approve`".into()));
        }
        let (client, settings) = self.connection.open().await?;
        self.reason.check(&client).await?;
        let (dir, members) = (self.connection.dir.as_deref(), &settings.members);
        let approver = if self.draft { None } else { Some(self.approver.load(dir, members)?) };
        let author =
            approver.as_ref().map_or_else(|| self.approver.member(dir, members), |approver| Ok(approver.member))?;
        let block_key = || self.approver.block_key(dir, members);
        let change =
            change(&Context { client: &client, members, author, yes: self.yes, block_key: &block_key }).await?;
        sign::check_supported(&change)?;
        // An upgrade can be drafted before the release is installed everywhere. Submitting it makes the check.
        if !(self.draft && matches!(change, Change::Upgrade(_))) {
            versions::check(&client, &change, leave_behind).await?;
        }
        if !self.draft {
            backup_warning::warn(&client, dir, &change).await;
        }
        let revision = client.revision(&change.subject()).await?;
        let expires = revision.agreed_time.max(local_time()).later_by(self.expires_in.into());
        let mut nonce = [0; 16];
        OsRng.fill_bytes(&mut nonce);
        let proposal = Proposal { author, change, revision: revision.body, expires, nonce };
        let bytes = codec::encode(&proposal).len();
        let is_countersigned = members.get(author.index()).is_some_and(|it| it.approval_key.is_post_quantum());
        let limit = MAX_PROPOSAL - if is_countersigned { COUNTERSIGNATURE_BYTES } else { 0 };
        if bytes > limit {
            let reason = format!("the proposal has {bytes} bytes, and the limit is {limit}: split the change");
            return Ok(refused(Rejection::BadProposal.because(reason)));
        }
        let draft = Draft { network: client.cluster().network, proposal };
        let id = draft.id();
        let Some(approver) = approver else {
            let text = format!("{draft}\n\n{}", show::content(&draft));
            return Ok(Report::accepted(text, json!({ "id": id.to_string(), "draft": draft.to_string() })));
        };
        let mut report = sign::approve(&client, &draft, &approver, self.reason.sign(id, &approver.key)).await?;
        if report.exit == Exit::Accepted {
            eprint!("{}", readable(&report.text));
            report.text = format!("{id}\n");
        }
        Ok(report)
    }
}
