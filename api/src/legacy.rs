//! The REST API of the original GO-Docker (`docs/adr/0041-original-api-and-import.md`).
//!
//! Its clients treat every status but 200 as a failure, parse every response as JSON, and do not
//! retry. They call jobs "tasks".

mod accounts;
mod config;
mod document;
mod files;
mod request;
mod tasks;

use api_types::jobs::split_task_number;
use api_types::problem::code;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::{from_fn, map_request, map_response};
use axum::response::Response;
use axum::routing::{MethodRouter, delete, get, post, put};
use axum::{Json, Router};
use model::users::{Role, Scope};
use model::{JobId, JobRef};
use serde_json::{Value, json};

use crate::app::AppState;
use crate::front_end::Guard;
use crate::front_end::error::ApiError;
use crate::request_limits::read_first;
use crate::service::error::{Code, Error};

/// Clients send the second prefix if the URL of the server ends in a slash.
const PREFIXES: [&str; 2] = ["/api/1.0", "//api/1.0"];
/// Maximum number of entries in a list. The original has no pages.
const LIST_MAX: usize = 10_000;
/// How often a change is proposed while the heads elect a leader.
const PROPOSALS_MAX: usize = 3;

/// A JSON response.
type Reply = Result<Json<Value>, Error>;
/// Operations by path, below the prefix.
type Operations = Vec<(&'static str, MethodRouter<AppState>)>;

/// All routes, with their authentication and limits.
pub(crate) fn routes(app: &AppState) -> Router<AppState> {
    let login = post(config::authenticate).route_layer(from_fn(read_first));
    let public = [("/authenticate", login), ("/config", get(config::show))];
    let private = task_operations(app).into_iter();
    let mut router = Router::new();
    for (path, operation) in private.chain(account_operations(app)).chain(public) {
        for prefix in PREFIXES {
            router = router.route(&format!("{prefix}{path}"), operation.clone());
        }
    }
    router.route_layer(map_response(use_known_status))
}

fn task_operations(app: &AppState) -> Operations {
    let guard = |scope, role| Guard { app, scope, role };
    let read = guard(Scope::Read, Role::User);
    let change = guard(Scope::Jobs, Role::User);
    let list_over = |operation| {
        read.short(operation)
            .route_layer(map_request(count_as_read))
    };
    let refuse_archive = || get(files::refuse_archive).delete(files::refuse_archive);
    vec![
        ("/image", read.short(get(config::list_images))),
        ("/task", change.short(post(tasks::submit))),
        ("/task/active", read.short(get(tasks::list_active))),
        ("/task/active/all", read.short(get(tasks::list_all_active))),
        (
            "/task/over/{skip}/{limit}",
            list_over(post(tasks::list_over)),
        ),
        (
            "/task/over/all/{skip}/{limit}",
            list_over(post(tasks::list_all_over)),
        ),
        ("/task/{id}", read.short(get(tasks::show))),
        ("/task/{id}", change.short(put(tasks::update))),
        ("/task/{id}", change.short(delete(tasks::kill))),
        ("/task/{id}/status", read.short(get(tasks::show_status))),
        ("/task/{id}/suspend", change.short(get(tasks::suspend))),
        ("/task/{id}/resume", change.short(get(tasks::resume))),
        ("/task/{id}/files", read.long_running(get(files::list_root))),
        (
            "/task/{id}/files/",
            read.long_running(get(files::list_root)),
        ),
        (
            "/task/{id}/files/{*path}",
            read.long_running(get(files::read)),
        ),
        (
            "/task/{id}/archive",
            change.long_running(get(files::archive)),
        ),
        (
            "/task/{id}/archive",
            change.short(delete(files::refuse_archive)),
        ),
        ("/archive/{days}", change.short(refuse_archive())),
        ("/user/{login}/task", change.short(delete(tasks::kill_all))),
    ]
}

fn account_operations(app: &AppState) -> Operations {
    let guard = |scope, role| Guard { app, scope, role };
    let read = |operation| guard(Scope::Read, Role::User).short(operation);
    let admin = |operation| guard(Scope::Admin, Role::Admin).short(operation);
    vec![
        ("/user", admin(get(accounts::list_users))),
        ("/user/{login}", read(get(accounts::show_user))),
        ("/user/{login}", admin(put(accounts::update_user))),
        ("/user/{login}", admin(delete(accounts::refuse_removal))),
        ("/user/{login}/project", read(get(accounts::user_projects))),
        ("/user/{login}/usage", read(get(accounts::user_usage))),
        ("/project", read(get(accounts::list_projects))),
        ("/project", admin(post(accounts::create_project))),
        ("/project/{id}", read(get(accounts::show_project))),
        ("/project/{id}", admin(post(accounts::update_project))),
        ("/project/{id}", admin(delete(accounts::remove_project))),
        ("/project/{id}/usage", read(get(accounts::project_usage))),
        ("/project/{id}/quota", admin(delete(accounts::reset_usage))),
    ]
}

/// Finished jobs are listed with POST, but the limits for reads and their responses must apply.
async fn count_as_read(mut request: Request) -> Request {
    *request.method_mut() = Method::GET;
    request
}

/// The original's client takes all statuses but 400, 401, 403, 404 and 500 for a success.
async fn use_known_status(mut response: Response) -> Response {
    let Some(error) = response.extensions_mut().remove::<ApiError>() else {
        return response;
    };
    let status = match error.status().as_u16() {
        401 | 403 | 404 => error.status(),
        // Load balancers then try another head.
        _ if error.code() == code::SHUTTING_DOWN => error.status(),
        500.. => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::BAD_REQUEST,
    };
    *response.status_mut() = status;
    response.extensions_mut().insert(error.with_status(status));
    response
}

/// Parses the ID of a job, or the number of a task of an array.
fn job_ref(text: &str) -> Result<JobRef, Error> {
    let number = text.parse().map_err(|_| Error::unknown("job", text))?;
    Ok(match split_task_number(number) {
        Some((job, index)) => JobId(job).task_at(index).into(),
        None => JobId(number).into(),
    })
}

/// Repeats an idempotent change if the leader fails.
async fn retry<T, F>(change: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    for _ in 1..PROPOSALS_MAX {
        match change().await {
            Err(error) if matches!(error.code, Code::NoLeader | Code::OutcomeUnknown) => {}
            result => return result,
        }
    }
    change().await
}

fn message(text: &str) -> Json<Value> {
    Json(json!({"msg": text}))
}
