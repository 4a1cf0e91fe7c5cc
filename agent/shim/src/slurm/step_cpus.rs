//! Lets each `srun` of a job wait until enough of the job's CPUs are free.
//!
//! Scripts start hundreds of steps in the background and rely on that. Each CPU is a lock on a file
//! in the job's own `/dev/shm`, so the kernel frees it however `srun` ends.

use std::fs::File;
use std::io::{self, Write};
use std::time::Duration;

const FILE_PREFIX: &str = "/dev/shm/.srun-";
/// Interval in which the first waiting step looks for free CPUs.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A step that may start.
pub(super) struct Step {
    /// Its number in the job, from 0.
    pub(super) id: u64,
    _cpus: Vec<File>,
}

/// Waits until `count` of the job's `total` CPUs are free. `count` must not exceed `total`.
pub(super) fn wait(count: usize, total: usize) -> io::Result<Step> {
    let mut cpus = Vec::new();
    if count > 0 {
        // Only one step collects CPUs at a time, or two could each wait for those of the other.
        let _queue = locked("queue")?;
        let mut others = (0..total).map(open).collect::<io::Result<Vec<_>>>()?;
        loop {
            let free = others.extract_if(.., |cpu| cpu.try_lock().is_ok());
            cpus.extend(free.take(count - cpus.len()));
            if cpus.len() == count {
                break;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(Step {
        id: next_id()?,
        _cpus: cpus,
    })
}

/// The file has one byte for each step so far.
fn next_id() -> io::Result<u64> {
    let mut steps = locked("steps")?;
    let id = steps.metadata()?.len();
    steps.write_all(b".")?;
    Ok(id)
}

fn locked(name: &str) -> io::Result<File> {
    let file = open(name)?;
    file.lock()?;
    Ok(file)
}

fn open(name: impl std::fmt::Display) -> io::Result<File> {
    let path = format!("{FILE_PREFIX}{name}");
    let file = File::options().append(true).create(true).open(&path);
    file.map_err(|error| io::Error::other(format!("cannot open {path}: {error}")))
}
