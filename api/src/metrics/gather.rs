//! Computes the metrics.

mod monitoring;

use std::collections::BTreeMap;

use model::files::kept::Trouble;
use model::jobs::attempt::Outcome;
use model::nodes::NodeStatus;
use model::projects::quota_usage::QuotaUsage;
use model::{Resources, State};
use prometheus_client::registry::Unit;

use super::requests::RequestMetrics;
use super::{Family, Labels, Values};
use crate::backend::{Counters, RaftRole, RaftStatus};
use crate::convert::cpu;
use crate::limits::QUEUE_METRICS_MAX;
use crate::service::Service;

/// Label of all queues without their own label.
const OTHER_QUEUES: &str = "(others)";

/// Computes all metrics. Reads every job that is assigned to a node.
pub(crate) fn gather(
    service: &Service,
    requests: &RequestMetrics,
    has_quorum: bool,
) -> Vec<Family> {
    let backend = service.backend();
    let state = backend.store().read();
    let raft = backend.raft_status();
    let counters = backend.counters();
    let version = vec![("version", env!("CARGO_PKG_VERSION").to_owned())];
    let help = "1, with the version of this head as label.";
    let mut families = vec![labelled("build_info", help, None, vec![(version, 1.0)])];
    families.extend(jobs(&state, &counters));
    families.extend(nodes(&state));
    families.extend(log(&state, &raft, &counters));
    families.extend(uploads(&state, &counters));
    families.extend(kept(&state));
    families.extend(scheduler(&counters));
    families.push(alarms(&state));
    families.push(monitoring::health(backend, has_quorum));
    families.push(monitoring::oldest_pending(&state));
    families.extend(monitoring::each_node(&state));
    families.extend(monitoring::process(&counters.process));
    families.push(certificates(service, &state));
    families.push(last_backup(&state));
    families.extend(notifications(&state, &counters));
    families.push(gauge(
        "api_streams",
        "Open streams and long polls on this head, including file transfers.",
        None,
        service.open_streams() as f64,
    ));
    families.extend(sessions(service));
    families.extend(requests.families());
    families
}

fn sessions(service: &Service) -> [Family; 2] {
    let ended = service.sessions.ended().clone().into_iter();
    let ended = ended.map(|(reason, count)| (vec![("reason", reason.as_str().into())], count));
    [
        gauge(
            "job_sessions",
            "Open sessions in jobs on this head: processes, attached clients and forwarded ports.",
            None,
            service.admission.sessions.in_use() as f64,
        ),
        counter(
            "job_sessions_ended",
            "Sessions in jobs that have ended on this head, by reason.",
            ended.collect(),
        ),
    ]
}

fn jobs(state: &State, counters: &Counters) -> [Family; 4] {
    let states = state.task_counts();
    let mut usages: BTreeMap<&str, QuotaUsage> = BTreeMap::new();
    for (queue, usage) in state.queue_usages() {
        let total = usages.entry(queue).or_default();
        *total = total.plus(usage);
    }
    let mut queues: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for (index, queue) in state.queues().enumerate() {
        let name = if index < QUEUE_METRICS_MAX {
            &queue.name
        } else {
            OTHER_QUEUES
        };
        let usage = usages.get(queue.name.as_str()).copied().unwrap_or_default();
        *queues.entry((name, "pending")).or_default() += usage.pending;
        *queues.entry((name, "assigned")).or_default() += u64::from(usage.running);
    }
    let states = states.iter();
    let states = states.map(|(state, count)| (label("state", state.as_str()), *count as f64));
    let queues = queues.iter().map(|((queue, state), count)| {
        let labels: Labels = vec![("queue", (*queue).into()), ("state", (*state).into())];
        (labels, *count as f64)
    });
    // An alert needs these from 0: `increase` misses the first value of a series.
    let alerted = [
        Outcome::SystemError,
        Outcome::NodeFailed,
        Outcome::NotStarted,
    ];
    let mut finished = counters.finished_jobs.clone();
    for outcome in alerted {
        finished.entry(outcome).or_default();
    }
    let finished = finished.iter();
    let finished = finished.map(|(outcome, count)| (label("state", outcome.as_str()), *count));
    [
        labelled("jobs", "Active jobs, by state.", None, states.collect()),
        labelled(
            "queue_jobs",
            "Active jobs by queue: pending, or assigned to a node.",
            None,
            queues.collect(),
        ),
        counter(
            "jobs_submitted",
            "Jobs submitted to the cluster since its creation. The same on every head.",
            vec![(Vec::new(), state.submitted_jobs())],
        ),
        counter(
            "jobs_finished",
            "Finished jobs that this head has applied since its start.",
            finished.collect(),
        ),
    ]
}

