//! Returns free memory to the kernel.
#![allow(unsafe_code, reason = "these calls have no safe wrapper")]

use std::time::Duration;
use std::{io, thread};

/// Longer than a batch of jobs takes: the next one reuses its memory without page faults.
const TRIM_INTERVAL: Duration = Duration::from_secs(2);

/// Starts a thread that trims both allocators periodically. On their own, they release memory only
/// during later calls, so a head that becomes idle would keep what its last requests needed.
///
/// # Errors
/// If the thread cannot be created.
pub fn trim_periodically() -> io::Result<()> {
    let run = || {
        loop {
            thread::sleep(TRIM_INTERVAL);
            // SAFETY: thread-safe, and touches only free memory.
            unsafe { libmimalloc_sys::mi_collect(true) };
            // SAFETY: the same. RocksDB uses the allocator of the C library.
            #[cfg(target_env = "gnu")]
            unsafe {
                nix::libc::malloc_trim(0)
            };
        }
    };
    thread::Builder::new().name("trim".into()).spawn(run)?;
    Ok(())
}
