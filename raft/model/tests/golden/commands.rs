//! Samples of all commands and replies.

use model::cluster::policy::PreviousLeases;
use model::command::{
    AuditedAction, AuditedCommand, CancelJobs, CancelResult, ClearPreviousLeases, Command,
    CommitPlan, ControlAction, ControlJobs, CreateJoinToken, DrainNode, IdempotencyKey,
    InitCluster, MarkJobLost, ObjectKind, Placement, PlacementError, Precondition, Preemption,
    ProjectRole, PutMember, PutUser, RedeemJoinToken, RegisterNode, Rejection, RemoveNode,
    RemoveSecret, RemoveSshKey, RemoveTemplate, Reply, ReportDiskUsage, ReportNodeCondition,
    RevokeToken, RotateToken, SetPassword, SetQuota, SetRaftRole, SubmitJobs, SyncUser,
    UpdateAttempts, UpdateJobs, UpdateNodeStatus, UpdateResult,
};
use model::history::accounting::AuditResult;
use model::jobs::assignment::AttemptEvent;
use model::nodes::{DesiredRaftRole, NodeRole, NodeStatus};
use model::projects::quota::QuotaSubject;
use model::unit::{Millis, Timestamp};
use model::users::Role;
use model::{Caller, ClusterId, Credential, JobId, NodeId, RecordKey};

use crate::fixtures::{
    disk_usage, exit_report, finished_parent, ids, node_info, secret, spec, start_info,
    status_update, template, timeouts,
};
use crate::form;
use crate::harness::{Samples, variants};
use crate::policy_fixtures::{
    actor, identity_provider, job_policy, project, purge_point, queue, quota, retention, ssh_key,
    token, volume,
};

pub(crate) fn commands(samples: &mut Samples) {
    let all = variants!(Command: InitCluster, SubmitJobs, CancelJobs, CommitPlan, UpdateAttempts,
        MarkJobLost, RegisterNode, UpdateNodeStatus, DrainNode, SetRaftRole, RemoveNode,
        CreateJoinToken, RedeemJoinToken, PutUser, SetPassword, CreateToken, RevokeToken,
        PutVolume, RemoveVolume, SetTimeouts, Expire, RevokeJoinToken, ClearPreviousLeases,
        ReportNodeCondition, PutProject, RemoveProject, PutMember, PutQueue, RemoveQueue, SetQuota,
        ResetUsage, SetJobPolicy, SyncUser, PutIdentityProvider, RemoveIdentityProvider,
        PutSshKey, RemoveSshKey, RotateToken, Audited, PutSecret,
        RemoveSecret, ReportDiskUsage, RecordActions, SetClusterVersion, RevokeTokens,
        UpdateJobs, SetNotificationPolicy, UpdateNotifications, ControlJobs, SetRetention,
        PurgeHistory, SetSchedulerPolicy, LabelNode, PutReservation, RemoveReservation, SetAlarm,
        SetAnnouncement,
        PutTemplate, RemoveTemplate,
        ChangeCa, ReportCertificate,
        AuthorizeBackup, RecordBackup, Recover, ImportJobs, ChangeUpload, SetSoftwarePolicy,
        ChangeSchedule, AdvanceSchedule, SetWebPolicy, SetApp, RebindUser, ExpireBy, ChangeResults,
        RecordCopy, SetDefaultProject, ChangeImage, PinImage, Observe, DrainGpu, RescanVolume,
        RecordRepair, SetAside, DropSetAside, SetSafetyPolicy, GiveResults);
    samples.put_all(all, &values(), &form());
}

/// At least one command of every variant.
pub(crate) fn values() -> Vec<Command> {
    [
        jobs(),
        nodes(),
        crate::upload_fixtures::commands(),
        crate::schedule_fixtures::commands(),
        crate::web_fixtures::commands(),
        crate::result_fixtures::commands(),
        crate::image_fixtures::commands(),
        crate::availability_fixtures::commands(),
        accounts(),
        projects_and_identities(),
        requests(),
        crate::notification_fixtures::commands(),
        crate::scheduling_fixtures::commands(),
        crate::certificate_fixtures::commands(),
        backups(),
        crate::safety::commands(),
    ]
    .concat()
}

