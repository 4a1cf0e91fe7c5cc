//! Job options, as typed with `submit` and `run` and written in `#GO` lines.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use api_types::job_request::{JobRequest, Network, PullPolicy, SecretRef, VolumeMount};
use api_types::staging::{Input, Output};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Parser};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::container_reuse::ReuseOptions;
use super::gpus_and_licenses::GpusAndLicenses;
use super::notify::NotifyOptions;
use super::placement::PlacementOptions;
use super::retry::RetryOptions;
use crate::error::CliError;
use crate::parse::enums::{network, pull};
use crate::parse::selector::{Selector, parse_single};
use crate::parse::update::{Update, Words, clearable, count, or_none, text_or_none, words};
use crate::{entries, parse};

/// `goctl submit`.
#[derive(Args, Debug)]
#[command(override_usage = "goctl submit [OPTIONS] SCRIPT [ARG]...
       goctl submit [OPTIONS] -- COMMAND [ARG]...
       goctl submit [OPTIONS] --batch FILE")]
#[command(
    after_help = "A script can contain options in comment lines at its top:\n  \
    #GO --image debian:12 --cpu 2 --mem 4G --time 1h\nOptions on the command line take precedence, \
    but repeatable ones such as --tag add to the list. The value none restores the default, as in \
    --tag none or --time none. Sizes are binary: 8G is 8 GiB."
)]
pub struct Submit {
    /// Wait until the job finishes, and exit with its exit code
    #[arg(long, conflicts_with = "dry_run")]
    pub wait: bool,
    /// Print the job request without contacting the cluster
    #[arg(long)]
    pub dry_run: bool,
    /// Ask the cluster whether it would accept the job and when it would start; submit nothing
    #[arg(long, conflicts_with_all = ["wait", "dry_run", "batch", "idempotency_key"])]
    pub check: bool,
    /// Submit all jobs in the list `jobs` of this file, or none; `afterok:@0` names its first job.
    /// A `script` of one word is a file beside it. Job options apply to every job
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["wait", "wrap", "file", "argv", "dependency"])]
    pub batch: Option<PathBuf>,
    /// Program to run and job options.
    #[command(flatten)]
    pub job: JobArgs,
}

/// `goctl run`.
#[derive(Args, Debug)]
#[command(override_usage = "goctl run [OPTIONS] SCRIPT [ARG]...
       goctl run [OPTIONS] -- COMMAND [ARG]...")]
#[command(
    after_help = "Ctrl-C detaches from the job, which keeps running; a second Ctrl-C within two \
    seconds cancels the job."
)]
pub struct Run {
    /// Program to run and job options.
    #[command(flatten)]
    pub job: JobArgs,
}

/// `goctl rerun`.
#[derive(Args, Debug)]
#[command(
    after_help = "Tasks keep their indices, and the results of the old job stay. Omitted options \
    have the values of the old job. That includes its dependency and begin time, but not its \
    hold. Repeatable options such as --tag and --input add to the old list; -d and --output \
    replace it. Without --output, the old outputs are written again. The value none restores the \
    default, as in -d none, --input none or --time none. --gpus replaces the model too."
)]
pub struct Rerun {
    /// Job or tasks: 42, 42_7, '42_[1-5,9]', last, name:NAME or tag:TAG
    #[arg(value_parser = parse_single)]
    pub job: Selector,
    /// Run the finished tasks that neither succeeded nor were cancelled
    #[arg(long)]
    pub failed: bool,
    /// Run the cancelled tasks; can be combined with --failed
    #[arg(long)]
    pub cancelled: bool,
    /// Wait until the new job finishes, and exit with its exit code
    #[arg(long)]
    pub wait: bool,
    /// Idempotency key: submitting again with the same key within a day returns the same job
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    pub idempotency_key: Option<String>,
    /// Job options.
    #[command(flatten)]
    pub options: JobOptions,
}

