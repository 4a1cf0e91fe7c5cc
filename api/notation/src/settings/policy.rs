//! The settings of the cluster policy: jobs, timeouts, retention and the scheduler.

use api_types::cluster::policy::{JobPolicy, Retention, Timeouts};
use api_types::cluster::safety::SafetyPolicy;
use api_types::cluster::web::WebPolicy;
use api_types::files::upload::SoftwarePolicy;
use api_types::scheduling::policy::SchedulerPolicy;
use serde_json::{Value, json};

use super::nested::{access, quota};
use crate::declaration::Kind::{
    Choice, Counts, ImageRules, Integer, List, Millis, Name, Seconds, Size, Text, YesNo,
};
use crate::declaration::json::get;
use crate::declaration::{
    Declaration, NUMBER, Parsed, Section, form_only, option, section, summary, table,
};
use crate::{format, parse};

table!(JobPolicyTable, JobPolicy, JOBS);
table!(SoftwareTable, SoftwarePolicy, SOFTWARE);
table!(WebTable, WebPolicy, WEB);
table!(SafetyTable, SafetyPolicy, SAFETY);
table!(TimeoutTable, Timeouts, TIMEOUTS);
table!(RetentionTable, Retention, RETENTION);
table!(SchedulerTable, SchedulerPolicy, SCHEDULER);

const USER_QUOTA: Section = section(1, "Quota of each user who has no other").tab("Quotas");
const QUOTAS: Section = section(2, "All quotas").tab("Quotas");
const ATTEMPT: Section = section(1, "Limits of an attempt").tab("Jobs");
const IDLE: Section = section(2, "Jobs that do not use their CPUs or GPUs").tab("Jobs");
const NODES: Section = section(3, "Nodes and licenses").tab("Jobs");
const SLURM: Section = section(4, "Jobs from sbatch and srun").tab("Jobs");
const NETWORK: Section = section(1, "Networks").tab("Permissions");
const BRIDGE: Section = section(2, "Who may use the bridge network").tab("Permissions");
const HOST: Section = section(3, "Who may use the host network").tab("Permissions");
const PUBLISH: Section = section(4, "Who may publish ports").tab("Permissions");
const ROOT: Section = section(5, "Who may run jobs as root").tab("Permissions");
const ROOT_JOBS: Section = section(6, "Jobs that run as root").tab("Permissions");
const JOB_CALLS: Section = section(7, "Jobs that call the cluster").tab("Permissions");
const IMAGES: Section = section(1, "Images that jobs may use").tab("Images");

const ACTIONS: &[(&str, &str)] = &[("wait", "waits"), ("fail", "fails")];
const NETWORKS: &[(&str, &str)] = &[("none", "none"), ("bridge", "bridge"), ("host", "host")];
const ROOT_VOLUMES: &[(&str, &str)] = &[("read-only", "read-only"), ("denied", "denied")];
const JOB_APIS: &[(&str, &str)] = &[("confined", "confined"), ("full", "full")];
const PLACEMENTS: &[(&str, &str)] = &[("pack", "pack"), ("spread", "spread")];

