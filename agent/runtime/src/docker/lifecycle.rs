//! The lifecycle of one container: create, start, signal, wait, remove.
//!
//! Every step is idempotent and may be interrupted. A container is never started twice: one
//! that has run counts as started. If a start request may be pending, from this agent or from one
//! that crashed, the engine gets time to execute it before the next request.

use std::fs::Permissions;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::Signal;
use agent_core::runtime_error::RuntimeError;
use model::assignment::{Assignment, AttemptRef};
use model::attempt::{ExitStatus, StartInfo};
use model::{FencingToken, Millis};
use tokio::time::{Instant, sleep};

use super::engine::ApiError;
use super::init::{self, Init, InitMount};
use super::inspect::{ContainerInfo, ContainerPhase};
use super::responses::Image;
use super::{DockerRuntime, container, exit_reason};
use crate::blocking::blocking;
use crate::{Runtime, script};

/// Rounds of inspecting and creating before the name counts as taken.
const CREATE_TRIES: usize = 4;
/// How long a start request without an answer may still be pending, from the next answer of the
/// engine on: after a hang, an engine executes the requests that it received during it.
const PENDING_START_DELAY: Duration = Duration::from_secs(5);
/// Timeout of one wait request, after which the container is inspected: an engine may lose a wait.
const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// Pause before a failed request is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Poll interval while a container is changing its state.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Bounds of the exponential backoff for polling the init's report after a start.
const REPORT_POLL_MIN: Duration = Duration::from_millis(1);
const REPORT_POLL_MAX: Duration = Duration::from_millis(100);
/// A container that has run for longer has started its program, whatever its report says. A job
/// that gets its init killed could otherwise forge a failed start, which is not charged.
const FAILED_START_MAX: Millis = Millis::seconds(10);
/// Permissions of the output files of an exited attempt.
const OUTPUT_MODE: u32 = 0o640;
/// Exit code of a container without a program, as for `docker run`.
const NO_PROGRAM: i32 = 127;

/// Retries transient errors until the engine has not answered for this long.
pub(super) struct RetryDeadline {
    limit: Duration,
    since: Instant,
}

impl RetryDeadline {
    pub(super) fn new(limit: Duration) -> RetryDeadline {
        RetryDeadline {
            limit,
            since: Instant::now(),
        }
    }

    /// Restarts the timeout: the engine has answered.
    pub(super) fn renew(&mut self) {
        self.since = Instant::now();
    }

    /// Sleeps before the next retry, or returns the error if it is permanent or the time is up.
    pub(super) async fn retry(&self, error: RuntimeError) -> Result<(), RuntimeError> {
        let is_transient = matches!(
            error,
            RuntimeError::Unavailable { .. } | RuntimeError::TimedOut { .. }
        );
        if !is_transient || self.since.elapsed() >= self.limit {
            return Err(error);
        }
        sleep(RETRY_INTERVAL).await;
        Ok(())
    }
}

impl DockerRuntime {
    /// Creates the container with this fencing token; removes one with an older token.
    pub(super) async fn prepare_container(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        let name = self.container_name(attempt_dir);
        for _ in 0..CREATE_TRIES {
            match self.find(attempt_dir).await? {
                Some(info) if info.fencing_token == Some(attempt_dir.fencing_token) => {
                    return Ok(());
                }
                Some(info) => {
                    self.remove_older(&name, info.fencing_token, attempt_dir.fencing_token)
                        .await?;
                    // Its resource usage must not count for the new container.
                    self.stats.remove(attempt_dir).await;
                }
                None => {
                    if self.create(assignment, attempt_dir, &name).await? {
                        return Ok(());
                    }
                }
            }
        }
        Err(RuntimeError::InvalidRequest {
            reason: format!("container name {name} is in use"),
        })
    }

