//! The effect of each kind of proposal. [`torrens_registry::governance`] describes the mechanism.

mod apex;
mod approval_key;
mod authorities;
mod crl_urls;
mod denial;
mod epochs;
mod introduction;
mod member;
mod member_names;
mod migration;
mod outside_roots;
mod policy;
mod prefixes;
mod primary;
mod quota;
mod recover_time;
mod registry_key;
mod rejoin;
mod reserved_names;
mod restore_revocations;
mod root_retirement;
mod safeguards;
mod upgrade;
mod zone_keys;
mod zones;

pub(super) use self::crl_urls::note_crl_urls;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::committee::ReplicaId;
use torrens_core::time::Timestamp;
use torrens_registry::governance::{Change, Preview};

/// Implemented once for each variant of [`Change`].
pub(crate) trait Kind {
    /// Validates the change in the current state. This runs on admission, for every approval, and just before
    /// [`Self::apply`]. An error is a plain sentence without a final full stop. Its wording is not replicated state.
    ///
    /// On admission, `now` is the time of the latest commit, which lags the clock if the cluster is idle.
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String>;

    /// Refuses the approval of the member in this seat, whose own key must not count.
    fn check_approver(&self, _machine: &Machine, _seat: ReplicaId) -> Result<(), String> {
        Ok(())
    }

    /// Seconds from the quorum's approval until the change applies: [`Machine::notice_period`] if it affects owners'
    /// rights. Called only after [`Self::check`] has passed.
    fn notice(&self, _machine: &Machine, _now: Timestamp) -> u32 {
        0
    }

    /// Applies the change, which has just passed [`Self::check`]. The caller advances the subject's revision and sets
    /// `executed.changed`.
    fn apply(&self, machine: &mut Machine, executed: &mut Executed);

    /// The diff and consequences of a pending change, which may have become invalid. Any HTTP client can ask for this,
    /// so it must be cheap. Clients compare the text of several replicas, so it must not contain the current time.
    fn preview(&self, snapshot: &Snapshot) -> Preview;
}

pub(crate) fn kind(change: &Change) -> Result<&dyn Kind, String> {
    Ok(match change {
        Change::Apex(change) => change,
        Change::ApprovalKey(change) => change,
        Change::CrlUrls(change) => change,
        Change::Denial(change) => change,
        Change::Member(change) => change,
        Change::MemberNames(change) => change,
        Change::Policy(change) => change,
        Change::Quota(change) => change,
        Change::RegistryKey(change) => change,
        Change::ReservedNames(change) => change,
        Change::Upgrade(change) => change,
        Change::RollKey(change) => change,
        Change::RollKeyTo(change) => change,
        Change::KeyPolicy(change) => change,
        Change::CdsPolicy(change) => change,
        Change::ConfirmDs(change) => change,
        Change::AddForeignKeys(change) => change,
        Change::RemoveForeignKeys(change) => change,
        Change::PrimaryPolicy(change) => change,
        Change::ReleaseVersion(change) => change,
        Change::ResetSerial(change) => change,
        Change::RecoverTime(change) => change,
        Change::AddZone(change) => &**change,
        Change::RemoveZone(change) => change,
        Change::RollIssuer(change) => change,
        Change::ActivateIssuer(change) => change,
        Change::RevokeIssuer(change) => change,
        Change::AddRoot(change) => change,
        Change::RetireRoot(change) => change,
        Change::PlannedRetirement(change) => change,
        Change::RootSigned(change) => change,
        Change::RootReshared(change) => change,
        Change::RootSharing(change) => &change.reshared,
        Change::RootSigners(change) => &change.signed,
        Change::IntroduceKey(change) => change,
        Change::Epoch(change) => change,
        Change::Migration(change) => change,
        Change::CancelEpoch(change) => change,
        Change::RefreshSchedule(change) => change,
        Change::Rejoin(change) => change,
        Change::Titles(change) => change,
        Change::CertifiedAddresses(change) => change,
        Change::IssuerCsr(change) => change,
        Change::IssuerChain(change) => change,
        Change::ChainInstallation(change) => change,
        Change::RootCrlLifetime(change) => change,
        Change::RestoreRevocations(change) => change,
        Change::Safeguards(change) => change,
        other => return Err(format!("this release cannot execute proposals of the kind {}", other.kind())),
    })
}

/// The preview of a change that is no longer valid.
pub(crate) fn invalid(reason: &str) -> Preview {
    let mut preview = Preview::default();
    preview.note(format!("The change is not valid now: {reason}."));
    preview
}
