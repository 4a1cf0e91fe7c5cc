//! The health checks. `GET /health` and the metric `health_check_failing` both run them; each has a
//! section in `docs/src/admin/runbook.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::cluster::health::Severity;
use api_types::cluster::health::Severity::{Critical, Warning};
use model::cluster::alarm;
use model::files::kept::{KeepStatus, Trouble};
use model::files::upload::Content;
use model::limits::DRAIN_USERS_MIN;
use model::nodes::{Node, NodeStatus};
use model::{Millis, NodeId, State, Timestamp};

use crate::backend::{Backend, Counters, RaftStatus};
use crate::cluster::upgrade::{outdated_nodes, voters};
use crate::convert::time;
use crate::nodes::full::{self, FULL_NODE_REMEDY};

/// The scheduler runs at least twice a second. A longer pause than this is a failure.
const PLAN_AGE_MAX: Millis = Millis::seconds(60);
/// The remaining lifetime of the CA below which it must be replaced.
const CA_LIFETIME_MIN: Millis = Millis::seconds(180 * 86_400);
/// Names in one message.
const NAMES_MAX: usize = 3;

/// Returns what is wrong, if the check fails.
pub(crate) type Check = fn(&Observed) -> Option<Problem>;

/// All checks by name, causes before their effects.
pub(crate) const CHECKS: [(&str, Check); 27] = [
    ("no_leader", no_leader),
    ("state_inconsistent", state_inconsistent),
    ("disk_pressure", disk_pressure),
    ("scheduler_stalled", scheduler_stalled),
    ("no_schedulable_node", no_schedulable_node),
    ("head_unavailable", head_unavailable),
    ("clock_wrong", clock_wrong),
    (alarm::NODE_CLOCK, node_clock),
    (alarm::NODE_DUPLICATE, node_duplicate),
    (alarm::NODE_DEGRADED, node_degraded),
    ("node_down", node_down),
    ("node_not_ready", node_not_ready),
    ("node_failing", node_failing),
    ("jobs_unknown", jobs_unknown),
    ("uploads_missing", uploads_missing),
    ("uploads_lost", uploads_lost),
    ("bucket", bucket),
    ("kept_blocked", kept_blocked),
    ("kept_damaged", kept_damaged),
    ("kept_lost", kept_lost),
    (alarm::BACKUP, backup),
    (alarm::CERTIFICATE_RENEWAL, certificate_renewal),
    (alarm::SCHEDULER_PLUGIN, scheduler_plugin),
    ("ca_expiring", ca_expiring),
    ("site_certificate", site_certificate),
    ("history_incomplete", history_incomplete),
    ("upgrade_incomplete", upgrade_incomplete),
];

/// What a head knows at one moment.
pub(crate) struct Observed {
    pub(crate) state: Arc<State>,
    pub(crate) raft: RaftStatus,
    pub(crate) now: Timestamp,
    has_quorum: bool,
    counters: Counters,
    /// See [`voters`].
    voters: Vec<(NodeId, bool)>,
    ca_expires_at: Timestamp,
}

impl Observed {
    /// `has_quorum` is what `GET /readyz` checks.
    pub(crate) fn by(backend: &dyn Backend, has_quorum: bool) -> Observed {
        let raft = backend.raft_status();
        Observed {
            state: backend.store().read(),
            now: backend.now(),
            has_quorum,
            counters: backend.counters(),
            voters: voters(backend, &raft),
            ca_expires_at: backend.cluster_ca().expires_at,
            raft,
        }
    }

    /// True if this head leads, and has a quorum.
    pub(crate) fn is_leader(&self) -> bool {
        self.has_quorum && self.raft.leader == Some(self.raft.node)
    }

    pub(crate) fn name_of(&self, node: NodeId) -> String {
        let name = self.state.node(node).map(|node| node.name.clone());
        name.unwrap_or_else(|| format!("node {node}"))
    }

    /// Drained nodes are left out: an operator knows about them.
    fn nodes_in_service(&self, filter: impl Fn(&Node) -> bool) -> Vec<&Node> {
        let nodes = self.state.nodes();
        (nodes.filter(|node| node.drain_reason.is_none() && filter(node))).collect()
    }

    /// A problem of this head. The message follows its name.
    fn local(&self, severity: Severity, message: &str, remedy: &'static str) -> Problem {
        let message = format!("{} {message}", self.name_of(self.raft.node));
        Problem {
            is_local: true,
            ..problem(severity, message, remedy)
        }
    }

