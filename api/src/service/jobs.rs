//! Show jobs, wait for them, and cancel them.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::job::{Job, LiveUsage};
use api_types::job_request::{
    BatchCancelRequest, CancelRequest, CancelResponse, CancelResult, CancelledJob,
};
use api_types::query::{ReadQuery, WaitQuery};
use model::account::{Role, Scope};
use model::command::{self, CancelJobs, Command, MarkJobLost, Reply};
use model::limits::{CANCEL_MAX, GRACE_PERIOD_MAX};
use model::{JobId, Millis};
use tokio::time::{Instant, timeout};

use super::caller::Caller;
use super::error::Error;
use super::job_record::JobRecord;
use super::{Snapshot, convert};
use crate::backend::BackendError;
use crate::limits::{NODE_TIMEOUT, WAIT_SECONDS_DEFAULT, WAIT_SECONDS_MAX};

impl Caller {
    /// Returns a job. This is a linearizable read unless the query allows a stale one.
    pub(crate) async fn show_job(
        &self,
        id: JobId,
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
        Ok(snapshot.with(record.to_api(&snapshot.data, self.service.now())))
    }

    /// Waits until a job has finished.
    pub(crate) async fn wait_job(
        &self,
        id: JobId,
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
            let done = matches!(record, JobRecord::Finished(_)) || Instant::now() >= deadline;
            if done {
                return Ok(snapshot.with(record.to_api(&snapshot.data, self.service.now())));
            }
            snapshot = self.service.next_snapshot(&snapshot, deadline).await?;
        }
    }

    /// Returns the resources that a job uses now, or used in its last attempt.
    pub(crate) async fn job_usage(&self, id: JobId) -> Result<LiveUsage, Error> {
        self.require(Scope::Read, Role::User)?;
        let _permit = self.stream_permit()?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let record = self.find_job(&snapshot, id).await?;
        let job = record.to_api(&snapshot.data, self.service.now());
        let mut response = LiveUsage {
            job: id.0,
            attempt: job.attempt,
            node: job.node,
            time: convert::time(self.service.now()),
            live: false,
            usage: job.usage,
        };
        if let JobRecord::Active(job) = &record
            && let (Some(attempt), Some(id)) = (job.attempt(), job.attempt_id())
            && attempt.started().is_some()
        {
            let _node_permit = self.node_permit(attempt.node)?;
            let usage = self
                .service
                .backend()
                .usage(id, attempt.node, job.owner.clone());
            let result = timeout(NODE_TIMEOUT, usage).await;
            let timed_out = || BackendError::Unreachable("request timed out".into());
            let usage = result.unwrap_or_else(|_| Err(timed_out()))?;
            response.live = usage.is_some();
            response.usage = usage.as_ref().map(convert::job::usage);
        }
        Ok(response)
    }

    /// Cancels a job.
    pub(crate) async fn cancel_job(
        &self,
        id: JobId,
        request: CancelRequest,
    ) -> Result<CancelResponse, Error> {
        let request = BatchCancelRequest {
            ids: vec![id.0],
            reason: request.reason,
            grace_period_seconds: request.grace_period_seconds,
        };
        let response = self.cancel(request).await?;
        let mut items = response.items.iter();
        if items.all(|item| item.result == CancelResult::NotFound) {
            return Err(self.job_not_found(id));
        }
        Ok(response)
    }

    /// Cancels several jobs.
    pub(crate) async fn cancel_jobs(
        &self,
        mut request: BatchCancelRequest,
    ) -> Result<CancelResponse, Error> {
        if request.ids.is_empty() || request.ids.len() > CANCEL_MAX {
            let message = format!("{} jobs; must be 1 to {CANCEL_MAX}", request.ids.len());
            let hint = "split the list into several requests";
            return Err(Error::invalid("ids", message, hint));
        }
        // A finished job would be read from disk each time that it is named.
        let mut seen = BTreeSet::new();
        request.ids.retain(|id| seen.insert(*id));
        self.cancel(request).await
    }

    async fn cancel(&self, request: BatchCancelRequest) -> Result<CancelResponse, Error> {
        let grace = request.grace_period_seconds.map(Millis::seconds);
        if grace.is_some_and(|grace| grace > GRACE_PERIOD_MAX) {
            let message = format!("at most {} seconds", GRACE_PERIOD_MAX.0 / 1000);
            let hint = "use a shorter time between SIGTERM and SIGKILL";
            return Err(Error::invalid("grace_period_seconds", message, hint));
        }
        let command = Command::CancelJobs(CancelJobs {
            jobs: request.ids.into_iter().map(JobId).collect(),
            by: self.name().clone(),
            reason: convert::checked_reason(request.reason.unwrap_or_default())?,
            grace,
        });
        let applied = self.propose(command).await?;
        let results = match applied.reply {
            Reply::Cancelled(results) => results,
            Reply::Rejected(rejection) => return Err(rejection.into()),
            Reply::Done
            | Reply::Submitted { .. }
            | Reply::Planned { .. }
            | Reply::Joined(_)
            | Reply::Expired(_) => return Err(Error::internal("unexpected reply type")),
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
                    match self.service.store().finished_job(id).await? {
                        Some(job) if is_applied && self.can_view_finished(&state, &job) => {
                            CancelResult::AlreadyFinished
                        }
                        Some(_) | None => CancelResult::NotFound,
                    }
                }
            };
            items.push(CancelledJob { id: id.0, result });
        }
        Ok(CancelResponse { items })
    }

    /// Marks a job on a lost node as lost. Only do this if the job certainly no longer runs.
    pub(crate) async fn mark_job_lost(&self, job: JobId) -> Result<Job, Error> {
        let by = self.name().clone();
        self.apply_and_read(Command::MarkJobLost(MarkJobLost { job, by }))
            .await?;
        let snapshot = self.service.local_snapshot();
        let record = self.find_job(&snapshot, job).await?;
        Ok(record.to_api(&snapshot.data, self.service.now()))
    }
}
