//! A large job starts under any stream of small ones, and without backfill it does not.

use model::jobs::spec::JobSpec;
use model::projects::quota::Quota;
use model::{Bytes, JobId, MilliCpus, Millis};
use simulation::rng::Rng;

use crate::cluster::{Cluster, POLICIES, START, minutes, placement, spec};
use crate::for_each_case;

const NODES: u32 = 2;
const MAX_WAIT: Millis = minutes(30);
const RUNTIME_MAX: Millis = minutes(20);
/// Small jobs in the queue, each in a class of its own. They are more than the depth of backfill.
const BACKLOG: usize = 4;

/// Who submits the small jobs.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Stream {
    SameUser,
    FreshUsers,
    HigherProject,
    /// Their queue may preempt a third one, but not that of the large job.
    HigherQueue,
}

/// What the large job needs all of.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Large {
    Node,
    Exclusive,
    Gang,
    Licenses,
    ProjectQuota,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    stream: Stream,
    large: Large,
    has_time_limits: bool,
    /// The size of each node.
    cpus: u32,
    assumed_time_limit: Millis,
}

#[test]
fn large_job_starts_under_any_stream_of_small_jobs() {
    for_each_case(1, |rng| {
        for case in Case::all(rng) {
            let depth = rng.choose([1, 2]);
            assert!(starts(rng, case, depth), "{case:?} at depth {depth}");
        }
    });
}

#[test]
fn large_job_starts_although_attempts_outlast_the_assumed_time_limit() {
    for_each_case(4, |rng| {
        let case = Case {
            stream: Stream::HigherProject,
            large: Large::Node,
            has_time_limits: false,
            cpus: 16,
            assumed_time_limit: minutes(2),
        };
        assert!(starts(rng, case, 1));
    });
}

#[test]
fn large_job_starves_without_backfill() {
    for_each_case(1, |rng| {
        for case in Case::all(rng) {
            assert!(!starts(rng, case, 0), "{case:?}");
        }
    });
}

/// True if the large job starts within `max_wait` and the time to empty its nodes.
fn starts(rng: &mut Rng, case: Case, depth: u32) -> bool {
    let mut cluster = case.cluster();
    cluster.set_scheduler(|policy| {
        policy.kind = rng.pick(&POLICIES).unwrap();
        (policy.backfill_depth, policy.max_wait) = (depth, MAX_WAIT);
        policy.assumed_time_limit = case.assumed_time_limit;
    });
    // The owner of the large job has past usage, which puts it behind all others.
    cluster.submit("ada", spec(1, 1), minutes(1));
    cluster.run_until(START.plus(minutes(1)), |_| false);
    case.fill(rng, &mut cluster, None);
    let large = cluster.submit("ada", case.large_job(), minutes(1));
    // If attempts outlast the assumed time limit, the hold moves between the nodes until the job
    // has waited for four of their runtimes.
    let is_outlasted = case.assumed_time_limit < RUNTIME_MAX;
    let is_moving = is_outlasted && !case.has_time_limits;
    let emptying = RUNTIME_MAX.0 * if is_moving { 4 } else { 1 };
    let limit = cluster.now().plus(MAX_WAIT).plus(Millis(emptying));
    while cluster.now() < limit && !cluster.starts.contains_key(&large) {
        cluster.advance(limit);
        case.fill(rng, &mut cluster, Some(large));
    }
    cluster.starts.contains_key(&large)
}

impl Case {
    fn all(rng: &mut Rng) -> Vec<Case> {
        use {Large::*, Stream::*};
        let mut cases = Vec::new();
        for stream in [SameUser, FreshUsers, HigherProject, HigherQueue] {
            for large in [Node, Exclusive, Gang, Licenses, ProjectQuota] {
                cases.extend([false, true].map(|has_time_limits| Case {
                    stream,
                    large,
                    has_time_limits,
                    cpus: 4,
                    assumed_time_limit: minutes(rng.choose([5, 1_440])),
                }));
            }
        }
        cases.retain(|case| (case.stream, case.large) != (HigherProject, ProjectQuota));
        cases
    }

    fn cluster(self) -> Cluster {
        let mut cluster = Cluster::new();
        for _ in 0..NODES {
            cluster.add_node(self.cpus.into(), 64, &[]);
        }
        cluster.put_project("urgent", |project| project.priority = 100);
        cluster.put_project("default", |project| {
            project.quota = Quota {
                cpu: (self.large == Large::ProjectQuota)
                    .then_some(MilliCpus(1_000 * u64::from(self.cpus))),
                ..Quota::default()
            };
        });
        cluster.put_queue("urgent", |queue| queue.priority = 100);
        cluster.put_queue("spare", |queue| queue.preemptible = true);
        cluster.set_job_policy(|policy| policy.licenses = [("matlab".into(), self.cpus)].into());
        cluster
    }

    fn large_job(self) -> JobSpec {
        let mut spec = spec(self.cpus.into(), 1);
        spec.time_limit = self.has_time_limits.then_some(RUNTIME_MAX);
        match self.large {
            Large::Node | Large::ProjectQuota => {}
            Large::Gang => placement(&mut spec).nodes = Some(NODES),
            Large::Exclusive => {
                spec.resources.cpu = MilliCpus(1_000);
                placement(&mut spec).exclusive = true;
            }
            Large::Licenses => {
                spec.resources.cpu = MilliCpus(1_000);
                spec.licenses = [("matlab".into(), self.cpus)].into();
            }
        }
        spec
    }

    /// Schedules, and submits small jobs until [`BACKLOG`] of them stay pending.
    fn fill(self, rng: &mut Rng, cluster: &mut Cluster, large: Option<JobId>) {
        loop {
            cluster.schedule();
            let pending = cluster.state().pending();
            let pending = pending.filter(|job| Some(job.id) != large).count();
            if pending >= BACKLOG {
                return;
            }
            for _ in pending..BACKLOG {
                self.submit_small_job(rng, cluster);
            }
        }
    }

    fn submit_small_job(self, rng: &mut Rng, cluster: &mut Cluster) {
        let (number, mut spec) = (cluster.state().meta().next_job, spec(1, 1));
        spec.resources.memory = Bytes::mebi(100 + number);
        spec.time_limit = self.has_time_limits.then_some(RUNTIME_MAX);
        if self.large == Large::Licenses {
            spec.licenses = [("matlab".into(), 1)].into();
        }
        let mut user = "bob".to_owned();
        match self.stream {
            Stream::SameUser => user = "ada".into(),
            Stream::FreshUsers => user = format!("user{number}"),
            Stream::HigherProject => spec.project = "urgent".into(),
            Stream::HigherQueue => spec.queue = "urgent".into(),
        }
        let half = RUNTIME_MAX.0 / 2;
        cluster.submit(&user, spec, Millis(half + rng.below(half)));
    }
}
