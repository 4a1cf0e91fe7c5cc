//! Converts job requests to job specifications, and back.

use std::sync::Arc;

use api_types::jobs::request::{
    self as api, DEFAULT_CPU, DEFAULT_GRACE_SECONDS, DEFAULT_MEMORY_BYTES, JobRequest,
};
use api_types::problem::FieldError;
use model::cluster::policy::Network;
use model::jobs::image;
use model::jobs::spec::{Compat, ContainerReuse, JobSpec, Program, PullPolicy, VolumeMount};
use model::limits::{self, NAME_BYTES_MAX};
use model::projects::DEFAULT;
use model::users::secret::SecretRef;
use model::{Bytes, MilliCpus, Millis, Resources};

use super::{
    array, convert_enum, execution, notification, parse_time, placement, retry, staging, terminal,
    time,
};

/// Maximum nice value of a job.
pub(crate) const NICE_MAX: u16 = 10_000;

/// Converts a job request, or returns all errors in it. `prefix` is added to field names in errors:
/// empty, or for example `jobs[3].`.
pub(crate) fn spec(mut request: JobRequest, prefix: &str) -> Result<JobSpec, Vec<FieldError>> {
    let mut errors = check_list_lengths(&request, prefix);
    if !errors.is_empty() {
        // Do not validate oversized lists any further: it is slow, and leads to a huge response.
        return Err(errors);
    }
    errors.extend(check_program(&request, prefix));
    errors.extend(check_numbers(&request, prefix));
    let too_long = check_exec_size(&request, prefix);
    let millicores = milli_cpus(request.cpu.unwrap_or(DEFAULT_CPU));
    let name = request.name.take();
    let name = name.unwrap_or_else(|| default_name(&request));
    let scheduling = scheduling(&mut request).unwrap_or_else(|error| {
        let field = format!("{prefix}{}", error.field);
        errors.push(FieldError { field, ..error });
        JobSpec::default()
    });
    let spec = JobSpec {
        staging: staging::take(&mut request),
        name,
        tags: request.tags,
        annotations: request.annotations,
        compat: request.compat.map(compat_from_api),
        image: request.image.unwrap_or_default(),
        pull: pull_from_api(request.pull.unwrap_or_default()),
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
            gpus: request.gpus.unwrap_or_default(),
        },
        gpu_model: request.gpu_model.unwrap_or_default().to_ascii_lowercase(),
        licenses: request.licenses,
        time_limit: request.time_limit_seconds.map(Millis::seconds),
        grace_period: Millis::seconds(
            request
                .grace_period_seconds
                .unwrap_or(DEFAULT_GRACE_SECONDS),
        ),
        volumes: request.volumes.into_iter().map(volume).collect(),
        project: request.project.unwrap_or_else(|| DEFAULT.into()),
        queue: request.queue.unwrap_or_else(|| DEFAULT.into()),
        entrypoint: request.entrypoint,
        network: request.network.map(network_from_api),
        run_as_root: request.run_as_root,
        container_reuse: container_reuse_from_api(request.container_reuse),
        output_limit: request.output_limit_bytes.map(Bytes),
        secrets: request.secrets.into_iter().map(secret).collect(),
        ports: request.ports,
        disk_limit: request.disk_limit_bytes.map(Bytes),
        nice: nice(request.nice).unwrap_or_default(),
        ..scheduling
    };
    for error in spec.validate() {
        let field = api_field(&error.field);
        errors.push(field_error(prefix, &field, &error.message, &error.hint));
    }
    errors.extend(too_long.filter(|_| errors.is_empty()));
    errors.is_empty().then_some(spec).ok_or(errors)
}

/// Converts the fields that say which tasks a job has, when and where they may start, how they are
/// executed, and how they are warned of their end.
fn scheduling(request: &mut JobRequest) -> Result<JobSpec, FieldError> {
    let dependency = request.dependency.as_deref().map(str::parse).transpose();
    let dependency = dependency.map_err(|message: String| {
        let hint = "use for example afterok:12:13; `goctl submit -q` prints only the ID of a job";
        field_error("", "dependency", &message, hint)
    })?;
    let begin_at = request
        .begin_at
        .as_deref()
        .map(|text| parse_time("begin_at", text))
        .transpose();
    let begin_at = begin_at.map_err(|_| {
        field_error(
            "",
            "begin_at",
            "is not a time",
            "use for example 2026-11-24T14:00:00Z",
        )
    })?;
    let signal = request.signal.as_deref().map(str::parse).transpose();
    let signal =
        signal.map_err(|text: String| field_error("", "signal", &text, "use for example USR1@60"));
    let mut spec = JobSpec {
        array: array::spec(request)?.map(Arc::new),
        dependency: dependency.map(Arc::new),
        placement: placement::spec(request)?,
        begin_at,
        hold: request.hold,
        terminal: request.terminal.map(terminal::spec),
        warning_signal: signal?,
        notify: notification::spec(request),
        execution: execution::take(request),
        ..JobSpec::default()
    };
    retry::to_spec(request, &mut spec)?;
    Ok(spec)
}

/// Reports fields for scripts and for commands that exclude each other.
fn check_program(request: &JobRequest, prefix: &str) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if request.script.is_some() && !request.argv.is_empty() {
        let message = "script and argv exclude each other";
        errors.push(field_error(
            prefix,
            "argv",
            message,
            "use either script or argv",
        ));
    }
    if request.script.is_none() && !request.args.is_empty() {
        let message = "requires script";
        errors.push(field_error(
            prefix,
            "args",
            message,
            "append the arguments to argv",
        ));
    }
    errors
}

