//! `torrens audit`

use std::cell::Cell;
use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish};
use serde_json::{Value, json};

use crate::cli::support::cluster::{ClusterArgs, title_name};
use crate::cli::support::output::{Exit, Failure, Report, date, readable};
use crate::cli::support::signals;
use crate::limits::{MAX_AUDIT_SAMPLE, MAX_RECEIPT};
use torrens_client::report::receipt::{Receipt, RecordsReceipt};
use torrens_client::{Cluster, input};
use torrens_replica::signed_state::root_to_text;
use torrens_server::audit::{Auditor, Gap, Options, Pass, Unreachable};
use torrens_zone::name::Name;

/// How often progress is printed if standard error is not a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Execute the cluster's log independently, and check what the cluster signs and serves
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Anyone with the cluster file can audit. The auditor keeps a copy of the state in DIR, and runs until it is
stopped or finds a violation. It then writes evidence for `torrens verify`, and names the last good state root.

Exit codes:
  0  no violation, even if the auditor had to start from a checkpoint
  1  a violation: more than f members are faulty
  2  invalid arguments, or an unusable directory
  3  the auditor could not reach the cluster's latest state root
  6  the auditor had to skip a later part of the log, or could not check a receipt
  7  a replica served something that the state does not explain, but there is no proof

Examples:
  torrens audit --dir audit --cluster cluster.toml
  torrens audit --dir audit --once --name www.alice.names.example --certificate chain.pem
  torrens audit --dir audit-new --once --receipt alice.receipt --json")]
pub struct Args {
    /// Directory for the auditor's database and evidence; created if it does not exist
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Catch up, run every check once, and exit
    #[arg(long)]
    once: bool,
    /// Check this name in every pass, even if the state does not have it
    #[arg(long = "name", value_name = "NAME", value_parser = title_name)]
    names: Vec<Name>,
    /// Check that the cluster's log asked for the first certificate in this PEM or DER file
    #[arg(long = "certificate", value_name = "FILE")]
    certificates: Vec<PathBuf>,
    /// Check that the log leads to the state root in this receipt; impossible once the replicas have dropped its blocks
    #[arg(long = "receipt", value_name = "FILE")]
    receipts: Vec<PathBuf>,
    /// Number of names, and of certificates, that each pass checks in rotation
    #[arg(long, value_name = "COUNT", default_value_t = 64)]
    #[arg(value_parser = clap::value_parser!(u16).range(..=MAX_AUDIT_SAMPLE as i64))]
    sample: u16,
    /// Seconds between passes
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    interval: u32,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    /// Without `--once`, each pass but the last is printed at once, as one line if `as_json`.
    pub async fn run(self, as_json: bool) -> Result<Report, Failure> {
        let (client, file) = (self.cluster.client()?.long_running(), self.cluster.file()?);
        let with_name = |path: &PathBuf| path.display().to_string();
        let certificate = |path| Ok((with_name(path), input::read_der(path, &["CERTIFICATE"])?.to_vec()));
        let options = Options {
            dir: self.dir.clone(),
            cluster_file: Cluster::restore(&input::read_text(&file)?, &file)?.1,
            names: self.names.clone(),
            sample: self.sample.into(),
            certificates: self.certificates.iter().map(certificate).collect::<Result<_, Failure>>()?,
            receipts: self
                .receipts
                .iter()
                .map(|path| Ok((with_name(path), read_receipt(path)?)))
                .collect::<Result<_, Failure>>()?,
            patience: self.cluster.timeout,
        };
        let bar = ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear);
        bar.enable_steady_tick(Duration::from_millis(200));
        let stop = signals::stop(false);
        tokio::pin!(stop);
        let interrupted = || Failure::NotConfirmed("interrupted before the first pass was complete".into());
        let mut auditor = tokio::select! {
            biased;
            () = &mut stop => return Err(interrupted()),
            opened = Auditor::open(client, options, progress(bar.clone())) => opened.map_err(failure)?,
        };
        let has_passed = Cell::new(false);
        let passes = async {
            loop {
                let report = report(&auditor.check().await?, &auditor, &self.dir);
                if self.once || report.exit == Exit::Faulty {
                    return anyhow::Ok(report);
                }
                has_passed.set(true);
                let text = if as_json { format!("{}\n", report.json) } else { readable(&report.text).into_owned() };
                // The audit goes on without a reader.
                bar.suspend(|| drop(io::stdout().write_all(text.as_bytes())));
                bar.set_message("following the log");
                auditor.follow(Duration::from_secs(self.interval.into())).await?;
            }
        };
        let result = tokio::select! {
            report = passes => report.map_err(failure),
            () = &mut stop => if has_passed.get() { Ok(Report::accepted("", Value::Null)) } else { Err(interrupted()) },
        };
        bar.finish_and_clear();
        let closed = auditor.close().map_err(failure);
        let report = result?;
        closed?;
        if as_json && !self.once && !report.json.is_null() {
            drop(writeln!(io::stdout(), "{}", report.json));
            return Ok(Report { json: Value::Null, ..report });
        }
        Ok(report)
    }
}

