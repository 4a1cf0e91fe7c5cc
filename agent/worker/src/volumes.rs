//! Volumes and secrets of attempts, as bind mounts that are passed to the runtime.
//!
//! A volume's path is resolved below the administrator's directory with the job user's credentials.
//! The resolved directory is then bind mounted, so that later renames by the user have no effect.
//! Secrets are files on a tmpfs, unmounted once the container has them. No mount is reused after a
//! restart of the node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_core::attempt_dir::AttemptDir;
use agent_core::error_chain::error_chain;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::{Assignment, Mount};
use model::jobs::execution::WorkMount;
use model::limits::{JOB_MOUNTS_MAX, JOB_VOLUMES_MAX};
use model::users::UnixIds;
use runtime::SECRETS_DIR;
use safepath::{BindMounts, Credentials, MountOptions, PathError, Root, resolve};
use transport::message::SecretFile;

/// Volumes and secrets of one node.
#[derive(Clone, Debug)]
pub struct Volumes {
    /// `None` if the process is not root: it cannot mount, and rejects jobs with volumes.
    mounts: Option<Arc<BindMounts>>,
}

impl Volumes {
    /// Creates bind mounts below `dir`.
    ///
    /// # Errors
    /// If other users can access the directory.
    pub fn new(dir: &Path) -> Result<Volumes, PathError> {
        let root = nix::unistd::geteuid().is_root();
        let mounts = root.then(|| BindMounts::new(dir).map(Arc::new));
        Ok(Volumes {
            mounts: mounts.transpose()?,
        })
    }

    /// Creates a node without volumes and secrets, for tests.
    pub fn none() -> Volumes {
        Volumes { mounts: None }
    }

    /// Unmounts everything that does not belong to one of these attempts.
    pub fn remove_stale(&self, attempts: &[AttemptDir]) {
        let Some(mounts) = &self.mounts else { return };
        let mut keep = BTreeSet::new();
        for attempt in attempts {
            keep.extend((0..JOB_VOLUMES_MAX).map(|at| name(attempt, at)));
            keep.extend((0..JOB_MOUNTS_MAX).map(|at| work_name(attempt, at)));
        }
        match mounts.remove_stale(&keep) {
            Ok(removed) if removed.is_empty() => {}
            Ok(removed) => tracing::info!(?removed, "removed stale mounts"),
            Err(error) => tracing::warn!(%error, "cannot remove stale mounts"),
        }
    }

    /// Mounts the attempt's volumes and returns the assignment with their new paths. Blocks.
    ///
    /// # Errors
    /// [`RuntimeError::InvalidRequest`] if a directory is missing or inaccessible to the user.
    pub fn mount(
        &self,
        dir: &AttemptDir,
        assignment: &Assignment,
        ids: &UnixIds,
    ) -> Result<Assignment, RuntimeError> {
        if assignment.mounts.is_empty() {
            return Ok(assignment.clone());
        }
        let Some(bind_mounts) = &self.mounts else {
            let reason =
                "volumes are not available: goagent does not run as root on this node".into();
            return Err(RuntimeError::InvalidRequest { reason });
        };
        let ids = credentials(ids)?;
        let mounts = assignment.mounts.iter().enumerate();
        let mounts = mounts.map(|(at, mount)| {
            let path = mount_one(
                bind_mounts,
                &name(dir, at),
                mount,
                &ids,
                assignment.spec.run_as_root,
            )?;
            Ok(Mount {
                host_path: path.to_string_lossy().into_owned(),
                sub_path: String::new(),
                ..mount.clone()
            })
        });
        Ok(Assignment {
            mounts: mounts.collect::<Result<_, RuntimeError>>()?,
            ..assignment.clone()
        })
    }

    /// Mounts parts of the attempt's working directory. An earlier step may have replaced them by
    /// links, which are not followed. Blocks.
    ///
    /// # Errors
    /// [`RuntimeError::InvalidRequest`] if a path leads to neither a directory nor a regular file.
    pub fn mount_work(
        &self,
        dir: &AttemptDir,
        parts: &[WorkMount],
        ids: &UnixIds,
    ) -> Result<Vec<Mount>, RuntimeError> {
        let mount = |(at, WorkMount { path, target }): (usize, &WorkMount)| {
            let invalid = |reason: String| RuntimeError::InvalidRequest {
                reason: format!("mount at {target}: {reason}"),
            };
            let not_root = || invalid("goagent does not run as root on this node".into());
            let mounts = self.mounts.as_ref().ok_or_else(not_root)?;
            let work = Root::open(&dir.work(), credentials(ids)?);
            let work = work.map_err(|error| unavailable(&error))?;
            let resolved = work.resolve_or_create(Path::new(path));
            let resolved = resolved.map_err(|error| invalid(error_chain(&error)))?;
            let options = MountOptions {
                writable: true,
                root_mapped_to: None,
            };
            let name = work_name(dir, at);
            let mounted = mounts.unmount(&name);
            let mounted = mounted.and_then(|()| mounts.mount(&resolved, &name, options));
            let mounted = mounted.map_err(|error| unavailable(&error))?;
            Ok(Mount {
                host_path: mounted.to_string_lossy().into_owned(),
                sub_path: String::new(),
                mount_path: target.clone(),
                writable: true,
            })
        };
        parts.iter().enumerate().map(mount).collect()
    }

