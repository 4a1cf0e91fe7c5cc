//! The process that copies a redirected stream to the job's log.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, ioctl_fionread};
use rustix::stdio::{stderr, stdin, stdout};

use super::failure;
use crate::{FAILED, kernel};

/// Bytes per read: the capacity of a pipe.
const CHUNK_BYTES: usize = 64 << 10;
/// Interval at which a file is read back.
const FOLLOW_INTERVAL: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 100_000_000,
};
/// Bytes that are compared to notice that a file was truncated and has grown again.
const COMPARED_BYTES: usize = 64;

/// The main function of a copier. Its standard output is the log, and its standard error the other
/// end of [`super::Copier::socket`].
pub(crate) fn run() -> io::Result<u8> {
    // It must outlast the signals that stop the job, to copy all output of the program.
    let _signals = kernel::Signals::block_all()?;
    let mut log = File::from(stdout().try_clone_to_owned()?);
    let socket = UnixStream::from(stderr().try_clone_to_owned()?);
    // There is none if the program's process could not open it.
    let (path, files): (PathBuf, _) = shim::message::receive(&socket).unwrap_or_default();
    let mut files = files.into_iter().map(File::from);
    let mut file = Ok(files.next());
    match files.next().map(|reader| follow(reader, &mut log, &socket)) {
        None => copy_pipe(&mut file, &mut log, &socket)?,
        Some(Ok(())) => file = file.and_then(check_space),
        Some(Err(error)) => writeln!(log, "{}", failure("read the output in", &path, &error))?,
    }
    let Err(error) = file.and_then(sync) else {
        return Ok(0);
    };
    writeln!(log, "{}", failure("write the output to", &path, &error))?;
    Ok(FAILED)
}

/// Copies what is appended to a file until the program exits, as `tail -f` does.
fn follow(mut file: File, log: &mut File, socket: &UnixStream) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut offset = file.stream_position()?;
    let mut last_bytes = Vec::new();
    loop {
        let mut exit = [PollFd::new(socket, PollFlags::IN)];
        let has_exited = poll(&mut exit, Some(&FOLLOW_INTERVAL)) == Ok(1);
        let size = file.metadata()?.len();
        let found = &mut buffer[..last_bytes.len()];
        let length = file.read_at(found, offset - last_bytes.len() as u64)?;
        if size < offset || found[..length] != last_bytes {
            offset = 0;
            last_bytes.clear();
        }
        while offset < size {
            let length = file.read_at(&mut buffer, offset)?;
            if length == 0 {
                break;
            }
            log.write_all(&buffer[..length])?;
            offset += length as u64;
            last_bytes = buffer[length.saturating_sub(COMPARED_BYTES)..length].into();
        }
        if has_exited {
            return Ok(());
        }
    }
}

/// Copies the standard input to the log and to `file`, which becomes the first error of a write.
fn copy_pipe(
    file: &mut io::Result<Option<File>>,
    log: &mut File,
    socket: &UnixStream,
) -> io::Result<()> {
    let mut source = File::from(stdin().try_clone_to_owned()?);
    let mut buffer = vec![0; CHUNK_BYTES];
    // Bytes to copy, once the program has exited. Its children may go on writing.
    let mut left: Option<usize> = None;
    while left != Some(0) {
        if left.is_none() && has_program_exited(&source, socket)? {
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
        if let Ok(Some(open)) = file
            && let Err(error) = open.write_all(&buffer[..length])
        {
            *file = Err(error);
        }
    }
    Ok(())
}

/// Blocks until the program has exited or has written more output.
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

/// Scripts ignore failed writes, and the log lacks their output too.
fn check_space(file: Option<File>) -> io::Result<Option<File>> {
    match file.as_ref().map(rustix::fs::fstatvfs) {
        Some(Ok(disk)) if disk.f_blocks > 0 && disk.f_bavail == 0 => Err(Errno::NOSPC.into()),
        Some(_) | None => Ok(file),
    }
}

/// Network file systems report errors only now. Devices and FIFOs cannot be synced.
fn sync(file: Option<File>) -> io::Result<()> {
    match file.map_or(Ok(()), |file| file.sync_data()) {
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        result => result,
    }
}
