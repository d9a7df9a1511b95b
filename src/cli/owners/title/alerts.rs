//! The conditions of a title that need an answer, each with the command that gives it.

use std::path::PathBuf;

use serde::Serialize;

use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::environment::key_options;
use torrens_client::internal::{Role, TitleSummary};
use torrens_client::local_time;
use torrens_client::report::expiry::Standing;
use torrens_client::report::protection::{WaitingReport, of_party};
use torrens_client::shell::shell_word;
use torrens_client::signer::Signer;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::protection::Party;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    PendingRecovery,
    PendingTransfer,
    PendingRelease,
    PendingChange,
    Expiring,
    /// In the grace period.
    Expired,
    /// In the redemption period.
    Unpublished,
    /// The viewer can become the owner.
    Offer,
}

/// The `title` subcommand that answers an alert.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Response {
    Cancel,
    Renew,
    Accept,
    Complete,
}

impl Response {
    fn verb(self) -> &'static str {
        match self {
            Self::Cancel => "cancel",
            Self::Renew => "renew",
            Self::Accept => "accept",
            Self::Complete => "complete",
        }
    }

    fn is_open_to(self, role: Role) -> bool {
        match self {
            Self::Cancel => matches!(role, Role::Owner | Role::Lock),
            Self::Renew => matches!(role, Role::Owner | Role::Lock | Role::Recovery),
            Self::Accept => role == Role::Offered,
            Self::Complete => role == Role::PendingOwner,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Alert {
    pub kind: Kind,
    pub message: String,
    /// When the request can take effect, or the next stage of expiry begins.
    pub deadline: Option<Timestamp>,
    pub requested_by: Option<String>,
    pub action: Response,
    pub command: String,
}

impl Alert {
    /// The message, and the command on a line of its own.
    pub fn describe(&self) -> String {
        format!("{}. To {} it:\n  {}", self.message, self.action.verb(), self.command)
    }
}

/// The user for whom alerts are written.
#[derive(Default)]
pub struct Viewer {
    /// Each with the file that signs for it, if that is known.
    keys: Vec<(PublicKey, Option<PathBuf>)>,
    cluster_option: String,
}

impl Viewer {
    pub fn of_keys(keys: impl IntoIterator<Item = PublicKey>) -> Self {
        Self { keys: keys.into_iter().map(|key| (key, None)).collect(), cluster_option: String::new() }
    }

    /// Repeats these arguments in the commands. Files that cannot sign are skipped, and so are pipes, which were already read.
    pub fn with_arguments(mut self, cluster: &ClusterArgs, key_files: &[PathBuf]) -> Self {
        let files = key_files.iter().filter(|file| file.is_file());
        self.keys.extend(files.filter_map(|file| Some((Signer::load(file).ok()?.public(), Some(file.clone())))));
        Self { cluster_option: cluster.option(), ..self }
    }

    /// The alerts of a title that was read at `consensus_time`.
    pub fn alerts(&self, title: &TitleSummary, consensus_time: Timestamp) -> Vec<Alert> {
        let changes = title.requests().iter().filter(|request| request.owners.is_some());
        // The consensus time of an idle or stalled cluster lags.
        let expiry = self.expiry(title, consensus_time.max(local_time()));
        changes.map(|request| self.change(title, request)).chain(self.transfer(title)).chain(expiry).collect()
    }

    fn change(&self, title: &TitleSummary, request: &WaitingReport) -> Alert {
        let WaitingReport { by, from, owners, protection } = request;
        let (kind, what) = match by {
            _ if request.is_release() => (Kind::PendingRelease, "a release"),
            by if by == of_party(Party::Recovery) => (Kind::PendingRecovery, "a recovery"),
            _ => (Kind::PendingChange, "a change of keys or protection"),
        };
        let effect = protection.as_ref().map(|effect| format!(": {effect}")).unwrap_or_default();
        let message = format!("{what} is pending, requested by {by}, and can take effect from {from}{effect}");
        let is_named = |key: &PublicKey| owners.iter().any(|owners| owners.keys.contains(&key.to_string()));
        let (kind, action) =
            if self.only_gains(title, is_named) { (Kind::Offer, Response::Complete) } else { (kind, Response::Cancel) };
        self.alert(title, kind, message, action, Some(request))
    }

    fn transfer(&self, title: &TitleSummary) -> Option<Alert> {
        let to = title.offered_to?;
        let request = title.requests().iter().find(|request| request.owners.is_none());
        let when = request.map_or_else(|| "at any time".to_owned(), |request| format!("from {}", request.from));
        if self.only_gains(title, |key| *key == to) {
            let message = format!("the name is offered to this key, and can be accepted {when}");
            return Some(self.alert(title, Kind::Offer, message, Response::Accept, request));
        }
        let by = request.map(|request| format!(", requested by {}", request.by)).unwrap_or_default();
        let message = format!("a transfer to {to} is pending{by}, and can be accepted {when}");
        Some(self.alert(title, Kind::PendingTransfer, message, Response::Cancel, request))
    }

    fn expiry(&self, title: &TitleSummary, now: Timestamp) -> Option<Alert> {
        let expiry = title.expiry?;
        let (ends, free) = (expiry.ends, expiry.renewable_until);
        let (kind, deadline, message) = match expiry.standing(title.since, now) {
            Standing::Registered => return None,
            Standing::Ending => (Kind::Expiring, ends, format!("the registration expires at {ends}")),
            Standing::Grace => {
                let until = expiry.published_until.unwrap_or(ends);
                let message = format!("the registration expired at {ends}, and its records will be removed at {until}");
                (Kind::Expired, until, message)
            }
            Standing::Redemption => {
                let message = format!(
                    "the registration has expired and is not published; anyone can register the name from {free}"
                );
                (Kind::Unpublished, free, message)
            }
        };
        Some(Alert { deadline: Some(deadline), ..self.alert(title, kind, message, Response::Renew, None) })
    }

    /// Whether the viewer is a recipient with no role to lose. A thief cannot disguise a request by naming its victim too.
    fn only_gains(&self, title: &TitleSummary, is_recipient: impl Fn(&PublicKey) -> bool) -> bool {
        let mut roles = self.keys.iter().flat_map(|(key, _)| title.roles(key));
        self.keys.iter().any(|(key, _)| is_recipient(key)) && !roles.any(|role| role < Role::Delegate)
    }

    fn alert(
        &self,
        title: &TitleSummary,
        kind: Kind,
        message: String,
        action: Response,
        request: Option<&WaitingReport>,
    ) -> Alert {
        let requested_by = request.map(|request| request.by.clone());
        let is_by_recovery = action == Response::Cancel && requested_by.as_deref() == Some(of_party(Party::Recovery));
        let can_sign = |role: Role| action.is_open_to(role) || is_by_recovery && role == Role::Recovery;
        let signers = self.keys.iter().filter(|(key, _)| title.roles(key).into_iter().any(can_sign));
        let mut files: Vec<PathBuf> = signers.filter_map(|(_, file)| file.clone()).collect();
        if files.is_empty() {
            files.push("OWNER.key".into());
        }
        let name = shell_word(&title.name.to_string());
        let mut command = format!("torrens title {} {name}{}", action.verb(), key_options(&files));
        if let Some(by) = requested_by.as_ref().filter(|_| action == Response::Cancel && title.requests().len() > 1) {
            command += &format!(" --requested-by {}", shell_word(by));
        }
        command += &self.cluster_option;
        Alert { kind, message, deadline: request.map(|request| request.from), requested_by, action, command }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_client::report::expiry::ExpiryReport;
    use torrens_client::report::protection::ProtectionReport;
    use torrens_core::crypto::ed25519::SecretKey;
    use torrens_registry::directory::protection::{KeySet, Protected, Protection, Waiting};
    use torrens_zone::name::Name;

    fn key(seed: u8) -> PublicKey {
        SecretKey::from_seed(&[seed; 32]).public()
    }

    fn title() -> TitleSummary {
        let name = Name::parse("a`b.example.", None).unwrap();
        TitleSummary { name, owner: key(1), since: Timestamp(0), offered_to: None, protection: None, expiry: None }
    }

    #[test]
    fn near_expiry_is_reported_although_consensus_time_lags() {
        let alerts = |days: u64| {
            let ends = local_time().later_by(days * 86_400);
            let expiry = Some(ExpiryReport { ends, published_until: Some(ends), renewable_until: ends });
            Viewer::default().alerts(&TitleSummary { expiry, ..title() }, Timestamp(0))
        };
        assert!(alerts(31).is_empty());
        let alert = alerts(29).remove(0);
        assert_eq!(alert.kind, Kind::Expiring);
        assert_eq!(alert.command, "torrens title renew 'a`b.example.' --key OWNER.key");
    }

    #[test]
    fn a_recovery_that_also_names_the_owner_is_no_offer_to_it() {
        let current = Protection { recovery: Some(KeySet::one(key(2))), ..Protection::none(key(1)) };
        let requested = Protection { owners: KeySet::new(1, vec![key(1), key(3)]).unwrap(), ..current.clone() };
        let request = Waiting { from: Timestamp(0), by: Party::Recovery, protection: Some(Box::new(requested)) };
        let protected = Protected { waiting: vec![request], ..Protected::new(current, 0) };
        let title = TitleSummary { protection: Some(Box::new(ProtectionReport::from(&protected))), ..title() };
        let kinds = [1, 2, 3].map(|seed| Viewer::of_keys([key(seed)]).alerts(&title, Timestamp(0))[0].kind);
        assert_eq!(kinds, [Kind::PendingRecovery, Kind::PendingRecovery, Kind::Offer]);
    }
}
