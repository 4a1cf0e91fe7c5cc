//! The cluster-wide policy.

use api_types::cluster::policy::{Policy, Timeouts};
use api_types::notifications::NotificationPolicy;
use api_types::projects::AccessList;
use api_types::scheduling::license::{License, LicenseList};
use model::State;
use model::command::Command;
use model::scheduling::policy::PolicyKind;
use model::users::Role;

use super::caller::Caller;
use super::error::Error;
use super::{Service, convert};

impl Service {
    /// The message to all users, unless it has expired.
    pub(super) fn announcement(&self, state: &State) -> Option<String> {
        let announcement = state.policy().announcement.as_ref()?;
        let is_current = announcement.expires_at.is_none_or(|at| at > self.now());
        is_current.then(|| announcement.text.clone())
    }
}

impl Caller {
    /// Returns the cluster policy. In access lists, users only see themselves and their own
    /// projects.
    pub(crate) fn show_policy(&self) -> Result<Policy, Error> {
        let state = self.read()?;
        let mut response = convert::policy::policy(state.policy());
        (response.announcement).take_if(|_| self.service.announcement(&state).is_none());
        (response.notifications).take_if(|_| !self.has_role(Role::Admin));
        if let Some(job_policy) = response.jobs.as_mut().filter(|_| !self.can_view_all()) {
            for access_list in [
                &mut job_policy.bridge_access,
                &mut job_policy.host_network_access,
                &mut job_policy.root_access,
                &mut job_policy.publish_access,
            ] {
                self.retain_own(&state, access_list);
            }
        }
        if let Some(scheduler) = response.scheduler.as_mut().filter(|_| !self.can_view_all()) {
            (scheduler.user_priorities).retain(|user, _| *user == self.name().0);
            if let PolicyKind::Exec(_) = state.policy().scheduler.kind {
                scheduler.policy = Some("exec".into());
            }
        }
        Ok(response)
    }

    /// Removes other users, and projects that are not the caller's, from an access list.
    pub(super) fn retain_own(&self, state: &State, access: &mut AccessList) {
        access.users.retain(|user| *user == self.name().0);
        (access.projects).retain(|project| self.can_submit(state, project));
    }

    /// Lists the licenses of the cluster, and how many are in use.
    pub(crate) fn list_licenses(&self) -> Result<LicenseList, Error> {
        let state = self.read()?;
        let licenses = state.policy().jobs.licenses.iter();
        let licenses = licenses.map(|(name, total)| License {
            name: name.clone(),
            total: *total,
            used: state.licenses_in_use(name),
        });
        Ok(LicenseList {
            items: licenses.collect(),
        })
    }

    /// Updates the cluster policy. For administrators.
    pub(crate) async fn put_policy(&self, request: Policy) -> Result<Policy, Error> {
        let job_policy = request
            .jobs
            .map(convert::policy::job_policy_from_api)
            .transpose()?;
        let scheduler = request
            .scheduler
            .map(convert::scheduler_policy::policy_from_api);
        let scheduler = scheduler.transpose()?.map(Box::new);
        let mut caller = self.clone();
        if let Some(scheduler) = scheduler {
            caller.apply(Command::SetSchedulerPolicy(scheduler)).await?;
            caller.precondition = None;
        }
        if let Some(policy) = request.notifications {
            caller.set_notification_policy(policy).await?;
            caller.precondition = None;
        }
        if let Some(timeouts) = &request.timeouts {
            caller.set_timeouts(timeouts).await?;
            // It was met, and the policy has changed since.
            caller.precondition = None;
        }
        if let Some(retention) = request.history.map(convert::policy::retention_from_api) {
            caller.apply(Command::SetRetention(retention)).await?;
            caller.precondition = None;
        }
        if let Some(announcement) = &request.announcement {
            let announcement = convert::policy::announcement_from_api(announcement)?;
            caller.apply(Command::SetAnnouncement(announcement)).await?;
            caller.precondition = None;
        }
        if let Some(job_policy) = job_policy {
            caller.apply(Command::SetJobPolicy(job_policy)).await?;
        }
        Ok(convert::policy::policy(self.service.state().policy()))
    }

    async fn set_notification_policy(&self, request: NotificationPolicy) -> Result<(), Error> {
        let (state, backend) = (self.service.state(), self.service.backend());
        let current = &state.policy().notifications;
        let policy = convert::notification::policy_from_api(request, current, backend)?;
        (self.apply(Command::SetNotificationPolicy(Box::new(policy)))).await
    }

    async fn set_timeouts(&self, timeouts: &Timeouts) -> Result<(), Error> {
        let timeouts = convert::policy::timeouts_from_api(timeouts);
        if let Err(error) = timeouts.validate() {
            let (name, message) = error.split_once(": ").unwrap_or(("", error));
            let field = format!("timeouts.{name}_ms");
            return Err(Error::invalid(field, message, "correct the duration"));
        }
        self.apply(Command::SetTimeouts(timeouts)).await
    }
}
