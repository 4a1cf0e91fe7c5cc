//! Arguments of commands that list, show, follow and cancel jobs, and of `nodes` and `events`.

use api_types::files::results::fields::Order;
use api_types::history::usage::UsageBy;
use api_types::jobs::overview::CountBy;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::parse;
use crate::parse::enums::{count_by, usage_by};
use crate::parse::selector::{Selector, Selectors, parse_job_id, parse_list, parse_single};

/// Help on job selectors.
const SELECTORS: &str = "Select jobs by ID (42), range of IDs (40-50), age (last, last:3), name \
    (name:align*), tag (tag:nightly), all, or @- for IDs on standard input. Names, tags, ages and \
    all match only your own jobs, including finished ones. Tasks of an array: 42_7, \
    '42_[1-5,9]', '42_*'.";
/// Help on job selectors for commands that ignore finished jobs.
const ACTIVE_SELECTORS: &str = "Select jobs by ID (42), range of IDs (40-50), age (last, last:3), \
    name (name:align*), tag (tag:nightly), all, or @- for IDs on standard input. Names, tags, ages \
    and all match only your own jobs. Tasks of an array: 42_7, \
    '42_[1-5,9]', '42_*'.";

/// Filters of `ps`, which conflict with explicitly selected jobs.
const PS_FILTERS: [&str; 11] = [
    "finished",
    "all_users",
    "user",
    "project",
    "queue",
    "image",
    "tag",
    "name",
    "node",
    "since",
    "until",
];

/// `goctl ps`.
#[derive(Args, Debug, Default)]
#[command(after_help = SELECTORS)]
pub struct Ps {
    /// Show only these jobs
    #[arg(value_name = "JOB", value_parser = parse_list, conflicts_with_all = PS_FILTERS)]
    pub jobs: Vec<Selectors>,
    /// Include finished jobs, listed after the active ones, the last to finish first
    #[arg(short, long)]
    pub all: bool,
    /// Show only finished jobs, the last to finish first
    #[arg(long, visible_alias = "ended", conflicts_with_all = ["all", "state"])]
    pub finished: bool,
    /// Show the jobs of all users (operators only)
    #[arg(short = 'A', long, conflicts_with = "user")]
    pub all_users: bool,
    /// Filter by state: pending, running, failed …
    #[arg(short, long, value_name = "STATE", value_delimiter = ',', value_parser = parse::state)]
    pub state: Vec<api_types::jobs::JobState>,
    /// Filter by user
    #[arg(short, long)]
    pub user: Option<String>,
    /// Filter by project; includes jobs of other members, if you may see them
    #[arg(long)]
    pub project: Option<String>,
    /// Filter by queue
    #[arg(long)]
    pub queue: Option<String>,
    /// Filter by image, as requested at submission
    #[arg(long)]
    pub image: Option<String>,
    /// Filter by tag
    #[arg(long)]
    pub tag: Option<String>,
    /// Filter by text in the job name
    #[arg(long, value_name = "TEXT")]
    pub name: Option<String>,
    /// Filter by node
    #[arg(long)]
    pub node: Option<String>,
    /// Show jobs submitted (or finished) since: -6h, 2026-11-01, 2026-11-01T12:00
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub since: Option<String>,
    /// Show jobs submitted (or finished) before: -6h, 2026-11-01, 2026-11-01T12:00
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub until: Option<String>,
    /// Show finished jobs, or those of the selected jobs and tasks, whose $GO_RESULT satisfies a
    /// condition: 'result.auc>0.9'. For selected jobs also 'row.lr<0.1'. Repeatable
    #[arg(long = "where", value_name = "CONDITION")]
    pub conditions: Vec<String>,
    /// Sort the tasks of the selected jobs by result.NAME, row.NAME, sample or task; descending
    /// after a minus: -result.auc. These names, also as 'result.*', work in --columns too
    #[arg(long, value_name = "FIELD", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["tree", "count_by"])]
    pub sort: Option<Order>,
    /// Let --where and --sort go on if the result of a successful task could not be read, and
    /// --count-by count only the newest of very many jobs
    #[arg(long)]
    pub allow_missing_results: bool,
    /// Maximum number of jobs to show, 0 for all [default: 50]
    #[arg(short = 'n', long, value_name = "COUNT")]
    pub limit: Option<usize>,
    /// Show each job below a job that it depends on
    #[arg(long)]
    pub tree: bool,
    /// Count the jobs in groups instead of listing them
    #[arg(long, value_name = "FIELD", value_parser = count_by(),
        conflicts_with_all = ["jobs", "limit", "tree"])]
    pub count_by: Option<CountBy>,
}

