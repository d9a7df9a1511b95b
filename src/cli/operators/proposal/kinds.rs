//! The kinds of `torrens proposal new`. Each has a file with its arguments, which it turns into a [`Change`].
//!
//! These options are common to all kinds, so a kind cannot use their names for its own fields or flags: `approval_key`,
//! `as`, `cluster`, `dir`, `draft`, `expires_in`, `json`, `keys`, `passphrase_file`, `signer`, `state`, `timeout`, `why`, `yes`.

use crate::cli::operators::approver::Speaker;
use crate::cli::support::output::Failure;
use torrens_client::Client;
use torrens_client::report::proposals::MemberReport;
use torrens_core::committee::ReplicaId;
use torrens_registry::governance::Change;
use torrens_registry::internal::Migration;

/// What a kind can consult. The replicas validate the change, so a kind needs to check only its syntax.
pub(super) struct Context<'a> {
    pub client: &'a Client,
    pub members: &'a [MemberReport],
    pub author: ReplicaId,
    /// Whether the operator wants no questions.
    pub yes: bool,
    /// Loads the replica's block-signing key, which signs statements.
    pub block_key: &'a dyn Fn() -> Result<Speaker, Failure>,
}

#[derive(Debug, clap::Subcommand)]
pub(super) enum Kind {
    /// Add a zone, with a new DNSSEC key
    AddZone(super::zones::AddArgs),
    /// Stop serving a zone and delete it
    RemoveZone(super::zones::RemoveArgs),
    /// Have `torrens status` guide a zone into the cluster, or out of it
    Delegation(super::delegation::Args),
    /// Change a zone's apex records, SOA fields, service labels such as _dmarc, or glue
    Apex(super::apex::Args),
    /// Register an offline approval key, or replace a member's lost one
    ApprovalKey(super::approval_key::Args),
    /// Replace the CRL URLs in new certificates
    CrlUrls(super::crl_urls::Args),
    /// Switch a zone between NSEC and NSEC3
    Denial(super::denial::Args),
    /// Change a member's name, addresses or link key
    Member(super::member::Args),
    /// Make NS records or CRL URLs follow the member list, or revoke a member's certificates
    MemberNames(super::member_names::Args),
    /// Confirm that a zone's parent has the current NS records and glue
    ConfirmDelegation(super::member_names::ConfirmArgs),
    /// Add members
    AddMember(super::epochs::AddArgs),
    /// Remove members
    RemoveMember(super::epochs::RemoveArgs),
    /// Give a member's seat to a newcomer
    ReplaceMember(super::epochs::ReplaceArgs),
    /// Give new keys to a member that is locked out
    Rejoin(super::rejoin::Args),
    /// Change which members may fail together
    Structure(super::epochs::StructureArgs),
    /// Give every member new shares, and new block and link keys
    Refresh(super::epochs::RefreshArgs),
    /// Require the members' ML-DSA signatures beside their curve signatures
    #[command(after_help = "\
Run `torrens status` first: it names any curve key that must be replaced before. Every replica must be running. The
migration cannot be undone.

Example:
  torrens proposal new post-quantum")]
    PostQuantum,
    /// Refresh shares at an interval, or stop doing so
    RefreshSchedule(super::epochs::ScheduleArgs),
    /// Abandon the change of members or the refresh that is in progress
    CancelEpoch(super::epochs::CancelArgs),
    /// Change a zone's policy
    Policy(super::policy::Args),
    /// Change which versions from a hidden primary are held, and whether its names can get certificates
    PrimaryPolicy(super::primary::PolicyArgs),
    /// Sign and publish a held version from a hidden primary
    ReleaseVersion(super::primary::ReleaseArgs),
    /// Accept a lower serial from a hidden primary
    ResetSerial(super::primary::ResetArgs),
    /// Set consensus time back after it has run ahead
    RecoverTime(super::recover_time::Args),
    /// Replace the registry key
    RegistryKey(super::registry_key::Args),
    /// Reserve names in a zone, or release them
    ReservedNames(super::reserved_names::Args),
    /// Activate a later protocol version
    Upgrade(super::upgrade::Args),
    /// Replace a zone's DNSSEC key
    RollKey(super::zone_keys::RollArgs),
    /// Change when and how a zone's DNSSEC key is replaced
    KeyPolicy(super::zone_keys::PolicyArgs),
    /// Confirm the DS records that a zone's parent serves
    ConfirmDs(super::zone_keys::ConfirmArgs),
    /// Publish another operator's DNSSEC keys, to move a signed zone in or out
    AddForeignKey(super::zone_keys::AddForeignArgs),
    /// Withdraw another operator's DNSSEC keys
    RemoveForeignKey(super::zone_keys::RemoveForeignArgs),
    /// Publish the previous cluster's signature over a zone's DNSSEC key
    IntroduceKey(super::introduction::Args),
    /// Replace the issuing CA, or renew its certificate
    RollIssuer(super::authorities::RollArgs),
    /// Let a new issuing CA take over without waiting for its CRL to reach clients
    ActivateIssuer(super::authorities::ActivateArgs),
    /// Revoke an issuing CA and all its certificates
    RevokeIssuer(super::authorities::RevokeArgs),
    /// Revoke the certificates on a CRL again, after a forced recovery
    RestoreRevocations(super::restore_revocations::Args),
    /// Add a root CA to the trust bundle
    AddRoot(super::authorities::AddRootArgs),
    /// Remove a root CA from the trust bundle, at once or when its certificates have expired
    RetireRoot(super::retire_root::Args),
    /// Record that a root has been passed to the current members
    RootReshared(super::authorities::RootResharedArgs),
    /// Install issuer certificates and CRLs that a root has signed
    RootSigned(super::authorities::RootSignedArgs),
    /// Change how long the roots' CRLs are valid
    RootCrlLifetime(super::authorities::CrlLifetimeArgs),
    /// Have the issuing CA sign a CSR for an outside CA
    IssuerCsr(super::outside_roots::CsrArgs),
    /// Install a chain from the issuing CA to an outside root
    IssuerChain(super::outside_roots::ChainArgs),
    /// Set the ranges in which addresses can get certificates
    CertifiedAddresses(super::addresses::Args),
}

