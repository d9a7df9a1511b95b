//! Deprecated paths from release e43a5b6. These types are now in `http::report`.

pub use super::refusal::AdmissionError as DoorRefusal;
pub use crate::http::report::{
    Answer, CertificateReport, ClusterStatus, HeadReport, HistoryLine, HistoryReport, Misbehaviour as Misdeed,
    OperationResult, OutcomeReport, Proof, Received, ReplicaStatus, StatusReport, TextForm, TitleReport, ZoneStatus,
};