fn nodes(state: &State) -> [Family; 9] {
    let mut statuses: BTreeMap<&str, u64> = BTreeMap::new();
    let mut drained = 0_u64;
    let mut schedulable = 0_u64;
    let [mut total, mut available, mut allocated] = [Resources::default(); 3];
    for node in state.nodes() {
        *statuses.entry(node.status.as_str()).or_default() += 1;
        drained += u64::from(node.drain_reason.is_some());
        schedulable += u64::from(node.is_schedulable());
        total = total.plus(&node.capacity());
        allocated = allocated.plus(&state.allocated(node.id));
        if node.is_schedulable() {
            available = available.plus(&node.capacity());
        }
    }
    let statuses = statuses.iter();
    let statuses = statuses.map(|(status, count)| (label("status", status), *count as f64));
    let nodes_help = "Nodes, by status.";
    let cpu_help = "CPU cores of all nodes that run jobs.";
    let available_cpu_help = "CPU cores of schedulable nodes.";
    let available_memory_help = "Memory of schedulable nodes.";
    [
        labelled("nodes", nodes_help, None, statuses.collect()),
        gauge("nodes_drained", "Drained nodes.", None, drained as f64),
        gauge(
            "nodes_schedulable",
            "Schedulable nodes.",
            None,
            schedulable as f64,
        ),
        cores("cpu", cpu_help, &total),
        cores("cpu_schedulable", available_cpu_help, &available),
        cores("cpu_allocated", "CPU cores allocated to jobs.", &allocated),
        bytes("memory", "Memory of all nodes that run jobs.", &total),
        bytes("memory_schedulable", available_memory_help, &available),
        bytes("memory_allocated", "Memory allocated to jobs.", &allocated),
    ]
}

fn cores(name: &'static str, help: &'static str, resources: &Resources) -> Family {
    gauge(
        name,
        help,
        Some(Unit::Other("cores".into())),
        cpu(resources.cpu),
    )
}

fn bytes(name: &'static str, help: &'static str, resources: &Resources) -> Family {
    gauge(name, help, Some(Unit::Bytes), resources.memory.0 as f64)
}

fn log(state: &State, raft: &RaftStatus, counters: &Counters) -> Vec<Family> {
    let mut families = Vec::from(positions(raft));
    let lags = raft.members.iter().filter_map(|member| {
        let name = state.node(member.node).map(|node| node.name.clone());
        let name = name.unwrap_or_else(|| member.node.to_string());
        Some((label("head", &name), member.lag? as f64))
    });
    let since_quorum_ack = raft.millis_since_quorum_ack;
    let since_quorum_ack = since_quorum_ack.map(|ms| (Vec::new(), ms as f64 / 1_000.0));
    families.extend([
        labelled(
            "raft_lag_entries",
            "Log entries that a head lags behind. Only on the leader.",
            None,
            lags.collect(),
        ),
        labelled(
            "raft_quorum_ack_age",
            "Time since a quorum last acknowledged the leader. Only on the leader.",
            Some(Unit::Seconds),
            since_quorum_ack.into_iter().collect(),
        ),
        labelled(
            "history",
            "Size of the retained history, as the retention policy counts it.",
            Some(Unit::Bytes),
            vec![(Vec::new(), raft.history_bytes as f64)],
        ),
        labelled(
            "history_missing_segments",
            "Segments of the history that this head has yet to fetch from other heads.",
            None,
            vec![(Vec::new(), raft.missing_segments as f64)],
        ),
        Family {
            name: "raft_commit",
            help: "Time from the proposal to the result of commands proposed by this head.",
            unit: Some(Unit::Seconds),
            values: Values::Histogram(vec![(Vec::new(), counters.commits)]),
        },
        gauge(
            "commands_waiting",
            "Commands proposed by this head that have no result yet.",
            None,
            counters.in_flight as f64,
        ),
        gauge(
            "worker_sessions",
            "Workers connected to this head.",
            None,
            counters.sessions as f64,
        ),
        gauge(
            "state_inconsistent",
            "1 if the state violated an invariant when this head loaded it: a bug to report.",
            None,
            f64::from(u8::from(counters.is_inconsistent)),
        ),
    ]);
    families
}