fn backups() -> Vec<Command> {
    vec![
        Command::AuthorizeBackup,
        Command::RecordBackup(model::Timestamp(1_700_000_000_000)),
        Command::Recover(Box::new(model::cluster::recovery::Recover {
            head: model::NodeId(17),
            name: "h2".into(),
            info: crate::fixtures::node_info(),
            key_hash: [3; 32],
            next_job: model::JobId(1_000_301),
            request: "goagent recover on h2".into(),
        })),
        Command::ImportJobs(model::history::import::ImportJobs {
            last_source_id: 900,
            imported_before: 3,
            jobs: vec![model::history::import::ImportedJob {
                source_id: 72,
                owner: "alice".into(),
                spec: crate::fixtures::spec(),
                submitted_at: model::Timestamp(1_500_000_000_000),
                started_at: Some(model::Timestamp(1_500_000_001_000)),
                finished_at: model::Timestamp(1_500_000_002_000),
                outcome: model::jobs::attempt::Outcome::Failed,
                exit_code: Some(127),
                node_name: "old1".into(),
                message: "imported".into(),
            }],
        }),
    ]
}

fn projects_and_identities() -> Vec<Command> {
    let alice = || model::users::UserName::from("alice");
    vec![
        Command::PutProject(project()),
        Command::RemoveProject("lab".into()),
        Command::PutMember(PutMember {
            project: "lab".into(),
            user: alice(),
            role: ProjectRole::Manager,
            by: "bob".into(),
        }),
        Command::PutQueue(queue()),
        Command::RemoveQueue("night".into()),
        Command::SetQuota(SetQuota {
            user: alice(),
            quota: Some(quota()),
        }),
        Command::ResetUsage(QuotaSubject::Project("lab".into())),
        Command::SetJobPolicy(job_policy()),
        Command::SetRetention(retention()),
        Command::SetAnnouncement(None),
        Command::PurgeHistory(purge_point()),
        Command::SyncUser(SyncUser {
            subject: None,
            proof: model::users::SignOnProof::None,
            name: alice(),
            provider: "ldap".into(),
            ids: ids(),
            home: "/home/alice".into(),
            mail: "alice@lab".into(),
        }),
        Command::PutIdentityProvider(identity_provider()),
        Command::RemoveIdentityProvider("ldap".into()),
        Command::PutSshKey(ssh_key()),
        Command::RemoveSshKey(RemoveSshKey {
            user: alice(),
            fingerprint: "SHA256:ab".into(),
        }),
        Command::RotateToken(RotateToken {
            old: model::users::TokenId("tk".into()),
            user: alice(),
            id: model::users::TokenId("tl".into()),
            hash: [6; 32],
            expires_at: Timestamp(1_700_000_900_000),
        }),
    ]
}

/// Commands of API clients, and records for the audit log.
fn requests() -> Vec<Command> {
    let alice = || model::users::UserName::from("alice");
    vec![
        Command::Audited(AuditedCommand {
            details: Default::default(),
            caller: Caller {
                user: alice(),
                credential: Credential::Token(model::users::TokenId("tk".into())),
            },
            source_ip: "10.0.0.7".into(),
            request: "DELETE /queues/night".into(),
            precondition: Some(Precondition {
                key: RecordKey::Queue("night".into()),
                record: Some(vec![1, 2]),
            }),
            command: Box::new(Command::RemoveQueue("night".into())),
        }),
        Command::Audited(AuditedCommand {
            details: Default::default(),
            caller: Caller {
                user: alice(),
                credential: Credential::Password,
            },
            source_ip: String::new(),
            request: "POST /login".into(),
            precondition: None,
            command: Box::new(Command::RevokeTokens(alice())),
        }),
        Command::Audited(AuditedCommand {
            details: Default::default(),
            caller: Caller {
                user: alice(),
                credential: Credential::SshKey("SHA256:abc".into()),
            },
            source_ip: String::new(),
            request: "SSH 12".into(),
            precondition: None,
            command: Box::new(Command::RevokeTokens(alice())),
        }),
        Command::RevokeTokens(alice()),
        Command::PutSecret(secret()),
        Command::RemoveSecret(RemoveSecret {
            owner: QuotaSubject::User(alice()),
            name: "db".into(),
            by: alice(),
        }),
        Command::PutTemplate(template()),
        Command::RemoveTemplate(RemoveTemplate {
            user: alice(),
            name: "align".into(),
        }),
        Command::ReportDiskUsage(ReportDiskUsage {
            node: NodeId(17),
            usage: disk_usage(),
        }),
        Command::RecordActions(vec![AuditedAction {
            actor: actor(),
            request: "PUT /jobs/7/files/content work/a".into(),
            result: AuditResult::Repeated { times: 300 },
        }]),
    ]
}

