//! The `hosts` line of nsswitch.conf. libnss-resolve asks systemd-resolved directly, and so would bypass validation.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::super::command::has_program;
use super::super::installation::{remove, write};

pub(in super::super) const PATH: &str = "/etc/nsswitch.conf";
const ORIGINAL: &str = "/etc/nsswitch.conf.before-torrens";
/// vpnc-script overwrites resolv.conf unless a line that starts with `hosts` contains `resolve`. glibc ignores an unknown
/// database. A comment on the real line would not do, because glibc loads its words as sources.
const MARKER: &str =
    "hosts-torrens:  resolve # `torrens trust` added this line, so that vpnc-script uses resolvectl.\n";
/// Sources that answer only from this machine's own data, or only for `.local`.
const LOCAL_SOURCES: [&str; 8] =
    ["files", "myhostname", "mymachines", "libvirt", "libvirt_guest", "mdns_minimal", "mdns4_minimal", "mdns6_minimal"];

/// A source of host names, and its actions, such as ` [NOTFOUND=return]`.
type Source<'a> = (&'a str, String);

/// Where the machine's name comes from. `myhostname` answers for that name before DNS does.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(in super::super) enum HostName {
    Static,
    /// A DHCP server can choose it, and could choose one of the cluster's names.
    Dynamic,
}

impl HostName {
    pub fn of_machine() -> Self {
        // These replace even a configured name, and have no drop-in directory in which to prevent that.
        let can_be_renamed = ["dhcpcd", "connmand"].into_iter().any(has_program);
        if configured_name().is_some() && !can_be_renamed { Self::Static } else { Self::Dynamic }
    }
}

fn configured_name() -> Option<String> {
    let text = fs::read_to_string("/etc/hostname").ok()?;
    let name = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'))?;
    (!name.starts_with("localhost")).then(|| name.to_owned())
}

pub(super) fn is_claimed() -> bool {
    is_claimed_for(HostName::of_machine())
}

pub(super) fn is_claimed_for(host: HostName) -> bool {
    let text = read();
    edit(&text, host) == text
}

pub(super) fn has_marker() -> bool {
    read().contains(MARKER)
}

/// Returns the path if the file has changed. This changes no lookup, so it needs no consent.
pub(in super::super) fn add_marker() -> Result<Option<PathBuf>> {
    if has_marker() || !Path::new(PATH).exists() {
        return Ok(None);
    }
    let mut bytes = fs::read(PATH).context(PATH)?;
    if bytes.last().is_some_and(|last| *last != b'\n') {
        bytes.push(b'\n');
    }
    bytes.extend(MARKER.as_bytes());
    write(Path::new(PATH), &bytes, 0o644)?;
    Ok(Some(PATH.into()))
}

pub(in super::super) fn uses_resolved() -> bool {
    read().lines().filter_map(sources).flatten().any(|(name, _)| name == "resolve")
}

pub(in super::super) fn warnings() -> Vec<String> {
    let text = read();
    let names = text.lines().filter_map(sources).flatten().map(|(name, _)| name);
    let others = names.filter(|name| !["dns", "resolve"].contains(name) && !LOCAL_SOURCES.contains(name));
    let others = others.map(|name| format!("{PATH} takes host names from `{name}`, whose answers are not validated"));
    let running = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let renamed = configured_name().filter(|name| name != running.trim() && text.contains("myhostname")).map(|_| {
        "this machine's name differs from /etc/hostname, and takes precedence over DNS. If a DHCP client has set it, turn \
         that off"
            .to_owned()
    });
    others.chain(renamed).collect()
}

pub(super) fn claim() -> Result<()> {
    if is_claimed() {
        return Ok(());
    }
    let text = fs::read_to_string(PATH).context(PATH)?;
    // After an earlier edit, the original still has the sources that leaving must restore.
    let original = restore(&text, &fs::read_to_string(ORIGINAL).unwrap_or_default());
    write(Path::new(ORIGINAL), original.as_bytes(), 0o644)?;
    write(Path::new(PATH), edit(&text, HostName::of_machine()).as_bytes(), 0o644)
}

pub(super) fn release() -> Result<()> {
    let original = fs::read_to_string(ORIGINAL).unwrap_or_default();
    if let Ok(current) = fs::read_to_string(PATH)
        && (has_marker() || !original.is_empty())
    {
        write(Path::new(PATH), restore(&current, &original).as_bytes(), 0o644)?;
    }
    remove(Path::new(ORIGINAL))
}

/// Without the file, glibc uses `files` and `dns`.
fn read() -> String {
    String::from_utf8_lossy(&fs::read(PATH).unwrap_or_default()).into_owned()
}

