//! `wait`: wait until jobs finish.
//!
//! A single job is awaited with long polls. Several jobs are read once and then followed on one
//! event stream.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::jobs::{Job, JobRef, JobState};
use api_types::notifications::event::{EventQuery, kind};
use api_types::problem::code;
use api_types::query::WaitQuery;
use api_types::users::login::WhoAmI;
use tokio::time::Instant;

use super::outcome;
use crate::args::jobs::Wait;
use crate::client::follow::EventStream;
use crate::client::{Client, Request, timed_out};
use crate::error::{CliError, ErrorKind};
use crate::limits::{EXIT_SOME_FAILED, LONG_POLL_SECONDS, OTHERS_POLL_INTERVAL};
use crate::parse::selector::Selector;
use crate::resolve::{self, BATCH_MIN, Detail, ResolvedJob, Scope, Selection};
use crate::session::Session;

/// Minimum interval at which many tasks are checked.
const TASKS_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Waits for the jobs of `goctl wait`, and returns them.
///
/// # Errors
/// Returns an error if a job selected by ID does not exist, or `--timeout` is exceeded.
pub async fn wait(session: &Session, args: &Wait) -> Result<Vec<Job>, CliError> {
    let client = session.client()?;
    let selectors = args.jobs.concat();
    if args.repaired && selectors.iter().any(|selector| selector.tasks().is_some()) {
        let error = CliError::usage("--repaired applies to whole jobs, and not to tasks");
        return Err(error.hint("name the job, or the repair itself"));
    }
    let since = session.timestamp("--since", args.since.as_deref())?;
    let interrupted = || {
        CliError::new(
            ErrorKind::Interrupted,
            "stopped waiting; the jobs keep running",
        )
    };
    let future = async {
        let mut finished = FinishedJobs {
            session,
            only_first: args.any,
            jobs: Vec::new(),
        };
        let selection = selected(client, &selectors, since).await?;
        if selection.jobs.is_empty() {
            session.output.status("no matching jobs to wait for");
            return Ok(finished.jobs);
        }
        client
            .with_timeout(finished.collect(client, selection))
            .await?;
        Ok(finished.jobs)
    };
    Box::pin(or_interrupt(future, interrupted)).await
}

/// Waits for the repairs of finished jobs. Returns the jobs, except for those that their repairs
/// have completed, and these repairs.
pub(super) async fn unrepaired(session: &Session, finished: &[Job]) -> Result<Vec<Job>, CliError> {
    let client = session.client()?;
    let mut complete = BTreeSet::new();
    let mut described = BTreeSet::from_iter(finished.iter().map(|job| job.id));
    for job in finished.iter().filter(|job| job.task.is_none()) {
        let lineage = resolve::job(client, job.reference()).await?.lineage;
        let lineage = lineage.unwrap_or_default();
        // Later repairs of the same array may be about other tasks.
        if lineage.repairs.is_some() && job.state == JobState::Succeeded {
            continue;
        }
        let repairs = lineage.repaired_by;
        for repair in repairs.iter().copied().map(JobRef::from) {
            let ended = or_interrupt(until_finished(client, repair), || detached(repair)).await?;
            if described.insert(ended.id) {
                session.output.status(&outcome::describe(&ended));
            }
        }
        if !repairs.is_empty()
            && let Some(lineage) = resolve::job(client, job.reference()).await?.lineage
            && lineage
                .counts
                .is_some_and(|counts| counts.succeeded == counts.tasks)
        {
            complete.insert(job.id);
            complete.extend(repairs);
        }
    }
    let rest = finished.iter().filter(|job| !complete.contains(&job.id));
    Ok(rest.cloned().collect())
}

/// The exit code for the finished jobs of some selectors. With `any`, only the first was awaited.
pub(in crate::commands) fn exit_code(
    session: &Session,
    selectors: &[Selector],
    jobs: &[Job],
    any: bool,
) -> u8 {
    let is_single = match selectors {
        [only] => only.is_single_id() || *only == Selector::Last(1),
        _ => false,
    };
    let exit_code = |job| outcome::exit_code(job, session.environment.cli_error_code());
    match jobs {
        [only] if is_single || any => exit_code(only),
        several if several.iter().all(|job| exit_code(job) == 0) => 0,
        _ => EXIT_SOME_FAILED,
    }
}

