//! Runs a property for many seeds. In the environment, `CASES` sets their number, `SEED` the first.

use std::panic::{AssertUnwindSafe, catch_unwind};

use anyhow::Result;

/// Runs a property of the current test for `cases` seeds, on all cores.
///
/// # Panics
/// If it fails, with the command that replays the seed in the test program `binary`.
pub fn for_each_seed(binary: &str, cases: u64, property: impl Fn(u64) -> Result<()> + Sync) {
    let variable = |name: &str| {
        let text = std::env::var(name).ok()?;
        Some(text.parse::<u64>().expect("SEED and CASES are numbers"))
    };
    let first = variable("SEED");
    let count = variable("CASES").unwrap_or(if first.is_some() { 1 } else { cases });
    let first = first.unwrap_or(0);
    let test = std::thread::current();
    let name = test.name().filter(|it| *it != "main").unwrap_or_default();
    let threads = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
    let run = |thread: u64| {
        for seed in (first..first + count).filter(|seed| seed % threads == thread) {
            let failed = match catch_unwind(AssertUnwindSafe(|| property(seed))) {
                Ok(Ok(())) => continue,
                Ok(Err(error)) => format!("{error:#}"),
                Err(_) => "panicked (see above)".into(),
            };
            let replay_command =
                format!("SEED={seed} cargo nextest run -E 'binary({binary})' {name}");
            panic!("seed {seed}: {failed}\nreplay with: {replay_command}");
        }
    };
    std::thread::scope(|scope| {
        for thread in 0..threads {
            scope.spawn(move || run(thread));
        }
    });
}
