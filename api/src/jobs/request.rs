//! Converts job requests to job specifications, and back.

mod attachments;
mod staging;

use std::mem;
use std::num::NonZeroU32;
use std::str::FromStr;
use std::sync::Arc;

use api_types::jobs::init_step;
use api_types::jobs::request::{
    self as api, DEFAULT_CPU, DEFAULT_GRACE_SECONDS, DEFAULT_MEMORY_BYTES, JobRequest,
};
use api_types::notifications;
use api_types::problem::FieldError;
use api_types::sessions::terminal::{
    DEFAULT_COLUMNS, DEFAULT_DETACH_TIMEOUT_SECONDS, DEFAULT_ROWS, JobTerminal,
};
use model::files::upload::Attachments;
use model::jobs::array::ArraySpec;
use model::jobs::dependency::Dependency;
use model::jobs::execution::{Execution, InitStep, ProcessPaths, WorkMount};
use model::jobs::image;
use model::jobs::index_set::IndexSet;
use model::jobs::retry::{Cause, MemoryGrowth, Retry};
use model::jobs::signal::WarningSignal;
use model::jobs::spec::{ContainerReuse, JobSpec, Program, VolumeMount};
use model::limits::{self, NAME_BYTES_MAX, SELECTORS_MAX};
use model::nodes::label::LabelSelector;
use model::nodes::named::NamedResources;
use model::notifications::NotifySpec;
use model::projects::DEFAULT;
use model::scheduling::placement::PlacementSpec;
use model::sessions::TerminalSpec;
use model::users::secret::SecretRef;
use model::{Bytes, Millis, Resources, Timestamp};

use super::sizing;
use crate::convert::{cpu, milli_cpus, parse_time, time};

/// Maximum nice value of a job.
pub(crate) const NICE_MAX: u16 = 10_000;

/// Hint for invalid task indices.
pub(crate) const INDICES_HINT: &str = "use for example 0-99, 1-10:2 or 1,4,7";

/// The options of a request that have a syntax or a type of their own. Their rules refer to each
/// other, so none of them is validated if one cannot be parsed.
#[derive(Default)]
struct ParsedOptions {
    dependency: Option<Dependency>,
    begin_at: Option<Timestamp>,
    array: Option<ArraySpec>,
    placement: Option<Arc<PlacementSpec>>,
    warning_signal: Option<WarningSignal>,
    retry: Option<Retry>,
    terminal: Option<TerminalSpec>,
    notify: Option<Box<NotifySpec>>,
    execution: Option<Arc<Execution>>,
    attachments: Option<Arc<Attachments>>,
}

/// Converts a job request, or returns all errors in it. `prefix` is added to field names in errors:
/// empty, or for example `jobs[3].`.
pub(crate) fn spec_from_api(request: JobRequest, prefix: &str) -> Result<JobSpec, Vec<FieldError>> {
    checked_spec(request).map_err(|mut errors| {
        for error in &mut errors {
            error.field.insert_str(0, prefix);
        }
        errors
    })
}

