//! Job options: their declarations, and the functions of the irregular ones.

mod array;
mod begin;
mod staging;

use api_types::jobs::request::{JobRequest, SecretRef, VolumeMount};
use api_types::notifications::NotifyEvent;
use clap::{Args, FromArgMatches};
use serde_json::{Value, json};

pub use self::array::declared_columns;
use self::array::{merge_array, merge_entries, merge_rows, sheet_option};
use self::begin::{begin, merge_begin, write_begin};
use self::staging::{merge_inputs, write_input, write_output};
use crate::client::{Client, EntriesFormat};
use crate::declaration::Kind::{
    Choice, Count, Counts, Cpus, Flag, Integer, Lines, List, Name, Off, PositiveSeconds, Seconds,
    Size, Text, Time, Variant,
};
use crate::declaration::{
    Changes, Declaration, Merge, Merged, NUMBER, Parsed, Section, Table, option, section, table,
};
use crate::usage_error::UsageError;
use crate::{format, parse, sizing};

/// The job options of a command line or a `#GO` line. The cluster chooses the other values.
pub type JobOptions = Changes<JobTable>;

table!(JobTable, JobRequest, OPTIONS);

/// The fields that the submit form places one by one.
pub const MAIN: Section = section(0, "");
/// The fields below the script. The sections with a heading are folded while they are empty.
pub const RESOURCES: Section = section(1, "");
/// The fields for arrays.
pub const ARRAY: Section = section(2, "Array of tasks");
const FILES: Section = section(3, "Inputs and outputs");
const ENVIRONMENT: Section = section(4, "Environment and tags");
const START: Section = section(5, "Dependencies and start");
const NOTIFICATIONS: Section = section(6, "Notifications");
const FAILURES: Section = section(7, "Retries and stopping");
const NODES: Section = section(8, "Nodes and licenses");
/// The fields for the container.
pub const CONTAINER: Section = section(9, "Container");
/// The fields for interactive jobs.
pub const TERMINAL: Section = section(10, "Interactive");

const PULL: &[(&str, &str)] = &[
    ("missing", "If missing"),
    ("always", "Always"),
    ("never", "Never"),
];
const PLACEMENTS: &[(&str, &str)] = &[("pack", "The fullest"), ("spread", "The emptiest")];
const NETWORKS: &[(&str, &str)] = &[("none", "None"), ("bridge", "Bridge"), ("host", "Host")];
const REQUEUE: &[(&str, &str)] = &[("requeue", "Requeue it"), ("no-requeue", "Do not")];
const EXIT_AFTER_SIGNAL: &[(&str, &str)] = &[
    ("saved", "The state is saved"),
    ("done", "The work is done"),
];
const REUSE: &[(&str, &str)] = &[("fresh", "Always new"), ("warm", "Reuse for equal jobs")];

