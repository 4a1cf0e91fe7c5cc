//! Arguments of `goctl admin policy` and `goctl admin audit`.

use std::path::PathBuf;

use api_types::cluster::policy::{QuotaExceededAction, RootVolumes};
use api_types::jobs::request::Network;
use clap::{Args, Subcommand};

use super::project::{AccessArgs, QuotaLimits};
use super::scheduler::SchedulerSet;
use crate::parse;
use crate::parse::enums::{network, quota_exceeded_action, root_volumes};
use crate::parse::update::{Names, Update, count, hours, names, or_none, text_or_none};
use notation::job::options::license_count;

/// `goctl admin policy …`.
#[derive(Args, Debug)]
pub struct Policy {
    /// Action [default: show]
    #[command(subcommand)]
    pub action: Option<PolicyAction>,
}

/// Actions on the cluster policy.
#[derive(Subcommand, Debug)]
pub enum PolicyAction {
    /// Show the policy
    #[command(visible_alias = "get")]
    Show,
    /// Change the policy; omitted options stay unchanged
    Set(Box<PolicySet>),
    /// Show or replace the image rules
    #[command(
        after_help = "Each line is a rule: `allow PATTERN` or `deny PATTERN`. The first rule that \
        matches the full image name applies, for example docker.io/library/debian:12; * matches \
        any characters. Images that match no rule are denied. Without rules all images are allowed."
    )]
    Images {
        /// File with the new rules, which replace the current ones; - for standard input
        #[arg(long)]
        file: Option<PathBuf>,
        /// Delete all rules, which allows every image
        #[arg(long, conflicts_with = "file")]
        clear: bool,
    },
}

/// Changes to the cluster policy.
#[derive(Args, Clone, PartialEq, Debug, Default)]
#[command(override_usage = "goctl admin policy set --user-core-hours HOURS …")]
pub struct PolicySet {
    /// Changes to the policy for jobs.
    #[command(flatten)]
    pub jobs: JobPolicySet,
    /// Heartbeat and lease timeouts.
    #[command(flatten)]
    pub timeouts: Timeouts,
    /// Retention of the history.
    #[command(flatten)]
    pub history: History,
    /// Settings of the scheduler.
    #[command(flatten)]
    pub scheduler: SchedulerSet,
}

/// Retention of finished jobs, accounting and the audit log.
#[derive(Args, Clone, Copy, PartialEq, Debug, Default)]
pub struct History {
    /// Purge finished jobs, accounting and audit log at this age, or none. Purged history cannot be
    /// restored [initially: 400d]
    #[arg(long, value_name = "TIME", value_parser = or_none(parse::seconds))]
    pub history_max_age: Option<Update<u64>>,
    /// Purge the oldest jobs above this size before compression, or none. Purging begins at once
    /// and cannot be undone [initially: 8G]
    #[arg(long, value_name = "SIZE", value_parser = or_none(parse::size))]
    pub history_max_size: Option<Update<u64>>,
    /// Size of the segments in which history is stored and purged [initially: 2M]
    #[arg(long, value_name = "SIZE", value_parser = parse::size)]
    pub history_segment_size: Option<u64>,
}

/// Heartbeat and lease timeouts.
#[derive(Args, Clone, Copy, PartialEq, Debug, Default)]
pub struct Timeouts {
    /// Interval between heartbeats of a node, for example 2s
    #[arg(long, value_name = "TIME", value_parser = parse::millis)]
    pub heartbeat: Option<u64>,
    /// Stop scheduling jobs on a node after this time without heartbeats, for example 10s
    #[arg(long, value_name = "TIME", value_parser = parse::millis)]
    pub suspect_after: Option<u64>,
    /// Time after which a disconnected node stops jobs that may be requeued, for example 2m
    #[arg(long, value_name = "TIME", value_parser = parse::millis)]
    pub lease: Option<u64>,
    /// Additional time after the lease before the leader marks a node as down, for example 10s
    #[arg(long, value_name = "TIME", value_parser = parse::millis)]
    pub lease_margin: Option<u64>,
}

