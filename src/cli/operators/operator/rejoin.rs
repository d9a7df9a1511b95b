//! `torrens operator rejoin`

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use serde_json::json;

use super::join::{api_address, read_cluster};
use crate::cli::operators::secrets::SecretsArgs;
use crate::cli::support::output::{self, Failure, Report};
use crate::cli::support::packaged;
use crate::cli::support::post_quantum::prefer_saved;
use crate::cli::support::views::problems::{sentence, statement};
use torrens_client::configuration::ProvenConfiguration;
use torrens_client::diagnosis::Trouble;
use torrens_client::internal::{Condition, Outage};
use torrens_client::seen::Seen;
use torrens_client::{Client, Cluster};
use torrens_server::config::SecretBundle;
use torrens_server::internal::trusted_file;
use torrens_server::node::rejoin::{Rejoiner, Restored, become_owner};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
`torrens operator recover` runs this command if nothing simpler helps.

Use this if the replica's directory is lost, or comes from a backup of an earlier epoch. It needs secrets.key and a running
quorum. The command writes the missing files. If the member lacks its current keys, it also makes new ones and prints a
request, which the other members propose with `torrens proposal new rejoin`. The replica may be running, and the command is
safe to repeat. If secrets.key or the share store was stolen, have the member replaced instead.

Examples:
  torrens operator rejoin | tee library.request
  torrens operator rejoin cluster.toml --fingerprint \"8c0d f0ac 2375 21c9 5ce3 / 77b1 09de 4a62 c813 5f2e\"")]
pub struct Args {
    /// The cluster file, which every replica serves at /cluster-pq.toml, or else at /cluster.toml [default: the one in DIR]
    #[arg(value_name = "FILE")]
    cluster: Option<PathBuf>,
    /// The replica's directory; created if missing
    #[arg(long, value_name = "DIR", default_value = packaged::DIR)]
    dir: PathBuf,
    #[command(flatten)]
    secrets: SecretsArgs,
    /// Expected cluster fingerprint, as published by the operators
    #[arg(long, value_name = "FINGERPRINT")]
    fingerprint: Option<String>,
    /// API address of a current member, if the founders have moved or left; may be repeated
    #[arg(long, value_name = "HOST:PORT", value_parser = api_address)]
    from: Vec<String>,
    /// If replica.toml is lost: local IP address to listen on instead of the published one; may be repeated
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    listen: Vec<IpAddr>,
}

impl Args {
    pub fn run(self, as_json: bool) -> ExitCode {
        match self.read_inputs() {
            Ok(inputs) => crate::cli::run(self.rejoin(inputs), as_json),
            Err(failure) => output::print(Err(failure), as_json),
        }
    }

    /// Reads the files that may need root, and then becomes the owner of the replica's directory.
    fn read_inputs(&self) -> Result<(Cluster, String, SecretBundle), Failure> {
        let path = self.cluster.clone().unwrap_or_else(|| trusted_file(&self.dir));
        if self.cluster.is_none() && !path.exists() {
            return Err(Failure::Usage(format!(
                "{} does not exist: download /cluster-pq.toml, or else /cluster.toml, from any replica, and pass it with its --fingerprint",
                path.display()
            )));
        }
        let (cluster, text) = read_cluster(&path, self.fingerprint.as_deref())?;
        let cluster = prefer_saved(cluster, [self.dir.as_path()])?;
        let secrets = self.secrets.load(&self.dir)?;
        become_owner(&self.dir).map_err(|error| Failure::Usage(format!("{error:#}")))?;
        Ok((cluster, text, secrets))
    }

    async fn rejoin(&self, (cluster, text, secrets): (Cluster, String, SecretBundle)) -> Result<Report, Failure> {
        let rejoiner = Rejoiner {
            home: &self.dir,
            secrets: &secrets,
            cluster: &cluster,
            cluster_text: &text,
            from: &self.from,
            listen: &self.listen,
            progress: &|progress| eprintln!("{progress}"),
        };
        let restored = rejoiner.prepare().await.map_err(|error| Failure::Usage(format!("{error:#}")))?;
        let mut report = self.report(&restored);
        if let Some(request) = &restored.request
            && let Some(trouble) = self.obstacle(cluster, &restored).await
        {
            let fingerprint = request.full_fingerprint();
            let why = statement(&trouble);
            report.text = format!(
                "{request}\nfingerprint {fingerprint}\n\nThis request cannot be approved now, because {why}\n{}\n",
                sentence(&trouble.remedy)
            );
            report.json["obstacle"] = why.into();
        }
        Ok(report)
    }

    /// Why the other members cannot approve a request, if they cannot.
    async fn obstacle(&self, cluster: Cluster, restored: &Restored) -> Option<Trouble> {
        let saved = ProvenConfiguration::load_for(&self.dir.join("configuration.json"), &cluster)?;
        let client = Client::new(cluster, Seen::in_memory());
        client.follow(&saved);
        let (survey, committee) = (client.survey().await, &client.cluster().committee);
        let condition = |id| if id == restored.seat { Condition::Rejoining } else { survey.condition(id) };
        Some(Outage::of(committee, condition)?.problem(committee).trouble)
    }

    fn report(&self, restored: &Restored) -> Report {
        let Restored { seat, epoch, request, has_default_settings } = restored;
        let dir = self.dir.display().to_string();
        let mut text = match request {
            Some(request) => format!(
                "{request}\nfingerprint {}\n\nThe member in seat {} is locked out of epoch {epoch}, and has new keys now. \
                 If you have a backup from that epoch, restore it instead: that needs no approval.\nOtherwise \
                 start the replica if it is not running. Send this request to another member, who proposes it with \
                 `torrens proposal new rejoin`, and tell the approvers the fingerprint over a second channel.\n\
                 When /readyz returns 200, make a backup. If the replica lacks HTTPS then, `torrens status` shows \
                 the next step.\n",
                request.full_fingerprint(),
                seat.0
            ),
            None => format!(
                "The member in seat {} has its keys for epoch {epoch}, and needs no approval. Start the replica if it is \
                 not running.\n",
                seat.0
            ),
        };
        if *has_default_settings {
            text += &format!(
                "{dir}/replica.toml has the default settings: add your transfers, parents, TLS settings and encrypted DNS \
                 listeners again.\n"
            );
        }
        let json = json!({
            "result": if request.is_some() { "requested" } else { "prepared" },
            "directory": dir,
            "seat": seat.0,
            "epoch": epoch,
            "request": request.map(|request| request.to_string()),
            "fingerprint": request.map(|request| request.fingerprint()),
            "full_fingerprint": request.map(|request| request.full_fingerprint().to_string()),
            "default_settings": has_default_settings,
        });
        Report::accepted(text, json)
    }
}
