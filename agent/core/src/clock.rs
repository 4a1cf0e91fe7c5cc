//! Clocks of this machine. Decisions use the two monotonic ones; wall-clock time is for display.
use std::sync::OnceLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use model::unit::{Millis, Timestamp};
use nix::time::{ClockId, clock_gettime};

use crate::trusted_time::Clocks;

/// Wall-clock time.
pub fn now() -> Timestamp {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    Timestamp(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Milliseconds since the first call in this process (CLOCK_MONOTONIC). Stops during suspend.
pub fn monotonic() -> Millis {
    static START: OnceLock<Instant> = OnceLock::new();
    let passed = START.get_or_init(Instant::now).elapsed();
    Millis(u64::try_from(passed.as_millis()).unwrap_or(u64::MAX))
}

/// Milliseconds since the machine booted (CLOCK_BOOTTIME). Counts time in suspend, and is the same
/// for every process.
pub fn boottime() -> Millis {
    Millis(boottime_micros() / 1_000)
}

/// [`boottime`] in microseconds.
pub fn boottime_micros() -> u64 {
    let time = clock_gettime(ClockId::CLOCK_BOOTTIME).map(std::time::Duration::from);
    let passed = time.unwrap_or_default();
    u64::try_from(passed.as_micros()).unwrap_or(u64::MAX)
}

/// Id of the current boot; 0 if the kernel does not provide one.
pub fn boot_id() -> u128 {
    static ID: OnceLock<u128> = OnceLock::new();
    if let Some(id) = ID.get() {
        return *id;
    }
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    u128::from_str_radix(&digits, 16).map_or(0, |id| *ID.get_or_init(|| id))
}

/// Reads the clocks of this node, beside the time of a head on another machine.
pub fn read_with(of_head: Option<Timestamp>) -> Clocks {
    Clocks {
        wall: now(),
        boottime: boottime(),
        of_head,
    }
}
