//! Commands about projects, queues, quotas, policies and secrets. Some limits are low enough to
//! block jobs, and are raised again later.

use model::cluster::policy::{JobPolicy, QuotaExceededAction};
use model::command::{AuditedCommand, Command, ProjectRole, PutMember, RemoveSecret, SetQuota};
use model::projects::quota::{Quota, QuotaSubject};
use model::projects::{AccessList, Project, Queue};
use model::users::secret::{Secret, SecretKind};
use model::{Bytes, Caller, Credential, MilliCpus, Millis, Timestamp};

use super::CommandGenerator;

impl CommandGenerator {
    pub(super) fn project_command(&mut self, _now: Timestamp) -> Command {
        let command = match self.rng.below(13) {
            0..3 => Command::PutProject(Project {
                name: self.rng.choose(["lab", "closed", "default"]).into(),
                open_to_all: self.rng.chance(60),
                closed: self.rng.chance(20),
                members: (0..self.rng.below(2)).map(|_| self.user()).collect(),
                quota: self.quota(),
                shares: self.rng.choose([1, 1, 1, 1, 1, 3, 3, 0]),
                ..Project::default_project()
            }),
            3 => Command::RemoveProject(self.rng.choose(["lab", "closed", "default"]).into()),
            4 => Command::PutMember(PutMember {
                project: self.rng.choose(["lab", "nowhere"]).into(),
                user: self.user(),
                role: self.rng.choose([ProjectRole::Member, ProjectRole::None]),
                by: self.user(),
            }),
            5 => Command::PutQueue(Queue {
                name: self.rng.choose(["night", "default"]).into(),
                access: AccessList::everyone(),
                enabled: self.rng.chance(85),
                started: self.rng.chance(80),
                default_time_limit: self.rng.choose([None, Some(Millis(500))]),
                max_running_per_user: self.rng.choose([None, None, Some(1)]),
                max_pending_per_user: self.rng.choose([None, None, Some(2)]),
                ..Queue::default()
            }),
            6 if self.rng.chance(50) => Command::SetClusterVersion(model::format::CLUSTER_VERSION),
            6 => Command::RemoveQueue(self.rng.choose(["night", "default"]).into()),
            7 => {
                let (user, quota) = (self.user(), self.quota());
                let quota = self.rng.chance(70).then_some(quota);
                Command::SetQuota(SetQuota { user, quota })
            }
            8 => Command::SetJobPolicy(self.job_policy()),
            9 => Command::ResetUsage(self.quota_subject()),
            10..12 => Command::PutSecret(Secret {
                owner: self.quota_subject(),
                name: self.secret(),
                kind: self.secret_kind(),
                ciphertext: vec![1; self.rng.choose([0, 8, 8, 8])],
                created_at: Timestamp(0),
                changed_at: Timestamp(0),
                changed_by: self.user(),
            }),
            _ => Command::RemoveSecret(RemoveSecret {
                owner: self.quota_subject(),
                name: self.secret(),
                by: self.user(),
            }),
        };
        match self.rng.chance(80) {
            true => command,
            false => self.as_request(command),
        }
    }

    /// Wraps a command as the API submits it.
    fn as_request(&mut self, command: Command) -> Command {
        Command::Audited(AuditedCommand {
            details: Default::default(),
            caller: Caller {
                user: self.user(),
                credential: Credential::Password,
            },
            source_ip: String::new(),
            request: "PUT /somewhere".into(),
            precondition: None,
            command: Box::new(command),
        })
    }

    pub(super) fn secret(&mut self) -> String {
        self.rng.choose(["db", "key", "no name"]).into()
    }

    fn secret_kind(&mut self) -> SecretKind {
        if self.rng.chance(60) {
            return SecretKind::File;
        }
        let host = self
            .rng
            .choose(["docker.io", "registry.lab:5000", "no host"]);
        SecretKind::Registry {
            host: host.into(),
            login: "ada".into(),
        }
    }

    pub(super) fn quota_subject(&mut self) -> QuotaSubject {
        if self.rng.chance(50) {
            return QuotaSubject::User(self.user());
        }
        QuotaSubject::Project(self.rng.choose(["lab", "default"]).into())
    }

    pub(super) fn job_policy(&mut self) -> JobPolicy {
        JobPolicy {
            drain_after_failures: self.rng.choose([0, 1, 1, 2]),
            licenses: [("matlab".into(), self.rng.choose([1, 2]))].into(),
            user_quota: self.quota(),
            usage_window_days: self.rng.choose([1, 2, 30]),
            on_quota_exceeded: self
                .rng
                .choose([QuotaExceededAction::Wait, QuotaExceededAction::Fail]),
            publish_access: match self.rng.chance(80) {
                true => AccessList::everyone(),
                false => AccessList::default(),
            },
            disk_limit: self.rng.choose([None, None, Some(Bytes(2 << 30))]),
            suspend_keeps_cpu: self.rng.chance(30),
            max_suspend_time: model::Millis(self.rng.choose([0, 20_000, 86_400_000])),
            max_extension: model::Millis(self.rng.choose([0, 3_600_000, 86_400_000])),
            ..JobPolicy::default()
        }
    }

    fn quota(&mut self) -> Quota {
        Quota {
            cpu: self.rng.choose([None, None, Some(MilliCpus(1_500))]),
            memory: self.rng.choose([None, None, Some(Bytes(3 << 30))]),
            gpus: self.rng.choose([None, None, Some(1)]),
            licenses: self.rng.choose([None, None, Some(1)]),
            running: self.rng.choose([None, None, Some(1), Some(2)]),
            pending: self.rng.choose([None, None, None, Some(2)]),
            cpu_time: self.rng.choose([None, None, Some(2_000), Some(40_000)]),
            memory_time: self.rng.choose([None, None, None, Some(4_000_000)]),
            disk: self
                .rng
                .choose([None, None, Some(Bytes(1 << 30)), Some(Bytes(3 << 30))]),
            gpu_time: None,
        }
    }
}
