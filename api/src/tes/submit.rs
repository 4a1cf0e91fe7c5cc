//! Converts a task to a job, and submits it.

use std::collections::BTreeMap;
use std::str::FromStr;

use api_types::jobs::init_step::{INIT_STEPS_MAX, InitStep};
use api_types::jobs::request::JobRequest;
use model::jobs::execution::IMAGE_PLACEHOLDER;
use model::limits::{MEMORY_MIN, NAME_BYTES_MAX, SELECTOR_VALUES_MAX};
use model::name::is_valid_name;
use model::projects::DEFAULT;

use super::layout::escape;
use super::storage::Storage;
use super::types::{Executor, FileType, Resources, Task, entries, to_json};
use super::{annotations, template};
use crate::credentials::random_hex;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// The supported keys of `backend_parameters`.
pub(super) const BACKEND_PARAMETERS: [&str; 15] = [
    "allow_oom_kills",
    "auto_memory",
    "auto_time",
    "full_api",
    "gpu_model",
    "gpus",
    "hide_queued",
    "network",
    "no_api",
    "project",
    "queue",
    "run_as_root",
    "s3_secret",
    "template",
    "time_limit_seconds",
];
/// The user's template with defaults for tasks, if it exists.
const DEFAULT_TEMPLATE: &str = "tes";
/// The secret for `s3://`, if it exists.
const DEFAULT_S3_SECRET: &str = "s3";
/// Tries to submit a job while the leader changes. Clients of TES cannot retry safely.
const SUBMIT_TRIES: usize = 3;
const BYTES_PER_GIB: f64 = 1_073_741_824.0;

/// The supported backend parameters of a task, by their names in lower case.
struct Parameters(BTreeMap<String, String>);

/// Submits a task, and returns the ID of its job.
pub(super) async fn submit(caller: &Caller, task: Task) -> Result<u64, Error> {
    let (job, input_indices) = to_job(caller, task)?;
    let key = random_hex();
    let mut tries = 1;
    loop {
        match caller.submit_job(Some(key.clone()), job.clone()).await {
            Ok(submitted) => return Ok(submitted.id),
            Err(error) => {
                let has_no_leader = matches!(error.code, Code::NoLeader | Code::OutcomeUnknown);
                if !has_no_leader || tries == SUBMIT_TRIES {
                    return Err(rename_fields(error, &job, &input_indices));
                }
                tries += 1;
            }
        }
    }
}

/// Returns the job, and the indices that its inputs have in the task.
fn to_job(caller: &Caller, mut task: Task) -> Result<(JobRequest, Vec<usize>), Error> {
    let (parameters, warning) = Parameters::take(task.resources.as_mut())?;
    let mut job = defaults(caller, parameters.0.get("template"))?;
    parameters.apply(&mut job)?;
    if let Some(resources) = &task.resources {
        set_resources(resources, &mut job);
    }
    set_executors(task.executors.as_deref().unwrap_or_default(), &mut job)?;
    let s3_secret = match parameters.0.get("s3_secret") {
        Some(name) => Some(name.clone()),
        None => default_s3_secret(caller, &job)?,
    };
    let storage = Storage::new(caller.list_volumes()?.items, s3_secret);
    let input_indices = storage.apply(&task, &mut job)?;
    // Engines read the logs and the exit code of a failed task from its outputs.
    let are_protected = model::jobs::spec::is_strict_version(caller.service.state().meta().version);
    job.output_on_failure = are_protected && !job.outputs.is_empty();
    job.name = task.name.as_deref().and_then(job_name);
    job.tags.retain(|tag| tag != annotations::JOB_TAG);
    job.tags.push(annotations::JOB_TAG.into());
    let warnings = Vec::from_iter(warning.into_iter().chain(storage.scratch_warning(&task)));
    if !warnings.is_empty() {
        annotate(&mut job, annotations::WARNING, warnings.join("; "));
    }
    store(task, &mut job);
    Ok((job, input_indices))
}

/// The options of a template that can apply to any task.
fn defaults(caller: &Caller, name: Option<&String>) -> Result<JobRequest, Error> {
    let template = match caller.show_template(name.map_or(DEFAULT_TEMPLATE, String::as_str)) {
        Err(error) if error.code == Code::NotFound && name.is_some() => {
            return Err(invalid_parameter("template", "the name of your template"));
        }
        Err(error) if error.code == Code::NotFound => JobRequest::default(),
        found => found?.full_request().cloned().unwrap_or_default(),
    };
    Ok(template::defaults(template))
}

