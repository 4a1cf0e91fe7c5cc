//! An overview of what runs now: tasks, nodes and queues, with their resource usage.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::usage_series::UsagePoint;
use super::{JobRef, JobState};
use crate::nodes::{Amount, NodeStatus};

/// Order of the lists in `GET /top`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TopSort {
    /// By CPU cores in use, most first. Queues: by allocated cores.
    #[default]
    Cpu,
    /// By memory in use, most first. Queues: by allocated memory.
    Memory,
    /// By GPU utilisation, highest first. Nodes and queues: by allocated GPUs.
    Gpu,
    /// By run time, longest first. Nodes and queues: by name.
    Time,
    /// By job ID. Nodes and queues: by name.
    Id,
}

/// Query parameters of `GET /top`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct TopQuery {
    /// Select all tasks that the caller may see, not only the caller's own.
    pub all_users: Option<bool>,
    /// Only tasks in this queue.
    pub queue: Option<String>,
    /// Only nodes whose name begins with this text, and their tasks.
    pub node: Option<String>,
    /// Order of the lists. Default: `cpu`.
    #[param(inline)]
    pub sort: Option<TopSort>,
    /// Maximum length of each list: 1 to 1000. Default: 100.
    pub limit: Option<u32>,
}

/// Response of `GET /top`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Top {
    /// Totals of the whole cluster.
    pub cluster: ClusterTotals,
    /// The selected tasks that are on nodes.
    pub tasks: Vec<TopTask>,
    /// The selected nodes.
    pub nodes: Vec<TopNode>,
    /// The queues that the caller may use.
    pub queues: Vec<TopQueue>,
    /// True if there are too many tasks or nodes to read them all. The order and the sums then
    /// cover only a part; select fewer with `node` or `queue`.
    pub partial: bool,
}

/// Totals of the whole cluster.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterTotals {
    /// Number of nodes that run jobs.
    pub nodes: u64,
    /// Number of nodes on which jobs can be scheduled.
    pub schedulable_nodes: u64,
    /// Resources of all nodes.
    pub capacity: Amount,
    /// Resources allocated to tasks.
    pub allocated: Amount,
    /// Number of tasks on nodes.
    pub running: u64,
    /// Number of pending tasks.
    pub pending: u64,
}

/// A task on a node.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct TopTask {
    /// Job ID.
    pub id: u64,
    /// Index of the task. Only set for a task of an array.
    pub task: Option<u32>,
    /// Job name.
    pub name: String,
    /// User who submitted the job.
    pub owner: String,
    /// Queue of the job.
    pub queue: String,
    /// Node of the attempt.
    pub node: String,
    /// State of the task.
    pub state: JobState,
    /// True if its node has reported it as idle.
    pub idle: bool,
    /// Run time of the attempt in seconds, without suspensions.
    pub elapsed_seconds: u64,
    /// Resources allocated to it.
    pub allocated: Amount,
    /// Its latest sample. Absent in its first second, and if its node does not respond.
    pub usage: Option<UsagePoint>,
}

impl TopTask {
    /// The ID of the job or task.
    pub fn reference(&self) -> JobRef {
        JobRef {
            job: self.id,
            task: self.task,
        }
    }
}

/// A node that runs jobs.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct TopNode {
    /// Node name.
    pub name: String,
    /// Status of the node's agent.
    pub status: NodeStatus,
    /// True if the node is drained.
    pub drained: bool,
    /// Resources available to jobs.
    pub capacity: Amount,
    /// Resources allocated to the tasks of all users.
    pub allocated: Amount,
    /// CPU cores that the selected tasks use. Absent if none of them has a sample.
    pub cpu: Option<f64>,
    /// Memory that the selected tasks use. Absent if none of them has a sample.
    pub memory_bytes: Option<u64>,
}

/// A queue, with the tasks of all users.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TopQueue {
    /// Queue name.
    pub name: String,
    /// Number of tasks on nodes.
    pub running: u64,
    /// Number of pending tasks.
    pub pending: u64,
    /// Resources allocated to its tasks.
    pub allocated: Amount,
}
