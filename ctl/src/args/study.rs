//! Arguments of `goctl study`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::job::Results;

/// `goctl study`.
#[derive(Args, Debug)]
pub struct Study {
    /// Action [default: list]
    #[command(subcommand)]
    pub action: Option<StudyAction>,
}

/// Actions on studies.
#[derive(Subcommand, Debug)]
pub enum StudyAction {
    /// List your studies, with the job of each step
    #[command(visible_alias = "ls")]
    List,
    /// Run what has changed or failed, and wait. Ctrl-C leaves it running
    Run(StudyRun),
    /// Compare a study with its file; exit with 1 unless all steps are current
    Status {
        /// The file of the study
        file: PathBuf,
    },
    /// Wait for the jobs of a study, and exit with their exit code
    Wait {
        /// The name of the study
        name: String,
    },
    /// Cancel the unfinished jobs of a study
    Cancel {
        /// The name of the study
        name: String,
    },
    /// Forget a study, so that its next run repeats all. Its jobs and results stay
    #[command(visible_alias = "rm")]
    Remove {
        /// The name of the study
        name: String,
    },
}

/// `goctl study run`.
#[derive(Args, Debug)]
pub struct StudyRun {
    /// A batch file with a line `study: NAME`. Its paths are relative to its folder
    pub file: PathBuf,
    /// Print the plan, and run nothing
    #[arg(long, conflicts_with = "download")]
    pub dry_run: bool,
    /// Keep the finished tasks of this step, although its script, uploads, variables, packages or
    /// image have changed. Repeatable
    #[arg(long, value_name = "STEP")]
    pub accept: Vec<String>,
    /// Run all tasks of this step again. Repeatable
    #[arg(long, value_name = "STEP")]
    pub force: Vec<String>,
    /// What to download at the end.
    #[command(flatten)]
    pub results: Results,
}
