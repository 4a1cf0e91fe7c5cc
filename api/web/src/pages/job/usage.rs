//! The tab *Usage*: what an attempt uses over time, and its limits.
//!
//! `assets/js/usage.js` draws the charts and adds a sample every second. Without JavaScript, they
//! are SVG.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::jobs::usage_series::{SeriesQuery, UsagePoint, UsageSeries};
use api_types::jobs::{Job, JobState};
use axum::extract::Path;
use axum::response::sse::Event;
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt, stream};
use maud::{Markup, html};
use notation::usage::{METRICS, Metric, whole};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::changes::{self, load_brief, with_extras};
use super::{Tab, attempt_choice, frame, load};
use crate::api::with_query;
use crate::error::Result;
use crate::form::Query;
use crate::session::Session;
use crate::{live, ui};

/// Time between two checks whether an attempt has started.
const START_INTERVAL: Duration = Duration::from_secs(2);
/// Samples between two updates of the stored series and its totals.
const SAMPLES_PER_UPDATE: usize = 10;
/// The height of a chart, relative to its highest value or limit.
const HEADROOM: f64 = 1.1;

/// Title and unit of each chart, and the names of its [`METRICS`].
const CHARTS: [(&str, &str, &[&str]); 7] = [
    ("CPUs", "cores", &["cpu"]),
    ("Memory", "bytes", &["memory"]),
    ("GPUs", "percent", &["gpu"]),
    ("GPU memory", "bytes", &["gpu mem"]),
    ("Disk", "rate", &["read", "written"]),
    ("Network", "rate", &["received", "sent"]),
    ("Processes", "count", &["processes"]),
];

#[derive(Deserialize)]
pub(super) struct Choice {
    task: Option<u32>,
    attempt: Option<u32>,
}

#[derive(Serialize)]
struct Chart {
    title: &'static str,
    unit: &'static str,
    names: &'static [&'static str],
    limit: Option<f64>,
}

impl Chart {
    fn metrics(&self) -> impl Iterator<Item = &'static Metric> {
        let names = self.names;
        METRICS.iter().filter(move |it| names.contains(&it.name))
    }
}

pub(super) async fn show(
    session: Session,
    Path(id): Path<String>,
    Query(Choice { task, attempt }): Query<Choice>,
) -> Result<Response> {
    if let Some(task) = task {
        return Ok(attempt_choice::go_to_task(&id, task, "usage").into_response());
    }
    let job = load(&session, &id).await?;
    if job.array.is_some() {
        return Ok(attempt_choice::go_to_tasks(&job).into_response());
    }
    let last = job.attempts.last().map(|attempt| attempt.number);
    let id = job.reference().to_string();
    let call = session.api.get(&["jobs", &id, "usage", "series"]);
    let (series, error) = match call
        .query(&SeriesQuery { attempt })
        .json::<UsageSeries>()
        .await
    {
        Ok(series) => (series, None),
        Err(error) => (UsageSeries::default(), Some(error)),
    };
    let (charts, points) = (charts(&job, &series), &series.items);
    let samples: Vec<_> = points.iter().map(sample).collect();
    let data = json!({ "attempt": series.attempt, "charts": charts, "samples": samples });
    let address = |number| {
        let attempt = (Some(number) != last).then_some(number);
        with_query(&format!("/jobs/{id}/usage"), &SeriesQuery { attempt })
    };
    let above = html! {
        (attempt_choice::attempts(&job, attempt.or(last).unwrap_or(1), address))
        @if let Some(error) = error { (error) }
        @else if points.is_empty() { (empty(&job, &series)) }
        div #usage-data hidden data-usage=(data) {}
    };
    let below = html! {
        @if !points.is_empty() {
            div .columns.without-script { @for chart in &charts { (figure(chart, points)) } }
            (totals(&charts, points))
        }
    };
    let body = html! {
        (attempt_choice::task_form(&job, "usage"))
        (ui::live("usage", above))
        div #charts .columns.needs-script {}
        (ui::live("usage-totals", below))
    };
    let mut page = frame(&session, &job, Tab::Usage, body).await;
    if attempt.is_none() && !job.state.is_finished() {
        page = page.stream(format!("/jobs/{id}/usage/live"));
    }
    let command = attempt_choice::command(&["usage", &id], attempt);
    let page = page.asset("uplot.js").asset("uplot.css").asset("usage.js");
    Ok(page.command(command).into_response())
}

/// The events `changed` and `sample`, through all attempts.
pub(super) async fn follow(session: Session, Path(id): Path<String>) -> Result<Response> {
    let job = load_brief(&session, &id).await?;
    let changes = changes::of_job(&session, job.reference()).await?;
    let attempts = stream::unfold(
        (session, id, Duration::ZERO),
        |(session, id, pause)| async move {
            tokio::time::sleep(pause).await;
            let job = load_brief(&session, &id).await.ok();
            if job.as_ref().is_some_and(|job| job.state.is_finished()) {
                return None;
            }
            let samples = match job.filter(|job| job.state == JobState::Running) {
                Some(job) => samples(&session, &id, job.attempt).await.ok(),
                None => None,
            };
            Some((
                stream::iter(samples).flatten(),
                (session, id, START_INTERVAL),
            ))
        },
    );
    Ok(live::respond(with_extras(changes, attempts.flatten())))
}

