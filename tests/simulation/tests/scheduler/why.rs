//! `why` names exactly what blocks a job, and its suggestions work.

use std::sync::atomic::{AtomicU64, Ordering};

use std::sync::Arc;

use model::command::{CommitPlan, DrainNode, SetQuota, UpdateJobs};
use model::jobs::attempt::Outcome;
use model::jobs::dependency::{After, Condition, Dependency, Parent};
use model::jobs::spec::JobSpec;
use model::projects::quota::{Quota, QuotaSubject};
use model::scheduling::blocked::{BlockedReason, QuotaResource};
use model::scheduling::reservation::Reservation;
use model::{Bytes, Command, JobId, MilliCpus, NodeId};
use scheduler::pending_reason::PendingReason;
use scheduler::why::{Explanation, explain};
use simulation::rng::Rng;

use crate::cluster::{Cluster, ENDLESS, minutes, placement, spec};
use crate::{for_each_case, scenario};

/// Kinds of blockers that [`Blocked::new`] can combine.
const KINDS: u64 = 13;

#[test]
fn job_starts_without_all_its_blockers_and_not_with_any_left() {
    for_each_case(100, |rng| {
        let blocked = Blocked::new(rng);
        let blockers = explanation(&blocked.cluster, blocked.job).blockers;
        let all = (1_u32 << blockers.len()) - 1;
        for subset in 0..=all {
            let mut fewer = blocked.clone();
            let removed = (0..)
                .zip(&blockers)
                .filter(|(bit, _)| subset >> bit & 1 == 1);
            removed.for_each(|(_, blocker)| fewer.remove(blocker));
            // The first plan ends waits, the second places.
            fewer.cluster.schedule();
            fewer.cluster.schedule();
            let has_started = fewer.cluster.starts.contains_key(&blocked.job);
            assert_eq!(has_started, subset == all, "{subset:b} of {blockers:?}");
        }
    });
}

#[test]
fn job_has_no_blockers_exactly_if_the_next_plan_places_it() {
    for_each_case(40, compare_with_plans);
    // A requeued job has a lower rank than a later one of its class, and takes the last room.
    compare_with_plans(&mut Rng::new(139));
}

fn compare_with_plans(rng: &mut Rng) {
    let mut cluster = scenario::cluster(rng);
    for _ in 0..40 {
        scenario::step(rng, &mut cluster);
        let (plan, state) = (cluster.plan(), cluster.state());
        let pending = state.jobs().filter(|job| job.pending_count() > 0);
        for job in pending.filter(|job| places(&plan, job.id) || rng.chance(10)) {
            let why = explanation(&cluster, job.id);
            let is_placed = plan.placements.iter().any(|it| it.task == why.task);
            assert_eq!(is_placed, why.blockers.is_empty(), "{why:?}\n{plan:?}");
        }
        cluster.commit(plan);
    }
}

#[test]
fn job_with_the_suggested_change_starts_at_once() {
    let tried = AtomicU64::new(0);
    for_each_case(40, |rng| try_suggestions(rng, &tried));
    // The smaller job falls behind one that holds the node.
    try_suggestions(&mut Rng::new(735), &tried);
    let tried = tried.into_inner();
    let is_replay = std::env::var("SEED").is_ok();
    assert!(
        tried >= 10 || is_replay,
        "only {tried} suggestions were made"
    );
}

fn try_suggestions(rng: &mut Rng, tried: &AtomicU64) {
    let mut cluster = scenario::cluster(rng);
    for _ in 0..30 {
        scenario::step(rng, &mut cluster);
        cluster.schedule();
        let (user, mut probe) = (rng.choose(scenario::USERS), cluster.clone());
        let Ok(job) = probe.try_submit(user, vec![scenario::job(rng)], ENDLESS) else {
            continue;
        };
        let why = explanation(&probe, job);
        let Some(suggestion) = why.suggestion.as_ref().filter(|it| it.starts_now) else {
            continue;
        };
        tried.fetch_add(1, Ordering::Relaxed);
        let spec = suggestion.change.applied_to(&probe.job(job).spec);
        let mut changed = cluster.clone();
        let job = changed.submit(user, spec, ENDLESS);
        let why_not = || explanation(&changed, job);
        let plan = changed.fresh_plan(changed.state());
        assert!(places(&plan, job), "{why:?}\nthen {:?}", why_not());
    }
}

