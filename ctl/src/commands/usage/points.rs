//! Formats usage points: as table rows, and as a chart with one sparkline per resource.

use api_types::usage_series::UsagePoint;

use crate::output::format::{self, number, or_empty};
use crate::output::table::{Column, ColumnPriority};

/// The heights of a sparkline.
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// A resource: its name, its value over an interval, its peak in that, and their format.
struct Metric {
    name: &'static str,
    value: fn(&UsagePoint) -> Option<f64>,
    peak: Option<fn(&UsagePoint) -> Option<f64>>,
    format: fn(f64) -> String,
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

const METRICS: [Metric; 9] = [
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
pub(crate) fn cores(count: f64) -> String {
    format!("{count:.2}")
}

/// Formats a percentage.
pub(crate) fn percent(value: f64) -> String {
    format!("{value:.0}%")
}

/// Formats the bytes of a point as a rate.
pub(crate) fn byte_rate(point: &UsagePoint, bytes: u64) -> String {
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

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates"
)]
fn whole(value: f64) -> u64 {
    value.round() as u64
}

/// The time of a point since the start of its attempt.
pub(super) fn time(point: &UsagePoint) -> String {
    format::duration(whole(point.offset_seconds))
}

/// One line per resource that has values: a sparkline of at most `width` bars, mean and peak. A bar
/// shows the highest of its points, on a scale from 0 to the highest of all.
pub(super) fn chart(points: &[UsagePoint], width: usize) -> String {
    let lines = METRICS.iter().filter_map(|metric| {
        let values = || points.iter().filter_map(metric.value);
        let highest = values().reduce(f64::max)?;
        let peaks = points
            .iter()
            .filter_map(metric.peak.unwrap_or(metric.value));
        let peak = peaks.fold(highest, f64::max);
        let known = points
            .iter()
            .filter_map(|it| Some(((metric.value)(it)?, it.interval_seconds)));
        let (sum, seconds) = known.fold((0.0, 0.0), |(sum, seconds), (value, length)| {
            (sum + value * length, seconds + length)
        });
        let bars = sparkline(points, metric.value, highest, width);
        let [mean, peak] = [sum / f64::max(seconds, 0.001), peak].map(metric.format);
        Some(format!(
            "{:<9}  {bars}  mean {mean}, peak {peak}\n",
            metric.name
        ))
    });
    lines.collect()
}

/// Each bar covers the same time, so that a long interval is as wide as it lasted.
fn sparkline(
    points: &[UsagePoint],
    value: fn(&UsagePoint) -> Option<f64>,
    highest: f64,
    width: usize,
) -> String {
    let width = width.min(points.len());
    let step = points.last().map_or(0.0, |it| it.offset_seconds) / width as f64;
    let bars = (0..width).map(|index| {
        let (from, to) = (index as f64 * step, (index + 1) as f64 * step);
        let covered = points.iter().filter(|it| {
            let (start, end) = (it.offset_seconds - it.interval_seconds, it.offset_seconds);
            let (middle, bar_middle) = ((start + end) / 2.0, (from + to) / 2.0);
            (from..=to).contains(&middle) || (start..end).contains(&bar_middle)
        });
        let Some(value) = covered.filter_map(value).reduce(f64::max) else {
            return ' ';
        };
        let height = whole(value / highest.max(f64::MIN_POSITIVE) * (BARS.len() - 1) as f64);
        let bar = usize::try_from(height).ok().and_then(|it| BARS.get(it));
        bar.copied().unwrap_or(' ')
    });
    bars.collect()
}

/// The header of [`line`].
pub(super) fn header() -> String {
    let names = METRICS.map(|metric| metric.name.to_uppercase());
    aligned("TIME", &names)
}

/// A point in columns of a fixed width, for a stream.
pub(super) fn line(point: &UsagePoint) -> String {
    let cell = |metric: Metric| (metric.value)(point).map_or_else(|| "-".into(), metric.format);
    aligned(&time(point), &METRICS.map(cell))
}

fn aligned(time: &str, cells: &[String]) -> String {
    let widths = [6, 7, 9, 9, 9, 9, 9, 4, 7];
    let cells = cells.iter().zip(widths);
    let cells = cells.map(|(cell, width)| format!(" {cell:>width$}"));
    format!("{time:>8}{}\n", cells.collect::<String>())
}

/// The fields of a point in CSV, with the names that they have in JSON.
pub(super) fn columns() -> Vec<Column<UsagePoint>> {
    let field = |name, cell| Column::<UsagePoint>::right(name, ColumnPriority::Always, cell);
    vec![
        field("offset_seconds", |it, _| number(it.offset_seconds)),
        field("interval_seconds", |it, _| number(it.interval_seconds)),
        field("cpu", |it, _| number(it.cpu)),
        field("cpu_peak", |it, _| number(it.cpu_peak)),
        field("memory_bytes", |it, _| it.memory_bytes.to_string()),
        field("memory_peak_bytes", |it, _| {
            it.memory_peak_bytes.to_string()
        }),
        field("processes", |it, _| it.processes.to_string()),
        field("io_read_bytes", |it, _| it.io_read_bytes.to_string()),
        field("io_written_bytes", |it, _| it.io_written_bytes.to_string()),
        field("network_received_bytes", |it, _| {
            or_empty(it.network_received_bytes)
        }),
        field("network_sent_bytes", |it, _| {
            or_empty(it.network_sent_bytes)
        }),
        field("gpu_percent", |it, _| or_empty(it.gpu_percent)),
        field("gpu_peak_percent", |it, _| or_empty(it.gpu_peak_percent)),
        field("gpu_memory_bytes", |it, _| or_empty(it.gpu_memory_bytes)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chart_shows_peaks_and_weighs_intervals_by_their_length() {
        let mut end = 0.0;
        let lengths_and_cpus = [(1.0, 0.0), (1.0, 7.0), (1.0, 0.0), (1.0, 1.0), (4.0, 3.0)];
        let points = lengths_and_cpus.map(|(length, cpu)| {
            end += length;
            UsagePoint {
                offset_seconds: end,
                interval_seconds: length,
                cpu,
                cpu_peak: cpu + 1.0,
                ..UsagePoint::default()
            }
        });
        let text = chart(&points, 4);
        let first = text.lines().next();
        assert_eq!(first, Some("cpu        █▂▄▄  mean 2.50, peak 8.00"));
        assert!(!text.contains("gpu") && !text.contains("sent"), "{text}");
    }
}
