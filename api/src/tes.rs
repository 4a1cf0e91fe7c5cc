//! The GA4GH Task Execution Service (TES) 1.1. A task is a job: its executors are the init steps
//! and the program, its paths are mounts of the working directory, and what only TES knows is in
//! annotations (`docs/adr/0040-tes.md`).

mod annotations;
mod layout;
mod list;
mod openapi;
mod operations;
mod state;
mod storage;
mod submit;
mod template;
mod types;
mod view;

use axum::extract::Request;
use axum::http::{Method, StatusCode, header};
use axum::middleware::{Next, from_fn, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use model::users::{Role, Scope};

use self::state::Dialect;
use crate::app::AppState;
use crate::front_end::Guard;
use crate::front_end::error::ApiError;

/// The base paths. Clients from before TES 1.0 know only the second one.
const BASES: [(&str, Dialect); 2] = [("/ga4gh/tes/v1", Dialect::Current), ("/v1", Dialect::Early)];

/// All routes, with their authentication and limits.
pub(crate) fn routes(app: &AppState) -> Router<AppState> {
    let guard = |scope| Guard {
        app,
        scope,
        role: Role::User,
    };
    let read = guard(Scope::Read);
    let change = guard(Scope::Jobs);
    let tasks = read.short(get(operations::list_tasks));
    let tasks = tasks.merge(change.short(post(operations::create_task)));
    // A route of axum cannot have text after a parameter, so `{id}` includes `:cancel`.
    let task = read.short(get(operations::get_task));
    let task = task.merge(change.short(post(operations::cancel_task)));
    let info = read.short(get(operations::service_info));
    let early_info = read.short(get(operations::early_service_info));
    let routes = Router::new()
        .route("/openapi.json", get(openapi::serve))
        .route("/service-info", info)
        .route("/tasks", tasks)
        .route("/tasks/service-info", early_info)
        .route(
            "/tasks/{id}",
            task.fallback(|| async {}).layer(from_fn(check_method)),
        )
        .route_layer(map_response(to_bad_request));
    BASES
        .into_iter()
        .fold(Router::new(), |all, (base, dialect)| {
            all.nest(base, routes.clone().route_layer(Extension(dialect)))
        })
}

/// Allows only `POST` for `/tasks/{id}:cancel`, and only reads for `/tasks/{id}`.
async fn check_method(request: Request, next: Next) -> Response {
    let path = percent_encoding::percent_decode_str(request.uri().path()).decode_utf8_lossy();
    let (is_allowed, allowed) = if path.ends_with(operations::CANCEL_SUFFIX) {
        (request.method() == Method::POST, "POST")
    } else {
        (
            matches!(*request.method(), Method::GET | Method::HEAD),
            "GET,HEAD",
        )
    };
    if is_allowed {
        next.run(request).await
    } else {
        (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, allowed)]).into_response()
    }
}

/// Clients of TES expect 400 for an invalid request, where the REST API has 422.
async fn to_bad_request(mut response: Response) -> Response {
    if response.status() == StatusCode::UNPROCESSABLE_ENTITY {
        *response.status_mut() = StatusCode::BAD_REQUEST;
        if let Some(error) = response.extensions_mut().get_mut::<ApiError>() {
            error.set_status(StatusCode::BAD_REQUEST);
        }
    }
    response
}
