//! Formats usage points: as table rows, and as a chart with one sparkline per resource.

use api_types::jobs::usage_series::UsagePoint;
use notation::usage::{METRICS, Metric, whole};

use crate::output::format::{self, number, or_empty};
use crate::output::table::{Column, ColumnPriority};

/// The heights of a sparkline.
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// The time of a point since the start of its attempt.
pub(super) fn time(point: &UsagePoint) -> String {
    format::duration(whole(point.offset_seconds))
}

/// One line per resource that has values: a sparkline of at most `width` bars, mean and peak. A bar
/// shows the highest of its points, on a scale from 0 to the highest of all.
pub(super) fn chart(points: &[UsagePoint], width: usize) -> String {
    let lines = METRICS.iter().filter_map(|metric| {
        let highest = points.iter().filter_map(metric.value).reduce(f64::max)?;
        let bars = sparkline(points, metric.value, highest, width);
        let [mean, peak] = metric.mean_and_peak(points)?.map(metric.format);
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

/// The header of [`line()`].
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
