//! Checks of privileges, the kernel, systemd, cgroups and the clock.

use std::path::Path;

use runtime::usage::CgroupPaths;
use runtime::{kernel, systemd};

use super::result::CheckResult;
use crate::config::{Config, RuntimeChoice};

/// Maximum clock error. Only displayed times depend on it.
const CLOCK_ERROR_MAX_MICROS: i64 = 500_000;
/// Oldest supported version of Linux.
const KERNEL_MIN: (u32, u32) = (5, 12);
/// Lists the controllers of cgroup v2.
const CONTROLLERS_FILE: &str = "/sys/fs/cgroup/cgroup.controllers";

pub(super) fn kernel_version() -> Option<CheckResult> {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
    let mut numbers = release.trim().split(['.', '-']).map(str::parse::<u32>);
    let version = (numbers.next()?.ok()?, numbers.next()?.ok()?);
    let detail = format!("Linux {}", release.trim());
    Some(if version < KERNEL_MIN {
        let (major, minor) = KERNEL_MIN;
        let hint = format!("install Linux {major}.{minor} or later");
        CheckResult::fail("kernel", detail, hint)
    } else {
        CheckResult::ok("kernel", detail)
    })
}

pub(super) fn privileges(config: &Config) -> CheckResult {
    let name = "privileges";
    if nix::unistd::geteuid().is_root() {
        return CheckResult::ok(name, "running as root");
    }
    let detail = "not running as root";
    match config.runtime.kind {
        RuntimeChoice::Process
        | RuntimeChoice::Auto
        | RuntimeChoice::Docker
        | RuntimeChoice::Exec(_) => {
            let hint = "run goagent as root: job directories belong to the users";
            CheckResult::fail(name, detail, hint)
        }
        RuntimeChoice::Mock | RuntimeChoice::None => CheckResult::ok(name, detail),
    }
}

/// Checks systemd, which starts a unit for each job; `None` on machines without it.
pub(super) async fn units() -> Option<CheckResult> {
    let name = "systemd";
    if !systemd::is_booted() {
        return None;
    }
    Some(match systemd::connect().await {
        Ok(()) => CheckResult::ok(name, "available over D-Bus"),
        Err(error) => CheckResult::fail(name, error.to_string(), "apt-get install dbus"),
    })
}

pub(super) fn control_groups() -> Vec<CheckResult> {
    let name = "cgroups";
    let cgroup = match CgroupPaths::of_pid(std::process::id()) {
        Ok(paths) => paths,
        Err(error) => {
            let hint = "mount the cpu, memory and pids controllers, or cgroup v2";
            return vec![CheckResult::fail(name, error.to_string(), hint)];
        }
    };
    let version = if cgroup.unified {
        "cgroup v2"
    } else {
        "cgroup v1"
    };
    // With cgroup v2, all controllers have the same directory.
    let listed = std::fs::read_to_string(CONTROLLERS_FILE).ok();
    let listed = listed.filter(|_| cgroup.unified);
    let is_listed =
        |name| (listed.as_deref()).is_none_or(|all| all.split_whitespace().any(|it| it == name));
    let mut missing: Vec<&str> = Vec::new();
    for (name, path) in [
        ("cpu", &cgroup.cpu),
        ("memory", &cgroup.memory),
        ("pids", &cgroup.processes),
    ] {
        if !path.exists() || !is_listed(name) {
            missing.push(name);
        }
    }
    let controllers = if missing.is_empty() {
        CheckResult::ok(name, format!("{version} with cpu, memory and pids"))
    } else {
        let detail = format!("{version} without {}", missing.join(", "));
        CheckResult::fail(
            name,
            detail,
            "enable these controllers on the kernel command line",
        )
    };
    vec![controllers, io_accounting(&cgroup)]
}

fn io_accounting(cgroup: &CgroupPaths) -> CheckResult {
    let name = "io accounting";
    match &cgroup.io {
        Some(path) if Path::new(path).exists() => CheckResult::ok(name, "available"),
        Some(_) | None => {
            let hint = "mount the blkio (v1) or io (v2) controller; without it jobs report no I/O";
            CheckResult::warn(name, "controller missing", hint)
        }
    }
}

pub(super) fn clock() -> CheckResult {
    let name = "clock";
    let hint = "install an NTP client: apt-get install chrony";
    match kernel::clock_status() {
        Err(error) => CheckResult::warn(name, error.to_string(), hint),
        Ok(clock) if !clock.synchronised => CheckResult::warn(name, "not synchronised", hint),
        Ok(clock) if clock.error_micros > CLOCK_ERROR_MAX_MICROS => {
            let detail = format!("error of up to {} ms", clock.error_micros / 1_000);
            CheckResult::warn(name, detail, hint)
        }
        Ok(clock) => {
            let error_ms = clock.error_micros / 1_000;
            CheckResult::ok(name, format!("synchronised, error at most {error_ms} ms"))
        }
    }
}

/// Warns if the settings below `sysctl` keep Apptainer from running in jobs.
pub(super) fn user_namespaces(sysctl: &Path) -> Option<CheckResult> {
    let (name, value, hint) = [
        ("user.max_user_namespaces", "0", "raise it with sysctl"),
        (
            "kernel.unprivileged_userns_clone",
            "0",
            "set it to 1 with sysctl",
        ),
        (
            "kernel.apparmor_restrict_unprivileged_userns",
            "1",
            "only an Apptainer with an AppArmor profile is exempt: install that, or set it to 0",
        ),
    ]
    .into_iter()
    .find(|(name, value, _)| {
        std::fs::read_to_string(sysctl.join(name.replace('.', "/")))
            .is_ok_and(|text| text.trim() == *value)
    })?;
    let detail = format!("jobs cannot run Apptainer, because {name} is {value}");
    Some(CheckResult::warn("user namespaces", detail, hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restricted_user_namespaces_are_named() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("kernel")).unwrap();
        let file = dir
            .path()
            .join("kernel/apparmor_restrict_unprivileged_userns");
        for (value, warns) in [("0\n", false), ("1\n", true)] {
            std::fs::write(&file, value).unwrap();
            assert_eq!(user_namespaces(dir.path()).is_some(), warns);
        }
    }
}
