//! `torrens proposal new delegation`, and what other proposals mean for a zone's delegation and secondaries.

use std::collections::BTreeSet;

use super::apex::DEFAULT_TTL;
use crate::cli::operators::delegation::{further_servers, listed};
use crate::cli::support::cluster::absolute_name;
use crate::cli::support::output::Failure;
use torrens_client::Client;
use torrens_client::internal::{Delegation, apex_rrset};
use torrens_registry::governance::Change;
use torrens_registry::governance::apex::{ApexChange, Edit};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
This changes only a TXT record at the zone's apex. `torrens status` then prints each step, and the records that it needs.

Examples:
  torrens proposal new delegation names.example public
  torrens proposal new delegation names.example leaving --to ns1.provider.example,ns2.provider.example")]
pub struct Args {
    /// Zone whose delegation to guide
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// What the parent should do
    goal: Goal,
    /// The next provider's name servers
    #[arg(long, value_name = "HOST", value_parser = absolute_name, value_delimiter = ',', required_if_eq("goal", "leaving"))]
    to: Vec<Name>,
    /// Remove the DS records before leaving, because the next provider cannot publish the cluster's key
    #[arg(long, requires = "to")]
    unsigned: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Goal {
    /// Delegate to the cluster
    Public,
    /// Nothing: the parent is not queried
    Private,
    /// Delegate to another provider
    Leaving,
}

impl Args {
    pub(super) async fn change(self, client: &Client) -> Result<Change, Failure> {
        let Self { zone, goal, to, unsigned } = self;
        let usage = |text: &str| Err(Failure::Usage(text.into()));
        let goal = match goal {
            _ if zone.is_root() => return usage("the root zone has no parent"),
            Goal::Leaving => Delegation::Leaving { to: to.into_iter().collect(), is_unsigned: unsigned },
            _ if !to.is_empty() => return usage("--to applies only to `leaving`"),
            Goal::Public => Delegation::Public,
            Goal::Private => Delegation::Private,
        };
        let (old, new) = (declaration(client, &zone).await?, goal.rdata());
        if new.is_none() && goal != Delegation::Private {
            return usage("a host name in --to is too long");
        }
        if Delegation::in_rrset(old.as_ref()) == goal {
            return usage(&format!("this would not change the delegation of {zone}"));
        }
        let ttl = old.as_ref().map_or(DEFAULT_TTL, |old| old.ttl);
        let added = new.map(|rdata| Edit::Add(zone.clone(), Rrset::new(Rtype::TXT, ttl, vec![rdata])));
        let edits = old.map(|old| Edit::Remove(zone.clone(), old)).into_iter().chain(added).collect();
        Ok(Change::Apex(ApexChange { zone, edits }))
    }
}

async fn declaration(client: &Client, zone: &Name) -> Result<Option<Rrset>, Failure> {
    let zones = client.settings().await?.map(|settings| settings.zones).unwrap_or_default();
    let txt = zones.iter().find(|it| it.zone == *zone).and_then(|zone| apex_rrset(zone, Rtype::TXT));
    Ok(txt.and_then(|txt| txt.filtered(|rdata| Delegation::parse(rdata).is_some())))
}

/// Setting an SPF record, for example, must not make the zone private.
pub(super) async fn keep_declaration(client: &Client, change: &mut ApexChange) -> Result<(), Failure> {
    let zone = &change.zone;
    let drops_it = |edit: &Edit| {
        matches!(edit, Edit::Replace(name, new)
            if name == zone && new.rtype == Rtype::TXT && Delegation::in_rrset(Some(new)) == Delegation::Private)
    };
    if change.edits.iter().any(drops_it) {
        change.edits.extend(declaration(client, zone).await?.map(|kept| Edit::Add(zone.clone(), kept)));
    }
    Ok(())
}

/// Names the secondaries whose list of primaries a change outdates.
pub(super) async fn secondaries_warning(client: &Client, change: &Change) -> Result<Option<String>, Failure> {
    let has_newcomer = match change {
        Change::Epoch(change) if !change.add.is_empty() || !change.remove.is_empty() => !change.add.is_empty(),
        Change::Member(change) if change.dns.is_some() => false,
        _ => return Ok(None),
    };
    let Some(settings) = client.settings().await? else { return Ok(None) };
    let hosts: BTreeSet<_> = further_servers(client, &settings).into_iter().flat_map(|(_, hosts)| hosts).collect();
    let newcomer =
        if has_newcomer { " Each newcomer must allow their transfers (docs/operators/secondaries.md)." } else { "" };
    Ok((!hosts.is_empty())
        .then(|| format!("Update the members' addresses on these secondaries: {}.{newcomer}", listed(&hosts))))
}
