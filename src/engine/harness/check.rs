//! Safety checks that apply to every service. They see only what correct replicas send, write and report.

mod agreement;
mod blame;
mod equivocation;
mod hypotheses;
mod secrecy;

pub(crate) use agreement::cursor;
pub use agreement::{Agreement, difference};
pub use blame::Blame;
pub use equivocation::Speech;
pub(crate) use hypotheses::Hypotheses;
pub use secrecy::Secrecy;

/// A check has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The name of the check.
    pub checker: &'static str,
    pub what: String,
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

/// The message of a caught panic.
pub fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("a panic without a message").to_owned()
}
