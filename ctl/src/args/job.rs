//! Arguments of the commands that submit jobs.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use notation::job::options::JobOptions;

use crate::parse::selector::{Selector, parse_single};

/// `goctl submit`.
#[derive(Args, Debug)]
#[command(override_usage = "goctl submit [OPTIONS] SCRIPT [ARG]...
       goctl submit [OPTIONS] -- COMMAND [ARG]...
       goctl submit [OPTIONS] --batch FILE")]
#[command(
    after_help = "A script can contain options in comment lines at its top:\n  \
    #GO --image debian:12 --cpu 2 --mem 4G --time 1h\nOptions on the command line take precedence, \
    but repeatable ones such as --tag add to the list. The value none restores the default, as in \
    --tag none or --time none. Sizes are binary: 8G is 8 GiB."
)]
pub struct Submit {
    /// Wait until the job finishes, and exit with its exit code
    #[arg(long, conflicts_with = "dry_run")]
    pub wait: bool,
    /// Print the job request without contacting the cluster
    #[arg(long)]
    pub dry_run: bool,
    /// Ask the cluster whether it would accept the job and when it would start; submit nothing
    #[arg(long, conflicts_with_all = ["wait", "dry_run", "batch", "idempotency_key"])]
    pub check: bool,
    /// Submit all jobs in the list `jobs` of this file, or none; `afterok:@0` names its first job.
    /// A `script` of one word is a file beside it. Job options apply to every job
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["wrap", "file", "argv", "dependency"])]
    pub batch: Option<PathBuf>,
    /// What to download at the end.
    #[command(flatten)]
    pub results: Results,

    /// Program to run and job options.
    #[command(flatten)]
    pub job: JobArgs,
}

/// `goctl slurm`.
#[derive(Args, Debug)]
pub struct Slurm {
    /// sbatch, srun, squeue, scancel, sacct, sinfo, scontrol, sacctmgr or sshare, with its
    /// arguments; or link DIR; or nextflow with volumes, which prints a profile for Nextflow
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    pub words: Vec<String>,
}

/// `goctl run`.
#[derive(Args, Debug)]
#[command(override_usage = "goctl run [OPTIONS] SCRIPT [ARG]...
       goctl run [OPTIONS] -- COMMAND [ARG]...")]
#[command(
    after_help = "Ctrl-C detaches from the job, which keeps running; a second Ctrl-C within two \
    seconds cancels the job."
)]
pub struct Run {
    /// What to download at the end.
    #[command(flatten)]
    pub results: Results,

    /// Whether it is a study.
    #[command(flatten)]
    pub study: OneStep,

    /// Program to run and job options.
    #[command(flatten)]
    pub job: JobArgs,
}

