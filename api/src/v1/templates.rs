//! Templates: job requests that users save to submit them later.

use api_types::jobs::request::JobRequest;
use api_types::jobs::template::{Template, TemplateList};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, PathName};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the caller's templates.
#[utoipa::path(
    get, path = "/templates", tag = "jobs", responses((status = 200, body = TemplateList)),
)]
pub(crate) async fn list_templates(caller: Caller) -> Result<axum::Json<TemplateList>, Error> {
    Ok(axum::Json(caller.list_templates()?))
}

/// Show a template of the caller, with its job request.
#[utoipa::path(
    get, path = "/templates/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Template name")),
    responses((status = 200, body = Template)),
)]
pub(crate) async fn show_template(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<Template>, Error> {
    Ok(axum::Json(caller.show_template(&name)?))
}

/// Create or update a template of the caller.
///
/// The job request may be incomplete: it is validated when it is submitted. A user can have 50
/// templates of 64 KiB each.
#[utoipa::path(
    put, path = "/templates/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Template name")),
    request_body = JobRequest,
    responses((status = 200, body = Template), (status = 201, body = Template)),
)]
pub(crate) async fn put_template(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<JobRequest>,
) -> Result<Stored<Template>, Error> {
    caller.put_template(name, &request).await
}

/// Delete a template of the caller.
#[utoipa::path(
    delete, path = "/templates/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Template name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_template(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.remove_template(name).await?;
    Ok(StatusCode::NO_CONTENT)
}
