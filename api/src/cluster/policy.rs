//! The cluster-wide policy.

use api_types::cluster::policy::{self as api, Timeouts};
use api_types::notifications::NotificationPolicy;
use api_types::scheduling::license::{License, LicenseList};
use model::cluster::policy::{self, ImageRule, JobApi, JobPolicy, Policy};
use model::command::Command;
use model::history::Retention;
use model::scheduling::policy::PolicyKind;
use model::users::Role;
use model::{Bytes, Millis, State};

use crate::convert::{access_list, access_list_from_api, parse_time, time};
use crate::front_end::extract::Json;
use crate::projects::quota::{quota_from_api, quota_to_api};
use crate::service::Service;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::{notifications, scheduling};

/// Show the cluster policy. In access lists, users only see themselves and their own projects.
#[utoipa::path(
    get, path = "/policy", tag = "policy", responses((status = 200, body = api::Policy)),
)]
pub(crate) async fn show_policy(caller: Caller) -> Result<Json<api::Policy>, Error> {
    Ok(Json(caller.show_policy()?))
}

/// Update the cluster policy. For administrators.
#[utoipa::path(
    put, path = "/policy", tag = "policy", request_body = api::Policy,
    responses((status = 200, body = api::Policy)),
)]
pub(crate) async fn put_policy(
    caller: Caller,
    Json(request): Json<api::Policy>,
) -> Result<Json<api::Policy>, Error> {
    Ok(Json(caller.put_policy(request).await?))
}

/// List the licenses of the cluster, and how many are in use.
#[utoipa::path(
    get, path = "/licenses", tag = "policy", responses((status = 200, body = LicenseList)),
)]
pub(crate) async fn list_licenses(caller: Caller) -> Result<Json<LicenseList>, Error> {
    let state = caller.read()?;
    let licenses = state.policy().jobs.licenses.iter();
    let licenses = licenses.map(|(name, total)| License {
        name: name.clone(),
        total: *total,
        used: state.licenses_in_use(name),
    });
    Ok(Json(LicenseList {
        items: licenses.collect(),
    }))
}

