//! `--keep-certificates` of `torrens title rekey`, `protect` and `complete`.

use crate::cli::support::access::{Change, ChangeReport, Kind};
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::rules::WITH_REKEY_REVOKING;
use torrens_zone::name::Name;

#[derive(Debug, Default, clap::Args)]
pub struct Keep {
    /// Do not revoke the name's certificates when the owner key changes; use only if the old key was not compromised
    #[arg(long)]
    pub keep_certificates: bool,
}

impl Keep {
    /// The variant of `action` that the option selects in this protocol version.
    pub fn action(&self, action: Action, version: u16) -> Action {
        // Earlier versions revoke nothing, and lack these variants.
        let keeps = self.keep_certificates && version >= WITH_REKEY_REVOKING;
        match action {
            Action::Protect { protection } if keeps => Action::ProtectWithCertificates { protection },
            Action::Complete if keeps => Action::CompleteWithCertificates,
            action => action,
        }
    }

    /// For the command that completes a pending change.
    pub fn option(&self) -> &'static str {
        if self.keep_certificates { " --keep-certificates" } else { "" }
    }
}

/// What the owner has to replace after a change of keys.
pub fn losses(change: &Change, name: &Name) -> String {
    let mut text = String::new();
    if let (true, count @ 1..) = (change.applied, change.count_removed(Kind::Certificate)) {
        text +=
            &format!("Certificates revoked with the old key: {count}. Servers that use them need new certificates.\n");
    }
    if let (true, count @ 1..) = (change.applied, change.count_removed(Kind::AcmeAccount)) {
        text += &format!(
            "ACME authorizations removed: {count}. Authorize your accounts again with `torrens title allow-acme {name}`.\n"
        );
    }
    text
}
