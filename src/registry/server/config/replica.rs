//! `replica.toml`: one replica's addresses and data directory.
//!
//! File names are relative to this file. Each listen setting takes one address or a list. `[::]` accepts IPv4 too,
//! unless the same list has an IPv4 address with that port.
//!
//! ```toml
//! id = 0
//! data = "data"
//! log = "info"           # error, warn, info, debug or trace; TORRENS_LOG overrides it
//! user = "torrens"       # or user:group; a replica started as root switches to it after binding its ports. This user
//!                        # must own the files, and `listen.peers` must use ports above 1023
//!
//! [listen]
//! dns = ["192.0.2.1:53", "[2001:db8::1]:53"]
//! http = "[::]:5304"
//! peers = "[::]:5305"
//!
//! [peers]                # the other replicas, by ID
//! 1 = "one.example:5305"
//!
//! [dns]                  # optional
//! workers = 1            # UDP threads per listen address, and threads shared by all other transports
//! rate_limit = 200       # UDP responses per second for each client prefix and question; 0 disables the limit
//! exempt = ["198.51.100.0/24"]    # prefixes without that limit
//! cookie_secrets = "cookies.key"  # cookie secrets shared by servers behind one address; reloaded on change
//! transfers = ["192.0.2.9", { network = "198.51.100.0/24", key = "transfer.example." }]
//!                        # clients that may transfer zones, optionally only with a TSIG key
//! notify = ["192.0.2.9:53", { address = "198.51.100.7:53", key = "transfer.example." }]
//!                        # secondaries that get a NOTIFY for each new serial
//! tsig_keys = "tsig.keys"
//! catalog = "catalog.example."  # catalog zone (RFC 9432)
//! tls = "[::]:853"       # enables DNS over TLS
//! https = "[::]:443"     # enables DNS over HTTPS
//! quic = "[::]:853"      # enables DNS over QUIC
//! tls_names = ["dns0.ca.names.example", "ca.names.example"]  # names to get certificates for from the cluster's CA;
//!                        # default: the replica's host name in cluster.toml
//! certificate = "chain.pem"  # used instead of those; leaf certificate first; reloaded on change
//! key = "tls.key"
//!
//! [http]                 # optional
//! metrics = ["127.0.0.0/8", "192.0.2.0/24"]  # clients that may read /metrics; default: all
//! status = ["127.0.0.0/8"]  # the same for /v1/status and /v1/evidence, used by `torrens status` and `check`
//! operator = "University of Example"  # shown on the web pages of all replicas
//! page = "https://torrens.example/"   # public URL of the web page, if it differs from `listen.http`
//! submission_rate = 10   # operations per second for each client prefix (IPv4 /24, IPv6 /56); 0 disables the limit
//! exempt = ["127.0.0.0/8", "::1"]  # prefixes without HTTP rate limits
//! proxies = ["192.0.2.80"]  # reverse proxies trusted to append the client to `X-Forwarded-For`
//!
//! [[primary]]            # hidden primary of a zone whose policy has `source = "primary"`
//! zone = "names.example."
//! address = "192.0.2.5:53"
//! key = "replica0.names.example."  # a key from tsig_keys that no other replica has
//! check = ["/usr/bin/named-checkzone", "names.example."]  # optional; gets each version's zone file as its last argument
//! check_timeout = 60     # seconds
//! ```

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use toml::Spanned;

use super::ConfigError;
use super::dns::{Dns, DnsToWrite};
use super::http::Http;
use super::listen::{Addresses, EncryptedListen, ListenTable, check_overlaps};
use super::parents::{self, Parent, WrittenParent};
use super::primaries::{self, CheckCommand, Primary, WrittenPrimary};
use super::secondaries::{Secondaries, WrittenAccess, WrittenNotified};
use crate::limits::{MAX_DNS_WORKERS, MAX_REPLICAS};
use torrens_client::files::file;
use torrens_client::files::file::Fault;
use torrens_core::committee::ReplicaId;
use torrens_zone::access::Subnet;
use torrens_zone::name::Name;