impl Caller {
    /// Returns the cluster policy. In access lists, users only see themselves and their own
    /// projects.
    pub(crate) fn show_policy(&self) -> Result<api::Policy, Error> {
        let state = self.read()?;
        let mut response = policy_to_api(state.policy());
        if let Some(job_policy) = &mut response.jobs {
            self.narrow_slurm_defaults(&state, job_policy);
        }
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

    /// Updates the cluster policy. For administrators.
    pub(crate) async fn put_policy(&self, request: api::Policy) -> Result<api::Policy, Error> {
        let current = self.service.linearizable_snapshot().await?.data;
        let job_api = current.policy().jobs.job_api;
        let job_policy = request.jobs.map(|jobs| job_policy_from_api(jobs, job_api));
        let job_policy = job_policy.transpose()?;
        job_policy
            .iter()
            .try_for_each(|policy| self.check_qos_rules(policy))?;
        let scheduler = request.scheduler.map(scheduling::policy::policy_from_api);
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
        if let Some(retention) = request.history.map(retention_from_api) {
            caller.apply(Command::SetRetention(retention)).await?;
            caller.precondition = None;
        }
        if let Some(announcement) = &request.announcement {
            let announcement = announcement_from_api(announcement)?;
            caller.apply(Command::SetAnnouncement(announcement)).await?;
            caller.precondition = None;
        }
        if let Some(mut job_policy) = job_policy {
            self.keep_unknown_settings(&mut job_policy);
            caller.apply(Command::SetJobPolicy(job_policy)).await?;
        }
        Ok(policy_to_api(self.service.state().policy()))
    }

    /// Checks only new rules, so that a removed queue blocks no other change.
    fn check_qos_rules(&self, policy: &JobPolicy) -> Result<(), Error> {
        let state = self.service.state();
        let new = policy
            .slurm_qos
            .iter()
            .filter(|rule| !state.policy().jobs.slurm_qos.contains(rule));
        let mut queues = new.filter_map(|rule| Some(rule.split_once('=')?.1));
        queues
            .find(|queue| !queue.is_empty() && state.queue(queue).is_none())
            .map_or(Ok(()), |queue| {
                Err(Error::invalid(
                    "jobs.slurm_qos",
                    format!("there is no queue {queue:.64}"),
                    "create it first",
                ))
            })
    }

    /// Copies the settings that the client may not know from the current policy.
    fn keep_unknown_settings(&self, new: &mut JobPolicy) {
        let state = self.service.state();
        let current = &state.policy().jobs;
        self.keep_unknown_limits(&mut new.user_quota, &current.user_quota);
        new.deny_job_api |= self.revision < 2 && current.deny_job_api;
        if self.revision < 2 && new.slurm_qos.is_empty() {
            new.slurm_qos.clone_from(&current.slurm_qos);
        }
    }

    async fn set_notification_policy(&self, request: NotificationPolicy) -> Result<(), Error> {
        let state = self.service.state();
        let backend = self.service.backend();
        let current = &state.policy().notifications;
        let policy = notifications::policy_from_api(request, current, backend)?;
        (self.apply(Command::SetNotificationPolicy(Box::new(policy)))).await
    }

    async fn set_timeouts(&self, timeouts: &Timeouts) -> Result<(), Error> {
        let timeouts = timeouts_from_api(timeouts);
        if let Err(error) = timeouts.validate() {
            let (name, message) = error.split_once(": ").unwrap_or(("", error));
            let field = format!("timeouts.{name}_ms");
            return Err(Error::invalid(field, message, "correct the duration"));
        }
        self.apply(Command::SetTimeouts(timeouts)).await
    }
}

impl Service {
    /// The message to all users, unless it has expired.
    pub(crate) fn announcement(&self, state: &State) -> Option<String> {
        let announcement = state.policy().announcement.as_ref()?;
        let is_current = announcement.expires_at.is_none_or(|at| at > self.now());
        is_current.then(|| announcement.text.clone())
    }
}

pub(crate) fn policy_to_api(policy: &Policy) -> api::Policy {
    let timeouts = &policy.timeouts;
    api::Policy {
        timeouts: Some(Timeouts {
            heartbeat_ms: timeouts.heartbeat.0,
            suspect_after_ms: timeouts.suspect_after.0,
            lease_ms: timeouts.lease.0,
            lease_margin_ms: timeouts.lease_margin.0,
        }),
        jobs: Some(job_policy_to_api(&policy.jobs)),
        scheduler: Some(scheduling::policy::policy_to_api(&policy.scheduler)),
        notifications: Some(notifications::policy_to_api(&policy.notifications)),
        history: Some(api::Retention {
            max_age_seconds: policy.retention.max_age.map(|age| age.0 / 1000),
            max_bytes: policy.retention.max_size.map(|size| size.0),
            segment_bytes: policy.retention.segment_size.0,
        }),
        announcement: policy
            .announcement
            .as_ref()
            .map(|announcement| api::Announcement {
                text: announcement.text.clone(),
                expires_at: announcement.expires_at.map(time),
            }),
    }
}

/// `None` if the text is empty.
fn announcement_from_api(
    request: &api::Announcement,
) -> Result<Option<policy::Announcement>, Error> {
    let expires_at = request.expires_at.as_deref();
    let expires_at = expires_at.map(|at| parse_time("announcement.expires_at", at));
    let announcement = policy::Announcement {
        text: request.text.trim().into(),
        expires_at: expires_at.transpose()?,
    };
    Ok((!announcement.text.is_empty()).then_some(announcement))
}

fn retention_from_api(retention: api::Retention) -> Retention {
    Retention {
        max_age: retention.max_age_seconds.map(Millis::seconds),
        max_size: retention.max_bytes.map(Bytes),
        segment_size: Bytes(retention.segment_bytes),
    }
}

fn timeouts_from_api(timeouts: &Timeouts) -> policy::Timeouts {
    policy::Timeouts {
        heartbeat: Millis(timeouts.heartbeat_ms),
        suspect_after: Millis(timeouts.suspect_after_ms),
        lease: Millis(timeouts.lease_ms),
        lease_margin: Millis(timeouts.lease_margin_ms),
    }
}

fn job_policy_to_api(job_policy: &JobPolicy) -> api::JobPolicy {
    api::JobPolicy {
        user_quota: quota_to_api(&job_policy.user_quota),
        usage_window_days: Some(job_policy.usage_window_days),
        on_quota_exceeded: job_policy.on_quota_exceeded,
        drain_after_failures: Some(job_policy.drain_after_failures),
        default_network: job_policy.default_network,
        licenses: job_policy.licenses.clone(),
        bridge_access: access_list(&job_policy.bridge_access),
        host_network_access: access_list(&job_policy.host_network_access),
        root_access: access_list(&job_policy.root_access),
        root_volumes: job_policy.root_volumes,
        image_rules: job_policy
            .image_rules
            .iter()
            .map(|rule| api::ImageRule {
                allow: rule.allow,
                pattern: rule.pattern.clone(),
            })
            .collect(),
        output_limit_bytes: job_policy.output_limit.map(|bytes| bytes.0),
        disk_limit_bytes: job_policy.disk_limit.map(|bytes| bytes.0),
        publish_access: access_list(&job_policy.publish_access),
        suspend_keeps_cpu: job_policy.suspend_keeps_cpu,
        max_suspend_seconds: Some(job_policy.max_suspend_time.0 / 1000),
        max_extension_seconds: job_policy.max_extension.0 / 1000,
        idle_warning_seconds: Some(job_policy.idle.warning.0 / 1000),
        idle_timeout_seconds: job_policy.idle.timeout.0 / 1000,
        input_networks: job_policy.input_networks.clone(),
        slurm_image: job_policy.slurm_image.clone(),
        slurm_network: job_policy.slurm_network,
        slurm_volumes: job_policy.slurm_volumes.clone(),
        deny_job_api: job_policy.deny_job_api,
        job_api: Some(job_policy.job_api),
        slurm_qos: job_policy.slurm_qos.clone(),
    }
}

/// `job_api` is the current value, which stays unless the request has another.
fn job_policy_from_api(request: api::JobPolicy, job_api: JobApi) -> Result<JobPolicy, Error> {
    let rules = request.image_rules.into_iter().map(|rule| ImageRule {
        allow: rule.allow,
        pattern: rule.pattern,
    });
    let defaults = JobPolicy::default();
    Ok(JobPolicy {
        user_quota: quota_from_api(&request.user_quota, "jobs.user_quota.")?,
        usage_window_days: request
            .usage_window_days
            .unwrap_or(defaults.usage_window_days),
        on_quota_exceeded: request.on_quota_exceeded,
        drain_after_failures: request
            .drain_after_failures
            .unwrap_or(defaults.drain_after_failures),
        default_network: request.default_network,
        licenses: request.licenses,
        bridge_access: access_list_from_api(request.bridge_access),
        host_network_access: access_list_from_api(request.host_network_access),
        root_access: access_list_from_api(request.root_access),
        root_volumes: request.root_volumes,
        image_rules: rules.collect(),
        output_limit: request.output_limit_bytes.map(Bytes),
        disk_limit: request.disk_limit_bytes.map(Bytes),
        publish_access: access_list_from_api(request.publish_access),
        suspend_keeps_cpu: request.suspend_keeps_cpu,
        max_suspend_time: (request.max_suspend_seconds)
            .map_or(defaults.max_suspend_time, Millis::seconds),
        max_extension: Millis::seconds(request.max_extension_seconds),
        idle: model::jobs::idle::IdlePolicy {
            warning: (request.idle_warning_seconds).map_or(defaults.idle.warning, Millis::seconds),
            timeout: Millis::seconds(request.idle_timeout_seconds),
        },
        input_networks: request.input_networks,
        slurm_image: request.slurm_image,
        slurm_network: request.slurm_network,
        slurm_volumes: request.slurm_volumes,
        deny_job_api: request.deny_job_api,
        job_api: request.job_api.unwrap_or(job_api),
        slurm_qos: request.slurm_qos,
    })
}
