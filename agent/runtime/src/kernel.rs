//! Wrappers for system calls that `nix` does not offer safely: the only unsafe code of this crate.
//!
//! Every function is sound for all callers; errors of the kernel are returned.
#![allow(unsafe_code, reason = "system calls without a safe wrapper")]

use std::io;
use std::os::fd::OwnedFd;

use nix::libc;
use tokio::io::unix::AsyncFd;

/// Exits immediately, without joining threads or running destructors.
pub fn exit(code: u8) -> ! {
    // SAFETY: the call does not return, and touches no memory of this process.
    unsafe { libc::_exit(i32::from(code)) }
}

/// Synchronisation status of the wall clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClockStatus {
    /// The clock is synchronised, for example by NTP.
    pub synchronised: bool,
    /// Maximum error estimated by the kernel, in microseconds.
    pub error_micros: i64,
}

/// Reads the synchronisation status of the wall clock.
///
/// # Errors
/// If the system call fails.
pub fn clock_status() -> io::Result<ClockStatus> {
    // SAFETY: all bytes zero is a valid `timex` that changes nothing.
    let mut timex: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: the structure outlives the call.
    let state = unsafe { libc::adjtimex(&raw mut timex) };
    if state < 0 {
        return Err(io::Error::last_os_error());
    }
    let unsynchronised = state == libc::TIME_ERROR || timex.status & libc::STA_UNSYNC != 0;
    Ok(ClockStatus {
        synchronised: !unsynchronised,
        error_micros: timex.maxerror,
    })
}

/// Registers a non-blocking descriptor with tokio.
pub(crate) fn register_async(file: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: an `OwnedFd` keeps the same descriptor open until it is dropped.
    Ok(unsafe { AsyncFd::register(file) }?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_status_is_available() {
        assert!(clock_status().unwrap().error_micros >= 0);
    }
}
