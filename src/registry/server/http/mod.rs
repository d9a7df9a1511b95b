//! A replica's HTTP API, for submitting operations and reading their results.
//!
//! ```text
//! POST /v1/operations                        submit a signed operation (application/octet-stream) → 202 { digest }; with
//!                                            ?wait_ms=&until=, 200 and the outcome if it is available in time
//! POST /v1/sealed                            the same for a sealed operation; the digest is that of the sealed form
//! GET  /v1/operations/{digest}               the outcome; ?wait_ms=&until=ordered|visible long-polls for it
//! GET  /v1/operations/{digest}/receipt       a receipt for the outcome, which anyone can verify offline
//! GET  /v1/titles/{name}                     Answer<TitleReport> with the first records; ?owner= selects names instead
//! GET  /v1/titles/{name}/receipt             a receipt for the current title, or proving that the name is unregistered
//! GET  /v1/titles/{name}/waiting             Answer<[WaitingReport]>: admitted by this replica, not yet ordered
//! GET  /v1/titles/{name}/history             Answer<HistoryReport>: the latest entries; ?before=SEQUENCE for older ones
//! GET  /v1/titles/{name}/history/receipt     a receipt for the title and its whole history
//! GET  /v1/titles/{name}/records/receipt     a receipt for the title and its records at each ?at=NAME
//! GET  /v1/certificates/{position}           Answer<CertificateReport>
//! GET  /v1/acme-accounts/{key}               Answer<String>: thumbprint of the account whose key has this thumbprint
//! GET  /v1/head                              HeadReport: the latest signed state root
//! GET  /v1/status                            Answer<StatusReport>
//! GET  /v1/health                            stalls, hidden primaries and the TLS certificate, as this replica sees them
//! GET  /v1/evidence/{culprit}/{round}        [Proof]: signed blocks that prove a protocol violation
//! GET  /cluster.toml                         the cluster description for clients, signed by its members
//! GET  /metrics                              OpenMetrics 1.0 text
//! GET  /livez, /readyz                       200 or 503; /readyz also reports the replica's progress
//! ```
//!
//! `listings.rs` adds the routes for paged records, paged certificates and quotas, and `node/governance.rs` those for
//! proposals and the configuration.
//!
//! The same server provides the web page ([`page`]), RDAP ([`rdap`]), ACME ([`acme`]) and RFC 3161 timestamping
//! ([`time_stamps`]).
//!
//! Every error is a problem document (RFC 9457) with a stable `code`. The response types are in
//! [`torrens_client::report`]. State roots, receipts and evidence are signed. Every other response is one replica's
//! unverified reply, which clients receive over TLS authenticated with that replica's key (see `serve.rs`). Clients
//! compare the replies of several replicas, as [`torrens_client::report`] describes.
//!
//! The API is designed for unauthenticated clients. Connections are shared fairly among clients, submissions and
//! response bytes are rate-limited per client prefix ([`Rates`]), and a long-polling request does not occupy a slot
//! that a new request needs.
//!
//! This module does not depend on consensus or storage; it accesses the replica only through [`Backend`].

pub mod acme;
mod api;
pub(crate) mod halted;
pub(crate) mod listings;
pub mod page;
mod problem;
mod rates;
pub mod rdap;
mod readers;
mod reads;
pub use torrens_client::report;
mod serve;
pub(crate) mod starting;
mod submissions;
pub mod time_stamps;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::future::Future;
use std::net::IpAddr;
use std::time::Duration;

use torrens_client::internal::Condition;
use torrens_client::report::jobs::Job;
use torrens_client::report::pages::TitleSlice;
use torrens_client::report::receipt::Subject;
use torrens_client::report::{
    Answer, CertificateReport, HeadReport, HistoryReport, OutcomeReport, Proof, StatusReport, TitleReport,
    WaitingReport,
};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_zone::name::Name;

pub use api::{clients_file, router};
pub(crate) use api::{found, parse_name};
pub(crate) use problem::Problem;
pub(crate) use rates::Budget;
pub use rates::Rates;
pub use readers::Readers;
pub(crate) use reads::{Surcharge, paid_by_length, state_routes};
pub(crate) use serve::{Attested, Prover};
pub(crate) use serve::{Destination, Dispatch, Source, serve_on};
pub use serve::{Entry, Tls, serve};
pub use starting::while_starting;
pub(crate) use submissions::read_operation;