/// `goctl show`.
#[derive(Args, Debug)]
pub struct Show {
    /// Job or task: 42, 42_7, last, name:NAME or tag:TAG
    #[arg(value_parser = parse_single)]
    pub job: Selector,
    /// Further jobs or tasks
    #[arg(value_name = "JOB", value_parser = parse_single, conflicts_with = "spec")]
    pub others: Vec<Selector>,
    /// Print a job file for `goctl submit -f`
    #[arg(long)]
    pub spec: bool,
}

/// `goctl usage report`.
#[derive(Args, Debug)]
pub struct Report {
    /// Group by: user, project, queue, image, node, state, day
    #[arg(long, value_name = "FIELD", hide_possible_values = true, value_parser = usage_by())]
    pub by: Option<UsageBy>,
    /// Include attempts that finished since: -7d, 2026-11-01, 2026-11-01T12:00 [default: -30d]
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub since: Option<String>,
    /// Include attempts that finished before: -7d, 2026-11-01, 2026-11-01T12:00 [default: now]
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub until: Option<String>,
    /// A calendar month in place of --since and --until: last, this, 2026-11
    #[arg(long, conflicts_with_all = ["since", "until"])]
    pub month: Option<String>,
    /// Filter by user
    #[arg(short, long)]
    pub user: Option<String>,
    /// Filter by project
    #[arg(long)]
    pub project: Option<String>,
    /// Time zone of dates and of --by day: local, Asia/Tokyo [default: days of UTC]
    #[arg(long, value_name = "ZONE")]
    pub time_zone: Option<String>,
}

/// `goctl eff`.
#[derive(Args, Debug)]
#[command(after_help = SELECTORS)]
pub struct Eff {
    /// Finished jobs, arrays or tasks [default: your jobs of the last 30 days and those of the
    /// projects that you manage, most unused memory first]
    #[arg(value_name = "JOB", value_parser = parse_list)]
    #[arg(conflicts_with_all = ["project", "user", "until", "month", "limit"])]
    pub jobs: Vec<Selectors>,
    /// Of jobs not selected by ID, include only those finished since: -6h, 2026-11-01
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub since: Option<String>,
    /// Include only jobs that finished before: -6h, 2026-11-01
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub until: Option<String>,
    /// A calendar month in place of --since and --until: last, this, 2026-11
    #[arg(long, conflicts_with_all = ["since", "until"])]
    pub month: Option<String>,
    /// Filter by project; includes jobs of other members, if you may see them
    #[arg(long)]
    pub project: Option<String>,
    /// Filter by user
    #[arg(short, long)]
    pub user: Option<String>,
    /// Maximum number of jobs to show, 0 for all [default: 50]
    #[arg(short = 'n', long, value_name = "COUNT")]
    pub limit: Option<usize>,
}

/// `goctl logs`.
#[derive(Args, Debug)]
#[command(after_help = "By default, stdout and stderr of the job are printed to the same streams.")]
pub struct Logs {
    /// Job or task: 42, 42_7, last, name:NAME or tag:TAG
    #[arg(value_parser = parse_single)]
    pub job: Selector,
    /// Follow the output until the job finishes
    #[arg(short, long)]
    pub follow: bool,
    /// Print only stdout of the job
    #[arg(long, visible_alias = "out")]
    pub stdout: bool,
    /// Print only stderr of the job, to standard output
    #[arg(long, visible_alias = "err", conflicts_with = "stdout")]
    pub stderr: bool,
    /// Number of lines to show from the end of each stream
    #[arg(short = 'n', long, visible_alias = "lines", value_name = "COUNT")]
    #[arg(conflicts_with = "offset")]
    pub tail: Option<usize>,
    /// Start at this byte; negative: this many bytes before the end
    #[arg(long, value_name = "BYTES", allow_negative_numbers = true)]
    pub offset: Option<i64>,
    /// Number of the attempt [default: the last one]
    #[arg(long, value_name = "NUMBER")]
    pub attempt: Option<u32>,
}

