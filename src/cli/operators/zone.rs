//! `torrens zone`

mod introduce;
pub(crate) mod keys;
mod prefixes;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::cli::support::output::{Exit, Failure, Report};
use torrens_client::files::rollback::Rollback;
use torrens_client::internal::durable;
use torrens_client::shell::shell_word;
use torrens_machine::storage::export::{Exported, export, prefix_zones};
use torrens_registry::directory::rules::NEWEST;
use torrens_server::config::policy;
use torrens_server::config::zone::Source;
use torrens_server::node::ceremony::zone_file_stem;
use torrens_store::rocks::open_rows;
use torrens_zone::master::{Checked, Findings, ZoneFile};
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Validate a zone file and list all errors and warnings
    Check(Args),
    /// Export a replica's zones, including each name's owner, as zone files for a new cluster
    Export(ExportArgs),
    /// Show the state of a zone's DNSSEC keys, the next steps and what they wait for
    Keys(keys::Args),
    /// Sign a successor cluster's DNSSEC key with your share of the old key
    Introduce(introduce::Args),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
In a cluster created from these files, owners keep their names, records, keys and protections.
Histories, certificates, expiry dates and DNSSEC keys are not exported; `torrens network plan --from`
keeps more. The source can be any replica's directory or a backup, from any release.

Example:
  torrens zone export /var/lib/torrens --out zones
  torrens network plan --zone zones/names.example.zone …")]
pub struct ExportArgs {
    /// Replica directory, or its data directory
    #[arg(value_name = "DIR", default_value = crate::cli::support::packaged::DIR)]
    replica: PathBuf,
    /// Output directory; one file is written per zone
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A warning describes data that would be dropped or changed on import. An error prevents the import and
sets the exit code to 1.

For a reverse zone, it also lists the titles that `titles = \"prefixes\"` makes, or the reasons to refuse the
file. These reasons are errors if --policy sets that option.

Examples:
  torrens zone check zones/names.example.zone
  torrens zone check names.example=zones/names.example.zone
  torrens zone check 2.0.192.in-addr.arpa=db.192.0.2 --policy policy.toml")]
pub struct Args {
    /// Zone file; prefix it with NAME= if the file does not specify its origin
    #[arg(value_name = "[NAME=]FILE")]
    file: Source,
    /// Also check the zone's titles against this policy, as an import does
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Check(args) => args.run(),
            Self::Export(args) => args.run(),
            Self::Keys(args) => args.run().await,
            Self::Introduce(args) => args.run(),
        }
    }
}

impl Args {
    fn run(self) -> Result<Report, Failure> {
        let mut checked = self.file.check().map_err(|error| Failure::Usage(error.to_string()))?;
        if let Some(advice) = missing_origin(&self.file, &mut checked) {
            let mut report = report(&checked);
            let _ = writeln!(report.text, "{advice}");
            return Ok(report);
        }
        let policies = self.policy.as_deref().map(policy::read_with_warnings).transpose();
        let policies = policies.map_err(|error| Failure::Usage(error.to_string()))?;
        let titles = policies.zip(checked.zone.as_ref()).map(|((policies, _), zone)| {
            let zones = policies.only_for(&zone.apex).assign(vec![zone.clone()]).map_err(|error| error.to_string())?;
            policy::check_titles(&zones, NEWEST).map(|()| Titles::of_file(&zones[0].0))
        });
        if let Some(Err(errors)) = &titles {
            checked.zone = None;
            let (mut report, file) = (report(&checked), self.file.path.display().to_string());
            report.text.extend(errors.lines().map(|error| format!("{file}: error: {error}\n")));
            // These errors concern several lines.
            report.json["errors"] =
                errors.lines().map(|it| json!({ "file": file, "line": 0, "message": it })).collect();
            return Ok(report);
        }
        let mut report = report(&checked);
        if let Some(zone) = checked.zone.as_ref().filter(|_| titles != Some(Ok(Titles::Names))) {
            prefixes::describe(zone, &mut report);
        }
        Ok(report)
    }
}

/// Returns advice if the file needs an origin. It was then read relative to the root, so its warnings are dropped.
pub(crate) fn missing_origin(source: &Source, checked: &mut Checked) -> Option<String> {
    checked.errors.iter().find(|error| error.message.contains("no origin is known"))?;
    checked.warnings = Findings::default();
    Some(format!("To pass the zone's name, write ZONE={}", shell_word(&source.path.to_string_lossy())))
}

impl ExportArgs {
    fn run(self) -> Result<Report, Failure> {
        let inner = self.replica.join("data");
        let data = if inner.is_dir() { inner } else { self.replica };
        let store = open_rows(&data).map_err(|error| Failure::Usage(error.to_string()))?;
        let unreadable = |error| Failure::Usage(format!("{}: {error}", data.display()));
        let (zones, prefix_zones) = (export(&store).map_err(unreadable)?, prefix_zones(&store).map_err(unreadable)?);
        let (mut text, mut json) = (String::new(), Vec::new());
        let mut rollback = Rollback::default();
        for Exported { file, owned, protected } in zones {
            let path = self.out.join(format!("{}.zone", zone_file_stem(&file.apex)));
            let titles = if prefix_zones.contains(&file.apex) { Titles::Prefixes } else { Titles::Names };
            let note = (titles == Titles::Prefixes)
                .then_some("Import this zone with `titles = \"prefixes\"` in its policy.\n");
            write_new(
                &path,
                &(note.map(|note| format!("; {note}")).unwrap_or_default() + &file.to_text()),
                &mut rollback,
            )
            .map_err(|error| Failure::Usage(format!("cannot write {}: {error}", path.display())))?;
            let records: usize = file.records.values().map(|rrset| rrset.rdatas().len()).sum();
            let _ = writeln!(text, "{}: {records} records, {owned} names with an owner key", path.display());
            text.extend(note);
            let names: Vec<String> = protected.iter().map(Name::to_string).collect();
            if !names.is_empty() {
                let _ = writeln!(
                    text,
                    "{} of them keep a protection or hardware keys, which earlier releases drop",
                    names.len()
                );
            }
            json.push(
                json!({ "zone": file.apex, "file": path, "records": records, "owned": owned, "protected": names, "titles": titles }),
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
    durable::create(path, text.as_bytes(), 0o666)?;
    rollback.created(path);
    Ok(())
}

fn report(checked: &Checked) -> Report {
    let Checked { zone, errors, warnings } = checked;
    let mut text = String::new();
    for (kind, findings) in [("error", errors), ("warning", warnings)] {
        for found in findings.iter() {
            let _ = writeln!(text, "{}:{}: {kind}: {}", found.file, found.line, found.message);
        }
        if findings.omitted() > 0 {
            let _ = writeln!(text, "and {} more {kind}s", findings.omitted());
        }
    }
    let records = |zone: &ZoneFile| -> usize { zone.records.values().map(|rrset| rrset.rdatas().len()).sum() };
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
