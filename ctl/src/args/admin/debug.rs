//! Arguments of `goctl admin debug`.

use std::path::PathBuf;

use clap::Subcommand;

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
