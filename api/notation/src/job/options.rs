//! Job options, as typed with `goctl submit` and written in `#GO` lines.
//!
//! Doc comments of fields are the help texts of `goctl`.

mod container_reuse;
mod gpus_and_licenses;
mod notify;
mod paths;
mod placement;
mod retry;

use std::path::PathBuf;

use api_types::files::staging::{Input, Output};
use api_types::jobs::request::{JobRequest, Network, PullPolicy, SecretRef, VolumeMount};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, CommandFactory, FromArgMatches, Parser};
use jiff::Timestamp;
use jiff::tz::TimeZone;

pub use self::container_reuse::ReuseOptions;
pub use self::gpus_and_licenses::{GpusAndLicenses, license_count};
pub use self::notify::{Events, NotifyOptions, events};
pub use self::paths::PathOptions;
pub use self::placement::PlacementOptions;
pub use self::retry::RetryOptions;
use super::{Client, EntriesFormat};
use crate::parse;
use crate::parse::enums::{network, pull};
use crate::parse::update::{Update, Words, clearable, count, or_none, text_or_none, words};
use crate::usage_error::UsageError;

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
    /// Memory limit, for example 512M or 8G [default: the queue's, else 1G]
    #[arg(long = "mem", alias = "memory", value_name = "SIZE", value_parser = parse::memory)]
    pub memory_bytes: Option<u64>,
    /// GPUs and licenses.
    #[command(flatten)]
    pub gpus_and_licenses: GpusAndLicenses,
    /// Labels, whole nodes and gangs.
    #[command(flatten)]
    pub placement: PlacementOptions,
    /// Time limit, for example 90s, 2h or 1h30m [default: that of the queue]
    #[arg(long = "time", value_name = "TIME", value_parser = time_limit)]
    pub time_limit_seconds: Option<TimeLimit>,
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
    /// Entry point: words such as '/bin/sh -c'; none; or image, to run scripts and sessions
    /// through that of the image too
    #[arg(long, value_name = "WORDS", value_parser = entrypoint)]
    pub entrypoint: Option<Words>,
    /// The directory and the streams of the program.
    #[command(flatten)]
    pub paths: PathOptions,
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
    /// At the end, copy a file or directory from the working directory to VOLUME/PATH or a URL.
    /// Repeatable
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

/// The value of `--time`.
#[derive(Clone, Debug)]
pub struct TimeLimit {
    seconds: Update<u64>,
    /// It was written as a bare number, which means minutes to Slurm.
    number: Option<u64>,
}

/// The value of `--begin`; without either field for `none`.
#[derive(Clone, Debug, Default)]
pub struct Begin {
    /// A time as it was typed; without an offset, it is in the time zone of the client.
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

/// Parses lines of job options. It is expensive to create, and cheap to use again.
pub struct LineParser(clap::Command);

impl Default for LineParser {
    fn default() -> LineParser {
        LineParser(DirectiveLine::command())
    }
}

impl LineParser {
    /// The names of all options, without `--`.
    pub fn long_names(&self) -> impl Iterator<Item = &str> {
        self.0.get_arguments().filter_map(clap::Arg::get_long)
    }

    /// The option that a key of a job file names: by its name, or by the field that it sets.
    pub(super) fn option_of_key(&self, key: &str) -> Option<&clap::Arg> {
        let name = key.replace('_', "-");
        self.0.get_arguments().find(|option| {
            let aliases = option.get_all_aliases().unwrap_or_default();
            // The field `entries` has the lines, and its option names a file.
            option.get_id() == key && key != "entries"
                || option.get_long() == Some(&name)
                || aliases.contains(&&*name)
        })
    }

