//! The quotas of users, and the conversion of all quotas and their usage.

use api_types::projects::{self as api, QuotaStatus};
use axum::http::StatusCode;
use model::command::{Command, SetQuota};
use model::projects::quota::{Quota, QuotaSubject};
use model::projects::quota_usage::QuotaUsage;
use model::users::UserName;
use model::{Bytes, ResourceTime, State};

use crate::convert::{cpu, milli_cpus};
use crate::front_end::extract::{Json, PathName};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Milliseconds per hour.
const HOUR: f64 = 3_600_000.0;
/// MiB per GiB.
const GIB: f64 = 1024.0;

/// Show the quota and usage of a user. Operators can see those of all users, others only their own.
#[utoipa::path(
    get, path = "/users/{name}/quota", tag = "users",
    params(("name" = String, Path, description = "User name")),
    responses((status = 200, body = QuotaStatus)),
)]
pub(crate) async fn user_quota(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<QuotaStatus>, Error> {
    Ok(Json(caller.user_quota(&name)?))
}

/// Set the quota of a user, which replaces the cluster default. For administrators.
#[utoipa::path(
    put, path = "/users/{name}/quota", tag = "users",
    params(("name" = String, Path, description = "User name")),
    request_body = api::Quota,
    responses((status = 200, body = QuotaStatus)),
)]
pub(crate) async fn put_quota(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<api::Quota>,
) -> Result<Json<QuotaStatus>, Error> {
    Ok(Json(caller.put_quota(name, request).await?))
}