/// Program to run and job options.
#[derive(Args, Clone, Debug, Default)]
pub struct JobArgs {
    /// Run this command line with /bin/sh instead of a script
    #[arg(long, value_name = "LINE", conflicts_with_all = ["argv", "file"])]
    pub wrap: Option<String>,
    /// Job file in TOML, YAML or JSON, as printed by `goctl show --spec`; - for standard input
    #[arg(short, long, conflicts_with = "argv")]
    pub file: Option<PathBuf>,
    /// Ignore #GO lines
    #[arg(long)]
    pub no_directives: bool,
    /// Idempotency key: submitting again with the same key within a day returns the same job
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    pub idempotency_key: Option<String>,
    /// Script to run and its arguments; - for standard input. After --: a program and its
    /// arguments, run without a shell
    #[arg(value_name = "SCRIPT", trailing_var_arg = true)]
    pub argv: Vec<String>,
    /// True if the words follow `--`.
    #[arg(skip)]
    pub is_command: bool,
    /// `docker run -t`: rejected with a hint to `goctl shell`.
    #[arg(short, long, hide = true)]
    pub tty: bool,
    /// `docker run --rm`: ignored, because containers are always removed.
    #[arg(long, hide = true)]
    pub rm: bool,
    /// Job options.
    #[command(flatten)]
    pub options: JobOptions,
}

impl JobArgs {
    /// Sets what clap does not report: whether `--` precedes the words, and whether `-it` was meant
    /// as in `docker run`, not as `--image t`.
    pub(super) fn set_raw_flags(&mut self, line: &[OsString]) {
        let (options, _) = line.split_at(line.len().saturating_sub(self.argv.len()));
        self.is_command = options.last().is_some_and(|word| word == "--");
        self.tty |= options.iter().any(|word| word == "-it");
    }
}