fn default_s3_secret(caller: &Caller, job: &JobRequest) -> Result<Option<String>, Error> {
    let project = job
        .project
        .as_deref()
        .or(caller.user.default_project.as_deref())
        .unwrap_or(DEFAULT);
    let mut secrets = caller.list_secrets()?.items.into_iter();
    let found = secrets.find(|secret| {
        secret.name == DEFAULT_S3_SECRET && secret.project.as_ref().is_none_or(|it| it == project)
    });
    Ok(found.map(|secret| secret.name))
}

impl Parameters {
    /// Removes unsupported parameters from the resources. Returns the others, and a warning.
    fn take(resources: Option<&mut Resources>) -> Result<(Parameters, Option<String>), Error> {
        let Some(resources) = resources else {
            return Ok((Parameters(BTreeMap::new()), None));
        };
        let is_supported = |key: &str| BACKEND_PARAMETERS.contains(&&*key.to_ascii_lowercase());
        let keys = entries(resources.backend_parameters.as_ref()).map(|(key, _)| key.as_str());
        let unsupported: Vec<&str> = keys.filter(|key| !is_supported(key)).collect();
        let message = (!unsupported.is_empty()).then(|| {
            format!(
                "unsupported backend parameters: {:.200}",
                unsupported.join(", ")
            )
        });
        if let (Some(message), Some(true)) = (&message, resources.backend_parameters_strict) {
            let hint = format!("use only {}", BACKEND_PARAMETERS.join(", "));
            return Err(Error::invalid(
                "resources.backend_parameters",
                message,
                hint,
            ));
        }
        if let Some(parameters) = &mut resources.backend_parameters {
            parameters.retain(|key, _| is_supported(key));
        }
        let supported = entries(resources.backend_parameters.as_ref());
        let supported = supported.map(|(key, value)| (key.to_ascii_lowercase(), value.clone()));
        Ok((Parameters(supported.collect()), message))
    }

    fn apply(&self, job: &mut JobRequest) -> Result<(), Error> {
        let text = |key: &str| self.0.get(key).cloned();
        job.project = text("project").or(job.project.take());
        job.queue = text("queue").or(job.queue.take());
        job.gpu_model = text("gpu_model").or(job.gpu_model.take());
        job.gpus = self.parse("gpus", "a whole number")?.or(job.gpus);
        let seconds = self.parse("time_limit_seconds", "a whole number")?;
        job.time_limit_seconds = seconds.or(job.time_limit_seconds);
        for (key, flag) in [
            ("run_as_root", &mut job.run_as_root),
            ("auto_memory", &mut job.auto_memory),
            ("allow_oom_kills", &mut job.allow_oom_kills),
            ("auto_time", &mut job.auto_time),
            ("full_api", &mut job.full_api),
        ] {
            *flag = self.parse(key, "`true` or `false`")?.unwrap_or(*flag);
        }
        // A task cannot lift this restriction of its template.
        job.no_api |= self.parse("no_api", "`true` or `false`")? == Some(true);
        if let Some(name) = text("network") {
            let invalid = |_| invalid_parameter("network", "`none`, `bridge` or `host`");
            job.network = Some(serde_json::from_value(name.into()).map_err(invalid)?);
        }
        if self.parse("hide_queued", "`true` or `false`")? == Some(true) {
            annotate(job, annotations::HIDES_QUEUED, String::new());
        }
        if text("s3_secret").is_some_and(|name| !is_valid_name(&name)) {
            return Err(invalid_parameter("s3_secret", "the name of a secret"));
        }
        Ok(())
    }

    fn parse<T: FromStr>(&self, key: &str, expected: &str) -> Result<Option<T>, Error> {
        let value = self.0.get(key).map(|text| text.parse()).transpose();
        value.map_err(|_| invalid_parameter(key, expected))
    }
}

fn invalid_parameter(key: &str, expected: &str) -> Error {
    let field = format!("resources.backend_parameters.{key}");
    Error::invalid(field, format!("must be {expected}"), "correct or omit it")
}

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
#[expect(clippy::cast_sign_loss, reason = "the job is rejected for 0 bytes")]
fn set_resources(resources: &Resources, job: &mut JobRequest) {
    // Clients that were generated from Protocol Buffers send 0 for absent numbers.
    let requested = |amount: Option<f64>| amount.filter(|amount| *amount != 0.0);
    job.cpu = requested(resources.cpu_cores).or(job.cpu);
    let bytes = requested(resources.ram_gb).map(|gib| (gib * BYTES_PER_GIB).ceil() as u64);
    let bytes = bytes.map(|it| if it == 0 { 0 } else { it.max(MEMORY_MIN.0) });
    job.memory_bytes = bytes.or(job.memory_bytes);
    job.requeue = (job.requeue).or(resources.preemptible.filter(|is_allowed| *is_allowed));
    let zones = resources.zones.iter().flatten().map(String::as_str);
    let zones = zones.filter(|zone| is_valid_name(zone));
    let zones: Vec<&str> = zones.take(SELECTOR_VALUES_MAX).collect();
    if !zones.is_empty() {
        job.preferences.push(format!("zone={}", zones.join("|")));
    }
}

