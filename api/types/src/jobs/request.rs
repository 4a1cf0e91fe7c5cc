//! Requests to submit and cancel jobs, and their responses.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

pub use primitives::{
    CancelResult, Compat, ExitAfterSignal, Network, PullPolicy, Strategy as Placement,
};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use super::init_step::{INIT_STEPS_MAX, InitStep, WorkMount};
use crate::files::staging::{Input, Output};
use crate::files::upload::EnvironmentRequest;
use crate::notifications::NotifyEvent;
use crate::sessions::terminal::JobTerminal;

/// A job description: the request body of `POST /jobs`, the job file of `goctl submit -f`, and the
/// output of `goctl show --spec`. `script` and `argv` exclude each other.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JobRequest {
    /// Job name. Default: derived from the program.
    pub name: Option<String>,
    /// Tags, for filtering.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// Data of the client, which the cluster stores and does not interpret: at most 64 entries and
    /// 256 KiB. Keys that begin with `tes/`, `godocker/` and `slurm/` are used by those front ends.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Another scheduler whose environment the job gets in addition.
    pub compat: Option<Compat>,
    /// Container image. Required, except on nodes with the `process` runtime.
    pub image: Option<String>,
    /// When to pull the image. Default: `missing`.
    pub pull: Option<PullPolicy>,
    /// Script text. Run by the interpreter in its `#!` line, or by `/bin/sh` if it has none.
    pub script: Option<String>,
    /// Arguments of the script.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// Program and arguments, executed without a shell. If it is empty and there is no script, the
    /// image's default command runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub argv: Vec<String>,
    /// Environment variables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Directory in which the program starts: a path in the container. Default: the working
    /// directory of the job. Here and in the streams, `{job}`, `{task}`, `{node}` and `{number}`
    /// (the task number in an array, else the job ID) are replaced, and `{{` by `{`.
    pub workdir: Option<String>,
    /// File to read the standard input from: a path in the container, or relative to `workdir`.
    pub stdin: Option<String>,
    /// File that gets the standard output, in addition to the logs.
    pub stdout: Option<String>,
    /// File that gets the standard error, in addition to the logs. If it equals `stdout`, both
    /// streams are one, also in the logs.
    pub stderr: Option<String>,
    /// Append to the files `stdout` and `stderr`, also those of steps, instead of truncating them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub append_output: bool,
    /// Directories and files of the working directory that also appear at other paths.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<WorkMount>,
    /// Containers that run one after the other before the program, at most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "deserialize_steps")]
    pub init_steps: Vec<InitStep>,
    /// CPU cores, in steps of 0.001. Default: 1.
    pub cpu: Option<f64>,
    /// Memory in bytes. Default: that of the queue, else 1 GiB.
    pub memory_bytes: Option<u64>,
    /// Choose the memory by what similar tasks have used, up to `memory_bytes` if that is set. A
    /// task that needs more gets it in place, or else **runs again** with more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_memory: bool,
    /// Let a task succeed although one of its processes was killed for lack of memory.
    #[schema(write_only)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_oom_kills: bool,
    /// Estimate the runtime by similar tasks, to start sooner. The estimate stops no task.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_time: bool,
    /// Keep the container of a failed task for ten minutes, for sessions. That time is charged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub debug: bool,
    /// Number of GPUs. Default: 0.
    pub gpus: Option<u32>,
    /// Model of the GPUs: whole words of its name, such as `a100`. Default: any.
    pub gpu_model: Option<String>,
    /// Least memory of each GPU, in bytes. Default: any.
    pub gpu_memory_bytes: Option<u64>,
    /// Takes only this much memory of one GPU, in bytes, and shares it with other such jobs.
    pub gpu_share_bytes: Option<u64>,
    /// Scratch space on the disk of the node, at `$TMPDIR`, in bytes. Default: none.
    pub scratch_bytes: Option<u64>,
    /// How many of each resource a task takes that its node has as a label `resource.NAME=COUNT`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub resources: BTreeMap<String, u32>,
    /// Names of the nodes that the job may use. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub only_nodes: Vec<String>,
    /// Names of nodes that the job must not use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_nodes: Vec<String>,
    /// With `nodes`: runs the program only on the first, from where `srun` or `mpirun` starts
    /// processes on all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub first_node_only: bool,
    /// Keeps the job from calling this API as its owner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_api: bool,
    /// Lets the job reach all files, volumes and secrets of its owner through this API, also if the
    /// policy confines jobs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub full_api: bool,
    /// Port on which the job serves HTTP, at `127.0.0.1`. Its owner can open it in a browser.
    pub web_port: Option<u16>,

    /// Number of licenses of each name that a task uses.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub licenses: BTreeMap<String, u32>,
    /// Labels that a node must match, all of them: `ssd`, `!ssd`, `ssd|nvme`, `arch=arm64|amd64`,
    /// `rack!=r1`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub constraints: Vec<String>,
    /// Labels in the same form. Of the nodes with room, one that matches the most is used.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub preferences: Vec<String>,
    /// Give each task a whole node, and charge for it. `cpu` and `memory_bytes` are then the
    /// minimum size of the node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exclusive: bool,
    /// Which of several nodes with room gets a task. Default: set by the cluster policy.
    pub placement: Option<Placement>,
    /// Run a gang: one task on each of this many nodes, all started together. The job becomes an
    /// array with indices from 0, and the requested resources are those of each task.
    pub nodes: Option<u32>,
    /// Time limit in seconds, after which the job is stopped. Default: the queue's, if it has one.
    pub time_limit_seconds: Option<u64>,
    /// Seconds between SIGTERM and SIGKILL when the job is stopped. Default: 30.
    pub grace_period_seconds: Option<u64>,
    /// Signal that announces the time limit, for example `USR1@60`: SIGUSR1, 60 seconds before it.
    pub signal: Option<String>,
    /// What exit code 0 means after `signal`. Required if the job has both `signal` and
    /// `checkpoint`. Default otherwise: `done`.
    #[schema(write_only)]
    pub exit_after_signal: Option<ExitAfterSignal>,
    /// Requeue the job if it is preempted, or if its node goes down and has certainly stopped it.
    /// Default: `false`, unless the queue is preemptible or `retry` has the cause `node`. An
    /// explicit `false` also keeps `auto_memory` from running a task again.
    pub requeue: Option<bool>,
    /// How often each task is retried, and optionally after which failures: `3` or
    /// `3:node,image,oom,timeout,exit,exit=75`. Default causes: `node,image,oom,exit`.
    pub retry: Option<String>,
    /// Seconds before the first retry. The time doubles with each further one. Default: 10.
    pub retry_delay_seconds: Option<u64>,
    /// Multiplies the memory of a task by this factor when it is retried with the cause `oom`.
    pub retry_memory_factor: Option<f64>,
    /// Bytes beyond which the memory does not grow. Default: what queue, quotas and nodes allow.
    pub retry_memory_max_bytes: Option<u64>,
    /// Volumes to mount.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<VolumeMount>,
    /// Project that the job is charged to. Default: `default`.
    pub project: Option<String>,
    /// Queue to submit to. Default: `default`.
    pub queue: Option<String>,
    /// Replaces the entrypoint of the image, which by default precedes only `argv`. `[""]` removes
    /// it. With `["{image}"]`, it also precedes a script, the shell and the commands of sessions.
    pub entrypoint: Option<Vec<String>>,
    /// Container network. Default: set by the cluster policy.
    pub network: Option<Network>,
    /// Run as root inside the container. Requires permission from the cluster policy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_as_root: bool,
    /// Which tasks may share a container. Default: the tasks of one array.
    pub container_reuse: Option<ContainerReuse>,
    /// Maximum number of bytes that the job may write to stdout and stderr. It is stopped if it
    /// exceeds the limit. Default: set by the cluster policy.
    pub output_limit_bytes: Option<u64>,
    /// Secrets to mount as files below `/run/secrets`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<SecretRef>,
    /// TCP ports of the container to publish. The attempt lists the port on the node for each of
    /// them. Such a job uses the `bridge` network.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<u16>,
    /// Maximum size of the job directory in bytes. The job is stopped if it exceeds the limit.
    /// Default: set by the cluster policy.
    pub disk_limit_bytes: Option<u64>,
    /// Files to put into the working directory before the start. In their fields, `{task}` stands
    /// for the index of the task and `{job}` for the ID of the job. In their paths, `{row.COLUMN}`
    /// stands for a value of its row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<Input>,
    /// Files to copy to volumes or servers when the job ends, with the same placeholders.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outputs: Vec<Output>,
    /// Let the outputs of an unsuccessful task replace existing files too.
    #[schema(write_only)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub output_on_failure: bool,
    /// Points to subtract from the priority of the job, from 0 to 10000, so that other jobs start
    /// first. Default: 0.
    pub nice: Option<i64>,
    /// Events to send notifications for. Default: `end` with `mail_user` or `webhook`, else none.
    pub notify: Option<Vec<NotifyEvent>>,
    /// Address to send mail to. Default: that of the account, unless `webhook` is set.
    pub mail_user: Option<String>,
    /// Name of a secret with the webhook to send notifications to.
    pub webhook: Option<String>,
    /// Run one task for each of these indices: `0-99`, `1-10:2` (step 2), `1,4,7`, or
    /// `start:stop:step`. `%10` at the end sets `max_running`.
    pub array: Option<String>,
    /// One text for each task, which finds it in `GO_ENTRY`. The first belongs to task 0. Without
    /// `array`, there is one task for each entry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "deserialize_entries")]
    pub entries: Vec<String>,
    /// Run only these tasks of the array. They see the same `GO_TASK_COUNT` as if all ran.
    pub only_tasks: Option<String>,
    /// Maximum number of tasks of the array that run at once. Default: 0, no limit.
    pub max_running: Option<u32>,
    /// Cancel the rest of the array once this many tasks have failed. Default: no limit.
    pub max_failures: Option<u32>,
    /// Jobs to wait for, in the syntax of Slurm: `afterok:12:13,singleton`. In a batch, `@0` is its
    /// first job; a job can only refer to jobs before it.
    pub dependency: Option<String>,
    /// Do not start before this time (RFC 3339).
    pub begin_at: Option<String>,
    /// Sets `begin_at` to this many seconds after the submission, at most ten years.
    pub begin_delay_seconds: Option<u64>,
    /// Submit the job in the state `held`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hold: bool,
    /// Run the program on a terminal, to which clients attach. Without `script`, `argv` and
    /// `entrypoint`, the program is the shell of the image. Not for arrays.
    pub terminal: Option<JobTerminal>,
    /// IDs from `POST /uploads`, whose files are put into the working directory of each attempt. In
    /// a job file also paths, which `goctl` uploads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uploads: Vec<String>,
    /// ID from `POST /environments`. The job waits until it is built, and finds its programs in
    /// `PATH`. In a job file also the path of a file that lists packages.
    pub environment: Option<String>,
    /// Names of the variables in which a task finds the values of its row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<String>,
    /// In place of `entries`: for each task, one value for each column. `GO_ENTRY` is that of the
    /// column `sample`, `sample_id`, `sample_name`, `id` or `name`, or else of the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<Vec<String>>,
    /// In place of `entries` or `rows` that are too long for a request: ID of an upload with them.
    /// Requires `array`.
    pub entries_upload: Option<String>,
    /// Results of earlier jobs for the working directory, as `JOB:PATH` or `JOB:PATH:TARGET`. The
    /// job waits for them. `JOB` is `12`, the task `12_3`, or `12_{task}` for the task with the
    /// same sample, or `12_{row.COLUMN}` for all tasks with the same value in that column. In a
    /// batch, the name of an earlier job or `@0` can replace the ID.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub results_of: Vec<String>,
    /// Start although some tasks of `results_of` have failed, or have not written the path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_missing_results: bool,
    /// Take the files of those tasks of `results_of` too that have not succeeded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_failed_results: bool,
    /// Start although succeeded tasks of `results_of` have no file at the path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_empty_results: bool,
    /// Take the results of `results_of` although they are outdated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(write_only)]
    pub allow_outdated_results: bool,
    /// The files of `results_of` that the job leaves in place count as its results too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pass_on_results: bool,
    /// Paths in the working directory that the cluster keeps once the job has finished, with its
    /// logs, uploads and environment. They outlive its nodes and the history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep: Vec<String>,
    /// `VOLUME/PATH`: each task that succeeds moves the paths of `keep` into a folder below this
    /// one, as plain files. Later jobs read them there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_on: Option<String>,
    /// A file or folder in the working directory. The next attempt of a task gets it as the last
    /// one has left it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<String>,
    /// How long a node may copy it after an attempt. Default: 300; at most 900.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint_time_seconds: Option<u64>,
    /// If the job succeeds, store its container as an image with this name. Needs `run_as_root`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub save_image: Option<String>,
}

