//! The mounts of an attempt: the machine's files as its user may see them, its volumes, its own
//! `/proc`, `/tmp` and `/dev/shm`. The data directory and the shared storage are hidden, except for
//! the job's own directory. So are the volumes that its user may not use.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use agent_core::attempt_dir::AttemptDir;
use model::JobId;
use model::jobs::assignment::Assignment;
use shim::sandbox::{Mount, MountSource, NODEV, NOEXEC, NOSUID, READ_ONLY};

use super::config::ProcessConfig;
use super::volume_views::{View, VolumeViews};
use crate::SECRETS_DIR;
use crate::shim::commands::HOST_MOUNT_POINT;

/// Directories for temporary files.
pub(super) const TMP_DIRS: [&str; 2] = ["/tmp", "/var/tmp"];
/// Directory for POSIX shared memory.
const SHARED_MEMORY: &str = "/dev/shm";
/// Sockets of the users' systemd instances, which could start programs outside the job's cgroup.
const USER_RUNTIME_DIRS: &str = "/run/user";
/// Where each rank of a gang sees its job directory. `mpirun` expects the same path on all nodes.
pub(crate) const GANG_DIR: &str = "/run/godocker-work";
/// Options of the tmpfs that masks a directory. Large enough for the mount points in it.
const MASK_OPTIONS: [(&str, &str); 3] = [("size", "256k"), ("nr_inodes", "512"), ("mode", "0711")];
/// The same for a directory with volumes, in which a job can list those that it sees.
const VOLUME_MASK_OPTIONS: [(&str, &str); 3] =
    [("size", "256k"), ("nr_inodes", "1024"), ("mode", "0755")];

/// Attributes of all mounts.
const RESTRICTED: u32 = NOSUID | NODEV;

/// The resolved paths of the host, which are the same for the tasks of an array.
pub(super) struct HostPaths {
    job: JobId,
    /// The parent of the job directories as it is configured, and without links.
    parent: (PathBuf, PathBuf),
    masked: Vec<PathBuf>,
    volumes: VolumeViews,
    /// See [`crate::shim::commands`].
    commands: PathBuf,
    tmp_dirs: BTreeSet<PathBuf>,
    shared_memory: Option<PathBuf>,
    user_runtime_dirs: Option<PathBuf>,
}

impl HostPaths {
    /// Blocking.
    pub(super) fn resolve(
        config: &ProcessConfig,
        attempt_dir: &AttemptDir,
        commands: PathBuf,
        volumes: VolumeViews,
    ) -> io::Result<HostPaths> {
        [HOST_MOUNT_POINT, GANG_DIR]
            .iter()
            .try_for_each(std::fs::create_dir_all)?;
        let parent = attempt_dir.dir.parent().ok_or(io::ErrorKind::NotFound)?;
        let system_dir = |dir| Path::new(dir).canonicalize().ok();
        let mut paths = HostPaths {
            volumes: VolumeViews::default(),
            commands,
            job: attempt_dir.attempt.task.job,
            parent: (parent.into(), parent.canonicalize()?),
            masked: masked_dirs(config, &attempt_dir.work().canonicalize()?)?,
            tmp_dirs: TMP_DIRS.into_iter().filter_map(system_dir).collect(),
            shared_memory: system_dir(SHARED_MEMORY),
            user_runtime_dirs: system_dir(USER_RUNTIME_DIRS),
        };
        paths.volumes = volumes.resolve(&paths.replaced())?;
        Ok(paths)
    }

    /// The directories at which [`HostPaths::shared_mounts`] put something else.
    fn replaced(&self) -> Vec<&Path> {
        let replaced = (self.masked.iter().chain(&self.tmp_dirs))
            .chain(&self.shared_memory)
            .chain(&self.user_runtime_dirs);
        replaced.map(PathBuf::as_path).collect()
    }