const JOBS: &[Declaration] = &[
    quota("user", "user_quota", USER_QUOTA),
    option("usage-window-days", "usage_window_days", Integer(1, 366))
        .help(
            "Number of days over which core and GiB hours are summed, including today [initially: \
             30]",
        )
        .value_name("DAYS")
        .line("window")
        .shown(|days| Some(format!("{} days, including today", days.as_u64()?)))
        .field(QUOTAS, 1, "Usage window")
        .or("30")
        .hint("Days over which hours are summed."),
    option("on-quota-exceeded", "on_quota_exceeded", Choice(ACTIONS))
        .help("Action if starting a pending job would exceed a limit: wait, fail")
        .value_name("ACTION")
        .shown(quota_action)
        .field(QUOTAS, 2, "A job that would exceed a quota"),
    option("drain-after-failures", "drain_after_failures", NUMBER)
        .help(
            "Drain a node that fails this many attempts in a row for each of two users; 0: never \
             [initially: 3]",
        )
        .value_name("COUNT")
        .line("drain-after")
        .shown(|count| or_never(count, |count| format!("{count} failures in a row")))
        .field(NODES, 1, "Drain a node after")
        .or("3")
        .hint("Failures in a row for each of two users. 0: never."),
    option("default-network", "default_network", Choice(NETWORKS))
        .help("Default network of jobs: none, bridge")
        .line("network")
        .field(NETWORK, 2, "Default network")
        .field_kind(Choice(&[("none", "none"), ("bridge", "bridge")])),
    option("license", "licenses", Counts)
        .help(
            "Number of licenses that jobs may use at once, for example matlab:10; 0 removes the \
             name. Repeatable",
        )
        .repeatable()
        .parsed(license_count)
        .not_shown()
        .field(NODES, 2, "Licenses")
        .hint("How many may be in use at once, for example matlab:10, gurobi:2."),
    access("bridge", "bridge_access", BRIDGE).help("to use the bridge network"),
    access("host-network", "host_network_access", HOST).help("to use the host network"),
    access("root", "root_access", ROOT).help("to run as root in the container"),
    option("root-volumes", "root_volumes", Choice(ROOT_VOLUMES))
        .help("Volume access of jobs that run as root: read-only, denied")
        .field(ROOT_JOBS, 1, "Volumes")
        .hint("Root can read all files in a volume, whatever their permissions."),
    form_only("image_rules", ImageRules)
        .line("images")
        .shown(image_rules)
        .field(IMAGES, 1, "Rules")
        .or("all images are allowed")
        .hint(
            "One per line, for example: allow docker.io/library/*, or: deny *:latest. The first \
             rule that matches decides. An image that matches none is denied.",
        ),
    summary("licenses", |jobs| Some(Counts.show(&jobs["licenses"]))),
    option("output-limit", "output_limit_bytes", Size)
        .help("Maximum output of an attempt, for example 1G, or none")
        .limit()
        .field(ATTEMPT, 1, "Output")
        .or("no limit")
        .hint("For example 1G."),
    option("disk-limit", "disk_limit_bytes", Size)
        .help("Maximum size of an attempt's directory, for example 100G, or none")
        .limit()
        .field(ATTEMPT, 2, "Job directory")
        .or("no limit"),
    access("publish", "publish_access", PUBLISH).help("to publish ports"),
    option("suspend-keeps-cpu", "suspend_keeps_cpu", YesNo)
        .help("Whether suspended jobs keep their CPUs from other jobs: yes, no [initially: no]")
        .value_name("BOOL")
        .field(ATTEMPT, 5, "Suspended jobs keep their CPUs"),
    option("max-suspend-time", "max_suspend_seconds", Seconds)
        .help("Time for which users may suspend an attempt; 0: only operators may [initially: 24h]")
        .field(ATTEMPT, 4, "Suspension")
        .or("1d")
        .hint("0: only operators may suspend."),
    option("max-extension", "max_extension_seconds", Seconds)
        .help(
            "Time that a job may request in addition to its time limit, with $GO_EXTEND \
             [initially: 0]",
        )
        .field(ATTEMPT, 3, "Extension")
        .or("0")
        .hint("Time that it may add to its limit."),
    option("idle-warning", "idle_warning_seconds", Seconds)
        .parsed(seconds_or_never)
        .help(
            "Time with idle CPUs or GPUs after which a task is reported; 0: never [initially: 1h]",
        )
        .shown(|time| or_never(time, format::duration))
        .field(IDLE, 1, "Report after")
        .or("1h")
        .hint("0: never."),
    option("idle-timeout", "idle_timeout_seconds", Seconds)
        .parsed(seconds_or_never)
        .help(
            "Time with idle CPUs or GPUs after which a task is cancelled; 0: never [initially: 0]",
        )
        .shown(|time| or_never(time, format::duration))
        .field(IDLE, 2, "Cancel after")
        .or("0")
        .hint("0: never."),
    option("input-networks", "input_networks", List)
        .help(
            "Networks that the inputs of all jobs may come from, for example 10.1.0.0/16, or none",
        )
        .value_name("CIDRS")
        .field(NETWORK, 1, "Networks for inputs")
        .hint("Inputs and outputs of all jobs may reach them, for example 10.1.0.0/16."),
    option("slurm-image", "slurm_image", Name)
        .help("Image of jobs from sbatch and srun that name none, or none")
        .value_name("IMAGE")
        .clearable()
        .field(SLURM, 1, "Image for sbatch")
        .hint("Unless the user names one."),
    option("slurm-network", "slurm_network", Text)
        .help("Network of jobs from sbatch and srun: none, bridge, host, or default")
        .value_name("MODE")
        .parsed(|text| Ok(json!(parse::network_or_default(text)?)))
        .field(SLURM, 2, "Network for sbatch")
        .hint("none, bridge or host. Users still need the permission."),
    option("job-api", "job_api", Choice(JOB_APIS))
        .help(
            "What a job reaches with goctl and sbatch: confined (only what it was given), full \
             (all data of its user)",
        )
        .value_name("REACH")
        .field(JOB_CALLS, 1, "What a job reaches")
        .hint("confined: only what it was given. full: all data of its user."),
    option("deny-job-api", "deny_job_api", YesNo)
        .help("Keep jobs from calling the cluster with goctl and sbatch [initially: no]")
        .field(JOB_CALLS, 2, "Keep jobs from calling the cluster"),
    option("slurm-qos", "slurm_qos", List)
        .help("Queues for --qos of sbatch and srun, as in long=week,gpu/long=gpuweek,normal=")
        .value_name("RULES")
        .field(SLURM, 4, "Queues for --qos")
        .hint("Each as [PARTITION/]QOS=[QUEUE]."),
    option("slurm-volumes", "slurm_volumes", List)
        .help("Volumes of jobs from sbatch and srun, for example home,scratch, or none")
        .value_name("NAMES")
        .field(SLURM, 3, "Volumes for sbatch")
        .hint("Those mounted at the paths that users know, for example home, scratch."),
];

