//! Arguments of `goctl files`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::parse::selector::{Selector, parse_single};
use crate::remote_paths;

/// Contents of an attempt's directory.
const DIRECTORY_HELP: &str = "The directory of an attempt contains stdout.log, stderr.log, \
    summary.json (once it has finished) and work, which is mounted as /mnt/go-docker in the job. \
    god.log and god.err are links to the first two.";

/// `goctl files …`.
#[derive(Subcommand, Debug)]
#[command(after_help = DIRECTORY_HELP)]
pub enum Files {
    /// List the files of a job or a volume
    Ls(Ls),
    /// Download a file or folder, of one job or of all tasks of an array
    Get(Get),
    /// Download a directory or the whole job directory as an archive
    Archive(Archive),
    /// Upload a file to the directory of your own job, while it runs or afterwards
    Put(Put),
    /// Remove a file, or a directory with its contents; with 42_*, in all tasks of an array
    Rm(Rm),
    /// Download for the Python package of this release
    #[command(hide = true)]
    Save(Save),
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
    /// Job or task: 42, 42_7, last, name:NAME or tag:TAG; or VOLUME or VOLUME:PATH
    #[arg(value_parser = listed)]
    pub job: Listed,
    /// Number of the attempt [default: the last one]
    #[arg(long, value_name = "NUMBER")]
    pub attempt: Option<u32>,
    /// Where a volume is read
    #[command(flatten)]
    pub volume_args: VolumeArgs,
    /// Directory to list, for example work/results [default: the directory of the attempt]
    #[arg(value_parser = remote_paths::parse)]
    pub path: Option<String>,
}

/// `goctl files get`.
#[derive(Args, Debug)]
pub struct Get {
    /// Job and attempt
    #[command(flatten)]
    pub attempt_args: AttemptArgs,
    /// File or folder, as shown by `goctl files ls`: work/out.txt
    #[arg(value_parser = remote_paths::parse)]
    pub path: String,
    /// Target path, - for standard output [default: same name in the current directory]
    pub to: Option<PathBuf>,
    /// Overwrite existing files
    #[arg(short, long)]
    pub force: bool,
    /// Move the results of all other jobs out of the folder, also if only some tasks are downloaded
    #[arg(long)]
    pub move_aside: bool,
    /// Collect several jobs in the folder: move only the older results of the same study and
    /// sample aside
    #[arg(long, conflicts_with = "move_aside")]
    pub no_move_aside: bool,
    /// Exit with 0 although tasks whose results are downloaded have failed or not finished
    #[arg(long)]
    pub allow_failed_results: bool,
    /// Download results although newer ones have replaced them
    #[arg(long)]
    pub allow_outdated_results: bool,
}

/// `goctl files save`. The options are the arguments of `Job.download` in Python.
#[derive(Args, Debug)]
pub struct Save {
    /// Job or task
    #[arg(value_parser = parse_single)]
    pub job: Selector,
    /// File or folder, as in the REST API
    pub path: String,
    /// What it becomes here
    pub target: PathBuf,
    /// Only these tasks
    #[arg(long, value_name = "INDICES")]
    pub indices: Option<String>,
    /// Only the tasks in these states
    #[arg(long, value_name = "STATES")]
    pub states: Option<String>,
    /// Replace newer files too
    #[arg(long)]
    pub force: bool,
    /// Leave earlier results of the same study in place, unless the job corrects them
    #[arg(long)]
    pub no_supersede: bool,
    /// Move the results of all other jobs aside
    #[arg(long)]
    pub move_aside: bool,
    /// Move only the results of the same study and sample aside
    #[arg(long)]
    pub no_move_aside: bool,
    /// Download results although newer ones have replaced them
    #[arg(long)]
    pub allow_outdated: bool,
}

/// `goctl files archive`.
#[derive(Args, Debug)]
pub struct Archive {
    /// Job and attempt
    #[command(flatten)]
    pub attempt_args: AttemptArgs,
    /// Directory or file to download [default: everything]
    #[arg(value_parser = remote_paths::parse)]
    pub path: Option<String>,
    /// Target file: .tar, .tar.gz or .zip; - for standard output [default: job-N.tar.gz]
    #[arg(long, value_name = "FILE")]
    pub to: Option<PathBuf>,
    /// Overwrite an existing file
    #[arg(short, long)]
    pub force: bool,
    /// Download results although newer ones have replaced them
    #[arg(long)]
    pub allow_outdated_results: bool,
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
    #[arg(value_parser = remote_paths::parse)]
    pub path: Option<String>,
}

/// `goctl files rm`.
#[derive(Args, Debug)]
pub struct Rm {
    /// Job and attempt
    #[command(flatten)]
    pub attempt_args: AttemptArgs,
    /// File or directory to remove, for example work/tmp; work itself is emptied
    #[arg(value_parser = remote_paths::parse)]
    pub path: String,
    /// Of a kept job, free only the node. What is kept stays readable, also for guests
    #[arg(long)]
    pub node_only: bool,
    /// Remove it even if a copy, an unfinished job or a correction needs it
    #[arg(long)]
    pub lose_results: bool,
}

