//! Serves and fetches what a replica without any state starts from: the genesis, and a successor's inherited state.
//!
//! ```text
//! GET /v1/genesis?offset=              a page of the genesis; a page shorter than ORIGIN_PAGE is the last
//! GET /v1/genesis/inherited?offset=    the same for the inherited state, which is empty unless this is a successor
//! ```
//!
//! The cluster's digest is the hash of the genesis, which names the inherited state's hash and size. So no server is trusted.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, anyhow, bail, ensure};
use axum::body::Bytes;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Extension, Query, State};
use axum::http::StatusCode;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::config::{file, inherited, row_file};
use crate::http::{Problem, Source, Unreadable};
use crate::limits::{JOIN_POLL, MAX_GENESIS, ORIGIN_PAGE, ORIGIN_PAGE_TIMEOUT};
use crate::node::api::Api;
use crate::node::founding::ceremony::GENESIS_FILE;
use torrens_client::Client;
use torrens_client::fetch::get_plain;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_machine::genesis::Genesis;
use torrens_machine::inheritance::{self, Inheritance};

#[derive(Deserialize)]
pub(crate) struct PageQuery {
    #[serde(default)]
    offset: u64,
}

type Page = Result<Query<PageQuery>, QueryRejection>;

pub(crate) async fn genesis(
    State(api): State<Arc<Api>>,
    Extension(Source(client)): Extension<Source>,
    query: Page,
) -> Result<Vec<u8>, Problem> {
    page(&api, client, GENESIS_FILE, query).await
}

pub(crate) async fn inherited(
    State(api): State<Arc<Api>>,
    Extension(Source(client)): Extension<Source>,
    query: Page,
) -> Result<Vec<u8>, Problem> {
    if !api.membership.is_successor() {
        return Ok(Vec::new());
    }
    page(&api, client, inheritance::FILE, query).await
}

/// Reads a page of the file `name` in the replica's directory.
async fn page(api: &Api, client: IpAddr, name: &str, query: Page) -> Result<Vec<u8>, Problem> {
    let Query(PageQuery { offset }) =
        query.map_err(|_| Problem::bad_request("bad-query", "offset must be a number of bytes"))?;
    let path = api.membership.home.join(name);
    let read = move || -> io::Result<Vec<u8>> {
        let (mut file, mut page) = (File::open(path)?, Vec::new());
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(offset.min(length)))?;
        file.take(ORIGIN_PAGE as u64).read_to_end(&mut page)?;
        Ok(page)
    };
    let permit = api.history_reads.take(client).await.ok_or(Unreadable::Busy)?;
    permit.work(read).await.ok_or(Unreadable::Damaged)?.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            Problem::new(StatusCode::NOT_FOUND, "no-such-endpoint", format!("this replica has no file `{name}`"))
        }
        _ => Unreadable::Damaged.into(),
    })
}

/// A cluster's verified initial state.
pub struct Origin {
    pub genesis: Genesis,
    pub inheritance: Option<Inheritance>,
}

impl Origin {
    /// Stores it in a replica's directory.
    pub fn write(&self, home: &Path) -> anyhow::Result<()> {
        if let Some(inheritance) = &self.inheritance {
            inherited::write(home, inheritance)?;
        }
        Ok(file::replace(&home.join(GENESIS_FILE), &self.genesis.to_bytes(), 0o644)?)
    }
}

/// Fetches the origin of the cluster `network` from the first of `apis` (`host:port`) that has it. `tell` gets progress.
pub async fn fetch(apis: &[String], network: Digest, tell: &(dyn Fn(&str) + Sync)) -> anyhow::Result<Origin> {
    let Download { genesis, inherited } = fetch_for(&std::env::temp_dir(), apis, network, tell).await?;
    let load = |mut file: File| {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Inheritance::from_bytes(&bytes).context("the inherited state is malformed")
    };
    Ok(Origin { genesis, inheritance: inherited.map(load).transpose()? })
}

/// An [`Origin`] whose inherited state is in a temporary file.
pub(crate) struct Download {
    pub genesis: Genesis,
    inherited: Option<File>,
}

