//! Preemption takes no more than it needs, starts the job that it is for, and comes to an end.

use std::collections::BTreeSet;

use model::cluster::policy::QuotaExceededAction;
use model::jobs::Job;
use model::{JobId, Millis, Resources, TaskId};
use simulation::rng::Rng;

use crate::cluster::{Cluster, ENDLESS, POLICIES, minutes};
use crate::{for_each_case, scenario};

const GRACE_PERIOD_MAX: Millis = Millis::seconds(30);

/// Each node has one model of GPU. With several, a job that names one preempts the users of all.
#[test]
fn preemptor_starts_and_every_victim_was_needed() {
    for_each_case(200, |rng| {
        let mut cluster = full_cluster(rng);
        let mut spec = scenario::request(rng);
        spec.queue = rng.choose(["mid", "default", "top"]).into();
        let preemptor = cluster.submit("ada", spec, ENDLESS);
        let fits = cluster.can_place(preemptor.task());
        let mut emptied = cluster.clone();
        emptied.cancel(&allowed_victims(&cluster, preemptor));
        let can_start = emptied.can_place(preemptor.task());

        let preemptions = cluster.schedule().preemptions;
        let victims: BTreeSet<_> = preemptions.iter().map(|it| it.attempt.task).collect();
        assert_eq!(!victims.is_empty(), can_start && !fits, "{victims:?}");
        let nodes = victims.iter().map(|victim| {
            assert!(allowed_victims(&cluster, preemptor).contains(&victim.job));
            assert!(!fits_beside(&cluster, preemptor, *victim, &victims));
            cluster
                .state()
                .task(*victim)
                .unwrap()
                .1
                .attempt()
                .unwrap()
                .node
        });
        let nodes: BTreeSet<_> = nodes.collect();
        assert!(nodes.len() <= cluster.job(preemptor).spec.width() as usize);

        let limit = cluster.now().plus(GRACE_PERIOD_MAX);
        while cluster.now() < limit && !cluster.starts.contains_key(&preemptor) {
            cluster.advance(limit.min(cluster.now().plus(Millis::seconds(7))));
            let mut further = cluster.schedule().preemptions;
            further.retain(|preemption| preemption.by == Some(preemptor));
            assert!(further.is_empty(), "{further:?} after {victims:?}");
        }
        assert_eq!(cluster.starts.contains_key(&preemptor), can_start);
    });
}

#[test]
fn preemption_ends_when_nothing_else_changes() {
    for_each_case(30, preempt_for_ten_minutes);
    // A victim takes a license, which ends the hold that had blocked its preemptor.
    preempt_for_ten_minutes(&mut Rng::new(203));
}

fn preempt_for_ten_minutes(rng: &mut Rng) {
    let mut cluster = scenario::cluster(rng);
    scenario::add_queues(&mut cluster, true);
    cluster.set_job_policy(|policy| policy.on_quota_exceeded = QuotaExceededAction::Wait);
    for _ in 0..16 {
        let mut spec = scenario::job(rng);
        // Attempts end only by preemption, and their time limits are far away.
        spec.time_limit = rng.chance(70).then(|| minutes(1_000 + rng.below(9_000)));
        spec.requeue = true;
        let _ = cluster.try_submit(rng.choose(scenario::USERS), vec![spec], ENDLESS);
        if rng.chance(50) {
            cluster.schedule();
            cluster.advance(cluster.now().plus(Millis::seconds(5)));
        }
    }
    let end = cluster.now().plus(minutes(10));
    while cluster.now() < end {
        for preemption in cluster.schedule().preemptions {
            assert!(preemption.attempt.number < 10, "{preemption:?}");
        }
        cluster.advance(cluster.now().plus(Millis::seconds(15)));
    }
}

/// A cluster with running jobs of all queues, and none pending.
fn full_cluster(rng: &mut Rng) -> Cluster {
    let mut cluster = scenario::nodes(rng);
    scenario::add_queues(&mut cluster, false);
    cluster.set_scheduler(|policy| {
        policy.kind = rng.pick(&POLICIES).unwrap();
        policy.backfill_depth = 0;
    });
    for _ in 0..16 {
        let mut spec = scenario::request(rng);
        spec.queue = rng.choose(["low", "low", "low", "mid", "default"]).into();
        spec.time_limit = rng.chance(50).then(|| minutes(10 + rng.below(100)));
        spec.grace_period = Millis(rng.below(GRACE_PERIOD_MAX.0));
        spec.requeue = rng.chance(70);
        cluster.submit(rng.choose(scenario::USERS), spec, ENDLESS);
    }
    cluster.schedule();
    let pending: Vec<JobId> = cluster.state().pending().map(|job| job.id).collect();
    cluster.cancel(&pending);
    scenario::add_queues(&mut cluster, true);
    cluster.set_scheduler(|policy| policy.backfill_depth = rng.choose([0, 8]));
    cluster
}

fn allowed_victims(cluster: &Cluster, preemptor: JobId) -> Vec<JobId> {
    let queues: &[&str] = match cluster.job(preemptor).spec.queue.as_str() {
        "mid" => &["low"],
        _ => &["low", "mid"],
    };
    let jobs = cluster.state().jobs();
    let jobs = jobs.filter(|job| queues.contains(&job.spec.queue.as_str()));
    jobs.map(|job| job.id).collect()
}

/// True if the preemptor would fit on the node of a victim if only the other victims ended.
fn fits_beside(
    cluster: &Cluster,
    preemptor: JobId,
    victim: TaskId,
    all: &BTreeSet<TaskId>,
) -> bool {
    let state = cluster.state();
    let node = state.task(victim).unwrap().1.attempt().unwrap().node;
    let capacity = state.node(node).unwrap().capacity();
    let size = |job: &Job| match job.spec.placement().exclusive {
        true => Resources {
            cpu: capacity.cpu,
            memory: capacity.memory,
            ..job.spec.resources
        },
        false => job.spec.resources,
    };
    let tasks = state.tasks_on(node);
    let staying = tasks.filter(|(_, task)| task.id == victim || !all.contains(&task.id));
    let needed = size(cluster.job(preemptor));
    capacity.fits(&staying.fold(needed, |sum, (job, _)| sum.plus(&size(job))))
}
