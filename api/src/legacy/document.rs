//! Converts jobs to task documents.

use api_types::files::volume::Volume;
use api_types::history::import::{DESCRIPTION, GIB, IMAGE};
use api_types::jobs::{Job, JobState, task_number};
use model::Timestamp;
use model::cluster::policy::Network;
use model::jobs::image;
use model::jobs::spec::{JobSpec, Program};
use model::notifications::NotifySpec;
use serde_json::{Value, json};

use super::LIST_MAX;
use crate::convert::parse_time;

/// The annotation with the submitted document.
pub(super) const SUBMITTED: &str = "godocker/task";
/// The unknown fields of a larger document are not returned: parsed, it can take a hundred times
/// its size.
const SUBMITTED_BYTES_MAX: usize = 16 << 10;
/// The volume that is the job directory.
pub(super) const JOB_VOLUME: &str = "go-docker";
/// Where it is mounted.
const JOB_MOUNT: &str = "/mnt/go-docker";
/// The exit code of all killed jobs.
const KILLED: i32 = 137;
/// Length of the description in lists.
const LISTED_DESCRIPTION_CHARS_MAX: usize = 200;

/// The document of a job in a list: without script, volumes and unknown fields.
pub(super) fn summary(job: &Job, spec: &JobSpec) -> Value {
    let description = spec.annotations.get(DESCRIPTION).map_or("", String::as_str);
    let array = job.array.as_ref().zip(spec.array.as_ref());
    let array = array.map(|(array, spec)| {
        let finished = array.states.iter().filter(|it| it.state.is_finished());
        let (first, last) = spec.indices.bounds().unwrap_or_default();
        json!({
            "values": format!("{first}:{last}:{}", spec.indices.step()),
            "task_id": null,
            "nb_tasks": array.count,
            "nb_tasks_over": finished.map(|group| group.count).sum::<u64>(),
        })
    });
    json!({
        "id": job.task.map_or(job.id, |index| task_number(job.id, index)),
        "parent_task_id": job.task.map(|_| job.id),
        "date": seconds(&job.submitted_at),
        "user": {"id": job.owner, "project": job.project},
        "meta": {
            "name": job.name,
            "description": format!("{description:.LISTED_DESCRIPTION_CHARS_MAX$}"),
            "tags": job.tags,
        },
        "requirements": {
            "cpu": number(job.cpu),
            "ram": number(job.memory_bytes as f64 / GIB),
            "gpus": job.gpus.unwrap_or(0),
            "array": array.unwrap_or_else(|| json!({"values": null, "task_id": job.task})),
            "tasks": job.parents,
        },
        "container": container(job, spec),
        "command": {"interactive": false},
        "status": status(job),
    })
}

/// The whole document. `volumes` are those that the caller may see.
pub(super) fn task(job: &Job, spec: &JobSpec, volumes: &[Volume]) -> Value {
    let submitted = spec.annotations.get(SUBMITTED);
    let submitted = submitted.filter(|text| text.len() <= SUBMITTED_BYTES_MAX);
    let submitted = submitted.and_then(|text| serde_json::from_str(text).ok());
    let mut document: Value = submitted.unwrap_or_default();
    // Users control the annotation.
    for pointer in ["/user", "/status", "/container/meta", "/requirements/array"] {
        document.pointer_mut(pointer).map(Value::take);
    }
    let tmp_size = document.pointer("/requirements/tmpstorage/size").cloned();
    let tmp = tmp_size.map(|size| json!({"size": size, "path": null}));
    let script = match &spec.program {
        Program::Script { text, .. } => text.clone(),
        Program::Exec(argv) => argv.join(" "),
    };
    let lifespan = job.time_limit_seconds.map(|limit| format!("{limit}s"));
    let sends_mail = |notify: &NotifySpec| notify.webhook.is_none() || notify.mail_user.is_some();
    overlay(&mut document, summary(job, spec));
    let details = json!({
        "meta": {"description": spec.annotations.get(DESCRIPTION).map_or("", String::as_str)},
        "notify": {"email": spec.notify.as_deref().is_some_and(sends_mail)},
        "requirements": {"maxlifespan": lifespan, "ports": spec.ports, "tmpstorage": tmp},
        "container": {"volumes": mounted_volumes(job, spec, volumes)},
        "command": {"cmd": script},
    });
    overlay(&mut document, details);
    if let Some(array) = spec.array.as_ref().filter(|_| job.task.is_none()) {
        let indices = array.tasks().iter().take(LIST_MAX);
        let numbers = indices.map(|index| task_number(job.id, index));
        document["requirements"]["array"]["tasks"] = numbers.collect();
    }
    document
}

/// The image as it was submitted: the client compares it with its option.
pub(super) fn image<'a>(job: &'a Job, spec: &'a JobSpec) -> &'a str {
    let submitted = spec.annotations.get(IMAGE).map(String::as_str);
    let is_same = |text: &&str| image::normalize(text) == spec.image;
    submitted.filter(is_same).unwrap_or(&job.image)
}

pub(super) fn acl(writable: bool) -> &'static str {
    if writable { "rw" } else { "ro" }
}

