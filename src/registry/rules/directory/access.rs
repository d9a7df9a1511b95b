//! Who has access to a title, and the requests and state that end it.
//!
//! | Module | Defines |
//! |---|---|
//! | `grant` | what grants access |
//! | `challenges` | who can answer ACME challenges |
//! | `request` | the requests that remove access |
//! | `recent` | which overtaken operations still apply |
//! | `blocked` | compromised TLS keys |
//! | `alias_targets` | where aliases led the challenges of a certificate |
//! | `consents` | removed ACME consents |
//! | `withdrawn` | grants that were ended on purpose |
//! | `details` | who changed which access, for the history |
//! | `deeds`, `endorsements` | the signed operations that replicas keep |
//! | `store` | how that state is stored |

pub(crate) mod alias_targets;
pub(crate) mod blocked;
pub(crate) mod challenges;
pub(super) mod consents;
pub(super) mod deeds;
pub(crate) mod details;
pub(crate) mod endorsements;
pub(crate) mod grant;
pub(super) mod recent;
pub(crate) mod request;
pub(crate) mod store;
pub(crate) mod withdrawn;

/// A certificate's serial number, big-endian.
type Serial = [u8; 20];
