//! Code that exists only for old protocol versions or for the released API. A new feature adds nothing here.

pub(crate) mod background_signing;
mod certificate_limits;
pub(crate) mod content;
pub(crate) mod paths;
pub(crate) mod proposer_limits;
pub mod service;
