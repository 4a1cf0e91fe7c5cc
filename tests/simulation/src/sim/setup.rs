//! The initial cluster: four heads, three of them voters, one to four workers, and two users.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use model::cluster::policy::Volume;
use model::command::{
    ChangeUpload, CreateJoinToken, InitCluster, PutUser, RedeemJoinToken, UploadChange,
};
use model::files::upload::Digest;
use model::nodes::{NodeInfo, NodeRole, RuntimeKind};
use model::projects::{AccessList, Queue};
use model::users::{Role, TokenId, UserName};
use model::{
    Bytes, ClusterId, Command, EntryMeta, MilliCpus, Millis, NodeId, Reply, Resources, Timestamp,
};

use super::agents::Agent;
use super::ground_truth::GroundTruth;
use super::heads::{Head, Log};
use super::nemesis::timeouts;
use super::workload::{PREEMPTIBLE_QUEUE, Workload};
use super::{Clock, Event, START_TIME, World};
use crate::rng::Rng;

/// Number of heads. Three of them are voters.
const HEADS: usize = 4;

impl World {
    /// Creates the cluster of one seed.
    pub(super) fn new(seed: u64, trace: Option<Vec<String>>) -> Result<World> {
        let mut rng = Rng::new(seed / 2);
        let clocks = [(); HEADS].map(|()| Clock::new(&mut rng));
        let mut world = World {
            rng,
            now: 0,
            sequence: 0,
            queue: BTreeMap::new(),
            healed: false,
            log: Log::new(),
            heads: clocks.map(Head::new).into(),
            agents: Vec::new(),
            links: BTreeMap::new(),
            users: Workload::new(seed),
            ground_truth: GroundTruth::default(),
            coverage: BTreeMap::new(),
            trace,
        };
        world.bootstrap()?;
        // With a single node, a task is retried where it failed.
        for number in 0..1 + world.rng.below(4) {
            let info = NodeInfo {
                capacity: Some(Resources {
                    cpu: MilliCpus(4_000),
                    memory: Bytes::mebi(4_096),
                    gpus: world.gpus().len().try_into()?,
                    ..Resources::default()
                }),
                gpus: world.gpus(),
                runtime: RuntimeKind::Mock,
                ..NodeInfo::default()
            };
            let node = world.join(&format!("n{number}"), NodeRole::Worker, &info)?;
            let clock = Clock::new(&mut world.rng);
            world.agents.push(Agent::new(node, info, clock, HEADS));
        }
        for head in 0..HEADS {
            world.schedule_in(1, 50, Event::Follow(head));
        }
        for agent in 0..world.agents.len() {
            world.schedule_in(1, 500, Event::AgentUp(agent));
        }
        world.schedule_in(1, 10, Event::Elect);
        world.schedule_in(500, 1_000, Event::User);
        world.schedule_in(1_000, 3_000, Event::Nemesis);
        world.schedule_in(3_000, 8_000, Event::MarkJobLost);
        if world.users.has_saved {
            world.schedule_in(500, 1_000, Event::Saved);
        }
        Ok(world)
    }

    fn append_command(&mut self, command: Command) -> Result<Reply> {
        let at = EntryMeta {
            index: self.next_index(),
            time: START_TIME,
        };
        self.append_at(at, command)
    }

    fn bootstrap(&mut self) -> Result<()> {
        self.append_command(Command::InitCluster(InitCluster {
            cluster: ClusterId([7; 16]),
            name: "simulation".into(),
            head_name: "h0".into(),
            head_key: [1; 32],
            head_info: NodeInfo::default(),
            admin: UserName::from("root"),
            admin_password: "once".into(),
            timeouts: timeouts(5_000),
        }))?;
        self.append_command(Command::SetClusterVersion(self.users.first_version))?;
        self.append_command(Command::PutVolume(Volume {
            name: "data".into(),
            host_path: "/srv/data".into(),
            mount_path: "/data".into(),
            writable: true,
            access: AccessList::everyone(),
            nodes: Default::default(),
        }))?;
        for name in ["ada", "bob"] {
            self.append_command(Command::PutUser(PutUser {
                name: UserName::from(name),
                role: Role::User,
                ..PutUser::default()
            }))?;
        }
        if self.users.has_chains && self.users.first_version > 1 {
            for change in [crate::samples::create_upload(1), UploadChange::Complete] {
                let upload = ChangeUpload {
                    user: "ada".into(),
                    id: Digest([1; 32]),
                    change,
                };
                self.append_command(Command::ChangeUpload(upload.into()))?;
            }
        }
        if self.users.has_preemption {
            self.append_command(Command::PutQueue(Queue {
                name: PREEMPTIBLE_QUEUE.into(),
                priority: 10,
                preemptible: true,
                ..Queue::default_queue()
            }))?;
        }
        for name in ["h1", "h2", "h3"] {
            self.join(name, NodeRole::Head, &NodeInfo::default())?;
        }
        Ok(())
    }

    fn join(&mut self, name: &str, role: NodeRole, info: &NodeInfo) -> Result<NodeId> {
        let id = TokenId(format!("token-{name}"));
        let expires_at = Timestamp(START_TIME.plus(Millis::seconds(3_600)).0);
        self.append_command(Command::CreateJoinToken(CreateJoinToken {
            id: id.clone(),
            hash: [2; 32],
            role,
            by: UserName::from("root"),
            expires_at,
        }))?;
        let reply = self.append_command(Command::RedeemJoinToken(RedeemJoinToken {
            id,
            hash: [2; 32],
            key_hash: [3; 32],
            name: name.into(),
            info: info.clone(),
        }))?;
        let Reply::Joined(node) = reply else {
            bail!("{name} could not join: {reply:?}");
        };
        Ok(node)
    }
}