/// Job options. Each has the name of the field of [`JobRequest`] that it sets. The cluster chooses
/// defaults for omitted ones.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Job options")]
pub struct JobOptions {
    /// Name of the job
    #[arg(short, long, alias = "job-name", value_parser = NonEmptyStringValueParser::new())]
    pub name: Option<String>,
    /// Container image, for example debian:12
    #[arg(short, long, value_parser = NonEmptyStringValueParser::new())]
    pub image: Option<String>,
    /// Pull the image before running: missing, always, never
    #[arg(long, value_name = "WHEN", hide_possible_values = true, value_parser = pull())]
    pub pull: Option<PullPolicy>,
    /// Number of CPUs, for example 2 or 0.5 [default: 1]
    #[arg(long, aliases = ["cpus", "cpus-per-task"])]
    #[arg(value_name = "COUNT", value_parser = parse::cpus)]
    pub cpu: Option<f64>,
    /// Memory limit, for example 512M or 8G [default: 1G]
    #[arg(long = "mem", alias = "memory", value_name = "SIZE", value_parser = parse::memory)]
    pub memory_bytes: Option<u64>,
    /// GPUs and licenses.
    #[command(flatten)]
    pub gpus_and_licenses: GpusAndLicenses,
    /// Labels, whole nodes and gangs.
    #[command(flatten)]
    pub placement: PlacementOptions,
    /// Time limit, for example 90s, 2h or 1h30m [default: that of the queue]
    #[arg(long = "time", value_name = "TIME", value_parser = or_none(parse::positive_seconds))]
    pub time_limit_seconds: Option<Update<u64>>,
    /// Time between SIGTERM and SIGKILL when the job is stopped, for example 2m [default: 30s]
    #[arg(long = "grace", value_name = "TIME", value_parser = parse::seconds)]
    pub grace_period_seconds: Option<u64>,
    /// Send a signal some seconds before the time limit, for example USR1@60
    #[arg(long, value_name = "NAME@SECONDS", value_parser = text_or_none)]
    pub signal: Option<Update<String>>,
    /// Whether the job may be requeued.
    #[command(flatten)]
    pub requeue: Requeue,
    /// When failed tasks are retried.
    #[command(flatten)]
    pub retry: RetryOptions,
    /// Set an environment variable; without a value, copy the current one. Repeatable
    #[arg(short, long, value_name = "NAME[=VALUE]", value_parser = parse::assignment)]
    pub env: Vec<(String, Option<String>)>,
    /// Mount a volume or a directory in it. Repeatable, once for each volume
    #[arg(short, long = "volume", value_name = "NAME[/SUB/PATH][:ro]")]
    #[arg(value_parser = clearable(parse::volume))]
    pub volumes: Vec<Update<VolumeMount>>,
    /// Add a tag; none removes all tags. Repeatable
    #[arg(long = "tag", value_name = "TAG", value_parser = text_or_none)]
    pub tags: Vec<Update<String>>,
    /// Project to charge the job to [default: default]
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub project: Option<String>,
    /// Queue to submit to [default: default]
    #[arg(
        long,
        alias = "partition",
        value_name = "NAME",
        value_parser = NonEmptyStringValueParser::new()
    )]
    pub queue: Option<String>,
    /// Connect the container to a network: none, bridge, host [default: set by the administrators]
    #[arg(long, value_name = "MODE", hide_possible_values = true, value_parser = network())]
    pub network: Option<Network>,
    /// Run as root in the container, if permitted
    #[arg(long = "root")]
    pub run_as_root: bool,
    /// Whether tasks share containers.
    #[command(flatten)]
    pub reuse: ReuseOptions,
    /// Override the entry point of the image, for example '/bin/sh -c'
    #[arg(long, value_name = "WORDS", value_parser = words)]
    pub entrypoint: Option<Words>,
    /// Stop the job when its output exceeds this size, for example 100M
    #[arg(long = "output-limit", value_name = "SIZE", value_parser = clearable(parse::size))]
    pub output_limit_bytes: Option<Update<u64>>,
    /// Provide a secret as a file in /run/secrets (see goctl secret). Repeatable
    #[arg(long = "secret", value_name = "NAME[=FILE]", value_parser = clearable(parse::secret))]
    pub secrets: Vec<Update<SecretRef>>,
    /// Publish a TCP port of the container (goctl show prints its address). Repeatable
    #[arg(short, long = "publish", value_name = "PORT", value_parser = clearable(port))]
    pub ports: Vec<Update<u16>>,
    /// Stop the job when its directory exceeds this size, for example 10G
    #[arg(long = "disk-limit", value_name = "SIZE", value_parser = clearable(parse::size))]
    pub disk_limit_bytes: Option<Update<u64>>,
    /// Before the start, fetch https://HOST/PATH, s3+https://HOST/BUCKET/KEY?secret=NAME or
    /// VOLUME/PATH into the working directory; {task} is the index of the task. Repeatable
    #[arg(long = "input", value_name = "SOURCE[:PATH]")]
    #[arg(value_parser = clearable(parse::staging::input))]
    pub inputs: Vec<Update<Input>>,
    /// At the end, copy a file or directory from the working directory to a volume. Repeatable
    #[arg(long = "output", value_name = "PATH:VOLUME/PATH")]
    #[arg(value_parser = clearable(parse::staging::output))]
    pub outputs: Vec<Update<Output>>,
    /// Subtract 0 to 10000 points from the priority, so that other jobs start first [default: 0]
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    pub nice: Option<i64>,
    /// Notifications.
    #[command(flatten)]
    pub notify: NotifyOptions,
    /// Run one task per index: 0-99, 1-10:2 or 1,4,7; with %10 at the end, at most 10 at once
    #[arg(short, long, value_name = "INDICES")]
    pub array: Option<String>,
    /// Run one task per line of this file; the task finds its line in $GO_ENTRY
    #[arg(long = "each-line", value_name = "FILE")]
    pub entries: Option<PathBuf>,
    /// Run one task per element of the JSON array in this file; the task finds it in $GO_ENTRY
    #[arg(long, value_name = "FILE", conflicts_with = "entries")]
    pub from_json: Option<PathBuf>,
    /// Maximum number of tasks of the array that run at once [default: 0, no limit]
    #[arg(long, value_name = "COUNT")]
    pub max_running: Option<u32>,
    /// Cancel the rest of the array once this many tasks have failed
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub max_failures: Option<Update<u32>>,
    /// Wait for other jobs: afterok:12:13, afternotok:12, afterany:12, after:12+MINUTES,
    /// aftercorr:12, singleton; join them with , (and) or ? (or). Repeatable (and)
    #[arg(short, long, value_name = "CONDITIONS", value_parser = text_or_none)]
    pub dependency: Vec<Update<String>>,
    /// Do not start before this time: +2h, 2026-11-01, 2026-11-01T12:00
    #[arg(long = "begin", value_name = "WHEN", value_parser = begin)]
    pub begin_at: Option<Begin>,
    /// Do not start until `goctl release`
    #[arg(long)]
    pub hold: bool,
}

