//! `show`: print the details of a job, or its job file.

use api_types::files::results::{Progress, Summary};
use api_types::jobs::init_step::{InitStep, InitStepResult};
use api_types::jobs::request::{DEFAULT_GRACE_SECONDS, JobRequest, Network, PullPolicy};
use api_types::jobs::{ArrayStatus, Attempt, Job, JobState, LiveUsage, Usage};
use api_types::scheduling::priority::Priority;
use serde::Serialize;
use serde_json::{Map, Value};

use super::failures::{self, from_node};
use super::outcome::{describe_exit, entrypoint_hint, run_seconds, started_at};
use crate::args::jobs::Show;
use crate::client::{Client, Request};
use crate::commands::files::results;
use crate::commands::files::uploads::short_id;
use crate::error::CliError;
use crate::output::{Format, View, fields, format};
use crate::parse::selector::Selector;
use crate::resolve;
use crate::session::Session;

/// Fields of a job request, apart from lists, that have lines of their own.
const SHOWN_FIELDS: &[&str] = &[
    "array",
    "only_tasks",
    "max_running",
    "dependency",
    "hold",
    "name",
    "image",
    "script",
    "cpu",
    "memory_bytes",
    "gpus",
    "gpu_model",
    "time_limit_seconds",
    "project",
    "queue",
    "mail_user",
    "webhook",
];

/// Lists of tasks and conditions are cut after this length.
const LIST_BYTES_MAX: usize = 200;

/// The name and the value of a line.
type Field = (&'static str, Option<String>);

/// A job, and what was read from its node.
#[derive(Serialize)]
struct Details<'a> {
    #[serde(flatten)]
    job: &'a Job,
    #[serde(skip_serializing_if = "Option::is_none")]
    progress: Option<Progress>,
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<Summary>,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<Priority>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    outdated: Vec<String>,
    #[serde(skip)]
    usage_error: Option<String>,
    #[serde(skip)]
    summary_error: Option<String>,
}

/// `goctl show`.
///
/// # Errors
/// Returns an error if the job does not exist.
pub async fn show(session: &Session, args: &Show) -> Result<(), CliError> {
    show_one(session, &args.job, args.spec).await?;
    for job in &args.others {
        session.output.print_separator()?;
        show_one(session, job, args.spec).await?;
    }
    Ok(())
}

async fn show_one(session: &Session, job: &Selector, only_spec: bool) -> Result<(), CliError> {
    let client = session.client()?;
    let id = resolve::one(client, job).await?;
    let mut job = resolve::job(client, id).await?;
    if only_spec {
        if job.task.is_some() {
            return Err(CliError::usage("--spec requires a whole job")
                .hint("to run a task again: goctl rerun"));
        }
        let refusal = notation::rerun::Refusal::NoRequest.message(id);
        let spec = notation::rerun::equal_request(&job).ok_or(CliError::failed(refusal))?;
        return session.output.print_document(&spec);
    }
    let (mut usage_error, mut progress) = (None, None);
    if job.array.is_none()
        && matches!(
            job.state,
            JobState::Running | JobState::Suspended | JobState::Stopping
        )
    {
        // Live usage comes from the node; print the job even if the node does not respond.
        let request = Request::get(format!("/jobs/{}/usage", job.reference()));
        match from_node(Box::pin(client.request_json::<LiveUsage>(&request))).await {
            Ok(now) => {
                job.usage = now.usage;
                progress = results::progress(client, job.reference()).await;
            }
            Err(error) => usage_error = Some(error.message),
        }
    }
    let summary = match job.has_summary {
        true => {
            let read = async { Ok(results::summary(client, job.reference()).await) };
            Some(
                from_node(Box::pin(read))
                    .await
                    .unwrap_or_else(|error| Err(error.message)),
            )
        }
        false => None,
    };
    let details = Details {
        job: &job,
        progress,
        summary: summary.clone().and_then(Result::ok),
        priority: read_priority(client, &job).await,
        outdated: Box::pin(crate::provenance::of(client, &job, id, None))
            .await
            .warnings,
        usage_error,
        summary_error: summary.and_then(Result::err),
    };
    let cause = match session.output.format {
        Format::Table | Format::Wide => {
            Box::pin(failures::explain(client, &job, session.output.view)).await
        }
        _ => Vec::new(),
    };
    session.output.print_one(&details, |view| {
        let mut lines = job_fields(&job, details.usage_error.as_deref(), view);
        let after_outcome = lines
            .iter()
            .take_while(|(name, _)| *name != "depends")
            .count();
        let outdated = details
            .outdated
            .iter()
            .map(|text| ("warning", Some(format::sanitize(text))));
        lines.splice(
            after_outcome..after_outcome,
            cause.into_iter().chain(outdated),
        );
        lines.extend(job.full_request().into_iter().flat_map(upload_fields));
        lines.push(("hint", entrypoint_hint(&job).map(String::from)));
        lines.extend(step_fields(&job));
        lines.extend(result_fields(&details));
        lines.extend(scheduling_fields(&job, details.priority.as_ref()));
        lines.extend(lineage_fields(&job));
        lines.push(("reuse", prevented_reuse(&job)));
        fields::format_fields(&lines)
    })
}

