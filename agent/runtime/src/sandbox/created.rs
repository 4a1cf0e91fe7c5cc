//! A sandbox that this process has created, and its place on the host.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use agent_core::attempt_dir::AttemptDir;
use agent_core::cpu_set::CpuSet;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::StartInfo;
use tokio::time::timeout;

use super::cgroup::Cgroup;
use super::slot::{self, IDLE_TIMEOUT, Kind, Slot};
use super::{SandboxInfo, Sandboxes, TMP, unavailable};
use crate::shim::{Connection, LaunchSpec, ShimState, ShimStatus, SlotFiles};
use crate::usage::{CgroupPaths, OpenFiles};

/// The cgroup and the `/tmp` of an attempt: those of a slot, or its own.
pub(crate) struct Place {
    pub(crate) cgroup: Cgroup,
    pub(crate) tmp: PathBuf,
    kind: Kind,
    slot: Option<Slot>,
}

/// How to start a sandboxed attempt.
pub(crate) struct SandboxSpec {
    pub(crate) launch: LaunchSpec,
    pub(crate) place: Place,
    pub(crate) start_info: StartInfo,
    /// A pidfd of the container whose namespaces it joins.
    pub(crate) container: Option<Arc<OwnedFd>>,
}

/// An attempt that this process has created.
pub(super) struct Created {
    pub(super) launch: LaunchSpec,
    pub(super) info: SandboxInfo,
    pub(super) container: Option<Arc<OwnedFd>>,
    kind: Kind,
    tmp: PathBuf,
    /// Empty once it was passed on or deleted. Locked during calls that block.
    slot: Mutex<Option<Slot>>,
    pub(super) has_left_slot: AtomicBool,
    /// Those of its slot, once they no longer count for the previous task.
    cgroup_files: Mutex<Weak<OpenFiles>>,
    /// Its status, once that cannot change.
    pub(super) exited: OnceLock<ShimStatus>,
    /// Only its status file is left.
    pub(super) is_released: AtomicBool,
    /// The CPUs to start it on; empty: all.
    pub(super) cpus: tokio::sync::watch::Sender<CpuSet>,
    /// The connection to the shim of its slot, and whether that was seen to be idle.
    shim: Mutex<Option<(Connection, bool)>>,
    /// A shim that waits for its turn, and the CPUs that its slot has.
    pub(super) waiting: Mutex<Option<(Connection, CpuSet)>>,
}

impl Sandboxes {
    /// Gives an attempt a slot if another task may follow it. Creates nothing.
    pub(crate) fn place(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
        kind: Kind,
    ) -> Place {
        let is_task = assignment.array.is_some() && assignment.hosts().is_empty();
        let has_slot = is_task || kind.job.is_none();
        let slot = has_slot.then(|| self.slots.take(&self.shims, &kind));
        let shim = self.shims.shim(attempt_dir);
        let of_slot = slot.as_ref().and_then(Slot::cgroup);
        Place {
            cgroup: of_slot.unwrap_or_else(|| kind.parent.child(shim.name())),
            tmp: match &slot {
                Some(slot) => slot.files.path(TMP),
                None => shim.path(TMP),
            },
            kind,
            slot,
        }
    }
}

impl Place {
    pub(crate) fn slot(&self) -> Option<&Arc<SlotFiles>> {
        self.slot.as_ref().map(|slot| &slot.files)
    }
}

impl Created {
    pub(super) fn new(spec: SandboxSpec) -> Result<Arc<Created>, RuntimeError> {
        let (mut launch, mut place) = (spec.launch, spec.place);
        let info = SandboxInfo {
            slot: place.slot().map(|files| files.name().into()),
            cgroup: place.cgroup,
            start_info: spec.start_info,
            is_released: false,
        };
        let metadata = serde_json::to_vec(&info);
        launch.metadata = metadata.map_err(|error| unavailable("create", &error))?;
        launch.launch.oom_counters = info.cgroup.oom_counter().into_iter().collect();
        if let Some(slot) = &mut place.slot
            && let Some(sandbox) = &launch.launch.sandbox
        {
            let shared = sandbox
                .mounts
                .iter()
                .take(launch.launch.shared_mounts.unwrap_or(0));
            let own = Some((sandbox.uid, shared.map(|it| it.target.clone()).collect()));
            if slot.sandbox != own {
                (slot.sandbox, slot.shim) = (own, None);
            }
        }
        Ok(Arc::new(Created {
            launch,
            info,
            container: spec.container,
            kind: place.kind,
            tmp: place.tmp,
            slot: Mutex::new(place.slot),
            has_left_slot: AtomicBool::new(false),
            cgroup_files: Mutex::default(),
            exited: OnceLock::new(),
            is_released: AtomicBool::new(false),
            cpus: Default::default(),
            shim: Mutex::default(),
            waiting: Mutex::default(),
        }))
    }

