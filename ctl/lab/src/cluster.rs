//! The simulated cluster: nodes, projects and queues.

use std::collections::BTreeSet;

use model::cluster::policy::Timeouts;
use model::command::{
    CreateJoinToken, InitCluster, LabelNode, PutUser, RedeemJoinToken, RegisterNode,
};
use model::nodes::label::Labels;
use model::nodes::{NodeInfo, NodeRole, RuntimeKind};
use model::projects::{Project, Queue};
use model::scheduling::policy::SchedulerPolicy;
use model::users::{TokenId, UserName};
use model::{Bytes, ClusterId, Command, MilliCpus, Reply, Resources, State, Timestamp};
use scheduler::simulation::Simulation;

use crate::error::{Error, describe};
use crate::shape::Shape;
use crate::trace::Trace;

/// The administrator of a simulated cluster.
const ADMIN: &str = "simulation-admin";

/// What a trace is replayed on.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub(crate) nodes: Vec<(NodeInfo, Labels)>,
    /// Other projects and queues that jobs name get the defaults.
    pub(crate) projects: Vec<Project>,
    pub(crate) queues: Vec<Queue>,
    /// The settings that a policy has unless it names others.
    pub(crate) policy: SchedulerPolicy,
    /// The position of each node of a real cluster.
    pub(crate) names: std::collections::BTreeMap<String, usize>,
    /// What [`Cluster::with_nodes`] has added, as it was written.
    pub(crate) added: Option<String>,
}

impl From<Shape> for Cluster {
    fn from(shape: Shape) -> Cluster {
        let info = NodeInfo {
            capacity: Some(Resources {
                cpu: MilliCpus(shape.millicpus),
                memory: Bytes(shape.memory_bytes),
                gpus: 0,
                ..Resources::default()
            }),
            runtime: RuntimeKind::Mock,
            ..NodeInfo::default()
        };
        Cluster {
            nodes: vec![(info, Labels::new()); shape.nodes as usize],
            ..Cluster::default()
        }
    }
}

impl Cluster {
    /// Number of nodes.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// The CPUs of all nodes.
    pub fn cpus(&self) -> f64 {
        let capacities = self.nodes.iter().filter_map(|(info, _)| info.capacity);
        capacities.fold(0.0, |sum, it| sum + it.cpu.0 as f64 / 1000.0)
    }

    /// Creates the idle cluster, with the users, projects and queues of a trace.
    pub(crate) fn start(
        &self,
        trace: &Trace,
        policy: &SchedulerPolicy,
        now: Timestamp,
    ) -> Result<Simulation, Error> {
        let mut simulation = Simulation::new(State::default(), now);
        let mut apply = |command| match simulation.apply(command).0 {
            Reply::Rejected(rejection) => Err(Error::Setup(describe(rejection))),
            reply => Ok(reply),
        };
        apply(Command::InitCluster(InitCluster {
            cluster: ClusterId([1; 16]),
            name: "simulation".into(),
            head_name: "head".into(),
            head_key: [0; 32],
            head_info: NodeInfo::default(),
            admin: ADMIN.into(),
            admin_password: String::new(),
            timeouts: Timeouts::default(),
        }))?;
        apply(Command::SetClusterVersion(model::format::CLUSTER_VERSION))?;
        apply(Command::SetSchedulerPolicy(Box::new(policy.clone())))?;
        for (number, (info, labels)) in (1..).zip(&self.nodes) {
            add_node(&mut apply, format!("node{number}"), info, labels)?;
        }
        for command in self.accounts(trace) {
            apply(command)?;
        }
        Ok(simulation)
    }

    fn accounts(&self, trace: &Trace) -> Vec<Command> {
        let users: BTreeSet<&UserName> = trace.jobs.iter().map(|job| &job.owner).collect();
        let users = users.into_iter().filter(|name| name.0 != ADMIN);
        let users = users.map(|name| PutUser {
            name: name.clone(),
            ..PutUser::default()
        });
        let specs = || trace.jobs.iter().map(|job| &job.spec);
        let projects = distinct(specs().map(|spec| &spec.project)).map(|name| Project {
            name,
            ..Project::default_project()
        });
        let queues = distinct(specs().map(|spec| &spec.queue)).map(|name| Queue {
            name,
            ..Queue::default_queue()
        });
        let projects = projects.chain(self.projects.iter().cloned());
        let queues = queues.chain(self.queues.iter().cloned());
        (users.map(Command::PutUser))
            .chain(projects.map(Command::PutProject))
            .chain(queues.map(Command::PutQueue))
            .collect()
    }
}

fn distinct<'a>(names: impl Iterator<Item = &'a String>) -> impl Iterator<Item = String> {
    let names: BTreeSet<_> = names.filter(|name| !name.is_empty()).collect();
    names.into_iter().cloned()
}

fn add_node(
    apply: &mut impl FnMut(Command) -> Result<Reply, Error>,
    name: String,
    info: &NodeInfo,
    labels: &Labels,
) -> Result<(), Error> {
    let (id, hash) = (TokenId(name.clone()), [0; 32]);
    apply(Command::CreateJoinToken(CreateJoinToken {
        id: id.clone(),
        hash,
        role: NodeRole::Worker,
        by: ADMIN.into(),
        expires_at: Timestamp::MAX,
    }))?;
    let joined = apply(Command::RedeemJoinToken(RedeemJoinToken {
        id: id.clone(),
        hash,
        key_hash: hash,
        name,
        info: info.clone(),
    }))?;
    let Reply::Joined(node) = joined else {
        return Err(Error::Setup(format!("a node has not joined: {joined:?}")));
    };
    apply(Command::RevokeJoinToken(id))?;
    let info = info.clone();
    apply(Command::RegisterNode(RegisterNode { node, info }))?;
    if !labels.is_empty() {
        let labels = labels.clone().into_iter();
        let labels = labels.map(|(key, value)| (key, Some(value))).collect();
        apply(Command::LabelNode(LabelNode { node, labels }))?;
    }
    Ok(())
}
