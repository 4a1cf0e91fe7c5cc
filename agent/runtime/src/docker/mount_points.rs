//! Checks that a container's mounts cannot create files in a writable volume.
//!
//! The OCI runtime creates missing mount points as root, and follows links on the way. An image
//! with such links could otherwise create files where its user has no access.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use agent_core::runtime_error::RuntimeError;
use bollard::models::ContainerCreateBody;
use model::AttemptId;
use model::jobs::assignment::Assignment;
use safepath::Kind;
use safepath::limits::COMPONENT_BYTES_MAX;

use super::DockerRuntime;
use super::responses::Image;
use crate::container::JOB_DIR;
use crate::nesting::check_nesting;

/// Maximum number of paths to look up in an image.
const PATHS_MAX: usize = 512;
impl DockerRuntime {
    /// Rejects a container that has a writable volume and a mount point inside it or behind a link
    /// of the image.
    pub(super) async fn check_mount_points(
        &self,
        body: &ContainerCreateBody,
        assignment: &Assignment,
        image: &Image,
    ) -> Result<(), RuntimeError> {
        let writable = assignment.mounts.iter().filter(|mount| mount.writable);
        let mut writable: Vec<PathBuf> = writable.map(|mount| clean(&mount.mount_path)).collect();
        if writable.is_empty() {
            return Ok(());
        }
        writable.push(JOB_DIR.into());
        let mounts = body.host_config.iter().flat_map(|host| &host.mounts);
        let targets = mounts.flatten().filter_map(|mount| mount.target.as_ref());
        let points: Vec<PathBuf> = targets
            .chain(&image.volumes)
            .map(|path| clean(path))
            .collect();
        for point in &points {
            check_nesting(point, writable.iter().map(PathBuf::as_path))?;
        }
        let paths = with_parents(&points);
        if paths.len() > PATHS_MAX {
            let reason = format!(
                "the volumes of the job and its image have {} parent directories, at most \
                 {PATHS_MAX} are allowed: use fewer volumes",
                paths.len()
            );
            return Err(RuntimeError::InvalidRequest { reason });
        }
        let result = self.checked_mount_points.of(&image.id, &paths);
        let check = || self.check_in_image(image, assignment.attempt, &paths);
        result.get_or_try_init(check).await.copied()
    }

    async fn check_in_image(
        &self,
        image: &Image,
        attempt: AttemptId,
        paths: &BTreeSet<PathBuf>,
    ) -> Result<(), RuntimeError> {
        let container = self.create_image_container(image, attempt).await?;
        let checked = self
            .check_in_container(&container.name, &image.volumes, paths)
            .await;
        container.remove().await?;
        checked
    }

    /// The kind of a path in a container of an image that declares these volumes.
    pub(super) async fn kind_in_image(
        &self,
        container: &str,
        volumes: &[String],
        path: &str,
    ) -> Result<Option<Kind>, RuntimeError> {
        let kind = self.engine.kind(container, path).await;
        // Newer engines first mount the image's volumes, and fail without a reason.
        if let Some(volume) = volumes.first()
            && let Err(RuntimeError::Unavailable { reason, .. }) = &kind
            && reason.is_empty()
        {
            let reason = format!(
                "{volume} or another volume that the image declares cannot be mounted by the \
                 engine: check whether a part of its path is a link"
            );
            return Err(RuntimeError::InvalidRequest { reason });
        }
        kind
    }

    /// Rejects links, and paths that cannot exist. A path must follow its parents, as in a sorted
    /// set.
    async fn check_in_container(
        &self,
        container: &str,
        volumes: &[String],
        paths: &BTreeSet<PathBuf>,
    ) -> Result<(), RuntimeError> {
        let invalid = |path: &Path, problem: &str| {
            let reason = format!("{} {problem}", path.display());
            Err(RuntimeError::InvalidRequest { reason })
        };
        let (mut missing, mut file): (Option<&Path>, Option<&Path>) = (None, None);
        for path in paths {
            if let Some(file) = file.filter(|file| path.starts_with(file)) {
                let problem = "is not a directory in the image: mount nothing inside of it";
                return invalid(file, problem);
            }
            if path.iter().any(|name| name.len() > COMPONENT_BYTES_MAX) {
                let problem = format!("has a name of more than {COMPONENT_BYTES_MAX} bytes");
                return invalid(path, &problem);
            }
            if missing.is_some_and(|missing| path.starts_with(missing)) {
                continue;
            }
            match self
                .kind_in_image(container, volumes, &path.to_string_lossy())
                .await?
            {
                Some(Kind::Link) => {
                    let problem = "is a link in the image, and files are mounted there: use an \
                        image without this link, another target for a mount, or mount the job's \
                        volumes read-only";
                    return invalid(path, problem);
                }
                Some(Kind::Directory) => {}
                Some(Kind::File | Kind::Other) => file = Some(path),
                None => missing = Some(path),
            }
        }
        Ok(())
    }
}

/// The absolute path without `.` and `..`, as the engine reads it.
fn clean(path: &str) -> PathBuf {
    let mut clean = PathBuf::from("/");
    for component in Path::new(path).components() {
        match component {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir => {
                clean.pop();
            }
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    clean
}

/// These paths and all their parents, except for `/`.
fn with_parents(paths: &[PathBuf]) -> BTreeSet<PathBuf> {
    let all = paths.iter().flat_map(|path| path.ancestors());
    all.filter(|path| path.parent().is_some())
        .map(Path::to_path_buf)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_read_like_the_engine_reads_them() {
        for (path, expected) in [
            ("/data", "/data"),
            ("//data/./x/", "/data/x"),
            ("/a/../data/x", "/data/x"),
            ("../data", "/data"),
            ("data", "/data"),
            ("", "/"),
        ] {
            assert_eq!(clean(path), Path::new(expected), "{path}");
        }
    }

    #[test]
    fn parents_come_before_their_entries() {
        let paths = with_parents(&["/a/b/c".into(), "/a-b".into(), "/a/b".into()]);
        let paths: Vec<_> = paths.iter().map(|path| path.to_string_lossy()).collect();
        assert_eq!(paths, ["/a", "/a/b", "/a/b/c", "/a-b"]);
    }
}
