//! Samples of all records, their keys, and all events.

use std::sync::Arc;

use model::change::{Event, EventBatch};
use model::cluster::policy::{Policy, PreviousLeases};
use model::history::PurgedJob;
use model::history::accounting::{AuditEvent, AuditResult, UsageRecord};
use model::jobs::attempt::{Outcome, Phase};
use model::jobs::task::{FinishedTask, Task, TaskState};
use model::jobs::{FinishedJob, Job, Wait};
use model::nodes::{DesiredRaftRole, JoinToken, Node, NodeRole, NodeStatus};
use model::projects::quota::{DailyUsage, QuotaSubject, UsageHistory};
use model::state::{IdempotencyRecord, Meta};
use model::unit::{Millis, Timestamp};
use model::users::{ExternalIdentity, Role, TokenId, User};
use model::{ClusterId, JobId, LogIndex, NodeId, RecordKey, ResourceTime, Table};

use crate::certificate_fixtures::{authority, certificate};
use crate::fixtures::{
    array, attempt, attempt_id, attempt_result, cancel, disk_usage, finished_parent, ids,
    node_info, resources, secret, spec, timeouts,
};
use crate::form;
use crate::harness::{Codec, Samples, variants};
use crate::policy_fixtures::{
    actor, identity_provider, job_policy, project, purge_point, queue, quota, retention, ssh_key,
    token, volume,
};
use crate::scheduling_fixtures::{alarm, association, reservation};

fn job() -> Job {
    Job {
        id: JobId(300),
        owner: "alice".into(),
        submitted_at: Timestamp(1_700_000_000_000),
        eligible_at: Timestamp(1_700_000_000_050),
        cancel: Some(Box::new(cancel())),
        held_by: Some(Box::new("bob".into())),
        wait: Some(Box::new(Wait {
            until: Some(Timestamp(1_700_000_000_700)),
        })),
        array: Some(Box::new(array())),
        time_notified: 80,
        idle_notified: true,
        // The spec and the tasks have their own records.
        ..Job::default()
    }
}

pub(crate) fn node() -> Node {
    let failures = model::nodes::FailureCount {
        count: 2,
        at: model::LogIndex(411),
    };
    Node {
        id: NodeId(17),
        name: "node17".into(),
        role: NodeRole::Head,
        joined_at: Timestamp(1_700_000_000_000),
        info: node_info(),
        status: NodeStatus::Suspect,
        status_since: Timestamp(1_700_000_000_500),
        drain_reason: Some("new fans".into()),
        drain_deadline: Some(Timestamp(1_700_000_900_000)),
        labels: [("rack".into(), "r1".into())].into(),
        images: Arc::new(vec!["registry/bwa:1".into()]),
        raft_role: DesiredRaftRole::Voter,
        key_hash: [7; 32],
        certificate: Some(certificate()),
        approved_capacity: node_info().capacity,
        failures: [("alice".into(), failures)].into(),
        drained: None,
        availability: Default::default(),
    }
}

/// Samples of every table, and of the records that are stored outside the state.
pub(crate) fn records(samples: &mut Samples) {
    for table in Table::ALL {
        record(samples, table);
    }
    let with_memory = model::projects::Queue {
        default_memory_per_cpu: Some(model::Bytes(2 << 30)),
        default_memory_per_job: Some(model::Bytes(4 << 30)),
        ..queue()
    };
    samples.put("queue.default_memory", &with_memory, &form());
    let encrypted = model::jobs::spec::JobSpec {
        encrypted_env: Some([1, 2, 3].into()),
        ..Default::default()
    };
    samples.put("spec.encrypted_env", &encrypted, &form());
    node_resources(samples);
    let promoted = model::scheduling::association::Association {
        promoted_job: Some(JobId(300)),
        ..crate::scheduling_fixtures::association()
    };
    samples.put("association.promoted_job", &promoted, &form());
    let plan = model::command::CommitPlan {
        new_promotions: vec![JobId(300)],
        ..Default::default()
    };
    samples.put("plan.new_promotions", &plan, &form());
    put_prefetches(samples);
    let finished_job = FinishedJob {
        id: JobId(300),
        owner: "alice".into(),
        submitted_at: Timestamp(1_700_000_000_000),
        finished_at: Timestamp(1_700_000_010_000),
        started_at: Some(Timestamp(1_700_000_000_900)),
        spec: Arc::new(spec()),
        cancel: Some(cancel()),
        outcome: Outcome::Cancelled,
        attempts: vec![attempt_result()],
        message: "quota of user alice".into(),
        array: Some(Box::new(array())),
    };
    samples.put("finished_job", &finished_job, &form());
    samples.put("purged_job", &PurgedJob::from(&finished_job), &form());
    let record = UsageRecord {
        attempt: attempt_id(),
        owner: "alice".into(),
        project: "lab".into(),
        queue: "night".into(),
        name: "align".into(),
        requested: resources(),
        image: "registry/bwa:1".into(),
        submitted_at: Timestamp(1_700_000_000_000),
        eligible_at: Timestamp(1_700_000_000_050),
        gpu_time: model::Millis(70_007),
        charged: ResourceTime {
            cpu: 70_005,
            memory: 70_006,
            gpus: 0,
        },
        result: attempt_result(),
    };
    samples.put("usage_record", &record, &form());
    let sums =
        model::history::accounting::UsageSum::of([(record.submitted_at, &record)].into_iter());
    samples.put("usage_sums", &sums, &form());
    let record = AuditEvent {
        details: Default::default(),
        time: Timestamp(1_700_000_000_000),
        actor: actor(),
        request: "PUT /users/bob".into(),
        result: AuditResult::Done,
    };
    samples.put("audit", &record, &form());
}