fn checked_spec(mut request: JobRequest) -> Result<JobSpec, Vec<FieldError>> {
    let mut errors = check_list_lengths(&request);
    if !errors.is_empty() {
        // Do not validate oversized lists any further: it is slow, and leads to a huge response.
        return Err(errors);
    }
    errors.extend(check_program(&request));
    errors.extend(check_numbers(&request));
    let too_long = check_exec_size(&request);
    let millicores = milli_cpus(request.cpu.unwrap_or(DEFAULT_CPU));
    let name = request.name.take();
    let name = name.unwrap_or_else(|| default_name(&request));
    let parsed = parse_options(&mut request).unwrap_or_else(|error| {
        errors.push(error);
        ParsedOptions::default()
    });
    let retry = parsed.retry.as_ref();
    let retries_node = retry.is_some_and(|retry| retry.causes.contains(&Cause::Node));
    let spec = JobSpec {
        staging: staging::take(&mut request, parsed.attachments.as_deref()),
        sizing: sizing::from_api(&request),
        name,
        tags: request.tags,
        annotations: request.annotations,
        compat: request.compat,
        image: request.image.unwrap_or_default(),
        pull: request.pull.unwrap_or_default(),
        program: match request.script {
            Some(text) => Program::Script {
                text,
                args: request.args,
            },
            None => Program::Exec(request.argv),
        },
        env: request.env.into_iter().collect(),
        resources: Resources {
            cpu: millicores.unwrap_or(limits::CPU_MIN),
            memory: Bytes(request.memory_bytes.unwrap_or(DEFAULT_MEMORY_BYTES)),
            // A share takes the place of one GPU.
            gpus: request
                .gpus
                .unwrap_or_default()
                .saturating_sub((request.gpu_share_bytes > Some(0)).into()),
            gpu_parts: (request.gpu_share_bytes > Some(0)).into(),
            scratch: Bytes(request.scratch_bytes.unwrap_or(0)),
            ..Resources::default()
        },
        gpu_model: request
            .gpu_model
            .unwrap_or_default()
            .to_ascii_lowercase()
            .replace('.', "-"),
        licenses: request.licenses,
        time_limit: request.time_limit_seconds.map(Millis::seconds),
        grace_period: Millis::seconds(
            request
                .grace_period_seconds
                .unwrap_or(DEFAULT_GRACE_SECONDS),
        ),
        volumes: request.volumes.into_iter().map(volume_from_api).collect(),
        project: request.project.unwrap_or_else(|| DEFAULT.into()),
        queue: request.queue.unwrap_or_else(|| DEFAULT.into()),
        entrypoint: request.entrypoint,
        network: request.network,
        run_as_root: request.run_as_root,
        container_reuse: container_reuse_from_api(request.container_reuse),
        output_limit: request.output_limit_bytes.map(Bytes),
        secrets: request.secrets.into_iter().map(secret_from_api).collect(),
        ports: request.ports,
        disk_limit: request.disk_limit_bytes.map(Bytes),
        nice: nice(request.nice).unwrap_or_default(),
        hold: request.hold,
        terminal: parsed.terminal,
        notify: parsed.notify,
        execution: parsed.execution,
        attachments: parsed.attachments,
        requeue: request.requeue.unwrap_or(retries_node),
        dependency: parsed.dependency.map(Arc::new),
        begin_at: parsed.begin_at,
        array: parsed.array.map(Arc::new),
        placement: parsed.placement,
        warning_signal: parsed.warning_signal,
        retry: parsed.retry.map(Box::new),
        ..JobSpec::default()
    };
    for error in spec.validate() {
        let field = api_field(&error.field);
        errors.push(field_error(&field, &error.message, &error.hint));
    }
    errors.extend(too_long.filter(|_| errors.is_empty()));
    errors.is_empty().then_some(spec).ok_or(errors)
}

fn parse_options(request: &mut JobRequest) -> Result<ParsedOptions, FieldError> {
    let dependency_hint =
        "use for example afterok:12:13; `goctl submit -q` prints only the ID of a job";
    let begin_at = |text| {
        let hint = "use for example 2026-11-24T14:00:00Z";
        parse_time("begin_at", text).map_err(|_| field_error("begin_at", "is not a time", hint))
    };
    Ok(ParsedOptions {
        dependency: parse_field("dependency", &request.dependency, dependency_hint)?,
        begin_at: request.begin_at.as_deref().map(begin_at).transpose()?,
        attachments: attachments::take(request)?,
        array: take_array(request)?,
        placement: placement_from_api(request)?,
        warning_signal: parse_field("signal", &request.signal, "use for example USR1@60")?,
        retry: retry_from_api(request)?,
        terminal: request.terminal.map(terminal_from_api),
        notify: notify_from_api(request),
        execution: take_execution(request),
    })
}

fn parse_field<T: FromStr<Err = String>>(
    field: &str,
    text: &Option<String>,
    hint: &str,
) -> Result<Option<T>, FieldError> {
    let parsed = text.as_deref().map(T::from_str).transpose();
    parsed.map_err(|message| field_error(field, &message, hint))
}

/// Reports fields for scripts and for commands that exclude each other.
fn check_program(request: &JobRequest) -> Option<FieldError> {
    if request.script.is_some() && !request.argv.is_empty() {
        let message = "script and argv exclude each other";
        return Some(field_error("argv", message, "use either script or argv"));
    }
    if request.script.is_none() && !request.args.is_empty() {
        let hint = "append the arguments to argv";
        return Some(field_error("args", "requires script", hint));
    }
    None
}

