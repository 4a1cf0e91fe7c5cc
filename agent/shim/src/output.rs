//! Copies the program's output to the job's log files, up to the output limit.
//!
//! The program writes to a pipe and not to the file, so that `> /dev/stderr` in a script does not
//! truncate the log. A full disk blocks the program for a while; after that the rest is dropped and
//! the loss is reported. It never blocks the shim, which must enforce deadlines.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::{Duration, Instant};

use rustix::io::{Errno, ioctl_fionbio};

/// Bytes per read: the capacity of a pipe.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum unsynced bytes. Slows the program down to the speed of the disk, so that its exit does
/// not wait for a sync of gigabytes.
const UNSYNCED_BYTES_MAX: usize = 16 << 20;
/// Minimum time between reads of less than [`SMALL_READ_BYTES`]. The shim of a sandbox is outside
/// the job's cgroup, and a job that writes single bytes would keep it busy.
const SMALL_READ_INTERVAL: Duration = Duration::from_millis(2);
const SMALL_READ_BYTES: usize = 2 << 10;
/// Total time to wait for free space on a full disk.
const FULL_DISK_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval of the write retries on a full disk.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The output streams of a program.
pub(crate) struct Output {
    streams: Vec<Stream>,
    /// Bytes that may still be stored, of all streams together.
    remaining: u64,
}

struct Stream {
    /// `None` after its end.
    source: Option<File>,
    file: File,
    /// Bytes that did not fit on the disk. Nothing is read while there are any.
    unwritten: Vec<u8>,
    unsynced: usize,
    last_small_read: Option<Instant>,
    /// When the last write has failed for lack of space.
    full_since: Option<Instant>,
    full_disk_timeout: Duration,
    /// After an error the source is still read, so that the program continues.
    error: Option<io::Error>,
}

impl Output {
    /// `streams` are pairs of a pipe or terminal, and its log file. What earlier steps have written
    /// to the files counts against the limit.
    pub(crate) fn new(streams: Vec<(OwnedFd, OwnedFd)>, limit: u64) -> io::Result<Output> {
        let stream = |(source, file): (OwnedFd, OwnedFd)| {
            ioctl_fionbio(&source, true)?;
            Ok(Stream {
                source: Some(source.into()),
                file: file.into(),
                unwritten: Vec::new(),
                unsynced: 0,
                last_small_read: None,
                full_since: None,
                full_disk_timeout: FULL_DISK_TIMEOUT,
                error: None,
            })
        };
        let streams: Vec<Stream> = streams.into_iter().map(stream).collect::<io::Result<_>>()?;
        let sizes = streams.iter().map(|it| Ok(it.file.metadata()?.len()));
        let remaining = limit.saturating_sub(sizes.sum::<io::Result<u64>>()?);
        Ok(Output { streams, remaining })
    }

    /// The descriptors to wait for before the next [`Output::copy`].
    pub(crate) fn sources(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let ready = self.streams.iter().filter(|it| it.unwritten.is_empty());
        ready.filter_map(|stream| Some(stream.source.as_ref()?.as_fd()))
    }

    /// True if [`Output::copy`] must be called after [`RETRY_INTERVAL`].
    pub(crate) fn is_disk_full(&self) -> bool {
        self.streams.iter().any(|it| !it.unwritten.is_empty())
    }

    /// Copies one chunk of each stream. Returns true if there was any.
    pub(crate) fn copy(&mut self) -> bool {
        let mut has_copied = false;
        for stream in &mut self.streams {
            if stream.unwritten.is_empty() {
                has_copied |= stream.read(&mut self.remaining);
            }
            has_copied |= stream.write();
        }
        has_copied
    }

    /// Copies what is left after all processes have exited, and syncs the files. Returns the reason
    /// if output was lost.
    pub(crate) fn finish(mut self, syncs: bool) -> Option<String> {
        // A job can pass a pipe to a process outside, so the end of a stream may never come.
        let deadline = Instant::now() + FULL_DISK_TIMEOUT * 2;
        while (self.copy() || self.is_disk_full()) && Instant::now() < deadline {
            if self.is_disk_full() {
                std::thread::sleep(RETRY_INTERVAL);
            }
        }
        self.streams
            .iter_mut()
            .filter(|_| syncs)
            .for_each(Stream::sync);
        let error = self.streams.into_iter().find_map(|stream| stream.error);
        error.map(|error| error.to_string())
    }
}

