//! Arguments of `usage` and `top`.

use api_types::jobs::top::TopSort;
use clap::{Args, Subcommand, ValueEnum};

use super::jobs::Report;
use crate::parse::selector::{Selector, parse_single};

/// `goctl usage`.
#[derive(Args, Debug)]
#[command(subcommand_negates_reqs = true, arg_required_else_help = true)]
pub struct Usage {
    /// Job or task whose usage over time to show: 42, 42_7, last, name:NAME or tag:TAG
    #[arg(value_parser = parse_single, required = true)]
    pub job: Option<Selector>,
    /// Print a line each second until the job has finished
    #[arg(long, conflicts_with = "attempt")]
    pub live: bool,
    /// Show this attempt [default: the last one]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    pub attempt: Option<u32>,
    /// The subcommand, in place of a job.
    #[command(subcommand)]
    pub action: Option<UsageAction>,
}

/// Subcommands of `goctl usage`.
#[derive(Subcommand, Debug)]
pub enum UsageAction {
    /// Sum allocated and used resources of your attempts and of the projects that you manage,
    /// or, for operators, of all
    Report(Report),
}

/// `goctl top`.
#[derive(Args, Debug)]
#[command(
    after_help = "On a terminal, top fills the screen and is updated until you press q. \
    Otherwise it prints the tables once."
)]
pub struct Top {
    /// Show only this table, or begin with it: jobs, nodes, queues
    #[arg(value_enum, hide_possible_values = true)]
    pub table: Option<TopTable>,
    /// Include the jobs of other users that you may see
    #[arg(short = 'A', long)]
    pub all_users: bool,
    /// Only jobs in this queue
    #[arg(long, value_name = "NAME")]
    pub queue: Option<String>,
    /// Only nodes whose name begins with this text, and their jobs
    #[arg(long, value_name = "PREFIX")]
    pub node: Option<String>,
    /// Sort by: cpu, memory, gpu, time, id [default: cpu]
    #[arg(long, value_name = "FIELD", value_parser = sort)]
    pub sort: Option<TopSort>,
    /// Maximum number of rows in a table, up to 1000 [default: 100]
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<u32>,
    /// Print the tables once, also on a terminal
    #[arg(long)]
    pub once: bool,
}

/// A table of `goctl top`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum TopTable {
    /// Tasks on nodes
    #[default]
    Jobs,
    /// Nodes that run jobs
    Nodes,
    /// Queues
    Queues,
}

/// The orders of `top` with their names. The first letter of a name is its key.
pub const TOP_SORTS: [(TopSort, &str); 5] = [
    (TopSort::Cpu, "cpu"),
    (TopSort::Memory, "memory"),
    (TopSort::Gpu, "gpu"),
    (TopSort::Time, "time"),
    (TopSort::Id, "id"),
];

fn sort(text: &str) -> Result<TopSort, String> {
    let found = TOP_SORTS.into_iter().find(|(_, name)| *name == text);
    let names = TOP_SORTS.map(|(_, name)| name).join(", ");
    (found.map(|(sort, _)| sort)).ok_or_else(|| format!("use one of {names}"))
}