fn record(samples: &mut Samples, table: Table) {
    let name = table.name();
    match table {
        Table::Meta => samples.put(name, &meta(), &form()),
        Table::Policy => policy(samples, name),
        Table::User => user(samples, name),
        Table::Token => {
            samples.put(name, &token(), &form());
        }
        Table::JoinToken => samples.put(name, &join_token(), &form()),
        Table::Volume => {
            samples.put(name, &volume(), &form());
        }
        Table::Node => samples.put(name, &node(), &form()),
        Table::NodeCondition => samples.put(name, &String::from("no runc"), &form()),
        Table::Spec => {
            samples.put(name, &spec(), &form());
        }
        Table::Project => {
            samples.put(name, &project(), &form());
        }
        Table::Queue => samples.put(name, &queue(), &form()),
        Table::IdentityProvider => samples.put(name, &identity_provider(), &form()),
        Table::SshKey => samples.put(name, &ssh_key(), &form()),
        Table::Secret => samples.put(name, &secret(), &form()),
        Table::Schedule => samples.put(name, &crate::schedule_fixtures::schedule(), &form()),
        Table::UsageProfile => crate::sizing_fixtures::records(samples, name),
        Table::Upload => crate::upload_fixtures::records(samples, name),
        Table::Study => crate::study_fixtures::put(samples, name),
        Table::Checkpoints => crate::checkpoint_fixtures::put(samples, name),
        Table::Kept => crate::result_fixtures::kept(samples, name),
        Table::Share => crate::result_fixtures::share(samples, name),
        Table::SetAsideJob => samples.put(name, &crate::result_fixtures::set_aside()[0], &form()),
        Table::SetAsideTask => samples.put(name, &crate::result_fixtures::set_aside()[1], &form()),
        Table::Relatives => crate::upload_fixtures::lineage(samples, name),
        Table::Task => tasks(samples, name),
        Table::UnsuccessfulJobs | Table::UnneededJobs => samples.put(name, &0x8001_u64, &form()),
        Table::FinishedParent => samples.put(name, &finished_parent(), &form()),
        Table::DiskUsage => samples.put(name, &disk_usage(), &form()),
        Table::Outbox => crate::notification_fixtures::outbox(samples, name),
        Table::UsageHistory => {
            samples.put(name, &usage_history(), &form());
        }
        Table::Reservation => samples.put(name, &reservation(), &form()),
        Table::Association => samples.put(name, &association(), &form()),
        Table::Alarm => samples.put(name, &alarm(), &form()),
        Table::Template => samples.put(name, &crate::fixtures::template(), &form()),
        Table::Authority => samples.put(name, &authority(), &form()),
        Table::Job => samples.put(name, &job(), &form()),
        Table::IdempotencyKey => {
            let record = IdempotencyRecord {
                at: Timestamp(1_700_000_000_000),
                first: JobId(300),
                count: 2,
                digest: [3; 32],
            };
            samples.put(name, &record, &form());
        }
    }
}