    /// Where [`Volumes::mount_work`] mounts these parts on the node.
    pub fn work_mount_points(&self, dir: &AttemptDir, parts: &[WorkMount]) -> Vec<PathBuf> {
        let point = |at| Some(self.mounts.as_ref()?.mount_point(&work_name(dir, at)));
        (0..parts.len()).filter_map(point).collect()
    }

    /// Mounts the attempt's secrets: files on a tmpfs that only the job's user can read. Replaces
    /// those of an earlier try. Blocks.
    ///
    /// # Errors
    /// [`RuntimeError::Secret`] if the process cannot mount; [`RuntimeError::Unavailable`] if a
    /// retry may succeed.
    pub fn mount_secrets(
        &self,
        dir: &AttemptDir,
        files: &[SecretFile],
        owner: (u32, u32),
    ) -> Result<Mount, RuntimeError> {
        let Some(mounts) = &self.mounts else {
            let reason =
                "secrets are not available: goagent does not run as root on this node".into();
            return Err(RuntimeError::Secret { reason });
        };
        let files: Vec<(&str, &[u8])> = files
            .iter()
            .map(|file| (file.name.as_str(), file.value.0.as_slice()))
            .collect();
        let name = secrets_name(dir);
        let mounted = mounts
            .unmount(&name)
            .and_then(|()| mounts.mount_files(&name, &files, owner));
        let path = mounted.map_err(|error| unavailable(&error))?;
        Ok(Mount {
            host_path: path.to_string_lossy().into_owned(),
            sub_path: String::new(),
            mount_path: SECRETS_DIR.into(),
            writable: false,
        })
    }

    /// Unmounts the attempt's secrets, once the container has them or will never run. Blocks.
    pub fn unmount_secrets(&self, dir: &AttemptDir) {
        let Some(mounts) = &self.mounts else { return };
        if let Err(error) = mounts.unmount(&secrets_name(dir)) {
            tracing::warn!(attempt = %dir.attempt, %error, "cannot unmount secrets");
        }
    }

    /// Unmounts the volumes and secrets of a removed attempt. Blocks.
    pub fn unmount(&self, dir: &AttemptDir, assignment: &Assignment) {
        let Some(mounts) = &self.mounts else { return };
        if !assignment.spec.secrets.is_empty() {
            self.unmount_secrets(dir);
        }
        let volumes = (0..assignment.mounts.len()).map(|at| name(dir, at));
        let parts = (0..assignment.spec.execution().mounts.len()).map(|at| work_name(dir, at));
        for name in volumes.chain(parts) {
            if let Err(error) = mounts.unmount(&name) {
                tracing::warn!(attempt = %dir.attempt, %error, "cannot unmount volume");
            }
        }
    }
}

fn secrets_name(dir: &AttemptDir) -> String {
    format!("{}.secrets", dir.name())
}

fn work_name(dir: &AttemptDir, at: usize) -> String {
    format!("{}.work{at}", dir.name())
}

fn name(dir: &AttemptDir, at: usize) -> String {
    format!("{}.{at}", dir.name())
}

fn mount_one(
    mounts: &BindMounts,
    name: &str,
    mount: &Mount,
    ids: &Credentials,
    as_root: bool,
) -> Result<PathBuf, RuntimeError> {
    let invalid = |error: &PathError| RuntimeError::InvalidRequest {
        reason: format!("volume at {}: {error}", mount.mount_path),
    };
    let root = Path::new(&mount.host_path);
    let is_closed = |error: std::io::Error| error.kind() == std::io::ErrorKind::PermissionDenied;
    if !root.metadata().map_or_else(is_closed, |root| root.is_dir()) {
        tracing::warn!(
            path = mount.host_path,
            "the directory of a volume does not exist"
        );
        let reason = format!(
            "volume at {}: the directory does not exist on this node",
            mount.mount_path
        );
        return Err(RuntimeError::InvalidRequest { reason });
    }
    let resolved = resolve(root, &mount.sub_path, ids).map_err(|error| invalid(&error))?;
    let options = MountOptions {
        writable: mount.writable,
        root_mapped_to: as_root.then_some((ids.uid(), ids.gid())),
    };
    // A mount left by an earlier try may be of another directory.
    mounts.unmount(name).map_err(|error| unavailable(&error))?;
    let mounted = match mounts.mount(&resolved, name, options) {
        Err(error) if as_root => {
            let (volume, error) = (&mount.mount_path, error_chain(&error));
            tracing::warn!(
                volume,
                error,
                "id-mapped mount failed: root in this job can access every file of the volume"
            );
            let options = MountOptions {
                root_mapped_to: None,
                ..options
            };
            mounts.mount(&resolved, name, options)
        }
        mounted => mounted,
    };
    mounted.map_err(|error| unavailable(&error))
}

fn credentials(ids: &UnixIds) -> Result<Credentials, RuntimeError> {
    let credentials = Credentials::new(ids.uid, ids.gid, ids.groups.clone());
    credentials.map_err(|error| RuntimeError::InvalidRequest {
        reason: error.to_string(),
    })
}

fn unavailable(error: &PathError) -> RuntimeError {
    RuntimeError::Unavailable {
        call: "mount volumes",
        reason: error_chain(error),
    }
}
