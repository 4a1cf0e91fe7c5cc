//! The settings of the objects that have a name: projects, queues, users and volumes.

use api_types::files::volume::VolumeRequest;
use api_types::projects::{DefaultMemory, ProjectRequest, QueueRequest};
use api_types::users::UserRequest;
use serde::Deserialize;
use serde_json::{Value, json};

use super::nested::{access, quota};
use crate::declaration::Kind::{
    Choice, Count, Cpus, Flag, Integer, List, Off, PositiveSeconds, Size, Text, YesNo,
};
use crate::declaration::json::set;
use crate::declaration::{
    Declaration, Merge, Merged, NUMBER, Section, form_only, option, section, summary, table,
};
use crate::format;
use crate::parse::update;
use crate::usage_error::UsageError;

table!(ProjectTable, ProjectRequest, PROJECT);
table!(QueueTable, QueueRequest, QUEUE);
table!(UserTable, UserRequest, USER);
table!(VolumeTable, VolumeRequest, VOLUME);

const GENERAL: Section = section(1, "General");
const QUOTA: Section = section(2, "Quota of all members together");

const PROJECT: &[Declaration] = &[
    option("description", "description", Text)
        .help("Description of the project")
        .field(GENERAL, 1, "Description"),
    option("open-to-all", "open_to_all", YesNo)
        .help("Allow all users to charge jobs to the project; =no: only members")
        .clap(yes_if_bare)
        .line("open to")
        .shown(|is_open| either(is_open, "everyone", "its members"))
        .field(GENERAL, 4, "Open to all users")
        .hint("Otherwise to its members."),
    summary("managers", |project| Some(List.show(&project["managers"]))),
    summary("members", |project| Some(List.show(&project["members"]))),
    option("jobs-shared", "jobs_shared", YesNo)
        .help("Allow members to see each other's jobs; =no: only their own")
        .clap(yes_if_bare)
        .line("jobs")
        .shown(|shared| either(shared, "visible to all members", "visible to their owner"))
        .field(GENERAL, 5, "Members see each other's jobs"),
    option("close", "closed", Flag)
        .help("Reject new jobs")
        .conflicts(&["open"])
        .line("state")
        .shown(|is_closed| either(is_closed, "closed", "open"))
        .field(GENERAL, 6, "Closed")
        .hint("It rejects new jobs."),
    option("open", "closed", Off).help("Accept new jobs"),
    option("priority", "priority", Integer(0, 100))
        .help("Priority from 0 to 100; a factor of the priority of its jobs [initially: 50]")
        .field(GENERAL, 2, "Priority")
        .or("50")
        .hint("From 0 to 100."),
    option("shares", "shares", Integer(1, u32::MAX as i64))
        .help("Weight in fair share, relative to other projects [initially: 1]")
        .field(GENERAL, 3, "Shares")
        .or("1")
        .hint("Its weight in fair share."),
    quota("", "quota", QUOTA),
];

const STATE: Section = section(2, "State");
const JOB_LIMITS: Section = section(3, "Limits of a job");
const MEMORY: Section = section(4, "Jobs that request no memory");
const USER_LIMITS: Section = section(5, "Limits of a user");
const SUBMITTERS: Section = section(6, "Who may submit jobs");

