//! Sets up a [`Sandbox`]: its namespaces and mounts once for PID 1, and its restrictions for each
//! process that PID 1 starts.

use std::cell::Cell;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountPropagationFlags, MoveMountFlags,
    OpenTreeFlags, fsconfig_create, fsconfig_set_string, fsmount, fsopen, mount_change, move_mount,
    open_tree,
};
use rustix::process::{Gid, Uid};
use rustix::thread::{
    ThreadNameSpaceType, UnshareFlags, move_into_thread_name_spaces, set_no_new_privs,
    set_thread_groups, set_thread_res_gid, set_thread_res_uid,
};
use shim::sandbox::{Mount, MountSource, Namespaces, Sandbox};
use shim::status::Record;

use crate::network::SpareNetworks;
use crate::{FAILED, kernel};

/// A sandbox that this process has entered.
pub(crate) struct Isolation {
    sandbox: Sandbox,
    cgroup_files: Vec<File>,
    /// With v2, the directory of its only cgroup, until the program is started.
    pub(crate) cgroup: Cell<Option<File>>,
}

impl Isolation {
    /// Moves this process into the namespaces of the sandbox, and sets up its mounts. Returns the
    /// record of the failure otherwise.
    pub(crate) fn enter(
        sandbox: Sandbox,
        container: Option<&OwnedFd>,
        networks: &SpareNetworks,
    ) -> Result<Isolation, Record> {
        // Paths of the host are opened first, because the sandbox hides them.
        let open = |path| {
            File::options()
                .write(true)
                .open(path)
                .context(Path::display(path))
        };
        let cgroup_files = sandbox.cgroup_files.iter().map(AsRef::as_ref).map(open);
        let cgroup_files = cgroup_files.collect::<io::Result<_>>()?;
        let cgroup = match &sandbox.cgroup_files[..] {
            [file] if file.ends_with("cgroup.procs") => File::open(file.with_file_name("")).ok(),
            _ => None,
        };
        let host_mounts = sandbox.mounts.iter().map(|mount| match &mount.source {
            MountSource::Host(path) => clone_mount(path, mount).map(Some),
            MountSource::Sandbox(_) | MountSource::New { .. } => Ok(None),
        });
        let host_mounts: Vec<_> = host_mounts.collect::<io::Result<_>>()?;
        enter_namespaces(&sandbox, container, networks).context("cannot create namespaces")?;
        for (mount, host_mount) in sandbox.mounts.iter().zip(host_mounts) {
            attach(mount, host_mount)?;
        }
        Ok(Isolation {
            sandbox,
            cgroup_files,
            cgroup: Cell::new(cgroup),
        })
    }

    /// The user and group of the job.
    pub(crate) fn owner(&self) -> (Uid, Gid) {
        let Sandbox { uid, gid, .. } = self.sandbox;
        (Uid::from_raw(uid), Gid::from_raw(gid))
    }

    /// Makes this process, a child of PID 1, a process of the job.
    pub(crate) fn restrict(&self, is_in_cgroup: bool) -> io::Result<()> {
        let sandbox = &self.sandbox;
        for mut file in self.cgroup_files.iter().filter(|_| !is_in_cgroup) {
            file.write_all(b"0").context("cannot join the cgroup")?;
        }
        if sandbox.namespaces == Namespaces::Container {
            kernel::unshare(UnshareFlags::NEWCGROUP)?;
        }
        for limit in &sandbox.rlimits {
            kernel::set_rlimit(*limit).context("cannot set a resource limit")?;
        }
        kernel::new_session_keyring().context("cannot create a session keyring")?;
        // Opened as root: the files in `/proc/self` of this process never belong to the user.
        let apparmor = sandbox.apparmor_profile.as_ref().map(|profile| {
            let file = File::options().write(true).open(APPARMOR_LABEL);
            file.map(|file| (file, format!("changeprofile {profile}")))
        });
        if let Some((mut file, command)) = apparmor.transpose().context(APPARMOR_LABEL)? {
            file.write_all(command.as_bytes()).context(APPARMOR_LABEL)?;
        }
        let (uid, gid) = self.owner();
        let groups: Vec<Gid> = sandbox.groups.iter().copied().map(Gid::from_raw).collect();
        set_thread_groups(&groups)?;
        set_thread_res_gid(gid, gid, gid)?;
        set_thread_res_uid(uid, uid, uid)?;
        set_no_new_privs(true)?;
        for filter in &sandbox.seccomp_filters {
            kernel::install_seccomp_filter(filter).context("cannot install the seccomp filter")?;
        }
        Ok(())
    }
}