/// Reports arguments and variables that Linux does not pass to a program. It counts the name of a
/// variable, `=`, a final NUL and a pointer too.
fn check_exec_size(request: &JobRequest) -> Option<FieldError> {
    let steps = request
        .init_steps
        .iter()
        .map(|step| ("init_steps", &step.argv, &step.env));
    let own = [
        ("argv", &request.argv, &request.env),
        ("args", &request.args, &request.env),
    ];
    own.into_iter().chain(steps).find_map(|(field, argv, env)| {
        let words = argv.iter().map(|word| (field, "an argument", word.len()));
        let variables = env
            .iter()
            .map(|(name, value)| ("env", &**name, name.len() + 1 + value.len()));
        let mut total = 0;
        words.chain(variables).find_map(|(field, what, bytes)| {
            total += bytes + 1 + size_of::<u64>();
            let (what, bytes, max) = if bytes >= limits::ARG_BYTES_MAX {
                (what, bytes, limits::ARG_BYTES_MAX - 1)
            } else {
                (
                    "the command with its variables",
                    total,
                    limits::EXEC_BYTES_MAX,
                )
            };
            (bytes > max).then(|| {
                let message =
                    format!("{what:.40} has {bytes} bytes, and Linux allows at most {max}");
                field_error(field, &message, "pass data in a file")
            })
        })
    })
}

/// Reports numbers that a job specification cannot represent.
fn check_numbers(request: &JobRequest) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let cpu = request.cpu.unwrap_or(DEFAULT_CPU);
    if milli_cpus(cpu).is_none() {
        let message = format!("{cpu} is not a valid number of CPU cores");
        let hint = "use more than 0 CPU cores, in steps of 0.001";
        errors.push(field_error("cpu", &message, hint));
    }
    if nice(request.nice).is_none() {
        let message = format!("must be 0 to {NICE_MAX}");
        let hint = "use a number in this range: priorities can only be lowered";
        errors.push(field_error("nice", &message, hint));
    }
    errors
}

/// Reports lists that exceed their limits.
fn check_list_lengths(request: &JobRequest) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut check = |field, count: usize, max, hint| {
        if count > max {
            let message = format!("{count} entries, at most {max}");
            errors.push(field_error(field, &message, hint));
        }
    };
    let use_file = "pass long lists in a file";
    check(
        "tags",
        request.tags.len(),
        limits::TAGS_MAX,
        "use fewer tags",
    );
    check("args", request.args.len(), limits::ARGV_MAX, use_file);
    check("argv", request.argv.len(), limits::ARGV_MAX, use_file);
    check("env", request.env.len(), limits::ENV_MAX, use_file);
    check(
        "volumes",
        request.volumes.len(),
        limits::JOB_VOLUMES_MAX,
        "use fewer volumes",
    );
    check(
        "secrets",
        request.secrets.len(),
        limits::JOB_SECRETS_MAX,
        "use fewer secrets",
    );
    errors
}