impl JobRequest {
    /// The uploads, entries and environment that it names.
    pub fn upload_ids(&self) -> impl Iterator<Item = &String> {
        self.uploads
            .iter()
            .chain(&self.entries_upload)
            .chain(&self.environment)
    }

    /// The request for its environment, from a file with this name and text.
    pub fn environment_from(&self, name: String, content: String) -> EnvironmentRequest {
        EnvironmentRequest {
            name,
            content,
            image: self.image.clone(),
            project: self.project.clone(),
            queue: self.queue.clone(),
            constraints: self.constraints.clone(),
            memory_bytes: self.memory_bytes,
            gpus: self.gpus.is_some_and(|count| count > 0) || self.gpu_share_bytes.is_some(),
            ..EnvironmentRequest::default()
        }
    }

    /// True if it asks for an array or a gang.
    pub fn is_array(&self) -> bool {
        self.array.is_some()
            || self.nodes.is_some()
            || self.entries_upload.is_some()
            || !self.entries.is_empty()
            || !self.rows.is_empty()
    }

    /// The task that runs the program, if only one of a gang does. `mpirun` implies that.
    pub fn program_task(&self) -> Option<u32> {
        let program = self
            .argv
            .first()
            .and_then(|path| path.rsplit('/').next()?.split('.').next());
        let is_mpi =
            matches!(program, Some("mpirun" | "mpiexec")) && self.network == Some(Network::Host);
        ((self.first_node_only || is_mpi) && self.nodes > Some(1)).then_some(0)
    }
}