const OPTIONS: &[Declaration] = &[
    option("name", "name", Name)
        .help("Name of the job")
        .short('n')
        .aliases(&["job-name"])
        .heading("Name and image")
        .field(MAIN, 1, "Name")
        .or("from the script"),
    option("image", "image", Name)
        .help("Container image, for example debian:12, or ./Dockerfile to build it here")
        .short('i')
        .value_name("IMAGE")
        .field(MAIN, 2, "Image")
        .hint("For example debian:12"),
    option("pull", "pull", Choice(PULL))
        .help("Pull the image before running: missing, always, never")
        .value_name("WHEN")
        .field(CONTAINER, 1, "Pull the image"),
    option("save-image", "save_image", Name)
        .help("If the job succeeds, store its container as your image NAME; needs --root")
        .value_name("NAME")
        .clearable()
        .field(CONTAINER, 16, "Save the container as image"),
    option("cpu", "cpu", Cpus)
        .heading("Resources")
        .help("Number of CPUs, for example 2 or 0.5 [default: 1]")
        .aliases(&["cpus", "cpus-per-task"])
        .field(RESOURCES, 1, "CPUs")
        .or("1"),
    option("mem", "memory_bytes", Size)
        .help(
            "Memory limit, for example 512M or 8G. auto, or auto:MAX: as similar tasks needed; a \
             task may then run twice [default: the queue's, else 1G]",
        )
        .aliases(&["memory"])
        .parsed(|text| sizing::parse(text, parse::memory))
        .merged(|merge| sizing::merge(merge, "auto_memory"))
        .written(|job| sizing::write(Size, job.auto_memory, job.memory_bytes))
        .field(RESOURCES, 2, "Memory")
        .or("the queue's, or 1G")
        .hint("With auto, a task may run twice"),
    option("gpus", "gpus", Text)
        .help("Number of GPUs, and optionally their model, for example 1 or 2:a100 [default: 0]")
        .value_name("COUNT[:MODEL]")
        .parsed(gpus)
        .merged(merge_gpus)
        .written(write_gpus)
        .field(RESOURCES, 4, "GPUs")
        .hint("For example 1 or 2:a100"),
    option("gpu-mem", "gpu_memory_bytes", Size)
        .help("Use only GPUs with at least this much memory, for example 40G")
        .clearable()
        .field(NODES, 7, "Memory of each GPU")
        .hint("At least; for example 40G"),
    option("gpu-share", "gpu_share_bytes", Size)
        .help("Take this much memory of one GPU, and share it with such jobs, for example 6G")
        .clearable()
        .field(NODES, 7, "Share of one GPU")
        .hint("Its memory; for example 6G"),
    option("scratch", "scratch_bytes", Size)
        .help("Reserve this much of the node's disk at $TMPDIR, for example 200G")
        .clearable()
        .field(FILES, 6, "Scratch space")
        .hint("At $TMPDIR; for example 200G"),
    option("resource", "resources", Counts)
        .help("Take what the site counts on each node, for example fpga or fpga:2. Repeatable")
        .value_name("NAME[:COUNT]")
        .repeatable()
        .clearable()
        .clap(|arg| arg.value_delimiter(','))
        .parsed(parse::license)
        .field(NODES, 8, "Resources of the node")
        .hint("One per line: fpga or fpga:2"),
    option("only-nodes", "only_nodes", List)
        .heading("Choice of nodes")
        .help("Run only on nodes with these names")
        .field(NODES, 9, "Only these nodes"),
    option("exclude-nodes", "excluded_nodes", List)
        .help("Do not run on nodes with these names")
        .field(NODES, 10, "Not these nodes"),
    option("license", "licenses", Counts)
        .heading("Resources")
        .help(
            "Wait for licenses that the cluster counts, for example matlab or matlab:2. \
             Repeatable",
        )
        .short('L')
        .aliases(&["licenses"])
        .value_name("NAME[:COUNT]")
        .repeatable()
        .clearable()
        .clap(|arg| arg.value_delimiter(','))
        .parsed(parse::license)
        .field(NODES, 3, "Licenses")
        .hint("One per line: matlab or matlab:2"),
    option("constraint", "constraints", Name)
        .heading("Choice of nodes")
        .help(
            "Run only on nodes with this label: ssd, '!ssd', 'ssd|nvme', 'arch=arm64|amd64', \
             'rack!=r1'. Repeatable",
        )
        .short('C')
        .value_name("LABEL")
        .repeatable()
        .clearable()
        .merged(|merge| merge.replace_items(Value::eq))
        .field(NODES, 4, "Required labels")
        .hint("One per line: ssd, !ssd, arch=arm64"),
    option("prefer", "preferences", Name)
        .help("Use a node with this label if one has room, otherwise another. Repeatable")
        .value_name("LABEL")
        .repeatable()
        .clearable()
        .merged(|merge| merge.replace_items(Value::eq))
        .field(NODES, 5, "Preferred labels")
        .hint("One per line"),
    option("exclusive", "exclusive", Flag)
        .help("Use a whole node, and be charged for it; --cpu and --mem are its minimum size")
        .clap(|arg| arg.overrides_with("no-exclusive"))
        .field(NODES, 6, "Use whole nodes, and be charged for them"),
    option("no-exclusive", "exclusive", Off)
        .help("Share the node with other jobs (default)")
        .clap(|arg| arg.overrides_with("exclusive")),
    option("placement", "placement", Choice(PLACEMENTS))
        .help(
            "Use the fullest node with room (pack) or the emptiest (spread) [default: set by the \
             administrators]",
        )
        .value_name("STRATEGY")
        .field(NODES, 2, "Node to choose"),
    option("nodes", "nodes", Count)
        .help(
            "Start one task on each of this many nodes, all together; --cpu and --mem apply to \
             each",
        )
        .short('N')
        .clearable()
        .field(NODES, 1, "Number of nodes")
        .or("1"),
    option("first-node-only", "first_node_only", Flag)
        .help("With --nodes: run the program once, and let its srun or mpirun use all nodes")
        .field(NODES, 11, "Run the program only on the first node"),
    option("no-api", "no_api", Flag)
        .heading("Container")
        .help("Keep the job from calling the cluster as you, with goctl or sbatch")
        .field(CONTAINER, 13, "Keep the job from calling the cluster"),
    option("full-api", "full_api", Flag)
        .help(
            "Let the job reach all your files, volumes and secrets with goctl, also where jobs are \
             confined. --no-api takes precedence",
        )
        .field(
            CONTAINER,
            14,
            "Let the job reach all your data through the cluster",
        ),
    option("time", "time_limit_seconds", PositiveSeconds)
        .heading("Time and failures")
        .help(
            "Time limit, for example 90s, 2h or 1h30m. auto, or auto:LIMIT: also estimate the \
             runtime, to start sooner [default: that of the queue]",
        )
        .parsed(|text| sizing::parse(text, parse::positive_seconds))
        .written(|job| sizing::write(PositiveSeconds, job.auto_time, job.time_limit_seconds))
        .limit()
        .merged(merge_time)
        .field(RESOURCES, 3, "Time limit")
        .hint("For example 90m, 2h or auto"),
    option("grace", "grace_period_seconds", Seconds)
        .help(
            "Time between SIGTERM and SIGKILL when the job is stopped, for example 2m [default: \
             30s]",
        )
        .field(FAILURES, 7, "Time to stop")
        .or("30s"),
    option("signal", "signal", Name)
        .help("Send a signal some seconds before the time limit, for example USR1@60")
        .value_name("NAME@SECONDS")
        .clearable()
        .field(FAILURES, 6, "Warning signal")
        .hint("Before the time limit: USR1@60"),
    option(
        "exit-after-signal",
        "exit_after_signal",
        Choice(EXIT_AFTER_SIGNAL),
    )
    .help(
        "What exit code 0 means after --signal: the state is saved and the attempt has timed \
             out, or the work is done. Required with --checkpoint",
    )
    .value_name("MEANING")
    .field(FAILURES, 11, "Exit code 0 after the warning signal"),
    option("allow-oom-kills", "allow_oom_kills", Flag)
        .help("Let a task succeed although one of its processes was killed for lack of memory")
        .field(FAILURES, 12, "Accept processes that are killed for memory"),
    option("requeue", "requeue", Flag)
        .help(
            "Requeue the job if it is preempted or its node goes down; only for jobs that may run \
             more than once (default in preemptible queues)",
        )
        .clap(|arg| arg.overrides_with("no-requeue"))
        .field(FAILURES, 5, "If its node fails")
        .field_kind(Choice(REQUEUE)),
    option("no-requeue", "requeue", Off)
        .help(
            "Never requeue the job; wait for its node to return (default in other queues). If \
             given, --mem auto starts no task twice either",
        )
        .clap(|arg| arg.overrides_with("requeue")),
    option("debug", "debug", Flag)
        .help("Keep the container of a failed task for ten minutes, to enter it with goctl exec")
        .field(FAILURES, 8, "Keep a failed container for ten minutes"),
    option("retry", "retry", Name)
        .help(
            "Retry each task up to COUNT times; 0: never. Causes: node, image, input, oom, \
             timeout, exit, exit=CODE, for example 3:oom,exit=75 [default causes: \
             node,image,oom,exit]",
        )
        .value_name("COUNT[:CAUSES]")
        .clearable()
        .merged(merge_retry)
        .field(FAILURES, 1, "Retries")
        .hint("3, or with causes: 3:oom,exit=75"),
    option("checkpoint", "checkpoint", Name)
        .help(
            "Give the next attempt of a task this file or folder as the last one left it, also on \
             another node. Use it with --requeue or --retry",
        )
        .value_name("PATH")
        .clearable()
        .field(FAILURES, 9, "Checkpoint")
        .hint("A file or folder that the next attempt gets as the last one left it"),
    option(
        "checkpoint-time",
        "checkpoint_time_seconds",
        PositiveSeconds,
    )
    .help("Time for copying the checkpoint after an attempt, at most 15m [default: 5m]")
    .field(FAILURES, 10, "Time to copy it")
    .or("5m"),
    option("retry-delay", "retry_delay_seconds", PositiveSeconds)
        .help("Time before the first retry; it doubles with each further one [default: 10s]")
        .field(FAILURES, 2, "First retry after")
        .or("10s"),
    option("retry-mem", "retry_memory_factor", Text)
        .help(
            "Multiply the memory of a task that is retried after it ran out of memory, for \
             example 2x",
        )
        .value_name("FACTOR")
        .clearable()
        .parsed(|text| Ok(json!(factor(text)?)))
        .merged(merge_retry_memory)
        .field(FAILURES, 3, "Multiply memory by")
        .hint("If it ran out, for example 2x"),
    option("retry-mem-max", "retry_memory_max_bytes", Size)
        .help("Do not let the memory grow beyond this size, for example 64G")
        .clearable()
        .parsed(|text| Ok(json!(parse::memory(text)?)))
        .field(FAILURES, 4, "Up to")
        .hint("For example 64G"),
    option("env", "env", Text)
        .heading("Container")
        .help("Set an environment variable; without a value, copy the current one. Repeatable")
        .short('e')
        .value_name("NAME[=VALUE]")
        .repeatable()
        .parsed(|text| Ok(json!(parse::assignment(text)?)))
        .merged(merge_variables)
        .written(write_variables)
        .field(ENVIRONMENT, 1, "Variables")
        .hint("One per line: NAME=VALUE, without quotes"),
    option("volume", "volumes", Text)
        .heading("Files and packages")
        .help("Mount a volume or a directory in it. Repeatable, once for each volume")
        .short('v')
        .value_name("NAME[/SUB/PATH][:ro]")
        .repeatable()
        .clearable()
        .parsed(|text| Ok(json!(parse::volume(text)?)))
        .merged(|merge| merge.replace_items(is_same_directory))
        .written(|job| job.volumes.iter().map(write_volume).collect())
        .field(FILES, 3, "Directories of volumes")
        .hint("Mounted in place of the whole volume; one per line: NAME/SUB/PATH[:ro]"),
    option("tag", "tags", Name)
        .heading("Queue and order")
        .help("Add a tag; none removes all tags. Repeatable")
        .value_name("TAG")
        .repeatable()
        .clearable()
        .field(ENVIRONMENT, 3, "Tags")
        .hint("One per line, to find the job later"),
    option("project", "project", Name)
        .help("Project to charge the job to [default: your default project, else default]")
        .field(MAIN, 3, "Project"),
    option("queue", "queue", Name)
        .help("Queue to submit to [default: default]")
        .aliases(&["partition"])
        .field(MAIN, 4, "Queue"),
    option("network", "network", Choice(NETWORKS))
        .heading("Container")
        .help(
            "Connect the container to a network: none, bridge, host [default: set by the \
             administrators]",
        )
        .field(CONTAINER, 2, "Network"),
    option("root", "run_as_root", Flag)
        .help("Run as root in the container, if permitted")
        .field(CONTAINER, 12, "Run as root"),
    option("fresh", "container_reuse", Variant("fresh"))
        .help("Start a new container for each task (default, except for arrays)")
        .clap(|arg| arg.overrides_with("warm"))
        .field(CONTAINER, 3, "Container")
        .field_name("reuse")
        .field_kind(Choice(REUSE)),
    option("warm", "container_reuse", Variant("warm"))
        .help("Start faster, in a container that has run an equal job of yours")
        .clap(|arg| arg.overrides_with("fresh")),
    option("entrypoint", "entrypoint", Text)
        .help(
            "Entry point: words such as '/bin/sh -c'; none; or image, to run scripts and sessions \
             through that of the image too",
        )
        .value_name("WORDS")
        .parsed(entrypoint)
        .written(|job| Vec::from_iter(job.entrypoint.as_deref().map(format::shell_line)))
        .field(CONTAINER, 4, "Entry point")
        .or("that of the image"),
    option("workdir", "workdir", Name)
        .help(
            "Start the program in this directory of the container [default: the working \
             directory]",
        )
        .value_name("DIR")
        .clearable()
        .field(CONTAINER, 6, "Start in")
        .or("the working directory"),
    option("stdin", "stdin", Name)
        .help("Read the standard input from this file in the container")
        .value_name("FILE")
        .clearable()
        .field(CONTAINER, 7, "Read input from")
        .hint("A file in the container"),
    option("stdout", "stdout", Name)
        .help(
            "Write the standard output to this file in the container; {job}, {task} and {node} \
             are replaced",
        )
        .value_name("FILE")
        .clearable()
        .field(CONTAINER, 8, "Copy output to")
        .hint("For example out-{task}.txt"),
    option("stderr", "stderr", Name)
        .help(
            "Write the standard error to this file in the container, which may be that of \
             --stdout",
        )
        .value_name("FILE")
        .clearable()
        .field(CONTAINER, 9, "Copy errors to")
        .hint("May be the same file"),
    option("append-output", "append_output", Flag)
        .help("Append to the files of --stdout and --stderr instead of truncating them")
        .field(CONTAINER, 10, "Append to these files"),
    option("output-limit", "output_limit_bytes", Size)
        .help("Stop the job when its output exceeds this size, for example 100M")
        .clearable()
        .field(FILES, 4, "Log size limit")
        .hint("For example 100M"),
    option("secret", "secrets", Text)
        .help("Provide a secret as a file in /run/secrets (see goctl secret). Repeatable")
        .value_name("NAME[=FILE]")
        .repeatable()
        .clearable()
        .parsed(|text| Ok(json!(parse::secret(text)?)))
        .merged(|merge| merge.replace_items(is_same_file))
        .written(|job| job.secrets.iter().map(write_secret).collect())
        .field(ENVIRONMENT, 2, "Other secrets")
        .hint("Files in /run/secrets; one per line: NAME or NAME=FILE"),
    option("publish", "ports", Count)
        .help("Publish a TCP port of the container (goctl show prints its address). Repeatable")
        .short('p')
        .value_name("PORT")
        .repeatable()
        .clearable()
        .parsed(|text| Ok(json!(port(text)?)))
        .field(CONTAINER, 11, "Published ports")
        .hint("One TCP port per line"),
    option("web-port", "web_port", Count)
        .help("Port on which the job serves HTTP, for goctl app and the web UI to open")
        .value_name("PORT")
        .clearable()
        .parsed(|text| Ok(json!(port(text)?)))
        .field(CONTAINER, 15, "Web port")
        .hint("Only you can open it"),
    option("disk-limit", "disk_limit_bytes", Size)
        .help("Stop the job when its directory exceeds this size, for example 10G")
        .clearable()
        .field(FILES, 5, "Directory size limit")
        .hint("For example 10G"),
    option("upload", "uploads", Name)
        .heading("Files and packages")
        .help(
            "Put this file or folder of your computer into the working directory, as it is now; \
             .gitignore and .goignore apply inside folders. Repeatable",
        )
        .value_name("PATH")
        .repeatable()
        .clearable(),
    option("environment", "environment", Name)
        .help(
            "Install the packages of this file once, for all jobs that name it: requirements.txt, \
             environment.yml, uv.lock or pixi.lock",
        )
        .value_name("FILE")
        .clearable(),
    option("results-of", "results_of", Text)
        .help(
            "Wait for a job (ID, last, name:NAME), and take this path from it, laid out as by \
             --download. With 12_{task}:PATH, each task takes only its own sample, and with \
             12_{row.COLUMN}:PATH all that have its value in that column. Repeatable",
        )
        .value_name("JOB:PATH[:TARGET]")
        .repeatable()
        .clearable()
        .field(FILES, 7, "Results of earlier jobs")
        .hint("One per line, for example 12:out"),
    option("allow-missing-results", "allow_missing_results", Flag)
        .help("Start although tasks of --results-of have failed, or have not written the path")
        .field(FILES, 8, "Start although some of these results are missing"),
    option("allow-failed-results", "allow_failed_results", Flag)
        .help("Take the files of unsuccessful tasks of --results-of too, such as a checkpoint")
        .field(FILES, 9, "Take the files of unsuccessful tasks too"),
    option("allow-empty-results", "allow_empty_results", Flag)
        .help("Start although succeeded tasks of --results-of have no file at the path")
        .field(FILES, 10, "Accept succeeded tasks without a file"),
    option("allow-outdated-results", "allow_outdated_results", Flag)
        .help("Take the results of --results-of although newer ones have replaced them")
        .field(FILES, 10, "Accept outdated results"),
    option("pass-on-results", "pass_on_results", Flag)
        .help("Count the files of --results-of that this job leaves in place among its results")
        .field(FILES, 11, "Pass on the files that this job leaves in place"),
    option("keep", "keep", Text)
        .help(
            "Store this file or folder with the logs, code and environment when the job has \
             finished, so that they outlive its nodes; . is all that it writes. Repeatable",
        )
        .value_name("PATH")
        .repeatable()
        .clearable()
        .field(FILES, 12, "Results to keep")
        .hint("One file or folder per line. They stay until you remove them."),
    option("keep-on", "keep_on", Name)
        .help(
            "Keep the paths of --keep on a volume, as plain files in a folder for each job and \
             sample. Later jobs read them there",
        )
        .value_name("VOLUME/PATH")
        .clearable()
        .field(FILES, 13, "Keep them on a volume")
        .hint("For large results, for example nas/study"),
    option("input", "inputs", Text)
        .help(
            "Before the start, fetch https://HOST/PATH, s3+https://HOST/BUCKET/KEY?secret=NAME or \
             VOLUME/PATH into the working directory; {task} is the index of the task, and \
             {row.COLUMN} a value of its row. Repeatable",
        )
        .value_name("SOURCE[:PATH]")
        .repeatable()
        .clearable()
        .parsed(|text| Ok(json!(parse::staging::input(text)?)))
        .merged(merge_inputs)
        .written(|job| job.inputs.iter().map(write_input).collect())
        .field(FILES, 1, "Inputs")
        .hint("Fetched before the start; one per line: https://HOST/PATH or VOLUME/PATH"),
    option("output", "outputs", Text)
        .help(
            "At the end, copy a file or directory from the working directory to VOLUME/PATH or a \
             URL. Repeatable",
        )
        .value_name("PATH:VOLUME/PATH")
        .repeatable()
        .clearable()
        .parsed(|text| Ok(json!(parse::staging::output(text)?)))
        .written(|job| job.outputs.iter().map(write_output).collect())
        .field(FILES, 2, "Outputs")
        .hint("Copied at the end; one per line: PATH:VOLUME/PATH"),
    option("output-on-failure", "output_on_failure", Flag)
        .help("Let the outputs of an unsuccessful task replace existing files too")
        .field(FILES, 14, "Let failed tasks replace earlier outputs"),
    option("nice", "nice", Integer(i64::MIN, i64::MAX))
        .heading("Queue and order")
        .help(
            "Subtract 0 to 10000 points from the priority, so that other jobs start first \
             [default: 0]",
        )
        .field(START, 3, "Lower the priority by")
        .hint("0 to 10000 points"),
    option("notify", "notify", List)
        .heading("Notifications")
        .help(
            "Send a notification at these events: begin, end, fail, time50, time80, time90 \
             (percent of the time limit), idle, all (begin and end), none",
        )
        .aliases(&["mail-type"])
        .value_name("EVENTS")
        .parsed(|text| Ok(json!(parse::events(text)?)))
        .written(|job| Vec::from_iter(job.notify.as_deref().map(write_events)))
        .field(NOTIFICATIONS, 1, "Notify at")
        .hint("With commas: begin, end, fail, time50, time80, time90, idle"),
    option("mail-user", "mail_user", Name)
        .help(
            "Send mail to this address [default: that of your account, unless --webhook is given]",
        )
        .value_name("ADDRESS")
        .clearable()
        .field(NOTIFICATIONS, 2, "Mail to")
        .or("my account's address"),
    option("webhook", "webhook", Name)
        .help("Send notifications to the webhook in this secret (see goctl secret set --webhook)")
        .value_name("SECRET")
        .clearable()
        .merged(merge_webhook)
        .field(NOTIFICATIONS, 3, "Webhook")
        .hint("The name of its secret"),
    option("array", "array", Text)
        .heading("Many tasks")
        .help(
            "Run one task per index: 0-99, 1-10:2 or 1,4,7; with %10 at the end, at most 10 at \
             once",
        )
        .short('a')
        .value_name("INDICES")
        .merged(merge_array)
        .field(ARRAY, 1, "Indices")
        .hint("0-99 or 1,4,7; see $GO_TASK_ID"),
    option("each-row", "rows", Lines)
        .help(
            "Run one task per row of this sample sheet (CSV, TSV or xlsx), with its columns as \
             variables",
        )
        .value_name("FILE")
        .conflicts(&["each-line", "from-json"])
        .file()
        .merged(merge_rows),
    sheet_option("worksheet", Text)
        .help("Read this worksheet of --each-row, by name or number [default: the first]")
        .value_name("NAME"),
    sheet_option("header-row", NUMBER)
        .help("The line or row of --each-row with the names of the columns; 0 if it has none")
        .value_name("N"),
    sheet_option("separator", Text)
        .help("What separates the columns of --each-row: one character, tab, space or none")
        .value_name("CHAR"),
    sheet_option("sheet-keep", Text)
        .help(
            "Rules of --each-row to skip: comments, numbered-comments, headers, row-numbers, \
             short-rows, total, stored-values; or none",
        )
        .value_name("LIST"),
    option("each-line", "entries", Lines)
        .help("Run one task per line of this file; the task finds its line in $GO_ENTRY")
        .value_name("FILE")
        .file()
        .merged(|merge| merge_entries(merge, EntriesFormat::Lines)),
    option("from-json", "entries", Lines)
        .help(
            "Run one task per element of the JSON array in this file; the task finds it in \
             $GO_ENTRY",
        )
        .value_name("FILE")
        .conflicts(&["each-line"])
        .file()
        .merged(|merge| merge_entries(merge, EntriesFormat::Json)),
    option("max-running", "max_running", NUMBER)
        .help("Maximum number of tasks of the array that run at once [default: 0, no limit]")
        .value_name("COUNT")
        .field(ARRAY, 3, "Tasks at once")
        .or("no limit"),
    option("max-failures", "max_failures", Count)
        .help("Cancel the rest of the array once this many tasks have failed")
        .limit()
        .field(ARRAY, 4, "Cancel after failures")
        .or("never"),
    option("dependency", "dependency", Name)
        .heading("Queue and order")
        .help(
            "Wait for other jobs: afterok:12:13, afternotok:12, afterany:12, after:12+MINUTES, \
             aftercorr:12, singleton; join them with , (and) or ? (or). Repeatable (and)",
        )
        .short('d')
        .value_name("CONDITIONS")
        .repeatable()
        .clearable()
        .merged(merge_dependency)
        .field(START, 1, "After other jobs")
        .hint("afterok:12:13 or afterany:12")
        .field_kind(Text),
    option("begin", "begin_at", Time)
        .help("Do not start before this time: +2h, 2026-11-01, 2026-11-01T12:00")
        .value_name("WHEN")
        .parsed(begin)
        .merged(merge_begin)
        .written(write_begin)
        .field(START, 2, "Not before")
        .hint("+2h or 2026-11-01T12:00"),
    option("hold", "hold", Flag)
        .help("Do not start until `goctl release`")
        .field(START, 4, "Hold until I release it"),
];

