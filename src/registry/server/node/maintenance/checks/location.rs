//! Whether the loss of one disk would take two files with it.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{major, minor};
use serde::{Deserialize, Serialize};

use torrens_core::crypto::digest::{Digest, hash};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Location {
    pub machine: Digest,
    /// The disks below the file system. Empty if it is in memory.
    pub disks: BTreeSet<String>,
}

impl Location {
    pub fn of(path: &Path) -> io::Result<Self> {
        let [id, name] =
            ["/etc/machine-id", "/proc/sys/kernel/hostname"].map(|file| fs::read(file).unwrap_or_default());
        let (path, mounts) = (path.canonicalize()?, fs::read_to_string("/proc/self/mounts").unwrap_or_default());
        let device = fs::metadata(&path)?.dev();
        let disks = match mount_of(&path, &mounts) {
            Some((_, "tmpfs" | "ramfs")) => BTreeSet::new(),
            // Each dataset or subvolume has a device number of its own.
            Some((dataset, "zfs")) => dataset.split('/').take(1).map(|pool| format!("zfs {pool}")).collect(),
            Some((source, "btrfs")) => disks_of(fs::metadata(source).map_or(device, |source| source.rdev())),
            _ => disks_of(device),
        };
        Ok(Self { machine: hash("torrens v1 machine of a backup", &[&id, &name]), disks })
    }

    pub(super) fn ensure_apart_from(&self, home: &Path) -> anyhow::Result<()> {
        self.objection(&Self::of(home)?).map_or(Ok(()), |objection| Err(anyhow::anyhow!("it {objection}")))
    }

    /// Why a copy here does not protect against the loss of the replica's disk, if it does not.
    pub fn objection(&self, replica: &Self) -> Option<&'static str> {
        if self.disks.is_empty() {
            return Some("is only in memory");
        }
        (self.machine == replica.machine && !self.disks.is_disjoint(&replica.disks))
            .then_some("is on the replica's own disk")
    }
}

/// The source and type of the file system that has `path`, from a table in the format of fstab(5).
fn mount_of<'a>(path: &Path, mounts: &'a str) -> Option<(&'a str, &'a str)> {
    let entries = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ');
        let (source, target, kind) = (fields.next()?, fields.next()?.replace("\\040", " "), fields.next()?);
        path.starts_with(&target).then_some((target.len(), (source, kind)))
    });
    entries.max_by_key(|(length, _)| *length).map(|(_, mount)| mount)
}

fn disks_of(device: u64) -> BTreeSet<String> {
    disks_below(&Path::new("/sys/dev/block").join(format!("{}:{}", major(device), minor(device))))
}

/// Follows partitions, LVM, RAID and encryption in sysfs. A device that is not listed there stands for itself.
fn disks_below(device: &Path) -> BTreeSet<String> {
    let device = device.canonicalize().unwrap_or_else(|_| device.into());
    let whole = device.parent().filter(|_| device.join("partition").exists()).unwrap_or(&device);
    let lower = fs::read_dir(whole.join("slaves")).into_iter().flatten().flatten();
    let disks: BTreeSet<String> = lower.flat_map(|entry| disks_below(&entry.path())).collect();
    if disks.is_empty() { [whole.display().to_string()].into() } else { disks }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_and_a_partition_of_one_disk_share_it() {
        let sysfs = tempfile::tempdir().unwrap();
        let path = |name: &str| sysfs.path().join(name);
        for partition in ["sda/sda1", "sda/sda2", "sdb/sdb1"] {
            fs::create_dir_all(path(partition)).unwrap();
            fs::write(path(partition).join("partition"), "1").unwrap();
        }
        fs::create_dir_all(path("dm-0/slaves")).unwrap();
        std::os::unix::fs::symlink(path("sda/sda2"), path("dm-0/slaves/sda2")).unwrap();
        assert_eq!(disks_below(&path("dm-0")), disks_below(&path("sda/sda1")));
        assert_ne!(disks_below(&path("dm-0")), disks_below(&path("sdb/sdb1")));
    }

    #[test]
    fn the_innermost_and_latest_mount_has_the_file() {
        let mounts = "/dev/sda1 / ext4 rw\nold /a\\040b tmpfs rw\ntank/x /a\\040b zfs rw\n";
        assert_eq!(mount_of(Path::new("/a b/c"), mounts), Some(("tank/x", "zfs")));
        assert_eq!(mount_of(Path::new("/a bc"), mounts), Some(("/dev/sda1", "ext4")));
    }
}
