//! Queues: list, show, configure and remove them.

use api_types::projects::{self as api, QueueList, QueueRequest};
use axum::http::StatusCode;
use model::command::Command;
use model::limits::PRIORITY_DEFAULT;
use model::projects::{AccessList, Queue};
use model::{Bytes, Millis, RecordKey, State};

use crate::convert::{access_list, access_list_from_api, cpu, milli_cpus};
use crate::front_end::extract::{Json, PathName};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the queues that the caller may submit jobs to. Operators see all queues.
#[utoipa::path(
    get, path = "/queues", tag = "queues", responses((status = 200, body = QueueList)),
)]
pub(crate) async fn list_queues(caller: Caller) -> Result<Json<QueueList>, Error> {
    let state = caller.read()?;
    let visible = |queue: &&Queue| is_visible(&state, &caller, queue);
    let queues = state.queues().filter(visible);
    Ok(Json(QueueList {
        items: queues
            .map(|queue| queue_to_api(&state, queue, caller.can_view_all()))
            .collect(),
    }))
}

/// Show a queue.
#[utoipa::path(
    get, path = "/queues/{name}", tag = "queues",
    params(("name" = String, Path, description = "Queue name")),
    responses((status = 200, body = api::Queue)),
)]
pub(crate) async fn show_queue(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<api::Queue>, Error> {
    let state = caller.read()?;
    let visible = |queue: &&Queue| is_visible(&state, &caller, queue);
    let queue = state.queue(&name).filter(visible);
    let queue = queue.ok_or_else(|| Error::unknown("queue", &name))?;
    let show_access = caller.can_view_all();
    Ok(Json(queue_to_api(&state, queue, show_access)))
}

/// Create or update a queue. For administrators.
///
/// Jobs that are already in the queue keep the limits they were submitted with.
#[utoipa::path(
    put, path = "/queues/{name}", tag = "queues",
    params(("name" = String, Path, description = "Queue name")),
    request_body = QueueRequest,
    responses((status = 200, body = api::Queue), (status = 201, body = api::Queue)),
)]
pub(crate) async fn put_queue(
    mut caller: Caller,
    PathName(name): PathName,
    Json(request): Json<QueueRequest>,
) -> Result<Stored<api::Queue>, Error> {
    let before = caller.service.linearizable_snapshot().await?.data;
    let is_new = before.queue(&name).is_none();
    let command = caller.queue_command(&before, &name, request)?;
    let state = caller.apply_and_read(command).await?;
    let queue = state
        .queue(&name)
        .ok_or_else(|| Error::unknown("queue", &name))?;
    Ok(Stored {
        is_new,
        object: queue_to_api(&state, queue, true),
    })
}

/// Delete a queue that has no active jobs. Resets the queue `default` instead. For administrators.
#[utoipa::path(
    delete, path = "/queues/{name}", tag = "queues",
    params(("name" = String, Path, description = "Queue name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_queue(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.apply(Command::RemoveQueue(name)).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Caller {
    /// The command for a request. A client that does not know a setting must not remove it.
    pub(crate) fn queue_command(
        &mut self,
        state: &State,
        name: &str,
        mut request: QueueRequest,
    ) -> Result<Command, Error> {
        let sent = request.clone();
        if let Some(current) = state.queue(name) {
            request.default_memory = sent.default_memory.or(default_memory(current));
            request.auto_memory = sent.auto_memory.or(current.auto_memory.then_some(true));
            request.auto_time = sent.auto_time.or(current.auto_time.then_some(true));
        }
        if request != sent {
            self.require_as_in(state, RecordKey::Queue(name.into()));
        }
        queue_from_api(name.into(), request).map(Command::PutQueue)
    }
}

/// True if the caller may submit jobs to a queue. Operators see all queues.
pub(crate) fn is_visible(state: &State, caller: &Caller, queue: &Queue) -> bool {
    caller.can_view_all() || caller.is_listed(state, &queue.access)
}

/// Converts a queue. Only operators may see its access list.
pub(crate) fn queue_to_api(state: &State, queue: &Queue, show_access: bool) -> api::Queue {
    let seconds = |duration: Millis| duration.0.div_ceil(1000);
    api::Queue {
        name: queue.name.clone(),
        spec: QueueRequest {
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
            auto_memory: None,
            auto_time: None,
            max_running_per_user: queue.max_running_per_user,
            max_pending_per_user: queue.max_pending_per_user,
        },
        default_memory: default_memory(queue),
        auto_memory: queue.auto_memory,
        auto_time: queue.auto_time,
        jobs: u64::try_from(state.jobs_in(&queue.name)).unwrap_or(u64::MAX),
    }
}

fn default_memory(queue: &Queue) -> Option<api::DefaultMemory> {
    let memory = api::DefaultMemory {
        per_cpu_bytes: queue.default_memory_per_cpu.map(|bytes| bytes.0),
        per_job_bytes: queue.default_memory_per_job.map(|bytes| bytes.0),
    };
    (memory != api::DefaultMemory::default()).then_some(memory)
}

fn queue_from_api(name: String, request: QueueRequest) -> Result<Queue, Error> {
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
        auto_memory: request.auto_memory.unwrap_or(false),
        auto_time: request.auto_time.unwrap_or(false),
    })
}
