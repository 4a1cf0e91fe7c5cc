//! All front ends as one router, with what every HTTP request needs: a log, metrics and limits.

use std::sync::Arc;

use api_types::header::{INDEX, RETIRED_CAS, STALE};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::{HeaderName, HeaderValue, Method};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_response_with_state};
use axum::response::Response;
use tokio_util::sync::CancellationToken;
use tower_http::catch_panic::CatchPanicLayer;

use crate::app::AppState;
use crate::backend::Backend;
use crate::denied_requests::record_denied;
use crate::drain_body::drain_rejected_body;
use crate::front_end::error::write_problems;
use crate::jobs::confinement::check_operation;
use crate::metrics::requests::count_requests;
use crate::request_log::{log_request, on_panic};
use crate::service::Service;
use crate::shared_route::shared;
use crate::{legacy, tes, v1};

/// The complete API on top of a backend, without sockets.
pub fn router(backend: Arc<dyn Backend>) -> Router {
    let service = Service::new(backend, CancellationToken::new());
    build(&AppState::new(service))
}

pub(crate) fn build(app: &AppState) -> Router {
    let unauthenticated = app.unauthenticated.clone();
    v1::routes(app)
        .merge(tes::routes(app))
        .merge(legacy::routes(app))
        .layer(shared((
            from_fn_with_state(unauthenticated, record_denied),
            from_fn_with_state(app.service.clone(), mark_stale),
            from_fn_with_state(app.clone(), check_operation),
        )))
        .with_state(app.clone())
        .layer(shared((
            from_fn(drain_rejected_body),
            from_fn(log_request),
            map_response_with_state(app.service.clone(), name_retired_cas),
            from_fn(write_problems),
            from_fn_with_state(app.metrics.clone(), count_requests),
            CatchPanicLayer::custom(on_panic),
        )))
}

/// Marks what a head reads from its own state while no quorum confirms that it is current.
async fn mark_stale(State(service): State<Service>, request: Request, next: Next) -> Response {
    let is_read = request.method() == Method::GET && request.headers().contains_key(AUTHORIZATION);
    // These describe an outage, so they do not wait for its end.
    let is_diagnosis = matches!(request.uri().path(), "/api/v1/raft" | "/api/v1/health");
    let is_stale = async {
        if is_diagnosis {
            service.check_quorum().await.is_err()
        } else {
            service.is_stale().await
        }
    };
    let mut response = next.run(request).await;
    let headers = response.headers();
    let is_json = headers
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind == "application/json");
    // A response with a log index has been marked already, if necessary.
    if is_read
        && is_json
        && response.status().is_success()
        && !headers.contains_key(INDEX)
        && is_stale.await
        && let Ok(name) = HeaderName::try_from(STALE)
    {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static("true"));
    }
    response
}

/// Tells clients that still trust a former CA to replace it.
async fn name_retired_cas(State(service): State<Service>, mut response: Response) -> Response {
    let retired = service.backend().retired_cas();
    let retired: Vec<String> = retired.iter().map(hex::encode).collect();
    if !retired.is_empty()
        && let Ok(name) = HeaderName::try_from(RETIRED_CAS)
        && let Ok(value) = HeaderValue::try_from(retired.join(","))
    {
        response.headers_mut().insert(name, value);
    }
    response
}
