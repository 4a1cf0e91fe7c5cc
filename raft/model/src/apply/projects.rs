//! Creates, updates and removes projects, their members, queues and quotas.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{ApplyContext, check_name, invalid, limit_exceeded, not_found};
use crate::command::{ObjectKind, ProjectRole, PutMember, Rejection, Reply, SetQuota};
use crate::limits;
use crate::projects::quota::QuotaSubject;
use crate::projects::{AccessList, DEFAULT, Project, Queue};
use crate::since;
use crate::table::RecordKey;
use crate::text::truncated;
use crate::users::{Role, UserName};

impl ApplyContext<'_> {
    pub(super) fn set_default_project(
        &mut self,
        name: UserName,
        project: String,
    ) -> Result<Reply, Rejection> {
        self.user(&name)?;
        let is_usable = self
            .state
            .project(&project)
            .is_some_and(|found| found.can_submit(&name) && !found.closed);
        if !is_usable && project != DEFAULT {
            return Err(invalid(
                "project",
                format!("{name} cannot submit jobs to a project `{project:.80}`"),
            ));
        }
        if let Some(user) = self.state.users.get_mut(&name) {
            user.default_project = (project != DEFAULT).then_some(project);
        }
        self.mark_dirty(RecordKey::User(name));
        Ok(Reply::Done)
    }

    pub(super) fn put_project(&mut self, project: Project) -> Result<Reply, Rejection> {
        check_name(&project.name)?;
        check_priority(project.priority)?;
        if !(1..=limits::SHARES_MAX).contains(&project.shares) {
            return Err(invalid("shares", format!("1 to {}", limits::SHARES_MAX)));
        }
        let users = project.members.iter().chain(&project.managers);
        if let Some(unknown) = users.clone().find(|user| !self.user_exists(user)) {
            return Err(not_found(ObjectKind::User, unknown));
        }
        if users.count() > limits::MEMBERS_MAX {
            return Err(limit_exceeded("members of a project", limits::MEMBERS_MAX));
        }
        let current = self.state.projects.get(&project.name);
        if current.is_none() && self.state.projects.size() >= limits::PROJECTS_MAX {
            return Err(limit_exceeded("projects", limits::PROJECTS_MAX));
        }
        let previous = self.state.project(&project.name);
        let created_at = previous.map_or(self.now(), |project| project.created_at);
        self.store_project(Project {
            description: truncated(project.description.clone()),
            created_at,
            ..project
        });
        Ok(Reply::Done)
    }

    fn store_project(&mut self, project: Project) {
        self.mark_dirty(RecordKey::Project(project.name.clone()));
        let name = project.name.clone();
        self.state.projects.insert_mut(name.clone(), project);
        self.reset_default_projects(&name);
    }

    /// Returns those who can no longer submit to their default project to the project `default`.
    fn reset_default_projects(&mut self, name: &str) {
        if !self.state.has(since::DEFAULT_PROJECT_RESETS) {
            return;
        }
        let project = self.state.project(name);
        let users = self.state.users().filter(|user| {
            user.default_project.as_deref() == Some(name)
                && !project.is_some_and(|project| project.can_submit(&user.name))
        });
        for name in Vec::from_iter(users.map(|user| user.name.clone())) {
            if let Some(user) = self.state.users.get_mut(&name) {
                user.default_project = None;
            }
            self.mark_dirty(RecordKey::User(name));
        }
    }

    pub(super) fn remove_project(&mut self, name: &str) -> Result<Reply, Rejection> {
        if !self.state.projects.contains_key(name) {
            return Err(not_found(ObjectKind::Project, name));
        }
        if self.state.project_usages.contains_key(name) {
            let what = format!("project {name} has unfinished jobs");
            return Err(Rejection::Conflict { what });
        }
        self.state.projects.remove_mut(name);
        self.reset_default_projects(name);
        self.mark_dirty(RecordKey::Project(name.into()));
        self.remove_usage(QuotaSubject::Project(name.into()));
        self.remove_associations(name);
        self.remove_secrets(&QuotaSubject::Project(name.into()));
        if name != DEFAULT {
            self.remove_from_access_lists(name);
        }
        Ok(Reply::Done)
    }

    /// Removes a project from all access lists, so that a later project of the same name has no
    /// access.
    fn remove_from_access_lists(&mut self, project: &str) {
        self.unshare_images(project);
        self.withdraw_offers(project);
        let queues = self.state.queues.values();
        let queues = queues.filter(|queue| queue.access.projects.contains(project));
        for mut queue in queues.cloned().collect::<Vec<_>>() {
            queue.access.projects.remove(project);
            self.mark_dirty(RecordKey::Queue(queue.name.clone()));
            self.state.queues.insert_mut(queue.name.clone(), queue);
        }
        let volumes = self.state.volumes.values();
        let volumes = volumes.filter(|volume| volume.access.projects.contains(project));
        for mut volume in volumes.cloned().collect::<Vec<_>>() {
            volume.access.projects.remove(project);
            self.mark_dirty(RecordKey::Volume(volume.name.clone()));
            self.state.volumes.insert_mut(volume.name.clone(), volume);
        }
        self.update_reservations(|reservation| reservation.access.projects.remove(project));
        let mut policy = (*self.state.policy).clone();
        let job_policy = &mut policy.jobs;
        let mut is_changed = false;
        for access in [
            &mut job_policy.bridge_access,
            &mut job_policy.host_network_access,
            &mut job_policy.root_access,
            &mut job_policy.publish_access,
        ] {
            is_changed |= access.projects.remove(project);
        }
        if is_changed {
            self.state.policy = Arc::new(policy);
            self.mark_dirty(RecordKey::Policy);
        }
    }

    pub(super) fn put_member(&mut self, put: &PutMember) -> Result<Reply, Rejection> {
        let by = self.user(&put.by)?;
        let is_admin = self.has_role(by, Role::Admin);
        let current = self.state.project(&put.project);
        // Hides the existence of the project from non-members.
        let visible = current.filter(|project| is_admin || project.can_submit(&put.by));
        let project = visible.ok_or_else(|| not_found(ObjectKind::Project, &put.project))?;
        if !is_admin && !project.managers.contains(&put.by) {
            let what = format!("{} does not manage project {}", put.by, put.project);
            return Err(Rejection::Forbidden { what });
        }
        if !self.user_exists(&put.user) {
            return Err(not_found(ObjectKind::User, &put.user));
        }
        let mut project = project.clone();
        project.members.remove(&put.user);
        project.managers.remove(&put.user);
        match put.role {
            ProjectRole::None => {}
            ProjectRole::Member => {
                project.members.insert(put.user.clone());
            }
            ProjectRole::Manager => {
                project.managers.insert(put.user.clone());
            }
        }
        if project.members.len() + project.managers.len() > limits::MEMBERS_MAX {
            return Err(limit_exceeded("members of a project", limits::MEMBERS_MAX));
        }
        self.store_project(project);
        Ok(Reply::Done)
    }

    pub(super) fn put_queue(&mut self, queue: Queue) -> Result<Reply, Rejection> {
        check_name(&queue.name)?;
        check_priority(queue.priority)?;
        self.check_access_list(&queue.access)?;
        let time_limits = [queue.max_time_limit, queue.default_time_limit];
        let is_invalid =
            |time_limit: &crate::Millis| time_limit.0 == 0 || *time_limit > limits::TIME_LIMIT_MAX;
        if time_limits.iter().flatten().any(is_invalid) {
            let days = limits::TIME_LIMIT_MAX.0 / 86_400_000;
            let message = format!("more than 0, at most {days} days");
            return Err(invalid("max_time_limit_seconds", message));
        }
        if let Some((default, max)) = queue.default_time_limit.zip(queue.max_time_limit)
            && default > max
        {
            let message = format!("at most the queue's maximum time limit, {} s", max.0 / 1000);
            return Err(invalid("default_time_limit_seconds", message));
        }
        for (field, memory) in [
            ("default_memory.per_cpu_bytes", queue.default_memory_per_cpu),
            ("default_memory.per_job_bytes", queue.default_memory_per_job),
        ] {
            if memory.is_some_and(|size| size < limits::MEMORY_MIN || size > limits::MEMORY_MAX) {
                let message = format!("must be {} to {}", limits::MEMORY_MIN, limits::MEMORY_MAX);
                return Err(invalid(field, message));
            }
        }
        let exists = self.state.queues.contains_key(&queue.name);
        if !exists && self.state.queues.size() >= limits::QUEUES_MAX {
            return Err(limit_exceeded("queues", limits::QUEUES_MAX));
        }
        self.mark_dirty(RecordKey::Queue(queue.name.clone()));
        self.state.node_changes.record_all();
        self.state.queues.insert_mut(
            queue.name.clone(),
            Queue {
                description: truncated(queue.description.clone()),
                ..queue
            },
        );
        Ok(Reply::Done)
    }

    pub(super) fn remove_queue(&mut self, name: &str) -> Result<Reply, Rejection> {
        if !self.state.queues.contains_key(name) {
            return Err(not_found(ObjectKind::Queue, name));
        }
        // Removing the default queue resets it.
        if name != DEFAULT && self.state.jobs_in(name) > 0 {
            let what = format!("queue {name} has unfinished jobs");
            return Err(Rejection::Conflict { what });
        }
        self.state.queues.remove_mut(name);
        self.state.node_changes.record_all();
        self.mark_dirty(RecordKey::Queue(name.into()));
        Ok(Reply::Done)
    }

    pub(super) fn set_quota(&mut self, set: &SetQuota) -> Result<Reply, Rejection> {
        let Some(mut user) = self.state.users.get(&set.user).cloned() else {
            return Err(not_found(ObjectKind::User, &set.user));
        };
        user.quota = set.quota;
        self.state.users.insert_mut(set.user.clone(), user);
        self.mark_dirty(RecordKey::User(set.user.clone()));
        Ok(Reply::Done)
    }

    pub(super) fn reset_usage(&mut self, subject: QuotaSubject) -> Result<Reply, Rejection> {
        match &subject {
            QuotaSubject::User(name) if !self.user_exists(name) => {
                return Err(not_found(ObjectKind::User, name));
            }
            QuotaSubject::Project(name) if self.state.project(name).is_none() => {
                return Err(not_found(ObjectKind::Project, name));
            }
            QuotaSubject::User(_) | QuotaSubject::Project(_) => {}
        }
        self.reset_associations(&subject);
        self.remove_usage(subject);
        Ok(Reply::Done)
    }

    fn remove_usage(&mut self, subject: QuotaSubject) {
        if self.state.usage_histories.remove_mut(&subject) {
            self.mark_dirty(RecordKey::UsageHistory(subject));
        }
    }

    fn user_exists(&self, user: &UserName) -> bool {
        self.state.users.contains_key(user)
    }

    /// Checks that everyone in an access list exists, and the size of the list.
    pub(super) fn check_access_list(&self, access: &AccessList) -> Result<(), Rejection> {
        if access.users.len() + access.projects.len() > limits::ACCESS_LIST_MAX {
            return Err(limit_exceeded(
                "users and projects in one access list",
                limits::ACCESS_LIST_MAX,
            ));
        }
        if let Some(unknown) = access.users.iter().find(|user| !self.user_exists(user)) {
            return Err(not_found(ObjectKind::User, unknown));
        }
        let mut projects = access.projects.iter();
        match projects.find(|name| self.state.project(name).is_none()) {
            Some(unknown) => Err(not_found(ObjectKind::Project, unknown)),
            None => Ok(()),
        }
    }
}

fn check_priority(priority: u8) -> Result<(), Rejection> {
    match priority <= limits::PRIORITY_MAX {
        true => Ok(()),
        false => Err(invalid(
            "priority",
            format!("0 to {}", limits::PRIORITY_MAX),
        )),
    }
}