const LOGIN: Section = section(1, "Address and login");
const APPS: Section = section(2, "Apps");

const WEB: &[Declaration] = &[
    option("url", "url", Name)
        .heading("Browsers")
        .help("Where browsers reach the heads, for example https://hpc.example.org, or none")
        .value_name("URL")
        .clearable()
        .field(LOGIN, 1, "URL of the cluster")
        .hint("Needed for apps and single sign-on, for example https://hpc.example.org."),
    option("deny-passwords", "deny_passwords", YesNo)
        .help("Allow passwords only for administrators with a local account [initially: no]")
        .field(LOGIN, 2, "Allow passwords only for local administrators"),
    option("max-token-lifetime", "max_token_lifetime_seconds", Seconds)
        .help(
            "Longest life of a login or token, for example 12h, or none. Existing ones are \
             shortened, and end at once if they are older [initially: none]",
        )
        .limit()
        .line("token-lifetime")
        .shown(|time| time.as_u64().map(format::duration))
        .field(LOGIN, 3, "Longest life of logins and tokens")
        .or("no limit")
        .hint("Existing ones are shortened, and end at once if they are older."),
    option("app-domain", "app_domain", Name)
        .help("Domain whose subdomains lead to the heads, such as apps.example.org, or none")
        .value_name("DOMAIN")
        .clearable()
        .field(APPS, 1, "Domain of apps")
        .hint("It needs a wildcard in DNS and in a certificate of the site."),
    option("isolate-app-cookies", "isolate_app_cookies", YesNo)
        .help("Pass an app only the cookies that its own responses have set [initially: yes]")
        .line("isolate-cookies")
        .field(APPS, 3, "Pass an app only the cookies that it has set"),
    option("app-idle-timeout", "app_idle_timeout_seconds", Seconds)
        .parsed(seconds_or_never)
        .help("Time after which an idle app is cancelled; 0: like other jobs [initially: 0]")
        .shown(|time| {
            time.as_u64()
                .filter(|seconds| *seconds > 0)
                .map(format::duration)
        })
        .field(APPS, 2, "Cancel idle apps after")
        .or("0")
        .hint("Their owners are warned after half of it. 0: like other jobs."),
];

const EXCEPTIONS: Section = section(1, "Exceptions from what keeps users apart");

