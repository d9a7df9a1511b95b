//! The address at which each host name was last reached and authenticated.
//!
//! The file has one line per name, oldest first: `ns1.example:5305 192.0.2.1:5305`. It is a cache, so it may be deleted,
//! and lines that do not parse are ignored.

use std::fs::File;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::internal::client_state;
use crate::limits::{MAX_ADDRESS_BOOK, MAX_REMEMBERED_ADDRESSES};

type Entries = Vec<(String, SocketAddr)>;

/// Remembers where each host name was last reached. The default book has no file.
#[derive(Default)]
pub struct AddressBook {
    file: Option<PathBuf>,
    entries: Mutex<Entries>,
}

impl AddressBook {
    /// Loads the book from `file`, which need not exist.
    pub fn open(file: PathBuf) -> Self {
        Self { entries: Mutex::new(read(&file).unwrap_or_default()), file: Some(file) }
    }

    /// Where `address`, which is `host:port`, last worked.
    pub fn get(&self, address: &str) -> Option<SocketAddr> {
        self.entries().iter().find(|(name, _)| name == address).map(|(_, reached)| *reached)
    }

    /// Records that the server for `address` authenticated at `reached`. Writes the file only if that changes the
    /// entry.
    pub fn record(&self, address: &str, reached: SocketAddr) {
        if address.parse::<SocketAddr>().is_ok() || self.get(address) == Some(reached) {
            return;
        }
        let mut entries = self.entries();
        entries.retain(|(name, _)| name != address);
        entries.push((address.to_owned(), reached));
        let excess = entries.len().saturating_sub(MAX_REMEMBERED_ADDRESSES);
        entries.drain(..excess);
        if let Some(file) = &self.file
            && let Err(error) = write(file, &entries)
        {
            tracing::debug!(%error, file = %file.display(), "cannot save the addresses that worked");
        }
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn read(file: &Path) -> io::Result<Entries> {
    let mut bytes = Vec::new();
    File::open(file)?.take(MAX_ADDRESS_BOOK).read_to_end(&mut bytes)?;
    let entry = |line: &str| line.split_once(' ').and_then(|(name, at)| Some((name.to_owned(), at.parse().ok()?)));
    Ok(String::from_utf8_lossy(&bytes).lines().filter_map(entry).collect())
}

fn write(path: &Path, entries: &Entries) -> io::Result<()> {
    let lines: Vec<String> = entries.iter().map(|(name, reached)| format!("{name} {reached}\n")).collect();
    client_state::save(path, lines.concat().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_names_are_kept_and_ip_addresses_are_not() {
        let (book, name) = (AddressBook::default(), |number: usize| format!("m{number}.example:5305"));
        let [old, new] = [1, 2].map(|host| SocketAddr::from(([192, 0, 2, host], 5305)));
        (0..MAX_REMEMBERED_ADDRESSES).for_each(|number| book.record(&name(number), old));
        book.record(&name(0), new);
        book.record(&name(MAX_REMEMBERED_ADDRESSES), old);
        book.record("192.0.2.1:5305", old);
        assert_eq!([0, 1, 2].map(|number| book.get(&name(number))), [Some(new), None, Some(old)]);
        assert_eq!(book.get("192.0.2.1:5305"), None);
    }
}
