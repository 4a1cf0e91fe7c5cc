//! Arguments of the administration commands.

use std::path::PathBuf;

use api_types::jobs::JobRef;
use api_types::nodes::NodeRole;
use clap::{ArgGroup, Args, Subcommand};
use notation::declaration::Changes;
use notation::settings::{
    JobPolicyTable, NotificationTable, ProjectTable, QueueTable, QuotaTable, RetentionTable,
    SafetyTable, SchedulerTable, SoftwareTable, TimeoutTable, UserTable, VolumeTable, WebTable,
};

use crate::parse;
use crate::parse::enums::node_role;
use crate::parse::selector::parse_reference;
use crate::parse::update::{Names, names};

/// `goctl admin …`.
#[derive(Subcommand, Debug)]
pub enum Admin {
    /// Say whether the cluster is healthy, or what is wrong and what to do
    ///
    /// The exit code is that of a monitoring plugin: 0 healthy, 1 warning, 2 critical, 3 unknown.
    Health,
    /// List the kept results, images, uploads and shares of each user
    Storage,
    /// Collect information for a bug report
    #[command(subcommand)]
    Debug(DebugCommand),
    /// Show the status of the Raft log and transfer leadership
    #[command(subcommand)]
    Raft(Raft),
    /// Manage the heads, the members of the Raft cluster
    #[command(subcommand, visible_alias = "heads")]
    Head(Head),
    /// Save, inspect, verify and restore backups of the cluster
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Label, drain, undrain and remove nodes
    #[command(subcommand)]
    Node(Node),
    /// Manage reservations of nodes, and maintenance windows
    #[command(subcommand)]
    Reservation(Reservation),
    /// Manage join tokens, which allow nodes to join the cluster
    #[command(subcommand)]
    JoinToken(JoinToken),
    /// Manage the certificate authority (CA) and the certificates of nodes
    #[command(subcommand)]
    Ca(Ca),
    /// Show the progress of an upgrade
    #[command(subcommand)]
    Upgrade(Upgrade),
    /// Manage user accounts
    #[command(subcommand)]
    User(User),
    /// Manage volumes that jobs can mount
    #[command(subcommand)]
    Volume(Volume),
    /// Resolve jobs whose node is down
    #[command(subcommand)]
    Job(Job),
    /// Manage projects
    #[command(subcommand)]
    Project(Project),
    /// Manage queues
    #[command(subcommand)]
    Queue(Queue),
    /// Manage limits of users
    #[command(subcommand)]
    Quota(Quota),
    /// Manage the cluster policy: scheduler, default limits, networks, root, images, timeouts
    Policy(Policy),
    /// Manage the policy for notifications: mail server, allowed addresses, webhooks
    #[command(subcommand)]
    Notifications(Notifications),
    /// Manage the apps that users can start
    #[command(subcommand)]
    App(super::app::AppAdmin),
    /// Show a message to all users, in the web UI and in `goctl whoami`
    Announce(Announce),
    /// Print the audit log, newest first
    Audit(Audit),
    /// Manage identity providers, such as LDAP
    #[command(subcommand, visible_alias = "idp")]
    IdentityProvider(IdentityProvider),
    /// Import users, projects and finished jobs of the original GO-Docker
    ///
    /// What exists remains unchanged, so an import can be repeated. The exit code is 1 if records
    /// were rejected.
    Import(Import),
}

/// `goctl admin import`.
#[derive(Args, Debug)]
pub struct Import {
    /// Directory with the collections users, projects, jobsover and jobs, from mongodump (.bson or
    /// .bson.gz) or mongoexport (.json)
    pub dir: PathBuf,
    /// Only report what would be imported
    #[arg(long)]
    pub dry_run: bool,
    /// Create local accounts also for users who logged in with LDAP
    #[arg(long)]
    pub local_users: bool,
    /// Give the jobs to an existing account of their owner's name, even if it has another uid
    #[arg(long)]
    pub force: bool,
}

/// `goctl admin announce`.
#[derive(Args, Debug)]
pub struct Announce {
    /// The message, which replaces the current one
    #[arg(required_unless_present = "clear")]
    pub text: Option<String>,
    /// Stop showing it at this time, for example +2d or 2026-11-01T18:00
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// Remove the current message
    #[arg(long, conflicts_with_all = ["text", "until"])]
    pub clear: bool,
}