const SAFETY: &[Declaration] = &[
    option("allow-shared-uids", "allow_shared_uids", YesNo)
        .heading("Safety")
        .help("Create accounts without an own user ID also without --shared-uid [initially: no]")
        .line("shared-uids")
        .field(EXCEPTIONS, 1, "New accounts need no user ID of their own")
        .hint("Accounts with one ID can read and delete each other's files."),
    option("publish-config", "publish_config", YesNo)
        .help("Name volumes and labels in /api/1.0/config, which needs no login [initially: no]")
        .field(EXCEPTIONS, 2, "Name volumes and labels without a login")
        .hint("The clients of the original GO-Docker need that."),
    option(
        "allow-analyses-without-image",
        "allow_analyses_without_image",
        YesNo,
    )
    .help("Let users run shared analyses whose steps have no image [initially: no]")
    .line("bare-analyses")
    .field(EXCEPTIONS, 3, "Shared analyses need no image")
    .hint("Their authors can then read the files of those who run them."),
    option("confirm-unsafe", "confirmed", List)
        .help("All unsafe settings that goctl admin health no longer names, or none")
        .value_name("CHECKS")
        .line("confirmed")
        .field(EXCEPTIONS, 4, "Confirmed unsafe settings")
        .hint("The health report no longer names them, for example job_api, public_config."),
];

const UPLOADS: Section = section(1, "Uploads");
const ENVIRONMENTS: Section = section(2, "Images and environments");

const SOFTWARE: &[Declaration] = &[
    option("upload-quota", "upload_quota_bytes", Size)
        .heading("Uploads and software")
        .help("Size of the uploads and environments of each user [initially: 20G]")
        .field(UPLOADS, 1, "Quota of each user")
        .or("20G")
        .hint("Every head stores all uploads and environments."),
    option("upload-retention", "upload_retention_seconds", Seconds)
        .help("How long an upload is kept after its last use [initially: 7d]")
        .shown(days)
        .field(UPLOADS, 2, "Keep unused uploads for")
        .or("7d"),
    option("keep-quota", "keep_quota_bytes", Size)
        .help("Size of the kept results, images and checkpoints of each user [initially: 50G]")
        .field(UPLOADS, 3, "Kept results of each user")
        .or("50G"),
    option("default-image", "default_image", Name)
        .help("Image of jobs that name none, unless a node runs jobs without images; or none")
        .value_name("IMAGE")
        .clearable()
        .field(ENVIRONMENTS, 1, "Default image"),
    option("env-retention", "environment_retention_seconds", Seconds)
        .help("How long an environment is kept after its last use [initially: 180d]")
        .shown(days)
        .field(ENVIRONMENTS, 2, "Keep unused environments for")
        .or("180d"),
    option(
        "build-network",
        "build_network",
        Choice(&[("none", "none"), ("bridge", "bridge"), ("host", "host")]),
    )
    .help("Network of the jobs that build environments: none, bridge or host [initially: none]")
    .field(ENVIRONMENTS, 3, "Network of builds")
    .hint("Every user can run code in it, because installers do."),
    option("build-volume", "build_volume", Name)
        .help("Volume with the programs uv and micromamba for those jobs, or none")
        .value_name("VOLUME")
        .clearable()
        .field(ENVIRONMENTS, 4, "Volume with uv and micromamba"),
    option("package-indexes", "package_indexes", List)
        .help("Allowed indexes of Python packages, the default one first [initially: PyPI]")
        .field(ENVIRONMENTS, 5, "Indexes of Python packages"),
    option("conda-channels", "conda_channels", List)
        .help("Allowed conda channels, as names or URLs [initially: conda-forge,bioconda]")
        .field(ENVIRONMENTS, 6, "Conda channels"),
];

const SILENT_NODES: Section = section(1, "Nodes that do not respond");

