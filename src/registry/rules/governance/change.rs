//! The kinds of change, and what all of them have in common.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::directory::rules::{
    WITH_CDS_POLICY, WITH_CRL_PREPUBLICATION, WITH_HOLDER_IDS, WITH_LOST_CERTIFICATES, WITH_MEMBER_NAMES,
    WITH_OUTSIDE_ROOTS, WITH_PLANNED_RETIREMENT, WITH_PREFIX_TITLES, WITH_PROPOSALS, WITH_QUOTA_PROPOSALS, WITH_REJOIN,
    WITH_ROOT_HOLDERS, WITH_ROOT_SHARINGS, WITH_TOLERANT_CHAINS, WITH_ZONE_SAFEGUARDS,
};
use torrens_core::committee::ReplicaId;
use torrens_zone::name::Name;

/// What a change says about itself, without any state. Operators read this text before they sign, also offline, so it
/// must show every field. The change may be invalid, which must not cause a panic.
pub trait Describe {
    fn subject(&self) -> Subject;

    /// The name of its kind, if one type serves several.
    fn kind(&self) -> Option<&'static str> {
        None
    }

    /// One short line, such as "change records of example.".
    fn summary(&self) -> String;

    /// Further lines, for whatever the summary omits.
    fn details(&self) -> Vec<String> {
        Vec::new()
    }

    /// The member whose approval decides this change, if it needs no quorum.
    fn decided_by(&self) -> Option<ReplicaId> {
        None
    }
}

/// Defines [`Change`] from rows of a variant, its type and its name on the command line.
macro_rules! changes {
    ($($variant:ident($change:ty) $kind:literal;)*) => {
        /// What a proposal changes. The order of the variants is part of the encoding.
        #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum Change {
            $($variant($change),)*
        }

        impl Change {
            /// The name of its kind in `torrens proposal new`.
            pub fn kind(&self) -> &'static str {
                match self {
                    $(Self::$variant(change) => change.kind().unwrap_or($kind),)*
                }
            }

            pub fn describe(&self) -> &dyn Describe {
                match self {
                    $(Self::$variant(change) => change,)*
                }
            }
        }
    };
}

changes! {
    Apex(super::apex::ApexChange) "apex";
    ApprovalKey(super::approval_key::ApprovalKeyChange) "approval-key";
    CrlUrls(super::crl_urls::CrlUrlsChange) "crl-urls";
    Denial(super::denial::DenialChange) "denial";
    Member(super::member::MemberChange) "member";
    Policy(super::policy::PolicyChange) "policy";
    RegistryKey(super::registry_key::RegistryKeyChange) "registry-key";
    ReservedNames(super::reserved_names::ReservedNamesChange) "reserved-names";
    Upgrade(super::upgrade::UpgradeChange) "upgrade";
    RollKey(super::zone_keys::RollKey) "roll-key";
    KeyPolicy(super::zone_keys::KeyPolicyChange) "key-policy";
    ConfirmDs(super::zone_keys::ConfirmDs) "confirm-ds";
    AddForeignKeys(super::zone_keys::AddForeignKeys) "add-foreign-key";
    RemoveForeignKeys(super::zone_keys::RemoveForeignKeys) "remove-foreign-key";
    PrimaryPolicy(super::primary::PrimaryPolicyChange) "primary-policy";
    ReleaseVersion(super::primary::ReleaseVersion) "release-version";
    ResetSerial(super::primary::ResetSerial) "reset-serial";
    RecoverTime(super::recover_time::RecoverTime) "recover-time";
    AddZone(Box<super::zones::AddZone>) "add-zone";
    RemoveZone(super::zones::RemoveZone) "remove-zone";
    RollIssuer(super::authorities::RollIssuer) "roll-issuer";
    RevokeIssuer(super::authorities::RevokeIssuer) "revoke-issuer";
    AddRoot(super::authorities::AddRoot) "add-root";
    RetireRoot(super::authorities::RetireRoot) "retire-root";
    RootSigned(super::authorities::RootSigned) "root-signed";
    IntroduceKey(super::introduction::Introduction) "introduce-key";
    Epoch(super::epochs::EpochChange) "refresh";
    CancelEpoch(super::epochs::CancelEpoch) "cancel-epoch";
    RefreshSchedule(super::epochs::RefreshSchedule) "refresh-schedule";
    Rejoin(super::rejoin::Rejoin) "rejoin";
    RootReshared(super::root_holders::RootReshared) "root-reshared";
    ActivateIssuer(super::authorities::ActivateIssuer) "activate-issuer";
    CdsPolicy(super::zone_keys::CdsPolicyChange) "key-policy";
    Titles(super::prefixes::TitlesChange) "policy";
    CertifiedAddresses(super::prefixes::CertifiedAddresses) "certified-addresses";
    IssuerCsr(super::authorities::IssuerCsr) "issuer-csr";
    IssuerChain(super::authorities::IssuerChain) "issuer-chain";
    RootCrlLifetime(super::authorities::RootCrlLifetime) "root-crl-lifetime";
    RestoreRevocations(super::restore_revocations::RestoreRevocations) "restore-revocations";
    Safeguards(super::safeguards::SafeguardsChange) "policy";
    RootSharing(super::root_sharing::RootSharing) "root-reshared";
    Quota(super::quota::QuotaChange) "policy";
    ChainInstallation(super::authorities::installation::ChainInstallation) "issuer-chain";
    PlannedRetirement(super::authorities::retirement::PlannedRetirement) "retire-root";
    MemberNames(super::member_names::change::MemberNamesChange) "member-names";
    RootSigners(super::root_signers::RootSigners) "root-signed";
    RollKeyTo(super::zone_keys::RollKeyTo) "roll-key";
    Migration(super::migration::Migration) "post-quantum";
}