/// The lines about uploads, the sample sheet and the environment.
fn upload_fields(request: &JobRequest) -> [Field; 3] {
    let upload = |id: &String| format!("{0} (see goctl uploads show {0})", short_id(id));
    let uploads = Vec::from_iter(request.uploads.iter().map(upload));
    let columns = &request.columns;
    [
        ("uploads", (!uploads.is_empty()).then(|| uploads.join("\n"))),
        (
            "columns",
            (!columns.is_empty()).then(|| shortened(&columns.join(", "))),
        ),
        ("environment", request.environment.as_ref().map(upload)),
    ]
}

/// The lines about inputs, outputs and result files.
fn result_fields(details: &Details<'_>) -> [Field; 5] {
    let lines = |lines: Vec<String>| {
        let lines: Vec<_> = lines.iter().map(|line| format::sanitize(line)).collect();
        (!lines.is_empty()).then(|| lines.join("\n"))
    };
    let spec = details.job.spec.iter();
    let inputs = spec.clone().flat_map(|spec| &spec.inputs);
    let inputs = inputs.map(|input| match input.path.as_str() {
        "" => input.source.clone(),
        path if input.source.is_empty() => path.into(),
        path => format!("{} as {path}", input.source),
    });
    let outputs = spec.flat_map(|spec| &spec.outputs);
    let outputs = outputs.map(|output| match output.pattern.as_str() {
        "" => format!("{} to {}", output.path, output.destination),
        pattern => format!("{}/{pattern} to {}", output.path, output.destination),
    });
    let summary = details.summary.as_ref().map(results::format_summary);
    let error = details.summary_error.as_deref();
    let error = error.map(|reason| format!("unavailable: {}", format::sanitize(reason)));
    [
        ("inputs", lines(inputs.collect())),
        ("outputs", lines(outputs.collect())),
        (
            "progress",
            details.progress.as_ref().map(results::format_progress),
        ),
        ("result", results::format_result(details.job)),
        ("summary", summary.or(error)),
    ]
}

fn job_fields(job: &Job, usage_error: Option<&str>, view: &View) -> Vec<Field> {
    let spec = job.full_request();
    let usage = job
        .usage
        .as_ref()
        .map(usage)
        .or(usage_error.map(|reason| format!("unavailable: {reason}")));
    let text = |text: &str| (!text.is_empty()).then(|| format::sanitize(text));
    vec![
        (
            "job",
            Some(format!(
                "{}  {}",
                job.reference(),
                format::sanitize(&job.name)
            )),
        ),
        ("state", Some(state(job, view))),
        ("reason", job.reason.as_deref().map(format::sanitize)),
        (
            "exit",
            describe_exit(job.state, job.exit_code, job.signal, job.oom_killed),
        ),
        ("message", job.message.as_deref().map(format::sanitize)),
        ("cancel", cancel(job, view)),
        ("idle", crate::commands::history::usage::idle(job, view)),
        ("tasks", job.array.as_ref().map(tasks)),
        ("entry", job.entry.as_deref().and_then(text)),
        (
            "depends",
            spec.and_then(|spec| spec.dependency.as_deref())
                .map(shortened),
        ),
        ("owner", Some(format::sanitize(&job.owner))),
        ("project", text(&job.project)),
        ("queue", text(&job.queue)),
        ("tags", text(&job.tags.join(", "))),
        ("image", text(&job.image)),
        ("digest", notation::image::describe(job)),
        ("container", container(job)),
        ("command", spec.map(command)),
        ("options", spec.and_then(options)),
        ("resources", Some(resources(job))),
        (
            "auto",
            job.sizing
                .as_ref()
                .map(|_| notation::sizing::describe(job).join("\n")),
        ),
        ("gpus", gpus(job)),
        (
            "licenses",
            spec.and_then(|spec| format::licenses(&spec.licenses)),
        ),
        ("volumes", spec.and_then(volumes)),
        ("secrets", spec.and_then(secrets)),
        ("ports", spec.and_then(|spec| ports(spec, job))),
        ("notify", spec.and_then(|spec| notify(spec, job, view))),
        (
            "submitted",
            Some(format::format_time(&job.submitted_at, view)),
        ),
        (
            "started",
            started_at(job).map(|at| format::format_time(at, view)),
        ),
        (
            "finished",
            job.finished_at
                .as_deref()
                .map(|at| format::format_time(at, view)),
        ),
        ("suspended", job.suspended_seconds.map(format::duration)),
        ("used", usage),
        ("attempts", attempts(job)),
    ]
}