/// Remove the quota of a user, so that the cluster default applies. For administrators.
#[utoipa::path(
    delete, path = "/users/{name}/quota", tag = "users",
    params(("name" = String, Path, description = "User name")),
    responses((status = 200, body = QuotaStatus)),
)]
pub(crate) async fn remove_quota(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<QuotaStatus>, Error> {
    Ok(Json(caller.set_quota(name, None).await?))
}

/// Reset the core-hours, GiB-hours and fair share usage of a user. For administrators.
#[utoipa::path(
    delete, path = "/users/{name}/quota/usage", tag = "users",
    params(("name" = String, Path, description = "User name")),
    responses((status = 204)),
)]
pub(crate) async fn reset_user_usage(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    let subject = QuotaSubject::User(UserName(name));
    caller.apply(Command::ResetUsage(subject)).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Caller {
    /// Returns the quota and usage of a user. Operators can see those of all users, others only
    /// their own.
    pub(crate) fn user_quota(&self, name: &str) -> Result<QuotaStatus, Error> {
        let state = self.read()?;
        let is_visible = self.can_view_all() || self.name().0 == name;
        let user = state.user(name).filter(|_| is_visible);
        let user = user.ok_or_else(|| Error::unknown("user", name))?;
        let subject = QuotaSubject::User(user.name.clone());
        Ok(quota_status(&state, &subject))
    }

    /// Sets the quota of a user, which replaces the cluster default. For administrators.
    pub(crate) async fn put_quota(
        &self,
        name: String,
        request: api::Quota,
    ) -> Result<QuotaStatus, Error> {
        let mut quota = quota_from_api(&request, "")?;
        self.keep_unknown_limits(
            &mut quota,
            &self.service.state().quota_of(&UserName(name.clone())),
        );
        self.set_quota(name, Some(quota)).await
    }

    /// Copies the limits that the client may not know from the current quota.
    pub(crate) fn keep_unknown_limits(&self, new: &mut Quota, current: &Quota) {
        if self.revision < 2 {
            new.gpu_time = new.gpu_time.or(current.gpu_time);
        }
    }

    async fn set_quota(&self, name: String, quota: Option<Quota>) -> Result<QuotaStatus, Error> {
        let user = UserName(name.clone());
        let set = SetQuota { user, quota };
        let state = self.apply_and_read(Command::SetQuota(set)).await?;
        let subject = QuotaSubject::User(UserName(name));
        Ok(quota_status(&state, &subject))
    }
}

pub(crate) fn quota_to_api(quota: &Quota) -> api::Quota {
    api::Quota {
        cpu: quota.cpu.map(cpu),
        memory_bytes: quota.memory.map(|bytes| bytes.0),
        gpus: quota.gpus,
        licenses: quota.licenses,
        running_jobs: quota.running,
        pending_jobs: quota.pending,
        core_hours: quota.cpu_time.map(hours),
        gpu_hours: quota.gpu_time.map(hours),
        memory_gib_hours: quota.memory_time.map(|time| hours(time) / GIB),
        disk_bytes: quota.disk.map(|bytes| bytes.0),
    }
}

/// Converts the quota in a request. `prefix` is added to field names in errors.
pub(crate) fn quota_from_api(request: &api::Quota, prefix: &str) -> Result<Quota, Error> {
    let millis = |field: &str, amount: Option<f64>, unit: f64| {
        let Some(amount) = amount else {
            return Ok(None);
        };
        whole_millis(amount * unit).map(Some).ok_or_else(|| {
            let message = format!("{amount} is not a valid number of hours");
            let hint = "use 0 or more hours, or omit it for no limit";
            Error::invalid(format!("{prefix}{field}"), message, hint)
        })
    };
    Ok(Quota {
        cpu: match request.cpu {
            None => None,
            Some(cores) => Some(milli_cpus(cores).ok_or_else(|| {
                let message = format!("{cores} is not a valid number of CPU cores");
                let hint = "use CPU cores in steps of 0.001";
                Error::invalid(format!("{prefix}cpu"), message, hint)
            })?),
        },
        memory: request.memory_bytes.map(Bytes),
        gpus: request.gpus,
        licenses: request.licenses,
        running: request.running_jobs,
        pending: request.pending_jobs,
        cpu_time: millis("core_hours", request.core_hours, HOUR)?,
        memory_time: millis("memory_gib_hours", request.memory_gib_hours, HOUR * GIB)?,
        gpu_time: millis("gpu_hours", request.gpu_hours, HOUR)?,
        disk: request.disk_bytes.map(Bytes),
    })
}

/// Converts resource time to core-hours and GiB-hours.
pub(crate) fn resource_time(time: &ResourceTime) -> (f64, f64) {
    (hours(time.cpu), hours(time.memory) / GIB)
}

pub(crate) fn hours(millis: u64) -> f64 {
    std::time::Duration::from_millis(millis).as_secs_f64() / 3600.0
}

/// Converts milliseconds to an integer. Returns `None` for negative numbers and on overflow.
fn whole_millis(millis: f64) -> Option<u64> {
    let seconds = std::time::Duration::try_from_secs_f64(millis / 1000.0).ok()?;
    u64::try_from(seconds.as_millis()).ok()
}

/// Converts the usage that counts against a quota.
fn usage_to_api(current: &QuotaUsage, used: &ResourceTime, disk: Bytes) -> api::QuotaUsage {
    api::QuotaUsage {
        cpu: cpu(current.allocated.cpu),
        memory_bytes: current.allocated.memory.0,
        gpus: current.allocated.rounded_gpus(),
        licenses: current.licenses.try_into().unwrap_or(u32::MAX),
        running_jobs: current.running,
        pending_jobs: current.pending.try_into().unwrap_or(u32::MAX),
        core_hours: hours(used.cpu),
        memory_gib_hours: hours(used.memory) / GIB,
        reserved_core_hours: hours(current.reserved.cpu),
        reserved_memory_gib_hours: hours(current.reserved.memory) / GIB,
        gpu_hours: hours(used.gpus),
        reserved_gpu_hours: hours(current.reserved.gpus),
        disk_bytes: disk.0,
        reserved_disk_bytes: current.disk.0,
    }
}

/// The effective quota and the usage of a user or project.
pub(crate) fn quota_status(state: &State, subject: &QuotaSubject) -> QuotaStatus {
    let (effective, is_cluster_default, current) = match subject {
        QuotaSubject::User(name) => {
            let own = state.user(&name.0).and_then(|user| user.quota);
            (state.quota_of(name), own.is_none(), state.user_usage(name))
        }
        QuotaSubject::Project(name) => {
            let project = state.project(name).map(|project| project.quota);
            (
                project.unwrap_or_default(),
                false,
                state.project_usage(name),
            )
        }
    };
    let mut uploads = None;
    let mut kept = None;
    let mut checkpoint_bytes = None;
    if let QuotaSubject::User(name) = subject {
        uploads = Some(api::StorageQuota {
            limit_bytes: state.policy().software.upload_quota.0,
            used_bytes: state.uploads().usage(name).0,
        });
        checkpoint_bytes = Some(state.uploads().checkpoint_usage(name)).filter(|bytes| *bytes > 0);
        kept = Some(api::StorageQuota {
            limit_bytes: state.keep_quota().0,
            used_bytes: state.kept_usage(name).0,
        });
    }
    QuotaStatus {
        uploads,
        kept,
        checkpoint_bytes,
        subject: subject.to_string(),
        quota: quota_to_api(&effective),
        is_default: is_cluster_default,
        used: usage_to_api(
            &current,
            &state.usage_history(subject, state.now()),
            state.disk_usage_by(subject),
        ),
        usage_window_days: state.policy().jobs.usage_window_days,
    }
}
