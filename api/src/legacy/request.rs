//! Converts a submitted task document to a job request.

use std::collections::BTreeMap;

use api_types::files::staging::Input;
use api_types::history::import::{DESCRIPTION, GIB, IMAGE};
use api_types::jobs::init_step::WorkMount;
use api_types::jobs::request::{Compat, JobRequest, Network, VolumeMount};
use api_types::jobs::split_task_number;
use api_types::notifications::NotifyEvent;
use model::limits::ANNOTATION_BYTES_MAX;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::document::{JOB_VOLUME, SUBMITTED};
use crate::service::error::Error;

/// Where jobs expect `requirements.tmpstorage`.
const TMP_MOUNT: &str = "/tmp-data";
/// Where jobs expect `requirements.uris`.
const URIS_FILE: &str = "godocker-uris.txt";

/// A submitted task. Its size is checked before it is parsed, because a [`Value`] can take a
/// hundred times the memory of its text.
#[derive(Deserialize)]
#[serde(try_from = "Box<RawValue>")]
pub(super) struct Document(Map<String, Value>);

impl TryFrom<Box<RawValue>> for Document {
    type Error = String;

    fn try_from(json: Box<RawValue>) -> Result<Document, String> {
        let text = json.get();
        let bytes = text.len() - script_bytes(text).unwrap_or(0);
        if bytes > ANNOTATION_BYTES_MAX {
            return Err(format!(
                "{bytes} bytes besides command.cmd, at most {ANNOTATION_BYTES_MAX}"
            ));
        }
        let fields = serde_json::from_str(text).map_err(|error| error.to_string())?;
        Ok(Document(fields))
    }
}

/// The size of `command.cmd` in the JSON of a task, if it is a string.
fn script_bytes(json: &str) -> Option<usize> {
    #[derive(Deserialize)]
    struct RawTask<'a> {
        #[serde(borrow)]
        command: RawCommand<'a>,
    }
    #[derive(Deserialize)]
    struct RawCommand<'a> {
        #[serde(borrow)]
        cmd: &'a RawValue,
    }
    let task: RawTask<'_> = serde_json::from_str(json).ok()?;
    let script = task.command.cmd.get();
    script.starts_with('"').then_some(script.len())
}

/// The fields of a task that have an effect. Each may be absent or null.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Task {
    user: Option<TaskUser>,
    meta: Option<Meta>,
    notify: Option<Notify>,
    requirements: Option<Requirements>,
    container: Option<Container>,
    command: Option<Command>,
}

/// Whom a task runs as, and is charged to.
#[derive(Default, Deserialize)]
pub(super) struct TaskUser {
    pub(super) id: Option<String>,
    pub(super) uid: Option<u32>,
    pub(super) gid: Option<u32>,
    project: Option<String>,
}

#[derive(Default, Deserialize)]
struct Meta {
    name: Option<String>,
    description: Option<String>,
    tags: Option<Vec<String>>,
}

#[derive(Default, Deserialize)]
struct Notify {
    email: Option<bool>,
}