fn cancel(job: &Job, view: &View) -> Option<String> {
    let cancel = job.cancel.as_ref()?;
    let reason = if cancel.reason.is_empty() { "" } else { ": " };
    let at = format::format_time(&cancel.time, view);
    Some(format::sanitize(&format!(
        "requested by {}, {at}{reason}{}",
        cancel.by.as_deref().unwrap_or("the scheduler"),
        cancel.reason
    )))
}

fn state(job: &Job, view: &View) -> String {
    let mut text = format::state(job.state, "", view);
    if let Some(seconds) = run_seconds(job, view.now) {
        text.push_str(&format!(", {}", format::duration(seconds)));
    }
    if let Some(node) = &job.node {
        text.push_str(&format!(" on {}", format::sanitize(node)));
    }
    text
}

/// The size of an array, and one line for each state with the indices of its tasks.
fn tasks(array: &ArrayStatus) -> String {
    let mut text = array.count.to_string();
    text.extend(
        array
            .max_running
            .map(|max| format!(", at most {max} at once")),
    );
    for group in &array.states {
        let indices = shortened(group.indices.as_deref().unwrap_or_default());
        text += &format!("\n{} {}: {indices}", group.count, group.state.as_str());
    }
    text
}

/// Cuts a long list after an element.
fn shortened(list: &str) -> String {
    let mut separators = list.match_indices([',', '?']);
    match separators.find(|(position, _)| *position > LIST_BYTES_MAX) {
        Some((end, _)) => format!("{} … (-o json shows all)", format::sanitize(&list[..end])),
        None => format::sanitize(list),
    }
}

fn command(spec: &JobRequest) -> String {
    let quoted = |words: &[String]| {
        let words = words.iter().map(|word| match shlex::try_quote(word) {
            Ok(quoted) => format::sanitize(&quoted),
            Err(_) => format::sanitize(word),
        });
        words.collect::<Vec<_>>().join(" ")
    };
    match &spec.script {
        Some(script) => {
            let args = if spec.args.is_empty() {
                ""
            } else {
                ", arguments "
            };
            let lines = script.lines().count();
            let plural = if lines == 1 { "line" } else { "lines" };
            let name = notation::rerun::name_in_place(script).map(|name| format::sanitize(&name));
            let name = name.unwrap_or_else(|| format!("script with {lines} {plural}"));
            format!("{name}{args}{}", quoted(&spec.args))
        }
        None => {
            let entrypoint = spec.entrypoint.as_deref().unwrap_or_default();
            let words = [entrypoint, &spec.argv].concat();
            if words.is_empty() && spec.terminal.is_some() {
                "shell of the image".into()
            } else if words.is_empty() {
                "default command of the image".into()
            } else {
                quoted(&words)
            }
        }
    }
}

/// All other options that differ from their defaults: `disk limit 2M, network bridge, requeue`.
fn options(spec: &JobRequest) -> Option<String> {
    let defaults = fields_of(&JobRequest {
        pull: Some(PullPolicy::default()),
        grace_period_seconds: Some(DEFAULT_GRACE_SECONDS),
        network: Some(Network::default()),
        ..JobRequest::default()
    });
    let fields = fields_of(spec).into_iter().filter(|(field, value)| {
        !SHOWN_FIELDS.contains(&field.as_str()) && defaults.get(field) != Some(value)
    });
    let mut options: Vec<String> = fields
        .filter_map(|(field, value)| option(&field, &value))
        .collect();
    options.sort();
    (!options.is_empty()).then(|| options.join(", "))
}

