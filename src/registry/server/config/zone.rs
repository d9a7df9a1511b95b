//! Zones' master files and what they include, read from disk.

use std::fs;
use std::hint::black_box;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use super::ConfigError;
use crate::limits::{MAX_GENESIS, MAX_ZONE_FILE};
use torrens_zone::internal::memory_to_import;
use torrens_zone::master::{Checked, Findings, import_zone_within, redaction, text_from_bytes};
use torrens_zone::name::Name;

/// `FILE`, or `ZONE=FILE`: then names in the file are relative to ZONE until it says otherwise, as in other servers,
/// whose configuration names the zone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Source {
    pub origin: Option<Name>,
    pub path: PathBuf,
}

impl FromStr for Source {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            // A file with such a name can be given as ./a=b.
            Some((zone, path)) if !is_path(zone) => {
                let origin = Name::parse(zone, None).map_err(|error| format!("{zone}: {error}"))?;
                Ok(Self { origin: Some(origin), path: path.into() })
            }
            _ => Ok(Self { origin: None, path: text.into() }),
        }
    }
}

/// Whether the text before `=` is part of a path. A zone's name can also contain a slash (RFC 2317), and must then end
/// in `.arpa` or a dot.
fn is_path(text: &str) -> bool {
    let ends_like_a_zone = text.ends_with('.') || text.to_ascii_lowercase().ends_with(".arpa");
    text.contains('/') && (text.starts_with(['.', '/']) || !ends_like_a_zone)
}

impl Source {
    /// What the file holds, and all that is wrong or odd in it.
    pub fn check(&self) -> Result<Checked, ConfigError> {
        self.check_within(MAX_GENESIS)
    }

    /// Like [`Self::check`], for a zone that must fit in `max_bytes`.
    #[doc(hidden)]
    pub fn check_within(&self, max_bytes: usize) -> Result<Checked, ConfigError> {
        let mut files = ZoneFiles::default();
        let text = files
            .read(&self.path)
            .map_err(|error| ConfigError::new(&self.path, None, format!("cannot be read: {error}")))?;
        let mut load = |path: &str| files.read(Path::new(path));
        let checked =
            import_zone_within(max_bytes, &text, &self.path.display().to_string(), self.origin.clone(), &mut load);
        Ok(Checked { errors: files.redact(checked.errors), ..checked })
    }
}

/// Reads master files and remembers those that error messages must not quote.
#[derive(Default)]
#[doc(hidden)]
pub struct ZoneFiles {
    redactions: Vec<(String, &'static str)>,
    bytes_read: usize,
    /// The estimated bytes that the records of all files take.
    memory: usize,
}

impl ZoneFiles {
    #[doc(hidden)]
    pub fn read(&mut self, path: &Path) -> Result<String, String> {
        let bytes = read_bounded(path, MAX_ZONE_FILE - self.bytes_read).map_err(|error| error.to_string())?;
        self.bytes_read += bytes.len();
        let text = text_from_bytes(bytes)?;
        // A failed allocation during the import would abort the process.
        self.memory = self.memory.saturating_add(memory_to_import(&text));
        let mut probe = Vec::<u8>::new();
        if black_box(&mut probe).try_reserve_exact(self.memory).is_err() {
            return Err(format!("its records need about {} MiB of memory, which is not available", self.memory >> 20));
        }
        drop(black_box(probe));
        self.redactions.extend(redaction(&text).map(|message| (path.display().to_string(), message)));
        Ok(text)
    }

    /// Replaces the errors in every file that could hold a secret.
    #[doc(hidden)]
    pub fn redact(&self, mut errors: Findings) -> Findings {
        for (file, message) in &self.redactions {
            errors.redact(file, message);
        }
        errors
    }
}

/// Reads at most `limit` bytes. A larger regular file, or binary data, is refused without reading it all.
fn read_bounded(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    let too_large = || {
        io::Error::other(format!(
            "it exceeds the limit of {} MiB for a zone file and its includes",
            MAX_ZONE_FILE >> 20
        ))
    };
    let file = fs::File::open(path)?;
    let size = usize::try_from(file.metadata()?.len()).ok().filter(|size| *size <= limit).ok_or_else(too_large)?;
    let (mut file, mut bytes) = (file.take(limit as u64 + 1), Vec::new());
    file.by_ref().take(4096).read_to_end(&mut bytes)?;
    if bytes.windows(4).any(|window| window == [0; 4]) {
        return Err(io::Error::other("not a zone file: it contains binary data"));
    }
    bytes.try_reserve_exact(size)?;
    file.read_to_end(&mut bytes)?;
    if bytes.len() > limit { Err(too_large()) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn includes_are_found_beside_their_file_whatever_path_named_it() {
        let folder = tempfile::tempdir().unwrap();
        // As on a command line: up from here to the root, and down again.
        let up = std::env::current_dir().unwrap().components().skip(1).map(|_| "..").collect::<PathBuf>();
        let relative = up.join(folder.path().strip_prefix("/").unwrap());
        let main = "$ORIGIN example.\n$TTL 300\n@ SOA ns h 1 2 3 4 5\n@ NS ns\n$INCLUDE part.inc\n";
        fs::write(relative.join("main.zone"), main).unwrap();
        fs::write(relative.join("part.inc"), b"; Universit\xe4t\nns A 192.0.2.1\nt TXT \"B\xfcro\"\n").unwrap();
        let source = Source { origin: None, path: relative.join("main.zone") };
        let checked = source.check().unwrap();
        assert_eq!((checked.errors.to_string(), checked.zone.unwrap().records.len()), (String::new(), 4));

        fs::remove_file(relative.join("part.inc")).unwrap();
        let errors = source.check().unwrap().errors.to_string();
        let tried = format!("cannot read {}: No such file", relative.join("part.inc").display());
        assert!(errors.contains(&tried), "{errors}");
        let missing = Source { origin: None, path: "no/such.zone".into() }.check().unwrap_err().to_string();
        assert!(missing.starts_with("no/such.zone: cannot be read: No such file"), "{missing}");
    }

    #[test]
    fn a_zone_may_be_named_beside_its_file() {
        let named: Source = "names.example=db.names".parse().unwrap();
        assert_eq!((named.origin, named.path), (Name::parse("names.example.", None).ok(), "db.names".into()));
        let plain: Source = "./a=b.zone".parse().unwrap();
        assert_eq!((plain.origin, plain.path), (None, "./a=b.zone".into()));
        for zone in ["64/26.2.0.192.in-addr.arpa", "64/26.2.0.192.IN-ADDR.ARPA", "64/26.reverse.example."] {
            let named: Source = format!("{zone}=zones/db").parse().unwrap();
            assert_eq!((named.origin, named.path), (Name::parse(zone, None).ok(), "zones/db".into()));
        }
        for path in ["zones/a=b.zone", "/zones/10.in-addr.arpa=old", "../a.=b"] {
            assert_eq!(path.parse(), Ok(Source { origin: None, path: path.into() }));
        }
        assert!("a..b=x".parse::<Source>().is_err());
    }
}