/// What the API needs of a replica. Reads are of one immutable state, so they do not wait, but for those of the disk.
///
/// The height of an answer counts commits executed, whether or not anything was published for them, and is never below
/// that of an outcome which this replica reported before: clients refuse what is older than they have seen.
pub trait Backend: Send + Sync + 'static {
    /// Takes a signed operation in, to be ordered. Its digest names it from then on; the same bytes twice are one
    /// operation.
    fn submit(&self, operation: Vec<u8>) -> impl Future<Output = Result<Digest, AdmissionError>> + Send;

    /// Takes a sealed operation in. Its digest is that of the envelope, and the outcome can be asked for by it.
    fn submit_sealed(&self, envelope: Vec<u8>) -> impl Future<Output = Result<Digest, AdmissionError>> + Send;

    /// Whether this sealed operation was taken in before, as far as is remembered: it need not be checked again.
    fn has_envelope(&self, _envelope: &Digest) -> bool {
        false
    }

    /// What became of an operation: waits up to `wait` for it to get as far as `until`, then says how far it got.
    /// None if it was not executed. The future is dropped when the client goes away.
    fn outcome(
        &self,
        digest: Digest,
        wait: Duration,
        until: Until,
    ) -> impl Future<Output = Option<OutcomeReport>> + Send;

    /// A title with its first records.
    fn title(&self, name: &Name) -> Answer<Option<TitleReport>>;

    /// A title with the records at `owners`. The default returns all first records, which clients then filter.
    #[doc(hidden)]
    fn title_at(&self, name: &Name, _owners: &BTreeSet<Name>) -> Answer<Option<TitleSlice>> {
        let Answer { height, agreed_time, body } = self.title(name);
        Answer { height, agreed_time, body: body.map(|title| TitleSlice { title, next: None }) }
    }

    /// Whether the operation is on a registered title and names one of its owners or delegates as a signer. This does
    /// not verify signatures.
    #[doc(hidden)]
    fn names_owner(&self, _operation: &[u8]) -> bool {
        false
    }

    /// The message for a rejected submission, if the state adds to it: the value of a quota and who can raise it.
    #[doc(hidden)]
    fn explain_rejection(&self, _error: &AdmissionError, _title: Option<&Name>) -> Option<String> {
        None
    }

    /// The same for an operation that was executed and refused.
    #[doc(hidden)]
    fn explain_outcome(&self, _digest: &Digest, _title: Option<&Name>) -> Option<String> {
        None
    }

    /// Operations on a title that somebody holds, which were taken in here and are not ordered yet. Anybody may ask: it
    /// has to be cheap.
    fn waiting(&self, _name: &Name) -> Answer<Vec<WaitingReport>> {
        Answer { height: 0, agreed_time: Timestamp(0), body: Vec::new() }
    }

    /// The newest operations on a title, of those with a sequence number below `before`. They are read from the disk,
    /// where clients have turns.
    fn history(
        &self,
        client: IpAddr,
        name: &Name,
        before: Option<u64>,
    ) -> impl Future<Output = Result<Answer<Option<HistoryReport>>, Unreadable>> + Send;

    /// A receipt of the state at the newest signed head, in its text form. Waits a moment if what it is of changed
    /// since, and for the client's permit to read the disk.
    fn receipt(&self, _client: IpAddr, _subject: Subject) -> impl Future<Output = Result<String, NoReceipt>> + Send {
        async { Err(NoReceipt::NotSigned) }
    }

    /// Like [`Self::receipt`], for a title and its records at `names`, which are sorted, distinct and within it.
    fn records_receipt(
        &self,
        _client: IpAddr,
        _title: Name,
        _names: Vec<Name>,
    ) -> impl Future<Output = Result<String, NoReceipt>> + Send {
        async { Err(NoReceipt::NotSigned) }
    }

    /// Unstable: like [`Self::records_receipt`], or [`Self::receipt`] without `names`, under an attested state root if the
    /// cluster is post-quantum.
    #[doc(hidden)]
    fn attested_receipt(
        &self,
        _client: IpAddr,
        _subject: Subject,
        _names: Vec<Name>,
    ) -> impl Future<Output = Result<String, NoReceipt>> + Send {
        async { Err(NoReceipt::NotSigned) }
    }

    /// The certificate that the operation at `position` asked for, once it is signed.
    fn certificate(&self, position: u64) -> Answer<Option<CertificateReport>>;

    /// The ACME account whose key this is now, each by its thumbprint; none if the account that had it has another one.
    fn acme_account(&self, key: &str) -> Answer<Option<String>> {
        Answer { height: 0, agreed_time: Timestamp(0), body: Some(key.to_owned()) }
    }

    /// The newest signed head, if there is one.
    fn head(&self) -> Option<HeadReport>;

    fn status(&self) -> Answer<StatusReport>;

    /// The blocks that prove what `culprit` did in `round`, if any are kept.
    fn evidence(&self, culprit: ReplicaId, round: u64) -> Vec<Proof>;

    /// What takes the replica long, and how far it is.
    fn jobs(&self) -> Vec<Job> {
        Vec::new()
    }

    /// Metric families in OpenMetrics text.
    fn metrics(&self) -> String;

    /// Why nothing of the state may be shown, if so: it was lost, and the cluster's is not here yet.
    fn withheld(&self) -> Option<String> {
        None
    }

    /// Whether this replica has caught up and serves signed answers; if not, what it waits for.
    fn ready(&self) -> Result<(), String>;

    /// Unstable: the class of the error of [`Self::ready`].
    #[doc(hidden)]
    fn condition(&self) -> Option<Condition> {
        None
    }
}

/// Why nothing was read for a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unreadable {
    /// What is stored is not what was written.
    Damaged,
    /// Too many requests of its prefix are already waiting for a permit.
    Busy,
}

/// Why there is no receipt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoReceipt {
    /// No such operation was executed, or its outcome is forgotten.
    UnknownOperation,
    /// The head that covers it has not been signed yet.
    NotSigned,
    /// It would have more than [`MAX_RECEIPT`](crate::limits::MAX_RECEIPT) bytes.
    TooLong,
    Unreadable(Unreadable),
}

/// How far an operation is to come before its outcome is answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Until {
    /// Executed, with a position.
    #[default]
    Ordered,
    /// Answered: [`OutcomeReport::visible`].
    Visible,
}