/// Selects the jobs to wait for. Names and tags also match finished jobs, whose exit codes count;
/// `all` does so only with `--since`, because otherwise it would match every job ever run.
pub(in crate::commands) async fn selected(
    client: &Client,
    selectors: &[Selector],
    since: Option<String>,
) -> Result<Selection, CliError> {
    let only_active = since.is_none() && selectors.contains(&Selector::All);
    let scope = Scope {
        active: true,
        finished: !only_active,
        since,
    };
    resolve::jobs(client, selectors, &scope).await
}

/// Collects finished jobs, and prints each one.
struct FinishedJobs<'a> {
    session: &'a Session,
    only_first: bool,
    jobs: Vec<Job>,
}

impl FinishedJobs<'_> {
    /// Adds a finished job; true if no other jobs are awaited.
    fn add(&mut self, job: Job) -> Result<bool, CliError> {
        let output = &self.session.output;
        if output.is_document() {
            output.print_one(&job, |_| String::new())?;
        } else {
            output.status(&outcome::describe(&job));
        }
        self.jobs.push(job);
        Ok(self.only_first)
    }

    /// Adds the jobs of a selection as they finish.
    async fn collect(&mut self, client: &Client, mut selection: Selection) -> Result<(), CliError> {
        if let [ResolvedJob { id, job: None, .. }] = selection.jobs[..] {
            let job = until_finished(client, id).await?;
            return self.add(job).map(drop);
        }
        loop {
            let (mut jobs, index) = resolve::read(client, selection, self.detail()).await?;
            jobs.sort_by(|a, b| a.finished_at.cmp(&b.finished_at));
            let (finished, active): (Vec<Job>, Vec<Job>) =
                jobs.into_iter().partition(|job| job.state.is_finished());
            for job in finished {
                if self.add(job)? {
                    return Ok(());
                }
            }
            // The end of a task is not an event.
            if active.len() == 1 || !self.only_first && active.iter().any(|job| job.task.is_some())
            {
                return Box::pin(self.add_in_order(
                    client,
                    active.into_iter().map(|job| job.reference()).collect(),
                ))
                .await;
            }
            let mut waiting: BTreeSet<JobRef> = active.iter().map(Job::reference).collect();
            let others = jobs_to_poll(client, &active).await?;
            drop(active);
            match self.follow(client, &mut waiting, others, index).await {
                // The process was suspended or disconnected for longer than events are retained.
                Err(error) if error.has_code(code::EVENTS_EXPIRED) => {}
                finished => return finished,
            }
            selection = waiting.into_iter().collect();
        }
    }

    fn detail(&self) -> Detail {
        Detail::Outcome.or_full(self.session.output.is_document())
    }

    /// Waits for one job after the other. Those that have finished meanwhile are read together.
    async fn add_in_order(&mut self, client: &Client, ids: Vec<JobRef>) -> Result<(), CliError> {
        let mut unread = BTreeSet::from_iter(ids.iter().copied());
        let mut finished = BTreeMap::new();
        for id in ids {
            unread.remove(&id);
            if let Some(job) = finished.remove(&id) {
                self.add(job)?;
                continue;
            }
            let next_poll = Instant::now() + TASKS_POLL_INTERVAL;
            self.add(until_finished(client, id).await?)?;
            if unread.len() < BATCH_MIN {
                continue;
            }
            tokio::time::sleep_until(next_poll).await;
            // The next long poll reports an error, or outlasts the outage.
            let ids = finished_of(client, &unread).await.unwrap_or_default();
            let read = resolve::read(client, ids.into_iter().collect(), self.detail()).await;
            for job in read
                .unwrap_or_default()
                .0
                .into_iter()
                .filter(|job| job.state.is_finished())
            {
                unread.remove(&job.reference());
                finished.insert(job.reference(), job);
            }
        }
        Ok(())
    }

    /// Follows the events after a log index until all jobs have finished.
    async fn follow(
        &mut self,
        client: &Client,
        waiting: &mut BTreeSet<JobRef>,
        mut others: BTreeSet<JobRef>,
        index: Option<u64>,
    ) -> Result<(), CliError> {
        let query = EventQuery {
            kind: Some(kind::JOB_FINISHED.into()),
            ..EventQuery::default()
        };
        let mut stream = EventStream::new(client, query, index.unwrap_or(0));
        let mut next_poll = Instant::now() + OTHERS_POLL_INTERVAL;
        while !waiting.is_empty() {
            let finished: Vec<JobRef> = tokio::select! {
                event = stream.next() => {
                    Vec::from_iter(event?.and_then(|event| event.job).map(JobRef::from))
                }
                () = tokio::time::sleep_until(next_poll), if !others.is_empty() => {
                    let finished = finished_of(client, &others).await?;
                    next_poll = Instant::now() + OTHERS_POLL_INTERVAL;
                    finished
                }
            };
            for id in finished {
                others.remove(&id);
                if waiting.remove(&id) && self.add(until_finished(client, id).await?)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Returns the tasks, and the jobs of other users, whose events only operators can see.
async fn jobs_to_poll(client: &Client, jobs: &[Job]) -> Result<BTreeSet<JobRef>, CliError> {
    if jobs.is_empty() {
        return Ok(BTreeSet::new());
    }
    let me: WhoAmI = client.request_json(&Request::get("/whoami")).await?;
    let others = jobs
        .iter()
        .filter(|job| job.owner != me.user.name || job.task.is_some());
    Ok(others.map(Job::reference).collect())
}

/// Returns the jobs that have finished by now.
async fn finished_of(client: &Client, jobs: &BTreeSet<JobRef>) -> Result<Vec<JobRef>, CliError> {
    let states = resolve::states(client, jobs).await?.into_iter();
    Ok(states
        .filter_map(|(id, state)| state.is_finished().then_some(id))
        .collect())
}

/// Waits until a job has finished.
///
/// # Errors
/// Returns an error if the job does not exist, no head responds, or `--timeout` is exceeded.
pub async fn until_finished(client: &Client, id: JobRef) -> Result<Job, CliError> {
    loop {
        let job = poll_job(client, id, LONG_POLL_SECONDS).await?;
        if job.state.is_finished() {
            return Ok(job);
        }
        if client.time_left().is_some_and(|left| left.is_zero()) {
            return Err(timed_out());
        }
    }
}

/// Returns a job when it has finished, or its current state after `seconds`.
///
/// # Errors
/// Returns an error if the job does not exist, or no head responds.
pub async fn poll_job(client: &Client, id: JobRef, seconds: u32) -> Result<Job, CliError> {
    let left = client
        .time_left()
        .map(|left| u32::try_from(left.as_secs()).unwrap_or(seconds));
    let query = WaitQuery {
        timeout: Some(left.map_or(seconds, |left| left.min(seconds))),
    };
    client
        .request_json_retrying(
            &Request::get(format!("/jobs/{id}/wait"))
                .query(&query)?
                .long_poll(),
        )
        .await
}

/// Runs a future until it completes or Ctrl-C is pressed.
///
/// # Errors
/// Returns the error of the future, or that of `interrupted`.
pub async fn or_interrupt<T>(
    future: impl Future<Output = Result<T, CliError>>,
    interrupted: impl FnOnce() -> CliError,
) -> Result<T, CliError> {
    tokio::select! {
        done = future => done,
        signal = tokio::signal::ctrl_c() => {
            signal?;
            Err(interrupted())
        }
    }
}

/// The error for an interrupt while following a job.
pub fn detached(id: JobRef) -> CliError {
    CliError::new(
        ErrorKind::Interrupted,
        format!("detached; job {id} keeps running"),
    )
    .hint(reattach_hint(id))
}

/// Adds to an exceeded `--timeout` that the job keeps running.
pub fn timed_out_following(error: CliError, id: JobRef) -> CliError {
    if error.kind != ErrorKind::TimedOut {
        return error;
    }
    error.hint(format!("job {id} keeps running; {}", reattach_hint(id)))
}

fn reattach_hint(id: JobRef) -> String {
    format!("to reattach: goctl logs -f {id}; to cancel: goctl cancel {id}")
}