// Deprecated paths from release e43a5b6.
#[doc(hidden)]
pub use super::dns::EncryptedDns;

/// A replica's configuration. Where a listen setting is a list, this type holds only its first address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaConfig {
    pub id: ReplicaId,
    /// Resolved against the file's own directory.
    pub data: PathBuf,
    pub log: LogLevel,
    /// `user` or `user:group`.
    pub user: Option<String>,
    pub listen: Listen,
    /// `host:port` of every other replica.
    pub peers: BTreeMap<ReplicaId, String>,
    pub dns_workers: usize,
    /// Responses a second over UDP to one network of clients and question.
    pub dns_rate_limit: Option<NonZeroU32>,
    /// Networks without that limit.
    pub dns_exempt: Vec<Subnet>,
    /// Resolved against the file's own directory.
    pub dns_cookie_secrets: Option<PathBuf>,
    pub dns_secondaries: Secondaries,
    pub dns_encrypted: Option<EncryptedDns>,
    pub http: Http,
    /// Where zones come from that registries keep.
    pub primaries: Vec<Primary>,
}

/// All of `replica.toml`: a [`ReplicaConfig`], the complete address lists of its listen settings, and later additions.
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub struct ReplicaFile {
    pub config: ReplicaConfig,
    pub listen: ListenTable,
    pub encrypted: EncryptedListen,
    /// The names to order certificates for. `None` means the replica's host name in `cluster.toml`.
    pub tls_names: Option<Vec<Name>>,
    pub parents: Vec<Parent>,
    /// The check commands of the `[[primary]]` tables.
    pub checks: Vec<CheckCommand>,
}

/// The first address of each setting in `[listen]`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Listen {
    /// UDP and TCP.
    pub dns: SocketAddr,
    /// API and metrics.
    pub http: SocketAddr,
    pub peers: SocketAddr,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    Error,
    Warn,
    #[default]
    Info,
    Debug,
    Trace,
}

impl LogLevel {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        }
    }
}

/// The file as it is read.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    id: Spanned<u8>,
    data: PathBuf,
    #[serde(default)]
    log: LogLevel,
    user: Option<Spanned<String>>,
    listen: ListenTable<Spanned<Addresses>>,
    peers: BTreeMap<String, Spanned<String>>,
    #[serde(default)]
    dns: Dns,
    #[serde(default)]
    http: Http,
    #[serde(default)]
    parent: Vec<Spanned<WrittenParent>>,
    #[serde(default)]
    primary: Vec<Spanned<WrittenPrimary>>,
}

/// The file as it is written.
#[derive(Serialize)]
struct ToWrite<'a> {
    id: u8,
    data: &'a Path,
    log: LogLevel,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    listen: &'a ListenTable,
    peers: BTreeMap<String, &'a str>,
    dns: DnsToWrite<'a>,
    http: &'a Http,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parent: Vec<WrittenParent>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    primary: Vec<WrittenPrimary>,
}

impl ReplicaConfig {
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        ReplicaFile::read(path).map(|file| file.config)
    }

    /// Writes a new file. Paths are written as they are.
    pub fn write(&self, path: &Path) -> Result<(), ConfigError> {
        ReplicaFile::from(self.clone()).write(path)
    }
}

impl From<&ListenTable> for Listen {
    fn from(table: &ListenTable) -> Self {
        Self { dns: table.dns.first(), http: table.http.first(), peers: table.peers.first() }
    }
}

impl From<ReplicaConfig> for ReplicaFile {
    fn from(config: ReplicaConfig) -> Self {
        let Listen { dns, http, peers } = config.listen;
        let listen = ListenTable { dns: dns.into(), http: http.into(), peers: peers.into() };
        let encrypted = config.dns_encrypted.as_ref().map_or([None; 3], |dns| [dns.tls, dns.https, dns.quic]);
        let [tls, https, quic] = encrypted.map(|address| address.map(Addresses::from));
        let encrypted = EncryptedListen { tls, https, quic };
        Self { config, listen, encrypted, tls_names: None, parents: Vec::new(), checks: Vec::new() }
    }
}

