//! Preemption takes no more than it needs, starts the job that it is for, and comes to an end.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::cluster::policy::QuotaExceededAction;
use model::{JobId, Millis};
use simulation::rng::Rng;

use crate::cluster::{Cluster, ENDLESS, POLICIES, minutes};
use crate::{for_each_case, scenario};

const GRACE_PERIOD_MAX: Millis = Millis::seconds(30);

/// Each node has one model of GPU. With several, a job that names one preempts the users of all.
#[test]
fn preemptor_starts_and_every_victim_was_needed() {
    for_each_case(200, |rng| preempt_once(rng, false));
    for_each_case(200, |rng| preempt_once(rng, true));
    // A gang among the victims frees more nodes than it was selected for.
    preempt_once(&mut Rng::new(2790), false);
}

/// With `has_one_program`, the other ranks of each gang only wait for the first.
fn preempt_once(rng: &mut Rng, has_one_program: bool) {
    let mut cluster = full_cluster(rng, has_one_program);
    let mut spec = scenario::request(rng);
    spec.queue = rng.choose(["mid", "default", "top"]).into();
    let preemptor = cluster.submit("ada", spec, ENDLESS);
    let before = cluster.clone();
    let fits_without = |jobs: &[JobId]| {
        let mut emptied = before.clone();
        emptied.cancel(jobs);
        emptied.can_place(preemptor.task())
    };
    let allowed = allowed_victims(&cluster, preemptor);
    let (fits, can_start) = (cluster.can_place(preemptor.task()), fits_without(&allowed));

    let preemptions = cluster.schedule().preemptions;
    let victims: BTreeSet<_> = preemptions.iter().map(|it| it.attempt.task).collect();
    assert_eq!(!victims.is_empty(), can_start && !fits, "{victims:?}");
    let jobs = BTreeSet::from_iter(victims.iter().map(|victim| victim.job));
    for job in &jobs {
        assert!(allowed.contains(job));
        let ranks = victims.iter().filter(|victim| victim.job == *job);
        let programs = if has_one_program {
            1
        } else {
            cluster.job(*job).spec.width()
        };
        assert!(
            ranks.map(|rank| rank.index).eq(0..programs),
            "a gang stops at once"
        );
        let others = Vec::from_iter(jobs.iter().copied().filter(|other| other != job));
        assert!(
            !fits_without(&others),
            "{job} of {victims:?} was not needed"
        );
    }

    let limit = cluster.now().plus(GRACE_PERIOD_MAX);
    while cluster.now() < limit && !cluster.starts.contains_key(&preemptor) {
        cluster.advance(limit.min(cluster.now().plus(Millis::seconds(7))));
        let mut further = cluster.schedule().preemptions;
        further.retain(|preemption| preemption.by == Some(preemptor));
        assert!(further.is_empty(), "{further:?} after {victims:?}");
    }
    assert_eq!(cluster.starts.contains_key(&preemptor), can_start);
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
fn full_cluster(rng: &mut Rng, has_one_program: bool) -> Cluster {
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
        if has_one_program && spec.width() > 1 {
            Arc::make_mut(spec.placement.as_mut().unwrap()).first_node_only = true;
        }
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
