//! The columns of the comparison. CSV has the names and units of JSON.

use lab::{Errors, Summary, round};

use crate::output::format;
use crate::output::table::Column;
use crate::output::table::ColumnPriority::{Always, Low, Normal, Wide};

/// A column with a number that may be missing.
macro_rules! column {
    ($name:literal, $priority:ident, $show:ident, $field:ident) => {
        column!($name, $priority, $show, stringify!($field), |it| it
            .$field
            .into())
    };
    ($name:literal, $priority:ident, $show:ident, $csv:expr, $value:expr) => {{
        const VALUE: fn(&Summary) -> Option<f64> = $value;
        Column::right($name, $priority, |it, _| {
            VALUE(it).map_or("-".into(), $show)
        })
        .csv($csv, |it, _| {
            format::or_empty(VALUE(it).map(format::number))
        })
    }};
}

/// The first column is the policy.
pub(super) fn schedule() -> Vec<Column<Summary>> {
    vec![
        Column::left("policy", Always, |it, _| format::sanitize(&it.policy)),
        Column::right("jobs", Wide, |it, _| it.jobs.to_string()),
        Column::right("never ran", Wide, |it: &Summary, _| {
            it.jobs_never_ran.to_string()
        })
        .csv_name("jobs_never_ran"),
        column!("util", Always, percent, utilisation),
        column!("makespan", Wide, duration, makespan_seconds),
        column!("wait", Always, duration, wait_mean_seconds),
        column!("median", Normal, duration, wait_median_seconds),
        column!("p95", Normal, duration, wait_p95_seconds),
        column!("longest", Wide, duration, wait_max_seconds),
        column!("widest", Normal, duration, widest_wait_max_seconds),
        column!("user wait", Wide, duration, user_wait_median_seconds),
        column!("slowdown", Normal, decimal, bounded_slowdown),
        column!("fairness", Normal, decimal, fairness),
        Column::right("plans", Wide, |it, _| it.plans.to_string()),
        column!("plan", Low, milliseconds, plan_mean_ms),
        column!("plan p99", Wide, milliseconds, plan_p99_ms),
    ]
}

pub(super) fn memory() -> Vec<Column<Summary>> {
    vec![
        column!("gib hours", Always, decimal, memory_gib_hours),
        column!("run twice", Always, small_percent, run_twice),
    ]
}

pub(super) fn estimates() -> Vec<Column<Summary>> {
    vec![
        column!("waited", Always, count, "waited_jobs", |it| Some(
            waited(it)?.jobs as f64
        )),
        column!("error", Always, percent, "waited_median_error", |it| {
            waited(it)?.median_error
        }),
        column!("in range", Always, percent, "waited_inside_range", |it| {
            waited(it)?.inside_range
        }),
        column!(
            "range width",
            Always,
            percent,
            "waited_median_range_width",
            |it| { waited(it)?.median_range_width }
        ),
        column!("open", Normal, count, "waited_open_ranges", |it| {
            Some(waited(it)?.open_ranges as f64)
        }),
        column!("missing", Normal, count, "waited_missing", |it| {
            Some(waited(it)?.missing as f64)
        }),
        column!("all", Normal, count, "all_jobs", |it| Some(
            all(it)?.jobs as f64
        )),
        column!("all error", Normal, percent, "all_median_error", |it| all(
            it
        )?
        .median_error),
        column!("all in range", Normal, percent, "all_inside_range", |it| {
            all(it)?.inside_range
        }),
    ]
}

fn waited(summary: &Summary) -> Option<&Errors> {
    Some(&summary.estimates.as_ref()?.waited)
}

fn all(summary: &Summary) -> Option<&Errors> {
    Some(&summary.estimates.as_ref()?.all)
}

fn count(value: f64) -> String {
    value.to_string()
}

fn percent(part: f64) -> String {
    format!("{:.1}%", 100.0 * part)
}

fn small_percent(part: f64) -> String {
    format!("{:.2}%", 100.0 * part)
}

fn duration(seconds: f64) -> String {
    format::duration(round(seconds))
}

fn decimal(value: f64) -> String {
    format!("{value:.2}")
}

fn milliseconds(value: f64) -> String {
    format!("{value:.2}ms")
}
