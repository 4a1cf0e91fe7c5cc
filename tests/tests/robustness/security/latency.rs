//! Latency limits for the operations of ordinary users, and the table of results.

use std::fmt::Write;
use std::time::Duration;

use super::users::{Latencies, Operation};

/// Under attack, an operation may take this many times its baseline.
const FACTOR: u32 = 2;
/// Additional allowance for the 95th percentile. Heads, nodes, users and attackers share one host
/// in this test, so the slowest operations have waited for a CPU.
const ALLOWANCE: Duration = Duration::from_millis(150);

/// Adds the samples of one measurement to a total.
pub(super) fn add(total: &mut Latencies, more: &Latencies) {
    for (operation, times) in more {
        total.entry(*operation).or_default().extend(times);
    }
}

/// Returns the operations that exceed their limit. Operations without samples are skipped: they
/// waited for an earlier one, which is reported.
///
/// The speed of a virtual host varies by [`FACTOR`] within minutes, so the baseline of the median
/// is taken in the pauses between the attacks. That of the 95th percentile is taken before the
/// first attack, so that an effect that outlasts its attack is found too.
pub(super) fn too_slow(before: &Latencies, in_pauses: &Latencies, now: &Latencies) -> Vec<String> {
    let limits = [(50, in_pauses, Duration::ZERO), (95, before, ALLOWANCE)];
    let mut violations = Vec::new();
    for (percent, baseline, allowance) in limits {
        for (operation, usual) in baseline {
            let Some(now) = now.get(operation) else {
                continue;
            };
            let duration = now.percentile(percent);
            let limit = usual.percentile(percent) * FACTOR + allowance;
            if duration > limit {
                violations.push(format!(
                    "{operation}: p{percent} {duration:.1?}, at most {limit:.1?}"
                ));
            }
        }
    }
    violations
}

/// Returns the header of the table.
pub(super) fn header() -> String {
    let mut line = String::new();
    for operation in Operation::ALL {
        let _ = write!(line, "{operation:>11}");
    }
    line + "  p50/p95 in ms"
}

/// Returns the row of one attack, with the latencies meanwhile.
pub(super) fn row(name: &str, latencies: &Latencies) -> String {
    let mut line = String::new();
    for operation in Operation::ALL {
        let cell = latencies.get(&operation).map_or("-".into(), |times| {
            let [p50, p95] = [50, 95].map(|percent| times.percentile(percent).as_secs_f64() * 1e3);
            format!("{p50:.1}/{p95:.0}")
        });
        let _ = write!(line, "{cell:>11}");
    }
    format!("{line}  {name}")
}
