//! Arguments of `goctl admin snapshot`.

use std::path::PathBuf;

use clap::Subcommand;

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
    /// Read a whole backup and verify its checksum; needs neither the cluster nor the passphrase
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
    },
}