fn meta() -> Meta {
    Meta {
        version: 2,
        cluster: ClusterId([9; 16]),
        name: "lab".into(),
        next_job: 301,
        last_backup: Some(Timestamp(1_699_000_000_000)),
        recoveries: std::sync::Arc::new(vec![model::cluster::recovery::Recovery {
            at: Timestamp(1_698_000_000_000),
            fence: model::cluster::recovery::Fence {
                index: model::LogIndex(200),
                head: model::NodeId(17),
            },
            former_heads: vec!["h1:8443".into()],
            skipped_jobs: 100..200,
        }]),
        last_job_of_version_2: 0,
        imports: model::history::import::Imports {
            ranges: std::sync::Arc::new(vec![model::history::import::ImportRange {
                source: 1..5,
                first: model::JobId(20),
            }]),
            jobs: 3,
        },
        purged: purge_point(),
        now: Timestamp(1_700_000_000_000),
    }
}

fn usage_history() -> UsageHistory {
    let day = DailyUsage {
        charged: ResourceTime {
            cpu: 70_005,
            memory: 70_006,
            gpus: 0,
        },
        requested: resources(),
        elapsed: Millis(70_007),
    };
    UsageHistory {
        days: vec![(19_675, day)],
    }
}

fn policy(samples: &mut Samples, name: &str) {
    let policy = Policy {
        safety: Default::default(),
        web: Default::default(),
        software: Default::default(),
        timeouts: timeouts(),
        previous_leases: Some(PreviousLeases {
            down_after: Millis(75_000),
            until: Timestamp(1_700_000_075_000),
        }),
        jobs: job_policy(),
        scheduler: crate::scheduling_fixtures::policy(),
        notifications: crate::notification_fixtures::policy(),
        retention: retention(),
        announcement: Some(model::cluster::policy::Announcement {
            text: "maintenance on Friday".into(),
            expires_at: Some(Timestamp(1_700_000_075_000)),
        }),
    };
    samples.put(name, &policy, &form());
}

fn user(samples: &mut Samples, name: &str) {
    let user = User {
        name: "alice".into(),
        role: Role::Admin,
        password: "$argon2id$x".into(),
        must_change_password: true,
        ids: Some(ids()),
        disabled: true,
        created_at: Timestamp(1_700_000_000_000),
        home: "/home/alice".into(),
        mail: "alice@lab".into(),
        external: Some(ExternalIdentity {
            subject: None,
            awaited_issuer: None,
            provider: "ldap".into(),
            synced_at: Timestamp(1_700_000_000_500),
        }),
        quota: Some(quota()),
        used_codes: Vec::new(),
        default_project: None,
    };
    samples.put(name, &user, &form());
}

fn join_token() -> JoinToken {
    JoinToken {
        id: TokenId("jt".into()),
        hash: [4; 32],
        role: NodeRole::Worker,
        created_by: "admin".into(),
        expires_at: Timestamp(1_700_000_000_000),
        used_by: Some((NodeId(17), [5; 32])),
    }
}

fn tasks(samples: &mut Samples, name: &str) {
    let pending = TaskState::Requeued {
        since: Timestamp(1_700_000_000_000),
        not_before: Timestamp(1_700_000_001_000),
    };
    let mut assigned = attempt();
    assigned.phase = Phase::Assigned;
    let tasks = [
        pending,
        TaskState::Placed(assigned),
        TaskState::Placed(attempt()),
    ];
    let all = variants!(TaskState: Requeued, Placed);
    samples.put_all(all, &tasks, &form());
    let phases = tasks.iter().filter_map(|task| match task {
        TaskState::Placed(attempt) => Some(attempt.phase.clone()),
        TaskState::Requeued { .. } => None,
    });
    let phases: Vec<Phase> = phases.collect();
    samples.put_all(variants!(Phase: Assigned, Running), &phases, &form());
    let (id, cancel) = (JobId(300).task_at(7), Some(Box::new(cancel())));
    for (number, state) in (1..).zip(tasks) {
        let task = Task {
            id,
            state,
            finished_attempts: vec![attempt_result()],
            started_at: Some(Timestamp(1_700_000_000_900)),
            grown_memory: Some(model::Bytes::mebi(96)),
            cancel: cancel.clone(),
        };
        samples.put(&format!("{name}.{number}"), &task, &form());
    }
    let finished = FinishedTask {
        id,
        finished_at: Timestamp(1_700_000_010_000),
        attempts: vec![attempt_result()],
        cancel,
    };
    samples.put("finished_task", &finished, &form());
}

