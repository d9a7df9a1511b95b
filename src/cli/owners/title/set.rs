//! `torrens title set`, and what the other editing commands share with it.

use std::path::{Path, PathBuf};

pub(super) use crate::cli::support::edit::doubled_title;
use crate::cli::support::edit::{self, AccessChanges, Applied, AutomaticTtl, EditError, Input};
use crate::cli::support::operation::{Done, OwnerArgs, Session};
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::views::title::query_argument;
use crate::limits::MAX_RECORD_FILE;
use torrens_client::Client;
use torrens_client::input::{self, InputError};
use torrens_client::report::TitleReport;
use torrens_client::report::pages::owner_of;
use torrens_registry::directory::operation::RecordChange;
use torrens_zone::master::text_from_bytes;
use torrens_zone::name::Name;
use torrens_zone::rdata::rdata_to_text;

/// The command prints the resulting records only if it changed at most this many names.
const MAX_NAMES_SHOWN: usize = 100;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Records use zone file syntax, and one argument may have several lines. In an unquoted value, `;` is
data. Long TXT values are split into strings. Names without a trailing dot are relative to NAME, and @
is NAME itself. The default TTL is 3600.

The given records replace the RRset of the same name and type; other RRsets are unchanged. To keep the
RRset's other records, use `torrens title add`. The command prints what it removed (-) and added (+).

The file given to --file is a zone file: it may have comments, $ORIGIN, $TTL and $GENERATE. Its SOA and
DNSSEC records are skipped, and so are NS records at NAME that would hide its other records. --prune also
deletes the RRsets that are not in the file, or with a delegated key, those that the key may change.

In a prefix, an owner name may be an address or a prefix. NS records at @ delegate the whole prefix.

A file adds or removes login keys and ACME consents only if it is the title's first, or an export since
which nothing else has changed them. Otherwise, choose --sync-access or --skip-access.
Only --apply-access restores a key, consent or challenge alias that was withdrawn.

A change of up to 1 MiB is atomic (with --sealed, 70 KiB). A larger one is split, although each owner
name changes at once. If it is interrupted, run the same command again to apply the rest.

Examples:
  torrens title set alice.names.example. --key alice.key --cluster cluster.toml \\
      '@ 300 A 192.0.2.1' '@ 300 AAAA 2001:db8::1' 'www 300 CNAME alice.names.example.'
  torrens title set alice.names.example. --key alice.key --cluster cluster.toml --delete www CNAME
  torrens title set alice.names.example. --key alice.key --cluster cluster.toml --file hosts.zone
  torrens title set alice.names.example. --key alice.key --file alice.zone --prune --dry-run
  torrens title set alice.names.example. --key alice.key --cluster cluster.toml --sealed '@ 300 A 192.0.2.9'
  torrens title set 192.0.2.64/27 --key alice.key '192.0.2.70 PTR www.alice.names.example.'")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// Record to set, such as 'www 300 A 192.0.2.1'
    #[arg(value_name = "RECORD", required_unless_present_any = ["delete", "file"])]
    records: Vec<String>,
    /// Read the records to set from this zone file
    #[arg(long, value_name = "FILE", conflicts_with = "records")]
    file: Option<PathBuf>,
    /// Delete the RRset with this name and type; repeat for several
    #[arg(long, num_args = 2, value_names = ["NAME", "TYPE"], action = clap::ArgAction::Append)]
    delete: Vec<String>,
    /// Delete the RRsets that are not in the file
    #[arg(long, requires = "file", conflicts_with = "records")]
    prune: bool,
    /// Let the file add and remove login keys and ACME consents, even if it may be outdated
    #[arg(long, requires = "file", conflicts_with_all = ["records", "apply_access", "skip_access"])]
    sync_access: bool,
    /// Like --sync-access, and also restore withdrawn access; asks first at a terminal
    #[arg(long)]
    apply_access: bool,
    /// Leave login keys, ACME consents and withdrawn access as they are, whatever the file has
    #[arg(long, requires = "file", conflicts_with_all = ["records", "apply_access"])]
    skip_access: bool,
    #[command(flatten)]
    mode: Mode,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        let edit = self.edit(&owner).await;
        self.mode.run(&owner, edit, |applied| report(&owner, applied)).await
    }

    async fn edit(&self, owner: &Session) -> Result<Input, EditError> {
        let edit = match &self.file {
            Some(path) => {
                let text = read(path).map_err(Failure::from)?;
                let access = match (self.apply_access, self.skip_access) {
                    (true, _) => AccessChanges::Apply,
                    (_, true) => AccessChanges::Skip,
                    _ if self.sync_access => AccessChanges::Sync,
                    _ => AccessChanges::Check,
                };
                Input::from_zone_file(owner, &text, path, self.prune, access, AutomaticTtl::Warn).await?
            }
            None => Input::default().even_if_unchanged().set_lines(&self.records, &owner.name)?,
        };
        let edit = edit.restoring_if(self.apply_access);
        self.delete
            .as_chunks()
            .0
            .iter()
            .try_fold(edit, |edit, [name, rtype]| edit.delete_text(name, rtype, &owner.name))
    }
}

