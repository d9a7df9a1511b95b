//! Arguments that say which cluster, and how long to wait for it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::output::Failure;
use super::packaged;
use torrens_client::cluster::Zone;
use torrens_client::configuration::ProvenConfiguration;
use torrens_client::internal::{post_quantum, public_key};
use torrens_client::seen::Seen;
use torrens_client::shell::shell_word;
use torrens_client::{Client, Cluster};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, parse_title};

/// The cluster file and the client state that `torrens trust install` shares among a machine's users.
pub const JOINED_CLUSTER: &str = "/var/lib/torrens-trust/cluster.toml";
pub const JOINED_STATE: &str = "/var/lib/torrens-trust/state";

/// The environment's word for `--cluster`.
pub const CLUSTER_FILE: &str = "TORRENS_CLUSTER";

#[derive(Clone, PartialEq, Debug, clap::Args)]
pub struct ClusterArgs {
    /// Cluster file with the replicas' addresses and public keys [default: the one saved by `torrens trust add`, the
    /// packaged replica's, or the one from `torrens trust install`]
    #[arg(long, value_name = "FILE", env = CLUSTER_FILE)]
    cluster: Option<PathBuf>,
    /// Timeout in seconds for each request to be confirmed by enough replicas
    #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = seconds)]
    pub timeout: Duration,
    /// Directory for client state, used to reject stale replies and to follow changes [default: $XDG_STATE_HOME/torrens or
    /// ~/.local/state/torrens]
    #[arg(long, value_name = "DIR")]
    pub state: Option<PathBuf>,
}

impl ClusterArgs {
    pub fn file(&self) -> Result<PathBuf, Failure> {
        file_or_default(self.cluster.as_deref())
    }

    /// Uses `file` unless --cluster or its environment variable names another.
    #[cfg(feature = "server")]
    pub fn default_to(&mut self, file: PathBuf) {
        self.cluster.get_or_insert(file);
    }

    /// The `--cluster` option of a suggested command, with a leading space. Empty if the environment supplies it.
    pub fn option(&self) -> String {
        match &self.cluster {
            Some(file) if super::environment::supplies(CLUSTER_FILE, file) => String::new(),
            _ => self.explicit_option(),
        }
    }

    /// Like [`Self::option`], for a command that runs in another environment, as under sudo.
    pub fn explicit_option(&self) -> String {
        self.cluster
            .as_ref()
            .map_or_else(String::new, |file| format!(" --cluster {}", shell_word(&file.to_string_lossy())))
    }

    pub fn client(&self) -> Result<Client, Failure> {
        super::shared_client::get_or_open(self, || self.new_client())
    }

    fn new_client(&self) -> Result<Client, Failure> {
        let cluster = load(&self.file()?)?;
        let seen = match &self.state {
            Some(folder) => Seen::in_folder(folder, &cluster),
            None => Seen::of_user(&cluster),
        };
        let client = checked(with_machine_configuration(Client::new(cluster, seen)))?.with_timeout(self.timeout);
        #[cfg(feature = "server")]
        if let Some(dir) = packaged::replica_of(client.anchor().network) {
            crate::cli::support::local_replica::route_locally(&client, &dir);
        }
        Ok(client)
    }

    /// These arguments, with the joined machine's state as the default if it belongs to the same cluster.
    pub fn or_machine_state(&self) -> Self {
        let network = |file: &Path| Cluster::load(file).ok().map(|cluster| cluster.network);
        let is_joined = || Some(network(Path::new(JOINED_CLUSTER))? == network(&self.file().ok()?)?);
        let state = self.state.clone().or_else(|| is_joined()?.then(|| JOINED_STATE.into()));
        Self { state, ..self.clone() }
    }
}

/// Reads a cluster file. If this machine has joined the cluster and seen its migration, that file takes its place.
pub fn load(file: &Path) -> Result<Cluster, Failure> {
    with_joined_file(Cluster::load(file)?)
}

