//! `usage JOB`: the resource usage of an attempt over time, stored or live.

use api_types::jobs::usage_series::{SeriesQuery, UsagePoint, UsageSeries};
use api_types::jobs::{Job, JobRef, JobState};
use tokio::time::sleep;

use super::points;
use crate::client::events::SseDecoder;
use crate::client::{Client, Request};
use crate::error::CliError;
use crate::limits::{SPARKLINE_WIDTH_MAX, WATCH_INTERVAL};
use crate::output::{Format, Output, format};
use crate::session::Session;

/// Columns of a chart beside its sparklines.
const CHART_TEXT_WIDTH: usize = 42;

/// Prints the series of an attempt.
pub(super) async fn stored(
    session: &Session,
    id: JobRef,
    attempt: Option<u32>,
) -> Result<(), CliError> {
    let (client, output) = (session.client()?, &session.output);
    let request = Request::get(format!("/jobs/{id}/usage/series"));
    let request = request.query(&SeriesQuery { attempt })?;
    let series: UsageSeries = client.request_json(&request).await?;
    if output.format != Format::Table || !output.columns.is_empty() {
        return output.list(&series.items, &points::columns());
    }
    let (Some(attempt), Some(last)) = (&series.attempt, series.items.last()) else {
        output.status(&match series.attempt {
            None => format!("job {id} has not started"),
            Some(_) => format!(
                "job {id} has no usage series: its node keeps one for attempts of 30 s or longer, \
                 as long as their logs\n  for the totals: goctl show {id}"
            ),
        });
        return Ok(());
    };
    let space = output.width.map(|it| it.saturating_sub(CHART_TEXT_WIDTH));
    let width = space.unwrap_or(usize::MAX).clamp(10, SPARKLINE_WIDTH_MAX);
    let (attempt, time) = (format::sanitize(attempt), points::time(last));
    let chart = points::chart(&series.items, width);
    output.stdout(&format!("attempt {attempt}, 00:00 to {time}\n{chart}"))
}

/// Prints the samples of a job until it has finished, through all its attempts.
pub(super) async fn live(session: &Session, id: JobRef) -> Result<(), CliError> {
    let (client, output) = (session.client()?, &session.output);
    if matches!(output.format, Format::Json | Format::Yaml) {
        return Err(
            CliError::usage("--live cannot print a single document").hint("use -o jsonl or -o csv")
        );
    }
    let (mut printer, mut is_waiting) = (Printer { output, last: None }, false);
    loop {
        let job: Job = (client.request_json_retrying(&Request::get(format!("/jobs/{id}")))).await?;
        if job.state.is_finished() {
            let state = job.state.as_str();
            output.status(&format!("job {id} has finished: {state}"));
            return Ok(());
        }
        let waits = matches!(job.state, JobState::Pending | JobState::Held);
        if waits && !is_waiting {
            output.status(&format!("waiting for job {id} to start"));
        }
        is_waiting = waits;
        follow(client, id, &mut printer).await?;
        sleep(WATCH_INTERVAL).await;
    }
}

/// Reads one stream. If it is interrupted, the next continues on any head.
async fn follow(client: &Client, id: JobRef, printer: &mut Printer<'_>) -> Result<(), CliError> {
    let request = Request::get(format!("/jobs/{id}/usage/stream"));
    let mut response = client.execute_retrying(&request).await?;
    let mut decoder = SseDecoder::default();
    while let Ok(Some(chunk)) = response.chunk().await {
        let too_long = |_| CliError::failed("a sample exceeds the size limit");
        for message in decoder.push(&chunk).map_err(too_long)? {
            let invalid = |error| CliError::failed(format!("invalid sample: {error}"));
            printer.print(serde_json::from_str(&message.data).map_err(invalid)?)?;
        }
    }
    Ok(())
}

/// Prints samples as they arrive.
struct Printer<'a> {
    output: &'a Output,
    last: Option<UsagePoint>,
}

impl Printer<'_> {
    fn print(&mut self, point: UsagePoint) -> Result<(), CliError> {
        let (output, previous) = (self.output, self.last.replace(point));
        let header = previous.is_none() && !output.no_headers;
        match output.format {
            // A new stream begins with the latest sample.
            _ if previous == Some(point) => Ok(()),
            Format::Jsonl => output.json_line(&point),
            Format::Csv => output.rows(&[point], &points::columns(), header),
            _ if header => output.stdout(&(points::header() + &points::line(&point))),
            _ => output.stdout(&points::line(&point)),
        }
    }
}
