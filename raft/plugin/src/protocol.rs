//! The lines of JSON between the scheduler and a program. `docs/src/admin/scheduler-plugins.md`
//! describes each field.
//!
//! Nothing that a job runs or reads is sent: no command, script, environment or secret.

use std::collections::BTreeMap;

use model::nodes::RuntimeKind;
use model::nodes::label::Labels;
use serde::{Deserialize, Serialize};

/// Changes only if a field is removed or gets another meaning.
pub(crate) const VERSION: u32 = 1;

/// The new and changed records of a table by id, and `None` for the removed ones.
pub(crate) type Changes<K, V> = BTreeMap<K, Option<V>>;

/// What has changed since the request before. The first one therefore has everything.
#[derive(Default, Serialize)]
pub(crate) struct Request {
    pub(crate) version: u32,
    pub(crate) id: u64,
    pub(crate) now_ms: u64,
    pub(crate) classes: Changes<u64, Class>,
    pub(crate) attempts: Changes<String, Attempt>,
    pub(crate) nodes: Changes<u64, Node>,
    pub(crate) shares: Changes<String, Share>,
    pub(crate) rejected: Vec<Rejection>,
}

/// Pending jobs with equal requests.
#[derive(Clone, PartialEq, Serialize)]
pub(crate) struct Class {
    pub(crate) owner: String,
    pub(crate) project: String,
    pub(crate) queue: String,
    pub(crate) queue_priority: u8,
    pub(crate) nice: u16,
    pub(crate) resources: Resources,
    pub(crate) nodes: u32,
    pub(crate) exclusive: bool,
    pub(crate) image: String,
    pub(crate) gpu_model: String,
    pub(crate) constraints: Vec<String>,
    pub(crate) time_limit_ms: Option<u64>,
    pub(crate) jobs: usize,
    pub(crate) first_job: u64,
    pub(crate) first_job_tasks: u64,
    pub(crate) waiting_since_ms: u64,
}

/// An attempt on a node.
#[derive(Clone, PartialEq, Serialize)]
pub(crate) struct Attempt {
    pub(crate) owner: String,
    pub(crate) project: String,
    pub(crate) queue: String,
    pub(crate) node: String,
    pub(crate) resources: Resources,
    pub(crate) since_ms: u64,
    pub(crate) ends_at_ms: Option<u64>,
    pub(crate) stopping: bool,
}

/// A node that runs jobs.
#[derive(Clone, PartialEq, Serialize)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) schedulable: bool,
    pub(crate) runtime: &'static str,
    pub(crate) labels: Labels,
    pub(crate) gpu_models: Vec<String>,
    pub(crate) capacity: Resources,
    pub(crate) free: Resources,
}

/// See [`scheduler::fair_share::Standing`].
#[derive(Clone, PartialEq, Serialize)]
pub(crate) struct Share {
    pub(crate) share: f64,
    pub(crate) usage: f64,
    pub(crate) factor: f64,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Resources {
    millicpus: u64,
    memory_bytes: u64,
    gpus: u64,
}

/// A placement of the last answer that was skipped.
#[derive(Serialize)]
pub(crate) struct Rejection {
    #[serde(flatten)]
    pub(crate) placement: Placement,
    pub(crate) reason: String,
}

/// It has either an order or placements.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
pub(crate) struct Answer {
    pub(crate) id: u64,
    pub(crate) order: Option<Vec<String>>,
    pub(crate) placements: Option<Vec<Placement>>,
}

/// Starts the next task or gang of a class.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `class` and `nodes`")]
pub(crate) struct Placement {
    pub(crate) class: String,
    pub(crate) nodes: Vec<String>,
}

impl From<model::Resources> for Resources {
    fn from(resources: model::Resources) -> Resources {
        let [millicpus, memory_bytes, gpus] = resources.amounts();
        Resources {
            millicpus,
            memory_bytes,
            gpus,
        }
    }
}

pub(crate) fn runtime_name(runtime: RuntimeKind) -> &'static str {
    match runtime {
        RuntimeKind::Docker => "docker",
        RuntimeKind::Process => "process",
        RuntimeKind::Plugin => "plugin",
        RuntimeKind::Mock => "mock",
    }
}
