//! The isolation of an attempt that no container engine sets up: namespaces, mounts, cgroup and
//! credentials. The `process` runtime and warm containers use it.

use std::path::PathBuf;

use rustix::mount::MountAttrFlags;
use serde::{Deserialize, Serialize};

/// Attribute of a [`Mount`]: no writes.
pub const READ_ONLY: u32 = MountAttrFlags::MOUNT_ATTR_RDONLY.bits();
/// Attribute of a [`Mount`]: set-user-ID bits have no effect.
pub const NOSUID: u32 = MountAttrFlags::MOUNT_ATTR_NOSUID.bits();
/// Attribute of a [`Mount`]: no access to devices.
pub const NODEV: u32 = MountAttrFlags::MOUNT_ATTR_NODEV.bits();
/// Attribute of a [`Mount`]: no execution of programs.
pub const NOEXEC: u32 = MountAttrFlags::MOUNT_ATTR_NOEXEC.bits();

/// Isolation of one attempt. It always has new PID, mount and IPC namespaces, no capabilities, and
/// no way to gain privileges. PID 1 stays root and outside the cgroup; every process that it starts
/// is restricted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sandbox {
    /// The other namespaces.
    pub namespaces: Namespaces,
    /// Changes to the mount namespace, in this order.
    pub mounts: Vec<Mount>,
    /// A process joins the attempt's cgroups by writing `0` to each of these files.
    pub cgroup_files: Vec<PathBuf>,
    /// User id.
    pub uid: u32,
    /// Group id.
    pub gid: u32,
    /// Supplementary group ids.
    pub groups: Vec<u32>,
    /// Resource limits that differ from those of `goagent`.
    pub rlimits: Vec<Rlimit>,
    /// Seccomp filters as arrays of `struct sock_filter`, in the order of their installation.
    pub seccomp_filters: Vec<Vec<u8>>,
    /// Name of the AppArmor profile.
    pub apparmor_profile: Option<String>,
    /// With [`Namespaces::Container`]: a host name that replaces the container's.
    #[serde(default, with = "versioned::Since::<2>")]
    pub hostname: Option<String>,
}

impl Sandbox {
    /// True if it has a network namespace of its own.
    pub fn has_own_network(&self) -> bool {
        matches!(self.namespaces, Namespaces::Host { host_network, .. } if !host_network)
    }
}

/// Where the file system, the network and the host name of a sandbox come from.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Namespaces {
    /// The host's files.
    Host {
        /// The host name of the attempt.
        hostname: String,
        /// Shares the host's network. Otherwise the attempt has only a loopback interface.
        host_network: bool,
    },
    /// Those of a container, given by a pidfd of its PID 1 in
    /// [`crate::launch::LaunchFiles::namespaces`]. The attempt is killed if that process exits.
    Container,
}

/// A change to the mount namespace.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mount {
    /// The path as the job sees it. It must not contain a symbolic link.
    pub target: PathBuf,
    /// What appears there.
    pub source: MountSource,
    /// Attributes that are added: a combination of [`READ_ONLY`] and the others.
    pub attributes: u32,
    /// Creates `target` as a directory first. Only for paths that the job could not yet write to.
    pub create_target: bool,
}

impl Mount {
    /// Shows the host's path `source` at `target`.
    pub fn bind(source: impl Into<PathBuf>, target: impl Into<PathBuf>, attributes: u32) -> Mount {
        Mount::with_source(MountSource::Host(source.into()), target, attributes)
    }

    /// Mounts a new file system of the type `kind` at `target`.
    pub fn new(
        kind: &str,
        options: &[(&str, &str)],
        target: impl Into<PathBuf>,
        attributes: u32,
    ) -> Mount {
        let options = options.iter().map(|&(name, it)| (name.into(), it.into()));
        let (kind, options) = (kind.into(), options.collect());
        Mount::with_source(MountSource::New { kind, options }, target, attributes)
    }

    /// Shows `source` at `target`.
    pub fn with_source(source: MountSource, target: impl Into<PathBuf>, attributes: u32) -> Mount {
        Mount {
            target: target.into(),
            source,
            attributes,
            create_target: false,
        }
    }
}

/// What a [`Mount`] shows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MountSource {
    /// A path of the host, with the mounts below it.
    Host(PathBuf),
    /// A path of the sandbox, after the earlier mounts.
    Sandbox(PathBuf),
    /// A new file system.
    New {
        /// Its type, such as `tmpfs`.
        kind: String,
        /// Its options and their values.
        options: Vec<(String, String)>,
    },
    /// Like `Host`, for a path that users may control. It must not contain a symbolic link.
    HostWithoutLinks(#[serde(with = "versioned::VariantSince::<5>")] PathBuf),
}

/// A resource limit of getrlimit(2).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rlimit {
    /// The number of the resource.
    pub resource: u32,
    /// The soft limit.
    pub soft: u64,
    /// The hard limit.
    pub hard: u64,
}
