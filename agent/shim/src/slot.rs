//! The namespaces and mounts of a sandbox, which its shim may keep for further tasks (ADR 46).
//!
//! Each task has a new IPC namespace and its own mounts. The other namespaces are used again only
//! if no process, socket or file in memory is left in them.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::{UnixListener, UnixStream};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::mount::{MountPropagationFlags, mount_change};
use rustix::thread::{
    LinkNameSpaceType, ThreadNameSpaceType, UnshareFlags, move_into_link_name_space,
    move_into_thread_name_spaces,
};
use shim::sandbox::{Mount, MountSource, Namespaces, Rlimit, Sandbox};
use shim::status::Record;

use crate::context::Context;
use crate::host_files::HostFiles;
use crate::isolation::Isolation;
use crate::mounts::{Attached, Opened};
use crate::network::{Counters, SpareNetworks};
use crate::{kernel, seccomp};

const MOUNT_NAMESPACE: &str = "/proc/self/ns/mnt";
/// Sets the next process id in the PID namespace of the writer.
const LAST_PID: &str = "/proc/sys/kernel/ns_last_pid";
/// The only shared mount in memory to which a job can write.
const SHARED_MEMORY: &str = "/dev/shm";

/// The sandbox of a shim that the fork server has started.
pub(crate) struct Slot<'a> {
    networks: &'a SpareNetworks,
    /// Those of the shim, which a task need not set again.
    rlimits: &'a [Rlimit],
    pub(crate) files: HostFiles,
    /// The user, if it has a network namespace of its own.
    network_owner: Option<u32>,
    /// Set if further tasks may follow.
    shared: Option<Shared>,
    /// The mounts of the current task.
    own_mounts: Vec<Attached>,
    /// Set between two tasks.
    pub(crate) listener: Option<UnixListener>,
}

/// What the first task has set up for all.
struct Shared {
    host_namespace: File,
    namespace: File,
    last_pid: File,
    /// Those of its own network namespace.
    counters: Option<Counters>,
    mounts: Vec<(Attached, Source)>,
    /// The filters that the processes of a task do not inherit.
    seccomp_filters: Vec<Vec<u8>>,
}

/// Device and inode of a mounted path of the host.
type Source = Option<(u64, u64)>;

