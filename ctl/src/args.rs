//! Command-line arguments as typed; [`crate::commands`] interprets them.
//!
//! Doc comments of fields are the help texts, and the source of shell completions and man pages.

pub mod account;
pub mod admin;
pub mod analysis;
pub mod app;
pub mod files;
mod frequent;
mod help;
pub mod images;
pub mod interactive;
pub mod job;
pub mod jobs;
pub mod project;
pub mod schedule;
pub mod simulate;
pub mod ssh;
pub mod study;
pub mod usage;
mod usage_error;
pub mod why;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};

pub use self::usage_error::report_usage_error;
use crate::environment::Environment;
use crate::error::CliError;
use crate::output::{Color, Format};
use crate::parse;

/// Help heading for options that every command accepts.
const GLOBAL: &str = "Global options";

/// Submit and monitor jobs on a GO-Docker cluster, and administer the cluster
#[derive(Parser, Debug)]
#[command(
    name = "goctl",
    version,
    args_override_self = true,
    arg_required_else_help = true
)]
#[command(max_term_width = 100, after_long_help = help::EXIT_CODES)]
pub struct Cli {
    /// Global options.
    #[command(flatten)]
    pub global: Global,
    /// Subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// Options that every command accepts.
#[derive(Args, Clone, Debug)]
pub struct Global {
    /// Use this context instead of the current one [env: GOCTL_CONTEXT]
    #[arg(short, long, global = true, value_name = "NAME", help_heading = GLOBAL)]
    pub context: Option<String>,
    /// Output format: table, wide, json, jsonl, yaml, csv, name [env: GOCTL_FORMAT]
    #[arg(short = 'o', long, global = true, value_name = "FORMAT", help_heading = GLOBAL)]
    #[arg(value_enum, hide_possible_values = true)]
    pub format: Option<Format>,
    /// Show only these columns; +NAME adds a column to the default ones
    #[arg(long, global = true, value_name = "A,B", value_delimiter = ',', help_heading = GLOBAL)]
    pub columns: Vec<String>,
    /// Omit the header line
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub no_headers: bool,
    /// Colorize the output: auto, always, never
    #[arg(long, global = true, value_enum, default_value_t, value_name = "WHEN")]
    #[arg(hide_possible_values = true, hide_default_value = true, help_heading = GLOBAL)]
    pub color: Color,
    /// Print only the result; submit: only the job ID
    #[arg(short, long, global = true, help_heading = GLOBAL)]
    pub quiet: bool,
    /// Log each request and response to standard error
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub verbose: bool,
    /// Give up after this time, for example 30s or 5m
    #[arg(long, global = true, value_name = "TIME", value_parser = duration)]
    #[arg(help_heading = GLOBAL)]
    pub timeout: Option<Duration>,
    /// Print absolute times, in UTC
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub utc: bool,
    /// Never prompt for input
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub no_input: bool,
}

impl Global {
    /// Sets options that were not typed from environment variables.
    ///
    /// # Errors
    /// Returns a usage error if a variable has an invalid value.
    pub fn apply_environment(&mut self, environment: &Environment) -> Result<(), CliError> {
        let context = || environment.get("GOCTL_CONTEXT").map(str::to_owned);
        self.context = self.context.take().or_else(context);
        if let (None, Some(value)) = (self.format, environment.get("GOCTL_FORMAT")) {
            let format = Format::from_str(value, false).map_err(|_| {
                let known = Format::value_variants().iter();
                let known = known
                    .filter_map(|format| Some(format.to_possible_value()?.get_name().to_owned()));
                CliError::usage(format!("GOCTL_FORMAT: `{value}` is not an output format"))
                    .field("GOCTL_FORMAT")
                    .hint(format!(
                        "use one of {}",
                        known.collect::<Vec<_>>().join(", ")
                    ))
            })?;
            self.format = Some(format);
        }
        Ok(())
    }
}

/// Subcommands of `goctl`.
#[derive(Subcommand, Debug)]
pub enum Command {
    /// Submit a job; prints its ID once a majority of heads has stored it
    Submit(job::Submit),
    /// Submit a job, stream its output and exit with its exit code
    Run(job::Run),
    /// List jobs (default: your active jobs, newest first)
    Ps(jobs::Ps),
    /// Show details of a job
    #[command(alias = "inspect")]
    Show(jobs::Show),
    /// Explain why a job is pending, when it will start, and what would start it sooner
    Why(why::Why),
    /// Print the output of a job
    #[command(alias = "log")]
    Logs(jobs::Logs),
    /// List, download, upload and remove files of jobs
    #[command(subcommand)]
    Files(files::Files),
    /// Wait until jobs finish; for a single job, exit with its exit code
    Wait(jobs::Wait),
    /// Show the progress of jobs until they finish, and exit like wait
    Watch(jobs::Watch),
    /// Cancel jobs
    #[command(aliases = ["kill", "stop"])]
    Cancel(jobs::Cancel),
    /// Keep pending jobs from starting
    Hold(jobs::ActiveJobs),
    /// Let held jobs start
    Release(jobs::ActiveJobs),
    /// Freeze running jobs; they keep their memory, and their time limit stands still
    Suspend(jobs::RunningJobs),
    /// Let suspended jobs continue, as soon as their CPUs are free
    Resume(jobs::RunningJobs),
    /// Stop running jobs, and run them again from the beginning
    Requeue(jobs::RunningJobs),
    /// Change the time limit, priority, queue or tags of jobs, or the limit of an array
    Update(jobs::Update),
    /// Submit a job, or some of its tasks, again as a new job
    Rerun(job::Rerun),
    /// Run a study: after any edit, only what has changed runs again
    #[command(visible_alias = "studies")]
    Study(study::Study),
    /// Manage templates: saved jobs, which the web UI offers too
    #[command(visible_alias = "templates")]
    Template(job::Template),
    /// Run an analysis that a colleague offers, and follow or correct the run
    #[command(visible_alias = "analyses")]
    Analysis(analysis::Analysis),
    /// Manage schedules: jobs that the cluster submits at set times
    #[command(visible_alias = "schedules")]
    Schedule(schedule::Schedule),
    /// Submit an interactive job, and open its shell when it starts
    Shell(interactive::Shell),
    /// Run a command in a running job
    Exec(interactive::Exec),
    /// Connect to the terminal or the output of a running job
    Attach(interactive::Attach),
    /// Start JupyterLab or another app, and open it in your browser
    App(app::App),
    /// Forward local TCP ports to a running job
    PortForward(interactive::PortForward),
    /// Copy files and directories to or from a running job or a volume
    Cp(interactive::Cp),
    /// List nodes
    #[command(alias = "node")]
    Nodes(jobs::Nodes),
    /// List reservations of nodes, and maintenance windows
    #[command(alias = "reservation")]
    Reservations {
        /// Show the details of this reservation
        name: Option<String>,
    },
    /// List licenses, and how many are in use
    Licenses,
    /// List the uploads and environments that the cluster keeps for you
    Uploads(files::Uploads),
    /// Show which job has written a downloaded file, and whether it was changed since
    Origin {
        /// File on this computer
        file: std::path::PathBuf,
    },
    /// Store the results, logs, code and environment of a job until you remove them
    Keep(files::Keep),
    /// List or search your kept, recent and shared results, or give one a title
    Results(analysis::ResultList),
    /// Let other users see the results and logs of a job
    Share(files::Share),
    /// List volumes that jobs can mount
    Volumes,
    /// List container images; push, share and remove your own
    Images(images::Images),
    /// Print or follow cluster events
    Events(jobs::Events),
    /// List your projects; operators see all
    Projects,
    /// Show a project and manage its members
    #[command(subcommand)]
    Project(project::Project),
    /// List queues that you can submit to
    Queues,
    /// Show a queue
    #[command(subcommand)]
    Queue(project::Queue),
    /// Show limits and current usage
    Quota(project::Quota),
    /// Show the resource usage of a job over time, or sums over many jobs
    Usage(usage::Usage),
    /// Show the load of the cluster, its last day, and what jobs wait for
    Overview,
    /// Show running jobs with their current usage, nodes and queues, on the full screen
    Top(usage::Top),
    /// Show the shares and the recent usage that decide whose jobs start first
    Fairshare(why::Fairshare),
    /// Compare requested and used resources of finished jobs, and suggest requests
    Eff(jobs::Eff),
    /// Administer the cluster
    #[command(subcommand)]
    Admin(admin::Admin),
    /// Log in to a cluster and save it as a context
    Login(account::Login),
    /// Open the web UI in a browser, logged in as you
    Open(account::Open),
    /// Log out of the current context
    Logout,
    /// Show your account, the cluster and what you can use
    Whoami,
    /// Check whether you are allowed to do something; exits with 0 if yes, 1 if no
    CanI(account::CanI),
    /// Change your password
    Passwd(account::Passwd),
    /// Manage API tokens
    #[command(subcommand)]
    Token(account::Token),
    /// Manage SSH public keys for interactive sessions
    #[command(visible_alias = "keys")]
    Key(account::Key),
    /// Configure ssh, scp, rsync and editors, so that they reach job 42 as the host 42.go
    SshConfig(ssh::SshConfig),
    /// Connect ssh to a job through any head; the proxy command of ssh-config
    SshProxy(ssh::SshProxy),
    /// Manage secrets for jobs, and registry passwords
    #[command(visible_alias = "secrets")]
    Secret(account::Secret),
    /// Manage contexts, the clusters that goctl connects to
    #[command(subcommand, visible_alias = "contexts")]
    Context(account::Context),
    /// Show the goctl configuration
    #[command(subcommand)]
    Config(account::Config),
    /// Compare scheduling policies on a trace, a synthetic load or the history of the cluster
    Simulate(simulate::Simulate),
    /// Run one of Slurm's commands, or create links to them with: link DIR
    Slurm(job::Slurm),
    /// Work on local files for the Python package of this release
    #[command(hide = true)]
    Python {
        /// The call
        file: std::path::PathBuf,
    },
    /// Generate a shell completion script
    #[command(visible_alias = "completion")]
    Completions {
        /// Shell: bash, elvish, fish, powershell, zsh
        #[arg(value_enum, hide_possible_values = true)]
        shell: clap_complete::Shell,
    },
    /// Write the man pages to a directory
    Man {
        /// Target directory
        dir: PathBuf,
    },
    /// Print the versions of goctl and the cluster
    Version,
}

impl Command {
    /// True if the command exits with the exit code of a job.
    pub fn propagates_exit_code(&self) -> bool {
        match self {
            Command::Run(_) | Command::Wait(_) | Command::Watch(_) => true,
            Command::Shell(_) | Command::Exec(_) | Command::Attach(_) => true,
            Command::Submit(submit) => submit.wait,
            Command::Rerun(rerun) => rerun.wait,
            Command::Study(study) => matches!(
                study.action,
                Some(study::StudyAction::Run(_) | study::StudyAction::Wait { .. })
            ),
            _ => false,
        }
    }
}

/// The clap definition of the whole command line, for completions and man pages.
pub fn command() -> clap::Command {
    help::with_groups(Cli::command())
}

/// Parses the command line.
///
/// # Errors
/// Returns clap's error, also for `--help` and `--version`.
pub fn parse(args: &[OsString]) -> Result<Cli, clap::Error> {
    let matches = match frequent::matches(args) {
        Some(matches) => matches,
        None => command()
            .try_get_matches_from(args)
            .map_err(|error| help::short(command(), args).unwrap_or(error))?,
    };
    let mut cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut command()))?;
    if let Command::Submit(job::Submit { job, .. })
    | Command::Run(job::Run { job, .. })
    | Command::Schedule(schedule::Schedule {
        action: Some(schedule::ScheduleAction::Set(schedule::Set { job, .. })),
    })
    | Command::Template(job::Template {
        action: Some(job::TemplateAction::Set { job, .. }),
    })
    | Command::Admin(admin::Admin::App(app::AppAdmin::Set { job, .. })) = &mut cli.command
    {
        job.set_raw_flags(args);
    }
    Ok(cli)
}

