//! Mount namespace of an attempt: the machine's files as its user may see them, its volumes, its
//! own `/proc`, `/tmp` and `/dev/shm`. The data directory is hidden, except for the job's own
//! directory.
//!
//! The namespace is private and ends with the attempt. Unmounts on the machine propagate into it.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use model::assignment::Mount;
use nix::mount::{MsFlags, mount};

use super::pipes::context;
use crate::SECRETS_DIR;
use crate::process::records::ProcessSpec;

/// Omitted argument of a mount call.
const NONE: Option<&str> = None;
/// Directories for temporary files.
const TMP_DIRS: [&str; 2] = ["/tmp", "/var/tmp"];
/// Directory for POSIX shared memory.
const SHARED_MEMORY: &str = "/dev/shm";
/// Sockets of the users' systemd instances, which could start programs outside the job's cgroup.
const USER_RUNTIME_DIRS: &str = "/run/user";
/// Options of the tmpfs that masks a directory. Large enough for the parents of the job directory.
const MASK_OPTIONS: &str = "size=256k,nr_inodes=64,mode=0711";

/// Sets up the mounts. Must be called in a new mount namespace.
pub(super) fn setup_mounts(spec: &ProcessSpec) -> io::Result<()> {
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
    // Opened before anything is masked: they may be below a masked directory.
    let work = open_path(&spec.work)?;
    let tmp = open_path(&spec.tmp)?;
    let volumes = spec
        .mounts
        .iter()
        .map(|volume| open_path(Path::new(&volume.host_path)));
    let volumes: Vec<File> = volumes.collect::<io::Result<_>>()?;
    mask(spec)?;
    for dir in TMP_DIRS.map(Path::new).iter().filter(|dir| dir.is_dir()) {
        bind(&tmp, dir, true)?;
    }
    mount_shared_memory(spec)?;
    if Path::new(USER_RUNTIME_DIRS).is_dir() {
        mask_with_empty(Path::new(USER_RUNTIME_DIRS))?;
    }
    bind(&work, mount_point(&spec.work)?, true)?;
    for (volume, source) in spec.mounts.iter().zip(&volumes) {
        let Mount {
            mount_path,
            writable,
            ..
        } = volume;
        bind(source, mount_point(Path::new(mount_path))?, *writable)?;
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, NONE)
        .map_err(|error| context("cannot mount /proc", &error))
}

/// Mounts a `/dev/shm` of the size of the memory limit, because it counts as the job's memory.
fn mount_shared_memory(spec: &ProcessSpec) -> io::Result<()> {
    if !Path::new(SHARED_MEMORY).is_dir() {
        return Ok(());
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    let options = format!("size={},mode=1777", spec.limits.memory.0);
    mount(
        Some("tmpfs"),
        SHARED_MEMORY,
        Some("tmpfs"),
        flags,
        Some(options.as_str()),
    )
    .map_err(|error| context(&format!("cannot mount {SHARED_MEMORY}"), &error))
}

/// Returns the mount point of a volume. Creates it below the job's own temporary directory, which
/// is still empty.
fn mount_point(target: &Path) -> io::Result<&Path> {
    if TMP_DIRS.iter().any(|dir| target.starts_with(dir)) {
        let created = std::fs::create_dir_all(target);
        created.map_err(|error| context(&format!("cannot create {}", target.display()), &error))?;
    }
    Ok(target)
}

/// Masks the data directory, the shared storage, and every parent of the job directory that is
/// closed to other users, with an empty directory. The job directory is then mounted below it.
fn mask(spec: &ProcessSpec) -> io::Result<()> {
    let other_root = spec.other_root.as_deref();
    let tops = [
        first_inaccessible(&spec.work),
        if_parent(&spec.work, &spec.job_root),
        other_root.and_then(|other_root| if_parent(&spec.work, other_root)),
    ];
    if let Some(other_root) = other_root.filter(|other_root| !spec.work.starts_with(other_root)) {
        mask_with_empty(other_root)?;
    }
    let Some(top) = tops
        .into_iter()
        .flatten()
        .min_by_key(|top| top.components().count())
    else {
        return Ok(());
    };
    mask_with_empty(&top)?;
    let what = || format!("cannot mask {}", top.display());
    std::fs::create_dir_all(&spec.work).map_err(|error| context(&what(), &error))
}

fn mask_with_empty(top: &Path) -> io::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some("tmpfs"), top, Some("tmpfs"), flags, Some(MASK_OPTIONS))
        .map_err(|error| context(&format!("cannot mask {}", top.display()), &error))
}

/// Returns `dir` if it is a parent of the job directory.
fn if_parent(work: &Path, dir: &Path) -> Option<PathBuf> {
    let is_parent = work.starts_with(dir) && work != dir;
    (is_parent && dir.parent().is_some()).then(|| dir.to_path_buf())
}

/// Returns the topmost parent of `work` that other users cannot traverse.
fn first_inaccessible(work: &Path) -> Option<PathBuf> {
    let mut parents: Vec<&Path> = work.ancestors().skip(1).collect();
    parents.reverse();
    let closed = |dir: &&Path| {
        let open =
            std::fs::metadata(dir).is_ok_and(|metadata| metadata.permissions().mode() & 1 != 0);
        dir.parent().is_some() && !open
    };
    parents.into_iter().find(closed).map(Path::to_path_buf)
}

fn open_path(path: &Path) -> io::Result<File> {
    let flags = nix::libc::O_PATH | nix::libc::O_CLOEXEC;
    let opened = File::options().read(true).custom_flags(flags).open(path);
    opened.map_err(|error| context(&path.display().to_string(), &error))
}

fn bind(source: &File, target: &Path, writable: bool) -> io::Result<()> {
    let failed = |error| context(&format!("cannot mount at {}", target.display()), &error);
    let source = format!("/proc/self/fd/{}", source.as_raw_fd());
    let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
    mount(Some(source.as_str()), target, NONE, flags, NONE).map_err(failed)?;
    let mut flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_NOSUID;
    flags |= MsFlags::MS_NODEV;
    if target == Path::new(SECRETS_DIR) {
        flags |= MsFlags::MS_NOEXEC;
    }
    if !writable {
        flags |= MsFlags::MS_RDONLY;
    }
    mount(NONE, target, NONE, flags, NONE).map_err(failed)
}