/// Rejects an empty list, which would run one task instead of none.
fn deserialize_entries<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<String>, D::Error> {
    let entries = Vec::deserialize(json)?;
    if entries.is_empty() {
        return Err(D::Error::invalid_length(0, &"at least one entry"));
    }
    Ok(entries)
}

/// The annotation of a `spec` from which a head before release 0.5.0 has left out fields. Users
/// have saved such copies. They would be another job, so they are not accepted.
pub const INCOMPLETE: &str = "godocker/incomplete";
/// Default CPU cores of a job.
pub const DEFAULT_CPU: f64 = 1.0;
/// Default memory of a job in bytes.
pub const DEFAULT_MEMORY_BYTES: u64 = 1 << 30;
/// Default number of seconds between SIGTERM and SIGKILL.
pub const DEFAULT_GRACE_SECONDS: u64 = 30;

/// Which tasks may run one after the other in the same container.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ContainerReuse {
    /// None: each attempt gets a new container.
    Fresh,
    /// The tasks of one array, and equal jobs of one user and project that also have this option.
    Warm,
}

/// A volume to mount into a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VolumeMount {
    /// Volume name.
    pub name: String,
    /// Mount the volume read-only, even if it is writable.
    #[serde(default)]
    pub read_only: bool,
    /// Relative path of a directory in the volume to mount. Default: the whole volume.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sub_path: String,
}

