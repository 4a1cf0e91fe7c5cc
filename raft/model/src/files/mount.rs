//! Host directories that volumes may not expose, and container paths that they may not cover.
//!
//! Heads check this when an administrator creates a volume, agents again before they mount one.

use alloc::format;
use alloc::string::String;

use crate::limits;

/// Host directories that no volume may expose: kernel files, devices, control sockets of services,
/// and the data of container engines and of `goagent`.
const DENIED_HOST_PATHS: [&str; 9] = [
    "/proc",
    "/sys",
    "/dev",
    "/run",
    "/var/run",
    "/boot",
    "/var/lib/docker",
    "/var/lib/containerd",
    "/var/lib/godocker",
];

/// Container paths that no volume may cover: system directories, init, job directory, secrets.
const RESERVED_MOUNT_PATHS: [&str; 6] = [
    "/proc",
    "/sys",
    "/dev",
    "/.godocker",
    "/mnt/go-docker",
    "/run/secrets",
];

/// Files that engines mount into a container.
pub const ENGINE_MOUNT_PATHS: [&str; 6] = [
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/run/.containerenv",
];

/// Returns why a host directory must not be exposed to jobs; `None` if it may be.
pub fn denied_host_path(path: &str) -> Option<String> {
    invalid_path(path, &DENIED_HOST_PATHS).or_else(|| {
        let denied = DENIED_HOST_PATHS
            .iter()
            .find(|denied| is_inside(denied, path))?;
        Some(format!("must not contain {denied}"))
    })
}

/// Returns why a container path is not a valid mount point; `None` if it is valid.
pub fn reserved_mount_path(path: &str) -> Option<String> {
    invalid_path(path, &RESERVED_MOUNT_PATHS)
}

/// Returns why a part of the working directory cannot be mounted at a container path. Nothing may
/// be mounted inside it, because the job can write to it.
pub fn invalid_work_target(path: &str) -> Option<String> {
    reserved_mount_path(path).or_else(|| {
        let mut others = RESERVED_MOUNT_PATHS.iter().chain(&ENGINE_MOUNT_PATHS);
        let other = others.find(|other| overlaps(other, path))?;
        Some(format!("must not be or contain {other}"))
    })
}

/// True if the paths are equal, or one is inside the other.
pub fn overlaps(one: &str, other: &str) -> bool {
    is_inside(one, other) || is_inside(other, one)
}

fn invalid_path(path: &str, denied: &[&str]) -> Option<String> {
    let is_forbidden = |c: char| c.is_control() || c == ':';
    let has_parent_dir = path.split('/').any(|component| component == "..");
    if !path.starts_with('/')
        || has_parent_dir
        || path.len() > limits::TEXT_BYTES_MAX
        || path.contains(is_forbidden)
    {
        return Some("must be an absolute path without `..` and `:`".into());
    }
    (components(path).next().is_none() || denied.iter().any(|parent| is_inside(path, parent)))
        .then(|| format!("must not be `/` or inside one of {}", denied.join(", ")))
}

fn is_inside(path: &str, parent: &str) -> bool {
    components(parent).eq(components(path).take(components(parent).count()))
}

/// The normalized components of a path: `//` and `/./` must not bypass the check.
fn components(path: &str) -> impl Iterator<Item = &str> {
    path.split('/')
        .filter(|component| !component.is_empty() && *component != ".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_directories_are_denied() {
        for path in [
            "/srv/data",
            "/home/$USER",
            "/var/lib/dockers",
            "/data",
            "/procs",
            "/srv/",
            "/srv//a",
        ] {
            assert_eq!(denied_host_path(path), None, "{path}");
        }
        for path in [
            "",
            "/",
            "//",
            "/.",
            "srv",
            "/srv/../etc",
            "/a:/b",
            "/a\0",
            "/proc",
            "/proc/1/root",
            "//proc",
            "/./proc",
            "/run/docker.sock",
            "/var/run",
            "/dev/sda",
            "/var",
            "/var/lib/",
            "/var/lib/godocker/tls",
            "/var/lib/docker/volumes",
        ] {
            assert!(denied_host_path(path).is_some(), "{path:?}");
        }
        assert_eq!(reserved_mount_path("/run"), None);
        for path in [
            "/",
            "/mnt/go-docker/x",
            "/run/secrets",
            "//proc",
            "/./proc",
            "/proc/sys",
            "/.godocker",
        ] {
            assert!(reserved_mount_path(path).is_some(), "{path:?}");
        }
    }
}
