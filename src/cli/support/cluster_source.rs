//! Obtains a cluster file from an untrusted source, and authenticates it by its fingerprint.

use std::path::Path;

use crate::cli::support::output::Failure;
use torrens_client::fetch::fetch;
use torrens_client::internal::post_quantum;
use torrens_client::{Client, Cluster, input};
use torrens_core::internal::Fingerprint;
use torrens_registry::governance::member::check_address;

pub enum Source {
    Url(String),
    File(String),
}

impl Source {
    /// `HOST:PORT` stands for an HTTP URL, unless a file has that name.
    pub fn new(text: &str) -> Self {
        if text.contains("://") {
            Self::Url(text.into())
        } else if check_address(text).is_ok() && !Path::new(text).exists() {
            Self::Url(format!("http://{text}"))
        } else {
            Self::File(text.into())
        }
    }

    /// Returns the cluster and the text of its file.
    pub async fn read(&self, fingerprint: Option<&str>) -> Result<(Cluster, String), Failure> {
        let (source, text) = match self {
            Self::File(path) => (path, input::read_text(Path::new(path))?),
            Self::Url(url) => (url, download(url, fingerprint).await?.into()),
        };
        let (cluster, text) = Cluster::restore(&text, Path::new(source))?;
        if cluster.signers != cluster.committee.everybody() && !cluster.is_post_quantum() {
            return Err(Failure::Usage(format!("{source}: not signed by all operators of the cluster")));
        }
        let found = cluster.full_fingerprint().marked();
        let is_equal = |text| {
            cluster.has_fingerprint(text).map_err(|error| Failure::Usage(format!("{error}. Nothing was changed")))
        };
        match fingerprint {
            Some(expected) if is_equal(expected)? => Ok((cluster, text)),
            Some(expected) => Err(Failure::Usage(format!(
                "{source}: the cluster's fingerprint is {found}, not {expected}. Nothing was changed"
            ))),
            None => Err(Failure::Usage(format!(
                "the cluster's fingerprint is {found}. Compare it with the one that the operators publish, then add \
                 --fingerprint \"{found}\""
            ))),
        }
    }

    /// Whether the server says that its cluster is post-quantum. Nothing authenticates that.
    #[cfg(feature = "server")]
    pub async fn offers_post_quantum_file(&self) -> bool {
        let Self::Url(url) = self else { return false };
        // The URL may name `cluster.toml` itself.
        let text = fetch(&format!("http://{}", api_address(url)), &format!("/{}", post_quantum::FILE)).await;
        text.is_ok_and(|text| Cluster::read(&text, Path::new(url)).is_ok_and(|it| it.is_post_quantum()))
    }

    /// Asks the server for the current configuration, because the founding addresses in the file may all be gone.
    pub async fn update(&self, client: &Client) {
        if let Self::Url(url) = self
            && let Err(error) = client.refresh_from(&api_address(url)).await
        {
            tracing::debug!(%error, "no configuration from {url}");
        }
    }
}

/// The server's `cluster.toml` if it has this fingerprint or only it can have one so short, and otherwise its post-quantum cluster file, if it has one.
async fn download(url: &str, fingerprint: Option<&str>) -> Result<String, Failure> {
    let original = fetch(url, "/cluster.toml").await.map_err(Failure::Usage)?;
    let cluster = Cluster::read(&original, Path::new(url)).ok();
    let is_short = |text| input::fingerprint::read(text, Fingerprint::SHORT).is_ok();
    if cluster
        .zip(fingerprint)
        .is_some_and(|(cluster, text)| cluster.has_fingerprint(text) == Ok(true) || is_short(text))
    {
        return Ok(original);
    }
    Ok(fetch(url, &format!("/{}", post_quantum::FILE)).await.unwrap_or(original))
}

/// Turns a URL into `host:port`, and leaves other text as it is. A replica serves HTTP and HTTPS on the same port.
pub fn api_address(source: &str) -> String {
    let (rest, port) = match source.split_once("://") {
        Some(("http", rest)) => (rest, 80),
        Some(("https", rest)) => (rest, 443),
        _ => return source.to_owned(),
    };
    let authority = rest.split('/').next().unwrap_or(rest);
    if authority.contains(':') && !authority.ends_with(']') {
        authority.to_owned()
    } else {
        format!("{authority}:{port}")
    }
}