/// A secret to mount into a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SecretRef {
    /// Secret name. The owner's secrets take precedence over those of the project.
    pub name: String,
    /// File name below `/run/secrets`. Default: the name of the secret.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub file: String,
}

/// Request body of `POST /jobs:batch`. Submits all jobs or none.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BatchSubmitRequest {
    /// Jobs to submit, from 1 to 10,000.
    #[serde(deserialize_with = "deserialize_jobs")]
    pub jobs: Vec<JobRequest>,
    /// The local files of their scripts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scripts: Vec<BatchScript>,
    /// The local file of the batch itself, so that a correction notices its edit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<BatchFile>,
}

/// A local batch file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BatchFile {
    /// Its path, relative to the current directory if it is in there.
    pub name: String,
    /// The SHA-256 of its content.
    pub sha256: String,
}

/// A local file with the script of some jobs of a batch.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BatchScript {
    /// Their positions in the batch, from 0.
    pub jobs: Vec<usize>,
    /// As the parameter `script` of `POST /jobs`.
    pub name: String,
    /// As its parameter `script_sha256`.
    pub sha256: String,
    /// As its parameter `folder`.
    pub folder: Option<String>,
}

/// Maximum number of jobs in a batch.
pub const BATCH_MAX: usize = primitives::limits::SUBMIT_BATCH_MAX;

