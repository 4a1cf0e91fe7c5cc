//! Simulates whole clusters with fault injection: see [`simulation::sim`].
//!
//! `SEED=7 STEPS=5000` in the environment runs one seed; `SEEDS=1000` runs more of them. A failure
//! prints the invariant, the seed, the command that replays it, and the end of the trace.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use simulation::sim::{Coverage, run};

/// Number of simulated clusters.
const SEEDS: u64 = 200;
/// Events per cluster before faults stop.
const STEPS: u64 = 5_000;
/// Coverage that the runs must reach together: a fault that never occurred was not tested.
const COVERAGE_MARKS: &[&str] = &[
    "a cluster was upgraded",
    "a prefetched task had its turn",
    "a prefetched task was given back",
    "a prolog failed",
    "an input was missing",
    "a rank passed the barrier",
    "a rank waited with its outputs",
    "outputs were copied",
    "an output could not be copied",
    "a failed attempt was kept for debugging",
    "an epilog ran",
    "a checkpoint came from a volume",
    "a checkpoint came from the heads",
    "an attempt was told of a missing checkpoint",
    "files were synced",
    "inputs were mounted ahead",
    "a start was prepared",
    "a job started with the results of another",
    "a further signal reached an attempt",
    "the leader knew of a grace period",
    "an agent crashed between two stages",
    "an agent crashed after it had unpacked uploads",
    "an agent crashed after it had fetched results",
    "an agent crashed after it had recorded inputs",
    "an agent crashed after it had fetched named inputs",
    "an agent crashed after it had restored a checkpoint",
    "the inputs of an earlier try were removed",
    "automatic memory grew in place",
    "automatic memory could not grow",
    "a head had no room for a blob",
    "an upload was lost",
    "a node lacked the image of a job",
    "a node gave an attempt back for its GPU",
    "the last head with a blob was not removed",
    "a schedule submitted a job",
    "a second run of a schedule was rejected",
    "an attempt was suspended",
    "an attempt could not be frozen",
    "an attempt was resumed when its CPUs became free",
    "a suspended attempt was stopped",
    "an attempt was preempted",
    "a drain reached its deadline",
    "a gang was preempted",
    "a gang lost a node",
    "a gang with one program ran on a node that was down",
    "a gang was stopped because its node was down",
    "an exclusive job lost its node",
    "a node failed during a preemption",
    "a dependency failed",
    "an array ran after its parents",
    "a container was removed externally",
    "a follower was partitioned",
    "a head became leader",
    "a new leader had no session with a node",
    "a head crashed",
    "a head received a snapshot",
    "a head was replaced",
    "a job was cancelled",
    "a leader was partitioned",
    "a leader was voted out",
    "a lease expired",
    "a node was partitioned",
    "a node was partitioned from one head",
    "a node reported that it is unhealthy",
    "a node reported that it is healthy again",
    "a job reached its time limit",
    "a proposal was duplicated",
    "a proposal was lost",
    "a session broke",
    "a task was retried",
    "a task ran with more memory",
    "an exit code was retried",
    "a user repeated an old request",
    "a user got no response",
    "an agent crashed",
    "an agent crashed between two actions",
    "an agent closed a silent session",
    "a response was lost",
    "an assignment arrived without a lease",
    "an attempt waited for the one before it",
    "an attempt was lost with its node",
    "an engine crashed with its containers",
    "an engine hung",
    "an engine failed to start containers",
    "an operator marked a job as lost",
    "a command of a deposed leader was rejected",
    "previous leases expired",
    "the clock of a follower jumped",
    "the clock of a leader jumped",
    "the clock of a node jumped",
    "the leader was replaced",
    "the next leader adopted a proposal",
];

#[test]
fn faults_break_no_invariant_and_every_job_finishes() {
    let variable = |name: &str| {
        std::env::var(name)
            .ok()
            .map(|text| text.parse::<u64>().unwrap())
    };
    let steps = variable("STEPS").unwrap_or(STEPS);
    let single_seed = variable("SEED");
    let seeds = match single_seed {
        Some(seed) => seed..seed + 1,
        None => 0..variable("SEEDS").unwrap_or(SEEDS),
    };
    let threads = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
    let all = Mutex::new(Coverage::new());
    let failed = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for thread in 0..threads {
            let (all, failed, seeds) = (&all, &failed, seeds.clone());
            scope.spawn(move || {
                for seed in seeds.filter(|seed| seed % threads == thread) {
                    if failed.load(Ordering::Relaxed) {
                        return;
                    }
                    let coverage = run_seed(seed, steps, failed);
                    let mut all = all.lock().unwrap();
                    for (mark, count) in coverage {
                        *all.entry(mark).or_default() += count;
                    }
                }
            });
        }
    });
    let all = all.into_inner().unwrap();
    println!("{all:#?}");
    // Fewer seeds need not reach every situation.
    if single_seed.is_none() && variable("SEEDS").is_none_or(|count| count >= SEEDS) {
        for mark in COVERAGE_MARKS {
            assert!(all.contains_key(mark), "it never happened that {mark}");
        }
    }
}

fn run_seed(seed: u64, steps: u64, failed: &AtomicBool) -> Coverage {
    let reason = match catch_unwind(AssertUnwindSafe(|| run(seed, steps))) {
        Ok(Ok(coverage)) => return coverage,
        Ok(Err(error)) => format!("{error:#}"),
        Err(_) => "panicked (see above)".into(),
    };
    let replay_command =
        format!("SEED={seed} STEPS={steps} cargo nextest run -p simulation --test sim");
    failed.store(true, Ordering::Relaxed);
    panic!("seed {seed}: {reason}\nreplay with: {replay_command}");
}
