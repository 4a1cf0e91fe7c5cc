//! Attributes exits and failed starts to the job or to the engine.
//!
//! Conservative: an exit is the engine's fault only if its time and code match a restart of the
//! engine or of the host, otherwise the job's.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_core::runtime_error::RuntimeError;
use model::Timestamp;
use model::jobs::attempt::ExitStatus;
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::engine::ApiError;
use crate::shim::container::executable;

/// How long after its start an engine may still be killing the containers it found.
const KILL_AFTER_START_MS: u64 = 30_000;
/// How long before its start the previous engine may have been stopping its containers.
const KILL_BEFORE_START_MS: u64 = 30_000;
/// Unit of process start times in `/proc`: 1/100 s on every architecture that Docker supports.
const TICK_MS: u64 = 10;
/// Errors of the engine that the job's image or account causes. A retry cannot succeed.
const JOB_ERRORS: [&str; 6] = [
    "unable to find user",
    "uids and gids must be in range",
    "cannot mount volume over existing file",
    "environment variable name can't be empty",
    "too many levels of symbolic links",
    "file name too long",
];
/// Timeout for connecting to the engine's socket.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The exit of a container.
#[derive(Clone, Copy, Debug)]
pub(super) struct ContainerExit {
    /// Start time.
    pub(super) started: Timestamp,
    /// Exit time.
    pub(super) ended: Timestamp,
    /// Exit status.
    pub(super) exit: ExitStatus,
    /// See [`crate::shim::ShimStatus::was_terminated`].
    pub(super) was_terminated: bool,
    /// True if containers keep running while the engine restarts.
    pub(super) live_restore: bool,
}

/// True if the restart of an engine that started at `engine_start` ended this container.
///
/// Without live-restore an engine kills the containers that it finds when it starts, and stops its
/// own on a clean shutdown: with SIGTERM (143), then SIGKILL (137).
pub(super) fn killed_by_daemon(container: &ContainerExit, engine_start: Timestamp) -> bool {
    if container.started >= engine_start || !maybe_daemon_kill(container) {
        return false;
    }
    let killed_after = container.ended >= engine_start
        && container.ended.0 - engine_start.0 <= KILL_AFTER_START_MS;
    let killed_before = container.ended < engine_start
        && (container.was_terminated || engine_start.0 - container.ended.0 <= KILL_BEFORE_START_MS);
    !container.live_restore && (killed_after || killed_before)
}

/// True if the shutdown before the boot at `boot` ended this container, however long the host was
/// down. `goagent` stops first, and has recorded all earlier exits.
pub(super) fn killed_by_shutdown(container: &ContainerExit, boot: Timestamp) -> bool {
    container.ended < boot && matches!(container.exit.code, Some(137 | 143))
}

/// True if the engine may have caused this exit, whenever it started.
pub(super) fn maybe_daemon_kill(container: &ContainerExit) -> bool {
    container.was_terminated
        || (matches!(container.exit.code, Some(137 | 143)) && !container.exit.oom_killed)
}

/// Start time of the engine at this socket: that of the process that listens there. `None` if it
/// is unknown, for example because another process listens for the engine.
///
/// # Errors
/// [`RuntimeError`] if nothing listens there.
pub(super) async fn daemon_start_time(socket: &str) -> Result<Option<Timestamp>, RuntimeError> {
    let path = socket.trim_start_matches("unix://");
    let call = "connect";
    match timeout(CONNECT_TIMEOUT, UnixStream::connect(path)).await {
        Ok(Ok(stream)) => Ok(listener_started(&stream)),
        Ok(Err(error)) => Err(RuntimeError::Unavailable {
            call,
            reason: error.to_string(),
        }),
        Err(_) => Err(RuntimeError::TimedOut {
            call,
            seconds: CONNECT_TIMEOUT.as_secs(),
        }),
    }
}

fn listener_started(stream: &UnixStream) -> Option<Timestamp> {
    let listener = stream.peer_cred().ok()?.pid()?;
    let pid_from_file = || {
        std::fs::read_to_string("/run/docker.pid")
            .ok()?
            .trim()
            .parse()
            .ok()
    };
    let pid = if is_engine(listener) {
        listener
    } else {
        pid_from_file().filter(|pid| is_engine(*pid))?
    };
    process_started(pid)
}

fn is_engine(pid: i32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|comm| comm.trim() == "dockerd")
}

fn process_started(pid: i32) -> Option<Timestamp> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name is in parentheses and may contain anything. The 20th field after it is the start.
    let ticks: u64 = stat
        .rsplit(')')
        .next()?
        .split_whitespace()
        .nth(19)?
        .parse()
        .ok()?;
    let uptime = std::fs::read_to_string("/proc/uptime").ok()?;
    let (seconds, hundredths) = uptime.split_whitespace().next()?.split_once('.')?;
    let up_ms = seconds.parse::<u64>().ok()? * 1000 + hundredths.parse::<u64>().ok()? * 10;
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .ok()?
        .as_millis();
    let age_ms = up_ms.saturating_sub(ticks * TICK_MS);
    Some(Timestamp(u64::try_from(now).ok()?.saturating_sub(age_ms)))
}