/// The value of `--begin`; without either field for `none`.
#[derive(Clone, Debug, Default)]
pub struct Begin {
    /// A time in RFC 3339.
    at: Option<String>,
    /// A delay. The server adds it to its clock, so that a repeated request stays the same.
    delay_seconds: Option<u64>,
}

/// Whether the job is requeued if it is preempted or its node goes down. The last option applies.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct Requeue {
    /// Requeue the job if it is preempted or its node goes down; only for jobs that may run more
    /// than once (default in preemptible queues)
    #[arg(long, overrides_with = "no_requeue")]
    pub requeue: bool,
    /// Never requeue the job; wait for its node to return (default in other queues)
    #[arg(long, overrides_with = "requeue")]
    pub no_requeue: bool,
}

impl Requeue {
    /// The value of the option; `None` if it was not given.
    pub fn value(self) -> Option<bool> {
        (self.requeue || self.no_requeue).then_some(self.requeue)
    }
}

/// One `#GO` line.
#[derive(Parser, Debug)]
#[command(name = "#GO", no_binary_name = true, disable_help_flag = true)]
#[command(args_override_self = true)]
pub struct DirectiveLine {
    /// Options of the line.
    #[command(flatten)]
    pub options: JobOptions,
}

impl JobOptions {
    /// Applies the options to a request. Single values replace those of the request, lists are
    /// extended, and `none` removes either. `variables` are the environment variables that
    /// `--env NAME` copies.
    ///
    /// # Errors
    /// Returns a usage error if `--env NAME` refers to an unset variable.
    pub fn apply(
        self,
        request: &mut JobRequest,
        variables: &BTreeMap<String, String>,
    ) -> Result<(), CliError> {
        self.apply_scheduling(request)?;
        self.retry.apply(request);
        self.gpus_and_licenses.apply(request);
        self.placement.apply(request);
        for (name, value) in self.env {
            let value = variable_value(&name, value, variables)?;
            request.env.insert(name, value);
        }
        request.name = self.name.or(request.name.take());
        request.image = self.image.or(request.image.take());
        request.pull = self.pull.or(request.pull);
        request.cpu = self.cpu.or(request.cpu);
        request.memory_bytes = self.memory_bytes.or(request.memory_bytes);
        request.time_limit_seconds =
            Update::apply(self.time_limit_seconds, request.time_limit_seconds);
        request.grace_period_seconds = self.grace_period_seconds.or(request.grace_period_seconds);
        request.signal = Update::apply(self.signal, request.signal.take());
        request.requeue = self.requeue.value().or(request.requeue);
        request.project = self.project.or(request.project.take());
        request.queue = self.queue.or(request.queue.take());
        request.network = self.network.or(request.network);
        request.run_as_root |= self.run_as_root;
        request.container_reuse = self.reuse.value().or(request.container_reuse);
        let entrypoint = self.entrypoint.map(|words| words.0);
        request.entrypoint = entrypoint.or(request.entrypoint.take());
        request.output_limit_bytes =
            Update::apply(self.output_limit_bytes, request.output_limit_bytes);
        request.disk_limit_bytes = Update::apply(self.disk_limit_bytes, request.disk_limit_bytes);
        request.nice = self.nice.or(request.nice);
        self.notify.apply(request);
        Update::apply_all(self.volumes, &mut request.volumes, add_volume);
        Update::apply_all(self.secrets, &mut request.secrets, add_secret);
        // An input replaces an earlier one with the same path, for example that of a `#GO` line.
        let is_replaced = |known: &Input| {
            let has_path = |input: &Update<Input>| match input {
                Update::Set(input) => input.path == known.path,
                Update::Clear => false,
            };
            !known.path.is_empty() && self.inputs.iter().any(has_path)
        };
        request.inputs.retain(|known| !is_replaced(known));
        Update::apply_all(self.inputs, &mut request.inputs, add_missing);
        Update::apply_all(self.outputs, &mut request.outputs, add_missing);
        Update::apply_all(self.ports, &mut request.ports, add_missing);
        Update::apply_all(self.tags, &mut request.tags, add_missing);
        Ok(())
    }