#[derive(Default, Deserialize)]
struct Requirements {
    cpu: Option<f64>,
    ram: Option<f64>,
    gpus: Option<u32>,
    array: Option<Array>,
    label: Option<Vec<Option<String>>>,
    tasks: Option<Vec<Text>>,
    tmpstorage: Option<IgnoredAny>,
    executor: Option<String>,
    ports: Option<Vec<u16>>,
    uris: Option<Vec<String>>,
    failure_policy: Option<u32>,
    maxlifespan: Option<Text>,
    network: Option<String>,
    godflow: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Array {
    values: Option<Text>,
}

#[derive(Default, Deserialize)]
struct Container {
    image: Option<String>,
    volumes: Option<Vec<Volume>>,
    network: Option<bool>,
    root: Option<bool>,
    /// An extension.
    no_api: Option<bool>,
    /// An extension.
    allow_oom_kills: Option<bool>,
}

#[derive(Deserialize)]
struct Volume {
    name: String,
    acl: Option<String>,
}

#[derive(Default, Deserialize)]
struct Command {
    cmd: Option<String>,
    interactive: Option<bool>,
}

/// A value that some clients send as a string, and others as a number.
#[derive(Deserialize)]
#[serde(untagged, expecting = "must be a string or a whole number")]
pub(super) enum Text {
    String(String),
    Number(u64),
}

impl Text {
    /// The text without surrounding white space; `None` if it is empty.
    pub(super) fn trimmed(&self) -> Option<String> {
        match self {
            Text::String(text) => trimmed(text),
            Text::Number(number) => Some(number.to_string()),
        }
    }
}

/// Converts a document, and returns whom it names as its user.
pub(super) fn job_request(Document(fields): Document) -> Result<(JobRequest, TaskUser), Error> {
    let document = Value::Object(fields);
    let task: Task = serde_path_to_error::deserialize(&document).map_err(|error| {
        let message = format!("{:.200}", error.inner().to_string());
        Error::invalid(error.path().to_string(), message, "correct the field")
    })?;
    let user = task.user.unwrap_or_default();
    let meta = task.meta.unwrap_or_default();
    let container = task.container.unwrap_or_default();
    let mut annotations = BTreeMap::from([(SUBMITTED.to_owned(), stored(document))]);
    for (key, text) in [(DESCRIPTION, &meta.description), (IMAGE, &container.image)] {
        annotations.extend(text.clone().map(|text| (key.to_owned(), text)));
    }
    let volumes = container.volumes.into_iter().flatten();
    let volumes = volumes.filter(|volume| volume.name != JOB_VOLUME);
    let volumes = volumes.map(|volume| VolumeMount {
        name: volume.name.trim().to_owned(),
        read_only: volume.acl.is_some_and(|acl| acl != "rw"),
        ..VolumeMount::default()
    });
    let tags = meta.tags.iter().flatten();
    let wants_mail = task.notify.unwrap_or_default().email == Some(true);
    let request = JobRequest {
        name: meta.name.as_deref().and_then(trimmed),
        tags: tags.filter_map(|tag| trimmed(tag)).collect(),
        script: Some(script(task.command.unwrap_or_default())?),
        image: container.image,
        volumes: volumes.collect(),
        network: (container.network == Some(false)).then_some(Network::None),
        run_as_root: container.root == Some(true),
        no_api: container.no_api == Some(true),
        allow_oom_kills: container.allow_oom_kills == Some(true),
        project: user.project.as_deref().and_then(trimmed),
        notify: wants_mail.then(|| vec![NotifyEvent::Begin, NotifyEvent::End]),
        compat: Some(Compat::Legacy),
        annotations,
        ..from_requirements(task.requirements.unwrap_or_default())?
    };
    Ok((request, user))
}

/// The document without the script and credentials, to return its unknown fields later.
fn stored(mut document: Value) -> String {
    for pointer in ["/user", "/command/cmd", "/meta/description"] {
        document.pointer_mut(pointer).map(Value::take);
    }
    document.to_string()
}

fn script(command: Command) -> Result<String, Error> {
    if command.interactive == Some(true) {
        let hint =
            "use `goctl shell`, or submit a job that keeps running and see `goctl ssh-config`";
        let message = "jobs do not start an SSH server";
        return Err(Error::invalid("command.interactive", message, hint));
    }
    match command.cmd.filter(|text| !text.trim().is_empty()) {
        Some(text) if text.starts_with("#!") => Ok(text),
        // Our default is `sh`.
        Some(text) => Ok(format!("#!/bin/bash\n{text}")),
        None => Err(Error::invalid("command.cmd", "is empty", "send a script")),
    }
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates, and the service validates the result"
)]
fn from_requirements(needs: Requirements) -> Result<JobRequest, Error> {
    if needs.network.is_some_and(|network| network != "public") {
        let message = "users and projects have no networks";
        let hint = "use `public`";
        return Err(Error::invalid("requirements.network", message, hint));
    }
    if needs.godflow.is_some() {
        let hint = "submit the steps as jobs that name their parents in requirements.tasks";
        return Err(Error::invalid(
            "requirements.godflow",
            "is not supported",
            hint,
        ));
    }
    let labels = needs.label.iter().flatten().flatten();
    let labels = labels.filter_map(|label| trimmed(label));
    let array = needs.array.and_then(|array| array.values?.trimmed());
    let lifespan = needs.maxlifespan.and_then(|text| text.trimmed());
    let retries = needs.failure_policy.filter(|count| *count > 0);
    let tmp = needs.tmpstorage.map(|_| WorkMount {
        path: TMP_MOUNT.trim_start_matches('/').into(),
        target: TMP_MOUNT.into(),
    });
    let uris = needs.uris.filter(|uris| !uris.is_empty());
    let uris = uris.map(|uris| Input {
        content: Some(uris.join("\n") + "\n"),
        path: URIS_FILE.into(),
        ..Input::default()
    });
    Ok(JobRequest {
        cpu: needs.cpu,
        memory_bytes: needs.ram.map(|ram| (ram * GIB) as u64),
        gpus: needs.gpus,
        constraints: labels.map(|label| label.replacen("==", "=", 1)).collect(),
        array: array.map(|values| match values.parse::<u64>() {
            Ok(count) => format!("1-{count}"),
            Err(_) => values,
        }),
        dependency: dependency(&needs.tasks.unwrap_or_default())?,
        queue: queue(&needs.executor.unwrap_or_default())?,
        ports: needs.ports.unwrap_or_default(),
        retry: retries.map(|count| format!("{count}:node")),
        time_limit_seconds: lifespan.as_deref().map(seconds).transpose()?,
        mounts: tmp.into_iter().collect(),
        inputs: uris.into_iter().collect(),
        ..JobRequest::default()
    })
}

