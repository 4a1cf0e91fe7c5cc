//! A synthetic workload of parallel jobs.
//!
//! Few users submit most jobs, in bursts that arrive as a Poisson process. Each user has a few
//! programs, each with a usual runtime and a time limit. Sizes are powers of two.

use std::f64::consts::TAU;

use fastrand::Rng;
use model::{Bytes, Millis, Resources};

use super::{Trace, TraceJob, draw_time_limit, draw_user, from_seconds};
use crate::shape::Shape;
use crate::statistics::seconds;

const USERS: usize = 24;
const PROGRAMS_PER_USER: usize = 3;
/// The usual runtimes of programs are log-uniform between these seconds.
const USUAL_RUNTIMES: (f64, f64) = (120.0, 4.0 * 3600.0);
/// The standard deviation of the logarithm of a program's runtimes.
const RUNTIME_SIGMA: f64 = 0.4;
/// The part of the jobs that fail within their first minute.
const FAILURE_RATE: f64 = 0.1;
/// The probability that a burst has a further job.
const BURST_RATE: f64 = 0.6;
/// The probability that a size is doubled once more, up to half of the cluster.
const DOUBLING_RATE: f64 = 0.72;

/// Generates `count` jobs that request `load` times the CPU time that the cluster has while they
/// arrive.
pub fn synthetic(shape: &Shape, count: usize, load: f64, seed: u64) -> Trace {
    let mut rng = Rng::with_seed(seed);
    let programs = (0..USERS * PROGRAMS_PER_USER).map(|_| {
        let (shortest, longest) = USUAL_RUNTIMES;
        let usual = shortest * (longest / shortest).powf(rng.f64());
        (usual, draw_time_limit(&mut rng, usual))
    });
    let programs: Vec<_> = programs.collect();
    let capacity = u64::from(shape.nodes) * shape.millicpus / 1000;
    let (mut jobs, mut arrival, mut work) = (Vec::new(), 0.0, 0.0);
    while jobs.len() < count {
        let user = draw_user(&mut rng, USERS);
        let (usual, limit) = programs[user * PROGRAMS_PER_USER + rng.usize(..PROGRAMS_PER_USER)];
        let (owner, mut cpus) = (format!("user{}", user + 1), 1);
        while 4 * cpus <= capacity && rng.f64() < DOUBLING_RATE {
            cpus *= 2;
        }
        arrival += exponential(&mut rng);
        loop {
            let runtime = draw_runtime(&mut rng, usual);
            let job = TraceJob::new(Millis(0), &owner, Resources::default(), runtime);
            let mut job = job.with_cpus(cpus, Bytes(0), shape);
            job.spec.time_limit = Some(limit);
            work += job.cpus() * seconds(runtime.min(limit));
            jobs.push((arrival, job));
            if jobs.len() == count || rng.f64() >= BURST_RATE {
                break;
            }
        }
    }
    let period = work / load / capacity.max(1) as f64;
    let jobs = jobs.into_iter().map(|(time, job)| TraceJob {
        submitted: from_seconds((time / arrival * period).round()),
        ..job
    });
    Trace {
        jobs: jobs.collect(),
        ..Trace::default()
    }
}

fn draw_runtime(rng: &mut Rng, usual: f64) -> Millis {
    // The Box-Muller transform.
    let normal = (2.0 * exponential(rng)).sqrt() * (TAU * rng.f64()).cos();
    let runtime = match rng.f64() < FAILURE_RATE {
        true => 60.0 * rng.f64(),
        false => usual * (RUNTIME_SIGMA * normal).exp(),
    };
    from_seconds(runtime.ceil())
}

fn exponential(rng: &mut Rng) -> f64 {
    -(1.0 - rng.f64()).ln()
}
