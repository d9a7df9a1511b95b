//! `torrens trust`: selects the default cluster, shows or refreshes its configuration, and joins machines to it.

mod accept_recovery;
pub(crate) mod host;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;

use crate::cli::support::cluster::{
    ClusterArgs, anchors_file, authority_file, client_with_default_state, is_installed, own_file, predecessor_file,
    refuse_earlier_file,
};
use crate::cli::support::cluster_source::{Source, api_address};
use crate::cli::support::output::{Failure, Report, date, table};
use crate::cli::support::views::authorities;
use crate::cli::support::views::outage::explained;
use crate::cli::support::views::recoveries;
use crate::limits::REQUEST_TIMEOUT_MS;
use torrens_client::files::file;
use torrens_client::files::rollback::Rollback;
use torrens_client::internal::root_bundle;
use torrens_client::{Client, Cluster, input};
use torrens_registry::ca::certificate::to_pem;
use torrens_registry::signing::keyring::ZoneAnchor;
use torrens_registry::signing::rrsig::key_tag;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Download a cluster file, verify its fingerprint and save it as the default cluster
    Add(Add),
    /// Show the cluster's fingerprint and the configuration in use, without contacting it
    Show(Show),
    /// Fetch the cluster's current members, addresses, link keys, zones, DNSSEC keys and roots
    Refresh(Refresh),
    /// Verify and accept a forced recovery, so that key lookups work again
    AcceptRecovery(accept_recovery::AcceptRecovery),
    /// Make this machine trust the cluster's roots, and resolve and validate its zones
    Install(host::Install),
    /// Bring an installation up to date, as its timer does
    Update(host::Update),
    /// Undo `torrens trust install`
    Uninstall(host::Uninstall),
    /// Pass a local resolver's queries to the replicas
    #[command(hide = true)]
    Relay(host::Relay),
    /// Pass the private Unbound's queries for other domains to systemd-resolved
    #[command(hide = true)]
    Forward(host::Forward),
    /// Route the cluster's zones to the private Unbound, on a machine that has not migrated
    #[command(hide = true)]
    Route(host::Route),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each operator publishes the cluster's fingerprint independently; compare it across several of them.
The source of the file does not need to be trusted, because the fingerprint and the operators'
signatures authenticate its contents.

Example:
  torrens trust add http://torrens.example.org:5304 \\
    --fingerprint \"8c0d f0ac 2375 21c9 5ce3 / 77b1 09de 4a62 c813 5f2e\"
  torrens status")]
pub struct Add {
    /// HTTP or HTTPS URL or HOST:PORT of any replica, or path to a cluster.toml
    #[arg(value_name = "URL|FILE")]
    source: String,
    /// Expected cluster fingerprint, as published by the operators
    #[arg(long, value_name = "FINGERPRINT")]
    fingerprint: Option<String>,
    /// Write the cluster file here, with its roots and trust anchors beside it, and leave the default cluster unchanged
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Replace the default cluster with its successor, and keep the old file as predecessor.toml
    #[arg(long, conflicts_with = "out")]
    replace: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  torrens trust show\n  torrens trust show --cluster cluster.toml")]
pub struct Show {
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Other commands follow changes by themselves, as long as one replica is still at an address that they know. The
configuration comes with a proof that is verified against the cluster file, so --from needs no trusted address. After
a long absence, prefer the address of a current member that you trust: former members may still hold the keys that you know.

A file from --export describes one epoch and has another fingerprint. Keep the original for this release and for receipts.

If trust/ca.pem exists beside the cluster file, new roots are added to it and retired ones move to ca.retired.pem.
Run this command from a timer on machines that use that file.

Examples:
  torrens trust refresh
  torrens trust refresh --from torrens.example.org:5304
  torrens trust refresh --export current.toml")]
pub struct Refresh {
    /// API address of any current member, if none of the known addresses works
    #[arg(long, value_name = "HOST:PORT")]
    from: Option<String>,
    /// Write an unsigned cluster file with the current values, for releases that cannot follow changes
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Add(add) => add.run().await,
            Self::Show(show) => Ok(report(&show.cluster.client()?, &show.cluster.file()?, "found")),
            Self::Refresh(refresh) => refresh.run().await,
            Self::AcceptRecovery(accept) => accept.run().await,
            Self::Install(install) => install.run().await,
            Self::Update(update) => update.run().await,
            Self::Uninstall(uninstall) => uninstall.run(),
            Self::Relay(relay) => relay.run().await,
            Self::Forward(forward) => forward.run().await,
            Self::Route(route) => route.run(),
        }
    }
}

