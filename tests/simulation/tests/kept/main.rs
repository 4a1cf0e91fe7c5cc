//! Simulates kept jobs with the real copier, reader, checks and rule for deleting: with leaders
//! that change, nodes that restart, fill up and leave, purges, damage, and a store that fails.
//!
//! Checked after each step: a wanted file that could be read before can still be read, unless a
//! fault has destroyed it. In the end, each such file is in an intact copy, or counts as lost.
#![allow(clippy::unwrap_used, reason = "tests")]

mod machines;
mod oracle;
mod world;

use std::collections::BTreeSet;
use std::sync::Mutex;

use simulation::seeds::for_each_seed;

const STEPS: usize = 120;

/// What the seeds together must have reached.
const SITUATIONS: [&str; 10] = [
    "a consumer waited for inherited results",
    "a copy was blocked",
    "a copy was damaged",
    "a copy was lost",
    "a copy was repaired",
    "a node removed results by a stored answer",
    "a removal was refused",
    "an owner removed kept files",
    "records were set aside",
    "two leaders were copying",
];

#[test]
fn last_good_copy_stays() {
    let reached = Mutex::new(BTreeSet::new());
    for_each_seed("kept", 200, |seed| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime
            .enable_time()
            .start_paused(true)
            .build()?
            .block_on(async {
                let mut world = world::World::new(seed);
                for _ in 0..STEPS {
                    Box::pin(world.step()).await?;
                }
                Box::pin(world.heal()).await?;
                reached.lock().unwrap().extend(world.reached);
                Ok(())
            })
    });
    if std::env::var("SEED").is_err() {
        assert_eq!(reached.into_inner().unwrap(), SITUATIONS.into());
    }
}
