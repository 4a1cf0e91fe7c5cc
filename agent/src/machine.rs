//! The size of this machine.

/// Total memory in bytes; 0 if the kernel does not report it.
pub(crate) fn memory() -> u64 {
    worker::host_memory().map_or(0, |(total, _)| total)
}