/// `goctl admin raft …`.
#[derive(Subcommand, Debug)]
pub enum Raft {
    /// Show the term, the leader, and the log position of each head
    Status {
        /// Show the view of the head that responds, not that of the leader
        #[arg(long)]
        local: bool,
    },
    /// Transfer leadership to another head
    Transfer {
        /// Name or ID of the new leader [default: the most up-to-date head]
        #[arg(value_name = "HEAD")]
        to: Option<String>,
    },
}

/// `goctl admin head …`.
#[derive(Subcommand, Debug)]
pub enum Head {
    /// List the heads
    #[command(visible_alias = "ls")]
    List,
    /// Make a head a voter; a removed head becomes a learner first
    #[command(visible_alias = "add")]
    Promote {
        /// Name or ID of the head
        head: String,
    },
    /// Make a head a learner: it receives the log but does not vote
    Demote {
        /// Name or ID of the head
        head: String,
        /// Proceed even if the head may have the only copy of some uploads
        #[arg(long)]
        lose_uploads: bool,
    },
    /// Remove a head from the Raft cluster; use `goctl admin node remove` to delete the node
    Remove {
        /// Name or ID of the head
        head: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
        /// Proceed even if the head may have the only copy of some uploads
        #[arg(long)]
        lose_uploads: bool,
    },
}

/// `goctl admin node …`.
#[derive(Subcommand, Debug)]
pub enum Node {
    /// Set or remove labels of a node, which jobs can require or prefer
    Label {
        /// Name or ID of the node
        node: String,
        /// KEY=VALUE or KEY sets a label, KEY- removes it
        #[arg(required = true, value_name = "LABEL", value_parser = parse::label)]
        labels: Vec<(String, Option<String>)>,
    },
    /// Stop scheduling jobs on a node; running jobs continue, until the deadline if there is one
    Drain {
        /// Name or ID of the node
        node: String,
        /// Reason, visible to all users
        #[arg(
            long,
            value_name = "TEXT",
            default_value = "",
            hide_default_value = true
        )]
        reason: String,
        /// Drain only the GPU with this ID
        #[arg(long, value_name = "ID", conflicts_with_all = ["deadline", "preview"])]
        gpu: Option<String>,
        /// Preempt the jobs that still run at this time, for example now, 2h or 2027-03-01T08:00
        #[arg(long, value_name = "TIME")]
        deadline: Option<String>,
        /// Only show which jobs this would affect
        #[arg(long)]
        preview: bool,
    },
    /// Schedule jobs on a node again
    #[command(visible_alias = "resume")]
    Undrain {
        /// Name or ID of the node
        node: String,
        /// Undrain only the GPU with this ID
        #[arg(long, value_name = "ID", conflicts_with = "preview")]
        gpu: Option<String>,
        /// Only show which jobs this would affect
        #[arg(long)]
        preview: bool,
    },
    /// Remove a node without jobs from the cluster; it is disconnected immediately
    Remove {
        /// Name or ID of the node
        node: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
        /// Proceed even if the head may have the only copy of some uploads
        #[arg(long)]
        lose_uploads: bool,
        /// Proceed even if the node has the only copy of needed or unexpired results
        #[arg(long)]
        lose_results: bool,
    },
}

/// `goctl admin join-token …`.
#[derive(Subcommand, Debug)]
pub enum JoinToken {
    /// Create a token that allows one node to join; it is printed only once
    Create {
        /// Role of the node: head, worker
        #[arg(long, hide_possible_values = true, value_parser = node_role())]
        role: NodeRole,
        /// Lifetime of the token, for example 30m [default: 1h]
        #[arg(long, value_name = "TIME", value_parser = parse::positive_seconds)]
        ttl: Option<u64>,
    },
    /// List join tokens that have not expired
    #[command(visible_alias = "ls")]
    List,
    /// Revoke a join token
    Revoke {
        /// Token ID, as shown by `goctl admin join-token list`
        id: String,
    },
}