/// Converts a job specification to a request that submits the same job again.
pub(crate) fn spec_to_api(spec: &JobSpec) -> JobRequest {
    let (script, args, argv) = match &spec.program {
        Program::Script { text, args } => (Some(text.clone()), args.clone(), Vec::new()),
        Program::Exec(argv) => (None, Vec::new(), argv.clone()),
    };
    let array = spec.array.as_deref();
    let retry = spec.retry.as_deref();
    let growth = retry.and_then(|retry| retry.memory);
    let notify = spec.notify.as_deref();
    let placement = spec.placement();
    let execution = spec.execution().clone();
    let mount = |WorkMount { path, target }| init_step::WorkMount { path, target };
    let request = JobRequest {
        name: Some(spec.name.clone()),
        tags: spec.tags.clone(),
        annotations: spec.annotations.clone(),
        compat: spec.compat,
        image: (!spec.image.is_empty()).then(|| image::familiar(&spec.image)),
        pull: Some(spec.pull),
        script,
        args,
        argv,
        env: spec.env.iter().cloned().collect(),
        cpu: Some(cpu(spec.resources.cpu)),
        memory_bytes: Some(spec.resources.memory.0),
        gpus: Some(spec.gpu_count()).filter(|gpus| *gpus > 0),
        gpu_model: Some(spec.gpu_model.clone()).filter(|model| !model.is_empty()),
        licenses: spec.licenses.clone(),
        scratch_bytes: Some(spec.resources.scratch.0).filter(|bytes| *bytes > 0),
        time_limit_seconds: spec.time_limit.map(|limit| limit.0.div_ceil(1000)),
        grace_period_seconds: Some(spec.grace_period.0.div_ceil(1000)),
        requeue: Some(spec.requeue),
        volumes: spec
            .volumes
            .iter()
            .map(|v| api::VolumeMount {
                name: v.name.clone(),
                read_only: v.read_only,
                sub_path: v.sub_path.clone(),
            })
            .collect(),
        project: Some(spec.project.clone()),
        queue: Some(spec.queue.clone()),
        entrypoint: spec.entrypoint.clone(),
        network: spec.network,
        run_as_root: spec.run_as_root,
        container_reuse: container_reuse(spec.container_reuse),
        output_limit_bytes: spec.output_limit.map(|bytes| bytes.0),
        ports: spec.ports.clone(),
        disk_limit_bytes: spec.disk_limit.map(|bytes| bytes.0),
        nice: (spec.nice > 0).then(|| spec.nice.into()),
        secrets: spec
            .secrets
            .iter()
            .map(|secret| api::SecretRef {
                name: secret.name.clone(),
                file: secret.file.clone(),
            })
            .collect(),
        inputs: staging::inputs_to_api(spec),
        outputs: staging::outputs_to_api(spec),
        dependency: spec.dependency.as_ref().map(ToString::to_string),
        begin_at: spec.begin_at.map(time),
        hold: spec.hold,
        terminal: spec.terminal.map(terminal_to_api),
        signal: spec.warning_signal.map(|signal| signal.to_string()),
        // The array of a gang follows from its nodes.
        array: array
            .filter(|_| placement.nodes.is_none())
            .map(|array| array.indices.to_string()),
        only_tasks: array.and_then(|array| Some(array.only.as_ref()?.to_string())),
        entries: array.map_or_else(Vec::new, |array| array.entries.clone()),
        max_running: array.and_then(|array| array.max_running).map(u32::from),
        max_failures: array.and_then(|array| array.max_failures).map(u32::from),
        retry: retry.map(ToString::to_string),
        retry_delay_seconds: retry.map(|retry| retry.delay.0.div_ceil(1000)),
        retry_memory_factor: growth.map(|growth| f64::from(growth.percent) / 100.0),
        retry_memory_max_bytes: growth.and_then(|growth| Some(growth.max?.0)),
        workdir: execution.paths.workdir,
        stdin: execution.paths.stdin,
        stdout: execution.paths.stdout,
        stderr: execution.paths.stderr,
        append_output: execution.append_output,
        no_api: execution.no_api,
        full_api: execution.full_api,
        web_port: execution.web_port,
        debug: execution.debug,
        allow_oom_kills: execution.allow_oom_kills,
        output_on_failure: execution.output_on_failure,
        exit_after_signal: execution.exit_after_signal,
        mounts: execution.mounts.into_iter().map(mount).collect(),
        init_steps: execution.init_steps.into_iter().map(step_to_api).collect(),
        notify: notify.map(|notify| notify.events.iter().copied().collect()),
        mail_user: notify.and_then(|notify| notify.mail_user.clone()),
        webhook: notify.and_then(|notify| notify.webhook.clone()),
        ..placement_to_api(placement)
    };
    attachments::add_to(sizing::add_to(request, spec), spec)
}

