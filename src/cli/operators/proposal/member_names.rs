//! `torrens proposal new member-names` and `confirm-delegation`

use super::kinds::Context;
use crate::cli::support::cluster::absolute_name;
use crate::cli::support::output::Failure;
use torrens_registry::governance::Change;
use torrens_registry::internal::member_names::MemberNamesChange;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
NS records follow the member list until an `apex` proposal omits a member, and CRL URLs until a `crl-urls` proposal
changes them. `torrens proposal settings` shows which do. The proposal lists the records and URLs that would change.

Examples:
  torrens proposal new member-names --follow-ns names.example
  torrens proposal new member-names --follow-crl-urls
  torrens proposal new member-names --revoke ns2.names.example")]
#[group(id = "member_names", required = true, multiple = false)]
pub struct Args {
    /// Make this zone's NS records name the members
    #[arg(long, value_name = "ZONE", value_parser = absolute_name)]
    follow_ns: Option<Name>,
    /// Make the CRL URLs name f + 1 members
    #[arg(long)]
    follow_crl_urls: bool,
    /// Revoke the certificates of a member's host, for example after the theft of its TLS key
    #[arg(long, value_name = "HOST", value_parser = absolute_name)]
    revoke: Option<Name>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
When a change of members alters a zone's NS records or glue, `torrens status` lists the records for the parent. Run this
once the parent serves them, or if the zone has no parent. It ends the reminder, and needs no other approval.

Example:
  torrens proposal new confirm-delegation names.example")]
pub struct ConfirmArgs {
    /// Zone whose parent is up to date
    #[arg(value_name = "ZONE", value_parser = absolute_name, required = true)]
    zones: Vec<Name>,
}

impl Args {
    pub fn change(self) -> Change {
        let named =
            self.follow_ns.map(MemberNamesChange::FollowNameServers).or(self.revoke.map(MemberNamesChange::Revoke));
        Change::MemberNames(named.unwrap_or(MemberNamesChange::FollowCrlUrls))
    }
}

impl ConfirmArgs {
    pub(super) async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        if let Some(settings) = context.client.settings().await?
            && let Some(zone) = self.zones.iter().find(|zone| settings.zones.iter().all(|it| it.zone != **zone))
        {
            return Err(Failure::Usage(format!("the cluster has no zone {zone}: `torrens status` lists its zones")));
        }
        Ok(Change::MemberNames(MemberNamesChange::ConfirmDelegations { member: context.author, zones: self.zones }))
    }
}