/// A number with at most three decimals, and without any if it is whole, as clients print it.
#[allow(clippy::cast_possible_truncation, reason = "the value is whole")]
pub(super) fn number(value: f64) -> Value {
    let rounded = (value * 1_000.0).round() / 1_000.0;
    if rounded.fract() == 0.0 {
        json!(rounded as i64)
    } else {
        json!(rounded)
    }
}

pub(super) fn status(job: &Job) -> Value {
    let (primary, secondary) = states(job);
    let finished_at = finished_at(job).map(seconds);
    let reason = job.reason.as_deref().or(job.message.as_deref());
    let mut status = json!({
        "primary": primary,
        "secondary": secondary,
        "reason": reason.or((primary != "pending").then_some("")),
        "exitcode": exit_code(job),
        "date_over": finished_at,
    });
    // Clients fail if it is null.
    if let Some(started_at) = started_at(job).map(seconds) {
        status["date_running"] = json!(started_at);
        if let Some(finished_at) = finished_at {
            status["duration"] = number((finished_at - started_at).round().max(0.0));
        }
    }
    status
}

fn states(job: &Job) -> (&'static str, Option<&'static str>) {
    match job.state {
        JobState::Pending | JobState::Held | JobState::Starting => ("pending", None),
        JobState::Running => ("running", job.suspended_seconds.map(|_| "resumed")),
        JobState::Suspended => ("running", Some("suspended")),
        JobState::Stopping if job.cancel.is_some() => ("running", Some("kill requested")),
        JobState::Stopping => ("running", Some("reschedule requested")),
        JobState::Unknown => ("running", Some("unknown")),
        JobState::Cancelled | JobState::TimedOut => ("over", Some("killed")),
        JobState::QuotaExceeded => ("over", Some("quota reached")),
        _ => ("over", Some("")),
    }
}

/// Clients judge a job only by its exit code. So every finished job has one, and it is 0 only after
/// a success.
fn exit_code(job: &Job) -> Option<i32> {
    let by_signal = job.signal.map(|signal| 128 + i32::from(signal));
    let code = by_signal.or(job.exit_code).filter(|code| *code != 0);
    match job.state {
        JobState::Succeeded => Some(0),
        JobState::Cancelled | JobState::TimedOut => Some(KILLED),
        state => state.is_finished().then(|| code.unwrap_or(1)),
    }
}

/// A job that has finished without a start has one at its end: `godjob create --wait` needs both.
fn started_at(job: &Job) -> Option<&str> {
    let started_at = job.started_at.as_deref().or(finished_at(job));
    started_at.filter(|_| states(job).0 != "pending")
}

/// The end of a task that had no attempt is not recorded.
fn finished_at(job: &Job) -> Option<&str> {
    let time = job.finished_at.as_deref().unwrap_or(&job.submitted_at);
    job.state.is_finished().then_some(time)
}

fn seconds(time: &str) -> f64 {
    let Timestamp(millis) = parse_time("time", time).unwrap_or_default();
    millis as f64 / 1_000.0
}

fn container(job: &Job, spec: &JobSpec) -> Value {
    let attempt = job.attempts.last();
    let ports = || attempt.into_iter().flat_map(|attempt| &attempt.ports);
    let mut meta = started_at(job).map(|_| json!({"Node": {"Name": job.node}}));
    if let Some((meta, code)) = meta.as_mut().zip(exit_code(job)) {
        meta["State"] = json!({"ExitCode": code, "OOMKilled": job.oom_killed});
    }
    json!({
        "image": image(job, spec),
        "id": attempt.and_then(|attempt| attempt.container.as_ref()),
        "meta": meta,
        "stats": null,
        "ports": ports().map(|port| port.host.to_string()).collect::<Value>(),
        "port_mapping": ports().collect::<Vec<_>>(),
        "network": spec.network != Some(Network::None),
        "root": spec.run_as_root,
    })
}

/// Only administrators see the paths of volumes on the nodes.
fn mounted_volumes(job: &Job, spec: &JobSpec, volumes: &[Volume]) -> Value {
    let mounted = spec.volumes.iter().map(|mount| {
        let volume = volumes.iter().find(|volume| volume.name == mount.name);
        json!({
            "name": mount.name,
            "path": volume.and_then(|volume| volume.host_path.as_deref()).unwrap_or_default(),
            "mount": volume.map_or("", |volume| volume.mount_path.as_str()),
            "acl": acl(!mount.read_only && volume.is_some_and(|volume| volume.writable)),
        })
    });
    let directory = job.directory.iter();
    let directory = directory
        .map(|path| json!({"name": JOB_VOLUME, "path": path, "mount": JOB_MOUNT, "acl": "rw"}));
    mounted.chain(directory).collect()
}

/// Sets all fields of `values` in `target`, and leaves its others.
fn overlay(target: &mut Value, values: Value) {
    match (target, values) {
        (Value::Object(target), Value::Object(values)) => {
            for (name, value) in values {
                overlay(target.entry(name).or_insert(Value::Null), value);
            }
        }
        (target, value) => *target = value,
    }
}