    /// Removes a container of the same name with an older fencing token.
    async fn remove_older(
        &self,
        name: &str,
        existing: Option<FencingToken>,
        requested: FencingToken,
    ) -> Result<(), RuntimeError> {
        match existing {
            Some(existing) if existing < requested => {
                tracing::info!(
                    name,
                    %existing,
                    %requested,
                    "removing container of an older assignment"
                );
                self.remove_by_name(name).await
            }
            Some(existing) => Err(RuntimeError::InvalidRequest {
                reason: format!("container {name} exists with newer fencing token {existing}"),
            }),
            None => Err(RuntimeError::InvalidRequest {
                reason: format!("container {name} exists and belongs to another cluster"),
            }),
        }
    }

    /// Creates the container. Returns false if the name was taken in the meantime.
    async fn create(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
        name: &str,
    ) -> Result<bool, RuntimeError> {
        let attempt_ref = AttemptRef {
            attempt: attempt_dir.attempt,
            fencing_token: attempt_dir.fencing_token,
        };
        let image = self.ensure_image(assignment, attempt_ref).await?;
        image.check_config()?;
        let spec = &assignment.spec;
        if container::command(spec, &image).is_empty() {
            return Err(RuntimeError::StartFailed {
                reason: "no command: neither the job nor its image has one".into(),
                code: NO_PROGRAM,
            });
        }
        let init_mounts = self.create_files(assignment, attempt_dir, &image).await?;
        let parent = self.stats.parent(attempt_dir.attempt);
        let context = container::HostContext {
            limits: container::HostLimits {
                cgroup_parent: parent.as_deref(),
                cpus: self.info.cpus,
            },
            image: &image,
            init_mounts: &init_mounts,
        };
        let body = container::create_body(&self.config, context, assignment, attempt_dir);
        self.check_mount_points(&body, assignment, &image).await?;
        let network = container::network(&self.config, assignment);
        self.ensure_network(&network).await?;
        match self.engine.create(name, body).await {
            Ok(()) => {
                self.local_state().created.insert(name.to_owned());
                Ok(true)
            }
            Err(ApiError::Status { status: 409, .. }) => Ok(false),
            Err(ApiError::Status {
                status: 404,
                reason,
            }) => Err(RuntimeError::Image {
                image: spec.image.clone(),
                reason,
            }),
            Err(ApiError::Status { status, reason }) if status < 500 => {
                Err(RuntimeError::InvalidRequest { reason })
            }
            Err(error) => Err(exit_reason::classify_create_error(error)),
        }
    }

    /// Creates the host files that are mounted in the container.
    async fn create_files(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
        image: &Image,
    ) -> Result<Vec<InitMount>, RuntimeError> {
        let ids = assignment.runs_as(self.config.default_ids);
        script::write_files(attempt_dir, assignment, (ids.uid, ids.gid)).await?;
        let ids = container::runs_as(&self.config, assignment);
        let user = (assignment.owner.0.as_str(), &ids);
        let accounts = self.accounts(image, assignment.attempt, user).await?;
        let (init, name, attempt_dir) = (
            self.init.clone(),
            self.container_name(attempt_dir),
            attempt_dir.clone(),
        );
        blocking("create", move || {
            init.prepare(&name, &attempt_dir, (ids.uid, ids.gid), accounts)
        })
        .await
    }

