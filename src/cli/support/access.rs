//! The options and reports of commands that change access.

mod report;
mod sweep;

use serde_json::json;

pub use self::report::ChangeReport;
pub use self::sweep::{SweepArgs, holder};
use super::operation::{Done, Session, refusal};
use super::output::{Exit, Failure, Report};
use super::review::Terminal;
pub use torrens_client::internal::grants::Rule;
use torrens_client::internal::owner::Prediction;
pub use torrens_client::internal::owner::{AccessList, granting_records, unlisted_warning};
pub use torrens_client::owner::{Change, Entry, Kind};
use torrens_client::owner::{Error, Request};
use torrens_client::{Client, Name};
use torrens_registry::directory::operation::Action;

/// Reads a title's signers. The report explains a missing title.
pub async fn read_signers(client: &Client, name: &Name) -> Result<Result<AccessList, Report>, Failure> {
    match AccessList::signers(client, name, &Terminal).await {
        Ok(list) => Ok(Ok(list)),
        Err(error) => refusal(client, error).await.map(Err),
    }
}

#[derive(Clone, Copy, Default, Debug, clap::Args)]
pub struct DryRun {
    /// Show how access would change, and sign nothing
    #[arg(long)]
    pub dry_run: bool,
}

impl DryRun {
    /// Previews or submits a request. The caller adds the change to its report of an accepted one.
    pub async fn submit(self, owner: &Session, request: Result<Request<'_>, Error>) -> Result<(Done, Change), Failure> {
        let mut request = match request {
            Ok(request) => request,
            Err(error) => return Ok((Done::Told(refusal(&owner.client, error).await?), Change::default())),
        };
        let mut change = request.preview().clone();
        self.check(request.prediction())?;
        if self.dry_run {
            return Ok((Done::Told(request.prediction().map_or_else(|| change.dry_run(), dry_run)), change));
        }
        let mut done = owner.send(&mut request).await?;
        match &mut done {
            Done::Accepted(accepted) => change = request.observe(&accepted.confirmed).await,
            Done::Told(draft) if draft.exit == Exit::Accepted => {
                draft.text.insert_str(0, &change.text());
                draft.json["access"] = json!(change);
            }
            Done::Told(_) => {}
        }
        Ok((done, change))
    }

    /// Like [`Self::submit`], for an action that does not depend on the title's current keys.
    pub async fn run(self, owner: &Session, action: Action) -> Result<(Done, Change), Failure> {
        self.submit(owner, owner.api().request(action).await).await
    }

    /// Like [`Self::submit`], for an action that was derived from `list`.
    pub async fn run_on(self, owner: &Session, list: AccessList, action: Action) -> Result<(Done, Change), Failure> {
        self.submit(owner, Ok(owner.api().request_on(list, action).await)).await
    }

    /// An incomplete prediction fails a dry run. It must not keep an owner from ending access.
    pub fn check(self, prediction: Option<&Prediction>) -> Result<(), Failure> {
        match prediction.and_then(|it| it.failure.as_ref()) {
            Some(Error::Unavailable(cause)) if self.dry_run => return Err(cause.clone().into()),
            Some(error) if self.dry_run => return Err(Failure::Usage(error.to_string())),
            Some(error) => tracing::warn!("the report of this change may be incomplete: {error}"),
            None => {}
        }
        Ok(())
    }
}

pub fn dry_run(prediction: &Prediction) -> Report {
    let mut report = prediction.change.dry_run();
    if let Some(request) = &prediction.conflict {
        report.text += &format!("First end the pending request by {} with `torrens title cancel`.\n", request.by);
        report.json["conflict"] = json!(request);
    }
    report
}
