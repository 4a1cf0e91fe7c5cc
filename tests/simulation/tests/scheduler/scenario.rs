//! Random clusters, jobs and changes.

use model::cluster::policy::QuotaExceededAction;
use model::command::{DrainNode, RegisterNode, SetQuota, UpdateJobs, UpdateNodeStatus};
use model::jobs::attempt::Outcome;
use model::jobs::spec::JobSpec;
use model::nodes::NodeStatus;
use model::projects::AccessList;
use model::projects::quota::Quota;
use model::scheduling::placement::Strategy;
use model::scheduling::reservation::Reservation;
use model::{Command, JobId, MilliCpus, Millis};
use simulation::rng::Rng;

use crate::cluster::{Cluster, POLICIES, array, minutes, placement, spec};

pub(crate) const USERS: [&str; 3] = ["ada", "bob", "cyd"];
/// Names and priorities. The first two are preemptible.
pub(crate) const QUEUES: [(&str, u8); 4] = [("low", 10), ("mid", 30), ("default", 50), ("top", 90)];
const PROJECTS: [&str; 3] = ["default", "lab", "core"];
/// No more jobs are submitted while so many are active.
const ACTIVE_JOBS_MAX: usize = 20;

/// A cluster with every feature.
pub(crate) fn cluster(rng: &mut Rng) -> Cluster {
    let mut cluster = nodes(rng);
    if rng.chance(30) {
        cluster.add_node(8, 16, &["a100", "t4", "t4"]);
    }
    add_queues(&mut cluster, rng.chance(60));
    for name in PROJECTS {
        cluster.put_project(name, |project| {
            project.shares = rng.choose([1, 1, 3]);
            project.priority = rng.choose([50, 50, 60]);
            project.quota = quota(rng);
        });
    }
    cluster.set_job_policy(|policy| {
        policy.licenses = [("matlab".into(), rng.choose([1, 3]))].into();
        policy.user_quota = quota(rng);
        if rng.chance(10) {
            policy.on_quota_exceeded = QuotaExceededAction::Fail;
        }
    });
    cluster.set_scheduler(|policy| {
        policy.kind = rng.pick(&POLICIES).unwrap();
        policy.backfill_depth = rng.choose([0, 1, 2, 8, 8]);
        policy.max_wait = minutes(rng.choose([10, 1_440]));
        policy.max_age = minutes(rng.choose([30, 10_080]));
        policy.assumed_time_limit = minutes(rng.choose([5, 1_440]));
        policy.strategy = rng.choose([Strategy::Pack, Strategy::Spread]);
    });
    cluster
}

/// A cluster with default policies, and nodes that each have one model of GPU or none.
pub(crate) fn nodes(rng: &mut Rng) -> Cluster {
    let mut cluster = Cluster::new();
    for name in USERS {
        cluster.user(name);
    }
    for _ in 0..2 + rng.below(4) {
        let (cpus, memory) = rng.choose([(4, 8), (4, 8), (8, 16), (2, 16)]);
        let gpus: &[&str] = rng.choose([&[], &[], &[], &["a100", "a100"], &["t4"]]);
        let node = cluster.add_node(cpus, memory, gpus);
        cluster.label(node, "rack", rng.choose([None, Some("r1"), Some("r2")]));
    }
    cluster
}

pub(crate) fn add_queues(cluster: &mut Cluster, has_preemption: bool) {
    for (name, priority) in QUEUES {
        cluster.put_queue(name, |queue| {
            queue.priority = priority;
            queue.preemptible = has_preemption && priority < 50;
        });
    }
}

/// A job with random requirements on nodes, in the default project and queue.
pub(crate) fn request(rng: &mut Rng) -> JobSpec {
    let mut spec = spec(rng.choose([1, 1, 2, 2, 3, 4, 8]), rng.choose([1, 1, 4, 8]));
    spec.image = rng.choose(["debian", "alpine"]).into();
    if rng.chance(15) {
        spec.resources.gpus = rng.choose([1, 1, 2]);
        spec.gpu_model = rng.choose(["", "a100", "t4"]).into();
    }
    let mut selector = || rng.choose(["rack", "rack=r1", "rack!=r1"]).parse().unwrap();
    let (required, preferred) = (selector(), selector());
    match rng.below(12) {
        0 | 1 => placement(&mut spec).required.push(required),
        2 => placement(&mut spec).preferred.push(preferred),
        3 => placement(&mut spec).strategy = Some(Strategy::Spread),
        _ => {}
    }
    if rng.chance(12) {
        placement(&mut spec).exclusive = true;
    }
    if rng.chance(20) {
        placement(&mut spec).nodes = Some(rng.choose([2, 2, 3]));
    }
    spec
}