impl Refresh {
    async fn run(self) -> Result<Report, Failure> {
        let (client, path) = (self.cluster.client()?, self.cluster.file()?);
        let before = client.configuration_revision();
        if let Some(from) = &self.from {
            let fetched = client.refresh_from(&api_address(from)).await;
            fetched.map_err(|error| Failure::Usage(format!("--from {from}: {error}")))?;
        }
        explained(&client, client.refresh().await).await?;
        let set = explained(&client, client.authorities().await).await?.body;
        if let Some(recovery) = client.unaccepted_recoveries().await?.first() {
            return Ok(recoveries::refusal(recovery, Some(&self.cluster)));
        }
        // Only `trust update` changes an installation, because it observes the administrator's consent.
        let is_writable = !is_installed(&path);
        if !is_writable {
            eprintln!("torrens: this does not change the machine's roots or anchors: `sudo torrens trust update` does");
        }
        let roots_changed = is_writable
            && root_bundle::refresh(&authority_file(&path), &set).map_err(|error| Failure::Usage(error.to_string()))?;
        let anchors = anchors_file(&path);
        if is_writable && client.configuration().is_some() && anchors.exists() {
            let text = delv_conf(&client);
            if let Err(error) = file::replace(&anchors, text.as_bytes(), 0o644) {
                tracing::warn!("{error}; it keeps its old trust anchors");
            }
        }
        if let Some(export) = &self.export {
            let written = file::write_new(export, client.export().to_toml().as_bytes(), 0o644);
            written.map_err(|error| Failure::Usage(error.to_string()))?;
        }
        let is_updated = roots_changed || client.configuration_revision() > before;
        Ok(report(&client, &path, if is_updated { "updated" } else { "current" }))
    }
}

/// Trust anchors for `delv` and BIND: the current keys of the cluster file's zones and of the zones below them.
fn delv_conf(client: &Client) -> String {
    let Some(configuration) = client.configuration() else { return client.anchor().delv_conf() };
    let (anchors, outside) = configuration.anchors_within(client.anchor());
    if let Some(key) = outside.first() {
        tracing::warn!(
            "delv.conf omits zones outside those of the cluster file, such as {0}. To trust the cluster for it, use the \
             output of `torrens ds {0} --resolver bind`",
            key.zone
        );
    }
    ZoneAnchor::delv_conf(&anchors)
}

impl Add {
    async fn run(self) -> Result<Report, Failure> {
        let source = Source::new(&self.source);
        let (cluster, text) = source.read(self.fingerprint.as_deref()).await?;
        let file = self.file(&cluster)?;
        let client =
            client_with_default_state(cluster.clone())?.with_timeout(Duration::from_millis(REQUEST_TIMEOUT_MS));
        source.update(&client).await;
        // A cluster file can be added offline, and `trust refresh` fetches newer roots later.
        let authorities = match source {
            // A post-quantum file voids the saved list, if earlier members have signed that.
            Source::File(_) if !cluster.is_post_quantum() => client.known_authorities(),
            _ => client.best_authorities().await,
        };
        // These need a configuration, which a file source gets only from the request above.
        refuse_earlier_file(&cluster, &client, &file)?;
        client.save_anchor();
        let roots = authorities.map_or_else(|_| to_pem(&client.anchor().ca), |it| root_bundle::bundle(&it.body, ""));
        write(&file, &text, roots, &client).map_err(|error| Failure::Usage(format!("{}: {error}", file.display())))?;
        let mut report = report(&client, &file, "added");
        let [roots, anchors] = [authority_file(&file), anchors_file(&file)].map(|path| path.display().to_string());
        report.text += &format!(
            "\nSaved the root certificates in {roots}\nSaved the DNSSEC trust anchors in {anchors}\n\
             To make this machine's programs use the cluster, see `torrens trust install --help`.\n"
        );
        report.json["roots_file"] = roots.into();
        report.json["anchors_file"] = anchors.into();
        Ok(report)
    }

