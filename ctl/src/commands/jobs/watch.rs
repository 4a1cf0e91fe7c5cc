//! `watch`: show the progress of jobs until they finish.
//!
//! Jobs are polled without their spec and task indices, so the size of an array costs nothing. A
//! terminal gets bars that are redrawn; anything else gets a line for each step.

mod row;

use std::collections::BTreeMap;

use api_types::jobs::{Job, JobRef, JobState};
use api_types::query::{JobQuery, ReadQuery};
use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use tokio::time::Instant;

use self::row::Row;
use super::{outcome, wait};
use crate::args::jobs::Watch;
use crate::client::{Client, Request};
use crate::commands::files::results;
use crate::error::{CliError, ErrorKind};
use crate::limits::{
    CONCURRENT_REQUESTS_MAX, SELECTED_JOBS_MAX, WATCH_INTERVAL, WATCH_PAUSE_FACTOR, WATCH_ROWS_MAX,
};
use crate::output::{self, Output};
use crate::parse::selector::Selector;
use crate::resolve::{self, Detail};
use crate::session::Session;

/// Width of a terminal that does not report one.
const WIDTH_DEFAULT: usize = 80;

/// `goctl watch`.
///
/// # Errors
/// Returns an error if a job selected by ID does not exist, or `--timeout` is exceeded.
pub async fn watch(session: &Session, args: &Watch) -> Result<u8, CliError> {
    let client = session.client()?;
    let mut selectors = args.jobs.concat();
    if selectors.is_empty() {
        selectors.push(Selector::All);
    }
    let since = session.timestamp("--since", args.since.as_deref())?;
    let future = async {
        let selection = wait::selected(client, &selectors, since).await?;
        let detail = Detail::Outcome.or_full(session.output.is_document());
        let (jobs, _) = resolve::read(client, selection, detail).await?;
        follow(session, client, jobs).await
    };
    let interrupted = || {
        let message = "stopped watching; the jobs keep running";
        CliError::new(ErrorKind::Interrupted, message)
    };
    let future = Box::pin(client.with_timeout(future));
    let jobs = wait::or_interrupt(future, interrupted).await?;
    print_results(&session.output, &jobs)?;
    Ok(wait::exit_code(session, &selectors, &jobs, false))
}

/// Shows the jobs until all have finished, and returns them.
async fn follow(
    session: &Session,
    client: &Client,
    mut jobs: Vec<Job>,
) -> Result<Vec<Job>, CliError> {
    jobs.sort_by_key(Job::reference);
    let mut display = Display::new(session, &jobs);
    let mut pause = WATCH_INTERVAL;
    loop {
        display.read_progress(client, &jobs).await;
        display.show(&jobs, Timestamp::now());
        if jobs.iter().all(|job| job.state.is_finished()) {
            return Ok(jobs);
        }
        tokio::time::sleep(pause).await;
        let started = Instant::now();
        refresh(client, &mut jobs).await?;
        if jobs.len() > WATCH_ROWS_MAX {
            pause = WATCH_INTERVAL.max(started.elapsed() * WATCH_PAUSE_FACTOR);
        }
    }
}

/// Reads the unfinished jobs again. Many jobs are looked up in the list of the user's active jobs
/// first, which takes one request for each page.
async fn refresh(client: &Client, jobs: &mut [Job]) -> Result<(), CliError> {
    let active = jobs.iter_mut().filter(|job| !job.state.is_finished());
    let mut stale: BTreeMap<JobRef, &mut Job> = active.map(|job| (job.reference(), job)).collect();
    if stale.len() > WATCH_ROWS_MAX {
        // After an error, the tasks are still stale.
        drop(Box::pin(refresh_tasks(client, &mut stale)).await);
    }
    if stale.len() > WATCH_ROWS_MAX {
        // If the list fails, the requests below report the error, or outlast the outage.
        let list = resolve::list(client, JobQuery::default(), SELECTED_JOBS_MAX).await;
        for listed in list.into_iter().flat_map(|list| list.jobs) {
            if let Some(job) = stale.remove(&listed.reference()) {
                *job = listed;
            }
        }
    }
    let query = &ReadQuery {
        brief: Some(true),
        ..ReadQuery::default()
    };
    let reads = stale.into_iter().map(|(id, job)| async move {
        let request = Request::get(format!("/jobs/{id}")).query(query)?;
        *job = client.request_json_retrying(&request).await?;
        Ok::<(), CliError>(())
    });
    let reads = stream::iter(reads).buffer_unordered(CONCURRENT_REQUESTS_MAX);
    reads.try_collect().await
}

