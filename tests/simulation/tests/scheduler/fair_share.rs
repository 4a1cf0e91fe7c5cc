//! Under constant demand, `multifactor` gives each user their part of the cluster.

use std::collections::BTreeMap;

use model::Millis;
use simulation::rng::Rng;

use crate::cluster::{Cluster, START, array, minutes, spec};
use crate::for_each_case;

const CPUS: u64 = 12;
/// The parts are the more exact, the shorter the tasks are in comparison with this.
const HALF_LIFE: Millis = minutes(360);
/// How far a user's part of the cluster may be from their share: half a task.
const TOLERANCE: f64 = 0.5 / CPUS as f64;

/// A user who always has tasks pending in a project.
#[derive(Clone, Copy)]
struct Demand {
    user: &'static str,
    project: &'static str,
}

#[test]
fn usage_converges_to_the_shares() {
    for_each_case(3, |rng| {
        let shares = [(); 2].map(|()| rng.choose([1, 2, 3, 5]));
        let cluster = cluster(&[("lab", shares[0]), ("core", shares[1])]);
        let demands = [
            demand("ada", "lab"),
            demand("bob", "lab"),
            demand("cyd", "core"),
        ];
        let lab = f64::from(shares[0]) / f64::from(shares[0] + shares[1]);
        let expected = [("ada", lab / 2.0), ("bob", lab / 2.0), ("cyd", 1.0 - lab)];
        assert_parts(&parts(rng, cluster, &demands, 4), &expected);
    });
}

#[test]
fn heavy_colleague_does_not_lower_a_users_part() {
    for_each_case(2, |rng| {
        let mut cluster = cluster(&[("lab", 1), ("core", 1)]);
        let mut heavy = spec(CPUS, 1);
        heavy.project = "lab".into();
        cluster.submit("bob", heavy, minutes(120));
        cluster.run_until(START.plus(minutes(120)), |_| false);
        // Bob has had the whole cluster until now, and has ten times the jobs of the others.
        let mut demands = vec![demand("bob", "lab"); 10];
        demands.extend([demand("ada", "lab"), demand("cyd", "core")]);
        let early = parts(rng, cluster.clone(), &demands, 0);
        assert!(early["ada"] >= 0.25 - TOLERANCE, "{early:?}");
        let expected = [("ada", 0.25), ("bob", 0.25), ("cyd", 0.5)];
        assert_parts(&parts(rng, cluster, &demands, 8), &expected);
    });
}

#[test]
fn spreading_work_over_projects_gains_nothing() {
    for_each_case(2, |rng| {
        let projects = ["one", "two", "three", "core"];
        let cluster = cluster(&projects.map(|name| (name, 1)));
        let mut demands = projects.map(|project| demand("ada", project));
        demands[3].user = "bob";
        let expected = [("ada", 0.5), ("bob", 0.5)];
        assert_parts(&parts(rng, cluster, &demands, 4), &expected);
    });
}

fn demand(user: &'static str, project: &'static str) -> Demand {
    Demand { user, project }
}

fn cluster(shares: &[(&str, u32)]) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.add_node(CPUS, 64, &[]);
    cluster.set_scheduler(|policy| policy.half_life = HALF_LIFE);
    for (name, shares) in shares {
        cluster.put_project(name, |project| project.shares = *shares);
    }
    cluster
}

/// The part of the CPU time that each user gets in six hours, after some hours of waiting.
fn parts(
    rng: &mut Rng,
    mut cluster: Cluster,
    demands: &[Demand],
    skipped_hours: u64,
) -> BTreeMap<String, f64> {
    for demand in demands {
        let mut spec = spec(1, 1);
        (spec.project, spec.array) = (demand.project.into(), array(100_000));
        cluster.submit(demand.user, spec, minutes(10 + rng.below(10)));
    }
    cluster.run_until(cluster.now().plus(minutes(60 * skipped_hours)), |_| false);
    let (length, mut parts) = (minutes(360), BTreeMap::new());
    let end = cluster.now().plus(length);
    while cluster.now() < end {
        let (since, jobs) = (cluster.now(), cluster.state().jobs());
        let running: Vec<_> = jobs
            .map(|it| (it.owner.0.clone(), it.placed_count))
            .collect();
        cluster.advance(end);
        let part = cluster.now().since(since).0 as f64 / (CPUS * length.0) as f64;
        for (user, tasks) in running {
            *parts.entry(user).or_default() += f64::from(tasks) * part;
        }
        cluster.schedule();
    }
    parts
}

#[track_caller]
fn assert_parts(parts: &BTreeMap<String, f64>, expected: &[(&str, f64)]) {
    let is_near = |(user, share): &(&str, f64)| (parts[*user] - share).abs() <= TOLERANCE;
    assert!(expected.iter().all(is_near), "{parts:?}, not {expected:?}");
}