const QUEUE: &[Declaration] = &[
    option("description", "description", Text)
        .help("Description of the queue")
        .field(GENERAL, 1, "Description"),
    summary("state", queue_state),
    summary("jobs", |queue| Some(Count.show(&queue["jobs"]))),
    access("", "access", SUBMITTERS).line("open to"),
    option("close", "closed", Flag)
        .help("Reject new jobs")
        .conflicts(&["open"])
        .not_shown()
        .field(STATE, 1, "Closed")
        .hint("It rejects new jobs."),
    option("open", "closed", Off).help("Accept new jobs"),
    option("stop", "stopped", Flag)
        .help("Stop starting jobs")
        .aliases(&["stopped"])
        .conflicts(&["start"])
        .not_shown()
        .field(STATE, 2, "Stopped")
        .hint("It starts no jobs."),
    option("start", "stopped", Off).help("Start jobs again"),
    option("priority", "priority", Integer(0, 100))
        .help("Priority from 0 to 100; a factor of the priority of its jobs [initially: 50]")
        .field(GENERAL, 2, "Priority")
        .or("50")
        .hint("From 0 to 100."),
    option("preemptible", "preemptible", YesNo)
        .help(
            "Stop its jobs when those of a queue with a higher priority need their resources; \
             =no: never",
        )
        .clap(yes_if_bare)
        .shown(|is_set| either(is_set, "by queues with a higher priority", ""))
        .field(STATE, 3, "Preemptible")
        .hint("Its jobs are stopped for those of a queue with a higher priority."),
    summary("time", time_limits),
    option("max-time", "max_time_limit_seconds", PositiveSeconds)
        .help("Maximum time limit of a job, for example 24h, or none")
        .limit()
        .merged(merge_max_time)
        .not_shown()
        .field(JOB_LIMITS, 1, "Longest time")
        .or("no limit")
        .hint("For example 24h."),
    option(
        "default-time",
        "default_time_limit_seconds",
        PositiveSeconds,
    )
    .help("Default time limit of a job, for example 1h; none: the maximum")
    .limit()
    .not_shown()
    .field(JOB_LIMITS, 2, "Default time")
    .or("the longest"),
    option("max-cpu", "max_cpu", Cpus)
        .help("Maximum number of CPUs per job, or none")
        .limit()
        .line("cpu")
        .shown(|max| Some(format!("at most {} per job", format::cpus(max.as_f64()?))))
        .field(JOB_LIMITS, 3, "CPUs")
        .or("no limit"),
    option("max-mem", "max_memory_bytes", Size)
        .help("Maximum memory per job, for example 64G, or none")
        .limit()
        .line("mem")
        .shown(|max| Some(format!("at most {} per job", format::size(max.as_u64()?))))
        .field(JOB_LIMITS, 4, "Memory")
        .or("no limit")
        .hint("For example 64G."),
    summary("default mem", |queue| {
        format::default_memory(DefaultMemory::deserialize(&queue["default_memory"]).ok()?)
    }),
    option("default-mem", "default_memory.per_job_bytes", Size)
        .help("Memory of a job that requests none, for example 4G, or none")
        .limit()
        .not_shown()
        .field(MEMORY, 2, "Default per job")
        .hint("The larger one counts. Without either, a job gets 1G."),
    option("default-mem-per-cpu", "default_memory.per_cpu_bytes", Size)
        .help("The same for each of its CPUs, for example 2G, or none; the larger default counts")
        .limit()
        .not_shown()
        .field(MEMORY, 1, "Default per CPU")
        .hint("For example 2G."),
    option("auto-mem", "auto_memory", YesNo)
        .help("Give --mem auto to jobs that request no memory, so they may run twice; =no: do not")
        .clap(yes_if_bare)
        .shown(|is_set| either(is_set, "for jobs that request none", ""))
        .field(MEMORY, 3, "Automatic by default")
        .hint("Jobs that request none may then run twice."),
    option("auto-time", "auto_time", YesNo)
        .help("Give --time auto to jobs that request no time limit; =no: do not")
        .clap(yes_if_bare)
        .shown(|is_set| either(is_set, "for jobs that request none", ""))
        .field(JOB_LIMITS, 5, "Estimate runtimes by default"),
    option("max-running-per-user", "max_running_per_user", Count)
        .help("Maximum number of running jobs per user, or none")
        .limit()
        .line("running")
        .shown(per_user)
        .field(USER_LIMITS, 1, "Running jobs")
        .or("no limit"),
    option("max-pending-per-user", "max_pending_per_user", Count)
        .help("Maximum number of pending jobs per user, or none")
        .limit()
        .line("pending")
        .shown(per_user)
        .field(USER_LIMITS, 2, "Pending jobs")
        .or("no limit"),
];

const ROLES: &[(&str, &str)] = &[
    ("user", "user"),
    ("operator", "operator"),
    ("admin", "admin"),
];

const USER: &[Declaration] = &[
    option("role", "role", Choice(ROLES))
        .help("Role: user, operator, admin")
        .value_name("ROLE"),
    option("uid", "uid", NUMBER)
        .help("User ID (UID) that jobs run as")
        .value_name("UID")
        .clap(|arg| arg.requires("gid")),
    option("gid", "gid", NUMBER)
        .help("Group ID (GID) that jobs run as")
        .value_name("GID")
        .clap(|arg| arg.requires("uid")),
    option("shared-uid", "shared_uid", Flag)
        .help("Accept that it has no user ID of its own, and so shares its files with others"),
    option("groups", "groups", List)
        .help("Supplementary group IDs of jobs, or none")
        .value_name("GID,GID")
        .parsed(|text| Ok(json!(update::groups(text)?))),
    option("home", "home", Text)
        .help("Home directory on the nodes, or none")
        .value_name("DIR")
        .parsed(|text| Ok(json!(update::home(text)?))),
    option("mail", "mail", Text)
        .help("Email address, or none")
        .value_name("ADDRESS")
        .parsed(|text| Ok(json!(update::mail(text)?))),
    form_only("disabled", Flag),
];

