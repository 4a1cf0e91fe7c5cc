//! Properties of the scheduler, with the real state machine in virtual time.
//!
//! A case is a seed. In the environment, `CASES=10000` runs more, `SEED=7` one.
#![allow(clippy::unwrap_used, reason = "tests")]

mod attempt_plan;
mod availability;
mod backfill;
mod cluster;
mod confinement;
mod decay;
mod fair_share;
mod node_resources;
mod original;
mod plans;
mod preemption;
mod prefetch;
mod scenario;
mod starvation;
mod why;

use simulation::rng::Rng;

/// Runs a property with a generator for each seed.
fn for_each_case(cases: u64, property: impl Fn(&mut Rng) + Sync) {
    simulation::seeds::for_each_seed("scheduler", cases, |seed| {
        property(&mut Rng::new(seed));
        Ok(())
    });
}