    fn alarm(&self, name: &str, remedy: &'static str) -> Option<Problem> {
        let alarm = self.state.alarms().find(|alarm| alarm.name == name)?;
        Some(problem(Warning, alarm.message.clone(), remedy))
    }
}

/// The result of a failed check.
pub(crate) struct Problem {
    pub(crate) severity: Severity,
    pub(crate) message: String,
    pub(crate) remedy: &'static str,
    pub(crate) is_local: bool,
}

fn problem(severity: Severity, message: String, remedy: &'static str) -> Problem {
    Problem {
        severity,
        message,
        remedy,
        is_local: false,
    }
}

/// The first names, and the number of the others. `None` without nodes.
fn names(nodes: &[&Node]) -> Option<String> {
    first_of(&Vec::from_iter(nodes.iter().map(|node| node.name.as_str())))
}

fn first_of(names: &[&str]) -> Option<String> {
    let first = names[..names.len().min(NAMES_MAX)].join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => (!names.is_empty()).then_some(first),
        others => Some(format!("{first} and {others} more")),
    }
}

fn no_leader(seen: &Observed) -> Option<Problem> {
    let message = "no leader with a quorum responds, so no job is accepted or started".into();
    let remedy = "start a majority of the heads and check the network between them; if they are \
                  lost for good, run `goagent recover` on the one that is left";
    (!seen.has_quorum).then(|| problem(Critical, message, remedy))
}

fn state_inconsistent(seen: &Observed) -> Option<Problem> {
    let remedy = "save a backup and a debug bundle, and report the bug";
    let message = "has loaded a state that violates an invariant";
    (seen.counters.is_inconsistent).then(|| seen.local(Critical, message, remedy))
}

fn disk_pressure(seen: &Observed) -> Option<Problem> {
    let message = "has less than `raft.min_free_mib` free, and accepts no jobs as leader";
    let remedy = "free space on the disk of its data directory, or retain less history";
    (seen.counters.has_disk_pressure).then(|| seen.local(Critical, message, remedy))
}

fn scheduler_stalled(seen: &Observed) -> Option<Problem> {
    // By the clock that has recorded the pass, which is not corrected.
    let offset = seen.counters.clock_offset_millis;
    let now = Timestamp(seen.now.0.saturating_add_signed(offset));
    let age = now.since(seen.counters.planned_at?);
    let remedy = "read its log, and run `goctl admin raft transfer`";
    let message = format!("has not scheduled for {} s", age.0 / 1_000);
    (seen.is_leader() && age > PLAN_AGE_MAX).then(|| seen.local(Critical, &message, remedy))
}

fn no_schedulable_node(seen: &Observed) -> Option<Problem> {
    let pending = seen.state.pending_count();
    let fails = pending > 0 && !seen.state.nodes().any(Node::is_schedulable);
    let message = format!("no node accepts jobs, and {pending} are pending");
    let remedy = "`goctl nodes` shows why: start, repair or undrain nodes";
    fails.then(|| problem(Critical, message, remedy))
}

/// Only the leader exchanges messages with all heads all the time.
fn head_unavailable(seen: &Observed) -> Option<Problem> {
    let missing = seen.voters.iter().filter(|(_, is_healthy)| !is_healthy);
    let missing: Vec<&Node> = missing.filter_map(|(id, _)| seen.state.node(*id)).collect();
    let names = names(&missing).filter(|_| seen.is_leader())?;
    let voters = seen.voters.len();
    let risk = match (voters - missing.len()).saturating_sub(voters / 2 + 1) {
        0 => "the next failure of a head stops the cluster".to_owned(),
        spare => format!("{spare} more may fail"),
    };
    let message = format!("heads that are disconnected or far behind: {names}; {risk}");
    let remedy = "start `goagent` there, or replace the head; see `goctl admin raft status`";
    Some(problem(Warning, message, remedy))
}

fn clock_wrong(seen: &Observed) -> Option<Problem> {
    let offset = seen.counters.clock_offset_millis;
    let seconds = offset / 1_000;
    let message = format!("has a clock that is {seconds:+} s from those of the other heads");
    let remedy = "synchronize its clock: see `timedatectl`";
    (offset != 0).then(|| seen.local(Warning, &message, remedy))
}

