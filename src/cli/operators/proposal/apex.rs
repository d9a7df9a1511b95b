//! `torrens proposal new apex`

use super::delegation::keep_declaration;
use crate::cli::support::cluster::absolute_name;
use crate::cli::support::output::Failure;
use torrens_client::Client;
use torrens_registry::governance::Change;
use torrens_registry::governance::apex::{ApexChange, Edit};
use torrens_zone::master::check_records;
use torrens_zone::name::Name;
use torrens_zone::rdata::rtype_from_text;
use torrens_zone::rrset::Rrset;

pub(super) const DEFAULT_TTL: u32 = 3600;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Records use zone file syntax. Names without a trailing dot are relative to ZONE, and @ is the apex. The default TTL is
3600. The given records replace the RRset of the same name and type; --add and --remove keep its other records.

You can change the apex, service labels such as _dmarc, members' hosts that the cluster holds, and the addresses of NS
and MX hosts outside all titles. NS records follow the member list if they name every member.

The SOA serial is ignored. Changes to CAA, _acme-challenge and _validation-persist wait for the zone's notice period.

Examples:
  torrens proposal new apex names.example '@ MX 10 mail' '_mta-sts TXT \"v=STSv1; id=1\"'
  torrens proposal new apex names.example --add '@ NS ns3' --add 'ns3 A 192.0.2.55'
  torrens proposal new apex names.example '@ SOA ns1 hostmaster 0 3h 1h 2w 5m' --delete @ TXT")]
pub struct Args {
    /// Zone whose records to change
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// Record to set, such as '@ 3600 MX 10 mail'
    #[arg(value_name = "RECORD", required_unless_present_any = ["add", "remove", "delete"])]
    records: Vec<String>,
    /// Add this record to its RRset, which keeps its TTL; may be repeated
    #[arg(long, value_name = "RECORD")]
    add: Vec<String>,
    /// Remove this record from its RRset; may be repeated
    #[arg(long, value_name = "RECORD")]
    remove: Vec<String>,
    /// Delete the RRset with this name and type; may be repeated
    #[arg(long, num_args = 2, value_names = ["NAME", "TYPE"], action = clap::ArgAction::Append)]
    delete: Vec<String>,
}

impl Args {
    pub async fn change(self, client: &Client) -> Result<Change, Failure> {
        let mut edits = self
            .delete
            .as_chunks()
            .0
            .iter()
            .map(|[name, rtype]| self.deletion(name, rtype))
            .collect::<Result<Vec<_>, _>>()?;
        edits.extend(self.parse(&self.remove, Edit::Remove)?);
        edits.extend(self.parse(&self.records, Edit::Replace)?);
        edits.extend(self.parse(&self.add, Edit::Add)?);
        let mut change = ApexChange { zone: self.zone, edits };
        keep_declaration(client, &mut change).await?;
        Ok(Change::Apex(change))
    }

    fn parse(&self, lines: &[String], edit: fn(Name, Rrset) -> Edit) -> Result<Vec<Edit>, Failure> {
        let parsed = check_records(lines, &self.zone, DEFAULT_TTL);
        let (rrsets, warnings) = parsed.map_err(|errors| Failure::Usage(errors.to_string()))?;
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        Ok(rrsets.into_iter().map(|(name, rrset)| edit(name, rrset)).collect())
    }

    fn deletion(&self, name: &str, rtype: &str) -> Result<Edit, Failure> {
        let name = Name::parse(name, Some(&self.zone)).map_err(|error| Failure::Usage(format!("{name}: {error}")))?;
        let unknown = || Failure::Usage(format!("{rtype}: unknown record type; expected a type such as MX or TXT"));
        Ok(Edit::Delete(name, rtype_from_text(rtype).ok_or_else(unknown)?))
    }
}
