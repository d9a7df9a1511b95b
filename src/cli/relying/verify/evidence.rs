//! Verifies the evidence that `torrens audit` writes.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::cli::support::output::{Failure, Report};
use torrens_client::Client;

/// What evidence of any format version begins with.
const PREFIX: &[u8; 17] = b"torrens evidence ";

/// Only a regular file is opened, because looking into a pipe would consume a receipt.
pub(super) fn is_evidence(path: &Path) -> bool {
    let mut start = [0; PREFIX.len()];
    path.is_file() && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start == *PREFIX
}

#[cfg(not(feature = "server"))]
pub(super) fn verify(path: &Path, _: &Client) -> Result<Report, Failure> {
    Err(Failure::Usage(format!(
        "{} is an auditor's evidence: verify it with the full build of torrens",
        path.display()
    )))
}

#[cfg(feature = "server")]
pub(super) fn verify(path: &Path, client: &Client) -> Result<Report, Failure> {
    use crate::cli::support::output::date;
    use torrens_server::audit::evidence::{Evidence, Proven};

    let bytes = torrens_client::files::file::read_bytes(path, crate::limits::MAX_STATE_FILE, |_| Ok(()));
    let bytes = bytes.map_err(|error| Failure::Usage(error.to_string()))?;
    let bar = indicatif::ProgressBar::new_spinner().with_message("verifying the evidence");
    bar.enable_steady_tick(std::time::Duration::from_millis(200));
    let cluster = client.anchor();
    let verified = Evidence::from_bytes(&bytes).and_then(|evidence| Ok((evidence.verify(cluster)?, evidence.roots())));
    bar.finish_and_clear();
    let (Proven { kind, statement, names, root }, roots) = match verified {
        Ok(proven) => proven,
        Err(why) => return Ok(Report::refused("unproven", &format!("cannot verify {}: {why}", path.display()))),
    };
    // Such evidence is not rejected: it does prove misuse, and members must not be able to void it by replacing a key.
    let checked: Vec<_> = roots.iter().map(|root| client.check_root(root)).collect();
    let distrusted = checked.iter().find_map(|it| it.as_ref().err().map(ToString::to_string));
    let warning = distrusted.or_else(|| checked.iter().flatten().flatten().next().map(ToString::to_string));
    let mut text = format!(
        "{statement}\n\nProven as of consensus time {}, epoch {}: the keys of cluster {} were misused by more members than it \
         tolerates.\nNot proven: which members these are, or whether they are current or former ones.\n",
        date(root.agreed_time),
        root.epoch,
        cluster.full_fingerprint().marked(),
    );
    if cluster.is_post_quantum() {
        text += "warning: only curve keys vouch for this evidence, so whoever breaks them could have made it.\n";
    }
    if let Some(warning) = &warning {
        text += &format!(
            "warning: the evidence does not implicate the current key, and its date is not proven: {warning}.\n"
        );
    }
    let mut recoveries = client.known_recoveries();
    recoveries.retain(|it| roots.iter().any(|root| root.signed.head.epoch >= it.epoch));
    for recovery in &recoveries {
        text += &format!("warning: {recovery}. Evidence that mixes both histories does not show misuse.\n");
    }
    let json = serde_json::json!({
        "result": "proven",
        "of": "violation",
        "kind": kind,
        "statement": statement,
        "names": names,
        "key_warning": warning,
        "recoveries": recoveries,
        "height": root.height,
        "epoch": root.epoch,
        "agreed_time": root.agreed_time,
        "network": root.network.to_string(),
    });
    Ok(Report::accepted(text, json))
}