/// Classifies the engine's error for a create request.
pub(super) fn classify_create_error(error: ApiError) -> RuntimeError {
    match error {
        ApiError::Status { reason, .. } if is_job_error(&reason) => {
            RuntimeError::InvalidRequest { reason }
        }
        error => error.into_runtime_error("create"),
    }
}

fn is_job_error(reason: &str) -> bool {
    JOB_ERRORS.iter().any(|error| reason.contains(error))
}

/// Classifies the engine's error for a start request. The container's first process is the shim, so
/// a missing program is not among the causes, but a volume that does not fit the image is.
pub(super) fn classify_start_error(status: u16, reason: String) -> RuntimeError {
    // NVIDIA's hook checks the variables `NVIDIA_REQUIRE_*` and `NVIDIA_DRIVER_CAPABILITIES`.
    let mut of_image = ["requirement error: ", "unsupported capabilities found"].into_iter();
    if let Some(start) = of_image.find_map(|error| reason.find(error)) {
        let cause = reason[start..].trim_end_matches(": unknown");
        let reason = format!("the image does not fit the GPU driver of the node: {cause}");
        return RuntimeError::InvalidRequest { reason };
    }
    let container_error = reason.split_once("container process: ");
    let Some((_, detail)) = container_error.filter(|_| !reason.contains(&executable())) else {
        // Docker 20.10 answers 400 if the OCI runtime fails.
        return match status {
            400 | 500.. if !is_job_error(&reason) => RuntimeError::Unavailable {
                call: "start",
                reason,
            },
            _ => RuntimeError::InvalidRequest { reason },
        };
    };
    if detail.contains("OOM-killed") {
        let reason = "memory limit is too low to start a container".into();
        return RuntimeError::InvalidRequest { reason };
    }
    if status >= 500 && !is_job_error(&reason) {
        return RuntimeError::Unavailable {
            call: "start",
            reason,
        };
    }
    let reason = detail.trim_start_matches("error during container init: ");
    let reason = reason.trim_end_matches(": unknown");
    let reason = format!("cannot set up container: {reason}");
    RuntimeError::InvalidRequest { reason }
}