const TIMEOUTS: &[Declaration] = &[
    option("heartbeat", "heartbeat_ms", Millis)
        .help("Interval between heartbeats of a node, for example 2s")
        .field(SILENT_NODES, 1, "Heartbeat")
        .hint("Time between two heartbeats.")
        .required(),
    option("suspect-after", "suspect_after_ms", Millis)
        .help("Stop scheduling jobs on a node after this time without heartbeats, for example 10s")
        .field(SILENT_NODES, 2, "Suspect after")
        .hint("A silent node then gets no new jobs.")
        .required(),
    option("lease", "lease_ms", Millis)
        .help(
            "Time after which a disconnected node stops jobs that may be requeued, for example 2m",
        )
        .field(SILENT_NODES, 3, "Lease")
        .hint("It then stops the jobs that may be requeued.")
        .required(),
    option("lease-margin", "lease_margin_ms", Millis)
        .help(
            "Additional time after the lease before the leader marks a node as down, for example \
             10s",
        )
        .field(SILENT_NODES, 4, "Lease margin")
        .hint("This much later, it counts as down.")
        .required(),
];

const PURGING: Section = section(1, "Purging begins at once, and cannot be undone");

const RETENTION: &[Declaration] = &[
    option("history-max-age", "max_age_seconds", Seconds)
        .help(
            "Purge finished jobs, accounting and audit log at this age, or none. Purged history \
             cannot be restored [initially: 400d]",
        )
        .limit()
        .shown(|age| days(age).or(Some("-".into())))
        .field(PURGING, 1, "Retention")
        .or("no limit")
        .hint("Of finished jobs, accounting and the audit log."),
    option("history-max-size", "max_bytes", Size)
        .help(
            "Purge the oldest jobs above this size before compression, or none. Purging begins at \
             once and cannot be undone [initially: 8G]",
        )
        .limit()
        .field(PURGING, 2, "Largest size")
        .or("no limit")
        .hint("Above it, the oldest jobs are purged."),
    option("history-segment-size", "segment_bytes", Size)
        .help("Size of the segments in which history is stored and purged [initially: 2M]")
        .line("history-segment")
        .field(PURGING, 3, "Size of a segment")
        .hint("History is stored and purged in segments.")
        .required(),
];

const ORDER: Section = section(1, "Order of pending jobs");
const WEIGHTS: Section = section(2, "Most points of each factor of multifactor");
const BACKFILL: Section = section(3, "Backfill and placement");

