//! Arguments of the administration commands.

pub mod ca;
pub mod debug;
pub mod identity_provider;
pub mod notifications;
pub mod policy;
pub mod project;
pub mod reservation;
pub mod scheduler;
pub mod snapshot;

use std::path::PathBuf;

use api_types::jobs::JobRef;
use api_types::nodes::NodeRole;
use api_types::users::Role;
use clap::{Args, Subcommand};

use crate::parse;
use crate::parse::enums::{node_role, role};
use crate::parse::selector::parse_reference;
use crate::parse::update::{Groups, groups, home, mail};

/// `goctl admin …`.
#[derive(Subcommand, Debug)]
pub enum Admin {
    /// Say whether the cluster is healthy, or what is wrong and what to do
    ///
    /// The exit code is that of a monitoring plugin: 0 healthy, 1 warning, 2 critical, 3 unknown.
    Health,
    /// Collect information for a bug report
    #[command(subcommand)]
    Debug(debug::DebugCommand),
    /// Show the status of the Raft log and transfer leadership
    #[command(subcommand)]
    Raft(Raft),
    /// Manage the heads, the members of the Raft cluster
    #[command(subcommand, visible_alias = "heads")]
    Head(Head),
    /// Save, inspect, verify and restore backups of the cluster
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    /// Label, drain, undrain and remove nodes
    #[command(subcommand)]
    Node(Node),
    /// Manage reservations of nodes, and maintenance windows
    #[command(subcommand)]
    Reservation(reservation::Reservation),
    /// Manage join tokens, which allow nodes to join the cluster
    #[command(subcommand)]
    JoinToken(JoinToken),
    /// Manage the certificate authority (CA) and the certificates of nodes
    #[command(subcommand)]
    Ca(ca::Ca),
    /// Show the progress of an upgrade
    #[command(subcommand)]
    Upgrade(ca::Upgrade),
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
    Project(project::Project),
    /// Manage queues
    #[command(subcommand)]
    Queue(project::Queue),
    /// Manage limits of users
    #[command(subcommand)]
    Quota(project::Quota),
    /// Manage the cluster policy: scheduler, default limits, networks, root, images, timeouts
    Policy(policy::Policy),
    /// Manage the policy for notifications: mail server, allowed addresses, webhooks
    #[command(subcommand)]
    Notifications(notifications::Notifications),
    /// Show a message to all users, in the web UI and in `goctl whoami`
    Announce(Announce),
    /// Print the audit log, newest first
    Audit(policy::Audit),
    /// Manage identity providers, such as LDAP
    #[command(subcommand, visible_alias = "idp")]
    IdentityProvider(identity_provider::IdentityProvider),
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
    },
    /// Remove a head from the Raft cluster; use `goctl admin node remove` to delete the node
    Remove {
        /// Name or ID of the head
        head: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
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
        /// Preempt the jobs that still run at this time, for example now, 2h or 2027-03-01T08:00
        #[arg(long, value_name = "TIME")]
        deadline: Option<String>,
    },
    /// Schedule jobs on a node again
    #[command(visible_alias = "resume")]
    Undrain {
        /// Name or ID of the node
        node: String,
    },
    /// Remove a node without jobs from the cluster; it is disconnected immediately
    Remove {
        /// Name or ID of the node
        node: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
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
    Create {
        /// User name
        name: String,
        /// Role: user, operator, admin
        #[arg(long, hide_possible_values = true, default_value = "user", value_parser = role())]
        role: Role,
        /// User and group that jobs run as.
        #[command(flatten)]
        ids: UnixIds,
        /// Further account details.
        #[command(flatten)]
        account: AccountArgs,
        /// Set no password; the user cannot log in yet
        #[arg(long)]
        no_password: bool,
    },
    /// Update a user account; omitted options stay unchanged
    Set {
        /// User name
        name: String,
        /// Role: user, operator, admin
        #[arg(long, hide_possible_values = true, value_parser = role())]
        role: Option<Role>,
        /// User and group that jobs run as.
        #[command(flatten)]
        ids: UnixIds,
        /// Further account details.
        #[command(flatten)]
        account: AccountArgs,
    },
    /// Disable a user account and revoke its tokens
    Disable {
        /// User name
        name: String,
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

/// User and group that the jobs of a user run as.
#[derive(Args, Clone, Copy, Debug)]
pub struct UnixIds {
    /// User ID (UID) that jobs run as
    #[arg(long, requires = "gid")]
    pub uid: Option<u32>,
    /// Group ID (GID) that jobs run as
    #[arg(long, requires = "uid")]
    pub gid: Option<u32>,
}

/// Further details of a user account.
#[derive(Args, Clone, Debug, Default)]
pub struct AccountArgs {
    /// Supplementary group IDs of jobs, or none
    #[arg(long, value_name = "GID,GID", value_parser = groups)]
    pub groups: Option<Groups>,
    /// Home directory on the nodes, or none
    #[arg(long, value_name = "DIR", value_parser = home)]
    pub home: Option<String>,
    /// Email address, or none
    #[arg(long, value_name = "ADDRESS", value_parser = mail)]
    pub mail: Option<String>,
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
        changes: VolumeSet,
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

/// Properties of a volume.
#[derive(Args, Clone, Debug)]
pub struct VolumeSet {
    /// Directory on the nodes; $USER, $UID and $PROJECT are replaced with those of the job
    #[arg(long, value_name = "DIR")]
    pub path: Option<PathBuf>,
    /// Mount point in the container
    #[arg(long, value_name = "DIR")]
    pub mount: Option<PathBuf>,
    /// Mount the volume read-write
    #[arg(long)]
    pub rw: bool,
    /// Mount the volume read-only (the default for a new volume)
    #[arg(long, conflicts_with = "rw")]
    pub ro: bool,
    /// Users and projects with access; a new volume is open to everyone.
    #[command(flatten)]
    pub access: project::AccessArgs,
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