/// `goctl admin user …`.
#[derive(Subcommand, Debug)]
pub enum User {
    /// List user accounts
    #[command(visible_alias = "ls")]
    List,
    /// Show a user account
    Show {
        /// User name
        name: String,
    },
    /// Create a user account; prints a one-time password
    #[command(mut_arg("role", |role| role.default_value("user")))]
    Create {
        /// User name
        name: String,
        /// Properties to set.
        #[command(flatten)]
        changes: Changes<UserTable>,
        /// Set no password; the user cannot log in yet
        #[arg(long)]
        no_password: bool,
    },
    /// Update a user account; omitted options stay unchanged
    Set {
        /// User name
        name: String,
        /// Properties to set.
        #[command(flatten)]
        changes: Changes<UserTable>,
    },
    /// Disable a user account and revoke its tokens
    Disable {
        /// User name
        name: String,
    },
    /// Show or settle the jobs, schedules, analyses, shares and results of a person who leaves
    Leave {
        /// User name
        name: String,
        /// Disable the account, and revoke its tokens
        #[arg(long)]
        disable: bool,
        /// Pause the schedules, and cancel all unfinished jobs
        #[arg(long)]
        cancel: bool,
        /// Give all kept results to this user, who then bears their quota
        #[arg(long, value_name = "USER")]
        give_to: Option<String>,
    },
    /// Enable a user account
    Enable {
        /// User name
        name: String,
    },
    /// List the tokens of a user, with their expiry
    Tokens {
        /// User name
        name: String,
    },
    /// Give an account to an identity provider, for the next person who signs on with its name
    Rebind {
        /// User name
        name: String,
        /// Name of the identity provider
        provider: String,
    },
    /// Revoke all tokens of a user
    Logout {
        /// User name
        name: String,
    },
    /// List the SSH keys of a user
    Keys {
        /// User name
        name: String,
    },
    /// End all access to a stolen account: disable it, and remove its tokens, SSH keys and password
    Revoke {
        /// User name
        name: String,
    },
    /// Set a one-time password; prints it unless --password-stdin is given
    SetPassword {
        /// User name
        name: String,
        /// Read the password from standard input
        #[arg(long = "password-stdin")]
        stdin: bool,
        /// Set a permanent password instead of a one-time password
        #[arg(long)]
        permanent: bool,
    },
}