fn explanation(cluster: &Cluster, job: JobId) -> Explanation {
    explain(cluster.state(), cluster.job(job), None, cluster.now()).unwrap()
}

fn places(plan: &CommitPlan, job: JobId) -> bool {
    plan.placements.iter().any(|it| it.task.job == job)
}

/// A job of `ada` with several blockers, and nodes that no other pending job competes for.
#[derive(Clone)]
struct Blocked {
    cluster: Cluster,
    job: JobId,
    /// The nodes that it could use. It needs all of them.
    nodes: Vec<NodeId>,
}

impl Blocked {
    fn new(rng: &mut Rng) -> Blocked {
        let (mut cluster, mut wanted) = (Cluster::new(), spec(2, 2));
        cluster.set_job_policy(|policy| policy.licenses = [("matlab".into(), 9)].into());
        // Two jobs on another node use the quotas and licenses.
        let other = cluster.add_node(16, 16, &["t4", "t4"]);
        cluster.label(other, "other", Some(""));
        wanted.licenses = [("matlab".into(), 1)].into();
        wanted.resources.gpus = 1;
        cluster
            .try_submit("ada", vec![wanted.clone(); 2], ENDLESS)
            .unwrap();
        cluster.schedule();
        let width = rng.choose([1, 1, 2]);
        let nodes: Vec<_> = (0..width)
            .map(|_| cluster.add_node(4, 8, &["t4"]))
            .collect();
        placement(&mut wanted)
            .required
            .push("!other".parse().unwrap());
        placement(&mut wanted).nodes = (width > 1).then_some(width);
        let kinds: Vec<u64> = (0..1 + rng.below(4)).map(|_| rng.below(KINDS)).collect();
        if rng.chance(70) {
            block_node(rng, &mut cluster, nodes[0], &mut wanted);
        }
        wanted.hold = kinds.contains(&0);
        wanted.begin_at = kinds.contains(&1).then(|| cluster.now().plus(minutes(5)));
        if kinds.contains(&2) {
            let after = |id| Condition::After(Parent::Job(id), After::Any);
            let parents = 0..1 + rng.below(2);
            let parents = parents.map(|_| cluster.submit("ada", spec(99, 1), ENDLESS));
            wanted.dependency = Some(Arc::new(Dependency {
                any: false,
                conditions: parents.map(after).collect(),
            }));
        }
        let job = cluster.submit("ada", wanted, ENDLESS);
        lower_limits(&mut cluster, &kinds);
        Blocked {
            cluster,
            job,
            nodes,
        }
    }

    /// Does only what the blocker says.
    fn remove(&mut self, blocker: &PendingReason) {
        let (cluster, node) = (&mut self.cluster, self.nodes[0]);
        match blocker {
            PendingReason::Held(_) => drop(cluster.apply(Command::UpdateJobs(UpdateJobs {
                jobs: vec![self.job],
                by: "ada".into(),
                hold: Some(false),
                ..UpdateJobs::default()
            }))),
            PendingReason::BeginTime(left) => cluster.advance(cluster.now().plus(*left)),
            PendingReason::Dependency(Condition::After(Parent::Job(parent), _)) => {
                cluster.cancel(&[*parent]);
            }
            PendingReason::Blocked(reason) => raise_limit(cluster, reason),
            PendingReason::Reservation(name) => {
                cluster.apply(Command::RemoveReservation(name.clone()));
            }
            PendingReason::Resources { .. } => {
                let tasks = cluster.state().tasks_on(node);
                let attempts: Vec<_> = tasks.filter_map(|(_, task)| task.attempt_id()).collect();
                for attempt in attempts {
                    cluster.report_exit(attempt, Outcome::Succeeded);
                }
            }
            PendingReason::MissingLabel(_)
            | PendingReason::MissingGpus { .. }
            | PendingReason::Unsatisfiable { .. }
            | PendingReason::TooFewNodes { .. } => {
                for _ in &self.nodes {
                    let node = cluster.add_node(8, 8, &["a100", "t4"]);
                    cluster.label(node, "ssd", Some(""));
                }
            }
            other => panic!("{other:?} is not one of the blockers"),
        }
    }
}