impl<'a> Slot<'a> {
    pub(crate) fn new(networks: &'a SpareNetworks, rlimits: &'a [Rlimit]) -> Slot<'a> {
        Slot {
            networks,
            rlimits,
            files: HostFiles::default(),
            network_owner: None,
            shared: None,
            own_mounts: Vec::new(),
            listener: None,
        }
    }

    /// Moves this process from the mounts of the host into a sandbox. `shared_mounts` is
    /// [`shim::launch::Launch::shared_mounts`].
    pub(crate) fn enter(
        &mut self,
        sandbox: Sandbox,
        shared_mounts: Option<usize>,
        container: Option<&OwnedFd>,
    ) -> Result<Isolation, Record> {
        let mut isolation = Isolation::open(sandbox, &mut self.files)?;
        let sandbox = &mut isolation.sandbox;
        sandbox
            .rlimits
            .retain(|limit| !self.rlimits.contains(limit));
        let (shared, own) = sandbox
            .mounts
            .split_at(shared_mounts.unwrap_or(0).min(sandbox.mounts.len()));
        let own = own
            .iter()
            .map(Opened::new)
            .collect::<io::Result<Vec<_>>>()?;
        match &mut self.shared {
            Some(existing) => existing.enter(shared, &self.files)?,
            None => self.create(sandbox, shared, container)?,
        }
        let hostname = match &sandbox.namespaces {
            Namespaces::Host { hostname, .. } => Some(hostname),
            Namespaces::Container => sandbox.hostname.as_ref(),
        };
        if let Some(hostname) = hostname {
            rustix::system::sethostname(hostname.as_bytes()).context("cannot set the host name")?;
        }
        self.own_mounts = own
            .into_iter()
            .map(Opened::attach)
            .collect::<Result<_, _>>()?;
        if let Some(shared) = &self.shared {
            sandbox.seccomp_filters.clone_from(&shared.seccomp_filters);
        }
        Ok(isolation)
    }

    fn create(
        &mut self,
        sandbox: &Sandbox,
        shared: &[Mount],
        container: Option<&OwnedFd>,
    ) -> Result<(), Record> {
        // Without these files, the slot has a single task.
        let of_host = shared.first().and_then(|_| {
            File::open(MOUNT_NAMESPACE)
                .ok()
                .zip(File::options().write(true).open(LAST_PID).ok())
        });
        let opened = shared
            .iter()
            .map(|mount| Ok((Opened::new(mount)?, source(mount)?)))
            .collect::<io::Result<Vec<_>>>()?;
        enter_namespaces(sandbox, container, self.networks).context("cannot create namespaces")?;
        self.network_owner = sandbox.has_own_network().then_some(sandbox.uid);
        let mounts = opened
            .into_iter()
            .map(|(mount, source)| Ok((mount.attach()?, source)))
            .collect::<Result<_, Record>>()?;
        if let Some((host_namespace, last_pid)) = of_host {
            self.shared = Some(Shared {
                host_namespace,
                namespace: File::open(MOUNT_NAMESPACE)?,
                last_pid,
                counters: self.network_owner.and_then(|_| Counters::open().ok()),
                mounts,
                seccomp_filters: seccomp::install_shared(&sandbox.seccomp_filters)
                    .context("cannot install the seccomp filter")?,
            });
        }
        Ok(())
    }

    /// Removes what belongs to a task whose processes have all exited, and returns to the mounts of
    /// the host. False if no other task may follow.
    pub(crate) fn leave(&mut self) -> bool {
        self.shared.as_ref().is_some_and(|shared| {
            self.own_mounts
                .iter()
                .rev()
                .all(|mount| mount.detach().is_ok())
                && fs::read_dir(SHARED_MEMORY).is_ok_and(|mut files| files.next().is_none())
                && (self.network_owner.is_none() || shared.counters.iter().any(Counters::are_zero))
                && kernel::unshare(UnshareFlags::NEWIPC).is_ok()
                && shared.last_pid.write_all_at(b"1", 0).is_ok()
                && enter_mounts(&shared.host_namespace).is_ok()
        })
    }

    /// Waits for the next launch.
    pub(crate) fn wait_for(&self, agent: &UnixStream) {
        while let Some(listener) = &self.listener {
            let mut sources = [
                PollFd::new(agent, PollFlags::IN),
                PollFd::new(listener, PollFlags::IN),
            ];
            let has_failed = poll(&mut sources, None).is_err();
            self.refuse_requests();
            if has_failed || !sources[0].revents().is_empty() {
                return;
            }
        }
    }

    /// Closes late connections, so that no signal or session for one task reaches the next.
    pub(crate) fn refuse_requests(&self) {
        while self
            .listener
            .iter()
            .any(|listener| listener.accept().is_ok())
        {}
    }

    /// Passes its network namespace on to another slot, after its last task.
    pub(crate) fn close(&mut self) {
        if let Some(uid) = self.network_owner.take() {
            // The offer is refused while enough spare network namespaces are waiting.
            let _ = self.networks.offer(uid);
        }
    }
}

impl Shared {
    /// Replaces the mounts whose directory `goagent` could not pass on.
    fn enter(&mut self, mounts: &[Mount], files: &HostFiles) -> Result<(), Record> {
        let mut replaced = Vec::new();
        for (mount, (attached, old)) in mounts.iter().zip(&mut self.mounts) {
            if matches!(&mount.source, MountSource::Host(path) if files.is_kept(path)) {
                continue;
            }
            let new = source(mount)?;
            if std::mem::replace(old, new) != new {
                replaced.push((attached, Opened::new(mount)?));
            }
        }
        enter_mounts(&self.namespace)?;
        for (attached, opened) in replaced {
            attached.detach()?;
            *attached = opened.attach()?;
        }
        Ok(())
    }
}

fn source(mount: &Mount) -> io::Result<Source> {
    let MountSource::Host(path) = &mount.source else {
        return Ok(None);
    };
    let file = fs::metadata(path).context(path.display())?;
    Ok(Some((file.dev(), file.ino())))
}

fn enter_mounts(namespace: &File) -> io::Result<()> {
    Ok(move_into_link_name_space(
        namespace.as_fd(),
        Some(LinkNameSpaceType::Mount),
    )?)
}

fn enter_namespaces(
    sandbox: &Sandbox,
    container: Option<&OwnedFd>,
    networks: &SpareNetworks,
) -> io::Result<()> {
    let always = UnshareFlags::NEWNS | UnshareFlags::NEWIPC;
    match &sandbox.namespaces {
        Namespaces::Host { host_network, .. } => {
            kernel::unshare(always | UnshareFlags::NEWUTS)?;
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
            if sandbox.hostname.is_some() {
                kernel::unshare(UnshareFlags::NEWUTS)?;
            }
        }
    }
    // Unmounts on the host still propagate into the sandbox, but nothing propagates out.
    let propagation = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    mount_change("/", propagation)?;
    if sandbox.namespaces != Namespaces::Container {
        // A job can do without.
        let _ = crate::mounts::detach_host_scratch(&sandbox.mounts);
    }
    Ok(())
}
