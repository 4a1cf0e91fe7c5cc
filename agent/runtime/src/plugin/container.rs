//! The containers of a plugin. Each has a name that is never used again, and a directory with that
//! name for its shim. So a request that is executed late cannot affect another container.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use agent_core::attempt_dir::AttemptDir;
use agent_core::clock;
use agent_core::runtime_error::RuntimeError;
use model::sessions::PortBinding;
use model::{FencingToken, JobId};

use super::protocol::{Container, Limits, List, Mount, Remove, User};
use super::{ContainerInfo, PluginRuntime};
use crate::container::{LABEL_DIRECTORY, PIDS_MAX, cluster_prefix};
use crate::docker::stats::start_slice;
use crate::shim::container::{LaunchListener, entrypoint};
use crate::shim::{Connection, MOUNT_POINT, ignore_missing, io_error};
use crate::{Runtime, blocking};

/// The beginning of the names of all containers.
const NAME_PREFIX: &str = "gd-";
/// The subdirectory of the shims with the directories of containers.
const CONTAINERS_DIR: &str = "plugin";
/// The limits of the probe's container.
const PROBE_LIMITS: Limits = Limits {
    millicpus: 1_000,
    memory_bytes: 32 << 20,
    pids: PIDS_MAX,
};

/// The name of a new container. Until it is dropped, the container is not stale.
pub(super) struct NewName<'a> {
    runtime: &'a PluginRuntime,
    pub(super) name: String,
}

/// A container whose shim waits for its launch message.
pub(super) struct RunningContainer {
    pub(super) connection: Connection,
    /// The process id of the shim on the host.
    pub(super) pid: u32,
    pub(super) ports: Vec<PortBinding>,
}

impl Drop for NewName<'_> {
    fn drop(&mut self) {
        self.runtime.local_state().starting.remove(&self.name);
    }
}

impl PluginRuntime {
    pub(super) fn new_name(&self, attempt_dir: &AttemptDir) -> NewName<'_> {
        let mut local_state = self.local_state();
        // From the clock, so that it differs from the numbers of earlier agents.
        let number = clock::now().0.max(local_state.last_number + 1);
        local_state.last_number = number;
        let (cluster, attempt) = (cluster_prefix(self.config.cluster), attempt_dir.name());
        let name = format!("{NAME_PREFIX}{cluster}-{attempt}-{number:x}");
        local_state.starting.insert(name.clone());
        NewName {
            runtime: self,
            name,
        }
    }

    /// Starts a container with a shim in the attempt's cgroup, and waits until the shim connects.
    pub(super) async fn run_container(
        &self,
        name: &str,
        mut container: Container,
        owner: Option<model::users::UserName>,
        attempt_dir: &AttemptDir,
    ) -> Result<RunningContainer, RuntimeError> {
        let dir = self.containers_dir().join(name);
        let (shims, source) = (self.shims.clone(), dir.clone());
        blocking("run", move || {
            fs::create_dir_all(&source).map_err(|error| io_error(&source, error))?;
            shims.create_mount_source(&source, owner.as_ref())
        })
        .await?;
        let listener = LaunchListener::bind(&dir)?;
        let attempt = attempt_dir.attempt;
        if let Some(slice) = self.groups.slice(attempt) {
            start_slice(&slice, attempt).await;
        }
        container.name = name.into();
        container.labels = self.labels();
        container.argv = entrypoint(shim::MODE_INIT);
        container.cgroup_parent = self.groups.parent(attempt).unwrap_or_default();
        container.mounts.push(Mount {
            source: dir.to_string_lossy().into_owned(),
            target: MOUNT_POINT.into(),
            read_only: true,
        });
        let mut ports = self.call(&container).await?.ports;
        ports.retain(|port| container.ports.contains(&port.container));
        ports.sort_unstable();
        ports.dedup_by_key(|port| port.container);
        let connection = listener.accept().await?;
        let pid = connection.0.peer_cred().ok().and_then(|peer| peer.pid());
        let pids = self.cgroup(attempt_dir).map(|cgroup| cgroup.pids());
        match pid.map(i32::cast_unsigned).zip(pids) {
            Some((pid, pids)) if pids.contains(&pid) => Ok(RunningContainer {
                connection,
                pid,
                ports,
            }),
            Some(_) | None => Err(RuntimeError::Unavailable {
                call: "run",
                reason: format!(
                    "the plugin has started the container outside of its cgroup_parent, {}",
                    container.cgroup_parent
                ),
            }),
        }
    }

    /// Kills and removes a container and its directory. Succeeds if they do not exist.
    pub(super) async fn remove_container(&self, name: &str) -> Result<(), RuntimeError> {
        let dir = self.containers_dir().join(name);
        // First, so that failed starts leave no directories while the plugin does not work.
        ignore_missing(fs::remove_dir_all(&dir)).map_err(|error| io_error(&dir, error))?;
        self.call(&Remove { name }).await.map(drop)
    }

    /// Removes the containers that belong to no attempt, and returns their names.
    pub(super) async fn remove_stale_containers(&self) -> Result<Vec<String>, RuntimeError> {
        let labels = self.labels();
        let mut stale = BTreeSet::from_iter(self.call(&List { labels }).await?.names);
        let dirs = fs::read_dir(self.containers_dir()).into_iter().flatten();
        stale.extend(dirs.filter_map(|entry| entry.ok()?.file_name().into_string().ok()));
        // Labels alone prove nothing, because a container inherits those of its image.
        stale.retain(|name| name.starts_with(NAME_PREFIX) && !name.contains('/'));
        // In this order, because a container gets its status file while it is starting.
        stale = &stale - &self.local_state().starting;
        for attempt_ref in self.shims.list()? {
            let status = self.shims.shim_of(attempt_ref).status()?;
            if let Some(info) = status.as_ref().and_then(ContainerInfo::of) {
                stale.remove(&info.start_info.container);
            }
        }
        for name in &stale {
            self.remove_container(name).await?;
        }
        Ok(stale.into_iter().collect())
    }

    /// Starts and removes a container with an empty file system.
    pub(super) async fn probe_plugin(&self) -> Result<(), RuntimeError> {
        // No job has the id 0. Agents that share a host need different cgroups.
        let node = u32::try_from(self.config.node.0).unwrap_or(u32::MAX);
        let attempt_dir = AttemptDir {
            attempt: JobId(0).task().attempt(node),
            fencing_token: FencingToken(0),
            dir: PathBuf::new(),
        };
        let (uid, gid) = self.config.default_ids;
        let container = Container {
            user: User {
                name: "nobody".into(),
                home: "/",
                uid,
                gid,
                groups: Vec::new(),
            },
            limits: PROBE_LIMITS,
            hostname: "probe".into(),
            network: "none",
            ..Container::default()
        };
        let name = &self.new_name(&attempt_dir).name;
        let running = self
            .run_container(name, container, None, &attempt_dir)
            .await;
        let removed = self.remove_container(name).await;
        self.stats.remove(&attempt_dir).await;
        running.and(removed)
    }

    fn containers_dir(&self) -> PathBuf {
        self.shims.path().join(CONTAINERS_DIR)
    }

    /// The labels of all containers of an agent with this data directory, also of an earlier node.
    fn labels(&self) -> BTreeMap<&'static str, String> {
        BTreeMap::from([(LABEL_DIRECTORY, self.shims.path().display().to_string())])
    }
}