/// Raft role and log positions of this head.
fn positions(raft: &RaftStatus) -> [Family; 8] {
    let is_leader = f64::from(u8::from(raft.role == RaftRole::Leader));
    let has_leader = f64::from(u8::from(raft.leader.is_some()));
    let voters = raft.members.iter().filter(|member| member.voter).count();
    let snapshot = raft.snapshot.map_or(0, |index| index.0);
    let entry = |name, help, index: u64| gauge(name, help, None, index as f64);
    let committed = "Index of the last committed entry that this head knows.";
    [
        entry("raft_term", "Current term of this head.", raft.term),
        gauge(
            "raft_is_leader",
            "1 if this head is the leader.",
            None,
            is_leader,
        ),
        gauge(
            "raft_has_leader",
            "1 if this head knows the leader.",
            None,
            has_leader,
        ),
        gauge("raft_voters", "Number of voters.", None, voters as f64),
        entry(
            "raft_last_entry",
            "Index of the last entry in the log.",
            raft.last_log.0,
        ),
        entry("raft_committed_entry", committed, raft.committed.0),
        entry(
            "raft_applied_entry",
            "Index of the last applied entry.",
            raft.applied.0,
        ),
        entry(
            "raft_snapshot_entry",
            "Index of the last entry in the newest snapshot.",
            snapshot,
        ),
    ]
}

fn uploads(state: &State, counters: &Counters) -> [Family; 3] {
    [
        gauge(
            "uploads_missing_blobs",
            "Blobs of uploads that this head has yet to fetch from other heads.",
            None,
            counters.backlog.blobs as f64,
        ),
        gauge(
            "uploads_no_room",
            "1 while this head lacks blobs, and its disk has no room for them.",
            None,
            f64::from(u8::from(counters.backlog.has_no_room)),
        ),
        gauge(
            "uploads_lost",
            "Uploads and environments that no head has any more. The same on every head.",
            None,
            state.uploads().lost_count() as f64,
        ),
    ]
}

fn kept(state: &State) -> [Family; 2] {
    let troubles = [
        ("blocked", Trouble::Blocked),
        ("damaged", Trouble::Damaged),
        ("lost", Trouble::Lost),
    ];
    let counts = troubles.map(|(name, trouble)| {
        let jobs = state
            .unsettled_kept_jobs()
            .filter(|(_, kept)| kept.trouble() == Some(trouble));
        (vec![("state", name.to_owned())], jobs.count() as f64)
    });
    let bytes: u64 = state
        .users()
        .map(|user| state.kept_usage(&user.name).0)
        .sum();
    [
        labelled(
            "kept_jobs_failing",
            "Kept jobs whose copy is blocked, damaged or lost. The same on every head.",
            None,
            counts.into(),
        ),
        gauge(
            "kept",
            "Size of the kept results and stored images of all users. The same on every head.",
            Some(Unit::Bytes),
            bytes as f64,
        ),
    ]
}