    /// Where it is to be kept: another network that was taken up stays.
    fn file(&self, cluster: &Cluster) -> Result<PathBuf, Failure> {
        if let Some(out) = &self.out {
            return Ok(out.clone());
        }
        let file =
            own_file().ok_or_else(|| Failure::Usage("neither HOME nor XDG_CONFIG_HOME is set: add --out".into()))?;
        let before = file.exists().then(|| Cluster::load(&file)).transpose();
        let before =
            before.map_err(|error| Failure::Usage(format!("{error}. If it is damaged, delete it and try again")))?;
        let is_update = |before: &Cluster| {
            (cluster.is_post_quantum() || before.is_post_quantum()) && before.differs_only_in_members(cluster)
        };
        if let Some(before) = before.filter(|it| it.full_fingerprint() != cluster.full_fingerprint() && !is_update(it))
        {
            if self.replace {
                let kept = file::replace(&predecessor_file(&file), input::read_text(&file)?.as_bytes(), 0o644);
                return kept.map(|()| file).map_err(|error| Failure::Usage(error.to_string()));
            }
            return Err(Failure::Usage(format!(
                "the default cluster is already {}. Save this one with --out FILE and select it with --cluster, or \
                 replace {} with --replace",
                before.full_fingerprint().marked(),
                file.display()
            )));
        }
        Ok(file)
    }
}

/// The file, and beside it for other programs the authority's certificate and the zones' keys.
fn write(path: &Path, text: &str, roots: String, client: &Client) -> anyhow::Result<()> {
    let anchors = delv_conf(client);
    let authority = authority_file(path);
    let mut rollback = Rollback::default();
    rollback.create_dir_all(authority.parent().unwrap_or(Path::new(".")))?;
    let files = [(authority, roots), (anchors_file(path), anchors), (path.into(), text.into())];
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

fn report(client: &Client, file: &Path, result: &str) -> Report {
    let (cluster, proven) = (client.cluster(), client.configuration());
    let name = |id| proven.as_ref()?.configuration().member(id)?.name.clone();
    let rows = cluster.replicas.iter().map(|it| {
        [it.id.0.to_string(), it.api.clone(), it.dns.to_string(), it.link.to_string(), name(it.id).unwrap_or_default()]
    });
    let zones: Vec<String> = cluster.zones.iter().map(|zone| zone.name.to_string()).collect();
    let tags = cluster.zones.iter().map(|zone| client.dnskeys(zone).iter().map(|rdata| key_tag(rdata)).collect());
    let tags: Vec<Vec<u16>> = tags.collect();
    let described = zones.iter().zip(&tags).map(|(zone, tags)| {
        format!("{zone} (DNSKEY {})", tags.iter().map(u16::to_string).collect::<Vec<_>>().join(" "))
    });
    let source = proven.as_ref().map_or_else(
        || "as in the cluster file".to_owned(),
        |proven| {
            let time = date(proven.head().agreed_time);
            format!("revision {}, epoch {}, proven as of {time}", proven.revision(), client.epoch())
        },
    );
    // The client may have replaced that file with the post-quantum one.
    let anchor = &Cluster::load(file).unwrap_or_else(|_| client.anchor().clone());
    let in_use = client.anchor().is_post_quantum().then(|| client.anchor().fingerprint());
    let replaced = in_use.as_ref().filter(|_| !anchor.is_post_quantum());
    let replaced = replaced.map(|it| format!("Commands use the post-quantum cluster file instead, which is {it}.\n"));
    let is_signed = anchor.signers == anchor.committee.everybody();
    let caveat = match is_signed || anchor.is_post_quantum() {
        true => "",
        false => {
            "Nothing vouches for this file: it lacks the operators' signatures, and the fingerprint does not cover its \
             addresses, zones or other keys.\n"
        }
    };
    let text = format!(
        "cluster {}, in {}\n{caveat}{}configuration: {source}\n\n{}\nzones: {}\nByzantine faults tolerated: {}\n",
        anchor.full_fingerprint().marked(),
        file.display(),
        replaced.unwrap_or_default(),
        table(["replica", "API", "DNS", "link key", "name"], rows),
        described.collect::<Vec<_>>().join(", "),
        cluster.committee,
    );
    let replicas = cluster.replicas.iter().map(
        |it| json!({ "id": it.id.0, "name": name(it.id), "api": it.api, "dns": it.dns, "link": it.link.to_string() }),
    );
    let known = client.known_authorities().ok().map(|agreed| agreed.body);
    let text = text + &known.as_ref().map(authorities::text).unwrap_or_default();
    let json = json!({
        "result": result,
        "authorities": known.as_ref().map(authorities::to_json),
        "fingerprint": anchor.fingerprint(),
        "full_fingerprint": anchor.full_fingerprint().marked(),
        "signed": is_signed,
        "post_quantum": in_use.is_some(),
        "post_quantum_fingerprint": in_use,
        "network": cluster.network,
        "file": file.display().to_string(),
        "epoch": client.epoch(),
        "revision": client.configuration_revision(),
        "replicas": replicas.collect::<Vec<_>>(),
        "key_tags": zones.iter().zip(&tags).collect::<BTreeMap<_, _>>(),
        "zones": zones,
    });
    Report::accepted(text, json)
}