fn node_clock(seen: &Observed) -> Option<Problem> {
    seen.alarm(
        alarm::NODE_CLOCK,
        "run `timedatectl` on both, and synchronize the clock that is wrong",
    )
}

fn node_duplicate(seen: &Observed) -> Option<Problem> {
    let remedy = "on the copy, empty the data directory and join with another name";
    seen.alarm(alarm::NODE_DUPLICATE, remedy)
}

fn node_degraded(seen: &Observed) -> Option<Problem> {
    seen.alarm(
        alarm::NODE_DEGRADED,
        "correct that; `goagent check` there shows more",
    )
}

fn node_down(seen: &Observed) -> Option<Problem> {
    let is_away = |node: &Node| matches!(node.status, NodeStatus::Suspect | NodeStatus::Down);
    let names = names(&seen.nodes_in_service(is_away))?;
    let remedy = "check the machine and `systemctl status goagent` there; drain a node that is off \
                  on purpose";
    let message = format!("nodes that do not respond: {names}");
    Some(problem(Warning, message, remedy))
}

fn node_not_ready(seen: &Observed) -> Option<Problem> {
    let nodes = seen.nodes_in_service(|node| node.status == NodeStatus::NotReady);
    let first = nodes.first()?;
    let reason = match seen.state.node_condition(first.id) {
        None => String::new(),
        Some(reason) if nodes.len() == 1 => format!(" ({reason})"),
        Some(reason) => format!(" ({}: {reason})", first.name),
    };
    let message = format!("nodes that cannot start jobs: {}{reason}", names(&nodes)?);
    Some(match full::describe(&seen.state, nodes.into_iter()) {
        Some(full) => problem(Warning, format!("{message}; {full}"), FULL_NODE_REMEDY),
        None => problem(Warning, message, "run `goagent check` there"),
    })
}

fn node_failing(seen: &Observed) -> Option<Problem> {
    let threshold = seen.state.policy().jobs.drain_after_failures;
    let nodes = seen.state.nodes().filter(|node| {
        let users = node.failures.values().filter(|it| it.count >= threshold);
        threshold > 0 && node.drain_reason.is_some() && users.count() >= DRAIN_USERS_MIN
    });
    let names = names(&nodes.collect::<Vec<_>>())?;
    let message = format!("nodes that were drained because jobs fail on them: {names}");
    let remedy = "`goctl nodes` names a failed job; repair the node, then undrain it";
    Some(problem(Warning, message, remedy))
}

fn jobs_unknown(seen: &Observed) -> Option<Problem> {
    let first = seen.state.unknown_jobs().next()?.id;
    let count = seen.state.unknown_jobs().count();
    let message = format!("jobs whose node is down: {count}, such as job {first}");
    let remedy = "start the node; if the job no longer runs, `goctl admin job mark-lost JOB`";
    Some(problem(Warning, message, remedy))
}

fn uploads_missing(seen: &Observed) -> Option<Problem> {
    let backlog = seen.counters.backlog;
    let (cause, remedy) = if backlog.has_no_room {
        (
            ", and has no room for them".to_owned(),
            "free more than `raft.min_free_mib` plus `storage.min_free_mib` on the disk of its \
             data directory, and remove no other head until then",
        )
    } else if backlog.unavailable > 0 {
        (
            format!(
                ", and no head that responds has {} of them",
                backlog.unavailable
            ),
            "start the other heads; if they are lost for good, remove their nodes",
        )
    } else {
        (
            String::new(),
            "wait, and remove no other head; if the number does not fall, read its log",
        )
    };
    let message = format!("lacks {} of the blobs of uploads{cause}", backlog.blobs);
    (backlog.blobs > 0).then(|| seen.local(Warning, &message, remedy))
}

fn uploads_lost(seen: &Observed) -> Option<Problem> {
    // Kept results have their own checks.
    let lost = || {
        let all = seen.state.uploads().recently_lost(seen.now);
        all.filter(|(_, upload)| upload.content != Content::Results)
    };
    let owners = BTreeSet::from_iter(lost().map(|(user, _)| user.0.as_str()));
    let owners = first_of(&Vec::from_iter(owners))?;
    let message = format!(
        "uploads that no head has any more: {}, of {owners}",
        lost().count()
    );
    let remedy = "ask the owners to submit the files again, or to remove what `goctl uploads` \
                  shows as lost; or copy the folder `uploads` from a former head";
    Some(problem(Warning, message, remedy))
}

