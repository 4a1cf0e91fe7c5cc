//! A server for version 1 of the process management interface, with which the tasks of a step
//! become one MPI program. MPICH and its derivatives use it.

use std::collections::{BTreeMap, BTreeSet};

use shim::step::{Channel, Message, NodeStep};

/// The longest value.
const VALUE_BYTES_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Pmi {
    /// The position in the job of the node of each task.
    nodes: BTreeMap<usize, usize>,
    values: BTreeMap<String, String>,
    /// The requests that have not ended.
    partial: BTreeMap<usize, String>,
    /// The tasks between `init` and `finalize`.
    active: BTreeSet<usize>,
    in_barrier: usize,
    has_failed_task: bool,
    /// The program cannot go on.
    pub(super) is_aborted: bool,
}

impl Pmi {
    pub(super) fn new(parts: &[(usize, NodeStep)]) -> Pmi {
        let mut pmi = Pmi::default();
        let mut indices = BTreeMap::new();
        for (index, (position, step)) in parts.iter().enumerate() {
            pmi.nodes
                .extend(step.tasks.iter().map(|task| (task.rank, *position)));
            indices.extend(step.tasks.iter().map(|task| (task.rank, index)));
        }
        // Without it, the tasks compare their host names.
        let mapping = Some(mapping(&Vec::from_iter(indices.into_values())))
            .filter(|text| text.len() < VALUE_BYTES_MAX);
        pmi.values
            .extend(mapping.map(|text| ("PMI_process_mapping".into(), text)));
        pmi
    }

    /// Returns the responses, each with the position of its node.
    pub(super) fn receive(&mut self, rank: usize, data: &[u8]) -> Vec<(usize, Message)> {
        let text = self.partial.remove(&rank).unwrap_or_default() + &String::from_utf8_lossy(data);
        let (lines, rest) = text.rsplit_once('\n').unwrap_or(("", &text));
        self.partial.insert(rank, rest.into());
        let mut responses = Vec::new();
        for line in lines.lines() {
            let Some(response) = self.respond(rank, line) else {
                continue;
            };
            let ranks = if response == "barrier_out" {
                0..=usize::MAX
            } else {
                rank..=rank
            };
            let line = format!("cmd={response}\n");
            responses.extend(self.nodes.range(ranks).map(|(rank, position)| {
                (
                    *position,
                    Message::Data(*rank, Channel::Pmi, line.clone().into()),
                )
            }));
        }
        responses
    }

    /// Returns true if the other tasks cannot do without this one.
    pub(super) fn on_exit(&mut self, rank: usize, has_failed: bool) -> bool {
        self.has_failed_task |= has_failed;
        has_failed && (self.active.contains(&rank) || self.in_barrier > 0)
    }

    fn respond(&mut self, rank: usize, line: &str) -> Option<String> {
        let (line, value) = line.split_once(" value=").unwrap_or((line, ""));
        let field = |name: &str| {
            line.split(' ')
                .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
                .unwrap_or_default()
        };
        Some(match field("cmd") {
            "init" => {
                self.active.insert(rank);
                let code = if field("pmi_version") == "1" { 0 } else { -1 };
                format!("response_to_init pmi_version=1 pmi_subversion=1 rc={code}")
            }
            "get_maxes" => {
                format!("maxes kvsname_max=256 keylen_max=64 vallen_max={VALUE_BYTES_MAX}")
            }
            "get_appnum" => "appnum appnum=0".into(),
            "get_my_kvsname" => "my_kvsname kvsname=step".into(),
            "get_universe_size" => format!("universe_size size={}", self.nodes.len()),
            "put" => {
                self.values.insert(field("key").into(), value.into());
                "put_result rc=0 msg=success".into()
            }
            "get" => match self.values.get(field("key")) {
                Some(value) => format!("get_result rc=0 msg=success value={value}"),
                None => "get_result rc=-1 msg=not_found value=unknown".into(),
            },
            "barrier_in" => {
                self.is_aborted |= self.has_failed_task;
                self.in_barrier = (self.in_barrier + 1) % self.nodes.len();
                return (self.in_barrier == 0).then(|| "barrier_out".into());
            }
            "finalize" => {
                self.active.remove(&rank);
                "finalize_ack".into()
            }
            "abort" => {
                self.is_aborted = true;
                return None;
            }
            _ => "error rc=-1 msg=not_supported".into(),
        })
    }
}

/// Says which tasks share a node, in blocks of first node, nodes, and tasks on each.
fn mapping(node_of_each_task: &[usize]) -> String {
    let runs = Vec::from_iter(
        node_of_each_task
            .chunk_by(PartialEq::eq)
            .map(|run| (run[0], run.len())),
    );
    let blocks = runs
        .chunk_by(|(node, tasks), next| (node + 1, *tasks) == *next)
        .map(|block| {
            let (first, tasks) = block[0];
            format!(",({first},{},{tasks})", block.len())
        });
    format!("(vector{})", String::from_iter(blocks))
}
