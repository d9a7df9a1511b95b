//! The report of an owner's request. One value is both printed and serialized.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::cli::support::access::ChangeReport;
use crate::cli::support::denial::Denial;
use crate::cli::support::output::{Exit, Report};
use torrens_client::Confirmed;
use torrens_client::PublicKey;
use torrens_client::owner::{Change, Draft, Timing};
use torrens_client::report::OutcomeReport;
use torrens_client::report::protection::WaitingReport;
use torrens_registry::directory::rules::{WITH_ACCESS_CONTROL, WITH_OWNER_SIGNATURES, WITH_POST_QUANTUM_KEYS};
use torrens_registry::internal::access::AccessRequest;
use torrens_registry::internal::signed::{Endorsement, Naming};
use torrens_zone::name::Name;

/// `D` has the fields that only one command reports.
#[derive(Clone, Serialize)]
pub struct RequestReport<D = ()> {
    #[serde(flatten)]
    pub done: Done,
    /// What the request means for the user, unless it was refused.
    #[serde(skip)]
    pub summary: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<Change>,
    /// The text that ends the report.
    #[serde(skip)]
    pub advice: String,
    /// The end of an accepted request's delay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_until: Option<u64>,
    /// They were printed before the request was signed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Vec<String>>,
    #[serde(flatten)]
    pub details: Option<D>,
}

/// What became of a request.
#[derive(Clone, Serialize)]
#[serde(tag = "result", rename_all = "kebab-case")]
pub enum Done {
    /// Co-signers have yet to sign.
    #[serde(rename = "to-be-signed")]
    Draft(DraftReport),
    DryRun {
        /// A pending request that would have to end first.
        #[serde(skip_serializing_if = "Option::is_none")]
        conflict: Option<WaitingReport>,
    },
    /// The records were already in place.
    Unchanged,
    #[serde(untagged)]
    Accepted(Box<Accepted>),
    #[serde(untagged)]
    Refused(Denial),
}

#[derive(Clone, Serialize)]
#[serde(into = "OutcomeReport")]
pub struct Accepted {
    pub confirmed: Confirmed,
    pub zone: Name,
    pub serial: u32,
    pub certificate: Option<u64>,
    pub(super) receipt: Option<PathBuf>,
}

/// Terminals cut a pasted line at 4,095 characters while a program is reading it, and chat programs at about as many.
const MAX_PASTED_DRAFT: usize = 4000;

#[derive(Clone, Serialize)]
pub struct DraftReport {
    operation: String,
    missing: Vec<String>,
    #[serde(skip)]
    description: String,
    /// The protocol version whose releases can describe the draft.
    #[serde(skip)]
    needs: Option<u16>,
    #[serde(skip)]
    is_sealed: bool,
}

impl DraftReport {
    /// `is_sealed` asks the last signer to seal the operation.
    pub fn new(draft: &Draft, is_sealed: bool) -> Self {
        let action = &draft.operation().action;
        let vouches = Naming::from_action(action).is_some() || Endorsement::from_action(action).is_some();
        Self {
            operation: draft.to_string(),
            missing: draft.missing().iter().map(ToString::to_string).collect(),
            description: draft.describe(),
            needs: match () {
                () if draft.signers().iter().any(PublicKey::is_post_quantum) => Some(WITH_POST_QUANTUM_KEYS),
                () if vouches => Some(WITH_OWNER_SIGNATURES),
                () => AccessRequest::from_action(action).map(|_| WITH_ACCESS_CONTROL),
            },
            is_sealed,
        }
    }
}

impl<D> RequestReport<D> {
    pub fn accepted(&self) -> Option<&Accepted> {
        if let Done::Accepted(accepted) = &self.done { Some(accepted) } else { None }
    }

    /// The change of access, if the replicas have accepted the request.
    pub fn applied(&self) -> Option<&Change> {
        self.accepted().and(self.access.as_ref())
    }

    pub fn with<T>(self, details: T) -> RequestReport<T> {
        let Self { done, summary, access, advice, waits_until, warnings, .. } = self;
        RequestReport { done, summary, access, advice, waits_until, warnings, details: Some(details) }
    }
}

impl Accepted {
    pub fn report(&self, summary: &str) -> RequestReport {
        RequestReport { summary: summary.into(), ..Done::Accepted(Box::new(self.clone())).into() }
    }
}

impl From<Accepted> for OutcomeReport {
    fn from(Accepted { confirmed, .. }: Accepted) -> Self {
        Self { visible: confirmed.visible, ..confirmed.outcome }
    }
}

impl From<Done> for RequestReport {
    fn from(done: Done) -> Self {
        let summary = String::new();
        Self { done, summary, access: None, advice: String::new(), waits_until: None, warnings: None, details: None }
    }
}

impl From<Done> for Report {
    fn from(done: Done) -> Self {
        RequestReport::from(done).into()
    }
}

impl<D: Serialize> From<RequestReport<D>> for Report {
    fn from(report: RequestReport<D>) -> Self {
        Self::of(if matches!(report.done, Done::Refused(_)) { Exit::Refused } else { Exit::Accepted }, &report)
    }
}

impl<D> fmt::Display for RequestReport<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let access = self.access.as_ref().map(Change::text).unwrap_or_default();
        match &self.done {
            Done::Accepted(accepted) => write!(f, "{accepted}{}{access}", self.summary)?,
            Done::Unchanged => f.write_str(&self.summary)?,
            Done::Refused(denial) => f.write_str(&denial.text())?,
            Done::Draft(draft) => write!(f, "{}{access}{draft}", self.summary)?,
            Done::DryRun { conflict } => {
                let effect = match self.access.as_ref().map(|change| change.timing) {
                    _ if !access.is_empty() => &access,
                    Some(Timing::Never) => "The request would be refused.\n",
                    _ => "The access list would not change.\n",
                };
                writeln!(f, "{effect}This was a dry run: nothing was signed.")?;
                if let Some(WaitingReport { by, .. }) = conflict {
                    writeln!(f, "First end the pending request by {by} with `torrens title cancel`.")?;
                }
            }
        }
        f.write_str(&self.advice)
    }
}

impl fmt::Display for Accepted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { confirmed, zone, serial, receipt, .. } = self;
        writeln!(f, "accepted at position {}, zone {zone} serial {serial}", confirmed.position)?;
        if !confirmed.visible {
            writeln!(f, "Not served yet: serial {serial} was still being signed at the timeout.")?;
        }
        f.write_str(&receipt_line(receipt.as_deref()))
    }
}

impl fmt::Display for DraftReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.description)?;
        if let Some(version) = self.needs {
            writeln!(
                f,
                "Each signer needs a release that supports protocol version {version}: older ones misdescribe this request."
            )?;
        }
        writeln!(f, "Not submitted yet. Missing signatures: {}", self.missing.join(", "))?;
        let sealed = if self.is_sealed { " --sealed" } else { "" };
        if self.operation.len() > MAX_PASTED_DRAFT {
            return writeln!(
                f,
                "{}\nThis draft is too long to paste. Save this output to a file, for example with `> FILE`, and send that to \
                 the next signer, who runs:\n  torrens title sign FILE --key KEY{sealed}",
                self.operation
            );
        }
        writeln!(f, "Send this command to the next signer:\n  torrens title sign {} --key KEY{sealed}", self.operation)
    }
}

pub(super) fn receipt_line(file: Option<&Path>) -> String {
    file.map_or_else(String::new, |file| {
        let file = file.display();
        format!("Wrote the receipt to {file}. To verify it:\n  torrens verify {file}\n")
    })
}