/// Formats a field: `grace_period_seconds` as `grace period 01:00`. Returns `None` for lists.
fn option(field: &str, value: &Value) -> Option<String> {
    let number = value.as_u64().unwrap_or_default();
    let (name, value) = match (value, field.rsplit_once('_')) {
        (Value::Number(_), Some((name, "bytes"))) => (name, format::size(number)),
        (Value::Number(_), Some((name, "seconds"))) => (name, format::duration(number)),
        (Value::Number(number), _) => (field, number.to_string()),
        (Value::String(word), _) => (field, format::sanitize(word)),
        (Value::Bool(true), _) => return Some(field.replace('_', " ")),
        (Value::Bool(false) | Value::Null | Value::Array(_) | Value::Object(_), _) => return None,
    };
    Some(format!("{} {value}", name.replace('_', " ")))
}

fn fields_of(request: &JobRequest) -> Map<String, Value> {
    match serde_json::to_value(request) {
        Ok(Value::Object(fields)) => fields,
        Ok(_) | Err(_) => Map::new(),
    }
}

fn resources(job: &Job) -> String {
    let mut text = format!(
        "{} cpu, {} memory",
        format::cpus(job.cpu),
        format::size(job.memory_bytes)
    );
    if let Some(limit) = job.time_limit_seconds {
        text.push_str(&format!(", time limit {}", format::duration(limit)));
        let requested = job.spec.as_ref().and_then(|spec| spec.time_limit_seconds);
        if let Some(requested) = requested.filter(|requested| *requested < limit) {
            text.push_str(&format!(", extended from {}", format::duration(requested)));
        }
    }
    text
}

/// The requested GPUs, and those of the current attempt: `2:a100, devices 0, 1`.
fn gpus(job: &Job) -> Option<String> {
    let mut text = job.gpus?.to_string();
    let model = job.spec.as_ref().and_then(|spec| spec.gpu_model.as_ref());
    text.extend(model.map(|model| format!(":{model}")));
    let share = job
        .full_request()
        .and_then(|request| request.gpu_share_bytes);
    text.extend(share.map(|bytes| format!(", a share of {}", format::size(bytes))));
    let attempt = job
        .attempts
        .last()
        .filter(|last| !last.gpus.is_empty() && last.state == job.state);
    text.extend(attempt.map(|attempt| format!(", devices {}", attempt.gpus.join(", "))));
    Some(format::sanitize(&text))
}

