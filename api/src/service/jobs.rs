//! Show jobs, wait for them and cancel them.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::jobs::request::{
    BatchCancelRequest, CancelRequest, CancelResponse, CancelResult, CancelledJob,
};
use api_types::jobs::{Job, LiveUsage};
use api_types::query::{ReadQuery, WaitQuery};
use model::command::{self, CancelJobs, Command, MarkJobLost, Reply};
use model::jobs::index_set::IndexSet;
use model::limits::{GRACE_PERIOD_MAX, SELECTED_JOBS_MAX};
use model::users::{Role, Scope};
use model::{JobId, JobRef, Millis};
use tokio::time::Instant;

use super::caller::Caller;
use super::convert::array::INDICES_HINT;
use super::convert::job::View;
use super::error::Error;
use super::job_record::task_not_found;
use super::usage_series::from_node;
use super::{Snapshot, convert};
use crate::limits::{WAIT_SECONDS_DEFAULT, WAIT_SECONDS_MAX};

impl Caller {
    /// Returns a job. This is a linearizable read unless the query allows a stale one.
    pub(crate) async fn show_job(
        &self,
        id: JobRef,
        query: ReadQuery,
    ) -> Result<Snapshot<Job>, Error> {
        self.require(Scope::Read, Role::User)?;
        let snapshot = match query.consistency.as_deref() {
            None => self.service.linearizable_snapshot().await?,
            Some("stale") => self.service.local_snapshot(),
            Some(_) => {
                let message = "must be `stale` or absent";
                let hint = "omit it for a linearizable read";
                return Err(Error::invalid("consistency", message, hint));
            }
        };
        let record = self.find_job(&snapshot, id).await?;
        let view = match query.brief {
            Some(true) => View::Basic,
            Some(false) | None => View::Full,
        };
        Ok(snapshot.with(record.to_api_as(&snapshot.data, self.service.now(), view)))
    }

    /// Waits until a job has finished.
    pub(crate) async fn wait_job(
        &self,
        id: JobRef,
        query: WaitQuery,
    ) -> Result<Snapshot<Job>, Error> {
        self.require(Scope::Read, Role::User)?;
        let seconds = query.timeout.unwrap_or(WAIT_SECONDS_DEFAULT);
        if seconds > WAIT_SECONDS_MAX {
            let message = format!("at most {WAIT_SECONDS_MAX} seconds");
            let hint = "repeat the request after each response";
            return Err(Error::invalid("timeout", message, hint));
        }
        let _permit = self.stream_permit()?;
        let deadline = Instant::now() + Duration::from_secs(seconds.into());
        let mut snapshot = self.service.linearizable_snapshot().await?;
        loop {
            let record = self.find_job(&snapshot, id).await?;
            let done = record.is_finished() || Instant::now() >= deadline;
            if done {
                return Ok(snapshot.with(record.to_api(&snapshot.data, self.service.now())));
            }
            snapshot = self.service.next_snapshot(&snapshot, deadline).await?;
        }
    }

    /// Returns the resources that a job uses now, or used in its last attempt.
    pub(crate) async fn job_usage(&self, id: JobRef) -> Result<LiveUsage, Error> {
        self.require(Scope::Read, Role::User)?;
        let _permit = self.stream_permit()?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let record = self.find_job(&snapshot, id).await?;
        let job = record.to_api(&snapshot.data, self.service.now());
        let mut response = LiveUsage {
            job: id.job.0,
            attempt: job.attempt,
            node: job.node,
            time: convert::time(self.service.now()),
            live: false,
            usage: job.usage,
        };
        if let Some(attempt) = record.attempt(None)?
            && attempt.started
            && !attempt.finished
        {
            let _node_permit = self.node_permit(attempt.node)?;
            let usage =
                self.service
                    .backend()
                    .usage(attempt.id, attempt.node, record.owner().clone());
            let usage = from_node(usage).await?;
            response.live = usage.is_some();
            response.usage = usage.as_ref().map(convert::job::usage);
        }
        Ok(response)
    }

