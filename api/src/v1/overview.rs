//! Numbers of jobs, and the summary of the cluster.

use api_types::jobs::overview::{CountBy, JobCounts, Overview};
use api_types::query::JobQuery;
use axum::Json;

use crate::front_end::extract::{PathName, Query};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Count the jobs that `GET /jobs` would list, by group and state.
///
/// All active jobs are counted if only user, project, queue and state are used to filter and to
/// group; otherwise the newest 20,000 are examined. Of the finished jobs, those that ended last are
/// counted: `limit` of them, by default 1,000. The response says if there are more.
#[utoipa::path(
    get, path = "/job-counts/{by}", tag = "jobs",
    params(("by" = inline(CountBy), Path, description = "Grouping"), JobQuery),
    responses((status = 200, body = JobCounts)),
)]
pub(crate) async fn count_jobs(
    caller: Caller,
    PathName(by): PathName,
    Query(query): Query<JobQuery>,
) -> Result<Json<JobCounts>, Error> {
    Ok(Json(caller.count_jobs(&by, query).await?))
}

/// Show the load of the cluster, the jobs that wait, and the attempts of the last 24 hours.
///
/// The state of the responding head may be slightly stale.
#[utoipa::path(
    get, path = "/overview", tag = "cluster",
    responses((status = 200, body = Overview)),
)]
pub(crate) async fn show_overview(caller: Caller) -> Result<Json<Overview>, Error> {
    Ok(Json(caller.overview().await?))
}