fn submit() -> SubmitJobs {
    SubmitJobs {
        by: "alice".into(),
        key: Some(IdempotencyKey {
            key: "night-7".into(),
            digest: [3; 32],
        }),
        specs: vec![spec()],
        finished_parents: [(JobId(6), finished_parent())].into(),
        study: None,
    }
}

fn jobs() -> Vec<Command> {
    vec![
        Command::SubmitJobs(submit()),
        Command::CancelJobs(CancelJobs {
            jobs: vec![JobId(300), JobId(301)],
            by: "alice".into(),
            reason: "a mistake".into(),
            grace: Some(Millis(500)),
            signal: model::jobs::signal::Signal::Int,
            tasks: Some(7.into()),
        }),
        Command::UpdateJobs(UpdateJobs {
            jobs: vec![JobId(300)],
            by: "alice".into(),
            hold: Some(true),
            max_running: Some(20),
            time_limit: Some(Millis(90_000)),
            nice: Some(5),
            queue: Some("night".into()),
            tags: Some(vec!["late".into()]),
        }),
        Command::ControlJobs(ControlJobs {
            caller: None,
            jobs: vec![JobId(300)],
            tasks: Some(7.into()),
            by: "alice".into(),
            action: ControlAction::Resume,
        }),
        Command::CommitPlan(CommitPlan {
            placements: vec![Placement {
                task: JobId(300).task(),
                node: NodeId(17),
                deadline: Some(Timestamp(1_700_000_900_000)),
            }],
            over_quota: vec![JobId(302)],
            evaluate: vec![JobId(303)],
            resume: vec![JobId(304).task()],
            preemptions: vec![Preemption {
                attempt: JobId(305).task().attempt(2),
                by: Some(JobId(306)),
            }],
            promoted: vec![JobId(300)],
            prefetches: Vec::new(),
            new_promotions: Vec::new(),
        }),
        Command::UpdateAttempts(UpdateAttempts {
            updates: vec![
                (
                    NodeId(17),
                    status_update(AttemptEvent::Running(start_info())),
                ),
                (
                    NodeId(18),
                    status_update(AttemptEvent::Exited(exit_report())),
                ),
            ],
        }),
        Command::MarkJobLost(MarkJobLost {
            job: JobId(300).task_at(7).into(),
            by: "root".into(),
        }),
    ]
}

fn nodes() -> Vec<Command> {
    vec![
        Command::InitCluster(InitCluster {
            cluster: ClusterId([9; 16]),
            name: "lab".into(),
            head_name: "head1".into(),
            head_key: [1; 32],
            head_info: node_info(),
            admin: "admin".into(),
            admin_password: "$argon2id$x".into(),
            timeouts: timeouts(),
        }),
        Command::RegisterNode(RegisterNode {
            node: NodeId(17),
            info: node_info(),
        }),
        Command::UpdateNodeStatus(UpdateNodeStatus {
            nodes: vec![(NodeId(17), NodeStatus::Down)],
        }),
        Command::ReportNodeCondition(ReportNodeCondition {
            node: NodeId(17),
            condition: Some("no runc".into()),
        }),
        Command::DrainNode(DrainNode {
            node: NodeId(17),
            reason: Some("new fans".into()),
            deadline: Some(Timestamp(1_700_000_900_000)),
        }),
        Command::SetRaftRole(SetRaftRole {
            node: NodeId(17),
            raft_role: DesiredRaftRole::Learner,
        }),
        Command::RemoveNode(RemoveNode { node: NodeId(17) }),
        Command::CreateJoinToken(CreateJoinToken {
            id: model::users::TokenId("jt".into()),
            hash: [4; 32],
            role: NodeRole::Worker,
            by: "admin".into(),
            expires_at: Timestamp(1_700_000_000_000),
        }),
        Command::RedeemJoinToken(RedeemJoinToken {
            id: model::users::TokenId("jt".into()),
            hash: [4; 32],
            key_hash: [5; 32],
            name: "node7".into(),
            info: node_info(),
        }),
        Command::RevokeJoinToken(model::users::TokenId("jt".into())),
        Command::SetTimeouts(timeouts()),
        Command::PutVolume(volume()),
        Command::RemoveVolume("genomes".into()),
        Command::Expire,
        Command::SetClusterVersion(2),
        Command::ClearPreviousLeases(ClearPreviousLeases {
            timeouts: timeouts(),
            previous_leases: PreviousLeases {
                down_after: Millis(75_000),
                until: Timestamp(1_700_000_075_000),
            },
        }),
    ]
}

