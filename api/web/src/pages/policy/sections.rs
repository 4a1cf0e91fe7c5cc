//! The settings of the policy. `tests/web/cluster.spec.js` checks that none is missing.

use crate::settings::Kind::{
    Choice, Count, Counts, Flag, ImageRules, Lines, List, Millis, Password, Seconds, Size, Text,
};
use crate::settings::quota::{limit, quota};
use crate::settings::{Group, access, group, setting};

/// A tab of the page, with one form.
pub(super) struct Section {
    pub(super) name: &'static str,
    /// The key in the policy below which its settings are.
    pub(super) part: &'static str,
    pub(super) groups: &'static [Group],
    /// The arguments of `goctl` that show them.
    pub(super) command: &'static [&'static str],
}

const fn section(name: &'static str, part: &'static str, groups: &'static [Group]) -> Section {
    Section {
        name,
        part,
        groups,
        command: &["admin", "policy", "show"],
    }
}

pub(super) static SECTIONS: [Section; 8] = [
    section("Quotas", "jobs", QUOTAS),
    section("Jobs", "jobs", JOBS),
    section("Permissions", "jobs", PERMISSIONS),
    Section {
        command: &["admin", "policy", "images"],
        ..section("Images", "jobs", IMAGES)
    },
    section("Scheduler", "scheduler", SCHEDULER),
    Section {
        command: &["admin", "notifications", "show"],
        ..section("Notifications", "notifications", NOTIFICATIONS)
    },
    section("Timeouts", "timeouts", TIMEOUTS),
    section("History", "history", HISTORY),
];

const QUOTAS: &[Group] = &[
    quota("Quota of each user who has no other", "user_quota."),
    group(
        "All quotas",
        &[
            setting("usage_window_days", "Usage window", Count)
                .or("30")
                .hint("Days over which hours are summed."),
            setting(
                "on_quota_exceeded",
                "A job that would exceed a quota",
                Choice(&[("wait", "waits"), ("fail", "fails")]),
            ),
        ],
    ),
];

const JOBS: &[Group] = &[
    group(
        "Limits of an attempt",
        &[
            limit("output_limit_bytes", "Output", Size).hint("For example 1G."),
            limit("disk_limit_bytes", "Job directory", Size),
            setting("max_extension_seconds", "Extension", Seconds)
                .or("0")
                .hint("Time that it may add to its limit."),
            setting("max_suspend_seconds", "Suspension", Seconds)
                .or("1d")
                .hint("0: only operators may suspend."),
            setting("suspend_keeps_cpu", "Suspended jobs keep their CPUs", Flag),
        ],
    ),
    group(
        "Jobs that do not use their CPUs or GPUs",
        &[
            setting("idle_warning_seconds", "Report after", Seconds)
                .or("1h")
                .hint("0: never."),
            setting("idle_timeout_seconds", "Cancel after", Seconds)
                .or("0")
                .hint("0: never."),
        ],
    ),
    group(
        "Nodes and licenses",
        &[
            setting("drain_after_failures", "Drain a node after", Count)
                .or("3")
                .hint("Failures in a row for each of two users. 0: never."),
            setting("licenses", "Licenses", Counts)
                .hint("How many may be in use at once, for example matlab:10, gurobi:2."),
        ],
    ),
    group(
        "Jobs from sbatch and srun",
        &[
            setting("slurm_image", "Image for sbatch", Text).hint("Unless the user names one."),
            setting("slurm_network", "Network for sbatch", Text)
                .hint("none, bridge or host. Users still need the permission."),
            setting("slurm_volumes", "Volumes for sbatch", List)
                .hint("Those mounted at the paths that users know, for example home, scratch."),
        ],
    ),
];

const PERMISSIONS: &[Group] = &[
    group(
        "Networks",
        &[
            setting("input_networks", "Networks for inputs", List)
                .hint("Inputs and outputs of all jobs may reach them, for example 10.1.0.0/16."),
            setting(
                "default_network",
                "Default network",
                Choice(&[("none", "none"), ("bridge", "bridge")]),
            ),
        ],
    ),
    access("Who may use the bridge network", "bridge_access."),
    access("Who may use the host network", "host_network_access."),
    access("Who may publish ports", "publish_access."),
    access("Who may run jobs as root", "root_access."),
    group(
        "Jobs that run as root",
        &[setting(
            "root_volumes",
            "Volumes",
            Choice(&[("denied", "denied"), ("read_only", "read-only")]),
        )
        .hint("Root can read all files in a volume, whatever their permissions.")],
    ),
];