fn volumes(spec: &JobRequest) -> Option<String> {
    let name = |volume: &api_types::jobs::request::VolumeMount| {
        let mode = if volume.read_only { ":ro" } else { "" };
        let below = if volume.sub_path.is_empty() {
            String::new()
        } else {
            format!("/{}", volume.sub_path)
        };
        format::sanitize(&format!("{}{below}{mode}", volume.name))
    };
    let names: Vec<String> = spec.volumes.iter().map(name).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Names of the secrets, with the file name if it differs.
fn secrets(spec: &JobRequest) -> Option<String> {
    let name = |secret: &api_types::jobs::request::SecretRef| match secret.file.as_str() {
        "" => format::sanitize(&secret.name),
        file => format::sanitize(&format!("{} as {file}", secret.name)),
    };
    let names: Vec<String> = spec.secrets.iter().map(name).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Published ports, with their address once known.
fn ports(spec: &JobRequest, job: &Job) -> Option<String> {
    let last = job.attempts.last();
    let place = |port: &u16| {
        let reached = last.and_then(|attempt| {
            let mut known = attempt.ports.iter();
            let known = known.find(|known| known.container == *port)?;
            Some(format!(
                " at {}:{}",
                format::sanitize(&attempt.node),
                known.host
            ))
        });
        format!("{port}{}", reached.unwrap_or_default())
    };
    let ports: Vec<String> = spec.ports.iter().map(place).collect();
    (!ports.is_empty()).then(|| ports.join(", "))
}

/// The events and recipients of notifications, and a line for each recipient that has failed.
fn notify(spec: &JobRequest, job: &Job, view: &View) -> Option<String> {
    let events: Vec<&str> = spec.notify.as_ref()?.iter().map(|it| it.as_str()).collect();
    let webhook = spec.webhook.as_ref().map(|name| format!("webhook {name}"));
    let own = webhook.is_none().then(|| "the address of the owner".into());
    let to: Vec<String> = spec
        .mail_user
        .clone()
        .or(own)
        .into_iter()
        .chain(webhook)
        .collect();
    let mut text = format::sanitize(&format!("{} to {}", events.join(", "), to.join(" and ")));
    for failure in &job.delivery_failures {
        let (to, reason) = (&failure.recipient, &failure.reason);
        let at = format::format_time(&failure.time, view);
        let state = if failure.dropped {
            "was dropped"
        } else {
            "is being retried"
        };
        text.push('\n');
        text += &format::sanitize(&format!("the last message to {to} {state}, {at}: {reason}"));
    }
    Some(text)
}

/// Formats the resource usage in one line.
fn usage(usage: &Usage) -> String {
    let (cpu, peak) = (usage.cpu_seconds, format::size(usage.memory_peak_bytes));
    let (read, written) = (
        format::size(usage.io_read_bytes),
        format::size(usage.io_written_bytes),
    );
    let processes = usage.processes_peak;
    format!(
        "{cpu:.1} s CPU time, {peak} peak memory, at most {processes} processes, {read} read, \
         {written} written"
    )
}

/// One line per attempt; `None` if there is only one and the other fields describe it.
fn attempts(job: &Job) -> Option<String> {
    let attempts = &job.attempts;
    let first = attempts.first()?;
    let has_grown = first.memory_bytes > 0 && first.memory_bytes != job.memory_bytes;
    let line = |attempt: &Attempt| {
        let exit = describe_exit(
            attempt.state,
            attempt.exit_code,
            attempt.signal,
            attempt.oom_killed,
        );
        let more: Vec<String> = exit
            .into_iter()
            .chain(attempt.message.as_deref().map(format::sanitize))
            .collect();
        let more = if more.is_empty() {
            String::new()
        } else {
            format!(": {}", more.join(", "))
        };
        let memory = has_grown.then(|| format!(" with {}", format::size(attempt.memory_bytes)));
        let memory = memory.unwrap_or_default();
        format!(
            "{} {} on {}{memory}{more}",
            attempt.id,
            attempt.state.as_str(),
            format::sanitize(&attempt.node)
        )
    };
    let omitted = job.omitted_attempts.iter().map(|sums| {
        format!(
            "{} earlier ones were requeued after {} in total",
            sums.count,
            format::duration(sums.run_seconds)
        )
    });
    let lines: Vec<String> = omitted.chain(attempts.iter().map(line)).collect();
    // The job waits for its second attempt, or has finished while it waited.
    let is_requeued = first.state.is_finished() && first.state != job.state;
    (lines.len() > 1 || is_requeued).then(|| lines.join("\n"))
}

/// Says whether the last attempt used a warm container, and if it could not, why.
fn container(job: &Job) -> Option<String> {
    let attempt = job.attempts.last()?;
    match &attempt.fresh_reason {
        Some(reason) => Some(format!("fresh, because {}", format::sanitize(reason))),
        None => attempt.warm.then(|| "warm".into()),
    }
}

/// The lines about the jobs before and after it.
fn lineage_fields(job: &Job) -> [Field; 10] {
    let lineage = job.lineage.clone().unwrap_or_default();
    let list =
        |texts: Vec<String>| (!texts.is_empty()).then(|| format::sanitize(&texts.join(", ")));
    let jobs = |ids: &[u64]| list(ids.iter().map(|id| format!("job {id}")).collect());
    [
        (
            "takes",
            job.full_request()
                .and_then(|request| list(request.results_of.clone())),
        ),
        ("repairs", jobs(lineage.repairs.as_slice())),
        ("rerun as", jobs(&lineage.repaired_by)),
        ("corrects", jobs(lineage.corrects.as_slice())),
        (
            "inherits",
            jobs(&lineage.inherits_from)
                .or(lineage.inherited_task.map(|task| format!("task {task}"))),
        ),
        (
            "together",
            lineage
                .counts
                .map(|counts| notation::rerun::describe_counts(job, counts)),
        ),
        ("consumers", jobs(&lineage.consumers)),
        (
            "kept",
            list(lineage.kept.iter().map(notation::kept::describe).collect()),
        ),
        (
            "checkpoints",
            lineage.checkpoints.map(|all| {
                let lines = notation::checkpoints::describe(&all);
                Vec::from_iter(lines.iter().map(|line| format::sanitize(line))).join("\n")
            }),
        ),
        ("guests", list(lineage.guests)),
    ]
}

/// A line for each kind of reuse that the request prevents.
fn prevented_reuse(job: &Job) -> Option<String> {
    let lines = Vec::from_iter(job.reuse_prevented.iter().map(|(kind, reason)| {
        format::sanitize(&format!("no {}, because {reason}", kind.replace('_', " ")))
    }));
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Requests the priority of a job that has pending tasks. The job is shown even if that fails.
async fn read_priority(client: &Client, job: &Job) -> Option<Priority> {
    job.reason_code?;
    let request = Request::get(format!("/jobs/{}/priority", job.id));
    client.request_json(&request).await.ok()
}

/// The lines about labels, hosts and priority.
fn scheduling_fields(job: &Job, priority: Option<&Priority>) -> [Field; 7] {
    let list = |words: &Vec<String>| (!words.is_empty()).then(|| shortened(&words.join(", ")));
    let spec = job.full_request();
    let array = job.array.as_ref();
    let why = format!("goctl why {}", job.reference());
    [
        ("requires", spec.and_then(|spec| list(&spec.constraints))),
        ("prefers", spec.and_then(|spec| list(&spec.preferences))),
        ("only on", spec.and_then(|spec| list(&spec.only_nodes))),
        ("not on", spec.and_then(|spec| list(&spec.excluded_nodes))),
        ("hosts", array.and_then(|array| list(&array.hosts))),
        ("priority", priority.map(describe_priority)),
        ("see also", job.reason_code.map(|_| why)),
    ]
}

fn describe_priority(priority: &Priority) -> String {
    let nice = priority.nice;
    let first = match (priority.points, priority.ticket_share) {
        (Some(points), _) => format!("{points:.0} points; higher goes first"),
        (None, Some(share)) => format!("ticket share {share:.4}; lower goes first"),
        (None, None) => "in the order of submission".into(),
    };
    let mut lines = vec![first];
    lines.extend(priority.factors.iter().map(|factor| {
        let name = format::sanitize(&factor.name.replace('_', " "));
        format!(
            "{name:10} {:6.0} = {:.3} x {}",
            factor.points, factor.value, factor.weight
        )
    }));
    lines.extend((nice > 0).then(|| match priority.points {
        Some(_) => format!("{:10} {:6}", "nice", -i32::from(nice)),
        None => format!("after all jobs with a nice value below {nice}"),
    }));
    if priority.is_fallback {
        lines.push("a program orders the jobs; these points count only while it fails".into());
    }
    lines.join("\n")
}

/// One line for each mount, and one for each step with its result in the last attempt.
fn step_fields(job: &Job) -> [Field; 2] {
    let lines = |lines: Vec<String>| (!lines.is_empty()).then(|| lines.join("\n"));
    let mounts = job.spec.iter().flat_map(|spec| &spec.mounts);
    let mounts = mounts.map(|it| format::sanitize(&format!("{} at {}", it.path, it.target)));
    let result = |index: usize| job.attempts.last()?.steps.get(index);
    let steps = job.spec.iter().flat_map(|spec| &spec.init_steps);
    let steps = (steps.enumerate()).map(|(index, step)| step_line(index + 1, step, result(index)));
    [
        ("mounts", lines(mounts.collect())),
        ("steps", lines(steps.collect())),
    ]
}

/// For example `2. make check (in gcc:14): exit code 1, ignored`.
fn step_line(number: usize, step: &InitStep, result: Option<&InitStepResult>) -> String {
    let command = command(&JobRequest {
        argv: step.argv.clone(),
        entrypoint: step.entrypoint.clone(),
        ..JobRequest::default()
    });
    let image = step.image.as_deref().map(format::sanitize);
    let image = image.map(|image| format!(" (in {image})"));
    let result = match result.map(|result| result.exit_code) {
        None => String::new(),
        Some(None) => ": ended".into(),
        Some(Some(code)) if code != 0 && step.ignore_error => {
            format!(": exit code {code}, ignored")
        }
        Some(Some(code)) => format!(": exit code {code}"),
    };
    format!("{number}. {command}{}{result}", image.unwrap_or_default())
}