#[derive(Debug, clap::Args)]
pub struct Mode {
    /// Print what would be removed and added, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Refuse unless the change is still the one for which --dry-run printed this fingerprint
    #[arg(long, value_name = "FINGERPRINT", conflicts_with = "dry_run")]
    pub only_if: Option<String>,
}

impl Mode {
    /// Previews or applies an edit, and prints its warnings.
    pub async fn run(
        &self,
        owner: &Session,
        edit: Result<Input, EditError>,
        report: impl FnOnce(&Applied) -> Report,
    ) -> Result<Report, Failure> {
        match edit.map(|edit| self.only_if.iter().cloned().fold(edit, Input::only_if)) {
            Ok(edit) if self.dry_run => edit::finish(edit::plan(owner, &edit).await.map(|plan| plan.report())),
            Ok(edit) => edit::finish(edit::apply(owner, &edit).await.map(|applied| report(&applied))),
            Err(error) => edit::finish(Err(error)),
        }
    }
}

fn report(owner: &Session, applied: &Applied) -> Report {
    let Done::Accepted(accepted) = &applied.outcome else { return applied.report("") };
    // The other RRsets at these names remain, so show them too.
    let names = applied.names();
    let mut next = if names.len() > MAX_NAMES_SHOWN { String::new() } else { published_at(&applied.title, &names) };
    let is_put = |change: &&RecordChange| matches!(change, RecordChange::Put { .. });
    if let Some(change) = applied.changes.iter().find(is_put).or(applied.changes.first()).filter(|_| !names.is_empty())
    {
        // The seat may be gone if the epoch has just changed.
        let replicas = &owner.client.cluster().replicas;
        let server = replicas.get(accepted.confirmed.by.index()).unwrap_or(&replicas[0]).dns;
        let ((name, rtype), address, port) = (change.place(), server.ip(), server.port());
        let name = query_argument(&name.to_string());
        next += &format!("To query the signed records:\n  dig @{address} -p {port} +dnssec {name} {rtype}\n");
    }
    let mut report = applied.report(&next);
    report.json["records"] = lines(&applied.changes).into();
    report
}

/// Prints and returns the warnings about the records that a draft's changes hide or break.
pub(super) async fn warn_of_occlusion(client: &Client, title: &Name, changes: &[RecordChange]) -> Vec<String> {
    let warnings = match edit::foresee(client, title, changes).await {
        Ok(notices) => notices.iter().map(ToString::to_string).collect(),
        Err(Failure::Usage(why) | Failure::NotConfirmed(why)) => {
            vec![format!("cannot check whether the change hides records: {why}")]
        }
    };
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    warnings
}

fn read(path: &Path) -> Result<String, InputError> {
    let mut bytes = input::read_up_to(path, MAX_RECORD_FILE)?;
    text_from_bytes(std::mem::take(&mut *bytes)).map_err(|cause| InputError::new(path, None, cause))
}

/// The records at each of these names.
pub(super) fn published_at(title: &TitleReport, names: &[Name]) -> String {
    let at = |name: &Name| {
        let owner = name.to_string();
        let records = title.records.iter().filter(|line| owner_of(line) == owner);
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
            format!("{name} {} {} {}", rrset.ttl, rrset.rtype, rdata_to_text(rrset.rtype, rdata))
        };
        rrset.rdatas().iter().map(line)
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_suggested_commands_stay_text() {
        let arguments = ["a.b.", "-f.b.", "`id`'.b."].map(query_argument);
        assert_eq!(arguments, ["a.b.", "-q -f.b.", r"-q '`id`'\''.b.'"]);
    }
}
