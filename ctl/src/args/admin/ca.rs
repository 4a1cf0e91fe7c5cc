//! Arguments of `goctl admin ca` and `goctl admin upgrade`.

use clap::Subcommand;

use crate::parse;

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
