//! Arguments of `goctl schedule`.

use api_types::jobs::schedule::Overlap;
use clap::{Args, Subcommand};

use super::job::JobArgs;

/// `goctl schedule …`.
#[derive(Args, Debug)]
#[command(after_help = "Every night at 02:00: goctl schedule set NAME --cron '0 2 * * *' SCRIPT")]
pub struct Schedule {
    /// Action [default: list]
    #[command(subcommand)]
    pub action: Option<ScheduleAction>,
}

/// Actions on schedules.
#[derive(Subcommand, Debug)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
pub enum ScheduleAction {
    /// List your schedules, with the next run and the last result
    #[command(visible_alias = "ls")]
    List {
        /// List those of all users; for administrators
        #[arg(short = 'A', long)]
        all_users: bool,
    },
    /// Show a schedule and its last runs
    Show(Named),
    /// Create or change a schedule; takes a template, or the script or command and the options of
    /// goctl submit
    #[command(mut_arg("idempotency_key", |option| option.hide(true)))]
    Set(Set),
    /// Submit no jobs until the schedule is resumed
    Pause(Named),
    /// Continue a paused schedule at its next time
    Resume {
        /// Name of the schedule
        schedule: String,
    },
    /// Delete a schedule; its jobs continue
    #[command(visible_alias = "rm")]
    Remove(Named),
}

/// A schedule of any user.
#[derive(Args, Debug)]
pub struct Named {
    /// Name of the schedule
    pub schedule: String,
    /// Owner of the schedule; for administrators [default: you]
    #[arg(short, long, value_name = "NAME")]
    pub user: Option<String>,
}

/// `goctl schedule set`.
#[derive(Args, Debug)]
pub struct Set {
    /// Name of the schedule
    pub schedule: String,
    /// Minute, hour, day, month and weekday, in quotes: '0 2 * * *'; or @hourly, @daily, @weekly
    #[arg(long, value_name = "EXPRESSION")]
    pub cron: Option<String>,
    /// Time zone of the expression, such as Europe/Paris [default: that of this computer]
    #[arg(long, value_name = "ZONE")]
    pub time_zone: Option<String>,
    /// If the previous job has not finished: skip the run, or allow another job [default: skip]
    #[arg(long, value_name = "RULE", value_parser = overlap)]
    pub overlap: Option<Overlap>,
    /// Submit this template
    #[arg(long, value_name = "NAME", conflicts_with_all = ["argv", "wrap", "file"])]
    pub template: Option<String>,
    /// Program to run and job options.
    #[command(flatten)]
    pub job: JobArgs,
}

fn overlap(text: &str) -> Result<Overlap, &'static str> {
    match text {
        "skip" => Ok(Overlap::Skip),
        "allow" => Ok(Overlap::Allow),
        _ => Err("use skip or allow"),
    }
}