/// `goctl wait`.
#[derive(Args, Debug)]
#[command(after_help = SELECTORS)]
pub struct Wait {
    /// Jobs to wait for
    #[arg(required = true, value_name = "JOB", value_parser = parse_list)]
    pub jobs: Vec<Selectors>,
    /// Wait only until the first job finishes
    #[arg(long)]
    pub any: bool,
    /// Also wait for the repairs of whole jobs; succeed if each task has a result
    #[arg(long, conflicts_with = "any")]
    pub repaired: bool,
    /// Of jobs selected by name or tag, ignore those finished before: -6h, 2026-11-01
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub since: Option<String>,
    /// What to download at the end.
    #[command(flatten)]
    pub results: super::job::Results,
}

/// `goctl watch`.
#[derive(Args, Debug)]
#[command(after_help = SELECTORS)]
pub struct Watch {
    /// Jobs to watch [default: your active jobs]
    #[arg(value_name = "JOB", value_parser = parse_list)]
    pub jobs: Vec<Selectors>,
    /// Of jobs selected by name or tag, ignore those finished before: -6h, 2026-11-01
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub since: Option<String>,
}

/// `goctl cancel`.
#[derive(Args, Debug)]
#[command(after_help = ACTIVE_SELECTORS)]
pub struct Cancel {
    /// Jobs to cancel
    #[arg(
        required_unless_present = "user",
        value_name = "JOB",
        value_parser = parse_list
    )]
    pub jobs: Vec<Selectors>,
    /// Cancel all active jobs of this user (operators only)
    #[arg(short, long, value_name = "NAME", conflicts_with = "jobs")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub user: Option<String>,
    /// Reason, shown with the job
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// Override the job's time between SIGTERM and SIGKILL, for example 10s
    #[arg(long, value_name = "TIME", value_parser = parse::seconds)]
    pub grace: Option<u64>,
    /// Send this signal in place of TERM: HUP, INT, QUIT, USR1, USR2, or KILL for no grace period
    #[arg(short, long, value_name = "NAME")]
    pub signal: Option<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    pub yes: bool,
}

/// `goctl hold` and `goctl release`.
#[derive(Args, Debug)]
pub struct ActiveJobs {
    /// Jobs: 42, 40-50, last, name:NAME, tag:TAG or all
    #[arg(required = true, value_name = "JOB", value_parser = parse_list)]
    pub jobs: Vec<Selectors>,
}

/// `goctl suspend`, `goctl resume` and `goctl requeue`.
#[derive(Args, Debug)]
#[command(after_help = ACTIVE_SELECTORS)]
pub struct RunningJobs {
    /// Jobs or tasks
    #[arg(required = true, value_name = "JOB", value_parser = parse_list)]
    pub jobs: Vec<Selectors>,
}

/// `goctl update`.
#[derive(Args, Debug)]
pub struct Update {
    /// Jobs to change.
    #[command(flatten)]
    pub selected: ActiveJobs,
    /// Maximum number of tasks of each array that run at once; 0: no limit
    #[arg(long, value_name = "COUNT")]
    pub max_running: Option<u32>,
    /// Time limit, also of running tasks, for example 2h
    #[arg(long, value_name = "TIME", value_parser = parse::positive_seconds)]
    pub time: Option<u64>,
    /// Subtract 0 to 10000 points from the priority
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    pub nice: Option<i64>,
    /// Move jobs that have not started to this queue
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub queue: Option<String>,
    /// Replace the tags; can be repeated
    #[arg(long = "tag", value_name = "TAG")]
    pub tags: Vec<String>,
    /// Remove all tags
    #[arg(long, conflicts_with = "tags")]
    pub no_tags: bool,
}

/// `goctl nodes`.
#[derive(Args, Debug)]
pub struct Nodes {
    /// Name or ID of nodes; for a single node, print its details
    #[arg(value_name = "NODE")]
    pub nodes: Vec<String>,
}

/// `goctl events`.
#[derive(Args, Debug)]
pub struct Events {
    /// Follow new events
    #[arg(short, long)]
    pub follow: bool,
    /// Show events after this log index [default: the last 1000 entries; with -f: new events only]
    #[arg(long, value_name = "INDEX")]
    pub after: Option<u64>,
    /// Show events from this time on, as far as they are kept: -6h, 2026-11-01, 2026-11-01T12:00
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    pub since: Option<String>,
    /// Show events before this time
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    #[arg(requires = "since", conflicts_with = "follow")]
    pub until: Option<String>,
    /// Filter by job ID
    #[arg(long, value_parser = parse_job_id)]
    pub job: Option<u64>,
    /// Filter by type: job, attempt, node, or a single event such as job.finished
    #[arg(short, long = "type", value_name = "KIND", value_delimiter = ',')]
    pub kind: Vec<String>,
}
