//! Arguments of `goctl files`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::parse::selector::{Selector, parse_single};

/// Contents of an attempt's directory.
const DIRECTORY_HELP: &str = "The directory of an attempt contains stdout.log, stderr.log, \
    summary.json (once it has finished) and work, which is mounted as /mnt/go-docker in the job. \
    god.log and god.err are links to the first two.";

/// `goctl files …`.
#[derive(Subcommand, Debug)]
#[command(after_help = DIRECTORY_HELP)]
pub enum Files {
    /// List the files of a job
    Ls(Ls),
    /// Download a file; resumes an interrupted download
    Get(Get),
    /// Download a directory or the whole job directory as an archive
    Archive(Archive),
    /// Upload a file to the directory of your own job, while it runs or afterwards
    Put(Put),
    /// Remove a file, or a directory with its contents
    Rm(Rm),
}

/// Job and attempt whose files are accessed.
#[derive(Args, Debug)]
pub struct AttemptArgs {
    /// Job or task: 42, 42_7, last, name:NAME or tag:TAG
    #[arg(value_parser = parse_single)]
    pub job: Selector,
    /// Number of the attempt [default: the last one]
    #[arg(long, value_name = "NUMBER")]
    pub attempt: Option<u32>,
}

/// `goctl files ls`.
#[derive(Args, Debug)]
pub struct Ls {
    /// Job and attempt
    #[command(flatten)]
    pub attempt_args: AttemptArgs,
    /// Directory to list, for example work/results [default: the directory of the attempt]
    pub path: Option<String>,
}

/// `goctl files get`.
#[derive(Args, Debug)]
pub struct Get {
    /// Job and attempt
    #[command(flatten)]
    pub attempt_args: AttemptArgs,
    /// File to download, as shown by `goctl files ls`: work/out.txt
    pub path: String,
    /// Target path, - for standard output [default: same name in the current directory]
    pub to: Option<PathBuf>,
    /// Overwrite an existing file
    #[arg(short, long)]
    pub force: bool,
}

/// `goctl files archive`.
#[derive(Args, Debug)]
pub struct Archive {
    /// Job and attempt
    #[command(flatten)]
    pub attempt_args: AttemptArgs,
    /// Directory or file to download [default: everything]
    pub path: Option<String>,
    /// Target file: .tar, .tar.gz or .zip; - for standard output [default: job-N.tar.gz]
    #[arg(long, value_name = "FILE")]
    pub to: Option<PathBuf>,
    /// Overwrite an existing file
    #[arg(short, long)]
    pub force: bool,
}

/// `goctl files put`.
#[derive(Args, Debug)]
pub struct Put {
    /// Job and attempt
    #[command(flatten)]
    pub attempt_args: AttemptArgs,
    /// Local file
    pub file: PathBuf,
    /// Target path in the job directory [default: work/ and the file name]
    pub path: Option<String>,
}

/// `goctl files rm`.
#[derive(Args, Debug)]
pub struct Rm {
    /// Job and attempt
    #[command(flatten)]
    pub attempt_args: AttemptArgs,
    /// File or directory to remove, for example work/tmp
    pub path: String,
}
