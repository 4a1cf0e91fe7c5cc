//! The selector `last`: the newest jobs that the caller has submitted itself.
//!
//! Schedules, running jobs and environments add jobs at any time, which the user does not expect.

use api_types::jobs::{Job, JobPage, JobRef};
use api_types::query::JobQuery;

use super::finished_states;
use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::limits::{PAGE_SIZE, RECENT_FINISHED_MAX, SELECTED_JOBS_MAX};

/// Returns the IDs, newest first. A job that has submitted nothing gets those of its user.
pub(super) async fn jobs(client: &Client, count: usize) -> Result<Vec<JobRef>, CliError> {
    let mut found = Vec::new();
    if let Some(id) = client.own_job {
        let own = super::job(client, id.into()).await?;
        found = submitted_by(client, Some(&own), count).await?;
    }
    if found.is_empty() {
        found = submitted_by(client, None, count).await?;
    }
    if found.is_empty() {
        let message = "you have no jobs that you have submitted yourself";
        return Err(CliError::new(ErrorKind::NotFound, message)
            .hint("for those of schedules and other jobs, take the ID from goctl ps -a"));
    }
    Ok(found)
}

/// The newest jobs of a submitting job, or else of the user, among the active and the most recently
/// finished ones.
async fn submitted_by(
    client: &Client,
    submitter: Option<&Job>,
    count: usize,
) -> Result<Vec<JobRef>, CliError> {
    let mut jobs = Vec::new();
    let active = (None, count);
    let finished = (
        Some(finished_states()),
        count.max(RECENT_FINISHED_MAX as usize),
    );
    for (state, wanted) in [active, finished] {
        let mut query = JobQuery {
            state,
            limit: Some(u32::try_from(wanted).map_or(PAGE_SIZE, |size| size.min(PAGE_SIZE))),
            ..JobQuery::default()
        };
        let (enough, mut examined) = (jobs.len().saturating_add(wanted), 0);
        loop {
            let request = Request::get("/jobs").query(&query)?;
            let page: JobPage = client.request_json(&request).await?;
            examined += page.items.len();
            let earliest_end = page.items.last().and_then(|job| job.finished_at.clone());
            let is_own = |job: &Job| is_submitted_by(job, submitter.map(|own| own.id));
            jobs.extend(page.items.into_iter().filter(is_own));
            // The following pages have only jobs that are older than such a job.
            let is_newer = |job: &&Job| {
                earliest_end
                    .as_ref()
                    .is_some_and(|end| *end < job.submitted_at)
            };
            let has_newest = jobs.iter().filter(is_newer).count() >= count
                || submitter.as_ref().is_some_and(is_newer);
            if page.next_cursor.is_none() || jobs.len() >= enough || has_newest {
                break;
            }
            if examined >= SELECTED_JOBS_MAX {
                let message = format!("`last` is not among your {SELECTED_JOBS_MAX} latest jobs");
                return Err(CliError::usage(message).field("JOB").hint("use a job ID"));
            }
            (query.cursor, query.limit) = (page.next_cursor, Some(PAGE_SIZE));
        }
    }
    let mut ids = Vec::from_iter(jobs.iter().map(Job::reference));
    ids.sort_unstable_by(|a, b| b.cmp(a));
    ids.dedup();
    ids.truncate(count);
    Ok(ids)
}

fn is_submitted_by(job: &Job, submitter: Option<u64>) -> bool {
    let is_build = job.environment_build == Some(job.id);
    job.submitted_by_job == submitter && job.schedule.is_none() && !is_build
}