    /// Parses the words of one line.
    ///
    /// # Errors
    /// Returns an error if a word is not a job option or a valid value.
    pub fn parse(&mut self, words: &[String]) -> Result<JobOptions, UsageError> {
        let matches = self.0.try_get_matches_from_mut(words);
        let options = matches.and_then(|matches| JobOptions::from_arg_matches(&matches));
        options.map_err(|error| UsageError::from(&error))
    }
}

impl JobOptions {
    /// Applies the options to a request. Single values replace those of the request, lists are
    /// extended, and `none` removes either.
    ///
    /// # Errors
    /// Returns an error if `client` lacks a variable or file that an option refers to.
    pub fn apply(self, request: &mut JobRequest, client: &dyn Client) -> Result<(), UsageError> {
        self.warn(client);
        self.apply_scheduling(request, client)?;
        self.retry.apply(request);
        self.gpus_and_licenses.apply(request);
        self.placement.apply(request);
        self.paths.apply(request);
        for (name, value) in self.env {
            let value = value.map_or_else(|| client.variable(&name), Ok)?;
            request.env.insert(name, value);
        }
        request.name = self.name.or(request.name.take());
        request.image = self.image.or(request.image.take());
        request.pull = self.pull.or(request.pull);
        request.cpu = self.cpu.or(request.cpu);
        request.memory_bytes = self.memory_bytes.or(request.memory_bytes);
        let time_limit = self.time_limit_seconds.map(|limit| limit.seconds);
        request.time_limit_seconds = Update::apply(time_limit, request.time_limit_seconds);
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

    /// Warns of values that are easily meant as something else.
    fn warn(&self, client: &dyn Client) {
        if let Some(number) = self
            .time_limit_seconds
            .as_ref()
            .and_then(|limit| limit.number)
        {
            client.warn(&format!(
                "--time {number} means {number} seconds: write {number}s, or {number}m for minutes"
            ));
        }
        for input in &self.inputs {
            if let Update::Set(Input { source, path, .. }) = input
                && source.starts_with("http")
                && may_be_cut(source, path)
            {
                client.warn(&format!(
                    "--input: `{path}` names the file; if it is part of the URL, append `:`"
                ));
            }
        }
    }

    /// Applies the options that say which tasks a job has and when they may start.
    fn apply_scheduling(
        &self,
        request: &mut JobRequest,
        client: &dyn Client,
    ) -> Result<(), UsageError> {
        if let Some(array) = &self.array {
            request.max_running.take_if(|_| array.contains('%'));
            (request.array, request.only_tasks) = (Some(array.clone()), None);
        }
        if let Some(path) = &self.entries {
            request.entries = client.entries(path, EntriesFormat::Lines)?;
        }
        if let Some(path) = &self.from_json {
            request.entries = client.entries(path, EntriesFormat::Json)?;
        }
        if !self.dependency.is_empty() {
            let mut conditions = Vec::new();
            Update::apply_all(self.dependency.clone(), &mut conditions, Vec::push);
            request.dependency = (!conditions.is_empty()).then(|| conditions.join(","));
        }
        request.max_running = self.max_running.or(request.max_running);
        request.max_failures = Update::apply(self.max_failures, request.max_failures);
        if let Some(begin) = self.begin_at.clone() {
            let at = begin.at.map(|text| begin_time(&text, &client.time_zone()));
            let invalid = |what| UsageError::new(format!("--begin: {what}")).field("--begin");
            request.begin_at = at.transpose().map_err(invalid)?.map(|at| at.to_string());
            request.begin_delay_seconds = begin.delay_seconds;
        }
        request.hold |= self.hold;
        Ok(())
    }
}

/// Parses a local time, a delay such as `+2h` or `now+2h`, or `none`.
fn begin(text: &str) -> Result<Begin, String> {
    let mut begin = Begin::default();
    match text.trim_start_matches("now").strip_prefix('+') {
        Some(delay) => begin.delay_seconds = Some(parse::seconds(delay)?),
        None if matches!(text, "none" | "now") => {}
        None => begin.at = Some(begin_time(text, &TimeZone::UTC).map(|_| text.into())?),
    }
    Ok(begin)
}

fn begin_time(text: &str, zone: &TimeZone) -> Result<Timestamp, String> {
    // `parse_time` also accepts durations, and counts them back from the time that it is given.
    let is_duration = parse::seconds(text.trim_start_matches('-')).is_ok();
    let at = parse::parse_time(text, Timestamp::UNIX_EPOCH, zone).ok();
    let at = at.filter(|_| !is_duration);
    at.ok_or_else(|| "use for example +2h, 2026-11-01 or 2026-11-01T12:00".into())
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

/// True if the name of an input could also be the end of its URL, as in `/log-12:30.txt`.
fn may_be_cut(url: &str, name: &str) -> bool {
    let end = name.rsplit_once(['.', '/']).map(|(_, end)| end);
    let is_plain = name.is_empty() || end.is_some_and(|end| end.starts_with(char::is_alphabetic));
    name.starts_with(char::is_numeric) || url.contains('?') && !is_plain
}

fn time_limit(text: &str) -> Result<TimeLimit, String> {
    Ok(TimeLimit {
        seconds: or_none(parse::positive_seconds)(text)?,
        number: text.trim().parse().ok(),
    })
}

fn entrypoint(text: &str) -> Result<Words, String> {
    match text {
        "" | "none" => Ok(Words(vec![String::new()])),
        "image" => Ok(Words(vec!["{image}".into()])),
        _ => words(text),
    }
}

fn port(text: &str) -> Result<u16, String> {
    let port = text.parse().ok().filter(|port| *port > 0);
    port.ok_or_else(|| format!("`{text}` is not a port: use 1 to 65535"))
}
