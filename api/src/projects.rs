//! Projects, their members, and their quota usage.

pub(crate) mod queues;
pub(crate) mod quota;

use api_types::projects::{self as api, MemberRequest, ProjectList, ProjectRequest, QuotaStatus};
use axum::http::StatusCode;
use model::command::{Command, ProjectRole, PutMember};
use model::projects::Project;
use model::projects::quota::QuotaSubject;
use model::users::UserName;
use model::{RecordKey, State};

use self::quota::{quota_from_api, quota_to_api};
use crate::front_end::extract::{Json, OptionalJson, PathName, PathNames};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the projects that the caller may charge jobs to. Operators see all projects.
#[utoipa::path(
    get, path = "/projects", tag = "projects", responses((status = 200, body = ProjectList)),
)]
pub(crate) async fn list_projects(caller: Caller) -> Result<Json<ProjectList>, Error> {
    Ok(Json(caller.list_projects()?))
}

/// Show a project.
#[utoipa::path(
    get, path = "/projects/{name}", tag = "projects",
    params(("name" = String, Path, description = "Project name")),
    responses((status = 200, body = api::Project)),
)]
pub(crate) async fn show_project(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<api::Project>, Error> {
    Ok(Json(caller.show_project(&name)?))
}

/// Create or update a project. For administrators.
#[utoipa::path(
    put, path = "/projects/{name}", tag = "projects",
    params(("name" = String, Path, description = "Project name")),
    request_body = ProjectRequest,
    responses((status = 200, body = api::Project), (status = 201, body = api::Project)),
)]
pub(crate) async fn put_project(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<ProjectRequest>,
) -> Result<Stored<api::Project>, Error> {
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
    mut caller: Caller,
    PathNames(name, user): PathNames,
    OptionalJson(request): OptionalJson<MemberRequest>,
) -> Result<StatusCode, Error> {
    let state = caller.service.linearizable_snapshot().await?.data;
    let manages = |project: &Project| project.managers.contains(&UserName(user.clone()));
    let stays_manager =
        request.manager.is_none() && find(&state, &caller, &name).is_ok_and(manages);
    if stays_manager {
        caller.require_as_in(&state, RecordKey::Project(name.clone()));
    }
    let project_role = if stays_manager || request.manager == Some(true) {
        ProjectRole::Manager
    } else {
        ProjectRole::Member
    };
    set_member(&caller, name, user, project_role).await?;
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
    set_member(&caller, name, user, ProjectRole::None).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Set the project of a user's jobs that name none. Administrators may set that of any user.
#[utoipa::path(
    put, path = "/users/{name}/default-project", tag = "projects",
    params(("name" = String, Path, description = "User name")),
    request_body = api::DefaultProjectRequest,
    responses((status = 204)),
)]
pub(crate) async fn set_default_project(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<api::DefaultProjectRequest>,
) -> Result<StatusCode, Error> {
    caller
        .apply(Command::SetDefaultProject(
            name.as_str().into(),
            request.project,
        ))
        .await?;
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
) -> Result<Json<QuotaStatus>, Error> {
    let state = caller.read()?;
    let subject = QuotaSubject::Project(find(&state, &caller, &name)?.name.clone());
    Ok(Json(quota::quota_status(&state, &subject)))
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

impl Caller {
    /// Lists the projects that the caller may charge jobs to. Operators see all projects.
    pub(crate) fn list_projects(&self) -> Result<ProjectList, Error> {
        let state = self.read()?;
        let visible = |project: &&Project| self.can_view_all() || project.can_submit(self.name());
        let projects = state.projects().filter(visible);
        Ok(ProjectList {
            items: projects.map(project_to_api).collect(),
        })
    }

    /// Returns a project.
    pub(crate) fn show_project(&self, name: &str) -> Result<api::Project, Error> {
        let state = self.read()?;
        let project = find(&state, self, name)?;
        Ok(project_to_api(project))
    }

    /// Creates or updates a project. For administrators.
    pub(crate) async fn put_project(
        &self,
        name: String,
        request: ProjectRequest,
    ) -> Result<Stored<api::Project>, Error> {
        let mut caller = self.clone();
        let state = self.service.state();
        let existing = state.project(&name);
        if request.members.is_none() || request.managers.is_none() {
            // Members come from the local state: reject the change if the project changes
            // meanwhile.
            caller.require_as_in(&state, RecordKey::Project(name.clone()));
        }
        let mut project = project_from_api(name.clone(), request, existing)?;
        if let Some(existing) = existing {
            self.keep_unknown_limits(&mut project.quota, &existing.quota);
        }
        let is_new = existing.is_none();
        let state = caller.apply_and_read(Command::PutProject(project)).await?;
        let project = find(&state, self, &name)?;
        Ok(Stored {
            is_new,
            object: project_to_api(project),
        })
    }

    /// Deletes a project that has no active jobs, with its secrets and permissions. For
    /// administrators.
    pub(crate) async fn remove_project(&self, name: String) -> Result<(), Error> {
        self.apply(Command::RemoveProject(name)).await
    }

    /// Resets the core-hours, GiB-hours and fair share usage of a project. For administrators.
    pub(crate) async fn reset_project_usage(&self, name: String) -> Result<(), Error> {
        self.apply(Command::ResetUsage(QuotaSubject::Project(name)))
            .await
    }
}

async fn set_member(
    caller: &Caller,
    project: String,
    user: String,
    project_role: ProjectRole,
) -> Result<(), Error> {
    let command = PutMember {
        project,
        user: UserName(user),
        role: project_role,
        by: caller.name().clone(),
    };
    caller.apply(Command::PutMember(command)).await
}

/// Finds a project that the caller may see.
fn find<'a>(state: &'a State, caller: &Caller, name: &str) -> Result<&'a Project, Error> {
    let is_visible =
        |project: &&Project| caller.can_view_all() || project.can_submit(caller.name());
    let project = state.project(name).filter(is_visible);
    project.ok_or_else(|| Error::unknown("project", name))
}

pub(crate) fn project_to_api(project: &Project) -> api::Project {
    let names = |users: &std::collections::BTreeSet<UserName>| {
        users.iter().map(|user| user.0.clone()).collect()
    };
    api::Project {
        name: project.name.clone(),
        description: project.description.clone(),
        open_to_all: project.open_to_all,
        members: names(&project.members),
        managers: names(&project.managers),
        jobs_shared: project.jobs_shared,
        closed: project.closed,
        priority: project.priority,
        shares: project.shares,
        quota: quota_to_api(&project.quota),
    }
}

/// Converts a project in a request. Members and managers keep their `existing` values if absent.
pub(crate) fn project_from_api(
    name: String,
    request: ProjectRequest,
    existing: Option<&Project>,
) -> Result<Project, Error> {
    let defaults = Project::default_project();
    let users = |request: Option<Vec<String>>, existing: Option<_>| match request {
        Some(names) => names.into_iter().map(UserName).collect(),
        None => existing.unwrap_or_default(),
    };
    Ok(Project {
        name,
        description: request.description,
        open_to_all: request.open_to_all,
        members: users(
            request.members,
            existing.map(|existing| existing.members.clone()),
        ),
        managers: users(
            request.managers,
            existing.map(|existing| existing.managers.clone()),
        ),
        jobs_shared: request.jobs_shared,
        closed: request.closed,
        priority: request.priority.unwrap_or(defaults.priority),
        shares: request.shares.unwrap_or(defaults.shares),
        quota: quota_from_api(&request.quota, "quota.")?,
        created_at: defaults.created_at,
    })
}
