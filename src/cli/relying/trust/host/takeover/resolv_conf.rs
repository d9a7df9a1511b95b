//! Reads resolv.conf, and replaces it with one that the network cannot change.
//!
//! Ours is a regular file, because AppArmor lets confined programs follow only links to a few well-known paths.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

use super::super::files::STUB_ADDRESS;
use super::super::installation::{remove, write};
use torrens_client::internal::durable;
use torrens_zone::name::Name;

pub(in super::super) const PATH: &str = "/etc/resolv.conf";
/// In the same directory, so that a relative link keeps its target.
pub(super) const ORIGINAL: &str = "/etc/resolv.conf.before-torrens";
/// The servers and search domains that systemd-resolved knows.
pub(super) const RESOLVED_UPLINK: &str = "/run/systemd/resolve/resolv.conf";
const FIXED: &str = "cannot replace /etc/resolv.conf. If it is immutable, run `chattr -i /etc/resolv.conf`; if it is a \
    mount point, unmount it";
/// The rest of this line is a digest of the other lines, by which any change shows.
const SEAL: &str = "# Do not edit: `torrens trust` manages this file. Checksum: ";

pub(in super::super) struct ResolvConf(String);

impl ResolvConf {
    pub fn read(path: &str) -> Self {
        Self(String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned())
    }

    /// What /etc/resolv.conf would be without Torrens.
    pub fn original() -> Self {
        Self::read(original_path())
    }

    pub fn values(&self, keyword: &str) -> Vec<String> {
        let lines = self.0.lines().filter_map(|line| line.split(['#', ';']).next()?.strip_prefix(keyword));
        lines.flat_map(str::split_whitespace).map(str::to_owned).collect()
    }

    /// The domains that glibc appends to a name whose lookup has failed.
    pub fn search_domains(&self) -> Vec<Name> {
        if self.values("search").is_empty() && self.values("domain").is_empty() {
            let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
            return names(host.trim().split_once('.').map(|(_, domain)| domain.to_owned()));
        }
        self.listed_domains()
    }

    pub fn listed_domains(&self) -> Vec<Name> {
        names([self.values("search"), self.values("domain")].concat())
    }

    /// Our file, with the options of this one. It names no second server, which glibc would ask after a rejected answer.
    pub(super) fn replacement(&self, server: Ipv4Addr, search: &[Name]) -> String {
        let mut options = self.values("options");
        options.retain(|option| option != "edns0" && option != "trust-ad");
        options.extend(["edns0".into(), "trust-ad".into()]);
        // Without a search list, glibc would derive one from the host name.
        let domains: Vec<_> = search.iter().map(Name::to_host).chain(search.is_empty().then(|| ".".into())).collect();
        // Tailscale uses systemd-resolved only if the leading comments name it. Otherwise it replaces this file.
        let body = format!(
            "# Unbound validates the Torrens zones, in front of or in place of systemd-resolved.\n\
             # Updates take the options and the search list from {ORIGINAL}.\n\
             nameserver {server}\noptions {}\nsearch {}\n",
            options.join(" "),
            domains.join(" ")
        );
        seal(&body) + &body
    }

    fn is_sealed(&self) -> bool {
        self.0.split_once('\n').is_some_and(|(_, body)| self.0.starts_with(&seal(body)))
    }
}

fn names(domains: impl IntoIterator<Item = String>) -> Vec<Name> {
    let names = domains.into_iter().filter_map(|domain| Name::parse(&domain, Some(&Name::root())).ok());
    names.filter(|name| !name.is_root()).collect()
}

fn seal(body: &str) -> String {
    format!("{SEAL}{}\n", HEXLOWER.encode(&Sha256::digest(body)[..4]))
}

fn original_path() -> &'static str {
    if Path::new(ORIGINAL).symlink_metadata().is_ok() { ORIGINAL } else { PATH }
}

/// The servers that systemd-resolved takes from the original, if that is not a link to one of its own files.
pub(in super::super) fn static_servers() -> Vec<IpAddr> {
    if fs::canonicalize(original_path()).is_ok_and(|path| path.starts_with("/run/systemd/resolve")) {
        return Vec::new();
    }
    ResolvConf::original().values("nameserver").iter().filter_map(|server| server.parse().ok()).collect()
}

