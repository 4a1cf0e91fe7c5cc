//! Finds the file systems of a volume, and those that are no longer mounted. All functions block.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex};

use model::files::volume_view::MountPoints;
use safepath::{FileSystem, MountTable, PathError, canonical};

use super::lock;

/// File systems that only their own machine has, unless it exports them.
pub(super) const LOCAL: [&str; 9] = [
    "ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "tmpfs", "fuseblk",
];
/// File systems whose source names the same files on every machine.
const REMOTE: [&str; 14] = [
    "beegfs",
    "wekafs",
    "panfs",
    "fuse.ceph-fuse",
    "fuse.juicefs",
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "lustre",
    "ceph",
    "gpfs",
    "fuse.glusterfs",
    "fuse.sshfs",
];
/// File systems of containers, `chroot` directories, images of media and login sessions.
const TRANSIENT: [&str; 10] = [
    "overlay", "nsfs", "proc", "sysfs", "devtmpfs", "devpts", "iso9660", "udf", "squashfs",
    "ecryptfs",
];

static TABLE: LazyLock<Mutex<MountTable>> = LazyLock::new(Mutex::default);

/// The mounted file systems. Each stage of each task asks for them.
pub(super) fn table() -> Result<Arc<[FileSystem]>, PathError> {
    lock(&TABLE).current()
}

/// The mount points of a directory: its own, those below it, and with `follows_links` those to
/// which its entries are links.
pub(super) fn of(dir: &str, follows_links: bool) -> Option<MountPoints> {
    let path = canonical(dir.as_ref()).ok()?;
    let mounted = table().ok()?;
    let own = containing(&mounted, &path)?;
    let below = mounted
        .iter()
        .filter(|system| system.point.starts_with(&path) && is_lasting(system, &path, &mounted));
    let has_links = follows_links && own.kind != "autofs" && !REMOTE.contains(&&*own.kind);
    let entries = has_links.then(|| path.read_dir().ok()).flatten();
    let linked = entries.into_iter().flatten().flatten().filter_map(|entry| {
        entry
            .file_type()
            .ok()
            .filter(std::fs::FileType::is_symlink)?;
        containing(&mounted, &path.join(entry.path().read_link().ok()?))
    });
    let points = below
        .chain(linked)
        .chain([own])
        .filter_map(|system| system.point.to_str());
    Some(MountPoints(
        points
            .filter(|point| *point != "/")
            .map(String::from)
            .collect(),
    ))
}

/// Like [`check`], for the directory of one user or project, which may not exist yet.
pub(super) fn check_dir(dir: &Path, seen: &MountPoints) -> Result<(), String> {
    // The dot makes an automounter mount it.
    drop(dir.join(".").metadata());
    let path = dir
        .ancestors()
        .find_map(|above| Some(canonical(above).ok()?.join(dir.strip_prefix(above).ok()?)));
    let mounted = table().map_err(|error| error.to_string())?;
    check(path.as_deref().unwrap_or(dir), true, &mounted, seen)
}

/// Fails if a resolved path shows what lies beneath a file system that is not mounted. Without
/// `includes_below`, only `/etc/fstab` counts below the path.
pub(super) fn check(
    path: &Path,
    includes_below: bool,
    mounted: &[FileSystem],
    seen: &MountPoints,
) -> Result<(), String> {
    let points = BTreeSet::from_iter(mounted.iter().map(|system| &system.point));
    let is_bare = |point: &PathBuf| point.is_absolute() && !points.contains(point);
    let own = containing(mounted, path).cloned().unwrap_or_default();
    let is_above = |point: &Path| path.starts_with(point) && point.starts_with(&own.point);
    let is_below = |point: &Path| includes_below && point.starts_with(path);
    // Only those that are not mounted are resolved, because the server of another may hang.
    let expected = lock(&TABLE).expected_points();
    let listed = expected.iter().filter(|point| is_bare(point)).cloned();
    let mut listed = listed
        .map(|point| point.canonicalize().unwrap_or(point))
        .filter(is_bare);
    if let Some(point) = listed.find(|point| is_above(point) || point.starts_with(path)) {
        return Err(format!(
            "nothing is mounted at {}, which /etc/fstab names",
            point.display()
        ));
    }
    let lost = seen
        .0
        .iter()
        .map(PathBuf::from)
        .filter(is_bare)
        .find(|point| {
            is_above(point)
                || is_below(point)
                    && containing(mounted, point).is_none_or(|parent| parent.kind != "autofs")
                    && point.exists()
                    && !returns_at_use(point)
        });
    lost.map_or(Ok(()), |point| {
        Err(MountPoints::describe_loss(&point.to_string_lossy()))
    })
}

/// True if a file system had only expired, and is mounted now that it is used.
fn returns_at_use(point: &Path) -> bool {
    drop(point.join(".").metadata());
    FileSystem::mounted().is_ok_and(|mounted| mounted.iter().any(|system| system.point == point))
}

/// False for what comes and goes below `top` in ordinary use: mounts of users and of automounters,
/// snapshots, and what engines and this daemon mount in their closed directories.
fn is_lasting(system: &FileSystem, top: &Path, mounted: &[FileSystem]) -> bool {
    let is_snapshot = system.kind == "zfs" && system.source.contains('@');
    let mut parents = system
        .point
        .ancestors()
        .skip(1)
        .take_while(|dir| dir.starts_with(top));
    !(system.is_of_user || is_snapshot || TRANSIENT.contains(&&*system.kind))
        && parents.all(|dir| {
            !containing(mounted, dir).is_some_and(|parent| mounts_on_demand(parent, system))
                && (dir == top || !is_closed(dir))
        })
}

/// True for a directory that only root can enter.
pub(super) fn is_closed(dir: &Path) -> bool {
    dir.metadata().is_ok_and(|found| {
        found.uid() == 0 && found.mode() & if found.gid() == 0 { 0o045 } else { 0o055 } == 0
    })
}

/// The kernel mounts the exports below an export at their first use, as an automounter does.
fn mounts_on_demand(parent: &FileSystem, system: &FileSystem) -> bool {
    parent.kind == "autofs"
        || REMOTE.contains(&&*parent.kind)
            && (&parent.kind, server(parent)) == (&system.kind, server(system))
}

/// The host in `host:/export` or `//host/share`.
fn server(system: &FileSystem) -> Option<&str> {
    system.source.trim_start_matches('/').split('/').next()
}

/// Of mounts at the same point, the last is visible.
pub(super) fn containing<'a>(mounted: &'a [FileSystem], path: &Path) -> Option<&'a FileSystem> {
    mounted
        .iter()
        .filter(|it| path.starts_with(&it.point))
        .max_by_key(|it| it.point.as_os_str().len())
}

pub(super) fn is_remote(system: &FileSystem) -> bool {
    REMOTE.contains(&&*system.kind)
        && !["localhost", "127.0.0.", "[::1]"]
            .iter()
            .any(|own| system.source.contains(own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exports_of_the_same_server_may_come_and_go_inside_an_export() {
        let system = |point: &str, kind: &str, source: &str| FileSystem {
            point: point.into(),
            kind: kind.into(),
            source: source.into(),
            ..FileSystem::default()
        };
        let mounted = [
            system("/lab", "nfs4", "a:/lab"),
            system("/lab/export", "nfs4", "a:/lab/export"),
            system("/lab/other", "nfs4", "b:/lab/other"),
            system("/lab/disk", "ext4", "/dev/sdb"),
        ];
        let lasting = mounted
            .each_ref()
            .map(|system| is_lasting(system, "/lab".as_ref(), &mounted));
        assert_eq!(lasting, [true, false, true, true]);
    }
}