/// Parses lines of job options. It is expensive to create, and cheap to use again.
pub struct LineParser(clap::Command);

impl Default for LineParser {
    fn default() -> LineParser {
        let line = clap::Command::new("#GO")
            .no_binary_name(true)
            .disable_help_flag(true)
            .args_override_self(true);
        LineParser(JobOptions::augment_args(line))
    }
}

impl LineParser {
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
    pub fn apply(&self, request: &mut JobRequest, client: &dyn Client) -> Result<(), UsageError> {
        if self.touches("entries") || self.touches("rows") {
            *request = self.applied(json!(request), client)?;
        } else if !self.is_empty() {
            // No other option reads these lists, which would be slow as JSON.
            let entries = std::mem::take(&mut request.entries);
            let rows = std::mem::take(&mut request.rows);
            *request = self.applied(json!(request), client)?;
            (request.entries, request.rows) = (entries, rows);
        }
        remove_neutral_values(request);
        Ok(())
    }
}

/// One node means no gang, and a count of 0 means no license.
pub(super) fn remove_neutral_values(request: &mut JobRequest) {
    request.nodes.take_if(|nodes| *nodes == 1);
    request.licenses.retain(|_, count| *count > 0);
}

/// The option that stands for a field of [`JobRequest`]: the first one that sets the field. No
/// option stands for an enum that has a flag for each variant.
pub(super) fn of_field(field: &str) -> Option<&'static Declaration> {
    JobTable::options().find(|option| option.path == field && !matches!(option.kind, Variant(_)))
}

