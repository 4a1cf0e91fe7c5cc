//! Projects, their members, and their quota usage.

use api_types::projects::{MemberRequest, Project, ProjectList, ProjectRequest, QuotaStatus};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, OptionalJson, PathName, PathNames};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the projects that the caller may charge jobs to. Operators see all projects.
#[utoipa::path(
    get, path = "/projects", tag = "projects", responses((status = 200, body = ProjectList)),
)]
pub(crate) async fn list_projects(caller: Caller) -> Result<axum::Json<ProjectList>, Error> {
    Ok(axum::Json(caller.list_projects()?))
}

/// Show a project.
#[utoipa::path(
    get, path = "/projects/{name}", tag = "projects",
    params(("name" = String, Path, description = "Project name")),
    responses((status = 200, body = Project)),
)]
pub(crate) async fn show_project(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<Project>, Error> {
    Ok(axum::Json(caller.show_project(&name)?))
}

/// Create or update a project. For administrators.
#[utoipa::path(
    put, path = "/projects/{name}", tag = "projects",
    params(("name" = String, Path, description = "Project name")),
    request_body = ProjectRequest,
    responses((status = 200, body = Project), (status = 201, body = Project)),
)]
pub(crate) async fn put_project(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<ProjectRequest>,
) -> Result<Stored<Project>, Error> {
    caller.put_project(name, request).await
}

/// Delete a project that has no active jobs, with its secrets and permissions. For administrators.
#[utoipa::path(
    delete, path = "/projects/{name}", tag = "projects",
    params(("name" = String, Path, description = "Project name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_project(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.remove_project(name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Add a user to a project, or change their role in it. For managers of the project.
#[utoipa::path(
    put, path = "/projects/{name}/members/{user}", tag = "projects",
    params(
        ("name" = String, Path, description = "Project name"),
        ("user" = String, Path, description = "User name"),
    ),
    request_body = MemberRequest,
    responses((status = 204)),
)]
pub(crate) async fn put_member(
    caller: Caller,
    PathNames(name, user): PathNames,
    OptionalJson(request): OptionalJson<MemberRequest>,
) -> Result<StatusCode, Error> {
    caller.put_member(name, user, request).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Remove a user from a project. Their running jobs continue; pending jobs do not start. For
/// managers of the project.
#[utoipa::path(
    delete, path = "/projects/{name}/members/{user}", tag = "projects",
    params(
        ("name" = String, Path, description = "Project name"),
        ("user" = String, Path, description = "User name"),
    ),
    responses((status = 204)),
)]
pub(crate) async fn remove_member(
    caller: Caller,
    PathNames(name, user): PathNames,
) -> Result<StatusCode, Error> {
    caller.remove_member(name, user).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Show the quota and usage of a project.
#[utoipa::path(
    get, path = "/projects/{name}/quota", tag = "projects",
    params(("name" = String, Path, description = "Project name")),
    responses((status = 200, body = QuotaStatus)),
)]
pub(crate) async fn project_quota(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<QuotaStatus>, Error> {
    Ok(axum::Json(caller.project_quota(&name)?))
}

/// Reset the core-hours, GiB-hours and fair share usage of a project. For administrators.
#[utoipa::path(
    delete, path = "/projects/{name}/quota/usage", tag = "projects",
    params(("name" = String, Path, description = "Project name")),
    responses((status = 204)),
)]
pub(crate) async fn reset_project_usage(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.reset_project_usage(name).await?;
    Ok(StatusCode::NO_CONTENT)
}
