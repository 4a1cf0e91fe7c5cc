//! Jobs. This file shows a job and waits for its end.

mod checkpoint_status;
pub(crate) mod confinement;
pub(crate) mod control;
pub(crate) mod counts;
mod destination_checks;
pub(crate) mod diagnosis;
pub(crate) mod image_checks;
pub(crate) mod image_ids;
pub(crate) mod images;
pub(crate) mod joint_tasks;
pub(crate) mod kept_status;
pub(crate) mod lineage;
pub(crate) mod list;
pub(crate) mod overview;
pub(crate) mod pagination;
pub(crate) mod record;
pub(crate) mod request;
mod result_counts;
mod resume;
mod row_checks;
pub(crate) mod schedules;
pub(crate) mod script_digests;
mod sizing;
pub(crate) mod submit;
pub(crate) mod tasks;
pub(crate) mod templates;
pub(crate) mod top;
pub(crate) mod usage;
pub(crate) mod view;

use std::time::Duration;

use api_types::jobs::Job;
use api_types::query::{ReadQuery, WaitQuery};
use model::JobRef;
use model::jobs::spec::JobSpec;
use model::users::{Role, Scope};
use tokio::time::Instant;

use self::view::View;
use crate::front_end::extract::{JobIdPath, Query};
use crate::limits::{WAIT_SECONDS_DEFAULT, WAIT_SECONDS_MAX};
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Show a job or a task.
///
/// This is a linearizable read: it reflects all earlier changes. Without a quorum, the response
/// comes from the local state of this head, and `GoDocker-Stale` is `true`.
#[utoipa::path(
    get, path = "/jobs/{id}", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), ReadQuery),
    responses((status = 200, body = Job, headers(
        ("GoDocker-Index" = u64), ("GoDocker-Stale" = bool),
    ))),
)]
pub(crate) async fn show_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<ReadQuery>,
) -> Result<Snapshot<Job>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let snapshot = match query.consistency.as_deref() {
        None => caller.service.linearizable_snapshot().await?,
        Some("stale") => caller.service.local_snapshot(),
        Some(_) => {
            let message = "must be `stale` or absent";
            let hint = "omit it for a linearizable read";
            return Err(Error::invalid("consistency", message, hint));
        }
    };
    let record = caller.find_results(&snapshot, id).await?;
    let view = match query.brief {
        Some(true) => View::Basic,
        Some(false) | None => View::Full,
    };
    let mut job = record.to_api_as(&snapshot.data, caller.service.now(), view);
    if view == View::Full {
        caller.add_result_counts(&snapshot, &mut job).await;
    }
    if let Some(index) = job.task {
        job.entry = tasks::Samples::default().get(&caller, &record, index).await;
    }
    Ok(snapshot.with(job))
}

/// Wait until a job has finished.
///
/// Responds when the job has finished, or after `timeout` seconds with its current state.
#[utoipa::path(
    get, path = "/jobs/{id}/wait", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), WaitQuery),
    responses((status = 200, body = Job, headers(("GoDocker-Index" = u64)))),
)]
pub(crate) async fn wait_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<WaitQuery>,
) -> Result<Snapshot<Job>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let seconds = query.timeout.unwrap_or(WAIT_SECONDS_DEFAULT);
    if seconds > WAIT_SECONDS_MAX {
        let message = format!("at most {WAIT_SECONDS_MAX} seconds");
        let hint = "repeat the request after each response";
        return Err(Error::invalid("timeout", message, hint));
    }
    let _permit = caller.stream_permit()?;
    let deadline = Instant::now() + Duration::from_secs(seconds.into());
    let mut snapshot = caller.service.linearizable_snapshot().await?;
    loop {
        let record = caller.find_results(&snapshot, id).await?;
        let done = record.is_finished() || Instant::now() >= deadline;
        if done {
            return Ok(snapshot.with(record.to_api(&snapshot.data, caller.service.now())));
        }
        snapshot = caller.service.next_snapshot(&snapshot, deadline).await?;
    }
}

impl Caller {
    /// Like [`show_job`]. For a task, `read` gets the spec of its array.
    pub(crate) async fn read_job<T>(
        &self,
        id: JobRef,
        read: impl FnOnce(&Job, &JobSpec) -> T,
    ) -> Result<T, Error> {
        self.require(Scope::Read, Role::User)?;
        let snapshot = self.service.linearizable_snapshot().await?;
        let record = self.find_job(&snapshot, id).await?;
        let job = record.to_api(&snapshot.data, self.service.now());
        Ok(read(&job, record.spec()))
    }
}
