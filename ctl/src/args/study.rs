//! Arguments of `goctl study`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use notation::job::options::JobOptions;

use super::job::Results;
use crate::parse::selector::{Selector, parse_single};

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
    ///
    /// It also takes the options of a job that change no result, such as --cpus, --mem, --time and
    /// --queue, and gives them to all steps.
    Run(Box<StudyRun>),
    /// Make a study of a job and its consumers, which keeps their results
    Adopt(StudyAdopt),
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
#[derive(Args, Debug, Default)]
#[command(mut_args = hide_job_option)]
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
    /// Keep the finished tasks of this step, because the files that it reads or has written on
    /// volumes were only moved or restored. Repeatable
    #[arg(long, value_name = "STEP")]
    pub accept_inputs: Vec<String>,
    /// Ask the registries for the images again, and repeat the steps whose image has changed
    #[arg(long)]
    pub update: bool,
    /// Run a pilot with only these samples
    #[arg(long, value_name = "SAMPLES", value_delimiter = ',')]
    pub only: Vec<String>,
    /// Do not ask before over an hour of finished work is repeated
    #[arg(short, long)]
    pub yes: bool,
    /// Run all tasks of this step again. Repeatable
    #[arg(long, value_name = "STEP")]
    pub force: Vec<String>,
    /// What to download at the end.
    #[command(flatten)]
    pub results: Results,
    /// Options that change no result.
    #[command(flatten)]
    pub options: JobOptions,
}

/// `goctl study adopt`.
#[derive(Args, Debug)]
pub struct StudyAdopt {
    /// The first job: 42, last or name:NAME
    #[arg(value_parser = parse_single)]
    pub job: Selector,
    /// The file of the study. It is written if it does not exist; otherwise its steps take over the
    /// jobs with their names
    #[arg(default_value = "study.yaml")]
    pub file: PathBuf,
    /// The name of the study in a new file [default: that of the job]
    #[arg(long)]
    pub name: Option<String>,
    /// Leave out these consumers, and the jobs that take their results
    #[arg(long, value_name = "JOB", value_delimiter = ',')]
    pub without: Vec<u64>,
}

/// Most of them belong into the file.
fn hide_job_option(option: clap::Arg) -> clap::Arg {
    let own = "file dry_run accept accept_inputs update only yes force download move_aside \
               no_move_aside";
    let is_own = own.split(' ').any(|id| option.get_id() == id);
    option.hide(!is_own)
}
