//! Arguments of `goctl simulate`.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{ArgGroup, Args, value_parser};

use crate::limits::{SIMULATED_JOBS_MAX, SIMULATED_NODES_MAX};
use crate::parse;

const WORKLOAD: &str = "Workload";
const CLUSTER: &str = "Simulated cluster";

/// `goctl simulate`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("workload").required(true)))]
pub struct Simulate {
    /// Policies to compare: multifactor, fifo, easy, fairshare-original or exec:PATH, each with
    /// optional settings, as in fifo:backfill_depth=0 or multifactor:mem=auto
    #[arg(long, value_name = "P,P2", value_delimiter = ',')]
    #[arg(default_value = "multifactor,fifo")]
    pub policy: Vec<String>,
    /// Write SVG plots to this directory
    #[arg(long, value_name = "DIR")]
    pub plots: Option<PathBuf>,
    /// Measure how good the estimated start is, for this many jobs
    #[arg(long, value_name = "N")]
    pub estimates: Option<NonZeroUsize>,
    /// Replay a file in the Standard Workload Format, a trace of Nextflow, or the tasks of spar
    #[arg(long, value_name = "FILE", group = "workload", help_heading = WORKLOAD)]
    pub trace: Option<PathBuf>,
    /// With the tasks of spar: its file of instances, which has the used memory
    #[arg(long, value_name = "FILE", help_heading = WORKLOAD)]
    #[arg(conflicts_with_all = ["synthetic", "from_cluster"])]
    pub instances: Option<PathBuf>,
    /// Replay generated jobs
    #[arg(long, group = "workload", help_heading = WORKLOAD)]
    pub synthetic: bool,
    /// Replay the finished jobs that you may see, on a copy of the cluster
    #[arg(long, group = "workload", help_heading = WORKLOAD)]
    #[arg(conflicts_with_all = ["nodes", "cpus", "mem", "seed"])]
    pub from_cluster: bool,
    /// Replay only the first N jobs [default: all; 2000 with --synthetic]
    #[arg(long, value_name = "N", help_heading = WORKLOAD)]
    #[arg(value_parser = value_parser!(u32).range(1..=i64::from(SIMULATED_JOBS_MAX)))]
    pub jobs: Option<u32>,
    /// With --trace: take one in N jobs, for a cluster that is N times smaller
    #[arg(long, value_name = "N", default_value = "1", help_heading = WORKLOAD)]
    #[arg(conflicts_with_all = ["synthetic", "from_cluster"])]
    pub every: NonZeroUsize,
    /// With --synthetic: the CPU time that jobs need, in percent of the capacity
    #[arg(long, value_name = "PERCENT", default_value = "85", help_heading = WORKLOAD)]
    #[arg(value_parser = parse::percent)]
    #[arg(conflicts_with_all = ["trace", "from_cluster"])]
    pub load: u16,
    /// Seed of generated jobs, and of the users and time limits that spar lacks
    #[arg(long, value_name = "N", default_value = "1", help_heading = WORKLOAD)]
    pub seed: u64,
    /// With --from-cluster: jobs submitted at or after this time [default: 7d]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, help_heading = WORKLOAD)]
    #[arg(conflicts_with_all = ["trace", "synthetic"])]
    pub since: Option<String>,
    /// With --from-cluster: jobs submitted before this time [default: now]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, help_heading = WORKLOAD)]
    #[arg(conflicts_with_all = ["trace", "synthetic"])]
    pub until: Option<String>,
    /// Number of nodes
    #[arg(long, value_name = "N", default_value = "16", help_heading = CLUSTER)]
    #[arg(value_parser = value_parser!(u32).range(1..=i64::from(SIMULATED_NODES_MAX)))]
    pub nodes: u32,
    /// CPUs of each node
    #[arg(long, value_name = "N", default_value = "16", help_heading = CLUSTER)]
    #[arg(value_parser = value_parser!(u16).range(1..=1000))]
    pub cpus: u16,
    /// Memory of each node
    #[arg(long, value_name = "SIZE", default_value = "256G", help_heading = CLUSTER)]
    #[arg(value_parser = parse::memory)]
    pub mem: u64,
    /// Also replay with more nodes: 2:node7 for copies of a node, or 2:cpu=64:mem=512G:gpus=4.
    /// Repeat it to compare offers
    #[arg(long, value_name = "COUNT[:KIND]", help_heading = CLUSTER)]
    pub add_nodes: Vec<String>,
}
