//! Sets of CPUs, in the list format of the kernel: `0-3,8`.

use std::collections::BTreeSet;

/// The kernel's highest `NR_CPUS`.
const CPUS_MAX: u16 = 8_192;

/// CPUs by the numbers that the kernel gives them. Each is a hardware thread.
pub type CpuSet = BTreeSet<u16>;

/// Parses a list that is not empty.
pub fn parse(list: &str) -> Option<CpuSet> {
    let mut cpus = CpuSet::new();
    for range in list.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last): (u16, u16) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
        if first > last || last >= CPUS_MAX {
            return None;
        }
        cpus.extend(first..=last);
    }
    Some(cpus)
}

/// The reverse of [`parse`].
pub fn format(cpus: &CpuSet) -> String {
    let cpus = Vec::from_iter(cpus.iter().copied());
    let ranges = cpus
        .chunk_by(|one, next| one + 1 == *next)
        .map(|range| match range {
            [first, .., last] => format!("{first}-{last}"),
            _ => range[0].to_string(),
        });
    Vec::from_iter(ranges).join(",")
}
