//! Finds where to start if steps wait for each other.

use std::collections::{BTreeMap, BTreeSet};

use model::JobId;

/// Returns steps that wait for each other and for no other step. `awaited` has the steps that each
/// one waits for; those that are no key do not count.
pub(super) fn first_cycle(awaited: &BTreeMap<JobId, Vec<JobId>>) -> BTreeSet<JobId> {
    let mut followers = BTreeMap::<JobId, Vec<JobId>>::new();
    for (step, others) in awaited {
        for other in others {
            followers.entry(*other).or_default().push(*step);
        }
    }
    // If the last start waited for a step outside its cycle, an earlier search would have found it.
    let mut searched = BTreeSet::new();
    let mut last_start = None;
    for step in awaited.keys() {
        if !searched.contains(step) {
            add_reachable(*step, &followers, &mut searched);
            last_start = Some(*step);
        }
    }
    let mut cycle = BTreeSet::new();
    if let Some(start) = last_start {
        add_reachable(start, awaited, &mut cycle);
    }
    cycle.retain(|step| awaited.contains_key(step));
    cycle
}

/// Adds `start` and all steps to which `edges` lead from it. It stops at those that `found` has.
pub(super) fn add_reachable(
    start: JobId,
    edges: &BTreeMap<JobId, Vec<JobId>>,
    found: &mut BTreeSet<JobId>,
) {
    let mut unvisited = vec![start];
    while let Some(step) = unvisited.pop() {
        if found.insert(step) {
            unvisited.extend(edges.get(&step).into_iter().flatten());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_cycle_waits_for_nothing_else() {
        // One step waits for a cycle, which waits for another. The sixth step is already decided.
        let edges: [&[usize]; 5] = [&[1], &[2], &[1, 3], &[4], &[3, 5]];
        let mut ids = [1, 2, 3, 4, 5, 6].map(JobId);
        for seed in 0..100 {
            fastrand::Rng::with_seed(seed).shuffle(&mut ids);
            let mut awaited = BTreeMap::new();
            for (step, others) in ids.iter().zip(edges) {
                awaited.insert(*step, others.iter().map(|at| ids[*at]).collect());
            }
            assert_eq!(first_cycle(&awaited), [ids[3], ids[4]].into(), "{ids:?}");
        }
    }
}
