//! Writes the job's script and host file into the job directory and removes old output files.
//!
//! The job owns the directory and may put anything there. To follow no links, they are always
//! created as new files (`O_EXCL`).

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::jobs::spec::Program;

use crate::blocking::blocking;
use crate::gang;

/// File name of the script in the job directory.
pub const SCRIPT: &str = "cmd.sh";

/// Writes the script and the host file, if the job has them. For the first step, removes the output
/// of an earlier container. The script belongs to `ids`; the host file to the agent, and is
/// read-only.
pub(crate) async fn write_files(
    attempt_dir: &AttemptDir,
    assignment: &Assignment,
    ids: (u32, u32),
) -> Result<(), RuntimeError> {
    let script = match &assignment.spec.program {
        Program::Script { text, .. } => Some(text.clone()),
        Program::Exec(_) => None,
    };
    let host_file = gang::host_file(assignment.hosts());
    let files = [
        (SCRIPT, script, 0o755, Some(ids)),
        (gang::HOST_FILE, host_file, 0o444, None),
        (
            gang::OPEN_MPI_HOSTS,
            gang::mpi_hosts(assignment, " slots="),
            0o444,
            None,
        ),
        (
            gang::MPICH_HOSTS,
            gang::mpi_hosts(assignment, ":"),
            0o444,
            None,
        ),
    ];
    let is_first_step = assignment.spec.main_step() == 0;
    let attempt_dir = attempt_dir.clone();
    blocking("create", move || {
        let disk_error = |path: &Path, source| RuntimeError::Io {
            path: path.to_owned(),
            source,
        };
        let work = attempt_dir.work();
        // Creates only the last directory: if a parent is missing, the storage is not mounted.
        match fs::create_dir(&work) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                return Err(disk_error(&work, error));
            }
            Err(_) | Ok(()) => {}
        }
        let is_stale = |log: &Path| match log.symlink_metadata() {
            Ok(log) => !log.is_file() || log.len() > 0,
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        };
        let outputs = [attempt_dir.stdout(), attempt_dir.stderr()];
        for output in outputs
            .into_iter()
            .filter(|log| is_first_step && is_stale(log))
        {
            remove_if_exists(&output).map_err(|error| disk_error(&output, error))?;
        }
        for (name, text, mode, owner) in files {
            let Some(text) = text else { continue };
            let path = work.join(name);
            write_file(&path, &text, mode, owner).map_err(|error| match error.kind() {
                // The user has created it, so it must not count as a failure of the node.
                io::ErrorKind::IsADirectory | io::ErrorKind::AlreadyExists => {
                    let reason = format!("{name} already exists in the working directory");
                    RuntimeError::InvalidRequest { reason }
                }
                _ => disk_error(&path, error),
            })?;
        }
        Ok(())
    })
    .await
}

fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Err(_) | Ok(()) => Ok(()),
    }
}

fn write_file(path: &Path, text: &str, mode: u32, owner: Option<(u32, u32)>) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o700);
    let mut file: File = match options.open(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            remove_if_exists(path)?;
            options.open(path)?
        }
        opened => opened?,
    };
    file.write_all(text.as_bytes())?;
    file.set_permissions(fs::Permissions::from_mode(mode))?;
    // Only root may change a file's owner. An agent without root runs jobs as its own user.
    if let Some((uid, gid)) = owner.filter(|_| crate::is_root()) {
        fchown(&file, Some(uid), Some(gid))?;
    }
    Ok(())
}
