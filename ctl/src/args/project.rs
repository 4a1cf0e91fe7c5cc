//! Arguments of commands on projects, queues and quotas.

use clap::{Args, Subcommand};

/// `goctl project …`.
#[derive(Subcommand, Debug)]
pub enum Project {
    /// Show a project, its limits and current usage
    Show {
        /// Name of the project
        name: String,
    },
    /// Show or set the project of your jobs that name none
    Default {
        /// Name of the project
        name: Option<String>,
        /// Of this user (administrators only)
        #[arg(long)]
        user: Option<String>,
    },
    /// Manage the members of a project (project managers only)
    #[command(subcommand, visible_alias = "member")]
    Members(Members),
}

/// `goctl project members …`.
#[derive(Subcommand, Debug)]
pub enum Members {
    /// Add a member, or change their role in the project
    Add {
        /// Name of the project
        name: String,
        /// User name
        user: String,
        /// Make the user a manager of the project
        #[arg(long)]
        manager: bool,
        /// Make a manager an ordinary member
        #[arg(long, conflicts_with = "manager")]
        no_manager: bool,
    },
    /// Remove a member; their jobs continue, and if it was their default project, `default` now is
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the project
        name: String,
        /// User name
        user: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// `goctl queue …`.
#[derive(Subcommand, Debug)]
pub enum Queue {
    /// Show a queue and its limits
    Show {
        /// Name of the queue
        name: String,
    },
}

/// `goctl quota`.
#[derive(Args, Debug, Default)]
pub struct Quota {
    /// Show the limits of this user [default: you]
    #[arg(short, long, value_name = "NAME", conflicts_with = "project")]
    pub user: Option<String>,
    /// Show the limits of this project
    #[arg(long, value_name = "NAME")]
    pub project: Option<String>,
}