fn gpus(text: &str) -> Parsed {
    let (count, model) = match text.split_once(':') {
        Some((count, model)) => (count, Some(model.to_owned())),
        None if text == "none" => ("0", None),
        None => (text, None),
    };
    let count = count
        .parse::<u32>()
        .ok()
        .filter(|_| model.as_deref() != Some(""));
    let count = count.ok_or("use a number, or a number and a model, for example 2:a100")?;
    Ok(json!({"count": count, "model": model}))
}

fn merge_gpus(merge: &mut Merge<'_>) -> Merged {
    if merge.value()["count"] == 0 {
        merge.object["gpu_share_bytes"] = serde_json::Value::Null;
    }
    merge.object["gpu_model"] = merge.value()["model"].clone();
    merge.set(merge.value()["count"].clone())
}

fn write_gpus(job: &JobRequest) -> Vec<String> {
    Vec::from_iter(job.gpus.map(|count| match &job.gpu_model {
        Some(model) => format!("{count}:{model}"),
        None => count.to_string(),
    }))
}

/// Warns of a bare number, which means minutes to Slurm.
fn merge_time(merge: &mut Merge<'_>) -> Merged {
    if let (_, Some(limit)) = sizing::split(&merge.typed.to_string_lossy())
        && let Ok(number) = limit.trim().parse::<u64>()
    {
        merge.client.warn(&format!(
            "--time {number} means {number} seconds: write {number}s, or {number}m for minutes"
        ));
    }
    sizing::merge(merge, "auto_time")
}