fn bucket(seen: &Observed) -> Option<Problem> {
    let message = format!("cannot use {}", seen.counters.bucket_problem.as_ref()?);
    let remedy = "correct [bucket], its credentials or the server; `goagent check` tries it";
    Some(seen.local(Warning, &message, remedy))
}

fn kept_blocked(seen: &Observed) -> Option<Problem> {
    let message = format!(
        "kept jobs that cannot be copied: {}",
        kept_with(seen, Trouble::Blocked)?
    );
    let remedy = "correct that, and remove none of their nodes until then; see \
                  `goctl admin storage` and `goctl keep --user NAME`";
    Some(problem(Warning, message, remedy))
}

fn kept_damaged(seen: &Observed) -> Option<Problem> {
    let message = format!(
        "kept jobs whose copy is damaged: {}",
        kept_with(seen, Trouble::Damaged)?
    );
    let remedy = "start their nodes, from which the leader repairs them, and check the storage";
    Some(problem(Warning, message, remedy))
}

fn kept_lost(seen: &Observed) -> Option<Problem> {
    let message = format!(
        "kept jobs that are partly lost: {}",
        kept_with(seen, Trouble::Lost)?
    );
    let remedy = "tell the owners; `goagent extract` reads a backup, and \
                  `goctl keep --remove JOB` gives up what is left";
    Some(problem(Warning, message, remedy))
}

/// The number of the kept jobs with a trouble, and one of them with its cause.
fn kept_with(seen: &Observed, trouble: Trouble) -> Option<String> {
    let jobs = || {
        seen.state
            .unsettled_kept_jobs()
            .filter(|(_, kept)| kept.trouble() == Some(trouble))
    };
    // A full quota must not hide a failure of the site.
    let (job, kept) =
        jobs().min_by_key(|(_, kept)| matches!(kept.status, KeepStatus::OverQuota(_)))?;
    let cause = match (&kept.damage, &kept.status) {
        (Some(damage), _) => &damage.reason,
        (None, KeepStatus::Failed(reason)) => reason,
        (None, KeepStatus::AwaitsNodes(_)) => "it waits for a node",
        (None, _) => "its owner's quota is full",
    };
    Some(format!(
        "{}, such as job {job} of {} ({cause})",
        jobs().count(),
        kept.owner
    ))
}

fn backup(seen: &Observed) -> Option<Problem> {
    let remedy = "correct that; the next complete backup clears the alarm";
    seen.alarm(alarm::BACKUP, remedy)
}

fn certificate_renewal(seen: &Observed) -> Option<Problem> {
    let remedy = "check the clock and the disk of that node";
    seen.alarm(alarm::CERTIFICATE_RENEWAL, remedy)
}

fn scheduler_plugin(seen: &Observed) -> Option<Problem> {
    let remedy = "repair the program of the scheduling policy, or set another policy";
    seen.alarm(alarm::SCHEDULER_PLUGIN, remedy)
}

fn ca_expiring(seen: &Observed) -> Option<Problem> {
    let message = format!("the CA expires at {}", time(seen.ca_expires_at));
    let fails = seen.ca_expires_at.since(seen.now) < CA_LIFETIME_MIN;
    fails.then(|| problem(Warning, message, "run `goctl admin ca rotate`"))
}

fn site_certificate(seen: &Observed) -> Option<Problem> {
    let message = format!(
        "has a problem with {}",
        seen.counters.certificate_problem.as_ref()?
    );
    let remedy = "renew or correct the files of `node.site_certificates`; no restart is needed";
    Some(seen.local(Warning, &message, remedy))
}

fn history_incomplete(seen: &Observed) -> Option<Problem> {
    let missing = seen.raft.missing_segments;
    let message = format!("has yet to fetch {missing} segments of the history");
    let remedy = "wait; if the number does not fall, start the other heads and read its log";
    (missing > 0).then(|| seen.local(Warning, &message, remedy))
}

fn upgrade_incomplete(seen: &Observed) -> Option<Problem> {
    let names = names(&outdated_nodes(&seen.state))?;
    let message = format!("nodes that run an older release than others: {names}");
    let remedy = "`goctl admin upgrade status` names the next step";
    Some(problem(Warning, message, remedy))
}