/// What `goctl files ls` lists.
#[derive(Clone, Debug)]
pub enum Listed {
    /// The directory of a job.
    Job(Selector),
    /// A directory of a volume.
    Volume(VolumePath),
}

/// `VOLUME:PATH`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumePath {
    /// The name of the volume.
    pub volume: String,
    /// The path in it, without `.` and outer slashes.
    pub path: String,
    /// True if it was typed with a slash at the end.
    pub is_directory: bool,
    /// True if it ends with `/.`: what is in the directory, without its name.
    pub is_contents: bool,
}

/// Options for volumes whose files differ between projects or nodes.
#[derive(Args, Debug)]
pub struct VolumeArgs {
    /// For a volume: the project whose jobs see these files [default: the first with access]
    #[arg(long, value_name = "NAME")]
    pub project: Option<String>,
    /// For a volume that differs between nodes: the node [default: the first that has it]
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
}

/// `goctl keep`.
#[derive(Args, Debug)]
pub struct Keep {
    /// Job: 42, last, name:NAME or tag:TAG. Without one, list the kept jobs
    #[arg(value_parser = parse_single)]
    pub job: Option<Selector>,
    /// Files or folders in its working directory. Without any: those kept so far, or else all
    /// that it has written
    #[arg(value_parser = remote_paths::parse)]
    pub paths: Vec<String>,
    /// Delete what is kept of the job and its repairs, or only these paths
    #[arg(long, requires = "job")]
    pub remove: bool,
    /// With --remove: even if an unfinished job takes these results
    #[arg(long, requires = "remove")]
    pub lose_results: bool,
    /// Keep the results, but no longer the uploaded files, the environment and the images
    #[arg(long, requires = "job", conflicts_with_all = ["remove", "paths"])]
    pub remove_inputs: bool,
    /// Give up the checkpoints of a finished job before they expire
    #[arg(long, requires = "job", conflicts_with_all = ["remove", "remove_inputs", "paths"])]
    pub remove_checkpoints: bool,
    /// Do not ask before a removal. Without a terminal, nothing is asked anyway
    #[arg(long, short)]
    pub yes: bool,
    /// List the kept jobs of this user (administrators only)
    #[arg(long, conflicts_with = "job")]
    pub user: Option<String>,
}

/// `goctl share`.
#[derive(Args, Debug)]
pub struct Share {
    /// Job: 42, last, name:NAME or tag:TAG. Without one, list the jobs shared by you and with you
    #[arg(value_parser = parse_single)]
    pub job: Option<Selector>,
    /// Users who may see its logs and what it has written, but no script, variables or uploads
    #[arg(value_delimiter = ',')]
    pub users: Vec<String>,
    /// Take that back from these users, or from all
    #[arg(long, requires = "job")]
    pub remove: bool,
    /// List the jobs shared by and with this user (administrators only)
    #[arg(long, conflicts_with = "job")]
    pub user: Option<String>,
}

/// `goctl uploads …`.
#[derive(Args, Debug)]
pub struct Uploads {
    /// Action [default: list]
    #[command(subcommand)]
    pub action: Option<UploadAction>,
}

/// Actions on uploads.
#[derive(Subcommand, Debug)]
pub enum UploadAction {
    /// List your uploads and environments
    #[command(visible_alias = "ls")]
    List,
    /// Show an upload, or an environment with the versions of its packages
    Show {
        /// ID of the upload, as listed
        upload: String,
    },
    /// Remove uploads that no job needs; an environment is then built anew at its next use
    #[command(visible_alias = "rm")]
    Remove {
        /// IDs of the uploads, as listed
        #[arg(required = true)]
        uploads: Vec<String>,
    },
}

impl VolumePath {
    /// `None` unless the text begins with a name and a colon. On Windows, one letter is a drive.
    pub fn parse(text: &str) -> Option<VolumePath> {
        let (volume, path) = text.split_once(':')?;
        let path = &remote_paths::with_escapes(path);
        let is_name = volume.len() > usize::from(cfg!(windows))
            && volume
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        is_name.then(|| VolumePath {
            volume: volume.into(),
            path: without_dots(path),
            is_directory: path.ends_with('/'),
            is_contents: path.ends_with("/."),
        })
    }
}

/// Removes `.` and needless slashes from a path in the cluster.
pub fn without_dots(path: &str) -> String {
    Vec::from_iter(path.split('/').filter(|part| !matches!(*part, "" | "."))).join("/")
}

fn listed(text: &str) -> Result<Listed, String> {
    parse_single(text).map(Listed::Job).or_else(|message| {
        let volume = VolumePath::parse(text).or_else(|| VolumePath::parse(&format!("{text}:")));
        let is_name = |at: &VolumePath| at.volume.contains(char::is_alphabetic);
        volume.filter(is_name).map(Listed::Volume).ok_or(message)
    })
}