const SCHEDULER: &[Declaration] = &[
    option("scheduler", "policy", Text)
        .help(
            "Order of pending jobs: multifactor, fifo, fairshare-original, or exec:PATH for a \
             program on the heads [initially: multifactor]",
        )
        .value_name("POLICY")
        .heading("Scheduler")
        .field(ORDER, 1, "Policy")
        .or("multifactor")
        .hint("multifactor, fifo, fairshare-original, or exec:PATH for a program."),
    option("plugin-timeout", "plugin_timeout_ms", Millis)
        .help("Time that the leader waits for an answer of the program [initially: 1s]")
        .field(ORDER, 2, "Timeout of the program")
        .or("1s"),
    summary("weights", weights),
    option("weight-fair-share", "weights.fair_share", NUMBER)
        .help("Points for a user without usage [initially: 10000]")
        .value_name("POINTS")
        .not_shown()
        .field(WEIGHTS, 1, "Fair share")
        .or("10000"),
    option("weight-age", "weights.age", NUMBER)
        .help("Points for a job that has waited for --max-age [initially: 1000]")
        .value_name("POINTS")
        .not_shown()
        .field(WEIGHTS, 2, "Age")
        .or("1000"),
    option("weight-size", "weights.size", NUMBER)
        .help("Points for a job as large as the cluster [initially: 100]")
        .value_name("POINTS")
        .not_shown()
        .field(WEIGHTS, 3, "Size")
        .or("100"),
    option("weight-queue", "weights.queue", NUMBER)
        .help("Points for a queue with priority 100 [initially: 10000]")
        .value_name("POINTS")
        .not_shown()
        .field(WEIGHTS, 4, "Queue")
        .or("10000"),
    option("weight-project", "weights.project", NUMBER)
        .help("Points for a project with priority 100 [initially: 10000]")
        .value_name("POINTS")
        .not_shown()
        .field(WEIGHTS, 5, "Project")
        .or("10000"),
    option("half-life", "half_life_seconds", Seconds)
        .help("Time after which past usage counts half for fair share [initially: 7d]")
        .shown(days)
        .field(ORDER, 3, "Half-life")
        .or("7d")
        .hint("Past usage then counts half."),
    option("max-age", "max_age_seconds", Seconds)
        .help("Waiting time at which the age factor reaches its maximum [initially: 7d]")
        .shown(days)
        .field(ORDER, 4, "Full age points after")
        .or("7d")
        .hint("Waiting longer adds no more points."),
    option("backfill-depth", "backfill_depth", NUMBER)
        .help(
            "Number of blocked jobs for which backfill plans a start; with 0, large jobs can \
             starve [initially: 8]",
        )
        .value_name("COUNT")
        .field(BACKFILL, 1, "Backfill depth")
        .or("8")
        .hint("Blocked jobs that get a planned start. With 0, large jobs can starve."),
    option("max-wait", "max_wait_seconds", Seconds)
        .help(
            "Waiting time after which a user's oldest job moves to the head of the queue \
             [initially: 1d]",
        )
        .shown(days)
        .field(ORDER, 5, "Longest wait")
        .or("1d")
        .hint("A user's oldest job then goes first."),
    option("assumed-time-limit", "assumed_time_limit_seconds", Seconds)
        .help("Time that backfill expects a job without a time limit to run [initially: 1d]")
        .line("assumed-time")
        .shown(days)
        .field(BACKFILL, 2, "Assumed time")
        .or("1d")
        .hint("Of a job without a time limit."),
    option("placement", "placement", Choice(PLACEMENTS))
        .help("Placement strategy of jobs that name none: pack, spread [initially: pack]")
        .value_name("STRATEGY")
        .field(BACKFILL, 3, "Default placement"),
    option("user-priority", "user_priorities", Counts)
        .help(
            "Priority of a user in fairshare-original, from 0 to 100; NAME:none resets it to 50. \
             Repeatable",
        )
        .value_name("NAME:NUMBER")
        .repeatable()
        .parsed(user_priority)
        .line("user-priorities")
        .field(ORDER, 6, "Priorities of users")
        .hint("For fairshare-original: ada:80, bob:20. Other users have 50."),
];

fn quota_action(action: &Value) -> Option<String> {
    Some(String::from(match action.as_str()? {
        "wait" => "wait: the job stays pending",
        "fail" => "fail: the job fails",
        other => other,
    }))
}

fn or_never(value: &Value, format: fn(u64) -> String) -> Option<String> {
    Some(match value.as_u64()? {
        0 => "never".into(),
        count => format(count),
    })
}

/// Parses `matlab:10`. The number of licenses that a cluster has must not default to one.
fn license_count(text: &str) -> Parsed {
    if !text.contains(':') {
        return Err(format!("the number is missing: use for example {text}:10"));
    }
    parse::license(text)
}

fn image_rules(rules: &Value) -> Option<String> {
    Some(match rules.as_array().map_or(0, Vec::len) {
        0 => "all images are allowed".into(),
        count => format!("{count} rules: goctl admin policy images"),
    })
}

fn days(seconds: &Value) -> Option<String> {
    seconds.as_u64().map(format::days)
}

fn weights(scheduler: &Value) -> Option<String> {
    let weights = SCHEDULER.iter().filter_map(|setting| {
        let factor = setting.name.strip_prefix("weight-")?;
        let points = get(scheduler, setting.path).as_u64()?;
        Some(format!("{factor} {points}"))
    });
    Some(Vec::from_iter(weights).join(", "))
}

fn user_priority(text: &str) -> Parsed {
    let invalid = "use a name and a number from 0 to 100, for example ada:80, or ada:none";
    match text.rsplit_once(':').filter(|(name, _)| !name.is_empty()) {
        Some((name, "none")) => Ok(json!({name: null})),
        Some((name, number)) => Ok(json!({name: number.parse::<u8>().map_err(|_| invalid)?})),
        None => Err(invalid.into()),
    }
}

/// `none` is the same as 0. Without a value, the initial one would apply.
fn seconds_or_never(text: &str) -> Result<Value, String> {
    Seconds.parse(if text == "none" { "0" } else { text })
}