/// Reports arguments and variables that Linux does not pass to a program. It counts the name of a
/// variable, `=`, a final NUL and a pointer too.
fn check_exec_size(request: &JobRequest, prefix: &str) -> Option<FieldError> {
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
                field_error(prefix, field, &message, "pass data in a file")
            })
        })
    })
}

/// Reports numbers that a job specification cannot represent.
fn check_numbers(request: &JobRequest, prefix: &str) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let cpu = request.cpu.unwrap_or(DEFAULT_CPU);
    if milli_cpus(cpu).is_none() {
        let message = format!("{cpu} is not a valid number of CPU cores");
        let hint = "use more than 0 CPU cores, in steps of 0.001";
        errors.push(field_error(prefix, "cpu", &message, hint));
    }
    if nice(request.nice).is_none() {
        let message = format!("must be 0 to {NICE_MAX}");
        let hint = "use a number in this range: priorities can only be lowered";
        errors.push(field_error(prefix, "nice", &message, hint));
    }
    errors
}

/// Reports lists that exceed their limits.
fn check_list_lengths(request: &JobRequest, prefix: &str) -> Vec<FieldError> {
    let lists = [
        (
            "tags",
            request.tags.len(),
            limits::TAGS_MAX,
            "use fewer tags",
        ),
        (
            "args",
            request.args.len(),
            limits::ARGV_MAX,
            "pass long lists in a file",
        ),
        (
            "argv",
            request.argv.len(),
            limits::ARGV_MAX,
            "pass long lists in a file",
        ),
        (
            "env",
            request.env.len(),
            limits::ENV_MAX,
            "pass long lists in a file",
        ),
        (
            "volumes",
            request.volumes.len(),
            limits::JOB_VOLUMES_MAX,
            "use fewer volumes",
        ),
        (
            "secrets",
            request.secrets.len(),
            limits::JOB_SECRETS_MAX,
            "use fewer secrets",
        ),
    ];
    let exceeded = lists.into_iter().filter(|(_, count, max, _)| count > max);
    let errors = exceeded.map(|(field, count, max, hint)| {
        field_error(
            prefix,
            field,
            &format!("{count} entries, at most {max}"),
            hint,
        )
    });
    errors.collect()
}

/// Converts a job specification to a request that submits the same job again.
pub(crate) fn request(spec: &JobSpec) -> JobRequest {
    let (script, args, argv) = match &spec.program {
        Program::Script { text, args } => (Some(text.clone()), args.clone(), Vec::new()),
        Program::Exec(argv) => (None, Vec::new(), argv.clone()),
    };
    let array = spec.array.as_deref().map(array::request);
    let rest = retry::to_request(spec, array.unwrap_or_default());
    let rest = placement::with_request(rest, spec.placement());
    let rest = execution::with_request(rest, spec.execution());
    JobRequest {
        name: Some(spec.name.clone()),
        tags: spec.tags.clone(),
        annotations: spec.annotations.clone(),
        compat: spec.compat.map(compat),
        image: (!spec.image.is_empty()).then(|| image::familiar(&spec.image)),
        pull: Some(pull(spec.pull)),
        script,
        args,
        argv,
        env: spec.env.iter().cloned().collect(),
        cpu: Some(cpu(spec.resources.cpu)),
        memory_bytes: Some(spec.resources.memory.0),
        gpus: Some(spec.resources.gpus).filter(|gpus| *gpus > 0),
        gpu_model: Some(spec.gpu_model.clone()).filter(|model| !model.is_empty()),
        licenses: spec.licenses.clone(),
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
        network: spec.network.map(network),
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
        inputs: staging::inputs(spec),
        outputs: staging::outputs(spec),
        dependency: spec.dependency.as_ref().map(ToString::to_string),
        begin_at: spec.begin_at.map(time),
        hold: spec.hold,
        terminal: spec.terminal.map(terminal::request),
        signal: spec.warning_signal.map(|signal| signal.to_string()),
        ..notification::with_request(rest, spec.notify.as_deref())
    }
}

/// Converts thousandths of a core to cores.
pub(crate) fn cpu(cpu: MilliCpus) -> f64 {
    #[allow(
        clippy::cast_precision_loss,
        reason = "at most 1,000,000, which f64 represents exactly"
    )]
    let millicores = cpu.0 as f64;
    millicores / 1000.0
}

/// Rounds to thousandths of a core. Returns `None` for negative or huge numbers.
pub(crate) fn milli_cpus(cpu: f64) -> Option<MilliCpus> {
    let millicores = (cpu * 1000.0).round();
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the range is checked below"
    )]
    let truncated = millicores as u64;
    (0.0..1e15)
        .contains(&millicores)
        .then_some(MilliCpus(truncated))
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

convert_enum! {
    pull, pull_from_api: PullPolicy => api::PullPolicy,
    [Missing, Always, Never]
}

convert_enum! {
    compat, compat_from_api: Compat => api::Compat,
    [Slurm, Legacy]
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

fn volume(volume: api::VolumeMount) -> VolumeMount {
    VolumeMount {
        name: volume.name,
        read_only: volume.read_only,
        sub_path: volume.sub_path,
    }
}

/// Converts a reference to a secret. Its owner is resolved when the job is submitted.
fn secret(secret: api::SecretRef) -> SecretRef {
    SecretRef {
        name: secret.name,
        file: secret.file,
        owner: None,
    }
}

convert_enum! {
    network, network_from_api: Network => api::Network,
    [None, Bridge, Host]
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

fn field_error(prefix: &str, field: &str, message: &str, hint: &str) -> FieldError {
    FieldError {
        field: format!("{prefix}{field}"),
        message: message.into(),
        hint: hint.into(),
    }
}

#[cfg(test)]
mod tests;