/// `0` is the same as `none`. Both also remove the values that require retries.
fn merge_retry(merge: &mut Merge<'_>) -> Merged {
    // The cause `node` overrides an earlier `--no-requeue`, such as that of a rerun's job.
    if merge.object["requeue"] == false && !merge.has("no-requeue") {
        merge.remove("requeue");
    }
    if merge.value().is_null() || merge.value() == "0" {
        merge.remove("retry_delay_seconds");
        merge.remove("retry_memory_factor");
        merge.remove("retry_memory_max_bytes");
        return merge.set(Value::Null);
    }
    merge.store()
}

/// Parses `2x`, `1.5x` or `2`.
fn factor(text: &str) -> Result<f64, String> {
    let factor = text.strip_suffix('x').unwrap_or(text).parse::<f64>().ok();
    let factor = factor.filter(|factor| factor.is_finite());
    factor.ok_or_else(|| "use a factor, for example 2x or 1.5x".into())
}

fn merge_retry_memory(merge: &mut Merge<'_>) -> Merged {
    if merge.value().is_null() {
        merge.remove("retry_memory_max_bytes");
    }
    merge.store()
}

fn merge_variables(merge: &mut Merge<'_>) -> Merged {
    for assignment in merge.values {
        let (name, value): (String, Option<String>) = serde_json::from_value(assignment.clone())?;
        let value = value.map_or_else(|| merge.client.variable(&name), Ok)?;
        merge.object["env"][name] = value.into();
    }
    Ok(())
}

