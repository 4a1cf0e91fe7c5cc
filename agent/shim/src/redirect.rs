//! The directory and the streams that a job names for its program.
//!
//! Any access to a user's path can block: it may be a FIFO, or on a stalled file system. So the
//! shim never touches one. The program's own process opens the files before it is executed, and
//! passes each output file to a *copier*: a process of the job that feeds the job's log.
//!
//! The program writes to a regular file itself, and the copier reads it back: only then do its
//! writes keep their order with those through other descriptors. Where reading back would not give
//! the program's output, as with a device or a file of several tasks, the program writes to a pipe,
//! and the copier to the file.

pub(crate) mod copier;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek, SeekFrom};
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, OFlags, fstat};
use rustix::process::Pid;
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout, stderr, stdout};
use shim::launch::ProcessPaths;

use crate::kernel;

/// The paths of a program, and the copiers that have not exited.
pub(crate) struct Redirection {
    pub(crate) paths: ProcessPaths,
    pub(crate) copiers: Vec<Copier>,
}

/// A process that runs [`copier::run`].
pub(crate) struct Copier {
    pub(crate) pid: Pid,
    /// Carries the open file. Its end means that the program has exited.
    pub(crate) socket: UnixStream,
    pub(crate) path: PathBuf,
}

impl Redirection {
    /// Enters the directory and opens the files, in the program's process and as its user. First
    /// closes all descriptors but `report`, which a path in `/proc/self/fd` could open again.
    pub(crate) fn apply(&self, report: &UnixStream) -> Result<(), String> {
        let sockets = self.copiers.iter().map(|copier| &copier.socket);
        let sockets: Vec<_> = sockets.chain([report]).map(AsRawFd::as_raw_fd).collect();
        kernel::close_files_except(&sockets);
        let paths = &self.paths;
        let mut current = paths.job_dir.clone();
        if let Some(dir) = &paths.workdir {
            self.create_missing(&current, dir);
            let entered = std::env::set_current_dir(dir);
            entered.map_err(|error| failure("enter the workdir", dir, &error))?;
            current.push(dir);
        }
        if let Some(path) = &paths.stdin {
            open_input(path).map_err(|error| failure("read the input from", path, &error))?;
        }
        let mut direct: Vec<(&PathBuf, OwnedFd)> = Vec::new();
        for Copier { socket, path, .. } in &self.copiers {
            let failed = |error| failure("write the output to", path, &error);
            self.create_missing(&current, path.parent().unwrap_or(path));
            let file = open_output(path, paths.append).map_err(failed)?;
            let is_shared = paths.shared[usize::from(paths.stdout.as_ref() != Some(path))];
            let reader = (!is_shared).then(|| open_at_end(path, &file)).flatten();
            // Two paths may name one file, which the log must get once.
            let is_read = direct.iter().any(|(_, other)| is_same(other, &file));
            if reader.is_some() {
                direct.push((path, file.try_clone().map_err(failed)?));
            }
            let files = Vec::from_iter([file].into_iter().chain(reader.filter(|_| !is_read)));
            shim::message::send(socket, path, &files).map_err(failed)?;
        }
        for (path, file) in direct {
            let replaced = self.replace_streams(path, &file);
            replaced.map_err(|error| failure("write the output to", path, &error))?;
        }
        Ok(())
    }

    fn replace_streams(&self, path: &Path, file: &OwnedFd) -> io::Result<()> {
        if self.paths.stdout.as_deref() == Some(path) {
            dup2_stdout(file)?;
        }
        if self.paths.stderr.as_deref() == Some(path) {
            dup2_stderr(file)?;
        }
        Ok(())
    }

    /// Creates a directory if it is in [`ProcessPaths::create_in`]. Its use reports a failure.
    fn create_missing(&self, current: &Path, dir: &Path) {
        let absolute = current.join(dir);
        if (self.paths.create_in.iter()).any(|parent| absolute.starts_with(parent)) {
            let _ = fs::create_dir_all(dir);
        }
    }

    /// Makes the copiers exit once they have copied what was written until now.
    pub(crate) fn finish(&self) {
        for copier in &self.copiers {
            // Fails only if it has exited.
            let _ = copier.socket.shutdown(Shutdown::Write);
        }
    }

    /// Returns true if the process that has exited is a copier.
    pub(crate) fn on_exit(&mut self, pid: Pid) -> bool {
        let index = self.copiers.iter().position(|copier| copier.pid == pid);
        index.map(|index| self.copiers.remove(index)).is_some()
    }
}

fn failure(action: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {action} `{}`: {error}", path.display())
}

fn open_input(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    if file.metadata()?.is_dir() {
        return Err(ErrorKind::IsADirectory.into());
    }
    Ok(dup2_stdin(file)?)
}

fn open_output(path: &Path, append: bool) -> io::Result<OwnedFd> {
    // Always in append mode, because several tasks may share the file.
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::APPEND | OFlags::CLOEXEC;
    let flags = if append { flags } else { flags | OFlags::TRUNC };
    let file = rustix::fs::open(path, flags, 0o666.into())?;
    // With `/dev/stdout`, a copier would read its own output.
    if is_same(stdout(), &file) || is_same(stderr(), &file) {
        return Ok(File::options().write(true).open("/dev/null")?.into());
    }
    Ok(file)
}

/// Opens an output file for reading, if it is a regular file and the user may.
fn open_at_end(path: &Path, output: &OwnedFd) -> Option<OwnedFd> {
    if FileType::from_raw_mode(fstat(output).ok()?.st_mode) != FileType::RegularFile {
        return None;
    }
    let mut reader = File::open(path).ok().filter(|file| is_same(file, output))?;
    reader.seek(SeekFrom::End(0)).ok()?;
    Some(reader.into())
}

fn is_same(one: impl AsFd, other: impl AsFd) -> bool {
    let both = fstat(one).ok().zip(fstat(other).ok());
    both.is_some_and(|(one, other)| (one.st_dev, one.st_ino) == (other.st_dev, other.st_ino))
}
