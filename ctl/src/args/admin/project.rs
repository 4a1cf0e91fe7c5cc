//! Arguments to set projects, queues and quotas, and who has access to them.

use clap::{Args, Subcommand};

use crate::parse;
use crate::parse::update::{Names, Update, count, hours, names, or_none};

/// `goctl admin project …`.
#[derive(Subcommand, Debug)]
pub enum Project {
    /// Create or update a project; omitted options stay unchanged
    Set {
        /// Name of the project
        name: String,
        /// Properties to set.
        #[command(flatten)]
        changes: ProjectSet,
    },
    /// Delete a project without active jobs
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the project
        name: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Reset the core hours and GiB hours used by a project, and its usage in fair share
    ResetUsage {
        /// Name of the project
        name: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// Properties of a project.
#[derive(Args, Clone, Debug, Default)]
pub struct ProjectSet {
    /// Description of the project
    #[arg(long, value_name = "TEXT")]
    pub description: Option<String>,
    /// Allow all users to charge jobs to the project; =no: only members
    #[arg(long, value_name = "yes|no", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "yes", value_parser = parse::yes_no)]
    pub open_to_all: Option<bool>,
    /// Allow members to see each other's jobs; =no: only their own
    #[arg(long, value_name = "yes|no", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "yes", value_parser = parse::yes_no)]
    pub jobs_shared: Option<bool>,
    /// Reject new jobs
    #[arg(long, conflicts_with = "open")]
    pub close: bool,
    /// Accept new jobs
    #[arg(long)]
    pub open: bool,
    /// Priority from 0 to 100; a factor of the priority of its jobs [initially: 50]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(0..=100))]
    pub priority: Option<u8>,
    /// Weight in fair share, relative to other projects [initially: 1]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    pub shares: Option<u32>,
    /// Limits of the project.
    #[command(flatten)]
    pub limits: QuotaLimits,
}

/// `goctl admin queue …`.
#[derive(Subcommand, Debug)]
pub enum Queue {
    /// Create or update a queue; omitted options stay unchanged
    Set {
        /// Name of the queue
        name: String,
        /// Properties to set.
        #[command(flatten)]
        changes: Box<QueueSet>,
    },
    /// Delete a queue without active jobs; the queue `default` is reset instead
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the queue
        name: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// Properties of a queue.
#[derive(Args, Clone, Debug, Default)]
pub struct QueueSet {
    /// Description of the queue
    #[arg(long, value_name = "TEXT")]
    pub description: Option<String>,
    /// Who may submit to the queue.
    #[command(flatten)]
    pub access: AccessArgs,
    /// Reject new jobs
    #[arg(long, conflicts_with = "open")]
    pub close: bool,
    /// Accept new jobs
    #[arg(long)]
    pub open: bool,
    /// Stop starting jobs
    #[arg(long, alias = "stopped", conflicts_with = "start")]
    pub stop: bool,
    /// Start jobs again
    #[arg(long)]
    pub start: bool,
    /// Priority from 0 to 100; a factor of the priority of its jobs [initially: 50]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(0..=100))]
    pub priority: Option<u8>,
    /// Stop its jobs when those of a queue with a higher priority need their resources; =no: never
    #[arg(long, value_name = "yes|no", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "yes", value_parser = parse::yes_no)]
    pub preemptible: Option<bool>,
    /// Maximum time limit of a job, for example 24h, or none
    #[arg(long, value_name = "TIME", value_parser = or_none(parse::positive_seconds))]
    pub max_time: Option<Update<u64>>,
    /// Default time limit of a job, for example 1h; none: the maximum
    #[arg(long, value_name = "TIME", value_parser = or_none(parse::positive_seconds))]
    pub default_time: Option<Update<u64>>,
    /// Maximum number of CPUs per job, or none
    #[arg(long, value_name = "COUNT", value_parser = or_none(parse::cpus))]
    pub max_cpu: Option<Update<f64>>,
    /// Maximum memory per job, for example 64G, or none
    #[arg(long, value_name = "SIZE", value_parser = or_none(parse::size))]
    pub max_mem: Option<Update<u64>>,
    /// Memory of a job that requests none, for example 4G, or none
    #[arg(long, value_name = "SIZE", value_parser = or_none(parse::size))]
    pub default_mem: Option<Update<u64>>,
    /// The same for each of its CPUs, for example 2G, or none; the larger default counts
    #[arg(long, value_name = "SIZE", value_parser = or_none(parse::size))]
    pub default_mem_per_cpu: Option<Update<u64>>,
    /// Maximum number of running jobs per user, or none
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub max_running_per_user: Option<Update<u32>>,
    /// Maximum number of pending jobs per user, or none
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub max_pending_per_user: Option<Update<u32>>,
}

/// `goctl admin quota …`.
#[derive(Subcommand, Debug)]
pub enum Quota {
    /// Set limits of a user; omitted options stay unchanged
    Set {
        /// User name
        user: String,
        /// Limits to set.
        #[command(flatten)]
        limits: QuotaLimits,
    },
    /// Reset the core hours and GiB hours used by a user, and their usage in fair share
    ResetUsage {
        /// User name
        user: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Remove the limits of a user, so that the default limits apply
    Clear {
        /// User name
        user: String,
    },
}

/// Limits of a user or a project.
#[derive(Args, Clone, Copy, PartialEq, Debug, Default)]
#[command(next_help_heading = "Limits (none removes a limit)")]
pub struct QuotaLimits {
    /// Total CPUs of running jobs
    #[arg(long, value_name = "COUNT", value_parser = or_none(parse::cpus))]
    pub cpu: Option<Update<f64>>,
    /// Total memory of running jobs, for example 64G
    #[arg(long, value_name = "SIZE", value_parser = or_none(parse::size))]
    pub mem: Option<Update<u64>>,
    /// Total GPUs of running jobs
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub gpus: Option<Update<u32>>,
    /// Total licenses of running jobs, of any name
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub licenses: Option<Update<u32>>,
    /// Number of running jobs
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub running_jobs: Option<Update<u32>>,
    /// Number of pending jobs; further submissions are rejected
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub pending_jobs: Option<Update<u32>>,
    /// Allocated core hours within the time window set by `goctl admin policy`
    #[arg(long, value_name = "HOURS", value_parser = or_none(hours))]
    pub core_hours: Option<Update<f64>>,
    /// Allocated GiB hours of memory within the same time window
    #[arg(long, value_name = "HOURS", value_parser = or_none(hours))]
    pub memory_gib_hours: Option<Update<f64>>,
    /// Total size of job directories, including the disk limits of running jobs; for example 500G
    #[arg(long, value_name = "SIZE", value_parser = or_none(parse::size))]
    pub disk: Option<Update<u64>>,
}

/// Users and projects with access.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct AccessArgs {
    /// Allow all users
    #[arg(long, conflicts_with_all = ["users", "projects"])]
    pub everyone: bool,
    /// Allow only these users, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub users: Option<Names>,
    /// Allow only jobs of these projects, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub projects: Option<Names>,
}
