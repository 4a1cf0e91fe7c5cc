//! Warm containers: tasks that need the same container run in it one after the other.
//!
//! PID 1 of a warm container only waits. Each task is a sandbox ([`crate::sandbox`]) that joins
//! the container's file system and network, and gets its restrictions ([`profile`]). The container
//! is removed if a task leaves anything in what they share ([`baseline`]).
//!
//! While tasks run that each use up a container, those of the next tasks are started ahead.
//!
//! The pool exists only in memory. A restarted agent lets running tasks finish, and removes all
//! containers of its predecessor.

mod baseline;
mod container;
mod hostname;
mod next_task;
mod pool;
mod profile;
mod series;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::{Assignment, AttemptRef};
use model::jobs::attempt::{ContainerUse, StartInfo};
use model::jobs::plan::{AttemptPlan, Reuse};
use model::jobs::spec::{ContainerReuse, JobSpec};
use tokio::sync::Notify;

use super::DockerRuntime;
use super::engine::Engine;
use super::responses::Image;
use crate::container::JOB_DIR;
use crate::sandbox::{Kind, SandboxSpec, Sandboxes};
use crate::shim::{LaunchSpec, ShimState, Shims};
use crate::{blocking, environment, script};
use container::WarmContainer;
use pool::{Acquired, Pool, Pooled};
use profile::Unsupported;

/// Interval at which unused containers are looked for.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long it is remembered that a container cannot be reused.
const UNSUPPORTED_TTL: Duration = Duration::from_secs(600);

/// While tasks need a container for less time than this, waiting for one is faster than a start.
const SHORT_USE: Duration = Duration::from_millis(100);
/// Such tasks keep a CPU busy with this many containers.
const CONTAINERS_PER_CPU: u64 = 4;

/// The warm containers of a node and their tasks.
pub(super) struct WarmContainers {
    pub(super) sandboxes: Sandboxes,
    engine: Engine,
    state: Mutex<State>,
    /// Notified when [`Pool::acquire`] may have another result.
    changed: Notify,
    /// Notified when [`Pool::start_spare`] may have another result.
    wants_spare: Notify,
    /// Short tasks get their containers in order.
    queue: tokio::sync::Mutex<()>,
}

struct State {
    pool: Pool<Key, Arc<WarmContainer>>,
    in_use: BTreeMap<AttemptRef, Task>,
    next: BTreeMap<AttemptRef, next_task::NextTask>,
    series: series::Series,
    /// The names of the containers that this process has created and not given up.
    names: HashSet<String>,
    unsupported: HashMap<Key, (Unsupported, Instant)>,
    /// [`WarmContainers::remove_unused`] is running.
    is_expiring: bool,
    /// The key and the end of the last task, if that was short and has left nothing.
    short_use: Option<(Key, Instant)>,
}

/// A task and its container.
struct Task {
    since: Instant,
    key: Key,
    pooled: Pooled<Arc<WarmContainer>>,
    /// Describes spare containers for the next tasks.
    template: Arc<(Assignment, Image)>,
}

/// Everything that the tasks of a container must have in common, serialized.
type Key = Arc<str>;

/// A start of a container. If it does not succeed, other attempts may try.
struct PendingStart<'a> {
    warm: &'a WarmContainers,
    key: &'a Key,
    succeeded: bool,
}

/// A start of a spare container. Dropping it gives the result to the pool.
struct PendingSpare<'a> {
    warm: &'a WarmContainers,
    key: &'a Key,
    container: Option<Arc<WarmContainer>>,
}

impl DockerRuntime {
    /// Creates the attempt as a task of a warm container, if it should and can be one. Returns how
    /// it uses containers; `None` if reuse was not asked for.
    pub(super) async fn create_warm_task(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
        image: &Image,
    ) -> Result<Option<ContainerUse>, RuntimeError> {
        let key = key(assignment, image);
        if self.warm.use_prepared(attempt_dir, &key).is_some() {
            return Ok(Some(ContainerUse::Warm));
        }
        self.warm.discard_prepared(attempt_dir).await?;
        let follows = || {
            series::may_include(&assignment.spec)
                && self
                    .warm
                    .state()
                    .series
                    .begin(attempt_dir.attempt_ref(), &key, Instant::now())
        };
        let obstacle = match AttemptPlan::of(assignment).warm_container {
            Reuse::Unwanted if !follows() => return Ok(None),
            _ if !nix::unistd::geteuid().is_root() => Some("goagent is not root"),
            Reuse::Prevented(reason) => Some(reason),
            Reuse::Allowed | Reuse::Unwanted => None,
        };
        if let Some(reason) = obstacle {
            return Ok(Some(ContainerUse::Fresh(reason.into())));
        }
        self.warm.sandboxes.remove_older(attempt_dir).await?;
        let ids = assignment.runs_as(self.config.default_ids);
        script::write_files(attempt_dir, assignment, (ids.uid, ids.gid)).await?;
        let pooled = match self.acquire(&key, assignment, image).await? {
            Ok(pooled) => pooled,
            Err(reason) => return Ok(Some(ContainerUse::Fresh(reason))),
        };
        let container = pooled.container.clone();
        let task = Task {
            since: Instant::now(),
            key,
            pooled,
            template: Arc::new((assignment.clone(), image.clone())),
        };
        let mut state = self.warm.state();
        state.in_use.insert(attempt_dir.attempt_ref(), task);
        drop(state);
        self.warm.wants_spare.notify_one();
        let spec = self.task_spec(assignment, attempt_dir, image, &container);
        let created = spec.and_then(|spec| self.warm.sandboxes.create(attempt_dir, spec));
        if created.is_err() {
            self.warm.release(attempt_dir, false);
        }
        created.map(|()| Some(ContainerUse::Warm))
    }