    /// Cancels a job or some of its tasks.
    pub(crate) async fn cancel_job(
        &self,
        id: JobRef,
        request: CancelRequest,
    ) -> Result<CancelResponse, Error> {
        let invalid = |message: String| Error::invalid("tasks", message, INDICES_HINT);
        let tasks = match (id.task, request.tasks) {
            (index, None) => index.map(IndexSet::from),
            (None, Some(text)) => Some(text.parse().map_err(invalid)?),
            (Some(_), Some(_)) => return Err(invalid("requires the ID of a whole job".into())),
        };
        let not_found = match &tasks {
            Some(tasks) => task_not_found(format!("{:.40} of job {}", tasks.to_string(), id.job)),
            None => self.job_not_found(id.job),
        };
        let request = BatchCancelRequest {
            ids: vec![id.job.0],
            reason: request.reason,
            grace_period_seconds: request.grace_period_seconds,
            signal: request.signal,
        };
        let response = self.cancel(request, tasks).await?;
        let mut items = response.items.iter();
        if items.all(|item| item.result == CancelResult::NotFound) {
            return Err(not_found);
        }
        Ok(response)
    }

    /// Cancels several jobs.
    pub(crate) async fn cancel_jobs(
        &self,
        request: BatchCancelRequest,
    ) -> Result<CancelResponse, Error> {
        self.cancel(request, None).await
    }

    async fn cancel(
        &self,
        request: BatchCancelRequest,
        tasks: Option<IndexSet>,
    ) -> Result<CancelResponse, Error> {
        let (jobs, indices) = (
            job_ids(request.ids)?,
            tasks.as_ref().map(IndexSet::to_string),
        );
        let grace = request.grace_period_seconds.map(Millis::seconds);
        if grace.is_some_and(|grace| grace > GRACE_PERIOD_MAX) {
            let message = format!("at most {} seconds", GRACE_PERIOD_MAX.0 / 1000);
            let hint = "use a shorter time between SIGTERM and SIGKILL";
            return Err(Error::invalid("grace_period_seconds", message, hint));
        }
        let signal = request.signal.as_deref().map(str::parse).transpose();
        let signal =
            signal.map_err(|text: String| Error::invalid("signal", text, "omit it for TERM"))?;
        let command = Command::CancelJobs(CancelJobs {
            jobs,
            tasks,
            by: self.name().clone(),
            reason: convert::checked_reason(request.reason.unwrap_or_default())?,
            grace,
            signal: signal.unwrap_or_default(),
        });
        let applied = self.propose(command).await?;
        let results = match applied.reply {
            Reply::Cancelled(results) => results,
            Reply::Rejected(rejection) => return Err(rejection.into()),
            Reply::Done
            | Reply::Submitted { .. }
            | Reply::Planned { .. }
            | Reply::Joined(_)
            | Reply::Expired(_)
            | Reply::Updated(_) => return Err(Error::internal("unexpected reply type")),
        };
        let is_applied = self.service.wait_applied(applied.index).await;
        let state = self.service.state();
        let mut items = Vec::with_capacity(results.len());
        for (id, result) in results {
            let result = match result {
                command::CancelResult::Cancelled => CancelResult::Cancelled,
                command::CancelResult::Stopping => CancelResult::Stopping,
                command::CancelResult::NotFound => CancelResult::NotFound,
                // The state machine does not know the owners of finished jobs; they are only on
                // disk.
                command::CancelResult::AlreadyFinished if self.can_view_all() => {
                    CancelResult::AlreadyFinished
                }
                command::CancelResult::AlreadyFinished => {
                    // The others are cancelled, even if the history cannot be read.
                    match is_applied && self.is_visible(&state, id).await.unwrap_or(false) {
                        true => CancelResult::AlreadyFinished,
                        false => CancelResult::NotFound,
                    }
                }
            };
            items.push(CancelledJob {
                id: id.0,
                tasks: indices.clone(),
                result,
            });
        }
        Ok(CancelResponse { items })
    }

    /// Marks a job on a lost node as lost. Only do this if the job certainly no longer runs.
    pub(crate) async fn mark_job_lost(&self, job: JobRef) -> Result<Job, Error> {
        let by = self.name().clone();
        self.apply_and_read(Command::MarkJobLost(MarkJobLost { job, by }))
            .await?;
        let snapshot = self.service.local_snapshot();
        let record = self.find_job(&snapshot, job).await?;
        Ok(record.to_api(&snapshot.data, self.service.now()))
    }
}

/// Checks the length of a list of jobs, and removes duplicates: each would cost as much again.
pub(super) fn job_ids(ids: Vec<u64>) -> Result<Vec<JobId>, Error> {
    if ids.is_empty() || ids.len() > SELECTED_JOBS_MAX {
        let message = format!("{} jobs; must be 1 to {SELECTED_JOBS_MAX}", ids.len());
        let hint = "split the list into several requests";
        return Err(Error::invalid("ids", message, hint));
    }
    let mut seen = BTreeSet::new();
    Ok(ids
        .into_iter()
        .filter(|id| seen.insert(*id))
        .map(JobId)
        .collect())
}
