//! The recipient of a transfer: a public key, or a name that stands for its owner's key.

use std::path::Path;

use crate::cli::support::cluster::{self, title_name};
use crate::cli::support::output::Failure;
use torrens_client::Client;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

/// A mistyped file name must not be looked up, even if the cluster has a zone such as `pub`.
const KEY_FILE_SUFFIXES: [&str; 5] = [".key", ".pub", ".passkey", ".pem", ".private"];

#[derive(Clone, Debug)]
pub enum Recipient {
    Key(PublicKey),
    OwnerOf(Name),
    /// The key in a file whose name could also be a title.
    File(PublicKey, Name),
}

impl Recipient {
    /// Parses a key, the path of a key file, or a name. With a trailing dot it is always a name.
    pub fn from_argument(text: &str) -> Result<Self, String> {
        if !is_name(text) {
            return cluster::public_key(text).map(Self::Key);
        }
        if text.ends_with('.') || !Path::new(text).exists() {
            return title_name(text).map(Self::OwnerOf);
        }
        let key = cluster::public_key(text).map_err(|cause| format!("{cause}; for a name, add the trailing dot"))?;
        Ok(title_name(text).map_or(Self::Key(key), |name| Self::File(key, name)))
    }

    pub async fn resolve(&self, client: &Client) -> Result<PublicKey, Failure> {
        match self {
            Self::File(_, name) if client.cluster().zone_for(name).is_some() => Err(Failure::Usage(format!(
                "the recipient is both a file and a name: write ./FILE for the file, or {name} for the name"
            ))),
            Self::Key(key) | Self::File(key, _) => Ok(*key),
            Self::OwnerOf(name) => sole_owner(client, name).await,
        }
    }
}

fn is_name(text: &str) -> bool {
    let is_file = KEY_FILE_SUFFIXES.iter().any(|suffix| text.ends_with(suffix));
    text.parse::<Prefix>().is_ok() || text.contains('.') && !text.contains([':', '/', ' ', '\t', '\n']) && !is_file
}

async fn sole_owner(client: &Client, name: &Name) -> Result<PublicKey, Failure> {
    let refuse = |cause: &str| Err(Failure::Usage(format!("{name} {cause}: ask the recipient for a public key")));
    client.refresh_unless_title(name).await;
    if client.cluster().zone_for(name).is_none() {
        return refuse("is neither a key file nor a name in this cluster's zones");
    }
    // An older state could name a previous owner, or a stolen key that has been replaced.
    client.catch_up(name).await?;
    let answer = client.title_at(name, &[]).await?;
    let Some(title) = answer.body.filter(|title| title.name == *name) else {
        return refuse("is not a registered title");
    };
    let protection = title.protection.as_deref();
    if protection.is_some_and(|protection| protection.owners.keys.len() > 1) {
        return refuse("has several owners");
    }
    // The present key may be lost or stolen, or be the registry's.
    if title.offered_to.is_some() || protection.is_some_and(|protection| !protection.waiting.is_empty()) {
        return refuse("has a pending transfer or change of keys");
    }
    if title.expiry.is_some_and(|expiry| expiry.ends < answer.agreed_time) {
        return refuse("has expired");
    }
    Ok(title.owner)
}