impl ReplicaFile {
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let (written, text): (Written, _) = file::read_toml(path).map_err(|mut error| {
            // Commands default to the package's directory.
            if path.starts_with("/var/lib/torrens") && !path.exists() {
                error.what += ". If the replica is in another directory, pass it with --dir";
            }
            error
        })?;
        written.meant(path).map_err(|(span, what)| ConfigError::new(path, file::line_of(&text, &span), what))
    }

    /// Writes a new file. Paths are written as they are.
    pub fn write(&self, path: &Path) -> Result<(), ConfigError> {
        file::write_new(path, self.to_toml().as_bytes(), 0o644)
    }

    pub(crate) fn to_toml(&self) -> String {
        let config = &self.config;
        let (encrypted, secondaries) = (config.dns_encrypted.as_ref(), &config.dns_secondaries);
        let written = ToWrite {
            id: config.id.0,
            data: &config.data,
            log: config.log,
            user: config.user.as_deref(),
            listen: &self.listen,
            peers: config.peers.iter().map(|(id, address)| (id.0.to_string(), address.as_str())).collect(),
            dns: DnsToWrite {
                workers: config.dns_workers,
                rate_limit: config.dns_rate_limit.map_or(0, NonZeroU32::get),
                exempt: &config.dns_exempt,
                cookie_secrets: config.dns_cookie_secrets.as_deref(),
                transfers: secondaries.transfers.iter().map(WrittenAccess::from).collect(),
                notify: secondaries.notify.iter().map(WrittenNotified::from).collect(),
                tsig_keys: secondaries.tsig_keys.as_deref(),
                catalog: secondaries.catalog.as_ref().map(ToString::to_string),
                tls: self.encrypted.tls.as_ref(),
                https: self.encrypted.https.as_ref(),
                quic: self.encrypted.quic.as_ref(),
                certificate: encrypted.map(|encrypted| &*encrypted.certificate),
                key: encrypted.map(|encrypted| &*encrypted.key),
                tls_names: self.tls_names.as_ref().map(|names| names.iter().map(Name::to_host).collect()),
            },
            http: &config.http,
            parent: self.parents.iter().map(WrittenParent::from).collect(),
            primary: config.primaries.iter().map(|primary| WrittenPrimary::new(primary, &self.checks)).collect(),
        };
        toml::to_string_pretty(&written).expect("strings, numbers and tables are TOML")
    }
}

impl Written {
    fn check_listen(&self) -> Result<(), Fault> {
        let (listen, dns) = (&self.listen, &self.dns);
        check_overlaps(&[
            ("listen.dns", Some(&listen.dns)),
            ("listen.http", Some(&listen.http)),
            ("listen.peers", Some(&listen.peers)),
            ("dns.tls", dns.tls.as_ref()),
            ("dns.https", dns.https.as_ref()),
        ])?;
        check_overlaps(&[("listen.dns", Some(&listen.dns)), ("dns.quic", dns.quic.as_ref())])
    }

