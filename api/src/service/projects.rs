//! Projects, their members, and their quota usage.

use api_types::projects::{MemberRequest, Project, ProjectList, ProjectRequest, QuotaStatus};
use model::command::{Command, Precondition, ProjectRole, PutMember};
use model::projects::quota::QuotaSubject;
use model::users::UserName;
use model::{RecordKey, State as ClusterState, projects};

use super::caller::Caller;
use super::error::Error;
use super::{Stored, convert};

impl Caller {
    /// Lists the projects that the caller may charge jobs to. Operators see all projects.
    pub(crate) fn list_projects(&self) -> Result<ProjectList, Error> {
        let state = self.read()?;
        let visible =
            |project: &&projects::Project| self.can_view_all() || project.can_submit(self.name());
        let projects = state.projects().filter(visible);
        Ok(ProjectList {
            items: projects.map(convert::project::project).collect(),
        })
    }

    /// Returns a project.
    pub(crate) fn show_project(&self, name: &str) -> Result<Project, Error> {
        let state = self.read()?;
        let project = find(&state, self, name)?;
        Ok(convert::project::project(project))
    }

    /// Creates or updates a project. For administrators.
    pub(crate) async fn put_project(
        &self,
        name: String,
        request: ProjectRequest,
    ) -> Result<Stored<Project>, Error> {
        let (mut caller, state) = (self.clone(), self.service.state());
        let existing = state.project(&name);
        if request.members.is_none() || request.managers.is_none() {
            // Members come from the local state: reject the change if the project changes
            // meanwhile.
            let key = RecordKey::Project(name.clone());
            let record = state.record(&key);
            caller
                .precondition
                .get_or_insert(Precondition { key, record });
        }
        let project = convert::project::project_from_api(name.clone(), request, existing)?;
        let is_new = existing.is_none();
        let state = caller.apply_and_read(Command::PutProject(project)).await?;
        let project = find(&state, self, &name)?;
        Ok(Stored {
            is_new,
            object: convert::project::project(project),
        })
    }

    /// Deletes a project that has no active jobs, with its secrets and permissions. For
    /// administrators.
    pub(crate) async fn remove_project(&self, name: String) -> Result<(), Error> {
        self.apply(Command::RemoveProject(name)).await
    }

    /// Adds a user to a project, or change their role in it. For managers of the project.
    pub(crate) async fn put_member(
        &self,
        name: String,
        user: String,
        request: MemberRequest,
    ) -> Result<(), Error> {
        let project_role = if request.manager {
            ProjectRole::Manager
        } else {
            ProjectRole::Member
        };
        self.set_member(name, user, project_role).await
    }

    /// Removes a user from a project. Their running jobs continue; pending jobs do not start. For
    /// managers of the project.
    pub(crate) async fn remove_member(&self, name: String, user: String) -> Result<(), Error> {
        self.set_member(name, user, ProjectRole::None).await
    }

    async fn set_member(
        &self,
        project: String,
        user: String,
        project_role: ProjectRole,
    ) -> Result<(), Error> {
        let command = PutMember {
            project,
            user: UserName(user),
            role: project_role,
            by: self.name().clone(),
        };
        self.apply(Command::PutMember(command)).await
    }

    /// Returns the quota and usage of a project.
    pub(crate) fn project_quota(&self, name: &str) -> Result<QuotaStatus, Error> {
        let state = self.read()?;
        let subject = QuotaSubject::Project(find(&state, self, name)?.name.clone());
        Ok(convert::quota::quota_status(&state, &subject))
    }

    /// Resets the core-hours, GiB-hours and fair share usage of a project. For administrators.
    pub(crate) async fn reset_project_usage(&self, name: String) -> Result<(), Error> {
        self.apply(Command::ResetUsage(QuotaSubject::Project(name)))
            .await
    }
}

/// Finds a project that the caller may see.
fn find<'a>(
    state: &'a ClusterState,
    caller: &Caller,
    name: &str,
) -> Result<&'a projects::Project, Error> {
    let is_visible =
        |project: &&projects::Project| caller.can_view_all() || project.can_submit(caller.name());
    let project = state.project(name).filter(is_visible);
    project.ok_or_else(|| Error::unknown("project", name))
}