fn scheduler(counters: &Counters) -> [Family; 3] {
    let last = counters
        .planned_at
        .map(|at| (Vec::new(), at.0 as f64 / 1_000.0));
    [
        Family {
            name: "scheduler_plan",
            help: "Duration of scheduling runs while this head was leader.",
            unit: Some(Unit::Seconds),
            values: Values::Histogram(vec![(Vec::new(), counters.plans)]),
        },
        counter(
            "scheduler_placed",
            "Tasks that this head has placed since its start.",
            vec![(Vec::new(), counters.placements)],
        ),
        labelled(
            "scheduler_last_plan_timestamp",
            "Time of the last scheduling run. Absent if this head was not leader since its start.",
            Some(Unit::Seconds),
            last.into_iter().collect(),
        ),
    ]
}

fn last_backup(state: &State) -> Family {
    let millis = state.meta().last_backup.map_or(0, |at| at.0);
    gauge(
        "backup_last_success_timestamp",
        "When the newest complete backup was taken; 0 if there is none. The same on every head.",
        Some(Unit::Seconds),
        millis as f64 / 1_000.0,
    )
}

fn certificates(service: &Service, state: &State) -> Family {
    let is_connected = |status| matches!(status, NodeStatus::Ready | NodeStatus::NotReady);
    let nodes = state.nodes().filter(|node| is_connected(node.status));
    let node = nodes.filter_map(|node| Some(node.certificate?.expires_at));
    let ca = service.backend().cluster_ca().expires_at;
    let values = [("ca", Some(ca)), ("node", node.min())].into_iter();
    let values = values.filter_map(|(kind, at)| Some((label("kind", kind), at?.0 as f64 / 1e3)));
    labelled(
        "certificate_expiry_timestamp",
        "When the certificate of the CA expires, and the first certificate of a connected node.",
        Some(Unit::Seconds),
        values.collect(),
    )
}

fn alarms(state: &State) -> Family {
    let mut values = BTreeMap::from([
        (model::cluster::alarm::BACKUP, 0.0),
        (model::cluster::alarm::CERTIFICATE_RENEWAL, 0.0),
        (model::cluster::alarm::SCHEDULER_PLUGIN, 0.0),
    ]);
    values.extend(state.alarms().map(|alarm| (alarm.name.as_str(), 1.0)));
    let values = values.into_iter();
    let values = values.map(|(name, value)| (label("alarm", name), value));
    labelled(
        "alarm",
        "1 while the alarm is active.",
        None,
        values.collect(),
    )
}

fn notifications(state: &State, counters: &Counters) -> [Family; 2] {
    let deliveries = counters
        .deliveries
        .iter()
        .map(|((channel, result), count)| {
            let labels: Labels = vec![("channel", (*channel).into()), ("result", (*result).into())];
            (labels, *count)
        });
    let pending = state.outboxes().map(|(_, outbox)| {
        outbox.next.total() + outbox.message.as_ref().map_or(0, |it| it.digest.total())
    });
    [
        counter(
            "notification_deliveries",
            "Mails and webhook requests of this head since its start, by result.",
            deliveries.collect(),
        ),
        gauge(
            "notifications_pending",
            "Notifications that have not been delivered yet.",
            None,
            pending.sum::<u64>() as f64,
        ),
    ]
}

fn label(name: &'static str, label: &str) -> Labels {
    vec![(name, label.into())]
}

fn gauge(name: &'static str, help: &'static str, unit: Option<Unit>, value: f64) -> Family {
    labelled(name, help, unit, vec![(Vec::new(), value)])
}

fn labelled(
    name: &'static str,
    help: &'static str,
    unit: Option<Unit>,
    values: Vec<(Labels, f64)>,
) -> Family {
    Family {
        name,
        help,
        unit,
        values: Values::Gauge(values),
    }
}

fn counter(name: &'static str, help: &'static str, values: Vec<(Labels, u64)>) -> Family {
    Family {
        name,
        help,
        unit: None,
        values: Values::Counter(values),
    }
}
