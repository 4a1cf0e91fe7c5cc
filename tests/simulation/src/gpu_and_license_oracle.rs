//! Random requests for GPUs and licenses, and checks of their placements.
//!
//! Checked: a placed attempt has GPUs that its node offers, of the requested model; the placed
//! tasks use no more licenses than the policy has. `State::check` finds shared GPUs.

use anyhow::{Context, Result, ensure};
use model::jobs::spec::JobSpec;
use model::nodes::gpu::Gpu;
use model::{ChangeSet, Event, State};

use crate::rng::Rng;

/// Returns up to three GPUs of two models.
pub(crate) fn random_gpus(rng: &mut Rng) -> Vec<Gpu> {
    let gpus = (0..rng.below(4)).map(|index| Gpu {
        id: index.to_string(),
        model: rng.choose(["a100", "a10"]).into(),
        memory: Default::default(),
        overhead: Default::default(),
    });
    gpus.collect()
}

/// Lets some specs request GPUs, and licenses if the cluster has any.
pub(crate) fn add_random_requests(rng: &mut Rng, state: &State, spec: &mut JobSpec) {
    if rng.chance(20) {
        spec.resources.gpus = rng.choose([1, 1, 2]);
        spec.gpu_model = rng.choose(["", "a10"]).into();
    }
    let names = state.policy().jobs.licenses.keys();
    spec.licenses = names.map(|name| (name.clone(), 1)).collect();
}

/// Lets a spec request a share of a GPU.
pub fn request_share(spec: &mut JobSpec, gibibytes: u64) {
    spec.resources.gpu_parts = 1;
    std::sync::Arc::make_mut(spec.placement.get_or_insert_default())
        .gpu_share
        .0 = gibibytes << 30;
}

/// Checks the placements of one entry.
pub(crate) fn check(state: &State, changes: &ChangeSet) -> Result<()> {
    for event in &changes.events {
        let Event::AttemptPlaced { attempt, node, .. } = event else {
            continue;
        };
        let (job, task) = state.task(attempt.task).context("the task is missing")?;
        let node = state.node(*node).context("the node is missing")?;
        let (offered, known) = (&node.info.gpus, &node.availability);
        for id in task.attempt().iter().flat_map(|attempt| &attempt.gpus) {
            let gpu = offered.iter().find(|gpu| gpu.id == *id);
            let is_right = gpu.is_some_and(|gpu| {
                let mut words = gpu.model.split('-').chain([""]);
                words.any(|word| word == job.spec.gpu_model)
            });
            ensure!(
                !known.withheld.gpus.contains_key(id) && !known.drained_gpus.contains_key(id),
                "{attempt} has the withheld GPU {id}"
            );
            ensure!(is_right, "{attempt} has the wrong GPU {id}");
        }
        for name in job.spec.licenses.keys() {
            let placed = state.tasks().filter(|(_, task)| task.attempt().is_some());
            let used: u32 = placed
                .filter_map(|(job, _)| job.spec.licenses.get(name))
                .sum();
            let total = state.policy().jobs.licenses.get(name);
            ensure!(
                Some(&used) <= total,
                "{used} of {total:?} {name} are in use"
            );
        }
    }
    Ok(())
}
