//! Backfill uses holes, and does not delay the first blocked job.
//!
//! The promise is about CPUs, memory and GPUs. It does not cover quotas and licenses, which only a
//! promoted job keeps, nor nodes with several models of GPU, where a hold waits for all GPUs.

use std::sync::atomic::{AtomicU64, Ordering};

use model::jobs::spec::JobSpec;
use model::scheduling::policy::PolicyKind;
use model::{JobId, Millis};
use simulation::rng::Rng;

use crate::cluster::{Cluster, ENDLESS, minutes};
use crate::{for_each_case, scenario};

#[test]
fn backfill_never_delays_the_first_blocked_job() {
    let (cases, backfilled) = (AtomicU64::new(0), AtomicU64::new(0));
    for_each_case(100, |rng| {
        let mut cluster = scenario::nodes(rng);
        cluster.set_scheduler(|policy| {
            policy.kind = PolicyKind::Fifo;
            policy.backfill_depth = rng.choose([1, 2, 8]);
        });
        for _ in 0..rng.below(3) {
            scenario::reserve(rng, &mut cluster);
        }
        // In `alone`, no job comes later, and all before run until their time limits.
        let mut alone = cluster.clone();
        let first = loop {
            let (user, spec) = (rng.choose(scenario::USERS), limited_job(rng));
            let job = cluster.submit(user, spec.clone(), scenario::runtime(rng));
            alone.submit(user, spec, ENDLESS);
            alone.commit(cluster.schedule());
            if !cluster.starts.contains_key(&job) {
                break job;
            }
        };
        let has_started = |cluster: &Cluster| cluster.starts.contains_key(&first);
        alone.run_until(cluster.now().plus(minutes(600)), has_started);
        // No node may be large enough.
        let Some(latest) = alone.starts.get(&first).copied() else {
            return;
        };
        while !has_started(&cluster) {
            assert!(cluster.now() < latest, "job {first} is delayed");
            while cluster.state().pending().count() < 6 {
                let (user, spec) = (rng.choose(scenario::USERS), limited_job(rng));
                cluster.submit(user, spec, scenario::runtime(rng));
            }
            cluster.schedule();
            cluster.advance(latest.min(cluster.now().plus(minutes(5))));
            cluster.schedule();
        }
        let later = cluster.starts.range(JobId(first.0 + 1)..);
        let passed = later.filter(|(_, at)| **at < cluster.starts[&first]);
        backfilled.fetch_add(passed.count() as u64, Ordering::Relaxed);
        cases.fetch_add(1, Ordering::Relaxed);
    });
    let (cases, backfilled) = (cases.into_inner(), backfilled.into_inner());
    assert!(cases < 10 || backfilled > cases, "{backfilled} in {cases}");
}

fn limited_job(rng: &mut Rng) -> JobSpec {
    JobSpec {
        time_limit: Some(Millis::seconds(60 + rng.below(3_600))),
        ..scenario::request(rng)
    }
}