fn accounts() -> Vec<Command> {
    vec![
        Command::PutUser(PutUser {
            name: "alice".into(),
            role: Role::Operator,
            ids: Some(ids()),
            disabled: true,
            home: "/home/alice".into(),
            mail: "alice@lab".into(),
        }),
        Command::SetPassword(SetPassword {
            user: "alice".into(),
            password: "$argon2id$y".into(),
            must_change: true,
            replaces: Some("$argon2id$x".into()),
        }),
        Command::CreateToken(token()),
        Command::RevokeToken(RevokeToken {
            id: model::users::TokenId("tk".into()),
            user: Some("alice".into()),
        }),
    ]
}

fn object_kinds(samples: &mut Samples) {
    let all = variants!(ObjectKind: Attempt, IdentityProvider, Job, JoinToken, SshKey, Node,
        Project, Queue, Secret, Token, User, Volume, Reservation, Template, Schedule);
    let kinds = [
        ObjectKind::Attempt,
        ObjectKind::IdentityProvider,
        ObjectKind::Job,
        ObjectKind::JoinToken,
        ObjectKind::SshKey,
        ObjectKind::Node,
        ObjectKind::Project,
        ObjectKind::Queue,
        ObjectKind::Secret,
        ObjectKind::Token,
        ObjectKind::User,
        ObjectKind::Volume,
        ObjectKind::Reservation,
        ObjectKind::Template,
        ObjectKind::Schedule,
    ];
    samples.put_all(all, &kinds, &form());
}

pub(crate) fn replies(samples: &mut Samples) {
    object_kinds(samples);
    placement_errors(samples);
    let all = variants!(Reply: Done, Submitted, Cancelled, Planned, Joined, Expired, Rejected,
        Updated);
    let replies = [
        Reply::Done,
        Reply::Submitted {
            first: JobId(300),
            count: 2,
            replayed: true,
        },
        Reply::Cancelled(vec![(JobId(300), CancelResult::Stopping)]),
        Reply::Planned {
            accepted: 3,
            rejected: vec![(JobId(300).task(), PlacementError::InsufficientResources)],
        },
        Reply::Joined(NodeId(17)),
        Reply::Expired(5),
        Reply::Updated(vec![(JobId(300), UpdateResult::HeldByOther)]),
        Reply::Rejected(Rejection::InvalidToken),
    ];
    samples.put_all(all, &replies, &form());
    let all = variants!(Rejection: NotFound, Conflict, Changed, LimitExceeded, Forbidden,
        InvalidToken, Invalid, FailedPrecondition, QuotaExceeded);
    let what = || "node 12".to_owned();
    let rejections = [
        Rejection::NotFound {
            kind: ObjectKind::Volume,
            name: what(),
        },
        Rejection::Conflict { what: what() },
        Rejection::Changed { what: what() },
        Rejection::LimitExceeded {
            name: "jobs".into(),
            limit: 10_000,
        },
        Rejection::Forbidden { what: what() },
        Rejection::InvalidToken,
        Rejection::Invalid {
            field: "name".into(),
            message: "too long".into(),
        },
        Rejection::FailedPrecondition { what: what() },
        Rejection::QuotaExceeded {
            field: "cpu".into(),
            message: "too much".into(),
        },
    ];
    samples.put_all(all, &rejections, &form());
    let all = variants!(CancelResult: Cancelled, Stopping, AlreadyFinished, NotFound);
    let results = [
        CancelResult::Cancelled,
        CancelResult::Stopping,
        CancelResult::AlreadyFinished,
        CancelResult::NotFound,
    ];
    samples.put_all(all, &results, &form());
}

fn placement_errors(samples: &mut Samples) {
    let all = variants!(PlacementError: NotPending, NodeUnavailable, InsufficientResources,
        WrongRuntime, Blocked, MissingLabel, Reserved, IncompleteGang);
    let placement_errors = [
        PlacementError::NotPending,
        PlacementError::NodeUnavailable,
        PlacementError::InsufficientResources,
        PlacementError::WrongRuntime,
        PlacementError::Blocked,
        PlacementError::MissingLabel,
        PlacementError::Reserved,
        PlacementError::IncompleteGang,
    ];
    samples.put_all(all, &placement_errors, &form());
}
