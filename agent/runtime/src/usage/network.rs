//! Network traffic of an attempt, from the interface counters of its network namespace.

use std::fs;

use model::jobs::usage_series::Traffic;

use super::CgroupPaths;

impl CgroupPaths {
    /// The totals of the network namespace of the cgroup's processes, without loopback. `None` if
    /// there is no process or no other interface, or if it is the namespace of this process.
    pub fn traffic(&self) -> Option<Traffic> {
        let own = fs::read_link("/proc/self/ns/net").ok()?;
        // A process may exit meanwhile.
        let (namespace, table) = self.pids().into_iter().find_map(|pid| {
            let namespace = fs::read_link(format!("/proc/{pid}/ns/net")).ok()?;
            let table = fs::read_to_string(format!("/proc/{pid}/net/dev")).ok()?;
            Some((namespace, table))
        })?;
        parse(&table).filter(|_| namespace != own)
    }
}

/// Sums lines of an interface name, eight counters for receiving and eight for sending. Each group
/// begins with the bytes.
fn parse(table: &str) -> Option<Traffic> {
    let mut total: Option<Traffic> = None;
    let interfaces = table.lines().filter_map(|line| line.rsplit_once(':'));
    for (_, counters) in interfaces.filter(|(name, _)| name.trim() != "lo") {
        let mut bytes = counters.split_whitespace().step_by(8).map(str::parse);
        let total = total.get_or_insert_default();
        total.received.0 = total.received.0.saturating_add(bytes.next()?.ok()?);
        total.sent.0 = total.sent.0.saturating_add(bytes.next()?.ok()?);
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interfaces_other_than_loopback_are_summed() {
        let loopback = "Inter-| Receive | Transmit\n    lo: 9 1 0 0 0 0 0 0 9 1 0 0 0 0 0 0\n";
        assert_eq!(parse(loopback), None);
        let others = " eth0: 100 2 0 0 0 0 0 0 30 1 0 0 0 0 0 0\n\
                      eth1:5 2 0 0 0 0 0 0 4 1 0 0 0 0 0 0\n";
        let traffic = parse(&format!("{loopback}{others}")).unwrap();
        assert_eq!((traffic.received.0, traffic.sent.0), (105, 34));
    }
}
