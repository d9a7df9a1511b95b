//! Lets an interactive program follow and approve what an [`Owner`](super::Owner) does.

use std::pin::Pin;

use indicatif::ProgressBar;

use super::{Change, Error};
use crate::signer::Signer;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::Operation;

pub type Approval<'a> = Pin<Box<dyn Future<Output = Result<(), Error>> + Send + 'a>>;

/// An operation that is about to be signed.
pub struct Signing<'a> {
    pub operation: &'a Operation,
    pub signers: Vec<PublicKey>,
    pub local_keys: &'a [&'a Signer],
    pub change: Option<&'a Change>,
}

pub trait Observer: Sync {
    fn approve<'a>(&self, signing: Signing<'a>) -> Approval<'a>;

    /// A bar for work of this length, if the length is known.
    fn progress(&self, length: Option<u64>) -> ProgressBar;
}

/// Approves everything, and shows nothing.
impl Observer for () {
    fn approve<'a>(&self, _: Signing<'a>) -> Approval<'a> {
        Box::pin(async { Ok(()) })
    }

    fn progress(&self, _: Option<u64>) -> ProgressBar {
        ProgressBar::hidden()
    }
}