fn failure(error: anyhow::Error) -> Failure {
    let message = format!("{error:#}");
    if error.is::<Unreachable>() { Failure::NotConfirmed(message) } else { Failure::Usage(message) }
}

fn read_receipt(path: &Path) -> Result<Receipt, Failure> {
    let text = input::text(path, input::read_up_to(path, MAX_RECEIPT as u64)?)?;
    let with_records = |_| serde_json::from_str::<RecordsReceipt>(&text).map(|receipt| receipt.title);
    let receipt = serde_json::from_str(&text).or_else(with_records);
    receipt.map_err(|_| Failure::Usage(format!("{}: not a receipt", path.display())))
}

/// Updates the spinner, or prints a line now and then if the same work goes on for long.
fn progress(bar: ProgressBar) -> Box<dyn Fn(&str) + Sync> {
    let now = Instant::now();
    let times = Mutex::new((now, now));
    Box::new(move |message| {
        bar.set_message(message.to_owned());
        let Ok(mut times) = times.lock() else { return };
        let (printed, told) = &mut *times;
        if std::mem::replace(told, Instant::now()).elapsed() >= PROGRESS_INTERVAL {
            *printed = Instant::now();
        } else if printed.elapsed() >= PROGRESS_INTERVAL && !io::stderr().is_terminal() {
            *printed = Instant::now();
            drop(writeln!(io::stderr(), "{}", readable(message)));
        }
    })
}

