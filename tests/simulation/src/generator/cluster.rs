//! Commands about bootstrap, nodes, accounts and policy.

use model::cluster::policy::{PreviousLeases, Timeouts, Volume};
use model::cluster::safety::SafetyPolicy;
use model::cluster::web::WebPolicy;
use model::command::{
    ClearPreviousLeases, CreateJoinToken, DrainNode, InitCluster, PutUser, RebindUser,
    RedeemJoinToken, RegisterNode, RemoveNode, ReportDiskUsage, ReportNodeCondition, RevokeToken,
    SetPassword, SetRaftRole, SyncUser, UpdateNodeStatus,
};
use model::files::disk_usage::DiskUsage;
use model::files::volume_view::{Directory, MountPoints, Unmounted, VolumeView};
use model::nodes::availability::{GpuCondition, Observation, Withheld};
use model::nodes::{DesiredRaftRole, NodeInfo, NodeRole, NodeStatus, RuntimeKind};
use model::projects::AccessList;
use model::users::{
    IdentityProvider, Role, SignOnProof, SignOnSubject, Token, TokenId, UnixIds, UserName,
};
use model::{Bytes, ClusterId, Command, MilliCpus, Millis, NodeId, Resources, State, Timestamp};

use super::CommandGenerator;

/// Node names to choose from.
const NAMES: [&str; 6] = ["n1", "n2", "n3", "n4", "h1", "bad name"];
/// Number of distinct join token ids.
const JOIN_TOKENS: u64 = 6;

impl CommandGenerator {
    pub(super) fn init(&mut self) -> Command {
        Command::InitCluster(self.init_cluster())
    }

    pub(super) fn init_cluster(&mut self) -> InitCluster {
        let cluster = ClusterId(self.rng.choose([[7; 16], [7; 16], [7; 16], [0; 16]]));
        InitCluster {
            cluster,
            name: "test".into(),
            head_name: "h1".into(),
            head_key: [1; 32],
            head_info: self.node_info(),
            admin: "root".into(),
            admin_password: "once".into(),
            timeouts: Timeouts::default(),
        }
    }

    /// Returns the next command that brings a new cluster to three ready nodes.
    pub(super) fn populate(&mut self, state: &State, time: Timestamp) -> Command {
        let initializing = state
            .nodes()
            .find(|node| node.status == NodeStatus::Initializing);
        if let Some(node) = initializing.filter(|_| self.rng.chance(60)) {
            return self.register(node.id);
        }
        let unused = state.join_tokens().find(|token| token.used_by.is_none());
        match unused {
            Some(token) => self.redeem(token.id.clone()),
            None => self.join_token(time),
        }
    }

    pub(super) fn node_command(&mut self, state: &State) -> Command {
        let node = self.node(state);
        match self.rng.below(18) {
            0..4 => self.register(node),
            16..18 if state.meta().version >= 3 => self.availability(state, node),
            15..18 => self.disk_usage(node),
            4..8 => {
                let status = |generator: &mut CommandGenerator| {
                    generator.rng.choose([
                        NodeStatus::Suspect,
                        NodeStatus::Down,
                        NodeStatus::Down,
                        NodeStatus::Ready,
                        NodeStatus::NotReady,
                        NodeStatus::Initializing,
                    ])
                };
                let (first, other) = (status(self), (self.node(state), status(self)));
                let many = self.rng.chance(30).then_some(other);
                let nodes = [(node, first)].into_iter().chain(many).collect();
                Command::UpdateNodeStatus(UpdateNodeStatus { nodes })
            }
            8 => {
                let reason = self.rng.chance(40).then(|| "because".into());
                Command::DrainNode(DrainNode {
                    node,
                    reason,
                    deadline: self.rng.chance(50).then_some(self.now),
                })
            }
            9 => Command::RemoveNode(RemoveNode { node }),
            12..15 => {
                let reason = self.rng.choose([None, Some("no runc"), Some("disk full")]);
                let condition = reason.map(str::to_owned);
                Command::ReportNodeCondition(ReportNodeCondition { node, condition })
            }
            _ => {
                let all = [
                    DesiredRaftRole::None,
                    DesiredRaftRole::Learner,
                    DesiredRaftRole::Voter,
                ];
                let raft_role = self.rng.choose(all);
                Command::SetRaftRole(SetRaftRole { node, raft_role })
            }
        }
    }