    /// Applies the options that say which tasks a job has and when they may start.
    fn apply_scheduling(&self, request: &mut JobRequest) -> Result<(), CliError> {
        if let Some(array) = &self.array {
            request.max_running.take_if(|_| array.contains('%'));
            (request.array, request.only_tasks) = (Some(array.clone()), None);
        }
        if let Some(path) = &self.entries {
            request.entries = entries::lines(path)?;
        }
        if let Some(path) = &self.from_json {
            request.entries = entries::json_elements(path)?;
        }
        if !self.dependency.is_empty() {
            let mut conditions = Vec::new();
            Update::apply_all(self.dependency.clone(), &mut conditions, Vec::push);
            request.dependency = (!conditions.is_empty()).then(|| conditions.join(","));
        }
        request.max_running = self.max_running.or(request.max_running);
        request.max_failures = Update::apply(self.max_failures, request.max_failures);
        if let Some(begin) = self.begin_at.clone() {
            (request.begin_at, request.begin_delay_seconds) = (begin.at, begin.delay_seconds);
        }
        request.hold |= self.hold;
        Ok(())
    }
}

/// The value of `--env NAME[=VALUE]`: the given one, or else that in `variables`.
///
/// # Errors
/// Returns a usage error if there is neither.
pub fn variable_value(
    name: &str,
    value: Option<String>,
    variables: &BTreeMap<String, String>,
) -> Result<String, CliError> {
    let value = value.or_else(|| variables.get(name).cloned());
    value.ok_or_else(|| {
        CliError::usage(format!("--env {name}: {name} is not set"))
            .field("--env")
            .hint(format!("use --env {name}=VALUE"))
    })
}

/// Parses a local time, a delay such as `+2h` or `now+2h`, or `none`.
fn begin(text: &str) -> Result<Begin, String> {
    let mut begin = Begin::default();
    let invalid = || "use for example +2h, 2026-11-01 or 2026-11-01T12:00".to_owned();
    match text.trim_start_matches("now").strip_prefix('+') {
        Some(delay) => begin.delay_seconds = Some(parse::seconds(delay)?),
        None if matches!(text, "none" | "now") => {}
        // `parse_time` also accepts durations, but counts them back from now.
        None if parse::seconds(text.trim_start_matches('-')).is_ok() => return Err(invalid()),
        None => {
            let at = parse::parse_time(text, Timestamp::now(), &TimeZone::system());
            begin.at = Some(at.map_err(|_| invalid())?.to_string());
        }
    }
    Ok(begin)
}

/// Two directories of one volume would have the same mount point: the server rejects them.
fn add_volume(volumes: &mut Vec<VolumeMount>, volume: VolumeMount) {
    volumes.retain(|known| (&known.name, &known.sub_path) != (&volume.name, &volume.sub_path));
    volumes.push(volume);
}

fn add_secret(secrets: &mut Vec<SecretRef>, secret: SecretRef) {
    secrets.retain(|known| file_name(known) != file_name(&secret));
    secrets.push(secret);
}

/// The name of the file that a secret is mounted as.
fn file_name(secret: &SecretRef) -> String {
    match secret.file.as_str() {
        "" => secret.name.clone(),
        file => file.to_owned(),
    }
}

fn add_missing<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

fn port(text: &str) -> Result<u16, String> {
    let port = text.parse().ok().filter(|port| *port > 0);
    port.ok_or_else(|| format!("`{text}` is not a port: use 1 to 65535"))
}