/// The samples of the running attempt.
async fn samples(
    session: &Session,
    id: &str,
    attempt: Option<String>,
) -> Result<impl Stream<Item = Event> + Send + use<>> {
    let call = session.api.get(&["jobs", id, "usage", "stream"]);
    let messages = call.events().await?.enumerate();
    Ok(messages.flat_map(move |(count, message)| {
        let point = message
            .data
            .and_then(|data| serde_json::from_str(&data).ok());
        let data = point.map(|point| json!({ "attempt": attempt, "sample": sample(&point) }));
        let event = data.map(|data| Event::default().event("sample").data(data.to_string()));
        let update = count.is_multiple_of(SAMPLES_PER_UPDATE).then(live::changed);
        stream::iter(event.into_iter().chain(update))
    }))
}

/// The value of each metric by its name, and the `time` in seconds since the start.
fn sample(point: &UsagePoint) -> Value {
    let values = METRICS.iter();
    let values = values.filter_map(|it| Some((it.name, (it.value)(point)?)));
    let values = values.chain([("time", point.offset_seconds)]);
    let rounded = values.map(|(name, value)| (name, (value * 1e3).round() / 1e3));
    json!(rounded.collect::<BTreeMap<_, _>>())
}

fn charts(job: &Job, series: &UsageSeries) -> Vec<Chart> {
    let mut attempts = job.attempts.iter();
    let attempt = attempts.find(|it| Some(&it.id) == series.attempt.as_ref());
    let memory = attempt.map_or(job.memory_bytes, |attempt| attempt.memory_bytes);
    let charts = CHARTS.map(|(title, unit, names)| {
        let limit = match names {
            ["cpu"] => Some(job.cpu),
            ["memory"] => Some(memory as f64),
            ["gpu"] => Some(100.0),
            _ => None,
        };
        Chart {
            title,
            unit,
            names,
            limit,
        }
    });
    charts.into()
}

fn empty(job: &Job, series: &UsageSeries) -> Markup {
    let runs = series.attempt == job.attempt && job.state == JobState::Running;
    let text = match series.attempt {
        None if job.state.is_finished() => "The job has not run.",
        None => "The charts appear when the job has started.",
        Some(_) if runs => "Waiting for the first values.",
        Some(_) => {
            "Nodes keep the usage over time only for attempts of 30 seconds or longer, and as long \
             as their logs. The totals are in the overview."
        }
    };
    html! { p .empty { (text) } }
}

fn totals(charts: &[Chart], points: &[UsagePoint]) -> Markup {
    let rows = html! {
        @for chart in charts {
            @for metric in chart.metrics() {
                @if let Some(values) = metric.mean_and_peak(points) {
                    tr {
                        th scope="row" {
                            (chart.title) @if chart.names.len() > 1 { ", " (metric.name) }
                        }
                        @for value in values { td .number { ((metric.format)(value)) } }
                        td .number { (chart.limit.map(metric.format).unwrap_or_default()) }
                    }
                }
            }
        }
    };
    ui::table(
        "Totals",
        &["Resource", "#Mean", "#Peak", "#Limit"],
        &rows,
        "",
    )
}

/// A chart for browsers without JavaScript.
fn figure(chart: &Chart, points: &[UsagePoint]) -> Markup {
    let values = chart
        .metrics()
        .flat_map(|it| points.iter().filter_map(it.value));
    let (Some(highest), Some(first)) = (values.reduce(f64::max), chart.metrics().next()) else {
        return html! {};
    };
    let highest = highest.max(chart.limit.unwrap_or(0.0));
    let end = points.last().map_or(0.0, |point| point.offset_seconds);
    let y = |value: f64| whole(100.0 - 100.0 * value / (highest * HEADROOM).max(0.001));
    let line = |metric: &Metric| {
        let corners = points.iter().filter_map(|point| {
            let x = whole(1_000.0 * point.offset_seconds / end.max(0.001));
            Some(format!("{x},{} ", y((metric.value)(point)?)))
        });
        corners.collect::<String>()
    };
    let scale = format!(
        "0 to {} over {}",
        (first.format)(highest),
        ui::duration(whole(end))
    );
    html! {
        figure .card.usage-chart {
            figcaption .row.spread {
                strong { (chart.title) }
                span .row {
                    @for name in chart.names { span .series { (name) } }
                    @if chart.limit.is_some() { span .limit { "limit" } }
                    span .muted { (scale) }
                }
            }
            svg viewBox="0 0 1000 100" preserveAspectRatio="none" role="img"
                aria-label={ (chart.title) ", " (scale) } {
                @for metric in chart.metrics() { polyline points=(line(metric)) {} }
                @if let Some(limit) = chart.limit { path d={ "M0 " (y(limit)) "H1000" } {} }
            }
        }
    }
}