/// A job with every feature.
pub(crate) fn job(rng: &mut Rng) -> JobSpec {
    let mut spec = request(rng);
    if spec.width() == 1 && rng.chance(25) {
        spec.array = array(2 + rng.below(5));
    }
    if rng.chance(15) {
        spec.licenses = [("matlab".into(), 1)].into();
    }
    spec.time_limit = rng.chance(80).then(|| minutes(rng.choose([3, 10, 30, 90])));
    spec.grace_period = Millis::seconds(rng.choose([0, 10, 30]));
    spec.requeue = rng.chance(70);
    spec.nice = rng.choose([0, 0, 0, 0, 0, 100]);
    spec.project = rng.choose(PROJECTS).into();
    spec.queue = rng.choose(QUEUES).0.into();
    spec
}

pub(crate) fn runtime(rng: &mut Rng) -> Millis {
    Millis(1 + rng.below(minutes(60).0))
}

/// Submits a job, lets time pass, or changes the cluster. Many such commands are rejected.
pub(crate) fn step(rng: &mut Rng, cluster: &mut Cluster) {
    match rng.below(10) {
        0..5 if cluster.state().active_jobs() < ACTIVE_JOBS_MAX => {
            for _ in 0..1 + rng.below(3) {
                let (user, specs) = (rng.choose(USERS), vec![job(rng); 1 + rng.index(2)]);
                let _ = cluster.try_submit(user, specs, runtime(rng));
            }
        }
        0..8 => cluster.advance(cluster.now().plus(minutes(15))),
        8 => change_node(rng, cluster),
        _ => change_job_or_limit(rng, cluster),
    }
}

/// Reserves some nodes or all, from now or later, for a user or for nobody.
pub(crate) fn reserve(rng: &mut Rng, cluster: &mut Cluster) {
    let starts_at = cluster.now().plus(minutes(rng.choose([0, 5, 20, 60])));
    let (workers, mut access) = (cluster.workers(), AccessList::default());
    access.users.extend(rng.chance(50).then(|| "ada".into()));
    let nodes = (0..2).filter_map(|_| rng.pick(&workers)).collect();
    cluster.apply(Command::PutReservation(Reservation {
        name: rng.choose(["r1", "r2"]).into(),
        description: String::new(),
        starts_at,
        ends_at: starts_at.plus(minutes(rng.choose([5, 30]))),
        nodes: rng.chance(80).then_some(nodes),
        access,
    }));
}

fn change_node(rng: &mut Rng, cluster: &mut Cluster) {
    let node = rng.pick(&cluster.workers()).unwrap();
    let record = cluster.state().node(node).unwrap().clone();
    let command = match rng.below(8) {
        _ if record.status != NodeStatus::Ready => Command::RegisterNode(RegisterNode {
            node,
            info: record.info,
        }),
        0..3 => return reserve(rng, cluster),
        3 => return cluster.label(node, "rack", rng.choose([None, Some("r1")])),
        4 => Command::UpdateNodeStatus(UpdateNodeStatus {
            nodes: vec![(node, rng.choose([NodeStatus::Suspect, NodeStatus::Down]))],
        }),
        5 => rng
            .pick(&[Command::Expire, Command::RemoveReservation("r1".into())])
            .unwrap(),
        _ => Command::DrainNode(DrainNode {
            node,
            reason: record.drain_reason.is_none().then(|| "repair".into()),
            deadline: rng.chance(70).then(|| cluster.now().plus(minutes(2))),
        }),
    };
    cluster.try_apply(command);
}

fn change_job_or_limit(rng: &mut Rng, cluster: &mut Cluster) {
    let jobs: Vec<JobId> = cluster.state().jobs().map(|job| job.id).collect();
    let Some(id) = rng.pick(&jobs) else {
        return;
    };
    let job = cluster.job(id).clone();
    match rng.below(6) {
        0 => cluster.cancel(&[id]),
        1 => {
            if let Some(attempt) = job.tasks.values().find_map(|task| task.attempt_id()) {
                cluster.report_exit(attempt, Outcome::SystemError);
            }
        }
        2 => cluster.put_queue(&job.spec.queue, |queue| {
            queue.max_running_per_user = rng.choose([None, Some(2)]);
            queue.max_cpu = rng.choose([None, Some(MilliCpus(4_000))]);
        }),
        3 => {
            let (user, quota) = (job.owner, Some(quota(rng)));
            cluster.apply(Command::SetQuota(SetQuota { user, quota }));
        }
        _ => {
            let held = jobs
                .into_iter()
                .find(|id| cluster.job(*id).held_by.is_some());
            cluster.apply(Command::UpdateJobs(UpdateJobs {
                jobs: vec![held.unwrap_or(id)],
                by: "root".into(),
                hold: Some(held.is_none()),
                ..UpdateJobs::default()
            }));
        }
    }
}

fn quota(rng: &mut Rng) -> Quota {
    let mut quota = Quota::default();
    match rng.below(12) {
        0 | 1 => quota.cpu = Some(MilliCpus(rng.choose([6_000, 10_000]))),
        2 => quota.running = Some(3),
        3 => (quota.gpus, quota.licenses) = (Some(1), Some(1)),
        4 => quota.cpu_time = Some(minutes(900).0),
        _ => {}
    }
    quota
}
