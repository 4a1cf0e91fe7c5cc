//! The options of `goctl admin policy set` for the scheduler.

use api_types::jobs::request::Placement;
use clap::Args;

use crate::parse;
use crate::parse::enums::placement;

/// Changes to the settings of the scheduler.
#[derive(Args, Clone, PartialEq, Debug, Default)]
#[command(next_help_heading = "Scheduler")]
pub struct SchedulerSet {
    /// Order of pending jobs: multifactor, fifo, fairshare-original, or exec:PATH for a program on
    /// the heads [initially: multifactor]
    #[arg(long, value_name = "POLICY")]
    pub scheduler: Option<String>,
    /// Time that the leader waits for an answer of the program [initially: 1s]
    #[arg(long, value_name = "TIME", value_parser = parse::millis)]
    pub plugin_timeout: Option<u64>,
    /// Points for a user without usage [initially: 10000]
    #[arg(long, value_name = "POINTS")]
    pub weight_fair_share: Option<u32>,
    /// Points for a job that has waited for --max-age [initially: 1000]
    #[arg(long, value_name = "POINTS")]
    pub weight_age: Option<u32>,
    /// Points for a job as large as the cluster [initially: 100]
    #[arg(long, value_name = "POINTS")]
    pub weight_size: Option<u32>,
    /// Points for a queue with priority 100 [initially: 10000]
    #[arg(long, value_name = "POINTS")]
    pub weight_queue: Option<u32>,
    /// Points for a project with priority 100 [initially: 10000]
    #[arg(long, value_name = "POINTS")]
    pub weight_project: Option<u32>,
    /// Time after which past usage counts half for fair share [initially: 7d]
    #[arg(long, value_name = "TIME", value_parser = parse::seconds)]
    pub half_life: Option<u64>,
    /// Waiting time at which the age factor reaches its maximum [initially: 7d]
    #[arg(long, value_name = "TIME", value_parser = parse::seconds)]
    pub max_age: Option<u64>,
    /// Number of blocked jobs for which backfill plans a start; with 0, large jobs can starve
    /// [initially: 8]
    #[arg(long, value_name = "COUNT")]
    pub backfill_depth: Option<u32>,
    /// Waiting time after which a user's oldest job moves to the head of the queue [initially: 1d]
    #[arg(long, value_name = "TIME", value_parser = parse::seconds)]
    pub max_wait: Option<u64>,
    /// Time that backfill expects a job without a time limit to run [initially: 1d]
    #[arg(long, value_name = "TIME", value_parser = parse::seconds)]
    pub assumed_time_limit: Option<u64>,
    /// Placement strategy of jobs that name none: pack, spread [initially: pack]
    #[arg(long, value_name = "STRATEGY", hide_possible_values = true, value_parser = placement())]
    pub placement: Option<Placement>,
    /// Priority of a user in fairshare-original, from 0 to 100; NAME:none resets it to 50.
    /// Repeatable
    #[arg(long = "user-priority", value_name = "NAME:NUMBER", value_parser = user_priority)]
    pub user_priorities: Vec<(String, Option<u8>)>,
}

fn user_priority(text: &str) -> Result<(String, Option<u8>), String> {
    let invalid = "use a name and a number from 0 to 100, for example ada:80, or ada:none";
    match text.rsplit_once(':').filter(|(name, _)| !name.is_empty()) {
        Some((name, "none")) => Ok((name.into(), None)),
        Some((name, number)) => Ok((name.into(), Some(number.parse().map_err(|_| invalid)?))),
        None => Err(invalid.into()),
    }
}