impl Kind {
    pub async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        match self {
            Self::AddZone(args) => args.change(context).await,
            Self::RemoveZone(args) => Ok(args.change()),
            Self::Delegation(args) => args.change(context.client).await,
            Self::Apex(args) => args.change(context.client).await,
            Self::ApprovalKey(args) => Ok(args.change(context)),
            Self::CrlUrls(args) => Ok(args.change()),
            Self::Denial(args) => args.change(),
            Self::Member(args) => args.change(context),
            Self::MemberNames(args) => Ok(args.change()),
            Self::ConfirmDelegation(args) => args.change(context).await,
            Self::AddMember(args) => args.change(context).await,
            Self::RemoveMember(args) => args.change(context).await,
            Self::ReplaceMember(args) => args.change(context).await,
            Self::Rejoin(args) => args.change(),
            Self::Structure(args) => args.change(),
            Self::Refresh(args) => args.change(),
            Self::PostQuantum => Ok(Change::Migration(Migration)),
            Self::RefreshSchedule(args) => Ok(args.change()),
            Self::CancelEpoch(args) => args.change(context).await,
            Self::Policy(args) => args.change(context).await,
            Self::PrimaryPolicy(args) => Ok(args.change()),
            Self::ReleaseVersion(args) => args.change(context).await,
            Self::ResetSerial(args) => Ok(args.change()),
            Self::RecoverTime(args) => Ok(args.change()),
            Self::RegistryKey(args) => args.change(context),
            Self::ReservedNames(args) => Ok(args.change()),
            Self::Upgrade(args) => Ok(args.change()),
            Self::RollKey(args) => Ok(args.change()),
            Self::KeyPolicy(args) => args.change(context).await,
            Self::ConfirmDs(args) => args.change(context).await,
            Self::AddForeignKey(args) => args.change(context).await,
            Self::RemoveForeignKey(args) => Ok(args.change()),
            Self::IntroduceKey(args) => args.change(),
            Self::RollIssuer(args) => Ok(args.change()),
            Self::ActivateIssuer(args) => Ok(args.change()),
            Self::RevokeIssuer(args) => Ok(args.change()),
            Self::RestoreRevocations(args) => args.change(context).await,
            Self::AddRoot(args) => args.change(),
            Self::RetireRoot(args) => args.change(context).await,
            Self::RootReshared(args) => Ok(args.change()),
            Self::RootSigned(args) => args.change(context),
            Self::RootCrlLifetime(args) => Ok(args.change()),
            Self::IssuerCsr(args) => Ok(args.change()),
            Self::IssuerChain(args) => args.change(),
            Self::CertifiedAddresses(args) => Ok(args.change()),
        }
    }
}
