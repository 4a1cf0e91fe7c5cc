//! The size of this machine.

/// Total memory in bytes; 0 if the kernel does not report it.
pub(crate) fn memory() -> u64 {
    let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kibi = total.and_then(|rest| rest.trim().split(' ').next()?.parse::<u64>().ok());
    kibi.unwrap_or(0) << 10
}
