//! The directory and the streams that a job names for its program.
//!
//! Any access to a user's path can block: it may be a FIFO, or on a stalled file system. So the
//! shim never touches one. The program's own process opens the files before it is executed, and
//! passes each output file to a *copier*: a process of the job that writes the stream to both the
//! file and the shim.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{OFlags, fstat};
use rustix::io::{Errno, ioctl_fionread};
use rustix::process::Pid;
use rustix::stdio::{dup2_stdin, stderr, stdin, stdout};
use shim::launch::ProcessPaths;

use crate::{FAILED, kernel};

/// Bytes per read: the capacity of a pipe.
const CHUNK_BYTES: usize = 64 << 10;

/// The paths of a program, and the copiers that have not exited.
pub(crate) struct Redirection {
    pub(crate) paths: ProcessPaths,
    pub(crate) copiers: Vec<Copier>,
}

/// A process that runs [`copy`].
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
        for Copier { socket, path, .. } in &self.copiers {
            self.create_missing(&current, path.parent().unwrap_or(path));
            let file = open_output(path, paths.append);
            let sent = file.and_then(|file| shim::message::send(socket, path, &[file]));
            sent.map_err(|error| failure("write the output to", path, &error))?;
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
    let identity = |file: BorrowedFd<'_>| fstat(file).ok().map(|it| (it.st_dev, it.st_ino));
    // With `/dev/stdout`, a copier would read its own output.
    if [stdout(), stderr()]
        .map(identity)
        .contains(&identity(file.as_fd()))
    {
        return Ok(File::options().write(true).open("/dev/null")?.into());
    }
    Ok(file)
}

/// The main function of a copier: copies its standard input to its standard output, and to the
/// file that it receives. Its standard error is the other end of [`Copier::socket`].
pub(crate) fn copy() -> io::Result<u8> {
    // It must outlast the signals that stop the job, to copy all output of the program.
    let _signals = kernel::Signals::block_all()?;
    let mut source = File::from(stdin().try_clone_to_owned()?);
    let mut log = File::from(stdout().try_clone_to_owned()?);
    let socket = UnixStream::from(stderr().try_clone_to_owned()?);
    // There is none if the program's process could not open it.
    let (path, mut files): (PathBuf, _) = shim::message::receive(&socket).unwrap_or_default();
    let mut file = Ok(files.pop().map(File::from));
    let mut buffer = vec![0; CHUNK_BYTES];
    // Bytes to copy, once the program has exited. Its children may go on writing.
    let mut left: Option<usize> = None;
    while left != Some(0) {
        if left.is_none() && has_program_exited(&source, &socket)? {
            left = Some(usize::try_from(ioctl_fionread(&source)?).unwrap_or(0));
            continue;
        }
        let length = left.map_or(CHUNK_BYTES, |left| left.min(CHUNK_BYTES));
        let length = source.read(&mut buffer[..length])?;
        if length == 0 {
            break;
        }
        left = left.map(|left| left - length);
        log.write_all(&buffer[..length])?;
        if let Ok(Some(open)) = &mut file
            && let Err(error) = open.write_all(&buffer[..length])
        {
            file = Err(error);
        }
    }
    let Err(error) = file.and_then(sync) else {
        return Ok(0);
    };
    writeln!(log, "{}", failure("write the output to", &path, &error))?;
    Ok(FAILED)
}

/// Waits for that or for output.
fn has_program_exited(source: &File, socket: &UnixStream) -> io::Result<bool> {
    loop {
        let mut sources = [source.as_fd(), socket.as_fd()]
            .map(|source| PollFd::from_borrowed_fd(source, PollFlags::IN));
        match poll(&mut sources, None) {
            // The freezer interrupts the call.
            Err(Errno::INTR) => {}
            result => return Ok(result.map(|_| !sources[1].revents().is_empty())?),
        }
    }
}

/// Network file systems report errors only now. Devices and FIFOs cannot be synced.
fn sync(file: Option<File>) -> io::Result<()> {
    match file.map_or(Ok(()), |file| file.sync_data()) {
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        result => result,
    }
}
