//! Converts the cluster policy, volumes and access lists.

use api_types::cluster::policy as api;
use api_types::files::volume as api_volume;
use api_types::projects as api_project;
use model::cluster::policy::{
    self, ImageRule, JobPolicy, Policy, QuotaExceededAction, RootVolumes,
};
use model::history::Retention;
use model::projects::AccessList;
use model::users::UserName;
use model::{Bytes, Millis};

use super::convert_enum;
use super::quota::{quota, quota_from_api};
use super::request::{network, network_from_api};
use crate::service::error::Error;

pub(crate) fn policy(policy: &Policy) -> api::Policy {
    let timeouts = &policy.timeouts;
    api::Policy {
        timeouts: Some(api::Timeouts {
            heartbeat_ms: timeouts.heartbeat.0,
            suspect_after_ms: timeouts.suspect_after.0,
            lease_ms: timeouts.lease.0,
            lease_margin_ms: timeouts.lease_margin.0,
        }),
        jobs: Some(job_policy(&policy.jobs)),
        scheduler: Some(super::scheduler_policy::policy(&policy.scheduler)),
        notifications: Some(super::notification::policy(&policy.notifications)),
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
                expires_at: announcement.expires_at.map(super::time),
            }),
    }
}

/// `None` if the text is empty.
pub(crate) fn announcement_from_api(
    request: &api::Announcement,
) -> Result<Option<policy::Announcement>, Error> {
    let expires_at = request.expires_at.as_deref();
    let expires_at = expires_at.map(|at| super::parse_time("announcement.expires_at", at));
    let announcement = policy::Announcement {
        text: request.text.trim().into(),
        expires_at: expires_at.transpose()?,
    };
    Ok((!announcement.text.is_empty()).then_some(announcement))
}

pub(crate) fn retention_from_api(retention: api::Retention) -> Retention {
    Retention {
        max_age: retention.max_age_seconds.map(Millis::seconds),
        max_size: retention.max_bytes.map(Bytes),
        segment_size: Bytes(retention.segment_bytes),
    }
}

pub(crate) fn timeouts_from_api(timeouts: &api::Timeouts) -> policy::Timeouts {
    policy::Timeouts {
        heartbeat: Millis(timeouts.heartbeat_ms),
        suspect_after: Millis(timeouts.suspect_after_ms),
        lease: Millis(timeouts.lease_ms),
        lease_margin: Millis(timeouts.lease_margin_ms),
    }
}

fn job_policy(job_policy: &JobPolicy) -> api::JobPolicy {
    api::JobPolicy {
        user_quota: quota(&job_policy.user_quota),
        usage_window_days: Some(job_policy.usage_window_days),
        on_quota_exceeded: quota_action(job_policy.on_quota_exceeded),
        drain_after_failures: Some(job_policy.drain_after_failures),
        default_network: network(job_policy.default_network),
        licenses: job_policy.licenses.clone(),
        bridge_access: access_list(&job_policy.bridge_access),
        host_network_access: access_list(&job_policy.host_network_access),
        root_access: access_list(&job_policy.root_access),
        root_volumes: root_volumes(job_policy.root_volumes),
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
        slurm_network: job_policy.slurm_network.map(network),
        slurm_volumes: job_policy.slurm_volumes.clone(),
    }
}

pub(crate) fn job_policy_from_api(request: api::JobPolicy) -> Result<JobPolicy, Error> {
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
        on_quota_exceeded: quota_action_from_api(request.on_quota_exceeded),
        drain_after_failures: request
            .drain_after_failures
            .unwrap_or(defaults.drain_after_failures),
        default_network: network_from_api(request.default_network),
        licenses: request.licenses,
        bridge_access: access_list_from_api(request.bridge_access),
        host_network_access: access_list_from_api(request.host_network_access),
        root_access: access_list_from_api(request.root_access),
        root_volumes: root_volumes_from_api(request.root_volumes),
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
        slurm_network: request.slurm_network.map(network_from_api),
        slurm_volumes: request.slurm_volumes,
    })
}

convert_enum! {
    quota_action, quota_action_from_api: QuotaExceededAction => api::QuotaExceededAction,
    [Wait, Fail]
}

convert_enum! {
    root_volumes, root_volumes_from_api: RootVolumes => api::RootVolumes,
    [ReadOnly, Denied]
}

/// Converts a volume. Only administrators may see its host path and access list.
pub(crate) fn volume(volume: &policy::Volume, is_admin: bool) -> api_volume::Volume {
    api_volume::Volume {
        name: volume.name.clone(),
        host_path: is_admin.then(|| volume.host_path.clone()),
        access: is_admin.then(|| access_list(&volume.access)),
        mount_path: volume.mount_path.clone(),
        writable: volume.writable,
    }
}

pub(crate) fn access_list(access_list: &AccessList) -> api_project::AccessList {
    api_project::AccessList {
        everyone: access_list.everyone,
        users: access_list
            .users
            .iter()
            .map(|user| user.0.clone())
            .collect(),
        projects: access_list.projects.iter().cloned().collect(),
    }
}

pub(crate) fn access_list_from_api(access_list: api_project::AccessList) -> AccessList {
    AccessList {
        everyone: access_list.everyone,
        users: access_list.users.into_iter().map(UserName).collect(),
        projects: access_list.projects.into_iter().collect(),
    }
}