/// A job starts when its parents have finished, with any outcome.
fn dependency(parents: &[Text]) -> Result<Option<String>, Error> {
    let ids: Vec<String> = parents.iter().filter_map(Text::trimmed).collect();
    let is_job = |id: &&String| id.parse().is_ok_and(|id| split_task_number(id).is_none());
    if let Some(id) = ids.iter().find(|id| !is_job(id)) {
        let message = format!("`{id:.40}` is not the ID of a job");
        let hint = "name jobs or whole arrays";
        return Err(Error::invalid("requirements.tasks", message, hint));
    }
    Ok((!ids.is_empty()).then(|| format!("afterany:{}", ids.join(":"))))
}

/// The queue in `name[:queue][:docker|native]`. There is only one executor.
fn queue(executor: &str) -> Result<Option<String>, Error> {
    let mut options = executor.split(':').skip(1);
    if options.clone().any(|option| option == "native") {
        let hint = "to run a job without a container, use `goctl submit` without an image";
        let message = "`native` is not supported";
        return Err(Error::invalid("requirements.executor", message, hint));
    }
    Ok(options.find(|option| *option != "docker").and_then(trimmed))
}

/// Parses a value of `maxlifespan`.
pub(super) fn seconds(text: &str) -> Result<u64, Error> {
    let units = [('d', 86_400), ('h', 3_600), ('s', 1)];
    let mut splits = units.into_iter();
    let split = splits.find_map(|(unit, factor)| Some((text.strip_suffix(unit)?, factor)));
    let (number, factor) = split.unwrap_or((text, 1));
    let number = number.parse::<u64>().map_err(|_| {
        let message = format!("`{text:.40}` is not a duration");
        Error::invalid("maxlifespan", message, "use for example 7d, 3h or 60s")
    })?;
    Ok(number.saturating_mul(factor))
}

fn trimmed(text: &str) -> Option<String> {
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}