/// Encodes keys with the table name as prefix. The real prefix is chosen by the database.
pub(crate) fn keys(samples: &mut Samples) {
    let all = variants!(RecordKey: Meta, Policy, User, Token, JoinToken, Volume, Node, Spec, Job,
        IdempotencyKey, NodeCondition, Project, Queue, UsageHistory, IdentityProvider, SshKey,
        Secret, Task, UnsuccessfulJobs, FinishedParent, DiskUsage, Outbox, Reservation, Association,
        Alarm, Template, Authority, UnneededJobs, Upload, Schedule, UsageProfile, Relatives, Kept,
        Share, SetAsideJob, SetAsideTask, Checkpoints, Study);
    let keys = [
        RecordKey::Meta,
        RecordKey::Policy,
        RecordKey::User("alice".into()),
        RecordKey::Token(TokenId("tk".into())),
        RecordKey::JoinToken(TokenId("jt".into())),
        RecordKey::Volume("genomes".into()),
        RecordKey::Node(NodeId(17)),
        RecordKey::Spec(JobId(300)),
        RecordKey::Job(JobId(301)),
        RecordKey::IdempotencyKey("alice".into(), "night-7".into()),
        RecordKey::NodeCondition(NodeId(17)),
        RecordKey::Project("lab".into()),
        RecordKey::Queue("night".into()),
        RecordKey::UsageHistory(QuotaSubject::User("alice".into())),
        RecordKey::UsageHistory(QuotaSubject::Project("lab".into())),
        RecordKey::IdentityProvider("ldap".into()),
        RecordKey::SshKey("alice".into(), "SHA256:ab".into()),
        RecordKey::Secret(QuotaSubject::User("alice".into()), "db".into()),
        RecordKey::Secret(QuotaSubject::Project("lab".into()), "db".into()),
        RecordKey::Task(JobId(301).task_at(7)),
        RecordKey::UnsuccessfulJobs(4),
        RecordKey::FinishedParent(JobId(299)),
        RecordKey::DiskUsage(NodeId(17)),
        RecordKey::Outbox("alice".into(), "account".into()),
        RecordKey::Reservation("course".into()),
        RecordKey::Association("alice".into(), "lab".into()),
        RecordKey::Alarm("scheduler_plugin".into()),
        RecordKey::Template("alice".into(), "align".into()),
        RecordKey::Authority,
        RecordKey::UnneededJobs(4),
        RecordKey::Upload("alice".into(), crate::upload_fixtures::ID),
        RecordKey::Schedule("alice".into(), "nightly".into()),
        RecordKey::UsageProfile("alice".into(), "bwa align".into()),
        RecordKey::Relatives(model::JobId(7)),
        RecordKey::Kept(model::JobId(7)),
        RecordKey::Share("alice".into(), model::JobId(7)),
        RecordKey::SetAsideJob(model::JobId(7)),
        RecordKey::SetAsideTask(model::JobId(7).task_at(3)),
        RecordKey::Checkpoints("alice".into(), model::JobId(7).task_at(3)),
        RecordKey::Study("alice".into(), "cohort".into()),
    ];
    let form = Codec {
        encode: |key: &RecordKey| [key.table().name().as_bytes(), b"=", &key.bytes()].concat(),
        decode: |bytes| {
            let separator = bytes.iter().position(|byte| *byte == b'=').unwrap();
            let has_name = |table: &Table| table.name().as_bytes() == &bytes[..separator];
            let table = Table::ALL
                .into_iter()
                .find(has_name)
                .ok_or("no such table")?;
            RecordKey::parse(table, &bytes[separator + 1..]).ok_or_else(|| "malformed key".into())
        },
    };
    samples.put_all(all, &keys, &form);
}

pub(crate) fn events(samples: &mut Samples) {
    let all = variants!(Event: JobsSubmitted, CancelRequested, AttemptPlaced, AttemptStarted,
        AttemptFinished, JobFinished, NodeJoined, NodeStatus, NodeDrain, NodeRemoved,
        AttemptSuspended, AttemptResumed, AttemptIdle, JobUpdated);
    let events = [job_events(), node_events()].concat();
    samples.put_all(all, &events, &form());
    let batch = EventBatch {
        index: LogIndex(500),
        time: Timestamp(1_700_000_000_000),
        events,
    };
    samples.put("event", &batch, &form());
}