/// Like [`load`], for a file that has been read.
pub fn with_joined_file(cluster: Cluster) -> Result<Cluster, Failure> {
    if cluster.is_post_quantum() {
        return Ok(cluster);
    }
    let saved = post_quantum::saved_file(Path::new(JOINED_STATE), cluster.network);
    let advice = "If it is unreadable, run `sudo torrens trust update`. If it is damaged, run `sudo torrens trust install URL \
                  --fingerprint …` with the post-quantum fingerprint";
    let saved = cluster.saved_replacement(&saved).map_err(|error| Failure::Usage(format!("{error}. {advice}")))?;
    Ok(saved.unwrap_or(cluster))
}

/// Fails if the client's saved post-quantum cluster file is damaged.
pub fn checked(client: Client) -> Result<Client, Failure> {
    let advice = "If it is damaged, run `torrens trust add URL --fingerprint …` with the post-quantum fingerprint";
    match client.state_error() {
        Some(error) => Err(Failure::Usage(format!("{error}. {advice}"))),
        None => Ok(client),
    }
}

/// Fails if writing `given` to `path` would undo a migration, or bring back former members. `client` was made from `given`.
pub fn refuse_earlier_file(given: &Cluster, client: &Client, path: &Path) -> Result<(), Failure> {
    let mut files = vec![path.to_owned()];
    let is_default = |path: &Path| is_installed(path) || own_file().is_some_and(|it| it == path);
    // A new file that is not the default replaces nothing, and an old receipt may need it.
    let replaces = Cluster::load(path).map_or_else(|_| is_default(path), |kept| kept != *given);
    if given.is_post_quantum() && replaces {
        files.extend(client.state_file(post_quantum::FILE));
        files.push(post_quantum::saved_file(Path::new(JOINED_STATE), given.network));
        files.extend(packaged::cluster_file());
        files.push(JOINED_CLUSTER.into());
    }
    let mut unordered = None;
    for file in files {
        let is_rival = |it: &Cluster| it.is_post_quantum() && it != given && it.differs_only_in_members(given);
        let Some(in_use) = Cluster::load(&file).ok().filter(is_rival) else { continue };
        let fingerprint = in_use.full_fingerprint();
        let proven =
            client.configuration().filter(|it| ProvenConfiguration::verify_for(it.as_bytes(), &in_use).is_ok());
        if !given.is_post_quantum() || proven.as_ref().is_some_and(|it| it.is_earlier(given, &in_use)) {
            return Err(Failure::Usage(format!(
                "{}: this post-quantum file, with the fingerprint {fingerprint}, supersedes the given one. Nothing was changed",
                file.display()
            )));
        }
        if proven.is_none() {
            unordered.get_or_insert(fingerprint);
        }
    }
    if let Some(fingerprint) = unordered {
        tracing::warn!(
            "the given file replaces the one with the fingerprint {fingerprint}, and no replica has shown that it is later. An \
             earlier file trusts former members, so check which fingerprint the operators publish now"
        );
    }
    Ok(())
}

/// On a joined machine, even a user without saved state starts from the current members.
pub fn with_machine_configuration(client: Client) -> Client {
    let file = Path::new(JOINED_STATE).join(format!("{}.configuration", client.anchor().network));
    if let Some(proven) = ProvenConfiguration::load_for(&file, client.anchor()) {
        client.follow(&proven);
    }
    client
}

/// Whether `torrens trust install` wrote this cluster file.
pub fn is_installed(cluster: &Path) -> bool {
    cluster == Path::new(JOINED_CLUSTER)
}

/// A client for a command without --state. It needs no saved state, so a missing home directory causes no warning.
pub fn client_with_default_state(cluster: Cluster) -> Result<Client, Failure> {
    let seen = post_quantum::state_of_user().map_or_else(Seen::in_memory, |folder| Seen::in_folder(&folder, &cluster));
    checked(with_machine_configuration(Client::new(cluster, seen)))
}

/// The file that was named, the one that `torrens trust add` saved, the packaged replica's, or the joined machine's.
pub fn file_or_default(named: Option<&Path>) -> Result<PathBuf, Failure> {
    let taken_up = || own_file().filter(|file| file.exists());
    let installed = || Some(PathBuf::from(JOINED_CLUSTER)).filter(|file| file.exists());
    named.map(Path::to_owned).or_else(taken_up).or_else(packaged::cluster_file).or_else(installed).ok_or_else(|| {
        Failure::Usage(format!(
            "no cluster is configured: run `torrens trust add URL --fingerprint …` or `torrens trust install`, or pass --cluster FILE{}",
            packaged::permission_hint()
        ))
    })
}