fn duration(text: &str) -> Result<Duration, String> {
    parse::millis(text).map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use super::*;

    #[test]
    fn clap_definition_is_valid() {
        command().debug_assert();
    }

    #[test]
    fn later_values_replace_earlier_ones_and_lists_append() {
        let args = "goctl submit --cpu 2 --cpu 3 -e A=1 -e B=2 --tag x -- true";
        let args: Vec<OsString> = args.split(' ').map(OsString::from).collect();
        let Command::Submit(submit) = parse(&args).unwrap().command else {
            panic!("unexpected command");
        };
        let request = submit
            .job
            .options
            .applied(serde_json::json!({}), &Environment::default())
            .unwrap();
        assert_eq!(request.cpu, Some(3.0));
        assert_eq!(request.env.len(), 2);
        assert_eq!(submit.job.argv, ["true"]);
        assert!(submit.job.is_command);
    }

    /// Parses a `submit` or `run` command line.
    fn job_args(line: &str) -> job::JobArgs {
        let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let (Command::Submit(job::Submit { job, .. }) | Command::Run(job::Run { job, .. })) =
            parse(&args).unwrap().command
        else {
            panic!("unexpected command: {line}");
        };
        job
    }

    #[test]
    fn words_after_the_script_are_its_arguments() {
        let cases = [
            ("goctl run x.sh -n 3 file", "x.sh|-n|3|file", false),
            ("goctl run x.sh --cpu 2 -- -y", "x.sh|--cpu|2|--|-y", false),
            ("goctl submit --cpu 2 x.sh -it -q", "x.sh|-it|-q", false),
            ("goctl run -i a -- sh -c ls", "sh|-c|ls", true),
            ("goctl run -i a -- sh -- -x", "sh|--|-x", true),
            ("goctl run -i a", "", false),
        ];
        for (line, args, is_command) in cases {
            let job = job_args(line);
            assert_eq!(job.argv.join("|"), args, "{line}");
            assert_eq!(job.is_command, is_command, "{line}");
            assert!(!job.tty, "{line}");
        }
    }

    #[test]
    fn tty_option_is_detected_in_every_spelling() {
        for line in [
            "run -i a -it -- sh",
            "run -it a sh",
            "run -ti a sh",
            "run -t -i a -- sh",
        ] {
            assert!(job_args(&format!("goctl {line}")).tty, "{line}");
        }
    }
}
