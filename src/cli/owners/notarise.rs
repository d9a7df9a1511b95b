//! `torrens notarise`: a document is witnessed, for anybody and without a name.

use std::path::{Path, PathBuf};

use serde_json::json;

use crate::cli::support::cluster::{ClusterArgs, authority_file};
use crate::cli::support::file_digest::digest_of;
use crate::cli::support::output::{Failure, Report, date};
use crate::cli::support::replacement::Replacement;
use torrens_client::internal::root_bundle::certificates;
use torrens_client::shell::shell_word;
use torrens_client::{Client, input};
use torrens_core::time::Timestamp;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Sends only the file's SHA-256 digest. The cluster assigns the digest a log position and a consensus
time, and returns an RFC 3161 timestamp that OpenSSL and other tools can verify. Keep the timestamp
with the file: replicas do not store it. `torrens verify FILE.tsr --data FILE` also checks it.

No key or name is required. To record the digest permanently in the history of a name that you own,
use `torrens title notarise`.

Example:
  torrens notarise will.pdf")]
pub struct Args {
    /// File to timestamp
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Output file for the timestamp response [default: FILE.tsr]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Whether the bundle at `path` lacks the root of the chain that timestamps carry. `None` if that is unknown.
async fn lacks_root(client: &Client, path: &Path) -> Option<bool> {
    let (stored, set) = (certificates(&input::read_text(path).ok()?), client.known_authorities().ok()?.body);
    let missing: Vec<u32> =
        set.trusted_roots().filter(|root| !stored.contains(&root.certificate.der)).map(|root| root.number).collect();
    Some(!missing.is_empty() && missing.contains(&client.time_stamp_root(&set).await?))
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let digest = digest_of(&self.file)?;
        let client = self.cluster.client()?;
        let out = self.out.unwrap_or_else(|| {
            let mut name = self.file.clone().into_os_string();
            name.push(".tsr");
            name.into()
        });
        let receipt = Replacement::open(&out)?;
        let (reply, stamped) = client.time_stamp(digest).await?;
        receipt.finish_bytes(&reply)?;
        let (time, position) = (Timestamp(stamped.time / 1000), stamped.position);
        let roots = authority_file(&self.cluster.file()?);
        let [file, token, authority] = [&self.file, &out, &roots].map(|path| shell_word(&path.to_string_lossy()));
        let mut text = format!(
            "Timestamped {file} at {}, log position {position}.\nWrote the timestamp to {token}. To verify it:\n  \
             openssl ts -verify -data {file} -in {token} -CAfile {authority}\n",
            date(time)
        );
        if lacks_root(&client, &roots).await == Some(true) {
            let cluster = self.cluster.option();
            text += &format!("{authority} lacks this timestamp's root. To add it:\n  torrens trust refresh{cluster}\n");
        }
        let json = json!({
            "result": "accepted",
            "sha256": data_encoding::HEXLOWER.encode(&digest),
            "position": position,
            "time": time,
            "receipt": out.display().to_string(),
        });
        Ok(Report::accepted(text, json))
    }
}