/// Makes the last executor the program of the job, and the others its init steps.
fn set_executors(executors: &[Executor], job: &mut JobRequest) -> Result<(), Error> {
    let split = executors.split_last();
    let Some((last, others)) = split.filter(|(_, others)| others.len() <= INIT_STEPS_MAX) else {
        let message = format!("must be 1 to {} executors", INIT_STEPS_MAX + 1);
        return Err(Error::invalid("executors", message, "correct the list"));
    };
    let is_incomplete = |it: &Executor| it.image.is_empty() || it.command.is_empty();
    if let Some(index) = executors.iter().position(is_incomplete) {
        let field = format!("executors[{index}]");
        let message = "needs an image and a command";
        return Err(Error::invalid(field, message, "set both"));
    }
    let to_step = |executor: &Executor| {
        let path = |text: &Option<String>| text.as_deref().filter(|it| !it.is_empty()).map(escape);
        let env = job.env.iter().chain(entries(executor.env.as_ref()));
        InitStep {
            image: Some(executor.image.clone()),
            argv: executor.command.clone(),
            entrypoint: None,
            env: env.map(|(name, it)| (name.clone(), it.clone())).collect(),
            workdir: path(&executor.workdir).or(Some(IMAGE_PLACEHOLDER.into())),
            stdin: path(&executor.stdin),
            stdout: path(&executor.stdout),
            stderr: path(&executor.stderr),
            ignore_error: executor.ignore_error == Some(true),
        }
    };
    let steps = others.iter().map(&to_step).collect();
    let main = to_step(last);
    job.init_steps = steps;
    (job.image, job.argv, job.env) = (main.image, main.argv, main.env);
    (job.workdir, job.stdin) = (main.workdir, main.stdin);
    (job.stdout, job.stderr) = (main.stdout, main.stderr);
    if main.ignore_error {
        annotate(job, annotations::IGNORES_ERROR, String::new());
    }
    Ok(())
}

/// As much of a text as the name of a job can have.
fn job_name(text: &str) -> Option<String> {
    let text = text[..text.floor_char_boundary(NAME_BYTES_MAX)].replace(char::is_control, " ");
    Some(text.trim().to_owned()).filter(|name| !name.is_empty())
}

/// Stores the task in annotations. Content is only marked as present: the inputs have it.
fn store(mut task: Task, job: &mut JobRequest) {
    for input in task.inputs.iter_mut().flatten() {
        input.content.iter_mut().for_each(String::clear);
        input.kind.get_or_insert(FileType::File);
    }
    for output in task.outputs.iter_mut().flatten() {
        output.kind.get_or_insert(FileType::File);
    }
    if let Some(name) = task.name.take() {
        annotate(job, annotations::NAME, name);
    }
    if let Some(tags) = task.tags.take() {
        annotate(job, annotations::TAGS, to_json(&tags).to_string());
    }
    annotate(job, annotations::TASK, to_json(&task).to_string());
}

fn annotate(job: &mut JobRequest, key: &str, value: String) {
    job.annotations.insert(key.into(), value);
}

/// Makes an error about fields of the job name those of the task.
fn rename_fields(error: Error, job: &JobRequest, input_indices: &[usize]) -> Error {
    if error.code != Code::Invalid || error.errors.is_empty() {
        return error;
    }
    let mut errors = error.errors.clone();
    for error in &mut errors {
        let field = error.field.replace("argv", "command");
        let (name, rest) = field.split_at(field.find(['[', '.']).unwrap_or(field.len()));
        error.field = match name {
            "init_steps" => format!("executors{rest}"),
            "image" | "command" | "env" | "workdir" | "stdin" | "stdout" | "stderr" => {
                format!("executors[{}].{field}", job.init_steps.len())
            }
            "inputs" => {
                let index = rest.trim_matches(['[', ']']).parse::<usize>().ok();
                let index = index.and_then(|index| input_indices.get(index));
                index.map_or_else(|| name.into(), |index| format!("inputs[{index}]"))
            }
            "cpu" => "resources.cpu_cores".into(),
            "memory_bytes" => "resources.ram_gb".into(),
            "annotations" | "mounts" => "body".into(),
            _ if BACKEND_PARAMETERS.contains(&name) => {
                format!("resources.backend_parameters.{name}")
            }
            _ => field.clone(),
        };
    }
    Error::invalid_fields(errors)
}