    fn availability(&mut self, state: &State, node: NodeId) -> Command {
        let Volume {
            name, host_path, ..
        } = state.volumes().next().cloned().unwrap_or_default();
        if name.is_empty() {
            return Command::PutVolume(Volume {
                name: self.volume(),
                host_path: "/srv/v".into(),
                mount_path: "/v".into(),
                writable: true,
                ..Volume::default()
            });
        }
        let (storage, is_set) = (self.rng.below(3), self.rng.chance(30));
        let observation = match self.rng.below(6) {
            0 => return Command::DrainGpu(node, "0".into(), is_set.then(String::new)),
            1 => {
                let unmounted = Unmounted {
                    path: host_path,
                    node: None,
                };
                return Command::RescanVolume(name, is_set.then(|| unmounted.into()));
            }
            2 => Observation::Withheld(Withheld {
                gpus: [(storage.to_string(), (GpuCondition::Faulty, String::new()))].into(),
                ..Withheld::default()
            }),
            3 if storage == 0 && is_set => Observation::Mounted(MountPoints([host_path].into())),
            3 => Observation::Probe {
                name,
                probe: storage,
                is_seen: is_set,
            },
            _ => {
                let directory = Some(Directory {
                    storage,
                    target: (storage % 2 == 1).then(|| "/".into()),
                    ..Directory::default()
                });
                let view = VolumeView {
                    missing: is_set.then(String::new),
                    is_hidden: storage == 0,
                    directory,
                    probe: Some(storage),
                    ..VolumeView::default()
                };
                Observation::Volume {
                    name,
                    host_path,
                    view,
                }
            }
        };
        Command::Observe(node, observation.into())
    }

    fn disk_usage(&mut self, node: NodeId) -> Command {
        let mut disk_usage = DiskUsage::default();
        for _ in 0..self.rng.below(4) {
            let bytes = self.rng.choose([0, 1 << 20, 1 << 29, 1 << 30, 3 << 30]);
            disk_usage
                .by_subject
                .insert(self.quota_subject(), Bytes(bytes));
        }
        Command::ReportDiskUsage(ReportDiskUsage {
            node,
            usage: disk_usage,
        })
    }

    pub(super) fn account_command(&mut self, state: &State, time: Timestamp) -> Command {
        match self.rng.below(20) {
            0..2 => Command::PutUser(PutUser {
                name: self.user(),
                role: self.rng.choose([Role::User, Role::Operator, Role::Admin]),
                disabled: self.rng.chance(15),
                ..PutUser::default()
            }),
            2 => {
                let (old, new) = (self.rng.choose([None, Some("once"), Some("x")]), "x");
                let replaces = old.map(str::to_owned);
                let (user, password) = (self.user(), new.into());
                Command::SetPassword(SetPassword {
                    user,
                    password,
                    must_change: false,
                    replaces,
                })
            }
            3..5 => Command::CreateToken(Token {
                id: self.token(8),
                user: self.user(),
                expires_at: time.plus(Millis(self.rng.below(1_000_000))),
                is_device_code: state.meta().version >= 3 && self.rng.chance(50),
                ..Token::default()
            }),
            5 => {
                let user = self.rng.chance(60).then(|| self.user());
                Command::RevokeToken(RevokeToken {
                    id: self.token(8),
                    user,
                })
            }
            6..8 => self.join_token(time),
            8..10 => {
                let id = self.token(JOIN_TOKENS);
                self.redeem(id)
            }
            10 => Command::RevokeJoinToken(self.token(JOIN_TOKENS)),
            11 => Command::PutVolume(Volume {
                name: self.volume(),
                host_path: self.rng.choose(["/srv/a", "/srv/b", "relative"]).into(),
                mount_path: "/data".into(),
                writable: self.rng.chance(50),
                access: AccessList::everyone(),
                nodes: Default::default(),
            }),
            12 => Command::RemoveVolume(self.volume()),
            13 => {
                let before = state.policy().timeouts;
                let lease = Millis::seconds(self.rng.choose([5, 60, 120]));
                Command::SetTimeouts(Timeouts { lease, ..before })
            }
            14 if state.meta().version >= 3 => {
                let lag = self.rng.choose([0, 60_000, 86_400_000]);
                Command::ExpireBy(model::Timestamp(state.now().0.saturating_sub(lag)))
            }
            14 => Command::Expire,
            15 => self.clear_previous_leases(state),
            _ => self.sign_on_command(state),
        }
    }