const PATHS: Section = section(1, "Paths");
const MOUNTERS: Section = section(2, "Who may mount it");

const VOLUME: &[Declaration] = &[
    option("path", "host_path", Text)
        .help("Directory on the nodes; $USER, $UID and $PROJECT are replaced with those of the job")
        .value_name("DIR")
        .file()
        .merged(merge_absolute_path)
        .field(PATHS, 1, "Directory on the nodes")
        .hint("$USER, $UID and $PROJECT are replaced by those of the job.")
        .required(),
    option("mount", "mount_path", Text)
        .help("Mount point in the container")
        .value_name("DIR")
        .file()
        .merged(merge_absolute_path)
        .field(PATHS, 2, "Path in the container")
        .required(),
    option("rw", "writable", Flag)
        .help("Mount the volume read-write")
        .field(PATHS, 3, "Jobs may write to it"),
    option("ro", "writable", Off)
        .help("Mount the volume read-only (the default for a new volume)")
        .conflicts(&["rw"]),
    option("node", "node", Text)
        .help("Node whose files inputs, outputs and cp use if nodes differ; '' for none")
        .value_name("NODE")
        .field(PATHS, 4, "Node of inputs and outputs")
        .hint("Only needed if nodes have different files."),
    option("assume-shared", "assume_shared", YesNo)
        .help("Take all nodes to see the same files, whatever the cluster finds")
        .clap(yes_if_bare)
        .field(PATHS, 5, "Assume that all nodes see the same files"),
    option("create-dirs", "create_dirs", YesNo)
        .help("Let nodes create the directory of each user, for a path with $USER or $UID")
        .clap(yes_if_bare)
        .field(PATHS, 6, "Create the directory of each user"),
    option("trust-times", "trust_times", YesNo)
        .help("Take a large input with the same size and time for unchanged")
        .clap(yes_if_bare)
        .field(PATHS, 7, "Compare large inputs only by size and time"),
    access("", "access", MOUNTERS),
];

/// The settings that a response has beside its `spec`. A head keeps them if a request omits them.
pub const QUEUE_ADDITIONS: [&str; 3] = ["default_memory", "auto_memory", "auto_time"];

/// The request that leaves a queue as it is.
pub fn queue_request(queue: &Value) -> Value {
    let mut request = queue["spec"].clone();
    for key in QUEUE_ADDITIONS {
        set(&mut request, key, queue[key].clone());
    }
    request
}

/// Accepts `--option` for `--option=yes`.
fn yes_if_bare(arg: clap::Arg) -> clap::Arg {
    arg.num_args(0..=1)
        .require_equals(true)
        .default_missing_value("yes")
}

fn either(flag: &Value, if_set: &str, otherwise: &str) -> Option<String> {
    Some(if flag.as_bool()? { if_set } else { otherwise }.into())
}

fn queue_state(queue: &Value) -> Option<String> {
    let sentence = match (queue["closed"] == true, queue["stopped"] == true) {
        (false, false) => "open: accepts and starts jobs",
        (true, false) => "closed: rejects new jobs, starts pending ones",
        (false, true) => "stopped: accepts new jobs, starts none",
        (true, true) => "closed and stopped: rejects new jobs, starts none",
    };
    Some(sentence.into())
}

fn time_limits(queue: &Value) -> Option<String> {
    let max = queue["max_time_limit_seconds"].as_u64();
    let default = format::duration(queue["default_time_limit_seconds"].as_u64().or(max)?);
    Some(match max.map(format::duration) {
        Some(max) => format!("at most {max} per job, default {default}"),
        None => format!("default {default}"),
    })
}

/// Lowers a default time limit that exceeds the new maximum.
fn merge_max_time(merge: &mut Merge<'_>) -> Merged {
    if let Some(max) = merge.value().as_u64()
        && merge.object["default_time_limit_seconds"].as_u64() > Some(max)
    {
        merge.object["default_time_limit_seconds"] = max.into();
    }
    merge.store()
}

fn per_user(max: &Value) -> Option<String> {
    Some(format!("at most {} per user", max.as_u64()?))
}

fn merge_absolute_path(merge: &mut Merge<'_>) -> Merged {
    let path = merge.file();
    let problem = match path.to_str() {
        Some(text) if path.is_absolute() => return merge.set(text),
        Some(_) => "is not an absolute path",
        None => "is not valid UTF-8",
    };
    let option = format!("--{}", merge.option.name);
    let error = UsageError::new(format!("{option} {} {problem}", path.display()));
    Err(error.field(option).hint("use a path that starts with /"))
}