    /// True if they apply to this attempt too.
    pub(super) fn are_valid_for(&self, assignment: &Assignment, attempt_dir: &AttemptDir) -> bool {
        self.job == attempt_dir.attempt.task.job
            && self.volumes.are_for(assignment)
            && attempt_dir.dir.parent() == Some(&self.parent.0)
            && self.masked.iter().any(|dir| self.parent.1.starts_with(dir))
    }

    /// The working directory of an attempt, without links.
    pub(super) fn work(&self, attempt_dir: &AttemptDir) -> PathBuf {
        let work = attempt_dir.work();
        self.parent
            .1
            .join(work.strip_prefix(&self.parent.0).unwrap_or(&work))
    }

    /// The mounts that can stay for the next task. `tmp` is the directory for temporary files.
    pub(super) fn shared_mounts(&self, assignment: &Assignment, tmp: &Path) -> Vec<Mount> {
        let mut mounts = Vec::from_iter(self.masked.iter().map(mask));
        mounts.extend(
            self.tmp_dirs
                .iter()
                .map(|dir| Mount::bind(tmp, dir, RESTRICTED)),
        );
        if let Some(dir) = &self.shared_memory {
            // It counts as the job's memory, so it needs no lower limit.
            let size = assignment.spec.resources.memory.0.to_string();
            let options = [("size", size.as_str()), ("mode", "1777")];
            mounts.push(Mount::new("tmpfs", &options, dir, RESTRICTED));
        }
        mounts.extend(self.user_runtime_dirs.iter().map(mask));
        mounts.push(Mount::bind(
            &self.commands,
            HOST_MOUNT_POINT,
            RESTRICTED | READ_ONLY,
        ));
        mounts.push(Mount::new("proc", &[], "/proc", RESTRICTED | NOEXEC));
        mounts
    }
}

/// The other mounts of an attempt with the job directory `work`, a canonical path.
pub(super) fn own_mounts(assignment: &Assignment, paths: &HostPaths, work: &Path) -> Vec<Mount> {
    let mut mounts = Vec::new();
    for (dir, view) in paths.volumes.iter() {
        let outer = dir.parent().and_then(|dir| paths.volumes.view_of(dir));
        mounts.push(Mount {
            create_target: outer == Some(&View::Hidden),
            ..view_mount(dir, view)
        });
    }
    mounts.push(Mount {
        create_target: true,
        ..Mount::bind(work, work, RESTRICTED)
    });
    if !assignment.hosts().is_empty() {
        mounts.push(Mount::bind(work, GANG_DIR, RESTRICTED));
    }
    for volume in &assignment.mounts {
        let target = Path::new(&volume.mount_path);
        let read_only = if volume.writable { 0 } else { READ_ONLY };
        let noexec = if target == SECRETS_DIR { NOEXEC } else { 0 };
        mounts.push(Mount {
            // The job's own temporary directory is still empty, and so is a mask.
            create_target: TMP_DIRS.iter().any(|dir| target.starts_with(dir))
                || paths.volumes.view_of(target) == Some(&View::Hidden),
            ..Mount::bind(&volume.host_path, target, RESTRICTED | read_only | noexec)
        });
    }

    mounts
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
    Ok(outermost(dirs))
}

/// The directories that are neither the root nor below another of them.
fn outermost(mut dirs: Vec<PathBuf>) -> Vec<PathBuf> {
    dirs.retain(|dir| dir.parent().is_some());
    dirs.sort();
    dirs.dedup_by(|dir, parent| dir.starts_with(parent));
    dirs
}

fn view_mount(dir: &Path, view: &View) -> Mount {
    let View::Visible {
        is_writable,
        source,
    } = view
    else {
        return Mount::new("tmpfs", &VOLUME_MASK_OPTIONS, dir, RESTRICTED);
    };
    let read_only = if *is_writable { 0 } else { READ_ONLY };
    let source = MountSource::HostWithoutLinks(source.clone());
    Mount::with_source(source, dir, RESTRICTED | read_only)
}

fn mask(dir: impl Into<PathBuf>) -> Mount {
    Mount::new("tmpfs", &MASK_OPTIONS, dir, RESTRICTED)
}