/// A request with only these placement options.
fn placement_to_api(placement: &PlacementSpec) -> JobRequest {
    let texts = |selectors: &[LabelSelector]| selectors.iter().map(ToString::to_string).collect();
    JobRequest {
        constraints: texts(&placement.required),
        preferences: texts(&placement.preferred),
        exclusive: placement.exclusive,
        placement: placement.strategy,
        nodes: placement.nodes,
        first_node_only: placement.first_node_only,
        only_nodes: placement.only_nodes.iter().cloned().collect(),
        excluded_nodes: placement.excluded_nodes.iter().cloned().collect(),
        resources: placement
            .resources
            .iter()
            .map(|(name, count)| (name.clone(), (*count).into()))
            .collect(),
        gpu_share_bytes: Some(placement.gpu_share.0).filter(|bytes| *bytes > 0),
        gpu_memory_bytes: Some(placement.gpu_memory.0).filter(|bytes| *bytes > 0),
        ..JobRequest::default()
    }
}

/// Checks a nice value; the default is 0.
pub(crate) fn nice(requested: Option<i64>) -> Option<u16> {
    let nice = u16::try_from(requested.unwrap_or_default()).ok();
    nice.filter(|nice| *nice <= NICE_MAX)
}

/// The default name of a job: the name of its program, or of its image.
fn default_name(request: &JobRequest) -> String {
    let script = request.script.as_deref().unwrap_or_default();
    let line = script
        .lines()
        .map(str::trim)
        .find(|line| !line.is_empty() && !line.starts_with('#'));
    let word = line.and_then(|line| line.split_whitespace().next());
    let word = word.map(|word| match word {
        "for" | "while" | "until" | "if" | "case" => "script",
        // The value of a variable may be secret, and guests and receipts have the name.
        assignment if assignment.contains('=') => "script",
        program => program,
    });
    let word = word.or(request.argv.first().map(String::as_str));
    let word = word.or(request.terminal.map(|_| "shell"));
    let word = word.or(request.image.as_deref()).unwrap_or("job");
    let base = word
        .rsplit('/')
        .find(|part| !part.is_empty())
        .unwrap_or("job");
    let mut name: String = base.chars().filter(|c| !c.is_control()).collect();
    while name.len() > NAME_BYTES_MAX {
        name.pop();
    }
    let name = name.trim();
    if name.is_empty() {
        "job".into()
    } else {
        name.into()
    }
}

fn container_reuse(reuse: ContainerReuse) -> Option<api::ContainerReuse> {
    match reuse {
        ContainerReuse::Default => None,
        ContainerReuse::Fresh => Some(api::ContainerReuse::Fresh),
        ContainerReuse::Warm => Some(api::ContainerReuse::Warm),
    }
}

fn container_reuse_from_api(reuse: Option<api::ContainerReuse>) -> ContainerReuse {
    match reuse {
        None => ContainerReuse::Default,
        Some(api::ContainerReuse::Fresh) => ContainerReuse::Fresh,
        Some(api::ContainerReuse::Warm) => ContainerReuse::Warm,
    }
}

fn volume_from_api(volume: api::VolumeMount) -> VolumeMount {
    VolumeMount {
        name: volume.name,
        read_only: volume.read_only,
        sub_path: volume.sub_path,
    }
}

/// Converts a reference to a secret. Its owner is resolved when the job is submitted.
fn secret_from_api(secret: api::SecretRef) -> SecretRef {
    SecretRef {
        name: secret.name,
        file: secret.file,
        owner: None,
    }
}

/// Converts the name of a field of the job specification to its name in the API.
pub(crate) fn api_field(field: &str) -> String {
    match field {
        "resources.cpu" => "cpu".into(),
        "resources.memory" => "memory_bytes".into(),
        "time_limit" => "time_limit_seconds".into(),
        "grace_period" => "grace_period_seconds".into(),
        "output_limit" => "output_limit_bytes".into(),
        "terminal.detach_timeout" => "terminal.detach_timeout_seconds".into(),
        "disk_limit" => "disk_limit_bytes".into(),
        "idempotency_key" => api_types::header::IDEMPOTENCY_KEY.into(),
        unchanged => unchanged.into(),
    }
}

fn field_error(field: &str, message: &str, hint: &str) -> FieldError {
    FieldError {
        field: field.into(),
        message: message.into(),
        hint: hint.into(),
    }
}

