//! The resources in a usage series or report, and their formats.

use api_types::history::usage::UsageRow;
use api_types::jobs::usage_series::UsagePoint;

use crate::format;

/// A resource: its name, its value over an interval, its peak in that, and their format.
pub struct Metric {
    /// The name of the resource.
    pub name: &'static str,
    /// Its value over the interval of a point, if it is measured.
    pub value: fn(&UsagePoint) -> Option<f64>,
    peak: Option<fn(&UsagePoint) -> Option<f64>>,
    /// Formats a value with its unit.
    pub format: fn(f64) -> String,
}

impl Metric {
    /// The mean over time, and the peak. `None` if no point has a value.
    pub fn mean_and_peak(&self, points: &[UsagePoint]) -> Option<[f64; 2]> {
        let highest = points.iter().filter_map(self.value).reduce(f64::max)?;
        let peaks = points.iter().filter_map(self.peak.unwrap_or(self.value));
        let known = points
            .iter()
            .filter_map(|it| Some(((self.value)(it)?, it.interval_seconds)));
        let (sum, seconds) = known.fold((0.0, 0.0), |(sum, seconds), (value, length)| {
            (sum + value * length, seconds + length)
        });
        Some([
            sum / f64::max(seconds, 0.001),
            peaks.fold(highest, f64::max),
        ])
    }
}

const fn metric(
    name: &'static str,
    format: fn(f64) -> String,
    value: fn(&UsagePoint) -> Option<f64>,
) -> Metric {
    Metric {
        name,
        value,
        peak: None,
        format,
    }
}

/// All resources that are sampled.
pub const METRICS: [Metric; 9] = [
    Metric {
        peak: Some(|it| Some(it.cpu_peak)),
        ..metric("cpu", cores, |it| Some(it.cpu))
    },
    metric("memory", size, |it| Some(it.memory_peak_bytes as f64)),
    metric("processes", count, |it| Some(it.processes as f64)),
    metric("read", rate, |it| Some(per_second(it, it.io_read_bytes))),
    metric("written", rate, |it| {
        Some(per_second(it, it.io_written_bytes))
    }),
    metric("received", rate, |it| {
        Some(per_second(it, it.network_received_bytes?))
    }),
    metric("sent", rate, |it| {
        Some(per_second(it, it.network_sent_bytes?))
    }),
    Metric {
        peak: Some(|it| it.gpu_peak_percent.map(f64::from)),
        ..metric("gpu", percent, |it| it.gpu_percent)
    },
    metric("gpu mem", size, |it| Some(it.gpu_memory_bytes? as f64)),
];

/// Formats a number of CPU cores in use.
pub fn cores(count: f64) -> String {
    format!("{count:.2}")
}

/// Formats a percentage.
pub fn percent(value: f64) -> String {
    format!("{value:.0}%")
}

/// Formats the share of the allocated CPU time that was used. The start of a container counts as
/// used but not as allocated, so very short attempts would exceed 100 %.
pub fn cpu_used(row: &UsageRow) -> Option<String> {
    (row.core_hours > 0.0).then(|| percent((row.core_hours_used / row.core_hours).min(1.0) * 100.0))
}

/// The core-hours that were allocated and not used.
pub fn unused_core_hours(row: &UsageRow) -> f64 {
    (row.core_hours - row.core_hours_used).max(0.0)
}

/// Formats the unused GiB-hours with their share: `9.90 (99%)`.
pub fn unused_memory(row: &UsageRow) -> Option<String> {
    let hours = row
        .memory_gib_hours_unused
        .filter(|_| row.memory_gib_hours > 0.0)?;
    Some(format!(
        "{hours:.2} ({})",
        percent(hours / row.memory_gib_hours * 100.0)
    ))
}

/// Formats the unused GPU-hours with their share: `9.90 (99%)`.
pub fn unused_gpus(row: &UsageRow) -> Option<String> {
    let hours = row.gpu_hours_unused.filter(|_| row.gpu_hours > 0.0)?;
    Some(format!(
        "{hours:.2} ({})",
        percent(hours / row.gpu_hours * 100.0)
    ))
}

/// Formats the bytes of a point as a rate.
pub fn byte_rate(point: &UsagePoint, bytes: u64) -> String {
    rate(per_second(point, bytes))
}

fn count(value: f64) -> String {
    format!("{value:.0}")
}

fn size(bytes: f64) -> String {
    format::size(whole(bytes))
}

fn rate(bytes: f64) -> String {
    format!("{}/s", size(bytes))
}

fn per_second(point: &UsagePoint, bytes: u64) -> f64 {
    bytes as f64 / point.interval_seconds.max(0.001)
}

/// Rounds a value that is not negative.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates"
)]
pub fn whole(value: f64) -> u64 {
    value.round() as u64
}