    fn meant(self, path: &Path) -> Result<ReplicaFile, Fault> {
        let id = ReplicaId(*self.id.get_ref());
        if id.index() >= MAX_REPLICAS {
            return Err((self.id.span(), format!("id is {}, but must be 0 to {}", id.0, MAX_REPLICAS - 1)));
        }
        let workers = *self.dns.workers.get_ref();
        if !(1..=MAX_DNS_WORKERS).contains(&workers) {
            return Err((self.dns.workers.span(), format!("workers is {workers}, but must be 1 to {MAX_DNS_WORKERS}")));
        }
        let dns_rate_limit = NonZeroU32::new(self.dns.rate_limit);
        if let Some(user) = &self.user {
            check_user(user.get_ref()).map_err(|what| (user.span(), what))?;
        }
        self.check_listen()?;
        let ListenTable { dns, http, peers } = self.listen;
        let listen = ListenTable { dns: dns.into_inner(), http: http.into_inner(), peers: peers.into_inner() };
        let mut peers = BTreeMap::new();
        for (key, address) in self.peers {
            let peer = parse_peer(&key).ok_or_else(|| (address.span(), format!("invalid replica ID `{key}`")))?;
            if peer == id {
                return Err((address.span(), format!("{peer} is this replica and cannot be its own peer")));
            }
            check_address(address.get_ref()).map_err(|what| (address.span(), what))?;
            peers.insert(peer, address.into_inner());
        }
        let folder = path.parent().unwrap_or(Path::new(""));
        let data = folder.join(self.data);
        let dns_exempt = self.dns.exempt.clone();
        let dns_cookie_secrets = self.dns.cookie_secrets.as_ref().map(|file| folder.join(file));
        let dns_encrypted = self.dns.encrypted(folder)?;
        let dns_secondaries = self.dns.secondaries().meant(folder)?;
        let (primaries, checks) = primaries::meant(self.primary, dns_secondaries.tsig_keys.is_some())?;
        let config = ReplicaConfig {
            id,
            data,
            log: self.log,
            user: self.user.map(Spanned::into_inner),
            listen: Listen::from(&listen),
            peers,
            dns_workers: workers,
            dns_rate_limit,
            dns_exempt,
            dns_cookie_secrets,
            dns_secondaries,
            dns_encrypted,
            http: self.http,
            primaries,
        };
        Ok(ReplicaFile {
            config,
            listen,
            encrypted: self.dns.encrypted_listen(),
            tls_names: self.dns.tls_names()?,
            parents: parents::validate(self.parent)?,
            checks,
        })
    }
}

/// Decimal without leading zeros, so that no replica can be listed twice.
fn parse_peer(text: &str) -> Option<ReplicaId> {
    let number: u8 = text.parse().ok()?;
    (usize::from(number) < MAX_REPLICAS && number.to_string() == text).then_some(ReplicaId(number))
}

/// `user` or `user:group`, as passwd(5) and group(5) can have them.
fn check_user(text: &str) -> Result<(), String> {
    let is_name = |name: &str| !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || c == ':' || c == '/');
    let (user, group) = text.split_once(':').map_or((text, None), |(user, group)| (user, Some(group)));
    if is_name(user) && group.is_none_or(is_name) {
        return Ok(());
    }
    Err(format!("invalid user `{text}`: expected USER or USER:GROUP"))
}

