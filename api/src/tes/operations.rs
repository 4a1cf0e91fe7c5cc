//! The operations of TES.

use api_types::jobs::request::CancelRequest;
use axum::Extension;
use axum::extract::State;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Uri, header};
use model::JobId;
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::IntoParams;

use super::annotations;
use super::list::{self, ListQuery};
use super::state::Dialect;
use super::storage::SCHEMES;
use super::submit::{BACKEND_PARAMETERS, submit};
use super::types::{
    CreatedTask, EarlyServiceInfo, Organization, ServiceInfo, ServiceType, Task, TaskList,
    TaskView, View, to_json,
};
use super::view::Viewer;
use crate::app::AppState;
use crate::front_end::extract::{Json, PathName, Query};
use crate::jobs::list::JobWithSpec;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Follows the ID in the path of a cancellation.
pub(super) const CANCEL_SUFFIX: &str = ":cancel";

type Reply = Result<axum::Json<Value>, Error>;

/// Query parameters of `GET /tasks/{id}`.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct GetQuery {
    /// Default: `MINIMAL`.
    #[param(inline)]
    view: Option<View>,
}

/// Describe the service, and the storage that the caller may use.
#[utoipa::path(
    get, path = "/service-info", tag = "tes",
    responses((status = 200, body = ServiceInfo, description = "The service")),
)]
pub(super) async fn service_info(
    State(app): State<AppState>,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Reply {
    let cluster = app.service.show_cluster();
    let host = headers.get(header::HOST);
    let host = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let host = uri.authority().or(host.as_ref());
    Ok(axum::Json(to_json(&ServiceInfo {
        id: format!("godocker.{}", cluster.id),
        name: cluster.name.clone(),
        kind: ServiceType {
            group: "org.ga4gh",
            artifact: "tes",
            version: "1.1.0",
        },
        organization: Organization {
            name: cluster.name,
            url: format!("https://{}", host.map_or("localhost", Authority::as_str)),
        },
        version: cluster.version,
        storage: storage(&caller)?,
        backend_parameters: BACKEND_PARAMETERS.map(String::from).into(),
    })))
}

/// `GET /tasks/service-info`, which py-tes 0.4 calls.
pub(super) async fn early_service_info(State(app): State<AppState>, caller: Caller) -> Reply {
    Ok(axum::Json(to_json(&EarlyServiceInfo {
        name: app.service.show_cluster().name,
        doc: "GO-Docker",
        storage: storage(&caller)?,
    })))
}

/// List the caller's tasks.
#[utoipa::path(
    get, path = "/tasks", tag = "tes", params(ListQuery),
    responses((status = 200, body = TaskList, description = "A page of tasks")),
)]
pub(super) async fn list_tasks(
    caller: Caller,
    Extension(dialect): Extension<Dialect>,
    Query(pairs): Query<Vec<(String, String)>>,
) -> Result<axum::Json<TaskList>, Error> {
    let page = list::list(&caller, ListQuery::parse(pairs)?, dialect).await?;
    Ok(axum::Json(page))
}

/// Create a task.
#[utoipa::path(
    post, path = "/tasks", tag = "tes",
    request_body(
        content = Task,
        example = json!({"executors": [{"image": "debian:12", "command": ["true"]}]}),
    ),
    responses((status = 200, body = CreatedTask, description = "A quorum has stored the task")),
)]
pub(super) async fn create_task(caller: Caller, Json(task): Json<Task>) -> Reply {
    let id = Box::pin(submit(&caller, task)).await?.to_string();
    Ok(axum::Json(to_json(&CreatedTask { id })))
}

/// Show a task.
#[utoipa::path(
    get, path = "/tasks/{id}", tag = "tes",
    params(("id" = String, Path, description = "Task ID", example = "1"), GetQuery),
    responses((status = 200, body = TaskView, description = "The task")),
)]
pub(super) async fn get_task(
    caller: Caller,
    Extension(dialect): Extension<Dialect>,
    PathName(id): PathName,
    Query(query): Query<GetQuery>,
) -> Reply {
    let view = query.view.unwrap_or_default();
    let found = find(&caller, &id, view == View::Full).await?;
    let task: TaskView = Viewer::new(&caller, view, dialect).task(found).await;
    Ok(axum::Json(to_json(&task)))
}

/// Cancel a task. Does nothing if it has ended.
#[utoipa::path(
    post, path = "/tasks/{id}:cancel", tag = "tes",
    params(("id" = String, Path, description = "Task ID", example = "1")),
    responses((status = 200, body = Object, description = "An empty object")),
)]
pub(super) async fn cancel_task(caller: Caller, PathName(id): PathName) -> Reply {
    let found = find(
        &caller,
        id.strip_suffix(CANCEL_SUFFIX).unwrap_or(&id),
        false,
    )
    .await?;
    if !found.job.state.is_finished() {
        let id = JobId(found.job.id).into();
        caller.cancel_job(id, CancelRequest::default()).await?;
    }
    Ok(axum::Json(json!({})))
}

async fn find(caller: &Caller, id: &str, explain: bool) -> Result<JobWithSpec, Error> {
    let not_found = || Error::unknown("task", id);
    let job = id.parse().map_err(|_| not_found())?;
    let found = Some(caller.job_with_spec(job, explain).await?);
    let found = found.filter(|found| annotations::is_task(&found.spec));
    found.ok_or_else(not_found)
}

fn storage(caller: &Caller) -> Result<Vec<String>, Error> {
    let volumes = caller.list_volumes()?.items.into_iter();
    let volumes = volumes.map(|volume| format!("file://{}", volume.mount_path));
    let schemes = SCHEMES.iter().map(|scheme| format!("{scheme}://"));
    Ok(volumes.chain(schemes).collect())
}
