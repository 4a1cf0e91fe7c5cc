//! Removes what killed test runs left behind: processes and files. The name of each run's
//! directory contains its process id.

use std::path::{Path, PathBuf};

use anyhow::Context;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

const PREFIX: &str = "godocker-storage-";

/// Creates a directory for this run, and removes those of earlier runs.
///
/// # Errors
/// If that fails.
pub fn fresh_dir() -> anyhow::Result<TempDir> {
    let parent = std::env::temp_dir();
    for entry in std::fs::read_dir(&parent)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if owner(&name).is_some_and(|pid| !is_test_run(pid)) {
            remove(&entry.path())?;
        }
    }
    let prefix = format!("{PREFIX}{}-", std::process::id());
    Ok(tempfile::Builder::new()
        .prefix(&prefix)
        .tempdir_in(parent)?)
}

/// Returns the process id in a directory name.
fn owner(name: &str) -> Option<i32> {
    let (pid, _) = name.strip_prefix(PREFIX)?.split_once('-')?;
    pid.parse().ok()
}

/// True if the process runs this test binary. Process ids are reused, so existence is not enough.
fn is_test_run(pid: i32) -> bool {
    let program = std::fs::read_link(format!("/proc/{pid}/exe"));
    let stem = |path: PathBuf| {
        let name = path.file_name()?.to_string_lossy().into_owned();
        name.split('-').next().map(str::to_owned)
    };
    let this_program = std::env::current_exe().ok().and_then(stem);
    this_program.is_some() && program.ok().and_then(stem) == this_program
}

fn remove(dir: &Path) -> anyhow::Result<()> {
    for pid in processes_of(dir)? {
        // The process may have exited meanwhile.
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }

    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        other => other.with_context(|| dir.display().to_string()),
    }
}

/// Returns the processes whose command line contains the directory.
fn processes_of(dir: &Path) -> anyhow::Result<Vec<i32>> {
    let name = dir.to_string_lossy().into_owned();
    let mut result = Vec::new();
    for entry in std::fs::read_dir("/proc")? {
        let path = entry?.path();
        let name_of = path.file_name().and_then(|name| name.to_str());
        let pid = name_of.and_then(|name| name.parse::<i32>().ok());
        let words = std::fs::read(path.join("cmdline")).unwrap_or_default();
        if String::from_utf8_lossy(&words).contains(&name) {
            result.extend(pid);
        }
    }
    Ok(result)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;

    #[test]
    fn directory_name_contains_the_process_id() {
        let this_program = i32::try_from(std::process::id()).unwrap();
        assert_eq!(
            owner(&format!("{PREFIX}{this_program}-x")),
            Some(this_program)
        );
        assert_eq!(owner("godocker-test-1-x"), None);
        assert!(is_test_run(this_program));
        assert!(!is_test_run(1));
    }
}
