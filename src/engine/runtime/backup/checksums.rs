//! The `SHA256SUMS` file of a backup, in the format of sha256sum(1).

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Component, Path};

use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

use super::{BackupError, cannot};
use torrens_link::internal::durable;

pub(super) const FILE: &str = "SHA256SUMS";

/// Records the checksum of every file under `backup`.
pub(super) fn write(backup: &Path) -> io::Result<()> {
    let mut lines = Vec::new();
    list(backup, Path::new(""), &mut lines)?;
    lines.sort();
    durable::write(&backup.join(FILE), lines.concat().as_bytes())
}

fn list(backup: &Path, folder: &Path, lines: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(backup.join(folder))? {
        let entry = entry?;
        let name = folder.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            list(backup, &name, lines)?;
        } else {
            lines.push(format!("{}  {}\n", checksum(&entry.path())?, name.display()));
        }
    }
    Ok(())
}

/// Checks every listed file. Returns false if the backup has no list, like those of release 5139d82.
pub fn verify(backup: &Path) -> Result<bool, BackupError> {
    let (list, invalid) = (backup.join(FILE), |what| Err(BackupError::Invalid(what)));
    let text = match fs::read_to_string(&list) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        text => text.map_err(cannot("read", list.display()))?,
    };
    if text.is_empty() {
        return invalid(format!("{} is empty", list.display()));
    }
    let mut changed = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        let is_inside = |name: &str| Path::new(name).components().all(|part| matches!(part, Component::Normal(_)));
        let Some((expected, name)) = line.split_once("  ").filter(|(sum, name)| sum.len() == 64 && is_inside(name))
        else {
            return invalid(format!("{}:{number}: expected a checksum and a relative file name", list.display()));
        };
        let path = backup.join(name);
        if checksum(&path).map_err(cannot("read", path.display()))? != expected {
            changed.push(path.display().to_string());
        }
    }
    if changed.is_empty() {
        Ok(true)
    } else {
        invalid(format!("changed since the backup was made: {}", changed.join(", ")))
    }
}

/// Whether `file` has the checksum that the list in `backup` gives for `name`.
pub(super) fn matches(backup: &Path, name: &str, file: &Path) -> io::Result<bool> {
    let list = fs::read(backup.join(FILE))?;
    let expected = format!("{}  {name}", checksum(file)?);
    Ok(String::from_utf8_lossy(&list).lines().any(|line| line == expected))
}

fn checksum(path: &Path) -> io::Result<String> {
    let mut hash = Sha256::new();
    let mut file = BufReader::new(File::open(path)?);
    while let chunk @ [_, ..] = file.fill_buf()? {
        hash.update(chunk);
        let length = chunk.len();
        file.consume(length);
    }
    Ok(HEXLOWER.encode(&hash.finalize()))
}
