//! Gives a task the time to handle SIGTERM when its warm container is stopped.
//!
//! PID 1 of the container cannot see the task, so both use locks on a directory that they share. A
//! record lock of PID 1 announces the stop, and it exits once the task's shim has released `flock`.

use std::fs::File;
use std::io;

use rustix::fs::{FlockOperation, fcntl_lock};

use crate::kernel;

const DIRECTORY: &str = "/.godocker";

/// Keeps the container of a task from exiting.
pub(crate) struct ContainerStop(File);

impl ContainerStop {
    /// Must be called inside the sandbox.
    pub(crate) fn delay() -> Option<ContainerStop> {
        let dir = File::open(DIRECTORY).ok()?;
        dir.try_lock_shared().is_ok().then_some(ContainerStop(dir))
    }

    pub(crate) fn is_requested(&self) -> bool {
        kernel::has_foreign_lock(&self.0)
    }
}

/// Holds the namespaces of a warm container open, until the engine stops it.
pub(crate) fn pause() -> io::Result<u8> {
    let signals = kernel::Signals::block_all()?;
    while signals.next()?.number != libc::SIGTERM {}
    let dir = File::open(DIRECTORY)?;
    fcntl_lock(&dir, FlockOperation::NonBlockingLockShared)?;
    dir.lock().map(|()| 0)
}