/// The file through which a process changes its AppArmor profile.
const APPARMOR_LABEL: &str = "/proc/self/attr/apparmor/current";

fn enter_namespaces(
    sandbox: &Sandbox,
    container: Option<&OwnedFd>,
    networks: &SpareNetworks,
) -> io::Result<()> {
    let always = UnshareFlags::NEWNS | UnshareFlags::NEWIPC;
    match &sandbox.namespaces {
        Namespaces::Host {
            hostname,
            host_network,
        } => {
            kernel::unshare(always | UnshareFlags::NEWUTS)?;
            rustix::system::sethostname(hostname.as_bytes())?;
            if !host_network {
                networks.enter(sandbox.uid)?;
            }
        }
        Namespaces::Container => {
            let container = container.ok_or_else(|| io::Error::other("no container"))?;
            let shared = ThreadNameSpaceType::MOUNT
                | ThreadNameSpaceType::NETWORK
                | ThreadNameSpaceType::HOST_NAME_AND_NIS_DOMAIN_NAME;
            move_into_thread_name_spaces(container.as_fd(), shared)?;
            kernel::unshare(always)?;
            if let Some(hostname) = &sandbox.hostname {
                kernel::unshare(UnshareFlags::NEWUTS)?;
                rustix::system::sethostname(hostname.as_bytes())?;
            }
        }
    }
    // Unmounts on the host still propagate into the sandbox, but nothing propagates out.
    let propagation = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    Ok(mount_change("/", propagation)?)
}

/// Creates a detached copy of the mounts at `path`.
fn clone_mount(path: &Path, mount: &Mount) -> io::Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_RECURSIVE;
    let tree = open_tree(CWD, path, flags).context(path.display())?;
    kernel::set_mount_attributes(tree.as_fd(), mount.attributes).context(path.display())?;
    Ok(tree)
}

fn attach(mount: &Mount, host_mount: Option<OwnedFd>) -> Result<(), Record> {
    let what = format!("cannot mount at {}", mount.target.display());
    let detached = detached_mount(mount, host_mount).context(&what)?;
    if mount.create_target {
        fs::create_dir_all(&mount.target).context(&what)?;
    }
    // Users control links in images and in volumes, and could cover any path with them.
    let (flags, resolve) = (OFlags::PATH | OFlags::CLOEXEC, ResolveFlags::NO_SYMLINKS);
    let target = match openat2(CWD, &mount.target, flags, Mode::empty(), resolve) {
        Err(Errno::LOOP | Errno::NOENT | Errno::NOTDIR) => {
            let reason = format!("{what}: the path is missing or contains a symbolic link");
            return Err(Record::StartFailed {
                code: FAILED,
                reason,
            });
        }
        result => result.context(&what)?,
    };
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    Ok(move_mount(&detached, "", &target, "", flags).context(&what)?)
}

fn detached_mount(mount: &Mount, host_mount: Option<OwnedFd>) -> io::Result<OwnedFd> {
    Ok(match (&mount.source, host_mount) {
        (_, Some(detached)) => detached,
        (MountSource::Host(path) | MountSource::Sandbox(path), None) => clone_mount(path, mount)?,
        (MountSource::New { kind, options }, None) => {
            let config = fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
            fsconfig_set_string(&config, "source", kind)?;
            for (name, value) in options {
                fsconfig_set_string(&config, name, value)?;
            }
            fsconfig_create(&config)?;
            let attributes = MountAttrFlags::from_bits_retain(mount.attributes);
            fsmount(&config, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?
        }
    })
}

/// Adds what has failed to an error, which reaches `goagent` as text.
trait Context<T> {
    fn context(self, what: impl Display) -> io::Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn context(self, what: impl Display) -> io::Result<T> {
        self.map_err(|error| io::Error::other(format!("{what}: {}", error.into())))
    }
}
