//! The objects of TES. Clients send `null` for absent fields, and reject fields that they do not
//! know. So all optional fields are `Option`, and responses omit those that are `None`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;
use utoipa::ToSchema;

/// Texts by name. An entry that is `null` counts as absent.
pub(super) type Texts = BTreeMap<String, Option<String>>;

/// A task as a client submits it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(super) struct Task {
    pub(super) name: Option<String>,
    pub(super) description: Option<String>,
    pub(super) inputs: Option<Vec<Input>>,
    pub(super) outputs: Option<Vec<Output>>,
    pub(super) resources: Option<Resources>,
    /// Run one after the other. Required to create a task.
    pub(super) executors: Option<Vec<Executor>>,
    /// Directories that start empty, and that all executors share.
    pub(super) volumes: Option<Vec<String>>,
    #[schema(value_type = Option<BTreeMap<String, Option<String>>>)]
    pub(super) tags: Option<Texts>,
}

/// A command in a container.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(super) struct Executor {
    #[schema(example = "debian:12")]
    pub(super) image: String,
    #[schema(example = json!(["true"]))]
    pub(super) command: Vec<String>,
    pub(super) workdir: Option<String>,
    pub(super) stdin: Option<String>,
    pub(super) stdout: Option<String>,
    pub(super) stderr: Option<String>,
    #[schema(value_type = Option<BTreeMap<String, Option<String>>>)]
    pub(super) env: Option<Texts>,
    pub(super) ignore_error: Option<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum FileType {
    File,
    Directory,
}

/// A file or directory that is in place before the first executor starts.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(super) struct Input {
    pub(super) name: Option<String>,
    pub(super) description: Option<String>,
    pub(super) url: Option<String>,
    pub(super) path: String,
    #[serde(rename = "type")]
    pub(super) kind: Option<FileType>,
    /// The text of the file. Unless it is empty, `url` is ignored.
    pub(super) content: Option<String>,
    /// Has no effect.
    pub(super) streamable: Option<bool>,
}

/// A file or directory that is copied after the last executor.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(super) struct Output {
    pub(super) name: Option<String>,
    pub(super) description: Option<String>,
    pub(super) url: String,
    /// May contain wildcards if there is a `path_prefix`.
    pub(super) path: String,
    /// The directory of `path` that corresponds to `url`.
    pub(super) path_prefix: Option<String>,
    #[serde(rename = "type")]
    pub(super) kind: Option<FileType>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(super) struct Resources {
    /// May be a fraction, which responses round up.
    #[serde(default, serialize_with = "round_up")]
    pub(super) cpu_cores: Option<f64>,
    /// Requeue the task if it is preempted or its node fails.
    pub(super) preemptible: Option<bool>,
    /// In GiB.
    pub(super) ram_gb: Option<f64>,
    /// Has no effect.
    pub(super) disk_gb: Option<f64>,
    /// Preferred values of the node label `zone`.
    pub(super) zones: Option<Vec<String>>,
    #[schema(value_type = Option<BTreeMap<String, Option<String>>>)]
    pub(super) backend_parameters: Option<Texts>,
    pub(super) backend_parameters_strict: Option<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum TaskState {
    Unknown,
    Queued,
    Initializing,
    Running,
    Paused,
    Complete,
    ExecutorError,
    SystemError,
    Canceled,
    Preempted,
    Canceling,
}

/// How much of a task a response has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum View {
    /// Only `id` and `state`.
    #[default]
    Minimal,
    /// All but `content`, `system_logs`, and the output of executors.
    Basic,
    /// All fields.
    Full,
}

/// A task in a response.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct TaskView {
    /// The ID of the job.
    pub(super) id: String,
    pub(super) state: TaskState,
    #[serde(flatten)]
    pub(super) task: Task,
    /// One for each attempt.
    pub(super) logs: Option<Vec<TaskLog>>,
    pub(super) creation_time: Option<String>,
}

#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct TaskLog {
    /// One for each executor that has ended.
    pub(super) logs: Vec<ExecutorLog>,
    /// `attempt`, `node`, and `incomplete` with a reason if outputs or logs are missing here.
    pub(super) metadata: Option<BTreeMap<String, String>>,
    pub(super) start_time: Option<String>,
    pub(super) end_time: Option<String>,
    pub(super) outputs: Vec<OutputFileLog>,
    pub(super) system_logs: Option<Vec<String>>,
}

#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct ExecutorLog {
    pub(super) start_time: Option<String>,
    pub(super) end_time: Option<String>,
    /// The end of its standard output.
    pub(super) stdout: Option<String>,
    /// The end of its standard error.
    pub(super) stderr: Option<String>,
    pub(super) exit_code: i32,
}

/// A file that was copied.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct OutputFileLog {
    pub(super) url: String,
    pub(super) path: String,
    /// A decimal number.
    pub(super) size_bytes: String,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct TaskList {
    #[serde(serialize_with = "each_to_json")]
    pub(super) tasks: Vec<TaskView>,
    /// Absent on the last page. Other pages may be short, or even empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next_page_token: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct CreatedTask {
    pub(super) id: String,
}

/// The service, as GA4GH Service Info describes it.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ServiceInfo {
    pub(super) id: String,
    pub(super) name: String,
    #[serde(rename = "type")]
    pub(super) kind: ServiceType,
    pub(super) organization: Organization,
    pub(super) version: String,
    /// The beginnings of the URLs that the caller may use.
    pub(super) storage: Vec<String>,
    #[serde(rename = "tesResources_backend_parameters")]
    pub(super) backend_parameters: Vec<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ServiceType {
    pub(super) group: &'static str,
    pub(super) artifact: &'static str,
    pub(super) version: &'static str,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Organization {
    pub(super) name: String,
    pub(super) url: String,
}

/// The service, as it was described before TES 1.0.
#[derive(Debug, Serialize)]
pub(super) struct EarlyServiceInfo {
    pub(super) name: String,
    pub(super) doc: &'static str,
    pub(super) storage: Vec<String>,
}

/// The entries that are not `null`.
pub(super) fn entries(texts: Option<&Texts>) -> impl Iterator<Item = (&String, &String)> {
    let all = texts.into_iter().flatten();
    all.filter_map(|(name, value)| Some((name, value.as_ref()?)))
}

/// Converts an object to JSON without `null`.
pub(super) fn to_json(object: &impl Serialize) -> Value {
    fn remove_nulls(value: &mut Value) {
        if let Some(fields) = value.as_object_mut() {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        } else if let Some(items) = value.as_array_mut() {
            items.iter_mut().for_each(remove_nulls);
        }
    }
    // Only fails for maps with keys that are not strings.
    let mut value = serde_json::to_value(object).unwrap_or_default();
    remove_nulls(&mut value);
    value
}

/// Converts one task at a time: as a [`Value`], a page can have 100 times the size of its text.
fn each_to_json<S: Serializer>(tasks: &[TaskView], json: S) -> Result<S::Ok, S::Error> {
    json.collect_seq(tasks.iter().map(to_json))
}

/// In TES 1.1, the number of cores is an integer.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
fn round_up<S: Serializer>(cores: &Option<f64>, json: S) -> Result<S::Ok, S::Error> {
    cores.map(|cores| cores.ceil() as i32).serialize(json)
}
