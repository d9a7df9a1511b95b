//! Drops root privileges for good. A replica does so after binding its ports, and before it reads any input.
//!
//! Linux keeps credentials per thread, and new threads inherit them, so the process must still have only one.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io, thread};

use anyhow::{Context, bail};
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_no_new_privs, set_thread_groups, set_thread_res_gid, set_thread_res_uid, set_thread_uid};

/// A user with all groups.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Identity {
    user: u32,
    group: u32,
    /// Beside that: a key of TLS may be for one of them.
    groups: Vec<u32>,
}

/// Becomes `user`, written as a name, or as `name:group`. Called by the only thread.
pub fn become_user(user: &str) -> anyhow::Result<()> {
    let read = |path: &str| fs::read_to_string(path).with_context(|| format!("cannot read {path}"));
    let identity = find(user, &read("/etc/passwd")?, &read("/etc/group")?)?;
    if !geteuid().is_root() {
        if geteuid() == Uid::from_raw(identity.user) {
            return Ok(());
        }
        bail!(
            "replica.toml has user = \"{user}\": start the replica as that user, or as root so that it can switch to that user"
        );
    }
    switch(identity, user)
}

/// If root calls this, it becomes the owner of `directory`, so that it writes files there as that user would. A missing
/// directory changes nothing. Called by the only thread.
pub fn become_owner(directory: &Path) -> anyhow::Result<()> {
    match fs::metadata(directory) {
        Ok(owner) if geteuid().is_root() && owner.uid() != 0 => {
            switch(Identity { user: owner.uid(), group: owner.gid(), groups: Vec::new() }, &owner.uid().to_string())
        }
        _ => Ok(()),
    }
}

/// Like [`become_owner`], but only for `action`, which runs on a thread of its own.
pub(crate) fn as_owner<T: Send>(directory: &Path, action: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    let owner = fs::metadata(directory)?;
    if !geteuid().is_root() || owner.uid() == 0 {
        return action();
    }
    on_thread(Identity { user: owner.uid(), group: owner.gid(), groups: Vec::new() }, action)
}

/// If root calls this, `action` runs as the replica would: as `user` or else the owner of `home`, with all its groups.
pub(super) fn as_service_user<T: Send>(
    home: &Path,
    user: Option<&str>,
    action: impl FnOnce() -> T + Send,
) -> anyhow::Result<T> {
    let [users, groups] = ["/etc/passwd", "/etc/group"].map(|path| fs::read_to_string(path).unwrap_or_default());
    let uid = fs::metadata(home)?.uid();
    let entry = users.lines().find(|line| uid != 0 && line.split(':').nth(2) == Some(&uid.to_string()));
    let identity = user.or(entry.and_then(|line| line.split(':').next())).map(|user| find(user, &users, &groups));
    Ok(match identity.transpose()?.filter(|_| geteuid().is_root()) {
        Some(identity) => on_thread(identity, || Ok(action()))?,
        None => as_owner(home, || Ok(action()))?,
    })
}

fn on_thread<T: Send>(identity: Identity, action: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    let (uid, gid) = (Uid::from_raw(identity.user), Gid::from_raw(identity.group));
    let groups: Vec<Gid> = identity.groups.into_iter().map(Gid::from_raw).collect();
    let unprivileged = move || {
        set_thread_groups(&groups)?;
        set_thread_res_gid(gid, gid, gid)?;
        set_thread_res_uid(uid, uid, uid)?;
        action()
    };
    thread::scope(|scope| scope.spawn(unprivileged).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn switch(identity: Identity, user: &str) -> anyhow::Result<()> {
    if Path::new("/proc/self/task").read_dir().is_ok_and(|threads| threads.count() != 1) {
        bail!("cannot switch to user {user}: the process already has several threads");
    }
    let (uid, gid) = (Uid::from_raw(identity.user), Gid::from_raw(identity.group));
    let groups: Vec<Gid> = identity.groups.into_iter().map(Gid::from_raw).collect();
    let become_it = || {
        set_thread_groups(&groups)?;
        set_thread_res_gid(gid, gid, gid)?;
        set_thread_res_uid(uid, uid, uid)?;
        set_no_new_privs(true)
    };
    become_it().with_context(|| format!("cannot switch to user {user}"))?;
    if set_thread_uid(Uid::ROOT).is_ok() {
        bail!("cannot drop privileges: the process regained root after switching to user {user}");
    }
    Ok(())
}

/// Looks the user up as passwd(5) and group(5) have it.
fn find(user: &str, users: &str, groups: &str) -> anyhow::Result<Identity> {
    let (name, group) = user.split_once(':').map_or((user, None), |(name, group)| (name, Some(group)));
    let entry = |text: &str, name: &str| -> Option<Vec<String>> {
        let fields = text.lines().map(|line| line.split(':').map(str::to_string).collect::<Vec<_>>());
        fields.into_iter().find(|fields| fields.first().is_some_and(|first| first == name))
    };
    let number = |fields: &[String], at: usize| fields.get(at).and_then(|field| field.parse::<u32>().ok());
    let missing = |what, name| {
        format!(
            "replica.toml has user = \"{user}\", but /etc/{what} has no entry for {name}: create it, or correct `user`"
        )
    };
    let known = entry(users, name).with_context(|| missing("passwd", name))?;
    let (Some(uid), Some(own_group)) = (number(&known, 2), number(&known, 3)) else {
        bail!("/etc/passwd has no valid UID and GID for {name}");
    };
    if uid == 0 {
        bail!("replica.toml has user = \"{user}\", which is root: use a dedicated unprivileged user");
    }
    let group = match group {
        None => own_group,
        Some(group) => {
            let known = entry(groups, group).with_context(|| missing("group", group))?;
            number(&known, 2).with_context(|| format!("/etc/group has no valid GID for {group}"))?
        }
    };
    let has_user = |line: &&str| line.rsplit(':').next().is_some_and(|members| members.split(',').any(|it| it == name));
    let others = groups.lines().filter(has_user).filter_map(|line| line.split(':').nth(2)?.parse().ok());
    Ok(Identity { user: uid, group, groups: others.collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const USERS: &str =
        "root:x:0:0:root:/root:/bin/bash\ntorrens:x:990:991::/var/lib/torrens:/usr/sbin/nologin\nodd:x::\n";
    const GROUPS: &str = "root:x:0:\ntorrens:x:991:\nssl-cert:x:111:postgres,torrens\nother:x:5:nottorrens\n";

    #[test]
    fn a_user_is_found_with_its_groups() {
        let found = |user| find(user, USERS, GROUPS).unwrap();
        assert_eq!(found("torrens"), Identity { user: 990, group: 991, groups: vec![111] });
        assert_eq!(found("torrens:other").group, 5);
    }

    #[test]
    fn an_unusable_user_is_refused_with_the_reason() {
        for (user, expected) in [
            ("tor", "/etc/passwd has no entry for tor"),
            ("torrens:wheel", "/etc/group has no entry for wheel"),
            ("root", "which is root"),
            ("odd", "no valid UID and GID"),
            ("", "has no "),
        ] {
            let error = find(user, USERS, GROUPS).unwrap_err().to_string();
            assert!(error.contains(expected), "{user}: {error}");
        }
    }
}
