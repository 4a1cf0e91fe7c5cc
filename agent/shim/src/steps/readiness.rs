//! Waits for descriptors.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// How much is read at once.
pub(super) const READ_BYTES: usize = 64 << 10;

/// The descriptors that were ready.
pub(super) struct Ready(BTreeSet<RawFd>);

pub(super) fn readable(source: &impl AsFd) -> PollFd<'_> {
    PollFd::new(source, PollFlags::IN)
}

pub(super) fn writable(target: &impl AsFd) -> PollFd<'_> {
    PollFd::new(target, PollFlags::OUT)
}

pub(super) fn wait(mut sources: Vec<PollFd<'_>>, timeout: Option<Duration>) -> io::Result<Ready> {
    let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
    match poll(&mut sources, timeout.as_ref()) {
        // The freezer interrupts the call.
        Ok(_) | Err(Errno::INTR) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(Ready(
        sources
            .iter()
            .filter(|source| !source.revents().is_empty())
            .map(|source| source.as_fd().as_raw_fd())
            .collect(),
    ))
}

/// Reads once. Empty if nothing is there yet, `None` at the end.
pub(super) fn read(source: impl AsFd) -> Option<Vec<u8>> {
    let mut data = Vec::with_capacity(READ_BYTES);
    match rustix::io::read(source, rustix::buffer::spare_capacity(&mut data)) {
        Ok(1..) | Err(Errno::AGAIN | Errno::INTR) => Some(data),
        Ok(0) | Err(_) => None,
    }
}

/// Writes once, and returns how much; `None` if the reader has left.
pub(super) fn write(target: impl AsFd, data: &[u8]) -> Option<usize> {
    match rustix::io::write(target, data) {
        Err(Errno::AGAIN | Errno::INTR) => Some(0),
        written => written.ok(),
    }
}

impl Ready {
    pub(super) fn has(&self, source: impl AsFd) -> bool {
        self.0.contains(&source.as_fd().as_raw_fd())
    }
}
