//! `goagent package`: commands for the scripts that build, upgrade and remove the packages.
//!
//! The package of one release calls the program of another, so the arguments, the exit codes and
//! [`UpgradeState`] must stay compatible.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Subcommand;
use model::format::{ClusterVersions, MIXED_VERSION, UPGRADE_TOGETHER};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::config::Config;
use crate::identity::{self, DataDir, IdentityError};

/// Exit code of a check that refuses. Errors have 1, and unknown arguments 2.
const REFUSED: u8 = 3;
/// Interval at which `check-restart` reads the state.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The subcommands.
#[derive(Subcommand)]
pub enum PackageCommand {
    /// Write the manual pages to a directory
    Man {
        /// The directory
        dir: PathBuf,
    },
    /// Print the completions for a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Print the oldest and the newest cluster version that this release supports
    ClusterVersions,
    /// Exit with 3 and the reason if another release cannot run in this node's cluster
    CheckRelease {
        /// The oldest cluster version that it supports
        oldest: u8,
        /// The newest one
        newest: u8,
    },
    /// Exit with 3 and the reason if the cluster would lose its quorum without this node
    CheckRestart {
        /// Wait this long for missing heads
        #[arg(long, value_name = "SECONDS", default_value_t = 20)]
        wait: u16,
    },
}

/// What the service last knew about upgrades. It is a file, because the scripts have no token.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UpgradeState {
    /// The cluster version.
    pub(crate) cluster_version: Option<u8>,
    /// Names of the heads that must return before this one can restart.
    pub(crate) awaited_heads: Vec<String>,
}

impl UpgradeState {
    /// Reads the state. Without a readable file, nothing is known and nothing is refused.
    pub(crate) fn load(dir: &DataDir) -> UpgradeState {
        let text = identity::read(&dir.upgrade_state()).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    pub(crate) fn save(&self, dir: &DataDir) -> Result<(), IdentityError> {
        let text = serde_json::to_vec(self).unwrap_or_default();
        identity::write(&dir.upgrade_state(), &text, 0o644)
    }
}

/// Runs a subcommand. `cli` describes the whole program.
///
/// # Errors
/// If a file or the output cannot be written.
pub async fn run(
    command: PackageCommand,
    config: &Config,
    mut cli: clap::Command,
) -> anyhow::Result<ExitCode> {
    let dir = DataDir(config.node.data_dir.clone());
    let mut out = std::io::stdout();
    let mut refusal = None;
    match command {
        PackageCommand::Man { dir } => {
            clap_mangen::generate_to(cli.disable_help_subcommand(true), &dir)
                .with_context(|| dir.display().to_string())?;
        }
        PackageCommand::Completions { shell } => {
            clap_complete::generate(shell, &mut cli, "goagent", &mut out);
        }
        PackageCommand::ClusterVersions => {
            let ClusterVersions { oldest, newest } = ClusterVersions::default();
            writeln!(out, "{oldest} {newest}")?;
        }
        PackageCommand::CheckRelease { oldest, newest } => {
            let release = ClusterVersions { oldest, newest };
            let cluster = UpgradeState::load(&dir).cluster_version;
            refusal = cluster.and_then(|cluster| release.incompatibility(cluster));
        }
        PackageCommand::CheckRestart { wait } => {
            refusal = restart_refusal(&dir, Duration::from_secs(wait.into())).await;
        }
    }
    let Some(reason) = refusal else {
        return Ok(ExitCode::SUCCESS);
    };
    writeln!(out, "{reason}")?;
    Ok(ExitCode::from(REFUSED))
}

async fn restart_refusal(dir: &DataDir, wait: Duration) -> Option<String> {
    let version = UpgradeState::load(dir).cluster_version;
    if version.is_some_and(|version| version < MIXED_VERSION) {
        return Some(UPGRADE_TOGETHER.into());
    }
    let deadline = Instant::now() + wait;
    loop {
        let awaited = UpgradeState::load(dir).awaited_heads;
        if awaited.is_empty() {
            return None;
        }
        if Instant::now() >= deadline {
            let heads = awaited.join(", ");
            return Some(format!(
                "the quorum would be lost: wait for {heads} to return"
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
}