/// Reads the tasks whose state has changed, and removes all that are up to date from `stale`.
async fn refresh_tasks(
    client: &Client,
    stale: &mut BTreeMap<JobRef, &mut Job>,
) -> Result<(), CliError> {
    let is_task = |id: &JobRef| id.task.is_some();
    let states = resolve::states(client, &stale.keys().copied().filter(is_task).collect()).await?;
    stale.retain(|id, job| states.get(id) != Some(&job.state));
    let changed = stale.keys().copied().filter(is_task).collect();
    let mut update = |task: Job| {
        if let Some(old) = stale.remove(&task.reference()) {
            *old = task;
        }
        Ok(())
    };
    resolve::read_each(client, changed, Detail::Brief, &mut update)
        .await
        .map(drop)
}

/// Prints how the jobs finished; of many jobs, only the first that did not succeed.
fn print_results(output: &Output, jobs: &[Job]) -> Result<(), CliError> {
    if jobs.is_empty() {
        output.status("no matching jobs to watch");
    }
    if output.is_document() {
        let print = |job| output.print_one(job, |_| String::new());
        return jobs.iter().try_for_each(print);
    }
    let is_shown = |job: &&Job| jobs.len() <= WATCH_ROWS_MAX || outcome::exit_code(job, 1) != 0;
    for job in jobs.iter().filter(is_shown).take(WATCH_ROWS_MAX) {
        output.status(&outcome::describe(job));
    }
    Ok(())
}

/// The rows on standard error.
struct Display<'a> {
    output: &'a Output,
    /// Width of the terminal; `None` if the rows cannot be redrawn.
    width: Option<usize>,
    /// A row for each job, unless there are too many.
    rows: Vec<Row>,
    /// The sum of all jobs, if there are several.
    total: Option<Row>,
    /// Lines that the next redraw replaces.
    drawn: usize,
}

impl Display<'_> {
    fn new<'a>(session: &'a Session, jobs: &[Job]) -> Display<'a> {
        let environment = &session.environment;
        let can_redraw = environment.stderr_tty && environment.get("TERM") != Some("dumb");
        let shown = jobs.iter().filter(|_| jobs.len() <= WATCH_ROWS_MAX);
        let label = |job: &Job| format!("{} {}", job.reference(), job.name);
        Display {
            output: &session.output,
            width: can_redraw.then_some(environment.width.unwrap_or(WIDTH_DEFAULT)),
            rows: shown.map(|job| Row::new(&label(job))).collect(),
            total: (jobs.len() > 1).then(|| Row::new(&format!("{} jobs", jobs.len()))),
            drawn: 0,
        }
    }

    /// Reads the progress of the running jobs and tasks that have a row.
    async fn read_progress(&mut self, client: &Client, jobs: &[Job]) {
        let rows = self.rows.iter_mut().zip(jobs);
        let reads = rows.map(|(row, job)| async move {
            if job.state != JobState::Running || job.array.is_some() {
                row.progress = None;
            } else if let Some(progress) = results::progress(client, job.reference()).await {
                row.progress = Some(progress);
            }
        });
        stream::iter(reads)
            .for_each_concurrent(CONCURRENT_REQUESTS_MAX, |read| read)
            .await;
    }

    fn show(&mut self, jobs: &[Job], now: Timestamp) {
        let rows = self.rows.iter_mut().zip(jobs.chunks(1));
        let total = self.total.iter_mut().map(|row| (row, jobs));
        for (row, jobs) in rows.chain(total) {
            let is_step = row.update(jobs, now);
            if is_step && self.width.is_none() {
                self.output.status(&row.line());
            }
        }
        let Some(width) = self.width.filter(|_| !self.output.quiet) else {
            return;
        };
        let rows = || self.rows.iter().chain(&self.total);
        let label_width = rows().map(Row::label_width).max().unwrap_or(0);
        // Moves the cursor up, turns off line wrapping while it draws, and clears each line.
        let mut text = "\u{1b}[A".repeat(self.drawn) + "\u{1b}[?7l";
        for row in rows() {
            text.push_str(&format!("\r\u{1b}[K{}\n", row.bar(label_width, width)));
        }
        self.drawn = rows().count();
        output::prompt(&(text + "\u{1b}[?7h"));
    }
}
