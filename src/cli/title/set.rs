//! `torrens title set`

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::cli::operation::{Done, OwnerArgs};
use crate::cli::output::{Failure, Report};
use crate::cli::seams;
use torrens_client::report::TitleReport;
use torrens_registry::directory::operation::{Action, RecordChange};
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

/// Seconds that a record is cached if its line does not say.
const DEFAULT_TTL: u32 = 3600;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Records use zone file syntax, except that `;` does not start a comment. Names without a trailing dot
are relative to NAME, and @ is NAME itself. The default TTL is 3600. The given records replace the
RRset of the same name and type; other RRsets are unchanged.

Examples:
  torrens title set alice.names.example. --key alice.key --cluster cluster.toml \\
      '@ 300 A 192.0.2.1' '@ 300 AAAA 2001:db8::1' 'www 300 CNAME alice.names.example.'
  torrens title set alice.names.example. --key alice.key --cluster cluster.toml --delete www CNAME
  torrens title set alice.names.example. --key alice.key --cluster cluster.toml --sealed '@ 300 A 192.0.2.9'")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// Record to set, such as 'www 300 A 192.0.2.1'
    #[arg(value_name = "RECORD", required_unless_present = "delete")]
    records: Vec<String>,
    /// Delete the RRset with this name and type; repeat for several
    #[arg(long, num_args = 2, value_names = ["NAME", "TYPE"], action = clap::ArgAction::Append)]
    delete: Vec<String>,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        let (changes, warnings) = match changes(&self.records, &self.delete, &owner.name) {
            Ok(changes) => changes,
            Err(what) => return Ok(Report::refused("bad-record", &what)),
        };
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let lines = lines(&changes);
        let set = lines.iter().map(|line| format!("  {line}\n")).collect::<String>();
        let first = changes.first().cloned();
        let names: BTreeSet<Name> = changes.iter().map(|change| change.name().clone()).collect();
        Ok(match owner.act(Action::Set { changes }).await? {
            Done::Told(report) => report,
            Done::Accepted(accepted) => {
                let replica = &owner.client.cluster().replicas[accepted.confirmed.by.index()];
                let look_up = first.map_or_else(String::new, |change| look_up(&change, replica.dns));
                // What was there before and is not named still stands, and belongs to what people rely on.
                let title = owner.client.title(&owner.name).await.ok().and_then(|answer| answer.body);
                let published = title.map_or(set, |title| published(&title, &names));
                let mut report = accepted.report(&(published + &look_up));
                report.json["records"] = lines.into();
                report.json["warnings"] = warnings.iter().map(ToString::to_string).collect();
                report
            }
        })
    }
}

pub(in crate::cli) fn changes(
    records: &[String],
    delete: &[String],
    title: &Name,
) -> Result<(Vec<RecordChange>, seams::Findings), String> {
    let (puts, warnings) = seams::check_records(records, title, DEFAULT_TTL).map_err(|errors| errors.to_string())?;
    let mut changes: Vec<RecordChange> =
        puts.into_iter().map(|(name, rrset)| RecordChange::Put { name, rrset }).collect();
    for pair in delete.chunks_exact(2) {
        let name = Name::parse(&pair[0], Some(title)).map_err(|error| format!("{}: {error}", pair[0]))?;
        let rtype = seams::rtype_from_text(&pair[1])
            .ok_or_else(|| format!("{}: unknown record type; expected a type such as A, MX or TYPE65280", pair[1]))?;
        changes.push(RecordChange::Delete { name, rtype });
    }
    Ok((changes, warnings))
}

/// All that there is now at these names.
fn published(title: &TitleReport, names: &BTreeSet<Name>) -> String {
    let at = |name: &Name| {
        let beginning = format!("{name} ");
        let records = title.records.iter().filter(|line| line.starts_with(&beginning));
        let lines: String = records.map(|line| format!("  {line}\n")).collect();
        match (lines.is_empty(), title.omitted) {
            (true, 0) if *name == title.name => format!("Published at {name} now: only the owner's KEY record\n"),
            (true, 0) => format!("Published at {name} now: nothing\n"),
            _ => format!("Published at {name} now:\n{lines}"),
        }
    };
    names.iter().map(at).collect()
}

/// The records as they are published, whole names and all.
fn lines(changes: &[RecordChange]) -> Vec<String> {
    let records = changes.iter().filter_map(|change| match change {
        RecordChange::Put { name, rrset } => Some((name, rrset)),
        RecordChange::Delete { .. } => None,
    });
    let lines = records.flat_map(|(name, rrset)| {
        let line = move |rdata: &Vec<u8>| {
            format!("{name} {} {} {}", rrset.ttl, rrset.rtype, seams::rdata_to_text(rrset.rtype, rdata))
        };
        rrset.rdatas().iter().map(line)
    });
    lines.collect()
}

/// How to see a change in the DNS.
fn look_up(change: &RecordChange, server: SocketAddr) -> String {
    let (name, rtype): (&Name, Rtype) = match change {
        RecordChange::Put { name, rrset } => (name, rrset.rtype),
        RecordChange::Delete { name, rtype } => (name, *rtype),
    };
    let (address, port) = (server.ip(), server.port());
    format!("To query the signed records:\n  dig @{address} -p {port} +dnssec {name} {rtype}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| text.to_string()).collect()
    }

    #[test]
    fn records_and_deletions_are_relative_to_the_title() {
        let title = Name::parse("alice.names.example.", None).unwrap();
        let records = strings(&["@ 300 A 192.0.2.1", "www A 192.0.2.2", "www 3600 A 192.0.2.3"]);
        let changes = changes(&records, &strings(&["old", "TXT", "alice.names.example.", "type99"]), &title).unwrap().0;
        let shown: Vec<String> = changes
            .iter()
            .map(|change| match change {
                RecordChange::Put { name, rrset } => {
                    format!("{name} {} {} ×{}", rrset.ttl, rrset.rtype, rrset.rdatas().len())
                }
                RecordChange::Delete { name, rtype } => format!("delete {name} {}", rtype.0),
            })
            .collect();
        assert_eq!(
            shown,
            [
                "alice.names.example. 300 A ×1",
                "www.alice.names.example. 3600 A ×2",
                "delete old.alice.names.example. 16",
                "delete alice.names.example. 99"
            ]
        );
    }

    #[test]
    fn nothing_on_a_command_line_is_a_comment_and_what_is_published_is_shown_whole() {
        let title = Name::parse("alice.names.example.", None).unwrap();
        let shown = |record: &str| {
            let (changes, warnings) = changes(&strings(&[record]), &[], &title).unwrap();
            (lines(&changes).concat(), warnings.to_string())
        };
        let (line, _) = shown("_dmarc TXT v=DMARC1; p=reject");
        assert_eq!(line, "_dmarc.alice.names.example. 3600 TXT \"v=DMARC1;\" \"p=reject\"");
        let (line, warning) = shown("@ MX 10 mail.example.org");
        assert_eq!(line, "alice.names.example. 3600 MX 10 mail.example.org.alice.names.example.");
        assert!(warning.contains("write mail.example.org. if it is fully qualified"), "{warning}");
        assert_eq!(shown("@ MX 10 mail").1, "");
    }

    #[test]
    fn a_record_that_cannot_be_read_is_refused_with_its_text() {
        let title = Name::parse("alice.names.example.", None).unwrap();
        assert!(changes(&strings(&["@ A 192.0.2.1.7"]), &[], &title).is_err());
        assert!(changes(&[], &strings(&["@", "NOTYPE"]), &title).unwrap_err().contains("NOTYPE"));
    }
}