    /// Few names, subjects and user IDs, so that they collide.
    fn sign_on_command(&mut self, state: &State) -> Command {
        let (provider, issuer) = ("site".to_owned(), "https://login".to_owned());
        if state.meta().version < 3 {
            return Command::SetClusterVersion(model::format::CLUSTER_VERSION);
        }
        if state.identity_provider(&provider).is_none() {
            return Command::PutIdentityProvider(IdentityProvider {
                name: provider,
                cache_ttl: Millis(1_000),
                ..IdentityProvider::default()
            });
        }
        let name = self.rng.choose(["bob", "cy", "dan"]).into();
        match self.rng.below(8) {
            0 if self.rng.chance(20) => Command::SetSafetyPolicy(SafetyPolicy::initial().into()),
            0 => Command::SetWebPolicy(Box::new(WebPolicy {
                max_token_lifetime: self
                    .rng
                    .choose([None, Some(60), Some(300)])
                    .map(Millis::seconds),
                ..WebPolicy::default()
            })),
            1 => Command::RebindUser(RebindUser {
                name,
                provider,
                issuer: self.rng.chance(50).then_some(issuer),
            }),
            _ => Command::SyncUser(SyncUser {
                name,
                provider,
                ids: UnixIds {
                    uid: self.rng.choose([1001, 1002]),
                    gid: 1000,
                    groups: Vec::new(),
                },
                subject: self
                    .rng
                    .choose([None, Some("one"), Some("two")])
                    .map(|subject| SignOnSubject {
                        issuer,
                        subject: subject.into(),
                    }),
                proof: self.rng.choose([
                    SignOnProof::None,
                    SignOnProof::OwnProvider,
                    SignOnProof::Password,
                ]),
                ..SyncUser::default()
            }),
        }
    }

    /// Returns `ClearPreviousLeases`, in 20 % of cases for timeouts that are no longer in force.
    fn clear_previous_leases(&mut self, state: &State) -> Command {
        let mut timeouts = state.policy().timeouts;
        if self.rng.chance(20) {
            timeouts.lease = Millis::seconds(61);
        }
        let down_after = timeouts.down_after();
        let no_leases = PreviousLeases {
            down_after,
            until: state.now(),
        };
        let previous = state.policy().previous_leases.unwrap_or(no_leases);
        Command::ClearPreviousLeases(ClearPreviousLeases {
            timeouts,
            previous_leases: previous,
        })
    }

    fn join_token(&mut self, time: Timestamp) -> Command {
        Command::CreateJoinToken(CreateJoinToken {
            id: self.token(JOIN_TOKENS),
            hash: [5; 32],
            role: self
                .rng
                .choose([NodeRole::Worker, NodeRole::Worker, NodeRole::Head]),
            by: self.rng.choose(["root", "root", "root", "ada"]).into(),
            expires_at: time.plus(Millis(self.rng.below(10_000_000))),
        })
    }

    fn redeem(&mut self, id: TokenId) -> Command {
        Command::RedeemJoinToken(RedeemJoinToken {
            id,
            hash: [self.rng.choose([5, 5, 5, 5, 6]); 32],
            key_hash: [self.rng.choose([1, 2]); 32],
            name: self.rng.choose(NAMES).into(),
            info: self.node_info(),
        })
    }

    fn register(&mut self, node: NodeId) -> Command {
        Command::RegisterNode(RegisterNode {
            node,
            info: self.node_info(),
        })
    }

    fn node_info(&mut self) -> NodeInfo {
        let cpu = MilliCpus(self.rng.choose([1_000, 4_000, 8_000]));
        let memory = Bytes::mebi(self.rng.choose([1_024, 8_192]));
        let runs_jobs = self.rng.chance(90);
        let mut devices = crate::gpu_and_license_oracle::random_gpus(&mut self.rng);
        devices.retain(|_| runs_jobs);
        let gpus = u32::try_from(devices.len()).unwrap_or_default();
        let capacity = runs_jobs.then_some(Resources {
            cpu,
            memory,
            gpus,
            ..Resources::default()
        });
        let kinds = [RuntimeKind::Docker, RuntimeKind::Process, RuntimeKind::Mock];
        NodeInfo {
            capacity,
            gpus: devices,
            runtime: self.rng.choose(kinds),
            ..NodeInfo::default()
        }
    }

    /// Returns an existing node, or in 10 % of cases an unknown id.
    pub(super) fn node(&mut self, state: &State) -> NodeId {
        let nodes: Vec<NodeId> = state.nodes().map(|node| node.id).collect();
        let unknown = NodeId(9_999);
        if self.rng.chance(10) {
            unknown
        } else {
            self.rng.pick(&nodes).unwrap_or(unknown)
        }
    }

    pub(super) fn user(&mut self) -> UserName {
        self.rng
            .choose([
                "root", "root", "root", "ada", "ada", "bob", "nobody", "bad name",
            ])
            .into()
    }

    pub(super) fn token(&mut self, count: u64) -> TokenId {
        TokenId(format!("t{}", self.rng.below(count)))
    }

    pub(super) fn volume(&mut self) -> String {
        self.rng.choose(["v1", "v2"]).into()
    }
}