fn job_events() -> Vec<Event> {
    let (job, node) = (JobId(300), NodeId(17));
    vec![
        Event::JobsSubmitted {
            owner: "alice".into(),
            first: job,
            count: 2,
        },
        Event::CancelRequested {
            job,
            owner: "alice".into(),
            by: "root".into(),
            tasks: Some(3),
        },
        Event::AttemptPlaced {
            attempt: attempt_id(),
            owner: "alice".into(),
            node,
        },
        Event::AttemptStarted {
            attempt: attempt_id(),
            owner: "alice".into(),
            node,
        },
        Event::AttemptSuspended {
            attempt: attempt_id(),
            owner: "alice".into(),
            node,
        },
        Event::JobUpdated {
            job: attempt_id().task.job,
            owner: "alice".into(),
            by: "bob".into(),
            change: "held".into(),
        },
        Event::AttemptIdle {
            attempt: attempt_id(),
            owner: "alice".into(),
            node,
        },
        Event::AttemptResumed {
            attempt: attempt_id(),
            owner: "alice".into(),
            node,
        },
        Event::AttemptFinished {
            attempt: attempt_id(),
            owner: "alice".into(),
            node,
            outcome: Outcome::Failed,
            code: Some(7),
            requeued: true,
        },
        Event::JobFinished {
            job,
            owner: "alice".into(),
            outcome: Outcome::TimedOut,
        },
    ]
}

fn node_events() -> Vec<Event> {
    let node = NodeId(17);
    vec![
        Event::NodeJoined {
            node,
            name: "node17".into(),
        },
        Event::NodeStatus {
            node,
            status: NodeStatus::Ready,
        },
        Event::NodeDrain {
            node,
            reason: Some("new fans".into()),
        },
        Event::NodeRemoved {
            node,
            name: "node17".into(),
        },
    ]
}

fn put_prefetches(samples: &mut Samples) {
    use model::jobs::prefetch::{Chain, Prefetch, Prefetched};
    let first = crate::fixtures::attempt_ref();
    let plan = model::command::CommitPlan {
        prefetches: vec![Prefetch {
            node: model::NodeId(8),
            chain: first,
            count: 9,
        }],
        ..Default::default()
    };
    samples.put("plan.prefetches", &plan, &form());
    let mut array = array();
    (array.prefetched, array.short_tasks) = (301.into(), 31);
    samples.put("array.prefetched", &array, &form());
    let next = Prefetched {
        index: 301,
        fencing_token: model::FencingToken(302),
        at: Timestamp(303),
        time_limit: Some(model::Millis(304)),
        cancel: Some(cancel().into()),
    };
    let mut attempt = crate::fixtures::attempt();
    attempt.chain = Some(Box::new(Chain {
        first,
        tasks: vec![next],
    }));
    samples.put("attempt.chain", &attempt, &form());
    let task = model::jobs::array::ArrayTask {
        chain: Some(first),
        ..Default::default()
    };
    samples.put("array_task.chain", &task, &form());
}

fn node_resources(samples: &mut Samples) {
    let placement = model::scheduling::placement::PlacementSpec {
        required: vec!["ssd|nvme".parse().unwrap()],
        only_nodes: ["a".into()].into(),
        excluded_nodes: ["b".into()].into(),
        resources: [("fpga".into(), 2)].into(),
        gpu_memory: model::Bytes(40 << 30),
        first_node_only: true,
        ..Default::default()
    };
    samples.put("placement.node_resources", &placement, &form());
    let mut spec = model::jobs::spec::JobSpec::default();
    spec.resources.scratch = model::Bytes(200 << 30);
    let execution = model::jobs::execution::Execution {
        no_api: true,
        ..Default::default()
    };
    samples.put("execution.no_api", &execution, &form());
    samples.put("spec.scratch", &spec, &form());
    let mut info = crate::fixtures::node_info();
    info.gpus[0].memory = model::Bytes(80 << 30);
    samples.put("node_info.gpu_memory", &info, &form());
    let mut policy = crate::policy_fixtures::job_policy();
    (policy.slurm_qos, policy.deny_job_api) = (vec!["long=week".into()], true);
    policy.user_quota.gpu_time = Some(3_600_000);
    samples.put("job_policy.gpu_time", &policy, &form());
    let used = model::ResourceTime {
        cpu: 1,
        memory: 2,
        gpus: 3,
    };
    samples.put("resource_time.gpus", &used, &form());
    let app = model::jobs::execution::Execution {
        web_port: Some(8888),
        ..Default::default()
    };
    samples.put("execution.web_port", &app, &form());
    let subject = Some(crate::web_fixtures::subject());
    let sync = model::command::SyncUser {
        subject: subject.clone(),
        ..Default::default()
    };
    samples.put("sync_user.subject", &sync, &form());
    samples.put(
        "external_identity.subject",
        &ExternalIdentity {
            subject,
            ..Default::default()
        },
        &form(),
    );
    let token = model::users::Token {
        signed_on_at: Some(Timestamp(1_700_000_000_000)),
        ..Default::default()
    };
    samples.put("token.signed_on_at", &token, &form());
}