/// Whether another program has put servers in resolv.conf that nothing would pass to systemd-resolved.
pub(in super::super) fn would_lose_servers() -> bool {
    let servers =
        |path| ResolvConf::read(path).values("nameserver").into_iter().filter(|it| *it != STUB_ADDRESS.to_string());
    // systemd-resolved may have read a server from our own file, which it would stop doing.
    let ours: Vec<_> = servers(PATH).filter(|_| is_ours()).collect();
    servers(PATH).next().is_some()
        && servers(RESOLVED_UPLINK).all(|server| ours.contains(&server))
        && static_servers().iter().all(|server| *server == STUB_ADDRESS)
}

pub(super) fn is_ours() -> bool {
    !Path::new(PATH).is_symlink() && ResolvConf::read(PATH).is_sealed()
}

pub(super) fn claim(text: &str) -> Result<()> {
    if original_path() == PATH {
        // A hard link also copies a symbolic link, and never exists in part.
        match Path::new(PATH).symlink_metadata() {
            Ok(_) => durable::link(Path::new(PATH), Path::new(ORIGINAL)).context(FIXED)?,
            Err(_) => write(Path::new(ORIGINAL), b"", 0o644)?,
        }
    }
    if is_ours() && ResolvConf::read(PATH).0 == text { Ok(()) } else { write(Path::new(PATH), text.as_bytes(), 0o644) }
}

/// What /etc/resolv.conf was before an installation.
pub(super) enum Snapshot {
    Original,
    Link(PathBuf),
    File(Vec<u8>),
}

impl Snapshot {
    pub fn take() -> Self {
        match fs::read_link(PATH) {
            _ if original_path() == PATH && !is_ours() => Self::Original,
            Ok(target) => Self::Link(target),
            Err(_) => Self::File(fs::read(PATH).unwrap_or_default()),
        }
    }

    pub fn restore(self) -> Result<()> {
        match self {
            Self::Original => release(),
            // The rollback has written our own file, together with the blocks that its search list needs.
            Self::File(bytes) if ResolvConf(String::from_utf8_lossy(&bytes).into()).is_sealed() => Ok(()),
            Self::File(bytes) => write(Path::new(PATH), &bytes, 0o644),
            Self::Link(target) => {
                let staged = Path::new("/etc/.resolv.conf.link.part");
                remove(staged)?;
                symlink(target, staged).and_then(|()| durable::rename(staged, Path::new(PATH))).context(PATH)
            }
        }
    }
}

/// Keeps a file that another program has put in place of ours.
pub(super) fn release() -> Result<()> {
    let path = Path::new(PATH);
    let is_ours_or_missing = !path.is_symlink() && (!path.exists() || ResolvConf::read(PATH).0.contains(SEAL));
    if original_path() == ORIGINAL && is_ours_or_missing {
        durable::rename(Path::new(ORIGINAL), path).context(PATH)?;
    }
    remove(Path::new(ORIGINAL))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leading_comments_name_systemd_resolved_for_tailscale() {
        let ours = ResolvConf(String::new()).replacement(STUB_ADDRESS, &[]);
        let comments: String = ours.lines().take_while(|line| line.starts_with('#')).collect();
        assert!(comments.contains("systemd-resolved"), "{ours}");
        assert!(!comments.contains("NetworkManager") && !comments.contains("resolvconf"), "{ours}");
    }

    #[test]
    fn the_replacement_has_one_server_and_shows_any_change() {
        let original = ResolvConf("nameserver 192.0.2.1\r\noptions\tndots:2 edns0 # rotate\nsearch lan\n".into());
        let ours = ResolvConf(original.replacement(Ipv4Addr::LOCALHOST, &[]));
        assert_eq!(ours.values("nameserver"), ["127.0.0.1"]);
        assert_eq!(ours.values("options"), ["ndots:2", "edns0", "trust-ad"]);
        assert_eq!(ours.values("search"), ["."]);
        assert!(ours.is_sealed() && !original.is_sealed());
        let added = "nameserver 192.0.2.1\n";
        for changed in [format!("{}{added}", ours.0), format!("{added}{}", ours.0), ours.0.replace("h .", "h lan")] {
            assert!(!ResolvConf(changed).is_sealed());
        }
    }
}
