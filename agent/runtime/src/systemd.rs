//! systemd units for jobs: a slice for each container, and a scope for the jobs without an engine.
//!
//! On a machine with systemd the cgroup hierarchy belongs to systemd: others may only create
//! cgroups below a unit with `Delegate=`. Units of their own also protect jobs from `systemctl kill
//! goagent`. They are started and stopped over D-Bus; their cgroups are read directly. They have no
//! default dependencies: on shutdown, jobs must not stop before `goagent`, which would record that
//! as their normal exit. For slices, only the files in `packaging/systemd` achieve that.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use zbus::Connection;
use zbus::zvariant::Value;

/// Parent slice of all job units. Limits set on it by an administrator apply to all jobs of the
/// machine together.
pub(crate) const PARENT_SLICE: &str = "godocker.slice";
/// Exists if systemd is the init process; see sd_booted(3).
const BOOTED: &str = "/run/systemd/system";
/// Timeout for starting or stopping a unit.
const UNIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval at which a starting or stopping unit is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const NO_SUCH_UNIT: &str = "org.freedesktop.systemd1.NoSuchUnit";
const UNIT_EXISTS: &str = "org.freedesktop.systemd1.UnitExists";

type Properties<'a> = Vec<(&'a str, Value<'a>)>;

/// Error starting or stopping a unit.
#[derive(Debug, thiserror::Error)]
pub enum UnitError {
    /// systemd rejected the request or is unreachable.
    #[error("systemd D-Bus call failed: {0} (is the package `dbus` installed?)")]
    Bus(#[from] zbus::Error),
    /// systemd did not complete the request in time.
    #[error("systemd did not {call} {unit} within {} s", UNIT_TIMEOUT.as_secs())]
    TimedOut {
        /// `start` or `stop`.
        call: &'static str,
        /// The unit.
        unit: String,
    },
}

/// True if systemd is the init process.
pub fn is_booted() -> bool {
    Path::new(BOOTED).is_dir()
}

/// A command that runs without the restrictions of the agent's own unit, such as its seccomp
/// filter, which children would inherit. With systemd it is a transient service with the caller's
/// standard streams, whose children outlive it.
pub(crate) fn command_outside_own_unit(program: &Path) -> Command {
    if !is_booted() {
        return Command::new(program);
    }
    let mut command = Command::new("systemd-run");
    command.args(["--quiet", "--pipe", "--collect", "--slice", PARENT_SLICE]);
    let properties = [
        "KillMode=process",
        "DefaultDependencies=no",
        "TasksMax=infinity",
    ];
    command.args(properties.map(|property| format!("--property={property}")));
    command.arg(program);
    command
}

/// Checks that systemd responds over D-Bus.
///
/// # Errors
/// [`UnitError`] if it does not.
pub async fn connect() -> Result<(), UnitError> {
    with_timeout("respond about", PARENT_SLICE, async {
        call(&Connection::system().await?, "GetUnit", &"-.slice").await?;
        Ok(())
    })
    .await
}

/// Starts a slice with accounting below [`PARENT_SLICE`]. Succeeds if it exists.
pub(crate) async fn start_slice(unit: &str, description: &str) -> Result<(), UnitError> {
    with_timeout("start", unit, async {
        let bus = Connection::system().await?;
        start_unit(&bus, unit, slice_properties(description)).await?;
        Ok(())
    })
    .await
}

/// Starts a scope below [`PARENT_SLICE`] that contains the process, with the cgroups below it
/// delegated to the caller. Returns false if the scope exists; the process is then not moved.
pub(crate) async fn start_scope(
    unit: &str,
    description: &str,
    pid: u32,
) -> Result<bool, UnitError> {
    with_timeout("start", unit, async {
        let bus = Connection::system().await?;
        let mut properties = common_properties(description);
        properties.push(("Slice", PARENT_SLICE.into()));
        properties.push(("Delegate", true.into()));
        properties.push(("PIDs", vec![pid].into()));
        // The default is a share of the machine's maximum, and jobs have limits of their own.
        properties.push(("TasksMax", u64::MAX.into()));
        // Otherwise a scope with an OOM kill stays listed as failed.
        properties.push(("CollectMode", "inactive-or-failed".into()));
        if !start_unit(&bus, unit, properties).await? {
            return Ok(false);
        }
        let cgroup_file = PathBuf::from(format!("/proc/{pid}/cgroup"));
        while !std::fs::read_to_string(&cgroup_file).is_ok_and(|cgroups| cgroups.contains(unit)) {
            sleep(POLL_INTERVAL).await;
        }
        Ok(true)
    })
    .await
}

/// Stops a unit, which kills its processes, and waits until `cgroup` has disappeared. Succeeds if
/// the unit does not exist.
pub(crate) async fn stop(unit: &str, cgroup: &Path) -> Result<(), UnitError> {
    with_timeout("stop", unit, async {
        let bus = Connection::system().await?;
        match call(&bus, "StopUnit", &(unit, "replace")).await {
            Err(error) if is_named(&error, NO_SUCH_UNIT) => return Ok(()),
            result => result?,
        }
        while cgroup.exists() {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    })
    .await
}

/// Starts a transient unit. Returns false if it exists.
async fn start_unit(
    bus: &Connection,
    unit: &str,
    properties: Properties<'_>,
) -> zbus::Result<bool> {
    let aux_units: Vec<(&str, Properties<'_>)> = Vec::new();
    let arguments = (unit, "fail", properties, aux_units);
    match call(bus, "StartTransientUnit", &arguments).await {
        Err(error) if is_named(&error, UNIT_EXISTS) => Ok(false),
        result => result.map(|()| true),
    }
}

fn slice_properties(description: &str) -> Properties<'_> {
    let mut properties = common_properties(description);
    let accounting = [
        "CPUAccounting",
        "MemoryAccounting",
        "TasksAccounting",
        "IOAccounting",
    ];
    properties.extend(accounting.map(|name| (name, true.into())));
    properties
}

fn common_properties(description: &str) -> Properties<'_> {
    vec![
        ("Description", description.into()),
        ("DefaultDependencies", false.into()),
    ]
}

async fn call<B>(bus: &Connection, method: &str, arguments: &B) -> zbus::Result<()>
where
    B: serde::Serialize + zbus::zvariant::DynamicType,
{
    let (name, path) = ("org.freedesktop.systemd1", "/org/freedesktop/systemd1");
    let interface = "org.freedesktop.systemd1.Manager";
    bus.call_method(Some(name), path, Some(interface), method, arguments)
        .await
        .map(drop)
}

fn is_named(error: &zbus::Error, expected: &str) -> bool {
    matches!(error, zbus::Error::MethodError(name, _, _) if name.as_str() == expected)
}

async fn with_timeout<T>(
    call: &'static str,
    unit: &str,
    work: impl Future<Output = Result<T, UnitError>>,
) -> Result<T, UnitError> {
    let timed_out = || UnitError::TimedOut {
        call,
        unit: unit.into(),
    };
    timeout(UNIT_TIMEOUT, work)
        .await
        .unwrap_or_else(|_| Err(timed_out()))
}