/// Takes the array out of a request; `None` for a plain job.
fn take_array(request: &mut JobRequest) -> Result<Option<ArraySpec>, FieldError> {
    let last_entry = request.entries.len().checked_sub(1);
    let Some(text) = request
        .array
        .take()
        .or(last_entry.map(|last| format!("0-{last}")))
    else {
        let fields = [
            ("only_tasks", request.only_tasks.is_some()),
            ("max_running", request.max_running.is_some()),
            ("max_failures", request.max_failures.is_some()),
        ];
        return match fields.into_iter().find(|(_, is_set)| *is_set) {
            Some((field, _)) => Err(field_error(field, "requires an array", "omit it")),
            None => Ok(None),
        };
    };
    let (text, limit) = match text.split_once('%') {
        Some((text, limit)) => {
            let invalid = |_| {
                field_error(
                    "array",
                    "`%` must be followed by a number from 1",
                    "use for example 0-99%10",
                )
            };
            (text, Some(limit.parse().map_err(invalid)?))
        }
        None => (text.as_str(), None),
    };
    let indices: IndexSet = text
        .parse()
        .map_err(|message: String| field_error("array", &message, INDICES_HINT))?;
    let only = request
        .only_tasks
        .as_ref()
        .map(|only| indices.select(&only.parse()?));
    if request.max_failures == Some(0) {
        return Err(field_error(
            "max_failures",
            "must be at least 1",
            "use 1 to stop at the first failure",
        ));
    }
    Ok(Some(ArraySpec {
        only: only
            .transpose()
            .map_err(|message| field_error("only_tasks", &message, INDICES_HINT))?,
        indices,
        max_running: request.max_running.map_or(limit, NonZeroU32::new),
        max_failures: request.max_failures.and_then(NonZeroU32::new),
        entries: std::mem::take(&mut request.entries),
    }))
}

/// Parses the retry options. [`JobSpec::validate`] checks their limits.
fn retry_from_api(request: &JobRequest) -> Result<Option<Retry>, FieldError> {
    let factor = request.retry_memory_factor;
    let max = request.retry_memory_max_bytes;
    if max.is_some() && factor.is_none() {
        let message = "requires a factor by which the memory grows";
        return Err(field_error(
            "retry_memory_max_bytes",
            message,
            "set one, such as 2",
        ));
    }
    let Some(text) = &request.retry else {
        let field = factor.map(|_| "retry_memory_factor");
        let field = field.or(request.retry_delay_seconds.map(|_| "retry_delay_seconds"));
        let hint = "say how often and when to retry, for example 3:oom";
        return field.map_or(Ok(None), |field| {
            Err(field_error(field, "requires retries", hint))
        });
    };
    let mut retry: Retry = text.parse().map_err(|message: String| {
        field_error("retry", &message, "use for example 3 or 3:node,oom,exit=75")
    })?;
    let delay = request.retry_delay_seconds;
    retry.delay = delay.map_or(retry.delay, Millis::seconds);
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates, and the result is validated"
    )]
    let percent = factor.map(|factor| (factor * 100.0).round() as u32);
    let max = max.map(Bytes);
    retry.memory = percent.map(|percent| MemoryGrowth { percent, max });
    Ok(Some(retry))
}

/// The placement options of a request; `None` if it has none.
fn placement_from_api(request: &JobRequest) -> Result<Option<Arc<PlacementSpec>>, FieldError> {
    let placement = PlacementSpec {
        required: selectors("constraints", &request.constraints)?,
        preferred: selectors("preferences", &request.preferences)?,
        exclusive: request.exclusive,
        strategy: request.placement,
        // Scripts for Slurm request one node by habit, also for arrays.
        nodes: request.nodes.filter(|nodes| *nodes != 1),
        first_node_only: request.program_task().is_some(),
        only_nodes: request.only_nodes.iter().cloned().collect(),
        excluded_nodes: request.excluded_nodes.iter().cloned().collect(),
        resources: named_resources(request)?,
        nodes_without_image: Default::default(),
        gpu_share: Bytes(request.gpu_share_bytes.unwrap_or(0)),
        gpu_memory: Bytes(request.gpu_memory_bytes.unwrap_or(0)),
    };
    Ok((placement != PlacementSpec::default()).then(|| Arc::new(placement)))
}