/// Keeps the job from a node that it needs, in one way.
fn block_node(rng: &mut Rng, cluster: &mut Cluster, node: NodeId, wanted: &mut JobSpec) {
    match rng.below(6) {
        0 => placement(wanted).required.push("ssd".parse().unwrap()),
        1 => wanted.gpu_model = "a100".into(),
        2 => wanted.resources.cpu = MilliCpus(8_000),
        3 => {
            let mut busy = spec(3, 1);
            cluster.label(node, "busy", Some(""));
            placement(&mut busy).required.push("busy".parse().unwrap());
            cluster.submit("bob", busy, ENDLESS);
            cluster.schedule();
        }
        4 => drop(cluster.apply(Command::PutReservation(Reservation {
            name: "repair".into(),
            starts_at: cluster.now().plus(minutes(60)),
            ends_at: cluster.now().plus(minutes(90)),
            nodes: Some([node].into()),
            ..Reservation::default()
        }))),
        _ => drop(cluster.apply(Command::DrainNode(DrainNode {
            node,
            reason: Some("repair".into()),
            deadline: None,
        }))),
    }
}

/// Lowers limits to what the two running jobs use.
fn lower_limits(cluster: &mut Cluster, kinds: &[u64]) {
    let has = |kind| kinds.contains(&kind);
    cluster.put_queue("default", |queue| {
        queue.started = !has(3);
        queue.max_running_per_user = has(4).then_some(2);
    });
    if has(5) {
        cluster.set_job_policy(|policy| policy.licenses = [("matlab".into(), 2)].into());
    }
    cluster.put_project("default", |project| {
        project.quota.cpu = has(6).then_some(MilliCpus(4_000));
        project.quota.running = has(7).then_some(2);
    });
    let quota = Some(Quota {
        cpu: has(8).then_some(MilliCpus(4_000)),
        memory: has(9).then_some(Bytes(4 << 30)),
        gpus: has(10).then_some(2),
        licenses: has(11).then_some(2),
        cpu_time: has(12).then_some(u64::MAX),
        ..Quota::default()
    });
    let user = "ada".into();
    cluster.apply(Command::SetQuota(SetQuota { user, quota }));
}

fn raise_limit(cluster: &mut Cluster, reason: &BlockedReason) {
    let (subject, resource) = match reason {
        BlockedReason::QueueStopped(name) => {
            return cluster.put_queue(name, |queue| queue.started = true);
        }
        BlockedReason::QueueRunning { queue, .. } => {
            return cluster.put_queue(queue, |queue| queue.max_running_per_user = None);
        }
        BlockedReason::License { name, .. } => {
            return cluster.set_job_policy(|policy| policy.licenses = [(name.clone(), 9)].into());
        }
        BlockedReason::Quota {
            subject, resource, ..
        } => (subject, *resource),
        BlockedReason::TimeLimitRequired(subject) => (subject, QuotaResource::CpuTime),
        BlockedReason::Denied(reason) => panic!("{reason}"),
    };
    let lift = |quota: &mut Quota| match resource {
        QuotaResource::Cpu => quota.cpu = None,
        QuotaResource::Memory => quota.memory = None,
        QuotaResource::Running => quota.running = None,
        QuotaResource::CpuTime => quota.cpu_time = None,
        QuotaResource::MemoryTime => quota.memory_time = None,
        QuotaResource::GpuTime => quota.gpu_time = None,
        QuotaResource::Disk => quota.disk = None,
        QuotaResource::Gpus => quota.gpus = None,
        QuotaResource::Licenses => quota.licenses = None,
    };
    match subject {
        QuotaSubject::Project(name) => cluster.put_project(name, |it| lift(&mut it.quota)),
        QuotaSubject::User(user) => {
            let mut quota = cluster.state().quota_of(user);
            lift(&mut quota);
            let (user, quota) = (user.clone(), Some(quota));
            cluster.apply(Command::SetQuota(SetQuota { user, quota }));
        }
    }
}