/// `goctl admin volume …`.
#[derive(Subcommand, Debug)]
pub enum Volume {
    /// List the volumes
    #[command(visible_alias = "ls")]
    List,
    /// Create or update a volume; omitted options stay unchanged
    Set {
        /// Name of the volume
        name: String,
        /// Properties to set.
        #[command(flatten)]
        changes: Changes<VolumeTable>,
    },
    /// Let the nodes examine a volume again, after its files were moved
    Rescan {
        /// Name of the volume
        name: String,
        /// The file systems at and below this path were unmounted on purpose: use the files there
        #[arg(long, value_name = "PATH")]
        unmounted: Option<String>,
        /// They were unmounted only on this node
        #[arg(long, requires = "unmounted")]
        node: Option<String>,
    },
    /// Delete a volume that no unfinished job uses
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the volume
        name: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// `goctl admin job …`.
#[derive(Subcommand, Debug)]
pub enum Job {
    /// Mark a job on a node that is down as no longer running: it fails or is requeued
    MarkLost {
        /// Job ID
        #[arg(value_parser = parse_reference)]
        job: JobRef,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// `goctl admin ca …`.
#[derive(Subcommand, Debug)]
pub enum Ca {
    /// Show the CA, the progress of its rotation, and the certificate of each node
    Status,
    /// Set the lifetime of node certificates; nodes renew them after half of it
    Set {
        /// Lifetime, such as 30d
        #[arg(long, value_name = "DURATION", value_parser = parse::seconds_with_unit)]
        lifetime: u64,
    },
    /// Replace the CA, and wait until the old one is no longer trusted
    Rotate {
        /// Do not wait
        #[arg(short, long)]
        detach: bool,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Distrust the old CA now, without waiting for the remaining nodes
    Finish,
}

/// `goctl admin upgrade …`.
#[derive(Subcommand, Debug)]
pub enum Upgrade {
    /// Show the version of each node, and which node to upgrade next
    Status,
}

/// `goctl admin debug …`.
#[derive(Subcommand, Debug)]
pub enum DebugCommand {
    /// Write an archive with the status, metrics, configuration and recent logs of the cluster
    ///
    /// It contains names of users and nodes, and addresses, but no secrets, tokens, keys, scripts
    /// or variables of jobs. Its manifest lists what could not be collected.
    Bundle {
        /// The archive to create [default: godocker-debug-TIME.tar.gz]
        file: Option<PathBuf>,
        /// Collect logs and configuration of the heads and of these nodes [default: up to 100
        /// nodes, first those with problems]
        #[arg(long, value_name = "NODE", value_delimiter = ',')]
        node: Vec<String>,
    },
}

/// `goctl admin identity-provider …`.
#[derive(Subcommand, Debug)]
pub enum IdentityProvider {
    /// List identity providers, in the order in which they are queried
    #[command(visible_alias = "ls")]
    List,
    /// Create or update an identity provider
    #[command(after_help = "FILE is TOML or JSON with the keys described in \
        docs/src/admin/identity-providers.md, at the top level or in a table [identity_provider].")]
    Set {
        /// Name of the identity provider
        name: String,
        /// File with its settings; - for standard input
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
        /// Read the bind password from the first line of this file [default: unchanged]
        #[arg(long, value_name = "FILE", conflicts_with = "no_secret")]
        secret_file: Option<PathBuf>,
        /// Query the identity provider without a password
        #[arg(long)]
        no_secret: bool,
    },
    /// Look up a user at an identity provider, from the head that responds
    Test {
        /// Name of the identity provider
        name: String,
        /// User name to look up
        login: String,
    },
    /// Delete an identity provider; its users can no longer log in, but keep their jobs
    Remove {
        /// Name of the identity provider
        name: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// `goctl admin notifications …`.
#[derive(Subcommand, Debug)]
pub enum Notifications {
    /// Show the policy for mail and webhooks
    Show,
    /// Change the policy for mail and webhooks; omitted options stay unchanged
    Set(Changes<NotificationTable>),
}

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
    Set(PolicySet),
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
#[derive(Args, Debug)]
#[command(override_usage = "goctl admin policy set --user-core-hours HOURS …")]
pub struct PolicySet {
    /// Changes to the policy for jobs.
    #[command(flatten)]
    pub jobs: Changes<JobPolicyTable>,
    /// Heartbeat and lease timeouts.
    #[command(flatten)]
    pub timeouts: Changes<TimeoutTable>,
    /// Retention of the history.
    #[command(flatten)]
    pub history: Changes<RetentionTable>,
    /// Settings of the scheduler.
    #[command(flatten)]
    pub scheduler: Changes<SchedulerTable>,
    /// The policy for uploads, environments and the default image.
    #[command(flatten)]
    pub software: Changes<SoftwareTable>,
    /// The policy for browsers.
    #[command(flatten)]
    pub web: Changes<WebTable>,
    /// The exceptions from the settings that keep users apart.
    #[command(flatten)]
    pub safety: Changes<SafetyTable>,
}

/// `goctl admin audit`.
#[derive(Args, Debug)]
pub struct Audit {
    /// Show the requests of this user
    #[arg(short, long, value_name = "NAME")]
    pub user: Option<String>,
    /// Show what affects this user
    #[arg(long, value_name = "NAME")]
    pub about: Option<String>,
    /// Show entries since: -6h, 2026-11-01, 2026-11-01T12:00
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub since: Option<String>,
    /// Show entries before: -6h, 2026-11-01, 2026-11-01T12:00
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub until: Option<String>,
    /// Maximum number of entries to show, up to 1000 [default: 100]
    #[arg(short = 'n', long, value_name = "COUNT")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub limit: Option<u32>,
    /// Show entries before this one, by the number in the first column
    #[arg(long, value_name = "INDEX")]
    pub cursor: Option<u64>,
}

/// `goctl admin project …`.
#[derive(Subcommand, Debug)]
pub enum Project {
    /// Create or update a project; omitted options stay unchanged
    Set {
        /// Name of the project
        name: String,
        /// Only show which jobs this would affect
        #[arg(long)]
        preview: bool,
        /// Properties to set.
        #[command(flatten)]
        changes: Changes<ProjectTable>,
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

/// `goctl admin queue …`.
#[derive(Subcommand, Debug)]
pub enum Queue {
    /// Create or update a queue; omitted options stay unchanged
    Set {
        /// Name of the queue
        name: String,
        /// Only show which jobs this would affect
        #[arg(long)]
        preview: bool,
        /// Properties to set.
        #[command(flatten)]
        changes: Changes<QueueTable>,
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

/// `goctl admin quota …`.
#[derive(Subcommand, Debug)]
pub enum Quota {
    /// Set limits of a user; omitted options stay unchanged
    Set {
        /// User name
        user: String,
        /// Only show which jobs this would affect
        #[arg(long)]
        preview: bool,
        /// Limits to set.
        #[command(flatten)]
        limits: Changes<QuotaTable>,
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
        /// Only show which jobs this would affect
        #[arg(long)]
        preview: bool,
    },
}

/// `goctl admin reservation …`.
#[derive(Subcommand, Debug)]
pub enum Reservation {
    /// Reserve nodes for users or projects; without any, for maintenance
    #[command(group(ArgGroup::new("until").args(["end", "duration"]).required(true)))]
    #[command(group(ArgGroup::new("on").args(["nodes", "selector", "all_nodes"]).required(true)))]
    #[command(override_usage = "goctl admin reservation create [OPTIONS] <NAME> \
        --duration <TIME> --nodes <A,B>")]
    Create {
        /// Name of the reservation
        name: String,
        /// Only show which jobs this would affect
        #[arg(long)]
        preview: bool,
        /// Its properties.
        #[command(flatten)]
        changes: Box<ReservationSet>,
    },
    /// Update a reservation; omitted options stay unchanged
    Set {
        /// Name of the reservation
        name: String,
        /// Only show which jobs this would affect
        #[arg(long)]
        preview: bool,
        /// Properties to set.
        #[command(flatten)]
        changes: Box<ReservationSet>,
    },
    /// Delete a reservation
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the reservation
        name: String,
        /// Only show which jobs this would affect
        #[arg(long)]
        preview: bool,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// Properties of a reservation.
#[derive(Args, Clone, Debug, Default)]
pub struct ReservationSet {
    /// Description, visible to all users
    #[arg(long, value_name = "TEXT")]
    pub description: Option<String>,
    /// Start, for example 2027-03-01T08:00, or +2h from now [initially: now]
    #[arg(long, value_name = "TIME")]
    pub start: Option<String>,
    /// End, for example 2027-03-01T18:00, or +6h from now
    #[arg(long, value_name = "TIME", conflicts_with = "duration")]
    pub end: Option<String>,
    /// Time from the start to the end, for example 4h
    #[arg(long, value_name = "TIME", value_parser = parse::seconds_with_unit)]
    pub duration: Option<u64>,
    /// Reserve the nodes with these names or IDs
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["selector", "all_nodes"])]
    pub nodes: Vec<String>,
    /// Reserve the nodes that have these labels now, for example rack=r1,ssd
    #[arg(short = 'l', long, value_name = "LABELS", value_delimiter = ',')]
    #[arg(conflicts_with = "all_nodes")]
    pub selector: Vec<String>,
    /// Reserve all nodes, including those that join later
    #[arg(long)]
    pub all_nodes: bool,
    /// Users whose jobs may use the nodes, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub users: Option<Names>,
    /// Projects whose jobs may use the nodes, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub projects: Option<Names>,
}

/// `goctl admin snapshot …`.
#[derive(Subcommand, Debug)]
pub enum Snapshot {
    /// Save an encrypted backup of the running cluster: state, history and keys
    Save {
        /// File to write
        file: PathBuf,
        /// File with the passphrase that encrypts the backup; a restore needs it
        #[arg(long, value_name = "FILE")]
        passphrase_file: PathBuf,
    },
    /// Describe a backup; needs neither the cluster nor the passphrase
    Inspect {
        /// The backup
        file: PathBuf,
    },
    /// Verify that a backup is intact and complete; needs neither the cluster nor the passphrase
    Verify {
        /// The backup
        file: PathBuf,
    },
    /// Make this machine the only head of the cluster in a backup, with `goagent restore`
    Restore {
        /// The backup
        file: PathBuf,
        /// File with the passphrase of the backup
        #[arg(long, value_name = "FILE")]
        passphrase_file: PathBuf,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
        /// Continue even if uploads or environments are neither in the backup nor on this machine
        #[arg(long)]
        lose_uploads: bool,
    },
}