/// `host:port`, where the host may be a name.
pub(super) fn check_address(text: &str) -> Result<(), String> {
    let wrong =
        || format!("invalid address `{text}`: expected HOST:PORT, such as 192.0.2.7:5305 or [2001:db8::7]:5305");
    if let Ok(address) = text.parse::<SocketAddr>() {
        return if address.port() == 0 { Err(wrong()) } else { Ok(()) };
    }
    let (host, port) = text.rsplit_once(':').ok_or_else(wrong)?;
    let is_host = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    let port_is_usable = port.parse::<u16>().is_ok_and(|port| port != 0);
    if host.is_empty() || !host.bytes().all(is_host) || !port_is_usable {
        return Err(wrong());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const SOUND: &str = r#"id = 0
data = "data"
log = "debug"
user = "torrens:dns"
[listen]
dns = "127.0.0.1:5300"
http = "127.0.0.1:5304"
peers = "127.0.0.1:5305"

[peers]
1 = "127.0.0.1:5325"
2 = "two.example:5345"
3 = "[::1]:5365"

[dns]
workers = 2
tls = "127.0.0.1:853"
https = "127.0.0.1:443"
quic = "127.0.0.1:853"
certificate = "chain.pem"
key = "/etc/torrens/tls.key"
transfers = ["192.0.2.9", { network = "2001:db8::/32", key = "k.example" }]
notify = ["[::1]:53", { address = "192.0.2.9:53", key = "k.example." }]
tsig_keys = "tsig.keys"
catalog = "catalog.example."
exempt = ["198.51.100.0/24", "2001:db8::7"]
cookie_secrets = "cookies.key"

[http]
metrics = ["127.0.0.0/8"]
status = []
submission_rate = 0
exempt = ["192.0.2.0/24"]
operator = "University"
page = "https://university.example/"

[[primary]]
zone = "names.example"
address = "192.0.2.5:53"
key = "replica0.example."
"#;

    fn read(text: &str) -> Result<ReplicaConfig, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("replica.toml");
        fs::write(&path, text).unwrap();
        let prefix = directory.path().display().to_string() + "/";
        ReplicaConfig::read(&path).map_err(|error| error.to_string().replace(&prefix, ""))
    }

    #[test]
    fn a_valid_file_is_read_and_written_back() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("replica.toml");
        fs::write(&path, SOUND).unwrap();
        let config = ReplicaConfig::read(&path).unwrap();
        assert_eq!(config.data, directory.path().join("data"));
        assert_eq!((config.id, config.dns_workers, config.log), (ReplicaId(0), 2, LogLevel::Debug));
        assert_eq!(config.peers[&ReplicaId(2)], "two.example:5345");

        assert_eq!(config.dns_exempt.len(), 2);
        assert_eq!(config.dns_cookie_secrets, Some(directory.path().join("cookies.key")));
        assert_eq!((config.http.metrics.as_ref().map(Vec::len), &config.http.status), (Some(1), &Some(Vec::new())));
        assert_eq!(config.user.as_deref(), Some("torrens:dns"));

        let encrypted = config.dns_encrypted.clone().unwrap();
        assert_eq!(encrypted.certificate, directory.path().join("chain.pem"));
        assert_eq!(encrypted.key, PathBuf::from("/etc/torrens/tls.key"));

        assert_eq!((config.http.submission_rate(), config.http.exempt.len()), (None, 1));

        let [primary] = &config.primaries[..] else { panic!("one") };
        assert_eq!(
            (primary.zone.to_string(), primary.key.to_string()),
            ("names.example.".into(), "replica0.example.".into())
        );

        let copy = directory.path().join("copy.toml");
        ReplicaConfig { data: "data".into(), ..config.clone() }.write(&copy).unwrap();
        assert_eq!(ReplicaConfig::read(&copy).unwrap(), config);
        assert!(fs::read_to_string(&copy).unwrap().contains("\ndns = \"127.0.0.1:5300\"\n"));
        assert!(config.write(&copy).unwrap_err().to_string().contains("will not be overwritten"));
    }

    #[test]
    fn every_listen_setting_takes_a_list_that_is_written_back() {
        let directory = tempfile::tempdir().unwrap();
        let (path, copy) = (directory.path().join("replica.toml"), directory.path().join("copy.toml"));
        let text = [5300, 5304, 5305, 853, 443].iter().fold(SOUND.to_owned(), |text, port| {
            text.replace(&format!("\"127.0.0.1:{port}\""), &format!("[\"0.0.0.0:{port}\", \"[::]:{port}\"]"))
        });
        fs::write(&path, text).unwrap();
        let file = ReplicaFile::read(&path).unwrap();
        let (ListenTable { dns, http, peers }, EncryptedListen { tls, https, quic }) =
            (file.listen.clone(), file.encrypted.clone());
        let lists = [dns, http, peers, tls.unwrap(), https.unwrap(), quic.unwrap()].map(|list| list.to_string());
        assert_eq!(lists, [5300, 5304, 5305, 853, 443, 853].map(|port| format!("0.0.0.0:{port},[::]:{port}")));
        assert_eq!(ReplicaConfig::read(&path).unwrap().listen.dns.to_string(), "0.0.0.0:5300");
        file.write(&copy).unwrap();
        assert_eq!(ReplicaFile::read(&copy).unwrap(), file);
    }

    #[test]
    fn the_example_for_operators_is_valid() {
        let config =
            ReplicaConfig::read(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../config/replica.toml")))
                .unwrap();
        assert_eq!((config.user.as_deref(), config.dns_exempt.len()), (Some("torrens"), 2));
    }

    #[test]
    fn workers_and_log_level_may_be_left_out() {
        let config = read(&SOUND[..SOUND.find("[dns]").unwrap()].replace("log = \"debug\"\n", "")).unwrap();
        assert_eq!((config.dns_workers, config.log, config.dns_encrypted), (1, LogLevel::Info, None));
        assert_eq!((config.http.submission_rate(), config.http.exempt.len()), (NonZeroU32::new(10), 2));
    }

    #[test]
    fn a_certificate_without_encrypted_dns_is_for_the_api() {
        let listeners = &SOUND[SOUND.find("tls =").unwrap()..SOUND.find("certificate").unwrap()];
        let encrypted = read(&SOUND.replace(listeners, "")).unwrap().dns_encrypted.unwrap();
        assert_eq!((encrypted.tls, encrypted.https, encrypted.quic), (None, None, None));
        assert!(encrypted.certificate.ends_with("chain.pem"));
    }

    #[test]
    fn encrypted_listeners_need_no_certificate_files() {
        let directory = tempfile::tempdir().unwrap();
        let (path, copy) = (directory.path().join("replica.toml"), directory.path().join("copy.toml"));
        let files = &SOUND[SOUND.find("certificate").unwrap()..SOUND.find("transfers").unwrap()];
        fs::write(&path, SOUND.replace(files, "tls_names = [\"a.names.example\"]\n")).unwrap();
        let file = ReplicaFile::read(&path).unwrap();
        assert!(file.config.dns_encrypted.is_none() && file.encrypted.quic.is_some());
        assert_eq!(file.tls_names, Some(vec![Name::parse("a.names.example.", None).unwrap()]));
        file.write(&copy).unwrap();
        assert_eq!(ReplicaFile::read(&copy).unwrap(), file);
    }

    #[test]
    fn errors_name_the_file_and_the_line() {
        for (from, to, expected) in [
            ("id = 0", "id = ", "replica.toml:1: "),
            ("id = 0", "id = 64", "replica.toml:1: id is 64, but must be 0 to 63"),
            ("id = 0", "id = -1", "replica.toml:1: "),
            ("id = 0", "", "replica.toml:1: missing field `id`"),
            ("log = \"debug\"", "log = \"loud\"", "replica.toml:3: unknown variant `loud`"),
            ("log = \"debug\"", "lag = \"debug\"", "replica.toml:3: unknown field `lag`"),
            ("127.0.0.1:5304", "127.0.0.1", "replica.toml:7: invalid socket address syntax in `127.0.0.1`"),
            (
                "127.0.0.1:5304",
                "127.0.0.1:5305",
                "replica.toml:8: 127.0.0.1:5305 in `listen.peers` overlaps 127.0.0.1:5305 in `listen.http`",
            ),
            ("127.0.0.1:5304", "[::]:5300", "replica.toml:7: [::]:5300 in `listen.http` overlaps 127.0.0.1:5300"),
            ("\"127.0.0.1:5300\"", "[]", "replica.toml:6: the list must have at least one address"),
            ("\"127.0.0.1:5300\"", "53", "replica.toml:6: invalid type: integer"),
            (
                "\"127.0.0.1:5300\"",
                "[\n\"[::1]:53\",\n\"::1\"]",
                "replica.toml:8: invalid socket address syntax in `::1`: expected IP:PORT",
            ),
            ("\"127.0.0.1:5300\"", "[\"[::1]:53\", \"[::1]:53\"]", "replica.toml:6: [::1]:53 in `listen.dns` overlaps"),
            ("1 = ", "0 = ", "replica.toml:11: replica-0 is this replica and cannot"),
            ("1 = ", "01 = ", "replica.toml:11: invalid replica ID `01`"),
            ("1 = ", "one = ", "replica.toml:11: invalid replica ID `one`"),
            ("1 = ", "2 = ", "replica.toml:12: duplicate key"),
            ("two.example:5345", "two.example", "replica.toml:12: invalid address `two.example`"),
            ("two.example:5345", "two example:5345", "replica.toml:12: invalid address `two example:5345`"),
            ("two.example:5345", ":5345", "replica.toml:12: invalid address `:5345`"),
            ("two.example:5345", "two.example:0", "replica.toml:12: invalid address `two.example:0`"),
            ("workers = 2", "workers = 0", "replica.toml:16: workers is 0, but must be 1 to "),
            ("workers = 2", "workers = 2\nthreads = 2", "replica.toml:17: unknown field `threads`"),
            (
                "127.0.0.1:853",
                "127.0.0.1:5300",
                "replica.toml:17: 127.0.0.1:5300 in `dns.tls` overlaps 127.0.0.1:5300 in `listen.dns`",
            ),
            (
                "127.0.0.1:443",
                "127.0.0.1:853",
                "replica.toml:18: 127.0.0.1:853 in `dns.https` overlaps 127.0.0.1:853 in `dns.tls`",
            ),
            ("certificate = \"chain.pem\"", "", "replica.toml:17: TLS requires both `certificate` and `key`"),
            (
                "quic = \"127.0.0.1:853\"",
                "quic = \"127.0.0.1:5300\"",
                "replica.toml:19: 127.0.0.1:5300 in `dns.quic` overlaps",
            ),
            (
                &SOUND[SOUND.find("tls =").unwrap()..SOUND.find("key = \"/etc").unwrap()],
                "",
                "replica.toml:17: TLS requires both `certificate` and `key`",
            ),
            ("192.0.2.9\"", "192.0.2\"", "replica.toml:22: expected an IP address, a CIDR prefix or {"),
            ("\"[::1]:53", "\"[::1]", "replica.toml:23: expected IP:PORT or {"),
            ("tsig_keys = \"tsig.keys\"", "", "replica.toml:22: key `k.example` requires a key file: set `tsig_keys`"),
            (
                "workers = 2",
                "tls_names = [\"*.a.example\"]",
                "replica.toml:16: `tls_names`: *.a.example is not a valid",
            ),
            ("workers = 2", "tls_names = [\"a.b\", \"A.b.\"]", "replica.toml:16: `tls_names`: a.b is listed twice"),
            ("catalog.example.", "catalog..", "replica.toml:25: invalid domain name `catalog..`"),
            ("198.51.100.0/24", "198.51.100.0/33", "replica.toml:26: \"198.51.100.0/33\" has a prefix length over 32"),
            ("127.0.0.0/8", "localhost", "replica.toml:30: \"localhost\" is not an IP address or prefix"),
            ("torrens:dns", "torrens:", "replica.toml:4: invalid user `torrens:`"),
            ("operator = \"U", "operator = \"\\n", "replica.toml:34: `operator` must be one line of 1 to 64 bytes"),
            ("https://u", "javascript://u", "replica.toml:35: `page` must be a URL that starts with https://"),
            ("192.0.2.0/24", "192.0.2.1/24", "replica.toml:33: \"192.0.2.1/24\" has host bits set"),
        ] {
            let error = read(&SOUND.replace(from, to)).unwrap_err();
            assert!(error.starts_with(expected), "{to}: {error}");
        }
    }

    #[test]
    fn a_missing_file_is_named() {
        let error = ReplicaConfig::read(Path::new("nowhere/replica.toml")).unwrap_err();
        assert!(error.to_string().starts_with("nowhere/replica.toml: cannot be read"), "{error}");
    }
}