fn report(pass: &Pass, auditor: &Auditor, dir: &Path) -> Report {
    let recoveries = auditor.recoveries();
    let (exit, result) = match () {
        () if !pass.violations.is_empty() => (Exit::Faulty, "violation"),
        () if !pass.unexplained.is_empty() => (Exit::Forging, "unexplained"),
        () if pass.has_new_gap || !pass.unchecked_receipts.is_empty() => (Exit::Withholding, "gap"),
        () if pass.incomplete.is_some() => (Exit::NotConfirmed, "incomplete"),
        () => (Exit::Accepted, "ok"),
    };
    let mut text = crate::cli::support::views::recoveries::describe(recoveries);
    let mut line = |line: String| _ = writeln!(text, "{line}");
    for violation in &pass.violations {
        line(format!("VIOLATION: {}", violation.statement));
        line(match &violation.evidence {
            Some(file) => format!("Check the evidence with: torrens verify {}\n", dir.join(file).display()),
            None => "This cannot be proven offline.\n".into(),
        });
    }
    pass.unexplained.iter().for_each(|what| line(format!("Unexplained: {what}.")));
    pass.incomplete.iter().for_each(|why| line(format!("Incomplete: {why}.")));
    pass.gaps.iter().for_each(|gap| line(describe(gap, auditor.unsigned_changes(gap), dir)));
    for file in &pass.unchecked_receipts {
        line(format!(
            "Not checked: {file} is from a part of the log that this run did not execute. A new directory can check it \
             only while the replicas keep those blocks."
        ));
    }
    pass.notes.iter().for_each(|note| line(format!("Note: {note}.")));
    match (&pass.good_root, pass.violations.is_empty()) {
        (Some(root), true) => {
            let (head, since) = (root.head, pass.gaps.last().map(|gap| gap.to_height));
            let since = since.map_or("the genesis".into(), |height| format!("the checkpoint at height {height}"));
            line(format!(
                "{} the log from {since} to the signed root at height {} (epoch {}, {}). Checked {} DNS answers and {} \
                 certificates.",
                if exit == Exit::Accepted { "No violation. Executed" } else { "Executed" },
                head.height,
                head.epoch,
                date(head.agreed_time),
                pass.answers,
                pass.certificates,
            ));
            if pass.answers == 0 {
                line("warning: DNS was not audited".into());
            }
        }
        (Some(root), false) => {
            line(format!("The last good state root is at height {}, {}:", root.head.height, date(root.head.agreed_time)));
            line(format!("  {}", root_to_text(root)));
            line(format!("To found a successor from it: torrens network plan --from {}", pass.good_directory.display()));
        }
        (None, true) => line("No signed state root has been checked yet.".into()),
        (None, false) => line(
            "No signed state root is known to be good. Audit again in a new directory, with an earlier receipt as --receipt."
                .into(),
        ),
    }

    let good = pass.good_root.as_ref().map(|root| {
        json!({
            "height": root.head.height,
            "epoch": root.head.epoch,
            "position": root.head.position,
            "agreed_time": root.head.agreed_time,
            "root": root_to_text(root),
            "directory": pass.good_directory,
        })
    });
    let violations = pass.violations.iter().map(|violation| {
        let evidence = violation.evidence.as_ref().map(|file| dir.join(file));
        json!({ "kind": violation.kind, "statement": violation.statement, "evidence": evidence })
    });
    let in_dir = |gap: &Gap| {
        let mut json = json!(Gap { state_before: gap.state_before.as_ref().map(|it| dir.join(it)), ..gap.clone() });
        json["unsigned_names"] = json!(auditor.unsigned_changes(gap));
        json
    };
    let json = json!({
        "result": result,
        "last_good": good,
        "violations": violations.collect::<Vec<_>>(),
        "unexplained": pass.unexplained,
        "incomplete": pass.incomplete,
        "gaps": pass.gaps.iter().map(in_dir).collect::<Vec<_>>(),
        "recoveries": recoveries,
        "unchecked_receipts": pass.unchecked_receipts,
        "notes": pass.notes,
        "checked": { "answers": pass.answers, "certificates": pass.certificates },
    });
    Report { exit, text, json }
}

fn describe(gap: &Gap, unsigned: Option<&[Name]>, dir: &Path) -> String {
    let Gap { from_height, to_height, operations, changed_titles, changed_names, state_before } = gap;
    let mut text = format!(
        "Gap: heights {} to {to_height} ({operations} operations) were not executed. The titles' histories are consistent, \
         but changes of records were not checked.",
        from_height.saturating_add(1)
    );
    if *changed_titles > 0 {
        let more = if *changed_titles > changed_names.len() { ", ..." } else { "" };
        text += &format!("\n  Titles whose keys changed in it ({changed_titles}): {}{more}", changed_names.join(", "));
        text += &match unsigned {
            None => "\n  Their signatures were not checked.".into(),
            Some([]) => "\n  Their earlier keys signed each change of owner, lock or recovery keys.".into(),
            Some(names) => {
                let list = Vec::from_iter(names.iter().map(Name::to_string)).join(", ");
                format!("\n  Without a chain of signatures from their earlier keys ({}): {list}", names.len())
            }
        };
    }
    if let Some(state) = state_before {
        text += &format!("\n  The state before it is in {}", dir.join(state).display());
    }
    text
}