/// `goctl rerun`.
#[derive(Args, Debug)]
#[command(
    after_help = "Without --changed, tasks keep their indices. The results of the old job stay. \
    Omitted options \
    have the values of the old job. That includes its dependency and begin time, but not its \
    hold. Repeatable options such as --tag and --input add to the old list; -d, --output, \
    --results-of and --upload replace it. \
    Without --output, the old outputs are written again. The value none \
    empties a list other than --env, and removes optional values such as -d, --time or --retry; \
    for others, such as --mem, give the value. --gpus replaces the model too. With --each-row, \
    --each-line or --from-json, each task finds its corrected row by its sample."
)]
#[command(mut_arg("array", |option| option.help("Refused here: select tasks as in '42_[1-5]'")))]
pub struct Rerun {
    /// Job or tasks: 42, 42_7, '42_[1-5,9]', last, name:NAME or tag:TAG
    #[arg(value_parser = parse_single)]
    pub job: Selector,
    /// Corrected script, and its arguments if they change; its #GO lines must not
    #[arg(value_name = "SCRIPT", trailing_var_arg = true)]
    pub script: Vec<String>,
    /// Run the finished tasks that neither succeeded nor were cancelled
    #[arg(long)]
    pub failed: bool,
    /// Run the tasks without a result: those of --failed, and succeeded ones whose node does not
    /// respond or no longer has their output
    #[arg(long)]
    pub missing: bool,
    /// Run the cancelled tasks; can be combined with --failed or --missing
    #[arg(long)]
    pub cancelled: bool,
    /// Correct a study: a new job runs the rows that are added, failed or without their result,
    /// or would get something else now; inherits the results of the others, and omits removed rows
    #[arg(long, conflicts_with_all = ["failed", "missing", "cancelled", "exact"])]
    pub changed: bool,
    /// Keep the results of the other rows although script, files, options or inputs have changed,
    /// and leave all that you do not name as it is
    #[arg(long)]
    pub accept: bool,
    /// Also repeat your jobs that take its results, and theirs. --wait and --download then apply to
    /// the last of them
    #[arg(long)]
    pub with_consumers: bool,
    /// Leave out these consumers, and the jobs that take their results. Or leave out a later
    /// run of the job, whose results must not count
    #[arg(long, value_name = "JOB", value_delimiter = ',')]
    pub without: Vec<u64>,
    /// Check and print the plan, and submit nothing; files are uploaded for the comparison
    #[arg(long, conflicts_with = "exact")]
    pub dry_run: bool,
    /// Go on from the checkpoints of the tasks, which the new job takes over
    #[arg(long, conflicts_with = "changed")]
    pub resume: bool,
    /// Use the same image, files and packages as before, or fail
    #[arg(long, conflicts_with_all = ["script", "with_consumers"])]
    pub exact: bool,
    /// What to download at the end.
    #[command(flatten)]
    pub results: Results,
    /// Wait until the new job finishes, and exit with its exit code
    #[arg(long)]
    pub wait: bool,
    /// Idempotency key: submitting again with the same key within a day returns the same job
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    pub idempotency_key: Option<String>,
    /// Job options.
    #[command(flatten)]
    pub options: JobOptions,
}

/// `goctl template …`.
#[derive(Args, Debug)]
#[command(after_help = "To submit a template: goctl template show NAME | goctl submit -f -")]
pub struct Template {
    /// Action [default: list]
    #[command(subcommand)]
    pub action: Option<TemplateAction>,
}

/// Actions on templates.
#[derive(Subcommand, Debug)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
pub enum TemplateAction {
    /// List your templates
    #[command(visible_alias = "ls")]
    List,
    /// Print a template as a job file
    Show {
        /// Name of the template
        template: String,
    },
    /// Create or replace a template; takes the script or command and the options of goctl submit
    #[command(mut_arg("idempotency_key", |option| option.hide(true)))]
    Set {
        /// Name of the template
        template: String,
        /// Offer the `form` and the `jobs` of this file as an analysis; see goctl analysis. Job
        /// options apply to every job
        #[arg(long, value_name = "FILE", conflicts_with_all = ["wrap", "file", "argv"])]
        batch: Option<PathBuf>,
        /// Let the members of this project run the analysis; repeatable
        #[arg(long, value_name = "PROJECT", requires = "batch")]
        share: Vec<String>,
        /// Program to run and job options.
        #[command(flatten)]
        job: JobArgs,
    },
    /// Delete a template, or withdraw an analysis
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the template
        template: String,
    },
}