/// Returns `None` for any line but `hosts`.
fn sources(line: &str) -> Option<Vec<Source<'_>>> {
    let is_separator = |it: char| it == ':' || it.is_whitespace();
    let list = line.split('#').next()?.trim().strip_prefix("hosts")?.strip_prefix(is_separator)?;
    let (mut rest, mut sources) = (list.trim_start_matches(is_separator), Vec::<Source>::new());
    while !rest.is_empty() {
        let end = if rest.starts_with('[') {
            rest.find(']').map(|at| at + 1)
        } else {
            rest.find(|it: char| it == '[' || it.is_whitespace())
        };
        let (word, tail) = rest.split_at(end.unwrap_or(rest.len()));
        match sources.last_mut() {
            Some((_, actions)) if word.starts_with('[') => *actions += &format!(" {word}"),
            _ => sources.push((word, String::new())),
        }
        rest = tail.trim_start();
    }
    Some(sources)
}

fn edit(text: &str, host: HostName) -> String {
    text.split_inclusive('\n').map(|line| edit_line(line, host).unwrap_or_else(|| line.to_owned())).collect()
}

/// Returns `None` if the line needs no change.
fn edit_line(line: &str, host: HostName) -> Option<String> {
    let before = sources(line)?;
    let position = |sources: &[Source], wanted| sources.iter().position(|(name, _)| *name == wanted);
    let mut sources = before.clone();
    let bypasses_dns = |name: &str| name == "resolve" || (name == "myhostname" && host == HostName::Dynamic);
    sources.retain(|(name, _)| !bypasses_dns(name));
    sources.extend(position(&sources, "dns").is_none().then(|| ("dns", String::new())));
    // Otherwise glibc would look the machine's own name up below each search domain first.
    let dns = position(&sources, "dns")?;
    let replaces_resolve = host == HostName::Static && position(&before, "resolve").is_some();
    if replaces_resolve && position(&sources[..dns], "myhostname").is_none() {
        sources.retain(|(name, _)| *name != "myhostname");
        sources.insert(dns, ("myhostname", String::new()));
    }
    // glibc loads the words of a trailing comment as sources too.
    let comment = line.split_once('#').map_or("", |(_, comment)| comment);
    let mut words = comment.split(|it: char| it == '[' || it == ']' || it.is_whitespace());
    if sources == before && !words.any(bypasses_dns) {
        return None;
    }
    let words: Vec<_> = sources.iter().map(|(name, actions)| format!("{name}{actions}")).collect();
    Some(format!("hosts:          {}\n", words.join(" ")))
}

/// Removes the marker, and undoes [`edit`] in the lines that nobody has changed since.
fn restore(current: &str, original: &str) -> String {
    let became =
        |old, line| [HostName::Static, HostName::Dynamic].iter().any(|it| edit_line(old, *it).as_deref() == Some(line));
    let before = |line| original.split_inclusive('\n').find(|old| became(old, line));
    let restored =
        current.split_inclusive('\n').filter(|line| *line != MARKER).map(|line| before(line).unwrap_or(line));
    restored.map(|line| format!("{}\n", line.trim_end_matches('\n'))).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_resolve_source_is_replaced() {
        for (before, after) in [
            ("hosts: files resolve [!UNAVAIL=return] dns", "files myhostname dns"),
            ("hosts: files resolve [!UNAVAIL=return] dns myhostname", "files myhostname dns"),
            ("hosts: mymachines resolve [!UNAVAIL=return] files myhostname dns", "mymachines files myhostname dns"),
            (
                "hosts:\tfiles mdns4_minimal [NOTFOUND=return] resolve[ !UNAVAIL=return ]dns # resolve",
                "files mdns4_minimal [NOTFOUND=return] myhostname dns",
            ),
            (" hosts : files dns resolve\r", "files myhostname dns"),
            ("hosts files resolve", "files myhostname dns"),
            ("hosts: files", "files dns"),
            ("hosts: files dns # without resolve", "files dns"),
        ] {
            let text = format!("passwd: files\n{before}\nnetworks: files\n");
            let edited = edit(&text, HostName::Static);
            assert_eq!(edited, format!("passwd: files\nhosts:          {after}\nnetworks: files\n"));
            assert_eq!(restore(&edited.replace("passwd", "group"), &text), text.replace("passwd", "group"));
        }
        for text in ["", "hosts: files dns", "#hosts: resolve\nhostsx: resolve\n", "hosts: dns # resolved\n", MARKER] {
            assert_eq!(edit(text, HostName::Static), text);
        }
        assert_eq!(restore("hosts: files ldap dns\n", "hosts: resolve\n"), "hosts: files ldap dns\n");
    }

    #[test]
    fn a_name_from_dhcp_does_not_precede_dns() {
        for text in ["hosts: files resolve dns\n", "hosts: files myhostname dns\n", "hosts: files dns myhostname\n"] {
            let edited = edit(text, HostName::Dynamic);
            assert_eq!(edited, "hosts:          files dns\n");
            assert_eq!(restore(&(edited + MARKER), text), text);
        }
    }

    proptest! {
        #[test]
        fn an_edited_file_has_no_resolve_source(text in "(hosts:| |\t|\n|#|resolve|dns|files|\\[a=b c=d\\]|é){0,12}") {
            let edited = edit(&text, HostName::Static);
            prop_assert!(edited.lines().filter_map(sources).flatten().all(|(name, _)| name != "resolve"));
            prop_assert_eq!(edit(&edited, HostName::Static), edited);
        }
    }
}
