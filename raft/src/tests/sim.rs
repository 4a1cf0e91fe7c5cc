//! Deterministic simulation: clusters of real heads in one thread, with virtual time and injected
//! faults that a seed determines.
//!
//! turmoil gives each head its own runtime with virtual time, and carries the datagrams. QUIC, TLS,
//! openraft, RocksDB and this package run unchanged, except for the clock and the executor of
//! blocking work ([`crate::Env`]). All randomness comes from the seed ([`rng`]).
//!
//! `SEED=7 cargo nextest run -p raft cluster_survives` runs one seed; `TRACE=1` prints its trace,
//! `TRACE=2` every datagram too. `SEEDS=1000` runs more seeds. Each seed runs in its own process,
//! because tokio's random choices depend on what the process did before.

mod clients;
mod cluster;
mod disk;
mod faults;
mod host;
mod latency;
mod network;
mod oracle;
mod rng;
mod trace;
mod world;

use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use trace::EventCounts;

/// Seeds in an ordinary run.
const SEEDS: u64 = 6;
/// Full name of the test that runs one seed.
const NAME: &str = "tests::sim::cluster_survives_injected_faults";
/// Events that at least one seed must have had: faults that never occur are not tested.
const FAULTS: [&str; 23] = [
    "clock skew",
    "retried command was already applied",
    "command retried",
    "slow disk",
    "crash at a failpoint",
    "power failure",
    "head added",
    "head killed",
    "head removed",
    "head replaced",
    "head shut down",
    "history missing after a snapshot",
    "leader crashed",
    "leadership transferred",
    "leader isolated",
    "one-way link",
    "linearizable read",
    "snapshot installed",
    "power failure of all heads",
    "unknown outcome",
    "datagrams delayed and reordered",
    "datagrams lost and duplicated",
    "network partition",
];

#[test]
fn cluster_survives_injected_faults() {
    if let Some(seed) = env_number("SEED") {
        return run_seed(seed);
    }
    let seeds = env_number("SEEDS").unwrap_or(SEEDS);
    let (next, failed, all) = (
        AtomicU64::new(0),
        AtomicBool::new(false),
        Mutex::new(EventCounts::new()),
    );
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds || failed.load(Ordering::Relaxed) {
                        return;
                    }
                    match run_in_subprocess(seed) {
                        Ok(output) => add(&mut all.lock().unwrap(), &output),
                        Err(reason) => {
                            failed.store(true, Ordering::Relaxed);
                            panic!("{reason}");
                        }
                    }
                }
            });
        }
    });
    let all = all.into_inner().unwrap();
    println!("{seeds} seeds: {all:#?}");
    for fault in FAULTS.iter().filter(|_| seeds >= SEEDS) {
        assert!(all.contains_key(*fault), "no seed had this event: {fault}");
    }
}

/// Uses two processes, so that only the seed can be the same.
#[test]
fn same_seed_gives_the_same_trace() {
    let digest = |seed: u64| {
        let output = run_in_subprocess(seed).unwrap_or_else(|reason| panic!("{reason}"));
        let line = output.lines().find_map(|line| line.strip_prefix("trace "));
        line.unwrap().to_owned()
    };
    // With this seed, the order of events once depended on the bytes of keys that were not seeded.
    let first = digest(43);
    assert_eq!(first, digest(43));
    assert_ne!(first, digest(2));
}

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

/// Runs a closure on a new thread whose randomness comes from the seed.
fn with_seed<T: Send + 'static>(seed: u64, run: impl FnOnce() -> T + Send + 'static) -> T {
    let run = move || {
        rng::seed_thread(seed);
        run()
    };
    let thread = std::thread::Builder::new().stack_size(16 << 20);
    thread.spawn(run).unwrap().join().unwrap()
}

/// Runs a seed in this process.
fn run_seed(seed: u64) {
    // Abort on a panic in any task: its result may never be awaited.
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        default_hook(info);
        std::process::abort();
    }));
    match with_seed(seed, move || cluster::run(seed)) {
        Ok(report) => {
            println!("seed {seed}: {}", report.summary);
            for (what, count) in report.events {
                println!("event {count} {what}");
            }
            println!("trace {}", report.digest);
        }
        Err(reason) => {
            println!("seed {seed}: {reason}");
            std::process::exit(1);
        }
    }
}

/// Runs a seed in its own process. Returns its output, or the reason of its failure.
fn run_in_subprocess(seed: u64) -> Result<String, String> {
    let mut program = Command::new(std::env::current_exe().unwrap());
    program.args([NAME, "--exact", "--nocapture"]);
    program.env("SEED", seed.to_string());
    let Output {
        status,
        stdout,
        stderr,
    } = program.output().unwrap();
    let output = String::from_utf8_lossy(&stdout).into_owned();
    if status.success() {
        return Ok(output);
    }
    let errors = String::from_utf8_lossy(&stderr);
    let again = format!("SEED={seed} cargo nextest run -p raft cluster_survives --no-capture");
    Err(format!(
        "{output}\n{errors}\nseed {seed} failed; run it again with: {again}"
    ))
}

/// Adds the event counts of one seed.
fn add(all: &mut EventCounts, output: &str) {
    for line in output
        .lines()
        .filter_map(|line| line.strip_prefix("event "))
    {
        let (count, what) = line.split_once(' ').unwrap();
        *all.entry(what.to_owned()).or_default() += count.parse::<u64>().unwrap();
    }
}

/// Parent directory of the simulated disks, in memory if possible: they are synced thousands of
/// times and do not have to survive a reboot.
fn tmpfs_dir() -> PathBuf {
    let memory = PathBuf::from("/dev/shm");
    if memory.is_dir() {
        memory
    } else {
        std::env::temp_dir()
    }
}