    /// Starts the container unless it is running or has run.
    pub(super) async fn start_container(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<StartInfo, RuntimeError> {
        let name = self.container_name(attempt_dir);
        let info = self.must_find(attempt_dir).await?;
        if let ContainerPhase::Running { .. } | ContainerPhase::Exited { .. } = info.phase {
            return Ok(info.started);
        }
        let info = self.wait_pending_start(attempt_dir, &name).await?;
        if let ContainerPhase::Running { .. } | ContainerPhase::Exited { .. } = info.phase {
            return Ok(info.started);
        }
        self.local_state().created.remove(&name);
        self.stats.start(attempt_dir.attempt, &info.id).await;
        match self.engine.start(&name).await {
            Ok(()) => {
                self.isolate_bridge();
                self.wait_exec(attempt_dir).await
            }
            Err(ApiError::Status {
                status: 404,
                reason,
            }) if reason.contains("No such container") => Err(RuntimeError::NotFound),
            Err(ApiError::Status { status, reason }) => {
                // The request was rejected, so no start is pending.
                self.local_state().created.insert(name);
                Err(exit_reason::classify_start_error(status, reason))
            }
            Err(error @ ApiError::Transport(_)) => Err(error.into_runtime_error("start")),
        }
    }

    /// Waits until no earlier start request can be pending, then inspects the container. Call it
    /// only right after the engine has answered.
    async fn wait_pending_start(
        &self,
        attempt_dir: &AttemptDir,
        name: &str,
    ) -> Result<ContainerInfo, RuntimeError> {
        if !self.local_state().created.contains(name) {
            sleep(PENDING_START_DELAY).await;
        }
        self.must_find(attempt_dir).await
    }

    /// Removes a container that was never started, so that it cannot start any more. Returns false
    /// if it has started or does not exist.
    pub(super) async fn remove_unstarted_container(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<bool, RuntimeError> {
        let name = self.container_name(attempt_dir);
        let is_own = |info: &ContainerInfo| info.fencing_token == Some(attempt_dir.fencing_token);
        if !self
            .find(attempt_dir)
            .await?
            .is_some_and(|info| is_own(&info))
        {
            return Ok(false);
        }
        match self.wait_pending_start(attempt_dir, &name).await {
            Ok(ContainerInfo {
                phase: ContainerPhase::Running { .. } | ContainerPhase::Exited { .. },
                ..
            })
            | Err(RuntimeError::NotFound) => return Ok(false),
            Ok(_) => {}
            Err(error) => return Err(error),
        }
        match self.engine.remove(&name, false).await {
            Ok(()) => {
                self.local_state().created.remove(&name);
                self.init.remove(&name, attempt_dir);
                self.stats.remove(attempt_dir).await;
                Ok(true)
            }
            // It has started after all, or is being removed.
            Err(ApiError::Status {
                status: 404 | 409, ..
            }) => Ok(false),
            Err(error) => Err(error.into_runtime_error("remove")),
        }
    }

    /// Waits until the init has executed the program, or failed to. A started container alone does
    /// not show that. Limits and stop requests wait meanwhile, so the job must not delay it.
    async fn wait_exec(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        let mut interval = REPORT_POLL_MIN;
        let deadline = Instant::now() + Duration::from_millis(FAILED_START_MAX.0);
        loop {
            let is_overdue = Instant::now() >= deadline;
            // Inspect before reading the report: an init that has exited wrote its report before.
            let info = self.must_find(attempt_dir).await?;
            let next_inspect = Instant::now() + REPORT_POLL_MAX;
            loop {
                let report = Init::report(attempt_dir)?;
                if let ContainerPhase::Exited { exit, at } = info.phase {
                    let has_run = at.since(info.started.at) > FAILED_START_MAX;
                    return match report.start_error(exit.code).filter(|_| !has_run) {
                        Some((code, reason)) => Err(RuntimeError::StartFailed { reason, code }),
                        None => Ok(info.started),
                    };
                }
                if report.started || self.runs_program(attempt_dir, &info) || is_overdue {
                    return Ok(info.started);
                }
                if Instant::now() >= next_inspect {
                    break;
                }
                sleep(interval).await;
                interval = (interval * 2).min(REPORT_POLL_MAX);
            }
        }
    }

    /// True if the host shows that the program was started. False if the engine is on another host.
    fn runs_program(&self, attempt_dir: &AttemptDir, info: &ContainerInfo) -> bool {
        let ContainerPhase::Running { pid } = info.phase else {
            return false;
        };
        let cgroup = || self.cgroup(attempt_dir);
        init::has_started_program(pid) && cgroup().is_some_and(|it| it.pids().contains(&pid))
    }

    /// Waits for the container to exit. The engine's answer to a wait request is only a hint; the
    /// exit status comes from an inspection.
    pub(super) async fn wait_container(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<ExitStatus, RuntimeError> {
        let name = self.container_name(attempt_dir);
        let mut deadline = RetryDeadline::new(self.config.timeouts.unavailable);
        loop {
            let result = match self.must_find(attempt_dir).await {
                Ok(ContainerInfo {
                    phase: ContainerPhase::Exited { exit, .. },
                    ..
                }) => return Ok(exit),
                Ok(ContainerInfo {
                    phase: ContainerPhase::Created,
                    ..
                }) => {
                    sleep(POLL_INTERVAL).await;
                    Ok(())
                }
                Ok(ContainerInfo {
                    phase: ContainerPhase::Running { pid },
                    ..
                }) => {
                    self.stats.watch_running(attempt_dir.attempt, pid);
                    self.isolate_bridge();
                    self.engine.wait(&name, WAIT_TIMEOUT).await
                }
                Err(error) => Err(error),
            };
            match result {
                Ok(()) => deadline.renew(),
                Err(error) => deadline.retry(error).await?,
            }
        }
    }

    /// Sends a signal. Succeeds without effect if the container is not running.
    pub(super) async fn signal_container(
        &self,
        attempt_dir: &AttemptDir,
        signal: Signal,
    ) -> Result<(), RuntimeError> {
        let name = self.container_name(attempt_dir);
        let signal_name = match signal {
            // The first time, the init kills the job and stays alive to copy its output.
            Signal::Kill if self.local_state().killed.insert(name.clone()) => init::END_SIGNAL,
            other => other.as_str(),
        };
        if matches!(signal, Signal::Term | Signal::Kill) {
            self.local_state().signalled.insert(name.clone());
        }
        match self.engine.kill(&name, signal_name).await {
            Ok(())
            | Err(ApiError::Status {
                status: 404 | 409, ..
            }) => Ok(()),
            Err(error) => Err(error.into_runtime_error("kill")),
        }
    }

    /// Removes the container and everything stored about it.
    pub(super) async fn remove_container(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        let name = self.container_name(attempt_dir);
        if let Some(info) = self.find(attempt_dir).await? {
            match info.fencing_token {
                Some(fencing_token) if fencing_token <= attempt_dir.fencing_token => {
                    if let ContainerPhase::Running { .. } = info.phase {
                        // With cgroup v1, frozen processes cannot be killed.
                        self.set_frozen(attempt_dir, false).await?;
                    }
                    self.remove_by_name(&name).await?
                }
                // The name belongs to a newer assignment or another cluster.
                Some(_) | None => return Ok(()),
            }
        }
        {
            let mut local_state = self.local_state();
            local_state.created.remove(&name);
            local_state.signalled.remove(&name);
            local_state.killed.remove(&name);
            local_state.running.remove(&name);
        }
        self.init.remove(&name, attempt_dir);
        self.stats.remove(attempt_dir).await;
        Ok(())
    }

    /// Why output of an exited attempt is missing; `None` if it is complete. Resets the output
    /// files' permissions, which the container could change.
    pub(super) async fn missing_output_of(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<String>, RuntimeError> {
        let report = Init::report(attempt_dir)?;
        for path in [attempt_dir.stdout(), attempt_dir.stderr()] {
            let mode = Permissions::from_mode(OUTPUT_MODE);
            match tokio::fs::set_permissions(&path, mode).await {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(RuntimeError::Io {
                        path,
                        source: error,
                    });
                }
                Err(_) | Ok(()) => {}
            }
        }
        Ok(report.missing_output())
    }

    /// Force-removes a container and waits until it is gone.
    pub(super) async fn remove_by_name(&self, name: &str) -> Result<(), RuntimeError> {
        let deadline = Instant::now() + self.config.timeouts.create;
        loop {
            match self.engine.remove(name, true).await {
                // 409: a removal is in progress.
                Ok(())
                | Err(ApiError::Status {
                    status: 404 | 409, ..
                }) => {}
                Err(error) => return Err(error.into_runtime_error("remove")),
            }
            if self.engine.inspect(name).await?.is_none() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let seconds = self.config.timeouts.create.as_secs();
                return Err(RuntimeError::TimedOut {
                    call: "remove",
                    seconds,
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