const IMAGES: &[Group] = &[group(
    "Images that jobs may use",
    &[setting("image_rules", "Rules", ImageRules)
        .or("all images are allowed")
        .hint(
            "One per line, for example: allow docker.io/library/*, or: deny *:latest. The first \
             rule that matches decides. An image that matches none is denied.",
        )],
)];

const SCHEDULER: &[Group] = &[
    group(
        "Order of pending jobs",
        &[
            setting("policy", "Policy", Text)
                .or("multifactor")
                .hint("multifactor, fifo, fairshare-original, or exec:PATH for a program."),
            setting("plugin_timeout_ms", "Timeout of the program", Millis).or("1s"),
            setting("half_life_seconds", "Half-life", Seconds)
                .or("7d")
                .hint("Past usage then counts half."),
            setting("max_age_seconds", "Full age points after", Seconds)
                .or("7d")
                .hint("Waiting longer adds no more points."),
            setting("max_wait_seconds", "Longest wait", Seconds)
                .or("1d")
                .hint("A user's oldest job then goes first."),
            setting("user_priorities", "Priorities of users", Counts)
                .hint("For fairshare-original: ada:80, bob:20. Other users have 50."),
        ],
    ),
    group(
        "Most points of each factor of multifactor",
        &[
            setting("fair_share", "Fair share", Count).or("10000"),
            setting("age", "Age", Count).or("1000"),
            setting("size", "Size", Count).or("100"),
            setting("queue", "Queue", Count).or("10000"),
            setting("project", "Project", Count).or("10000"),
        ],
    )
    .below("weights."),
    group(
        "Backfill and placement",
        &[
            setting("backfill_depth", "Backfill depth", Count)
                .or("8")
                .hint("Blocked jobs that get a planned start. With 0, large jobs can starve."),
            setting("assumed_time_limit_seconds", "Assumed time", Seconds)
                .or("1d")
                .hint("Of a job without a time limit."),
            setting(
                "placement",
                "Default placement",
                Choice(&[("pack", "pack"), ("spread", "spread")]),
            ),
        ],
    ),
];

const NOTIFICATIONS: &[Group] = &[
    group(
        "Mail server",
        &[
            setting("host", "Host", Text).or("none: no mail is sent"),
            setting("from", "Address of the sender", Text),
            setting("port", "Port", Count).or("the usual one"),
            setting(
                "security",
                "Encryption",
                Choice(&[("starttls", "STARTTLS"), ("tls", "TLS"), ("none", "none")]),
            ),
            setting("login", "Login", Text),
            setting("password", "Password", Password)
                .or("unchanged")
                .hint("Required for a new host, port or login."),
        ],
    )
    .below("smtp."),
    group(
        "Mail",
        &[
            setting("mail_domains", "Domains", List).hint("Users may name any address in them."),
            setting("mail_interval_seconds", "Interval", Seconds)
                .or("10m")
                .hint("Between mails to one address, after the first five."),
        ],
    ),
    access("Who may use webhooks", "webhook_access."),
    group(
        "Connections",
        &[
            setting("internal_networks", "Internal networks", List)
                .hint("Webhooks must not reach them, nor private ones."),
            setting("allowed_networks", "Allowed networks", List)
                .hint("Webhooks may reach them even if they are internal."),
            setting("ca_pem", "CA certificates", Lines)
                .hint("In PEM. They are trusted besides those of the system."),
        ],
    ),
];

const TIMEOUTS: &[Group] = &[group(
    "Nodes that do not respond",
    &[
        setting("heartbeat_ms", "Heartbeat", Millis)
            .required()
            .hint("Time between two heartbeats."),
        setting("suspect_after_ms", "Suspect after", Millis)
            .required()
            .hint("A silent node then gets no new jobs."),
        setting("lease_ms", "Lease", Millis)
            .required()
            .hint("It then stops the jobs that may be requeued."),
        setting("lease_margin_ms", "Lease margin", Millis)
            .required()
            .hint("This much later, it counts as down."),
    ],
)];

const HISTORY: &[Group] = &[group(
    "Purging begins at once, and cannot be undone",
    &[
        limit("max_age_seconds", "Retention", Seconds)
            .hint("Of finished jobs, accounting and the audit log."),
        limit("max_bytes", "Largest size", Size).hint("Above it, the oldest jobs are purged."),
        setting("segment_bytes", "Size of a segment", Size)
            .required()
            .hint("History is stored and purged in segments."),
    ],
)];