impl Stream {
    /// Reads a chunk, and stores what the limit allows. Returns true if there was any.
    fn read(&mut self, remaining: &mut u64) -> bool {
        let Some(source) = &self.source else {
            return false;
        };
        // Pages of the buffer are touched only as far as there is output.
        self.unwritten.reserve(CHUNK_BYTES);
        let buffer = rustix::buffer::spare_capacity(&mut self.unwritten);
        let length = match rustix::io::read(source, buffer) {
            Err(Errno::AGAIN | Errno::INTR) => return false,
            // A terminal reports its end as an error.
            Ok(0) | Err(_) => {
                self.source = None;
                return false;
            }
            Ok(length) => length,
        };
        let allowed = length.min(usize::try_from(*remaining).unwrap_or(usize::MAX));
        *remaining -= allowed as u64;
        self.unwritten.truncate(allowed);
        // Output beyond the limit is not worth any time either.
        if allowed < SMALL_READ_BYTES {
            let pause = |last: Instant| SMALL_READ_INTERVAL.saturating_sub(last.elapsed());
            std::thread::sleep(self.last_small_read.map_or(Duration::ZERO, pause));
            self.last_small_read = Some(Instant::now());
        }
        true
    }

    /// Writes what was read. Returns true if there was progress.
    fn write(&mut self) -> bool {
        if let Some(since) = self.full_since.take() {
            self.full_disk_timeout = self.full_disk_timeout.saturating_sub(since.elapsed());
        }
        let before = self.unwritten.len();
        while !self.unwritten.is_empty() && self.error.is_none() {
            match self.file.write(&self.unwritten) {
                Ok(0) => self.error = Some(ErrorKind::WriteZero.into()),
                Ok(written) => {
                    self.unwritten.drain(..written);
                    self.unsynced += written;
                }
                Err(error) if is_full(&error) && !self.full_disk_timeout.is_zero() => {
                    self.full_since = Some(Instant::now());
                    return self.unwritten.len() < before;
                }
                Err(error) => self.error = Some(error),
            }
        }
        self.unwritten.clear();
        if self.unsynced >= UNSYNCED_BYTES_MAX {
            self.sync();
        }
        before > 0
    }

    fn sync(&mut self) {
        if std::mem::take(&mut self.unsynced) > 0 && self.error.is_none() {
            self.error = self.file.sync_data().err();
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// Copies `length` bytes to each of the files.
    fn copy_to(files: Vec<File>, length: usize, limit: u64) -> Output {
        let (mut streams, mut writers) = (Vec::new(), Vec::new());
        for file in files {
            let (read, mut write) = io::pipe().unwrap();
            streams.push((read.into(), file.into()));
            writers.push(std::thread::spawn(move || {
                write.write_all(&vec![b'x'; length]).unwrap();
            }));
        }
        let mut output = Output::new(streams, limit).unwrap();
        while !writers.iter().all(std::thread::JoinHandle::is_finished) {
            output.copy();
        }
        output
    }

    fn writable(path: &str) -> File {
        File::options().write(true).open(path).unwrap()
    }

    #[test]
    fn limit_covers_both_streams_exactly() {
        let file = tempfile::tempfile().unwrap();
        let files = vec![file.try_clone().unwrap(), file.try_clone().unwrap()];
        let limit = CHUNK_BYTES as u64 + 7;
        assert_eq!(copy_to(files, 3 * CHUNK_BYTES, limit).finish(true), None);
        assert_eq!(file.metadata().unwrap().len(), limit);
    }

    #[test]
    fn stream_is_drained_after_an_error() {
        let read_only = File::open("/dev/null").unwrap();
        let output = copy_to(vec![read_only], 4 * CHUNK_BYTES, u64::MAX);
        assert!(output.finish(true).is_some());
        // Accepts every write, and fails to sync.
        let length = UNSYNCED_BYTES_MAX + 4 * CHUNK_BYTES;
        let output = copy_to(vec![writable("/dev/null")], length, u64::MAX);
        assert!(output.finish(true).is_some());
    }

    #[test]
    fn full_disk_blocks_the_program_until_the_timeout() {
        let mut output = copy_to(vec![writable("/dev/full")], 10, u64::MAX);
        output.copy();
        assert!(output.is_disk_full());
        assert_eq!(output.sources().count(), 0);
        output.streams[0].full_disk_timeout = Duration::ZERO;
        assert!(output.finish(true).unwrap().contains("No space"));
    }
}
