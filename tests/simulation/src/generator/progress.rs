//! Valid commands that lead to running attempts. Random ones alone place a task in fewer than one
//! of a hundred streams.

use std::collections::BTreeSet;

use model::command::{
    CreateJoinToken, InitCluster, PutUser, RedeemJoinToken, RegisterNode, SubmitJobs,
};
use model::nodes::{NodeInfo, NodeRole, NodeStatus, RuntimeKind};
use model::users::TokenId;
use model::{Bytes, ClusterId, Command, MilliCpus, Millis, Resources, State, Timestamp};

use super::CommandGenerator;
use crate::gpu_and_license_oracle::random_gpus;

impl CommandGenerator {
    /// Returns the next command that sets up two ready nodes. After that, it often submits or
    /// places jobs.
    pub(super) fn progress_command(&mut self, state: &State, time: Timestamp) -> Option<Command> {
        if state.meta().next_job <= 1 {
            let set_up = self.set_up(state, time);
            return set_up.or_else(|| Some(Command::SubmitJobs(self.valid_submit(state))));
        }
        Some(match self.rng.below(10) {
            0..4 if state.pending().next().is_none() => {
                Command::SubmitJobs(self.valid_submit(state))
            }
            0..2 => Command::CommitPlan(scheduler::plan(state, &BTreeSet::new(), time)),
            2 => Command::CommitPlan(self.unchecked_plan(state)),
            _ => return None,
        })
    }

    fn set_up(&mut self, state: &State, time: Timestamp) -> Option<Command> {
        let mut nodes = state.nodes();
        let initializing = nodes.find(|node| node.status == NodeStatus::Initializing);
        let token = TokenId("t0".into());
        Some(if !state.is_initialized() {
            Command::InitCluster(InitCluster {
                cluster: ClusterId([7; 16]),
                head_info: self.usable_node(),
                ..self.init_cluster()
            })
        } else if let Some(node) = initializing {
            let (node, info) = (node.id, node.info.clone());
            Command::RegisterNode(RegisterNode { node, info })
        } else if state.join_tokens().next().is_none() {
            Command::CreateJoinToken(CreateJoinToken {
                id: token,
                hash: [5; 32],
                role: NodeRole::Worker,
                by: "root".into(),
                expires_at: time.plus(Millis(1_000_000_000)),
            })
        } else if state.nodes().count() < 2 {
            Command::RedeemJoinToken(RedeemJoinToken {
                id: token,
                hash: [5; 32],
                key_hash: [2; 32],
                name: "n1".into(),
                info: self.usable_node(),
            })
        } else if state.user("ada").is_none() {
            Command::PutUser(PutUser {
                name: "ada".into(),
                ..PutUser::default()
            })
        } else {
            match self.rng.below(4) {
                0 => Command::SetJobPolicy(self.job_policy()),
                1 | 2 => self.put_preemption_queue(state),
                _ => return None,
            }
        })
    }

    fn usable_node(&mut self) -> NodeInfo {
        let gpus = random_gpus(&mut self.rng);
        NodeInfo {
            capacity: Some(Resources {
                cpu: MilliCpus(self.rng.choose([2_000, 4_000])),
                memory: Bytes::mebi(self.rng.choose([2_048, 8_192])),
                gpus: u32::try_from(gpus.len()).unwrap_or_default(),
                ..Resources::default()
            }),
            gpus,
            runtime: RuntimeKind::Docker,
            ..NodeInfo::default()
        }
    }

    /// A submission that names nothing unknown.
    fn valid_submit(&mut self, state: &State) -> SubmitJobs {
        let mut submit = self.submit(state);
        (submit.by, submit.key) = (self.rng.choose(["root", "ada"]).into(), None);
        for spec in &mut submit.specs {
            spec.image = "debian".into();
            spec.resources.cpu = MilliCpus(self.rng.choose([500, 1_000, 2_000]));
            spec.resources.memory = Bytes::mebi(self.rng.choose([64, 1_024, 2_048]));
            spec.time_limit = self.rng.chance(70).then_some(Millis(1_000));
            (spec.volumes, spec.secrets, spec.project) = Default::default();
            spec.ports.retain(|port| *port > 0);
            let is_night = state.queue("night").is_some() && self.rng.chance(50);
            spec.queue = if is_night { "night" } else { "" }.into();
        }
        submit
    }
}
