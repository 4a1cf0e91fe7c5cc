//! What holds for every plan, on random clusters with every feature.

use std::collections::{BTreeMap, BTreeSet};

use model::command::CommitPlan;
use model::{Bytes, JobId, NodeId, Resources, State};
use simulation::invariants::reload;

use crate::cluster::{Cluster, ENDLESS, minutes, spec};
use crate::{for_each_case, scenario};

#[test]
fn plans_are_accepted_and_overcommit_nothing() {
    for_each_case(60, |rng| {
        let mut cluster = scenario::cluster(rng);
        for _ in 0..50 {
            scenario::step(rng, &mut cluster);
            let plan = cluster.schedule();
            check_placements(&cluster, &plan);
            for node in cluster.workers() {
                check_node(&cluster, node);
            }
            check_licenses(cluster.state());
        }
    });
}

#[test]
fn used_scheduler_new_scheduler_and_new_leader_plan_the_same() {
    for_each_case(60, |rng| {
        let mut cluster = scenario::cluster(rng);
        for _ in 0..50 {
            scenario::step(rng, &mut cluster);
            if rng.chance(20) {
                continue;
            }
            let plan = cluster.plan();
            assert_eq!(plan, cluster.fresh_plan(cluster.state()));
            if rng.chance(20) {
                assert_eq!(plan, cluster.fresh_plan(&reload(cluster.state()).unwrap()));
            }
            // A proposal can be lost.
            if rng.chance(80) {
                cluster.commit(plan);
            }
        }
    });
}

#[test]
fn without_backfill_nothing_that_fits_stays_pending() {
    for_each_case(40, |rng| {
        let mut cluster = scenario::cluster(rng);
        cluster.set_scheduler(|policy| policy.backfill_depth = 0);
        for _ in 0..30 {
            scenario::step(rng, &mut cluster);
            cluster.schedule();
            // A job that waits for its victims holds resources at any depth.
            if cluster.has_stopping_attempts() || rng.chance(80) {
                continue;
            }
            let state = cluster.state();
            for job in state.jobs() {
                let mut tasks = state.placeable_tasks(job);
                let task = match job.is_gang() {
                    true => tasks
                        .all(|task| !cluster.is_in_backoff(task))
                        .then(|| job.id.task()),
                    false => tasks.find(|task| !cluster.is_in_backoff(*task)),
                };
                let fits = task.is_some_and(|task| cluster.can_place(task));
                assert!(!fits, "{task:?} fits: {:?}", job.spec);
            }
        }
    });
}

#[test]
fn job_behind_thousands_of_blocked_classes_starts() {
    let mut cluster = Cluster::new();
    cluster.add_node(4, 8, &[]);
    let mut running = spec(3, 1);
    running.time_limit = Some(minutes(60));
    cluster.submit("ada", running, ENDLESS);
    cluster.schedule();
    let blocked = (0..3_000).map(|class| {
        let mut spec = spec(4, 1);
        spec.resources.memory = Bytes::mebi(1_000 + class);
        spec
    });
    cluster
        .try_submit("ada", blocked.collect(), ENDLESS)
        .unwrap();
    let mut short = spec(1, 1);
    (short.time_limit, short.nice) = (Some(minutes(60)), 1_000);
    let short = cluster.submit("ada", short, ENDLESS);
    cluster.schedule();
    assert!(cluster.starts.keys().eq(&[JobId(1), short]));
}

/// Labels, reservations and gangs.
fn check_placements(cluster: &Cluster, plan: &CommitPlan) {
    let (state, now) = (cluster.state(), cluster.now());
    let mut nodes_of: BTreeMap<JobId, BTreeSet<NodeId>> = BTreeMap::new();
    for placement in &plan.placements {
        let (job, node) = (cluster.job(placement.task.job), placement.node);
        nodes_of.entry(job.id).or_default().insert(node);
        let rack = state.node(node).unwrap().labels.get("rack");
        for selector in &job.spec.placement().required {
            let is_named = |rack| selector.values.is_empty() || selector.values.contains(rack);
            assert_ne!(
                rack.is_some_and(is_named),
                selector.negated,
                "{placement:?}"
            );
        }
        let length = job.spec.time_limit.unwrap_or(ENDLESS);
        let end = now.plus(length).plus(job.spec.grace_period);
        assert!(placement.deadline.is_none_or(|deadline| end <= deadline));
        for reservation in state.reservations() {
            let is_apart = (reservation.nodes.as_ref()).is_some_and(|it| !it.contains(&node))
                || reservation.access.users.contains(&job.owner)
                || end <= reservation.starts_at
                || reservation.ends_at <= now;
            assert!(is_apart, "{placement:?} runs into {reservation:?}");
        }
    }
    for (id, nodes) in nodes_of {
        let gang = cluster.job(id).spec.placement().nodes;
        assert!(gang.is_none_or(|width| nodes.len() == width as usize));
    }
}

/// Capacity, GPUs, exclusive use, and the deadline of a drain.
fn check_node(cluster: &Cluster, id: NodeId) {
    let (state, mut sum, mut gpus) = (cluster.state(), Resources::default(), BTreeSet::new());
    let node = state.node(id).unwrap();
    let is_past_deadline = node.drain_deadline.is_some_and(|it| it <= cluster.now());
    for (job, task) in state.tasks_on(id) {
        sum = sum.plus(&job.spec.resources);
        let is_alone = state.tasks_on(id).count() == 1;
        assert!(is_alone || !job.spec.placement().exclusive, "{}", task.id);
        assert!(!is_past_deadline || job.is_stopping(task), "{}", task.id);
        let ids = &task.attempt().unwrap().gpus;
        assert_eq!(ids.len(), job.spec.resources.gpus as usize);
        for gpu in node.info.gpus.iter().filter(|gpu| ids.contains(&gpu.id)) {
            assert!(gpus.insert(&gpu.id), "GPU {} is shared", gpu.id);
            assert!(["", gpu.model.as_str()].contains(&job.spec.gpu_model.as_str()));
        }
    }
    assert!(node.capacity().fits(&sum), "node {id} runs {sum}");
}

fn check_licenses(state: &State) {
    for (name, total) in &state.policy().jobs.licenses {
        let placed = state.tasks().filter(|(_, task)| task.attempt().is_some());
        let used = placed.filter_map(|(job, _)| job.spec.licenses.get(name));
        assert!(used.sum::<u32>() <= *total);
    }
}
