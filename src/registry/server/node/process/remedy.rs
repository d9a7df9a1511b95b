//! Adds a remedy to the errors that stop a replica, where the code that failed cannot know one.

use std::io;

use anyhow::anyhow;
use rustix::io::Errno;

use crate::config::ConfigError;
use torrens_machine::genesis::GenesisError;

const LIMITS: &str = "Raise the service's limits on open files, tasks and memory, or free some on this host";
const PATH: &str = "Move whatever is in the way at this path, or correct the path in replica.toml";

/// By error of the operating system.
const SYSTEM_REMEDIES: [(Errno, &str); 12] = [
    (Errno::ADDRINUSE, "Stop the process that has this port (see `ss -lntup`), or change the address in replica.toml"),
    (Errno::ADDRNOTAVAIL, "Bring up this address on the host, or change it in replica.toml"),
    (Errno::AFNOSUPPORT, "Enable IPv6 on the host, or use an IPv4 address in replica.toml"),
    (Errno::ACCESS, "Give the replica's user access to this file and its directory (see `ls -l` and `chown`)"),
    (Errno::NOSPC, "Free some space or enlarge the file system"),
    (Errno::ROFS, "Mount the file system writable, or add the path to ReadWritePaths= in the service's unit"),
    (Errno::IO, "Check the disk. If the database is lost, start the replica once with --lost-disk"),
    (Errno::NOTDIR, PATH),
    (Errno::ISDIR, PATH),
    (Errno::MFILE, LIMITS),
    (Errno::NOMEM, LIMITS),
    (Errno::AGAIN, LIMITS),
];

/// Appends what the operator should do, unless the error says that itself.
pub fn with_remedy(error: anyhow::Error) -> anyhow::Error {
    match remedy(&error) {
        Some(remedy) => anyhow!("{error:#}. {remedy}"),
        None => error,
    }
}

fn remedy(error: &anyhow::Error) -> Option<&'static str> {
    let text = format!("{error:#}");
    // RocksDB and the readers of configuration files keep only the text of a system error.
    let is = |errno: Errno| io::Error::from(errno).to_string().split(" (").next().is_some_and(|it| text.contains(it));
    if is(Errno::ACCESS) && text.contains("cannot listen") {
        return Some(
            "Give the service CAP_NET_BIND_SERVICE, start it as root with `user` set, or use a port above 1023",
        );
    }
    if let Some((_, remedy)) = SYSTEM_REMEDIES.into_iter().find(|(errno, _)| is(*errno)) {
        return Some(remedy);
    }
    if let Some(ConfigError { file, line, .. }) = error.downcast_ref() {
        return match file.file_name()?.to_str()? {
            "replica.toml" if is(Errno::NOENT) => Some(
                "Pass the replica's directory as --dir. `torrens network join` or `torrens operator join` creates it",
            ),
            "replica.toml" => Some("Correct the file: docs/reference/configuration.md describes its settings"),
            "secrets.key" if is(Errno::NOENT) || line.is_some() => Some(
                "Restore it from your copy, or pass it as a systemd credential. Without a copy, create a new card and \
                 use `torrens proposal new replace-member`",
            ),
            "secrets.key" => None,
            _ => (is(Errno::NOENT) || line.is_some())
                .then_some("Correct this file, or the setting in replica.toml that names it"),
        };
    }
    error.downcast_ref().filter(|error| !matches!(error, GenesisError::Rules(_))).map(|_: &GenesisError| {
        "Copy the file `genesis` from another replica's directory, and start this replica once with --lost-disk"
    })
}
