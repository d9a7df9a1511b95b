//! Remembers which names a key has owned, because the cluster lists only those that it still owns.
//!
//! Each name is one file in the state directory, so concurrent commands need no lock.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use data_encoding::HEXLOWER;

use torrens_client::Client;
use torrens_client::internal::durable;
use torrens_core::crypto::digest::hash;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;

fn directory(client: &Client, key: &PublicKey) -> Option<PathBuf> {
    Some(client.journal_folder()?.with_extension("owned").join(HEXLOWER.encode(&key.0)))
}

fn file(client: &Client, key: &PublicKey, name: &Name) -> Option<PathBuf> {
    Some(directory(client, key)?.join(hash("torrens owned name", &[name.as_wire()]).to_string()))
}

/// A failure is only logged: the client already warns of a state directory that it cannot write.
pub fn remember(client: &Client, key: &PublicKey, name: &Name) {
    let Some(path) = file(client, key, name).filter(|path| !path.exists()) else { return };
    let written = durable::create_dir_all(durable::parent(&path), 0o700)
        .and_then(|()| durable::replace(&path, name.to_string().as_bytes(), 0o600));
    if let Err(error) = written {
        tracing::debug!("cannot write {}: {error}", path.display());
    }
}

pub fn forget(client: &Client, key: &PublicKey, name: &Name) -> io::Result<()> {
    match file(client, key, name).map(|path| durable::remove_file(&path)) {
        Some(Err(error)) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

pub fn is_remembered(client: &Client, key: &PublicKey, name: &Name) -> bool {
    file(client, key, name).is_some_and(|path| path.exists())
}

pub fn remembered(client: &Client, key: &PublicKey) -> BTreeSet<Name> {
    let files = directory(client, key).and_then(|it| fs::read_dir(it).ok()).into_iter().flatten().flatten();
    let names = files.filter_map(|it| Name::parse(&fs::read_to_string(it.path()).ok()?, None).ok());
    // An interrupted write can leave a temporary file.
    names.filter(|name| is_remembered(client, key, name)).collect()
}