    /// Takes an unused container, starts one, or waits for either.
    async fn acquire(
        &self,
        key: &Key,
        assignment: &Assignment,
        image: &Image,
    ) -> Result<Result<Pooled<Arc<WarmContainer>>, Unsupported>, RuntimeError> {
        let warm = &self.warm;
        loop {
            warm.wait_while_enough(key, CONTAINERS_PER_CPU * self.info.cpus.0.div_ceil(1_000))
                .await;
            let mut changed = std::pin::pin!(warm.changed.notified());
            changed.as_mut().enable();
            match warm.try_acquire(key) {
                Err(reason) => return Ok(Err(reason)),
                Ok(Acquired::Idle(pooled)) if pooled.container.is_running() => {
                    return Ok(Ok(pooled));
                }
                Ok(Acquired::Idle(pooled)) => warm.put_back(key, pooled, false),
                Ok(Acquired::Wait) => changed.await,
                Ok(Acquired::Start) => break,
            }
        }
        let mut pending = PendingStart {
            warm,
            key,
            succeeded: false,
        };
        let started = Box::pin(self.start_warm_container(assignment, image)).await?;
        pending.succeeded = started.is_ok();
        if let Err(reason) = &started {
            let entry = (reason.clone(), Instant::now());
            warm.state().unsupported.insert(key.clone(), entry);
        }
        Ok(started.map(|container| Pooled::new(Arc::new(container), Instant::now())))
    }

    /// Starts spare containers, one at a time. Never returns.
    pub(super) async fn start_spare_containers(&self) {
        let warm = &self.warm;
        loop {
            let Some(key) = warm.state().pool.start_spare() else {
                warm.wants_spare.notified().await;
                continue;
            };
            let mut spare = PendingSpare {
                warm,
                key: &key,
                container: None,
            };
            if let Some((assignment, image)) = warm.template(&key).as_deref() {
                // The next task then starts its own, and reports the error.
                let started = Box::pin(self.start_warm_container(assignment, image)).await;
                spare.container = started.ok().and_then(Result::ok).map(Arc::new);
            }
        }
    }

    fn task_spec(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
        image: &Image,
        container: &WarmContainer,
    ) -> Result<SandboxSpec, RuntimeError> {
        let argv = image.config().program(&assignment.spec)?;
        let mut launch = LaunchSpec::new(assignment, argv, JOB_DIR.into());
        image
            .config()
            .configure(&assignment.spec, &mut launch.launch);
        let has_own_name = !container.hostname.is_shared;
        let own_name = has_own_name.then(|| attempt_dir.name());
        let hostname = own_name.as_ref().unwrap_or(&container.hostname.name);
        // Later entries win, as in the engine.
        let defaults = [("PATH", environment::DEFAULT_PATH), ("HOSTNAME", hostname)];
        let of_image = image.env.iter().filter_map(|line| line.split_once('='));
        let inherited = defaults.into_iter().chain(of_image);
        let env = &mut launch.launch.env;
        env.extend(inherited.map(|(name, value)| (name.into(), value.into())));
        env.extend(image.variables(assignment));
        let name = self.shims.shim(attempt_dir);
        launch.is_in_series = assignment.array.is_none() && series::may_include(&assignment.spec);
        let mut limits = assignment.spec.resources;
        limits.cpu = limits.cpu.min(self.info.cpus);
        let kind = Kind {
            job: (!launch.is_in_series).then_some(attempt_dir.attempt.task.job),
            limits,
            pids_max: self.config.pids_max,
            parent: container.profile.cgroup.clone(),
        };
        let place = self.warm.sandboxes.place(assignment, attempt_dir, kind);
        let (work, tmp) = (attempt_dir.work(), place.tmp.clone());
        let work = std::path::absolute(&work).unwrap_or(work);
        let (sandbox, shared_mounts) =
            container
                .profile
                .sandbox(assignment, &place.cgroup, work, tmp);
        launch.share_mounts(place.slot(), shared_mounts);
        launch.launch.sandbox = Some(sandbox);
        if has_own_name {
            container.hostname.replace(hostname, &mut launch, &name);
        }
        let start_info = StartInfo {
            container: container.name().into(),
            image_digest: image.id.clone(),
            reuse: Some(ContainerUse::Warm),
            ..StartInfo::default()
        };
        Ok(SandboxSpec {
            launch,
            place,
            start_info,
            container: Some(container.pidfd.clone()),
        })
    }

