//! Converts projects and queues.

use api_types::projects as api;
use model::limits::PRIORITY_DEFAULT;
use model::projects::{AccessList, Project, Queue};
use model::users::UserName;
use model::{Bytes, Millis, State};

use super::policy::{access_list, access_list_from_api};
use super::quota::{quota, quota_from_api};
use super::request::{cpu, milli_cpus};
use crate::service::error::Error;

pub(crate) fn project(project: &Project) -> api::Project {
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
        quota: quota(&project.quota),
    }
}

/// Converts a project in a request. Members and managers keep their `existing` values if absent.
pub(crate) fn project_from_api(
    name: String,
    request: api::ProjectRequest,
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

/// Converts a queue. Only operators may see its access list.
pub(crate) fn queue(state: &State, queue: &Queue, show_access: bool) -> api::Queue {
    let seconds = |duration: Millis| duration.0.div_ceil(1000);
    api::Queue {
        name: queue.name.clone(),
        spec: api::QueueRequest {
            description: queue.description.clone(),
            access: show_access.then(|| access_list(&queue.access)),
            closed: !queue.enabled,
            stopped: !queue.started,
            priority: Some(queue.priority),
            preemptible: queue.preemptible,
            max_time_limit_seconds: queue.max_time_limit.map(seconds),
            default_time_limit_seconds: queue.default_time_limit.map(seconds),
            max_cpu: queue.max_cpu.map(cpu),
            max_memory_bytes: queue.max_memory.map(|bytes| bytes.0),
            default_memory: None,
            max_running_per_user: queue.max_running_per_user,
            max_pending_per_user: queue.max_pending_per_user,
        },
        default_memory: default_memory(queue),
        jobs: u64::try_from(state.jobs_in(&queue.name)).unwrap_or(u64::MAX),
    }
}

pub(crate) fn default_memory(queue: &Queue) -> Option<api::DefaultMemory> {
    let memory = api::DefaultMemory {
        per_cpu_bytes: queue.default_memory_per_cpu.map(|bytes| bytes.0),
        per_job_bytes: queue.default_memory_per_job.map(|bytes| bytes.0),
    };
    (memory != api::DefaultMemory::default()).then_some(memory)
}

pub(crate) fn queue_from_api(name: String, request: api::QueueRequest) -> Result<Queue, Error> {
    let max_cpu = match request.max_cpu {
        None => None,
        Some(cores) => Some(milli_cpus(cores).ok_or_else(|| {
            let message = format!("{cores} is not a valid number of CPU cores");
            Error::invalid("max_cpu", message, "use CPU cores in steps of 0.001")
        })?),
    };
    let default_memory = request.default_memory.unwrap_or_default();
    Ok(Queue {
        name,
        description: request.description,
        access: request
            .access
            .map_or_else(AccessList::everyone, access_list_from_api),
        enabled: !request.closed,
        started: !request.stopped,
        priority: request.priority.unwrap_or(PRIORITY_DEFAULT),
        preemptible: request.preemptible,
        max_time_limit: request.max_time_limit_seconds.map(Millis::seconds),
        default_time_limit: request.default_time_limit_seconds.map(Millis::seconds),
        max_cpu,
        max_memory: request.max_memory_bytes.map(Bytes),
        default_memory_per_cpu: default_memory.per_cpu_bytes.map(Bytes),
        default_memory_per_job: default_memory.per_job_bytes.map(Bytes),
        max_running_per_user: request.max_running_per_user,
        max_pending_per_user: request.max_pending_per_user,
    })
}