impl Change {
    pub fn subject(&self) -> Subject {
        self.describe().subject()
    }

    /// The first protocol version that has its kind.
    pub fn since_version(&self) -> u16 {
        match self {
            Self::RollKeyTo(_) => crate::directory::rules::WITH_P384,
            Self::Migration(_) => crate::directory::rules::WITH_POST_QUANTUM_KEYS,
            Self::Quota(_) => WITH_QUOTA_PROPOSALS,
            Self::ChainInstallation(_) => WITH_TOLERANT_CHAINS,
            Self::PlannedRetirement(_) => WITH_PLANNED_RETIREMENT,
            Self::MemberNames(_) => WITH_MEMBER_NAMES,
            Self::Rejoin(_) => WITH_REJOIN,
            Self::RootReshared(_) => WITH_ROOT_HOLDERS,
            Self::RootSharing(_) => WITH_ROOT_SHARINGS,
            Self::RootSigners(_) => WITH_HOLDER_IDS,
            Self::ActivateIssuer(_) => WITH_CRL_PREPUBLICATION,
            Self::CdsPolicy(_) => WITH_CDS_POLICY,
            Self::Titles(_) | Self::CertifiedAddresses(_) => WITH_PREFIX_TITLES,
            Self::IssuerCsr(_) | Self::IssuerChain(_) | Self::RootCrlLifetime(_) => WITH_OUTSIDE_ROOTS,
            Self::RestoreRevocations(_) => WITH_LOST_CERTIFICATES,
            Self::Safeguards(_) => WITH_ZONE_SAFEGUARDS,
            _ => WITH_PROPOSALS,
        }
    }
}

/// A setting that has a revision. Changes with the same subject conflict, even if they are of different kinds.
///
/// The name of a setting consists of lower-case letters and hyphens, and is part of the replicated state.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Subject {
    pub setting: String,
    pub zone: Option<Name>,
    pub member: Option<ReplicaId>,
}

impl Subject {
    pub fn of_cluster(setting: &str) -> Self {
        Self { setting: setting.into(), zone: None, member: None }
    }

    pub fn of_zone(setting: &str, zone: &Name) -> Self {
        Self { zone: Some(zone.clone()), ..Self::of_cluster(setting) }
    }

    pub fn of_member(setting: &str, member: ReplicaId) -> Self {
        Self { member: Some(member), ..Self::of_cluster(setting) }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the setting `{}`", self.setting)?;
        self.zone.iter().try_for_each(|zone| write!(f, " of {zone}"))?;
        self.member.iter().try_for_each(|member| write!(f, " of {member}"))
    }
}

/// What a change would do in the current state.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Preview {
    /// Lines that start with `- ` or `+ `.
    pub diff: Vec<String>,
    /// Complete sentences.
    pub consequences: Vec<String>,
}

impl Preview {
    pub fn remove(&mut self, line: impl fmt::Display) {
        self.diff.push(format!("- {line}"));
    }

    pub fn add(&mut self, line: impl fmt::Display) {
        self.diff.push(format!("+ {line}"));
    }

    /// Shows both values of a field, unless they are equal.
    pub fn replace(&mut self, field: &str, before: impl fmt::Display, after: impl fmt::Display) {
        let (before, after) = (format!("{field} {before}"), format!("{field} {after}"));
        if before != after {
            self.remove(before);
            self.add(after);
        }
    }

    pub fn note(&mut self, consequence: impl Into<String>) {
        self.consequences.push(consequence.into());
    }
}