impl Download {
    /// Stores it in a replica's directory.
    pub fn write(&self, home: &Path) -> anyhow::Result<()> {
        if let Some(mut file) = self.inherited.as_ref() {
            let path = home.join(inheritance::FILE);
            file.rewind()?;
            row_file::replace(&path, |out| io::copy(&mut file, out).map(drop))
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(file::replace(&home.join(GENESIS_FILE), &self.genesis.to_bytes(), 0o644)?)
    }
}

/// Like [`fetch`], but downloads to the disk of `home`, which need not exist yet.
pub(crate) async fn fetch_for(
    home: &Path,
    apis: &[String],
    network: Digest,
    tell: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<Download> {
    let servers = apis.iter().map(|api| Server { api, member: None }).collect();
    fetch_from_any(home, servers, network, tell).await
}

/// Like [`fetch_for`], but over the client's connections, which may go through a proxy.
pub(crate) async fn fetch_as_client(
    home: &Path,
    client: &Client,
    network: Digest,
    tell: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<Download> {
    let (replicas, mut servers) = (client.cluster().replicas.clone(), Vec::new());
    for replica in &replicas {
        servers
            .extend(client.peer_id(replica.id).map(|peer| Server { api: &replica.api, member: Some((client, peer)) }));
    }
    fetch_from_any(home, servers, network, tell).await
}

#[derive(Clone, Copy)]
struct Server<'a> {
    api: &'a str,
    /// A client, and the server's peer id. Without them, requests use plain HTTP and no proxy.
    member: Option<(&'a Client, ReplicaId)>,
}

impl Server<'_> {
    async fn get(self, path: &str) -> Result<(StatusCode, Bytes), String> {
        let Some((client, peer)) = self.member else {
            return get_plain(self.api, path, ORIGIN_PAGE, ORIGIN_PAGE_TIMEOUT).await;
        };
        let response = client.across_epochs(|transport| {
            let (seat, path) = (client.seat_of(peer), path.to_owned());
            async move { transport.get(seat?, &path, ORIGIN_PAGE, ORIGIN_PAGE_TIMEOUT).await }
        });
        response.await.ok_or_else(|| {
            client.seat_of(peer).and_then(|seat| client.connection_error(seat)).unwrap_or_else(|| "no response".into())
        })
    }
}

async fn fetch_from_any(
    home: &Path,
    servers: Vec<Server<'_>>,
    network: Digest,
    tell: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<Download> {
    let scratch = home.ancestors().find(|path| path.is_dir()).unwrap_or(Path::new("."));
    let mut last = anyhow!("no replica's address is known");
    for server in servers {
        match fetch_from(server, network, scratch, tell).await {
            Ok(origin) => return Ok(origin),
            Err(error) => last = error.context(server.api.to_owned()),
        }
        tell(&format!("{last:#}"));
    }
    Err(last.context("cannot fetch the genesis"))
}

async fn fetch_from(
    server: Server<'_>,
    network: Digest,
    scratch: &Path,
    tell: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<Download> {
    let mut bytes = Vec::new();
    download(server, "/v1/genesis", MAX_GENESIS as u64, &mut bytes, tell).await?;
    ensure!(Genesis::network_of(&bytes) == network, "its genesis belongs to another cluster");
    let genesis = Genesis::from_bytes(&bytes)?;
    let Some(predecessor) = genesis.predecessor() else { return Ok(Download { genesis, inherited: None }) };
    let mut file = tempfile::tempfile_in(scratch).with_context(|| format!("cannot write in {}", scratch.display()))?;
    download(server, "/v1/genesis/inherited", predecessor.bytes, &mut file, tell).await?;
    let digest = row_file::file_digest(Inheritance::DOMAIN, &file)?;
    ensure!(digest == predecessor.inheritance, "its inherited state does not match the genesis");
    Ok(Download { genesis, inherited: Some(file) })
}

async fn download(
    server: Server<'_>,
    route: &str,
    limit: u64,
    out: &mut (dyn Write + Send),
    tell: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<()> {
    let (mut offset, mut progressed) = (0, Instant::now());
    loop {
        let path = format!("{route}?offset={offset}");
        match server.get(&path).await.map_err(anyhow::Error::msg)? {
            (StatusCode::OK, page) => {
                offset += page.len() as u64;
                ensure!(offset <= limit, "{route} exceeds the limit of {limit} bytes");
                out.write_all(&page).context("cannot store the download")?;
                if page.len() < ORIGIN_PAGE {
                    return Ok(());
                }
                tell(&format!("fetched {} MiB of {route} from {}", offset >> 20, server.api));
                progressed = Instant::now();
            }
            (StatusCode::TOO_MANY_REQUESTS, _) if progressed.elapsed() < ORIGIN_PAGE_TIMEOUT => sleep(JOIN_POLL).await,
            (status, _) => bail!("{route}: {status}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::get;

    use super::*;
    use torrens_machine::fixture::fixture;
    use torrens_machine::inheritance::Predecessor;

    /// Fetches from a server that answers every request for the inherited state with `page`.
    async fn fetch_with(genesis: &Genesis, page: Vec<u8>) -> anyhow::Result<Origin> {
        let constant = |bytes: Vec<u8>| get(move || std::future::ready(bytes.clone()));
        let routes = Router::new().route("/v1/genesis", constant(genesis.to_bytes()));
        let routes = routes.route("/v1/genesis/inherited", constant(page));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let api = listener.local_addr().unwrap().to_string();
        tokio::spawn(axum::serve(listener, routes).into_future());
        fetch(&[api], genesis.network(), &|progress| assert!(!progress.starts_with("fetched"), "{progress}")).await
    }

    #[tokio::test]
    async fn a_genesis_is_authenticated_before_it_is_decoded() {
        let routes = Router::new().route("/v1/genesis", get(|| std::future::ready("not a genesis")));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let api = listener.local_addr().unwrap().to_string();
        tokio::spawn(axum::serve(listener, routes).into_future());
        let server = Server { api: &api, member: None };
        let error = fetch_from(server, Digest::ZERO, &std::env::temp_dir(), &|_| {}).await.err().unwrap();
        assert_eq!(error.to_string(), "its genesis belongs to another cluster");
    }

    #[tokio::test]
    async fn the_genesis_bounds_the_download_of_the_inherited_state() {
        let (mut genesis, inheritance) = (Genesis::clone(&fixture().genesis), Inheritance::select(7, []).unwrap());
        genesis.set_predecessor(&Predecessor::new(Digest::ZERO, None, &inheritance));
        let bytes = inheritance.to_bytes();
        assert_eq!(fetch_with(&genesis, bytes.clone()).await.unwrap().inheritance, Some(inheritance));
        let error = fetch_with(&genesis, vec![0; ORIGIN_PAGE]).await.err().unwrap().root_cause().to_string();
        assert!(error.ends_with(&format!("exceeds the limit of {} bytes", bytes.len())), "{error}");
    }
}