/// Which file says whom to trust: the one that was named, or the one in a folder such as `trust`, or beside it.
pub fn trust_file(named: Option<&Path>) -> Result<PathBuf, Failure> {
    let Some(folder) = named.filter(|path| path.is_dir()) else { return file_or_default(named) };
    let places = [post_quantum::FILE, "cluster.toml", "../cluster.toml"].map(|name| folder.join(name));
    places
        .into_iter()
        .find(|file| file.exists())
        .ok_or_else(|| Failure::Usage(format!("{}: no cluster.toml in this directory or its parent", folder.display())))
}

/// Where the certificate of a cluster's authority lies for other programs.
pub fn authority_file(cluster: &Path) -> PathBuf {
    match cluster.file_name() {
        _ if is_installed(cluster) => cluster.with_file_name("ca.pem"),
        Some(name) if name == "cluster.toml" || name == post_quantum::FILE => cluster.with_file_name("trust/ca.pem"),
        // Beside files of other networks.
        _ => cluster.with_extension("ca.pem"),
    }
}

/// Where the keys of a cluster's zones lie for `delv` and BIND.
pub fn anchors_file(cluster: &Path) -> PathBuf {
    match cluster.file_name() {
        _ if is_installed(cluster) => cluster.with_file_name("delv.conf"),
        Some(name) if name == "cluster.toml" || name == post_quantum::FILE => cluster.with_file_name("trust/delv.conf"),
        _ => cluster.with_extension("delv.conf"),
    }
}

/// Where `trust add --replace` keeps the cluster file that it replaces.
pub fn predecessor_file(cluster: &Path) -> PathBuf {
    cluster.with_file_name("predecessor.toml")
}

/// Where the network that this user took up is remembered.
pub fn own_file() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let folder = absolute("XDG_CONFIG_HOME").or_else(|| Some(absolute("HOME")?.join(".config")))?;
    Some(folder.join("torrens/cluster.toml"))
}

fn seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| "expected a number of seconds, such as 30 or 0.5".to_owned())?;
    if !(0.1..=3600.0).contains(&seconds) {
        return Err("must be from 0.1 to 3600 seconds".to_owned());
    }
    Ok(Duration::from_secs_f64(seconds))
}

/// A name as people write it: always absolute, with or without its last dot, in any script.
pub fn absolute_name(text: &str) -> Result<Name, String> {
    if let Some(warning) = torrens_zone::confusable::warning(text) {
        eprintln!("warning: {warning}");
    }
    Name::parse_international(text).map_err(|error| error.to_string())
}

/// Like [`absolute_name`], but an address or a prefix gives the name of its title.
pub fn title_name(text: &str) -> Result<Name, String> {
    if Prefix::is_meant_by(text) { parse_title(text) } else { absolute_name(text) }
}

/// A public key in any text form, or the path of a file that contains a key.
pub fn public_key(text: &str) -> Result<PublicKey, String> {
    // A file cannot shadow a literal key.
    if public_key::has_prefix(text) || public_key::is_mentioned(text) && !Path::new(text).exists() {
        public_key::parse(text)
    } else if Path::new(text).exists() {
        public_key::load(Path::new(text)).map_err(|error| error.to_string())
    } else {
        Err("no such file; expected ed25519:BASE64 or torrens-key:… from `torrens key show`, an SSH public key, or a key file".into())
    }
}

/// The zone of exactly this name.
pub fn zone_named<'a>(cluster: &'a Cluster, name: &Name) -> Result<&'a Zone, Failure> {
    let found = cluster.zones.iter().find(|zone| zone.name == *name);
    found.ok_or_else(|| unknown_zone(name, cluster.zones.iter().map(|zone| &zone.name)))
}

pub fn unknown_zone<'a>(name: &Name, zones: impl Iterator<Item = &'a Name>) -> Failure {
    let zones: Vec<String> = zones.map(Name::to_string).collect();
    Failure::Usage(format!("{name} is not a zone of this cluster: expected one of {}", zones.join(", ")))
}
