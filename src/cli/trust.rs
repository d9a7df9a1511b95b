//! `torrens trust`: which network later commands ask, and whom of it they believe.

use std::path::{Path, PathBuf};

use serde_json::json;

use super::cluster::{ClusterArgs, anchors_file, authority_file, own_file};
use super::output::{Failure, Report, table};
use torrens_client::fetch::fetch;
use torrens_client::files::file;
use torrens_client::files::rollback::Rollback;
use torrens_client::{Cluster, input};
use torrens_registry::ca::certificate::to_pem;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Download a cluster file, verify its fingerprint and save it as the default cluster
    Add(Add),
    /// Show the default cluster and its fingerprint
    Show(Show),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each operator publishes the cluster's fingerprint independently; compare it across several of them.
The source of the file does not need to be trusted, because the fingerprint and the operators'
signatures authenticate its contents.

Example:
  torrens trust add http://torrens.example.org:5304 --fingerprint \"8c0d f0ac 2375 21c9 5ce3\"
  torrens status")]
pub struct Add {
    /// HTTP URL of any replica, or path to a cluster.toml
    #[arg(value_name = "URL|FILE")]
    source: String,
    /// Expected cluster fingerprint, as published by the operators
    #[arg(long, value_name = "FINGERPRINT")]
    fingerprint: Option<String>,
    /// Write the cluster file here, for use with --cluster, and leave the default cluster unchanged
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  torrens trust show\n  torrens trust show --cluster cluster.toml")]
pub struct Show {
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Add(add) => add.run().await,
            Self::Show(show) => {
                let file = show.cluster.file()?;
                Ok(report(&Cluster::load(&file)?, &file, "found"))
            }
        }
    }
}

impl Add {
    async fn run(self) -> Result<Report, Failure> {
        let text = match self.source.contains("://") {
            true => fetch(&self.source, "/cluster.toml").await.map_err(Failure::Usage)?.into(),
            false => input::read_text(Path::new(&self.source))?,
        };
        let (cluster, text) = Cluster::restore(&text, Path::new(&self.source))?;
        if cluster.signers != cluster.committee.everybody() {
            return Err(Failure::Usage(format!("{}: not signed by all operators of the cluster", self.source)));
        }
        let found = cluster.fingerprint();
        match &self.fingerprint {
            None => {
                return Err(Failure::Usage(format!(
                    "the cluster's fingerprint is {found}. Compare it with the one that the operators publish, then add --fingerprint \
                     \"{found}\""
                )));
            }
            Some(expected) if digits(expected) != digits(&found) => {
                return Err(Failure::Usage(format!(
                    "{}: the cluster's fingerprint is {found}, not {expected}. Nothing was changed",
                    self.source
                )));
            }
            Some(_) => {}
        }
        let file = self.file(&cluster)?;
        write(&file, &text, &cluster).map_err(|error| Failure::Usage(format!("{}: {error}", file.display())))?;
        Ok(report(&cluster, &file, "added"))
    }

    /// Where it is to be kept: another network that was taken up stays.
    fn file(&self, cluster: &Cluster) -> Result<PathBuf, Failure> {
        if let Some(out) = &self.out {
            return Ok(out.clone());
        }
        let file =
            own_file().ok_or_else(|| Failure::Usage("neither HOME nor XDG_CONFIG_HOME is set: add --out".into()))?;
        let before = file.exists().then(|| Cluster::load(&file)).transpose()?;
        if let Some(before) = before.filter(|before| before.fingerprint() != cluster.fingerprint()) {
            return Err(Failure::Usage(format!(
                "the default cluster is already {}. Save this one with --out FILE and select it with --cluster, or \
                 remove {}",
                before.fingerprint(),
                file.display()
            )));
        }
        Ok(file)
    }
}

/// The digits of a fingerprint, however people group them.
fn digits(text: &str) -> String {
    text.chars().filter(char::is_ascii_hexdigit).map(|digit| digit.to_ascii_lowercase()).collect()
}

/// The file, and beside it for other programs the authority's certificate and the zones' keys.
fn write(path: &Path, text: &str, cluster: &Cluster) -> anyhow::Result<()> {
    let authority = authority_file(path);
    let mut rollback = Rollback::default();
    rollback.create_dir_all(authority.parent().unwrap_or(Path::new(".")))?;
    let files =
        [(authority, to_pem(&cluster.ca)), (anchors_file(path), cluster.delv_conf()), (path.into(), text.into())];
    if let Some((directory, _)) = files.iter().find(|(path, _)| path.is_dir()) {
        anyhow::bail!("{} is a directory", directory.display());
    }
    for (path, text) in files {
        let is_new = !path.exists();
        file::replace(&path, text.as_bytes(), 0o644)?;
        if is_new {
            rollback.created(&path);
        }
    }
    rollback.commit();
    Ok(())
}

fn report(cluster: &Cluster, file: &Path, result: &str) -> Report {
    let rows =
        cluster.replicas.iter().map(|replica| [replica.id.0.to_string(), replica.api.clone(), replica.dns.to_string()]);
    let zones: Vec<String> = cluster.zones.iter().map(|zone| zone.name.to_string()).collect();
    let text = format!(
        "cluster {}, in {}\n\n{}\nzones: {}\nByzantine faults tolerated: {}\n",
        cluster.fingerprint(),
        file.display(),
        table(["replica", "API", "DNS"], rows),
        zones.join(", "),
        cluster.committee,
    );
    let json = json!({
        "result": result,
        "fingerprint": cluster.fingerprint(),
        "network": cluster.network,
        "file": file.display().to_string(),
        "zones": zones,
    });
    Report::accepted(text, json)
}