/// Changes to the policy for jobs.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct JobPolicySet {
    /// Default limits of users.
    #[command(flatten)]
    pub user: UserQuotaLimits,
    /// Number of days over which core and GiB hours are summed, including today [initially: 30]
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=366))]
    pub usage_window_days: Option<u32>,
    /// Action if starting a pending job would exceed a limit: wait, fail
    #[arg(long, value_name = "ACTION", hide_possible_values = true)]
    #[arg(value_parser = quota_exceeded_action())]
    pub on_quota_exceeded: Option<QuotaExceededAction>,
    /// Drain a node that fails this many attempts in a row for each of two users; 0: never
    /// [initially: 3]
    #[arg(long, value_name = "COUNT")]
    pub drain_after_failures: Option<u32>,
    /// Default network of jobs: none, bridge
    #[arg(long, value_name = "MODE", hide_possible_values = true, value_parser = network())]
    pub default_network: Option<Network>,
    /// Number of licenses that jobs may use at once, for example matlab:10; 0 removes the name.
    /// Repeatable
    #[arg(long = "license", value_name = "NAME:COUNT", value_parser = license_count)]
    pub licenses: Vec<(String, u32)>,
    /// Who may use the bridge network.
    #[command(flatten)]
    pub bridge: Bridge,
    /// Who may use the host network.
    #[command(flatten)]
    pub host_network: HostNetwork,
    /// Who may run as root in the container.
    #[command(flatten)]
    pub root: Root,
    /// Volume access of jobs that run as root: read-only, denied
    #[arg(long, value_name = "MODE", hide_possible_values = true, value_parser = root_volumes())]
    pub root_volumes: Option<RootVolumes>,
    /// Maximum output of an attempt, for example 1G, or none
    #[arg(long, value_name = "SIZE", value_parser = or_none(parse::size))]
    pub output_limit: Option<Update<u64>>,
    /// Maximum size of an attempt's directory, for example 100G, or none
    #[arg(long, value_name = "SIZE", value_parser = or_none(parse::size))]
    pub disk_limit: Option<Update<u64>>,
    /// Who may publish ports.
    #[command(flatten)]
    pub publish: Publish,
    /// Whether suspended jobs keep their CPUs from other jobs: yes, no [initially: no]
    #[arg(long, value_name = "BOOL", value_parser = parse::yes_no)]
    pub suspend_keeps_cpu: Option<bool>,
    /// Time for which users may suspend an attempt; 0: only operators may [initially: 24h]
    #[arg(long, value_name = "TIME", value_parser = parse::seconds)]
    pub max_suspend_time: Option<u64>,
    /// Time that a job may request in addition to its time limit, with $GO_EXTEND [initially: 0]
    #[arg(long, value_name = "TIME", value_parser = parse::seconds)]
    pub max_extension: Option<u64>,
    /// Time with idle CPUs or GPUs after which a task is reported; 0: never [initially: 1h]
    #[arg(long, value_name = "TIME", value_parser = parse::seconds)]
    pub idle_warning: Option<u64>,
    /// Time with idle CPUs or GPUs after which a task is cancelled; 0: never [initially: 0]
    #[arg(long, value_name = "TIME", value_parser = parse::seconds)]
    pub idle_timeout: Option<u64>,
    /// Networks that the inputs of all jobs may come from, for example 10.1.0.0/16, or none
    #[arg(long, value_name = "CIDRS", value_parser = names)]
    pub input_networks: Option<Names>,
    /// Image of jobs from sbatch and srun that name none, or none
    #[arg(long, value_name = "IMAGE", value_parser = text_or_none)]
    pub slurm_image: Option<Update<String>>,
    /// Network of jobs from sbatch and srun: none, bridge, host, or default
    #[arg(long, value_name = "MODE", value_parser = network_or_default)]
    pub slurm_network: Option<Update<Network>>,
    /// Volumes of jobs from sbatch and srun, for example home,scratch, or none
    #[arg(long, value_name = "NAMES", value_parser = names)]
    pub slurm_volumes: Option<Names>,
}

/// Parses a network, or `default`.
///
/// # Errors
/// Returns a message with the valid values.
pub fn network_or_default(text: &str) -> Result<Update<Network>, String> {
    match text {
        "none" => Ok(Update::Set(Network::None)),
        "bridge" => Ok(Update::Set(Network::Bridge)),
        "host" => Ok(Update::Set(Network::Host)),
        "default" => Ok(Update::Clear),
        _ => Err("use none, bridge, host or default".into()),
    }
}