fn write_variables(job: &JobRequest) -> Vec<String> {
    job.env
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect()
}

/// Two directories of one volume both stay: the server rejects them for their common mount point.
fn is_same_directory(known: &Value, new: &Value) -> bool {
    known["name"] == new["name"] && known["sub_path"] == new["sub_path"]
}

fn write_volume(mount: &VolumeMount) -> String {
    let slash = if mount.sub_path.is_empty() { "" } else { "/" };
    let mode = if mount.read_only { ":ro" } else { "" };
    format!("{}{slash}{}{mode}", mount.name, mount.sub_path)
}

fn entrypoint(text: &str) -> Parsed {
    Ok(match text {
        "" | "none" => json!([""]),
        "image" => json!(["{image}"]),
        _ => parse::update::words(text)?.into(),
    })
}

/// Whether two secrets are mounted as the same file.
fn is_same_file(known: &Value, new: &Value) -> bool {
    known.get("file").or(known.get("name")) == new.get("file").or(new.get("name"))
}

fn write_secret(secret: &SecretRef) -> String {
    match secret.file.as_str() {
        "" => secret.name.clone(),
        file => format!("{}={file}", secret.name),
    }
}

fn port(text: &str) -> Result<u16, String> {
    let port = text.parse().ok().filter(|port| *port > 0);
    port.ok_or_else(|| format!("`{text}` is not a port: use 1 to 65535"))
}

fn write_events(events: &[NotifyEvent]) -> String {
    match events {
        [] => "none".into(),
        _ => Vec::from_iter(events.iter().map(|event| event.as_str())).join(","),
    }
}

fn merge_webhook(merge: &mut Merge<'_>) -> Merged {
    let is_removed = merge.value().is_null() && !merge.object["webhook"].is_null();
    if is_removed && merge.object["mail_user"].is_null() && !merge.has("notify") {
        // The events of a removed webhook would otherwise be sent as mail.
        merge.remove("notify");
    }
    merge.store()
}

/// The conditions after the last `none` of a line replace those of earlier lines.
fn merge_dependency(merge: &mut Merge<'_>) -> Merged {
    let values = merge
        .values
        .rsplit(Value::is_null)
        .next()
        .unwrap_or_default();
    let conditions: Vec<&str> = values.iter().filter_map(Value::as_str).collect();
    merge.set((!conditions.is_empty()).then(|| conditions.join(",")))
}