    /// The launch with its cpuset, which replaces that of its container.
    pub(super) fn launch_spec(&self) -> LaunchSpec {
        let mut spec = self.launch.clone();
        if !self.cpus.borrow().is_empty()
            && let Some(dir) = self.info.cgroup.separate_cpuset()
            && let Some(sandbox) = &mut spec.launch.sandbox
        {
            sandbox
                .cgroup_files
                .retain(|file| file.parent() != dir.parent());
            sandbox.cgroup_files.push(dir.join("tasks"));
        }
        spec
    }

    /// The shim of the previous task of its slot. Without one, the slot expects a new shim.
    pub(super) fn take_kept_shim(&self) -> Option<Connection> {
        let mut slot = self.slot();
        let slot = slot.as_mut()?;
        let kept = slot.shim.take().filter(Connection::is_open);
        if kept.is_none() {
            slot.forget_shim();
        }
        kept
    }

    /// Creates its directories. Returns the paths that its slot has kept. Blocking.
    pub(super) fn prepare(&self) -> io::Result<Vec<PathBuf>> {
        let mut kept = Vec::new();
        if self.info.slot.is_some() {
            let mut slot = self.slot();
            let slot = slot.as_mut().ok_or(io::ErrorKind::NotFound)?;
            kept = slot.begin_task(&self.info.cgroup)?;
            *self.cgroup_files() = Arc::downgrade(&slot.cgroup_files);
            let sandbox = self.launch.launch.sandbox.iter();
            let files = sandbox.flat_map(|sandbox| &sandbox.cgroup_files);
            let is_of_container = |file: &&PathBuf| {
                file.parent()
                    .is_some_and(|dir| dir.ends_with(&self.kind.parent.0))
            };
            kept.extend(files.filter(is_of_container).cloned());
        } else {
            slot::create_tmp(&self.tmp)?;
            let cgroup = &self.info.cgroup;
            cgroup.create(&self.kind.limits, self.kind.pids_max, None)?;
        }
        let cpus = self.cpus.borrow().clone();
        if !cpus.is_empty() {
            self.set_cpus(&cpus)?;
        }
        Ok(kept)
    }

    /// Changes its cpuset. Blocking.
    pub(super) fn set_cpus(&self, cpus: &CpuSet) -> io::Result<()> {
        match &mut *self.slot() {
            Some(slot) => slot.set_cpus(&self.info.cgroup, cpus),
            None if self.info.slot.is_some() => Ok(()),
            None => self.info.cgroup.set_cpus(cpus),
        }
    }

    /// `None` while the cgroup of its slot is that of another task.
    pub(super) fn cgroup(&self) -> Option<CgroupPaths> {
        let mut paths = self.info.cgroup.paths().ok()?;
        if self.info.slot.is_some() {
            let files = self.cgroup_files().clone();
            if files.strong_count() == 0 {
                return None;
            }
            paths.slot = Some(files);
        }
        Some(paths)
    }

    fn cgroup_files(&self) -> MutexGuard<'_, Weak<OpenFiles>> {
        self.cgroup_files
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn slot(&self) -> MutexGuard<'_, Option<Slot>> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn shim(&self) -> MutexGuard<'_, Option<(Connection, bool)>> {
        self.shim.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The shim of an attempt that has exited, if it can run another.
    pub(super) async fn idle_shim(&self) -> Option<Connection> {
        let (mut connection, is_idle) = self.shim().take()?;
        (is_idle || timeout(IDLE_TIMEOUT, connection.wait_idle()).await == Ok(true))
            .then_some(connection)
    }

    pub(super) fn remember(&self, status: &ShimStatus) {
        if matches!(status.state, ShimState::Exited(_)) {
            self.exited.get_or_init(|| status.clone());
        }
    }
}
