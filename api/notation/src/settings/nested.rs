//! The settings of quotas and access lists, which are parts of several objects.

use api_types::projects::{AccessList, Quota};
use serde::Deserialize;
use serde_json::json;

use crate::declaration::Kind::{Count, Cpus, Flag, Hours, List, Size, Text};
use crate::declaration::json::set;
use crate::declaration::{Declaration, Merge, Merged, Section, option, section, table};
use crate::format;

table!(QuotaTable, Quota, LIMITS);

const QUOTA: Section = section(1, "In all projects together");

const LIMITS: &[Declaration] = &[
    option("cpu", "cpu", Cpus)
        .help("Total CPUs of running jobs")
        .help_per_user("Total CPUs of a user's running jobs, or none")
        .heading("Limits (none removes a limit)")
        .limit()
        .field(QUOTA, 1, "CPUs")
        .or("no limit")
        .hint("Of all running jobs."),
    option("mem", "memory_bytes", Size)
        .help("Total memory of running jobs, for example 64G")
        .help_per_user("Total memory of a user's running jobs, for example 64G, or none")
        .limit()
        .field(QUOTA, 2, "Memory")
        .or("no limit")
        .hint("For example 64G."),
    option("gpus", "gpus", Count)
        .help("Total GPUs of running jobs")
        .help_per_user("Total GPUs of a user's running jobs, or none")
        .limit()
        .field(QUOTA, 3, "GPUs")
        .or("no limit"),
    option("licenses", "licenses", Count)
        .help("Total licenses of running jobs, of any name")
        .help_per_user("Total licenses of a user's running jobs, of any name, or none")
        .limit()
        .field(QUOTA, 4, "Licenses")
        .or("no limit"),
    option("running-jobs", "running_jobs", Count)
        .help("Number of running jobs")
        .help_per_user("Number of running jobs per user, or none")
        .limit()
        .field(QUOTA, 5, "Running jobs")
        .or("no limit"),
    option("pending-jobs", "pending_jobs", Count)
        .help("Number of pending jobs; further submissions are rejected")
        .help_per_user("Number of pending jobs per user, or none")
        .limit()
        .field(QUOTA, 6, "Pending jobs")
        .or("no limit"),
    option("core-hours", "core_hours", Hours)
        .help("Allocated core hours within the time window set by `goctl admin policy`")
        .help_per_user("Allocated core hours per user, or none")
        .limit()
        .field(QUOTA, 7, "Core-hours")
        .or("no limit")
        .hint("Within the usage window."),
    option("memory-gib-hours", "memory_gib_hours", Hours)
        .help("Allocated GiB hours of memory within the same time window")
        .help_per_user("Allocated GiB hours of memory per user, or none")
        .limit()
        .field(QUOTA, 8, "GiB-hours")
        .or("no limit")
        .hint("Within the usage window."),
    option("gpu-hours", "gpu_hours", Hours)
        .help("Allocated GPU hours within the same time window")
        .help_per_user("Allocated GPU hours per user, or none")
        .limit()
        .field(QUOTA, 9, "GPU-hours")
        .or("no limit")
        .hint("Within the usage window."),
    option("disk", "disk_bytes", Size)
        .help(
            "Total size of job directories, including the disk limits of running jobs; for \
             example 500G",
        )
        .help_per_user("Total size of a user's job directories, for example 500G, or none")
        .limit()
        .field(QUOTA, 10, "Disk")
        .or("no limit")
        .hint("Of all job directories."),
];

/// Declares a quota. With a prefix for its options, it is the default quota of users.
pub(super) const fn quota(prefix: &'static str, path: &'static str, form: Section) -> Declaration {
    option(prefix, path, Text)
        .not_shown()
        .field(form, 0, "")
        .parts(quota_parts)
}

/// Declares an access list with the options `--PREFIX-everyone`, `-users` and `-projects`. Its
/// help continues the words "Allow all users".
pub(super) const fn access(prefix: &'static str, path: &'static str, form: Section) -> Declaration {
    option(prefix, path, Text)
        .shown(|list| Some(format::access(&AccessList::deserialize(list).ok()?)))
        .field(form, 0, "")
        .parts(access_parts)
}

fn quota_parts(quota: &Declaration) -> Vec<Declaration> {
    let mut limits: Vec<_> = LIMITS.iter().map(|limit| part(quota, *limit)).collect();
    if !quota.name.is_empty() {
        for limit in &mut limits {
            limit.help = limit.help_per_user.unwrap_or(limit.help);
            limit.heading = None;
        }
    }
    limits
}

fn access_parts(list: &Declaration) -> Vec<Declaration> {
    let names = |key, help, label| {
        part(list, option(key, key, List))
            .help(joined(joined(help, " ", list.help), ", ", "or none"))
            .merged(allow_listed)
            .field(list.field.section, 1, label)
    };
    let users = names("users", "Allow only these users", "Users");
    let projects = names("projects", "Allow only jobs of these projects", "Projects");
    let everyone = part(list, option("everyone", "everyone", Flag))
        .help(joined("Allow all users", " ", list.help))
        .conflicts(vec![users.name, projects.name].leak())
        .merged(allow_everyone)
        .field(list.field.section, 2, "Everyone")
        .hint("Otherwise only those listed.");
    vec![everyone, users, projects]
}

fn allow_everyone(merge: &mut Merge<'_>) -> Merged {
    set(merge.object, parent(merge.option.path), json!({}));
    merge.store()
}

fn allow_listed(merge: &mut Merge<'_>) -> Merged {
    merge.remove(&format!("{}.everyone", parent(merge.option.path)));
    merge.store()
}

fn parent(path: &str) -> &str {
    path.rsplit_once('.').map_or("", |(parent, _)| parent)
}

/// Moves a declaration below the name, path and section of an object.
fn part(object: &Declaration, mut member: Declaration) -> Declaration {
    member.name = joined(object.name, "-", member.name);
    member.path = joined(object.path, ".", member.path);
    member.field.section = object.field.section;
    member.not_shown()
}

/// Leaks the result: clap needs static names, and a process expands each table only once.
fn joined(first: &'static str, separator: &str, second: &'static str) -> &'static str {
    match (first, second) {
        ("", only) | (only, "") => only,
        _ => format!("{first}{separator}{second}").leak(),
    }
}