fn deserialize_jobs<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<JobRequest>, D::Error> {
    json.deserialize_seq(BoundedList(BATCH_MAX, "jobs", PhantomData))
}

fn deserialize_steps<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<InitStep>, D::Error> {
    json.deserialize_seq(BoundedList(INIT_STEPS_MAX, "steps", PhantomData))
}

/// Stops after this many of these items: a short body can hold a huge number of empty ones.
struct BoundedList<T>(usize, &'static str, PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for BoundedList<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list of at most {} {}", self.0, self.1)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = seq.next_element()? {
            if items.len() == self.0 {
                return Err(A::Error::invalid_length(self.0 + 1, &self));
            }
            items.push(item);
        }
        Ok(items)
    }
}

/// Response of `POST /jobs`. The job is stored durably on a quorum of the heads.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SubmitResponse {
    /// Job ID.
    pub id: u64,
    /// Job name, as given or derived.
    pub name: String,
    /// True if the idempotency key was used before. The response then names the job of that
    /// request.
    pub replayed: bool,
    /// True if a task may run twice because its memory is automatic, also by the default of its
    /// queue.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_memory: bool,
    /// Names the outdated results that it takes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Response of `POST /jobs:batch`. The jobs have the IDs `first`, `first + 1`, and so on.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BatchSubmitResponse {
    /// ID of the first job.
    pub first: u64,
    /// Number of jobs.
    pub count: u32,
    /// True if the idempotency key was used before. The response then names the jobs of that
    /// request.
    pub replayed: bool,
    /// Names the outdated results that they take.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Request body of `POST /jobs/{id}/cancel`. Optional.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CancelRequest {
    /// Cancel only these tasks of an array, for example `1-5,9`.
    pub tasks: Option<String>,
    /// Reason, shown with the job.
    pub reason: Option<String>,
    /// Seconds between SIGTERM and SIGKILL. Default: the job's own `grace_period_seconds`.
    pub grace_period_seconds: Option<u64>,
    /// Signal to send in place of SIGTERM: `HUP`, `INT`, `QUIT`, `KILL`, `USR1` or `USR2`.
    pub signal: Option<String>,
}

/// Request body of `POST /jobs:cancel`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BatchCancelRequest {
    /// IDs of the jobs to cancel, from 1 to 10,000.
    pub ids: Vec<u64>,
    /// Reason, shown with the jobs.
    pub reason: Option<String>,
    /// Seconds between SIGTERM and SIGKILL. Default: each job's own `grace_period_seconds`.
    pub grace_period_seconds: Option<u64>,
    /// Signal to send in place of SIGTERM: `HUP`, `INT`, `QUIT`, `KILL`, `USR1` or `USR2`.
    pub signal: Option<String>,
}

/// Response of cancellation requests.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct CancelResponse {
    /// Results, in the order of the requested job IDs.
    pub items: Vec<CancelledJob>,
}

/// Result of the cancellation of one job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct CancelledJob {
    /// Job ID.
    pub id: u64,
    /// The requested tasks. Absent for the whole job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tasks: Option<String>,
    /// Result of the cancellation.
    pub result: CancelResult,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_fields_are_rejected() {
        let result = serde_json::from_str::<JobRequest>(r#"{"argv":["true"],"memroy_bytes":1}"#);
        assert!(result.unwrap_err().to_string().contains("memroy_bytes"));
    }

    #[test]
    fn absent_fields_are_not_serialized() {
        let request = JobRequest {
            argv: vec!["true".into()],
            ..JobRequest::default()
        };
        assert_eq!(
            serde_json::to_string(&request).unwrap(),
            r#"{"argv":["true"]}"#
        );
    }
}
