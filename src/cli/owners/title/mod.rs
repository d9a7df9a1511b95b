//! `torrens title`: what owners do with names, and what anybody may know of them.

pub(super) mod accept;
pub(super) mod access;
mod add;
pub(crate) mod alerts;
mod allow_acme;
mod check;
mod declare;
pub(super) mod export;
mod hand_over;
mod history;
pub(super) mod keep;
pub(crate) mod list;
pub(crate) mod owned;
pub(super) mod pending;
mod pins;
pub(super) mod protect;
mod prove;
pub(super) mod register;
mod rekey;
mod release;
pub(super) mod renew;
pub(crate) mod set;
pub(super) mod show;
mod sign;
pub(super) mod transfer;
mod undo;
pub(crate) mod warnings;
pub(crate) mod watch;

use crate::cli::support::output::{Failure, Report};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Register an available name, with your key as its owner
    Register(register::Args),
    /// Add DNS records, keeping those that exist
    Add(add::AddArgs),
    /// Remove single DNS records
    Remove(add::RemoveArgs),
    /// Replace or delete whole RRsets, or load a zone file
    Set(set::Args),
    /// Print a name's records as a zone file
    Export(export::Args),
    /// Restore earlier records from this machine's journal
    Undo(undo::Args),
    /// Authorize an ACME account (certbot, lego, Caddy) to order certificates for a name
    AllowAcme(allow_acme::Args),
    /// Offer a name to another key; you remain the owner until that key accepts
    Transfer(transfer::Args),
    /// Accept a name that was offered to your key
    Accept(accept::Args),
    /// List who has access to a name, or remove one key and what it granted
    Access(Box<access::Args>),
    /// Configure multiple owners, a lock key, recovery keys and delegated keys
    Protect(Box<protect::Args>),
    /// Replace a name's owner key, or recover the name after a loss or theft
    Rekey(Box<rekey::Args>),
    /// Sign a name's current keys, so that its deed has a chain from them
    Declare(Box<declare::Args>),
    /// Cancel a transfer offer or a pending change, or void drafts
    Cancel(pending::CancelArgs),
    /// Apply a pending change after its delay
    Complete(pending::CompleteArgs),
    /// Extend a registration by one term
    Renew(renew::Args),
    /// Delete a registration and make the name available again
    Release(release::ReleaseArgs),
    /// Give a member's host name to the cluster, so that it follows the member list
    HandOver(hand_over::Args),
    /// Record a file's digest in a name's history
    Notarise(release::NotariseArgs),
    /// Co-sign an operation that needs several signatures
    Sign(sign::Args),
    /// List a key's names, with roles, offers, expiry and pending requests
    List(list::Args),
    /// Show a name's owner and records
    Show(show::Args),
    /// List all operations on a name
    History(history::Args),
    /// Report pending requests and changes, for one name or all of a key's names
    Watch(watch::Args),
    /// Get a receipt that proves a name's owner or an operation's outcome, or a name's deed
    Prove(prove::Args),
    /// Check a name in a successor cluster against a receipt from the old cluster
    Check(check::Args),
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Register(args) => args.run().await,
            Self::Add(args) => args.run().await,
            Self::Remove(args) => args.run().await,
            Self::Set(args) => args.run().await,
            Self::Export(args) => args.run().await,
            Self::Undo(args) => args.run().await,
            Self::AllowAcme(args) => args.run().await,
            Self::Transfer(args) => args.run().await,
            Self::Accept(args) => args.run().await,
            Self::Access(args) => args.run().await,
            Self::Protect(args) => args.run().await,
            Self::Rekey(args) => args.run().await,
            Self::Declare(args) => args.run().await,
            Self::Cancel(args) => args.run().await,
            Self::Complete(args) => args.run().await,
            Self::Renew(args) => args.run().await,
            Self::Release(args) => args.run().await,
            Self::HandOver(args) => args.run().await,
            Self::Notarise(args) => args.run().await,
            Self::Sign(args) => args.run().await,
            Self::List(args) => args.run().await,
            Self::Show(args) => args.run().await,
            Self::History(args) => args.run().await,
            Self::Watch(args) => args.run().await,
            Self::Prove(args) => args.run().await,
            Self::Check(args) => args.run().await,
        }
    }
}
