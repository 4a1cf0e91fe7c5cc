//! The mounts of an attempt: the machine's files as its user may see them, its volumes, its own
//! `/proc`, `/tmp` and `/dev/shm`. The data directory and the shared storage are hidden, except for
//! the job's own directory.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use model::jobs::assignment::Assignment;
use model::jobs::spec::Compat;
use shim::sandbox::{Mount, NODEV, NOEXEC, NOSUID, READ_ONLY};

use super::config::ProcessConfig;
use crate::SECRETS_DIR;

/// Directories for temporary files.
const TMP_DIRS: [&str; 2] = ["/tmp", "/var/tmp"];
/// Directory for POSIX shared memory.
const SHARED_MEMORY: &str = "/dev/shm";
/// Sockets of the users' systemd instances, which could start programs outside the job's cgroup.
const USER_RUNTIME_DIRS: &str = "/run/user";
/// The directory with the commands of Slurm jobs, in that of the shims.
pub(super) const COMMANDS_DIR: &str = "commands";
/// Options of the tmpfs that masks a directory. Large enough for the parents of the job directory.
const MASK_OPTIONS: [(&str, &str); 3] = [("size", "256k"), ("nr_inodes", "64"), ("mode", "0711")];

/// The mounts of an attempt with the job directory `work`, a canonical path, and the directory
/// `tmp` for its temporary files.
pub(super) fn mounts(
    config: &ProcessConfig,
    assignment: &Assignment,
    work: &Path,
    tmp: &Path,
) -> io::Result<Vec<Mount>> {
    let restricted = NOSUID | NODEV;
    let mask = |dir: &Path| Mount::new("tmpfs", &MASK_OPTIONS, dir, restricted);
    let system_dir = |dir| Path::new(dir).canonicalize().ok();
    let mut mounts: Vec<Mount> = masked_dirs(config, work)?
        .iter()
        .map(|it| mask(it))
        .collect();
    let tmp_dirs = TMP_DIRS.into_iter().filter_map(system_dir);
    mounts.extend(tmp_dirs.map(|dir| Mount::bind(tmp, dir, restricted)));
    if let Some(dir) = system_dir(SHARED_MEMORY) {
        // It counts as the job's memory, so it needs no lower limit.
        let size = assignment.spec.resources.memory.0.to_string();
        let options = [("size", size.as_str()), ("mode", "1777")];
        mounts.push(Mount::new("tmpfs", &options, dir, restricted));
    }
    mounts.extend(system_dir(USER_RUNTIME_DIRS).as_deref().map(mask));
    mounts.push(Mount {
        create_target: true,
        ..Mount::bind(work, work, restricted)
    });
    if assignment.spec.compat == Some(Compat::Slurm) {
        let commands = commands_dir(config)?;
        mounts.push(Mount {
            create_target: true,
            ..Mount::bind(&commands, &commands, restricted | READ_ONLY)
        });
    }
    for volume in &assignment.mounts {
        let target = Path::new(&volume.mount_path);
        let read_only = if volume.writable { 0 } else { READ_ONLY };
        let noexec = if target == SECRETS_DIR { NOEXEC } else { 0 };
        mounts.push(Mount {
            // The job's own temporary directory is still empty.
            create_target: TMP_DIRS.iter().any(|dir| target.starts_with(dir)),
            ..Mount::bind(&volume.host_path, target, restricted | read_only | noexec)
        });
    }
    mounts.push(Mount::new("proc", &[], "/proc", restricted | NOEXEC));
    Ok(mounts)
}

/// The directory with the commands of Slurm jobs. A job sees it at the same path.
pub(super) fn commands_dir(config: &ProcessConfig) -> io::Result<PathBuf> {
    config.shims.join(COMMANDS_DIR).canonicalize()
}

/// The data directory, the shared storage, and the topmost parent of the job directory that other
/// users cannot traverse. None of the results is below another.
fn masked_dirs(config: &ProcessConfig, work: &Path) -> io::Result<Vec<PathBuf>> {
    let mut dirs = vec![config.data_dir.canonicalize()?];
    dirs.extend(config.shared.iter().flat_map(|root| root.canonicalize()));
    let is_open = |dir: &Path| {
        dir.metadata()
            .is_ok_and(|it| it.permissions().mode() & 1 != 0)
    };
    let closed = work.ancestors().skip(1).filter(|dir| !is_open(dir));
    dirs.extend(closed.map(Path::to_path_buf));
    dirs.retain(|dir| dir.parent().is_some());
    dirs.sort();
    dirs.dedup_by(|dir, parent| dir.starts_with(parent));
    Ok(dirs)
}