    /// The directory of a task's temporary files, and the writable parts of its container.
    pub(super) async fn warm_task_files(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Vec<PathBuf>, RuntimeError> {
        let sandboxes = &self.warm.sandboxes;
        let mut files = match self.warm.container_of(attempt_dir) {
            Some(container) => container.writable_files.clone(),
            // They were measured before, and now belong to another task.
            None if self
                .launched(attempt_dir)?
                .is_some_and(|status| status.has_left_container) =>
            {
                Vec::new()
            }
            None => {
                let info = sandboxes.info(attempt_dir).ok_or(RuntimeError::NotFound)?;
                let found = self.inspect_container(&info.start_info.container).await?;
                found
                    .and_then(container::writable_files)
                    .unwrap_or_default()
            }
        };
        files.push(sandboxes.tmp_dir(attempt_dir));
        Ok(files)
    }

    /// Starts a task. If its sandbox cannot be set up, the worker creates it again: in another warm
    /// container if this one has exited, else in a fresh one.
    pub(super) async fn start_warm_task(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<StartInfo, RuntimeError> {
        let error = match self.warm.sandboxes.start(attempt_dir).await {
            Err(error) if self.launched(attempt_dir)?.is_none() => error,
            result => return result,
        };
        tracing::warn!(attempt = %attempt_dir.attempt, %error, "cannot use a warm container");
        self.warm.mark_unsupported(attempt_dir, error.to_string());
        self.remove_warm_task(attempt_dir).await?;
        // It has not started, so the worker does not report it as missing.
        Err(RuntimeError::NotFound)
    }

    /// See [`crate::Runtime::release`].
    pub(super) async fn release_warm_task(&self, attempt_dir: &AttemptDir) {
        if self.warm.sandboxes.release(attempt_dir).await
            && let Some(container) = self.warm.container_of(attempt_dir)
        {
            let is_unchanged = blocking("remove", move || Ok(container.baseline.is_current()));
            self.warm
                .release(attempt_dir, is_unchanged.await.unwrap_or(false));
        }
    }

    /// Removes a task, and gives its container to the next one if it has left nothing.
    pub(super) async fn remove_warm_task(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        let warm = &self.warm;
        if warm.sandboxes.is_released(attempt_dir) && warm.container_of(attempt_dir).is_none() {
            return warm.sandboxes.remove(attempt_dir).await;
        }
        let has_ended_normally = match self.launched(attempt_dir)?.map(|status| status.state) {
            Some(ShimState::Exited(exit)) => !exit.oom_killed,
            None | Some(ShimState::StartFailed { .. }) => true,
            Some(_) => false,
        };
        let info = warm.sandboxes.info(attempt_dir);
        warm.sandboxes.remove(attempt_dir).await?;
        let Some(container) = warm.container_of(attempt_dir) else {
            let name = info.map(|info| info.start_info.container);
            Box::pin(warm.remove_if_stale(&name.unwrap_or_default())).await;
            return Ok(());
        };
        let is_unchanged = blocking("remove", move || Ok(container.baseline.is_current()));
        warm.release(attempt_dir, has_ended_normally && is_unchanged.await?);
        Ok(())
    }
}

impl WarmContainers {
    pub(super) fn new(shims: Shims, engine: Engine) -> Arc<WarmContainers> {
        Arc::new(WarmContainers {
            sandboxes: Sandboxes::new(shims, None),
            engine,
            state: Mutex::new(State {
                pool: Pool::new(),
                in_use: BTreeMap::new(),
                next: BTreeMap::new(),
                series: Default::default(),
                names: HashSet::new(),
                unsupported: HashMap::new(),
                is_expiring: false,
                short_use: None,
            }),
            changed: Notify::new(),
            wants_spare: Notify::new(),
            queue: Default::default(),
        })
    }

    /// Must be called when any attempt is removed.
    pub(super) fn on_removed(&self, attempt_dir: &AttemptDir) {
        self.state()
            .series
            .end(attempt_dir.attempt_ref(), Instant::now());
    }

    /// The runner of the attempt, if it is a task of a warm container.
    pub(super) fn sandboxes_with(&self, attempt_dir: &AttemptDir) -> Option<&Sandboxes> {
        self.sandboxes.has(attempt_dir).then_some(&self.sandboxes)
    }

    /// Waits for an idle container as long as `enough` containers run short tasks.
    async fn wait_while_enough(&self, key: &Key, enough: u64) {
        let are_short = || {
            self.state()
                .short_use
                .as_ref()
                .is_some_and(|(last, at)| last == key && at.elapsed() < SHORT_USE)
        };
        if !are_short() {
            return;
        }
        let _turn = self.queue.lock().await;
        loop {
            let changed = self.changed.notified();
            if !are_short() || !self.state().pool.are_all_taken(key, enough) {
                return;
            }
            // After the timeout, the tasks are no longer short.
            let _ = tokio::time::timeout(SHORT_USE, changed).await;
        }
    }

    fn try_acquire(
        self: &Arc<Self>,
        key: &Key,
    ) -> Result<Acquired<Arc<WarmContainer>>, Unsupported> {
        let mut state = self.state();
        let unsupported = &mut state.unsupported;
        unsupported.retain(|_, (_, since)| since.elapsed() < UNSUPPORTED_TTL);
        if let Some((reason, _)) = unsupported.get(key) {
            return Err(reason.clone());
        }
        if !std::mem::replace(&mut state.is_expiring, true) {
            tokio::spawn(self.clone().remove_unused());
        }
        Ok(state.pool.acquire(key))
    }

    /// Gives fresh containers to attempts like this one, unless its container has merely exited.
    fn mark_unsupported(&self, attempt_dir: &AttemptDir, reason: Unsupported) {
        let state = &mut *self.state();
        if let Some(Task { key, pooled, .. }) = state.in_use.get(&attempt_dir.attempt_ref())
            && pooled.container.is_running()
        {
            state
                .unsupported
                .insert(key.clone(), (reason, Instant::now()));
        }
    }

    fn container_of(&self, attempt_dir: &AttemptDir) -> Option<Arc<WarmContainer>> {
        let state = self.state();
        let task = state.in_use.get(&attempt_dir.attempt_ref())?;
        Some(task.pooled.container.clone())
    }

    /// The template of the latest task with this key, whose volumes stay mounted longest.
    fn template(&self, key: &Key) -> Option<Arc<(Assignment, Image)>> {
        let state = self.state();
        let task = state.in_use.values().rfind(|task| task.key == *key)?;
        Some(task.template.clone())
    }

    fn release(&self, attempt_dir: &AttemptDir, is_clean: bool) {
        let entry = self.state().in_use.remove(&attempt_dir.attempt_ref());
        if let Some(Task {
            key, pooled, since, ..
        }) = entry
        {
            self.state().short_use =
                (is_clean && since.elapsed() < SHORT_USE).then(|| (key.clone(), Instant::now()));
            self.put_back(&key, pooled, is_clean);
        }
    }

    fn put_back(&self, key: &Key, pooled: Pooled<Arc<WarmContainer>>, is_clean: bool) {
        let now = Instant::now();
        // Dropped after the lock is released, which removes the container.
        let _retired = self.state().pool.release(key, pooled, is_clean, now);
        self.changed.notify_waiters();
        self.wants_spare.notify_one();
    }

    /// Runs as long as there are containers.
    async fn remove_unused(self: Arc<Self>) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            let (_expired, is_expiring) = {
                let mut state = self.state();
                let expired = state.pool.expire(Instant::now());
                state.is_expiring = !state.pool.is_empty();
                (expired, state.is_expiring)
            };
            if !is_expiring {
                return;
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for PendingStart<'_> {
    fn drop(&mut self) {
        self.warm.state().pool.on_started(self.key, self.succeeded);
        self.warm.changed.notify_waiters();
    }
}

impl Drop for PendingSpare<'_> {
    fn drop(&mut self) {
        let (container, now) = (self.container.take(), Instant::now());
        (self.warm.state().pool).on_spare_started(self.key, container, now);
        self.warm.changed.notify_waiters();
    }
}

fn key(assignment: &Assignment, image: &Image) -> Key {
    let JobSpec {
        project,
        resources,
        network,
        volumes,
        secrets,
        container_reuse,
        ..
    } = &*assignment.spec;
    let is_shared = *container_reuse == ContainerReuse::Warm || assignment.array.is_none();
    let job = (!is_shared).then_some(assignment.attempt.task.job);
    let mounts = assignment.mounts.iter();
    let mounts: Vec<_> = mounts.map(|it| (&it.mount_path, it.writable)).collect();
    let user = (
        &assignment.owner,
        &assignment.ids,
        project,
        job,
        container_reuse,
    );
    let container = (&image.id, resources, network, volumes, secrets, mounts);
    format!("{user:?} {container:?}").into()
}