/// Default limits, for users without limits of their own.
#[derive(Args, Clone, Copy, PartialEq, Debug, Default)]
pub struct UserQuotaLimits {
    /// Total CPUs of a user's running jobs, or none
    #[arg(long, value_name = "COUNT", value_parser = or_none(parse::cpus))]
    pub user_cpu: Option<Update<f64>>,
    /// Total memory of a user's running jobs, for example 64G, or none
    #[arg(long, value_name = "SIZE", value_parser = or_none(parse::size))]
    pub user_mem: Option<Update<u64>>,
    /// Total GPUs of a user's running jobs, or none
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub user_gpus: Option<Update<u32>>,
    /// Total licenses of a user's running jobs, of any name, or none
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub user_licenses: Option<Update<u32>>,
    /// Number of running jobs per user, or none
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub user_running_jobs: Option<Update<u32>>,
    /// Number of pending jobs per user, or none
    #[arg(long, value_name = "COUNT", value_parser = or_none(count))]
    pub user_pending_jobs: Option<Update<u32>>,
    /// Allocated core hours per user, or none
    #[arg(long, value_name = "HOURS", value_parser = or_none(hours))]
    pub user_core_hours: Option<Update<f64>>,
    /// Allocated GiB hours of memory per user, or none
    #[arg(long, value_name = "HOURS", value_parser = or_none(hours))]
    pub user_memory_gib_hours: Option<Update<f64>>,
    /// Total size of a user's job directories, for example 500G, or none
    #[arg(long, value_name = "SIZE", value_parser = or_none(parse::size))]
    pub user_disk: Option<Update<u64>>,
}

impl From<UserQuotaLimits> for QuotaLimits {
    fn from(user: UserQuotaLimits) -> QuotaLimits {
        QuotaLimits {
            cpu: user.user_cpu,
            mem: user.user_mem,
            gpus: user.user_gpus,
            licenses: user.user_licenses,
            running_jobs: user.user_running_jobs,
            pending_jobs: user.user_pending_jobs,
            core_hours: user.user_core_hours,
            memory_gib_hours: user.user_memory_gib_hours,
            disk: user.user_disk,
        }
    }
}

/// Who may use the bridge network.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct Bridge {
    /// Allow all users to use the bridge network
    #[arg(long, conflicts_with_all = ["bridge_users", "bridge_projects"])]
    pub bridge_everyone: bool,
    /// Allow only these users to use the bridge network, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub bridge_users: Option<Names>,
    /// Allow only jobs of these projects to use the bridge network, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub bridge_projects: Option<Names>,
}

impl From<Bridge> for AccessArgs {
    fn from(bridge: Bridge) -> AccessArgs {
        AccessArgs {
            everyone: bridge.bridge_everyone,
            users: bridge.bridge_users,
            projects: bridge.bridge_projects,
        }
    }
}

/// Who may use the host network.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct HostNetwork {
    /// Allow all users to use the host network
    #[arg(long, conflicts_with_all = ["host_network_users", "host_network_projects"])]
    pub host_network_everyone: bool,
    /// Allow only these users to use the host network, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub host_network_users: Option<Names>,
    /// Allow only jobs of these projects to use the host network, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub host_network_projects: Option<Names>,
}

impl From<HostNetwork> for AccessArgs {
    fn from(host: HostNetwork) -> AccessArgs {
        AccessArgs {
            everyone: host.host_network_everyone,
            users: host.host_network_users,
            projects: host.host_network_projects,
        }
    }
}

/// Who may run as root in the container.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct Root {
    /// Allow all users to run as root in the container
    #[arg(long, conflicts_with_all = ["root_users", "root_projects"])]
    pub root_everyone: bool,
    /// Allow only these users to run as root, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub root_users: Option<Names>,
    /// Allow only jobs of these projects to run as root, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub root_projects: Option<Names>,
}

impl From<Root> for AccessArgs {
    fn from(root: Root) -> AccessArgs {
        AccessArgs {
            everyone: root.root_everyone,
            users: root.root_users,
            projects: root.root_projects,
        }
    }
}

/// Who may publish ports.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct Publish {
    /// Allow all users to publish ports
    #[arg(long, conflicts_with_all = ["publish_users", "publish_projects"])]
    pub publish_everyone: bool,
    /// Allow only these users to publish ports, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub publish_users: Option<Names>,
    /// Allow only jobs of these projects to publish ports, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub publish_projects: Option<Names>,
}

impl From<Publish> for AccessArgs {
    fn from(publish: Publish) -> AccessArgs {
        AccessArgs {
            everyone: publish.publish_everyone,
            users: publish.publish_users,
            projects: publish.publish_projects,
        }
    }
}

/// `goctl admin audit`.
#[derive(Args, Debug)]
pub struct Audit {
    /// Filter by user
    #[arg(short, long, value_name = "NAME")]
    pub user: Option<String>,
    /// Maximum number of entries to show, up to 1000 [default: 100]
    #[arg(short = 'n', long, value_name = "COUNT")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub limit: Option<u32>,
    /// Show entries before this one, by the number in the first column
    #[arg(long, value_name = "INDEX")]
    pub cursor: Option<u64>,
}