fn named_resources(request: &JobRequest) -> Result<NamedResources, FieldError> {
    let too_many = |_| field_error("resources", "a count is at most 65535", "request fewer");
    request
        .resources
        .iter()
        .map(|(name, count)| Ok((name.clone(), u16::try_from(*count).map_err(too_many)?)))
        .collect()
}

fn selectors(field: &str, texts: &[String]) -> Result<Vec<LabelSelector>, FieldError> {
    let selectors = match texts.len() {
        ..=SELECTORS_MAX => texts.iter().map(|text| text.parse()).collect(),
        count => Err(format!("{count} labels, at most {SELECTORS_MAX}")),
    };
    selectors.map_err(|message| FieldError {
        field: field.into(),
        message,
        hint: "give one label each, for example ssd or arch=arm64; `goctl nodes` shows them".into(),
    })
}

/// Takes the directory, streams, mounts and init steps out of a request.
fn take_execution(request: &mut JobRequest) -> Option<Arc<Execution>> {
    let mounts = mem::take(&mut request.mounts).into_iter();
    let steps = mem::take(&mut request.init_steps).into_iter();
    let execution = Execution {
        paths: ProcessPaths {
            workdir: request.workdir.take(),
            stdin: request.stdin.take(),
            stdout: request.stdout.take(),
            stderr: request.stderr.take(),
        },
        append_output: request.append_output,
        no_api: request.no_api,
        full_api: request.full_api && !request.no_api,
        web_port: request.web_port,
        debug: request.debug,
        allow_oom_kills: request.allow_oom_kills,
        output_on_failure: request.output_on_failure,
        exit_after_signal: request.exit_after_signal,
        mounts: mounts
            .map(|init_step::WorkMount { path, target }| WorkMount { path, target })
            .collect(),
        init_steps: steps.map(step_from_api).collect(),
        ..Execution::default()
    };
    (execution != *Execution::DEFAULT).then(|| Arc::new(execution))
}

fn step_from_api(step: init_step::InitStep) -> InitStep {
    InitStep {
        image: step.image,
        argv: step.argv,
        entrypoint: step.entrypoint,
        env: step.env.into_iter().collect(),
        paths: ProcessPaths {
            workdir: step.workdir,
            stdin: step.stdin,
            stdout: step.stdout,
            stderr: step.stderr,
        },
        ignore_error: step.ignore_error,
    }
}

fn step_to_api(step: InitStep) -> init_step::InitStep {
    init_step::InitStep {
        image: step.image.as_deref().map(image::familiar),
        argv: step.argv,
        entrypoint: step.entrypoint,
        env: step.env.into_iter().collect(),
        workdir: step.paths.workdir,
        stdin: step.paths.stdin,
        stdout: step.paths.stdout,
        stderr: step.paths.stderr,
        ignore_error: step.ignore_error,
    }
}

/// Fills in the defaults.
fn terminal_from_api(terminal: JobTerminal) -> TerminalSpec {
    let seconds = terminal.detach_timeout_seconds;
    TerminalSpec {
        rows: terminal.rows.unwrap_or(DEFAULT_ROWS),
        columns: terminal.columns.unwrap_or(DEFAULT_COLUMNS),
        detach_timeout: Millis::seconds(seconds.unwrap_or(DEFAULT_DETACH_TIMEOUT_SECONDS)),
    }
}

fn terminal_to_api(terminal: TerminalSpec) -> JobTerminal {
    JobTerminal {
        rows: Some(terminal.rows),
        columns: Some(terminal.columns),
        detach_timeout_seconds: Some(terminal.detach_timeout.0.div_ceil(1000)),
    }
}

/// Converts the notifications of a job; `None` if it requests none.
fn notify_from_api(request: &JobRequest) -> Option<Box<NotifySpec>> {
    let has_recipient = request.mail_user.is_some() || request.webhook.is_some();
    let default = has_recipient.then_some(&[notifications::NotifyEvent::End][..]);
    let events = request.notify.as_deref().or(default)?;
    (!events.is_empty()).then(|| {
        Box::new(NotifySpec {
            events: events.iter().copied().collect(),
            mail_user: request.mail_user.clone(),
            webhook: request.webhook.clone(),
        })
    })
}

#[cfg(test)]
mod tests;
