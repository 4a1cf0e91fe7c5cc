//! Arguments of `why` and `fairshare`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::parse::selector::{Selector, parse_single};

/// `goctl why`.
#[derive(Args, Debug)]
#[command(
    after_help = "The start is an estimate: it does not foresee jobs that are submitted later. \
    goctl submit --check answers the same before you submit a job."
)]
pub struct Why {
    /// Job or task: 42, 42_7, last, name:NAME or tag:TAG
    #[arg(value_parser = parse_single)]
    pub job: Selector,
}

/// `goctl fairshare`.
#[derive(Args, Debug)]
#[command(
    after_help = "ENTITLED is the part of the cluster that is due to a project or user. USAGE is \
    the user's part of the recent usage of all users with jobs, in all projects. FACTOR compares \
    both: 1 without usage, 0.5 at the entitled part, towards 0 beyond it."
)]
pub struct Fairshare {
    /// Show only this project
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub project: Option<String>,
}