/// Parses an RFC 3339 timestamp. Year 1, which engines report for never, gives 0.
pub(super) fn parse_time(text: &str) -> Option<Timestamp> {
    let time: jiff::Timestamp = text.parse().ok()?;
    Some(Timestamp(u64::try_from(time.as_millisecond()).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;

    #[test]
    fn image_that_needs_a_newer_driver_is_no_fault_of_the_node() {
        let error = |cause: &str| {
            let hook = "unable to start container process: error running prestart hook #0: exit \
                        status 1, stderr: Auto-detected mode as 'legacy' nvidia-container-cli";
            classify_start_error(500, format!("{hook}: {cause}: unknown"))
        };
        let too_new = error("requirement error: unsatisfied condition: cuda>=13.0");
        assert!(matches!(too_new, RuntimeError::InvalidRequest { .. }));
        assert!(too_new.to_string().ends_with("cuda>=13.0"));
        let broken = error("initialization error: nvml error: driver not loaded");
        assert!(matches!(broken, RuntimeError::Unavailable { .. }));
    }

    #[test]
    fn engine_timestamps_are_parsed() {
        for (text, expected) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("2000-02-29T12:00:00.5Z", Some(951_825_600_500)),
            ("2026-11-24T14:43:57.449676448Z", Some(1_795_531_437_449)),
            ("2024-03-01T00:00:00Z", Some(1_709_251_200_000)),
            ("0001-01-01T00:00:00Z", Some(0)),
            ("2026-11-24T14:43:57+01:00", Some(1_795_527_837_000)),
            ("2026-13-24T14:43:57Z", None),
            ("", None),
        ] {
            assert_eq!(parse_time(text), expected.map(Timestamp), "{text}");
        }
    }

    #[test]
    fn only_exits_at_engine_restart_are_daemon_kills() {
        let engine_start = Timestamp(1_000_000);
        let is_daemon_kill = |ended: u64, code: i32, oom_killed: bool, live_restore: bool| {
            let exit = ExitStatus {
                code: Some(code),
                signal: None,
                oom_killed,
            };
            let container = ContainerExit {
                started: Timestamp(1),
                ended: Timestamp(ended),
                exit,
                was_terminated: false,
                live_restore,
            };
            killed_by_daemon(&container, engine_start)
        };
        // Killed or terminated when the engine started or stopped.
        for (ended, code) in [
            (1_000_500, 137),
            (1_000_500, 143),
            (995_000, 143),
            (995_000, 137),
        ] {
            let found = is_daemon_kill(ended, code, false, false);
            assert!(found, "{ended} {code}");
        }
        // Out of memory.
        assert!(!is_daemon_kill(1_000_500, 137, true, false));
        // Live-restore keeps containers running.
        assert!(!is_daemon_kill(1_000_500, 137, false, true));
        // The job's own exit code.
        assert!(!is_daemon_kill(1_000_500, 1, false, false));
        // Long before and long after the start.
        assert!(!is_daemon_kill(900_000, 137, false, false));
        assert!(!is_daemon_kill(1_100_000, 137, false, false));
        let exit = ExitStatus {
            code: Some(137),
            ..ExitStatus::default()
        };
        let (started, ended) = (Timestamp(1_000_001), Timestamp(1_000_500));
        let container = ContainerExit {
            started,
            ended,
            exit,
            was_terminated: false,
            live_restore: false,
        };
        assert!(
            !killed_by_daemon(&container, engine_start),
            "started under this engine"
        );
    }

    #[test]
    fn terminated_job_is_a_daemon_kill_whatever_its_exit_and_the_downtime() {
        let mut container = ContainerExit {
            started: Timestamp(1),
            ended: Timestamp(2),
            exit: ExitStatus {
                code: Some(0),
                signal: None,
                oom_killed: true,
            },
            was_terminated: true,
            live_restore: false,
        };
        assert!(killed_by_daemon(&container, Timestamp(1_000_000)));
        container.started = Timestamp(1_000_001);
        container.ended = Timestamp(1_000_002);
        assert!(!killed_by_daemon(&container, Timestamp(1_000_000)));
    }

    #[test]
    fn start_errors_of_job_and_engine_are_distinguished() {
        let mount_error = "OCI runtime create failed: runc create failed: unable to start \
                           container process: error during container init: error mounting \
                           \"/x\" to rootfs at \"/etc/passwd\": not a directory: unknown";
        let oom_error = "runc create failed: unable to start container process: container init was \
                      OOM-killed (memory limit too low?): unknown";
        let init_error = "runc create failed: unable to start container process: exec: \
                    \"/.godocker/goshim\": permission denied: unknown";
        let runtime_error = "OCI runtime create failed: unable to retrieve OCI runtime error (open \
                       /run/log.json: no such file or directory): fork/exec /usr/sbin/runc: no \
                       such file or directory: unknown";
        let user_error = "unable to find user 1000: bufio.Scanner: token too long";
        let env_error = "runc create failed: unable to start container process: error during \
                         container init: environment variable name can't be empty: \"=x\": unknown";
        for (status, text, reason) in [
            (500, user_error, Some("unable to find user")),
            (
                500,
                env_error,
                Some("cannot set up container: environment variable"),
            ),
            (
                400,
                mount_error,
                Some("set up container: error mounting \"/x\" to rootfs at \"/etc/passwd\": not a"),
            ),
            (500, oom_error, Some("memory limit is too low")),
            (400, init_error, None),
            (400, runtime_error, None),
        ] {
            match (classify_start_error(status, text.into()), reason) {
                (RuntimeError::InvalidRequest { reason }, Some(word)) => {
                    assert!(reason.contains(word), "{reason}")
                }
                (RuntimeError::Unavailable { .. }, None) => {}
                (other, _) => panic!("{text}: {other:?}"),
            }
        }
    }

    #[test]
    fn create_errors_of_the_image_are_permanent() {
        let classify = |reason: &str| {
            let (status, reason) = (500, reason.into());
            classify_create_error(ApiError::Status { status, reason })
        };
        let volume_error = "cannot mount volume over existing file, file exists /merged/bin/sh";
        let image_error = classify(volume_error);
        assert!(matches!(image_error, RuntimeError::InvalidRequest { .. }));
        let disk_error = classify("no space left on device");
        assert!(matches!(disk_error, RuntimeError::Unavailable { .. }));
    }

    #[test]
    fn process_start_time_is_read() {
        let pid = i32::try_from(std::process::id()).unwrap();
        let started = process_started(pid).unwrap();
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_millis();
        let age_ms = u64::try_from(now).unwrap() - started.0;
        assert!(age_ms < 3_600_000, "{age_ms}");
    }

    #[test]
    fn shutdown_is_recognised_after_any_downtime() {
        let boot = Timestamp(86_400_000);
        for (ended, code, expected) in [
            (2, 143, true),
            (2, 137, true),
            (2, 1, false),
            (boot.0 + 1, 143, false),
        ] {
            let container = ContainerExit {
                started: Timestamp(1),
                ended: Timestamp(ended),
                exit: ExitStatus {
                    code: Some(code),
                    ..ExitStatus::default()
                },
                was_terminated: false,
                live_restore: true,
            };
            assert_eq!(
                killed_by_shutdown(&container, boot),
                expected,
                "{container:?}"
            );
        }
    }
}
