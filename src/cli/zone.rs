//! `torrens zone`

use std::fmt::Write as _;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::output::{Exit, Failure, Report};
use crate::config::rollback::Rollback;
use crate::config::zone::Source;
use crate::replica::export::{Exported, export};
use crate::store::rocks::open_rows;
use crate::zone::master::{Checked, Findings};
use crate::zone::name::Name;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Say all that is wrong or odd in a zone's file, before keys are dealt for it
    Check(Args),
    /// Write a replica's zones as master files that say who owns each name, to start a new network from
    Export(ExportArgs),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Owners keep their names, records and keys in a network that is started from these files. Histories, certificates and the
zones' own keys stay behind: give the parent zone the new DS records. Any one replica's directory will do, of any
release, or a backup.

Example:
  torrens zone export /var/lib/torrens --out zones
  torrens network plan --zone zones/names.example.zone …")]
pub struct ExportArgs {
    /// The replica's directory, or its data directory
    #[arg(value_name = "DIR")]
    replica: PathBuf,
    /// Where the files are to go, one for each zone
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A warning says what will be left out or changed; with an error there is no zone.

Examples:
  torrens zone check zones/names.example.zone
  torrens zone check names.example=zones/names.example.zone")]
pub struct Args {
    /// The master file, with the zone's name if it does not say that itself
    #[arg(value_name = "[NAME=]FILE")]
    file: Source,
}

impl Command {
    pub fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Check(Args { file }) => {
                let checked = file.check().map_err(|error| Failure::Usage(error.to_string()))?;
                Ok(report(&checked))
            }
            Self::Export(args) => args.run(),
        }
    }
}

impl ExportArgs {
    fn run(self) -> Result<Report, Failure> {
        let inner = self.replica.join("data");
        let data = if inner.is_dir() { inner } else { self.replica };
        let store = open_rows(&data).map_err(|error| Failure::Usage(error.to_string()))?;
        let zones = export(&store).map_err(|error| Failure::Usage(format!("{}: {error}", data.display())))?;
        let (mut text, mut json) = (String::new(), Vec::new());
        let mut rollback = Rollback::default();
        for Exported { file, owned, protected } in zones {
            let label = file.apex.to_string();
            let name = if file.apex.label_count() == 0 { "root" } else { label.trim_end_matches('.') };
            let path = self.out.join(format!("{name}.zone"));
            write_new(&path, &file.to_text(), &mut rollback)
                .map_err(|error| Failure::Usage(format!("cannot write {}: {error}", path.display())))?;
            let records: usize = file.records.values().map(|rrset| rrset.rdatas().len()).sum();
            let _ = writeln!(text, "{}: {records} records, {owned} names with an owner's key", path.display());
            let names: Vec<String> = protected.iter().map(Name::to_string).collect();
            if !names.is_empty() {
                let names = names.join(" ");
                let _ =
                    writeln!(text, "The registry gets these, which several keys protect, to hand them back: {names}");
            }
            json.push(
                json!({ "zone": file.apex, "file": path, "records": records, "owned": owned, "protected": names }),
            );
        }
        rollback.commit();
        Ok(Report::accepted(text, json!({ "zones": json })))
    }
}

/// Overwrites nothing.
fn write_new(path: &Path, text: &str, rollback: &mut Rollback) -> std::io::Result<()> {
    if let Some(folder) = path.parent() {
        rollback.create_dir_all(folder)?;
    }
    let mut file = File::create_new(path)?;
    rollback.created(path);
    file.write_all(text.as_bytes())
}

fn report(checked: &Checked) -> Report {
    let Checked { zone, errors, warnings } = checked;
    let mut text = String::new();
    for (kind, findings) in [("error", errors), ("warning", warnings)] {
        for found in findings.iter() {
            let _ = writeln!(text, "{}:{}: {kind}: {}", found.file, found.line, found.message);
        }
        if findings.omitted() > 0 {
            let _ = writeln!(text, "and {} more of kind {kind}", findings.omitted());
        }
    }
    let records = |zone: &crate::zone::master::ZoneFile| -> usize {
        zone.records.values().map(|rrset| rrset.rdatas().len()).sum()
    };
    let mut json = json!({ "errors": listed(errors), "warnings": listed(warnings) });
    let exit = match zone {
        Some(zone) => {
            let (apex, serial, records) = (&zone.apex, zone.serial(), records(zone));
            let _ = writeln!(text, "{apex} can be served: {records} records, serial {serial}");
            json["zone"] = json!({ "name": apex, "records": records, "serial": serial });
            Exit::Accepted
        }
        None => Exit::Faulty,
    };
    Report { exit, text, json }
}

fn listed(findings: &Findings) -> Value {
    let all = findings.iter().map(|it| json!({ "file": it.file, "line": it.line, "message": it.message }));
    all.collect::<Vec<_>>().into()
}