/// Program to run and job options.
#[derive(Args, Clone, Debug, Default)]
pub struct JobArgs {
    /// Run this command line with /bin/sh instead of a script
    #[arg(long, value_name = "LINE", conflicts_with_all = ["argv", "file"])]
    pub wrap: Option<String>,
    /// Job file in TOML, YAML or JSON, as printed by `goctl show --spec`; - for standard input
    #[arg(short, long, conflicts_with = "argv")]
    pub file: Option<PathBuf>,
    /// Ignore #GO lines
    #[arg(long)]
    pub no_directives: bool,
    /// Idempotency key: submitting again with the same key within a day returns the same job
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    pub idempotency_key: Option<String>,
    /// Script to run and its arguments; - for standard input. After --: a program and its
    /// arguments, run without a shell
    #[arg(value_name = "SCRIPT", trailing_var_arg = true)]
    pub argv: Vec<String>,
    /// True if the words follow `--`.
    #[arg(skip)]
    pub is_command: bool,
    /// `docker run -t`: rejected with a hint to `goctl shell`.
    #[arg(short, long, hide = true)]
    pub tty: bool,
    /// `docker run --rm`: ignored, because containers are always removed.
    #[arg(long, hide = true)]
    pub rm: bool,
    /// Job options.
    #[command(flatten)]
    pub options: JobOptions,
}

impl JobArgs {
    /// Sets what clap does not report: whether `--` precedes the words, and whether `-it` was meant
    /// as in `docker run`, not as `--image t`.
    pub(super) fn set_raw_flags(&mut self, line: &[OsString]) {
        let (options, _) = line.split_at(line.len().saturating_sub(self.argv.len()));
        self.is_command = options.last().is_some_and(|word| word == "--");
        self.tty |= options.iter().any(|word| word == "-it");
    }
}

/// The results to download when a job has finished.
#[derive(Args, Clone, Debug, Default)]
pub struct Results {
    /// Wait for the job, and bring this file or folder of its working directory to the same path
    /// here; for an array with a folder for each task. Repeatable
    #[arg(long, value_name = "PATH", value_parser = download_path)]
    #[arg(help_heading = "Files and packages")]
    pub download: Vec<String>,
    /// Move the results of all other jobs out of the folders of --download, also if only some
    /// tasks are downloaded
    #[arg(long, requires = "download", help_heading = "Files and packages")]
    pub move_aside: bool,
    /// Collect several jobs in the folders of --download: move only the older results of the same
    /// study and sample aside
    #[arg(long, requires = "download", conflicts_with = "move_aside")]
    #[arg(help_heading = "Files and packages")]
    pub no_move_aside: bool,
    /// True for a study, which may have gone back to an older job.
    #[arg(skip)]
    pub replaces_newer: bool,
    /// True if the user has asked for results that may be outdated.
    #[arg(skip)]
    pub allows_outdated: bool,
}

fn download_path(text: &str) -> Result<String, String> {
    let text = &text.replace(std::path::MAIN_SEPARATOR, "/");
    let has_drive = cfg!(windows) && text.contains(':');
    if text.is_empty()
        || has_drive
        || text.starts_with('/')
        || text.split('/').any(|part| part == "..")
    {
        return Err(
            "must be a path inside the working directory of the job, such as results".into(),
        );
    }
    if text.contains(['*', '?']) {
        return Err(
            "wildcards do not work here: let the job write into a folder, and name that".into(),
        );
    }
    let path = super::files::without_dots(text);
    Ok(if path.is_empty() { ".".into() } else { path })
}

/// The options with which `goctl run` is a study of one step.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Study")]
pub struct OneStep {
    /// Run it as the study with this name: only what has changed or failed since its last run
    #[arg(long, value_name = "NAME")]
    pub study: Option<String>,
    /// What it reads on a volume besides its inputs, or `none`. Repeatable
    #[arg(long, value_name = "VOLUME/PATH", requires = "study")]
    pub watch: Vec<String>,
    /// The columns that name a row and its folder [default: the one with the sample]
    #[arg(
        long,
        value_name = "COLUMNS",
        value_delimiter = ',',
        requires = "study"
    )]
    pub named_by: Vec<String>,
    /// Keep its finished tasks, although script, uploads, variables, packages or image have changed
    #[arg(long, requires = "study")]
    pub accept: bool,
    /// Keep its finished tasks, although its files on volumes were moved or restored
    #[arg(long, requires = "study")]
    pub accept_inputs: bool,
    /// Run all its tasks again
    #[arg(long, requires = "study", conflicts_with = "accept")]
    pub force: bool,
}
