//! Lets each `srun` of a job wait until enough of the job's CPUs and GPUs are free.
//!
//! Scripts start hundreds of steps in the background and rely on that. Each CPU and GPU is a lock
//! on a byte of a file in the job's own `/dev/shm`, so the kernel frees it however `srun` ends.

use std::fs::File;
use std::io::{self, Write};
use std::time::Duration;

use super::layout::{Request, Share};
use crate::context::Context;
use crate::kernel::{byte_owner, lock_byte};
use crate::steps::hosts::Hosts;
use crate::variables::number;

const FILE_PREFIX: &str = "/dev/shm/.srun-";
/// Interval in which the first waiting step looks for free CPUs.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What a step has until it ends.
pub(super) struct Slots {
    /// Its number in the job, from 0.
    pub(super) step: u64,
    pub(super) shares: Vec<Share>,
    _locks: [File; 3],
}

pub(super) fn wait(request: &Request, hosts: &Hosts) -> io::Result<Slots> {
    let all = Vec::from_iter(request.eligible.iter().map(|position| Share {
        position: *position,
        cpus: (0..hosts.all[*position].cpus).collect(),
        gpus: (0..number("GO_GPUS").unwrap_or(0)).collect(),
        ranks: Vec::new(),
    }));
    let mut shares = request
        .place(all.clone())
        .ok_or_else(|| request.excess(&all))?;
    let (cpus, gpus) = (open("cpus")?, open("gpus")?);
    if !request.overlaps {
        shares = acquire(request, &all, &cpus, &gpus)?;
    }
    // The file has one byte for each step so far.
    let mut steps = locked("steps")?;
    let step = steps.metadata()?.len();
    steps.write_all(b".")?;
    lock_byte(&steps, step)?;
    steps.unlock()?;
    Ok(Slots {
        step,
        shares,
        _locks: [cpus, gpus, steps],
    })
}

/// The `srun` of a running step.
pub(super) fn process_of_step(step: u64) -> io::Result<i32> {
    byte_owner(&open("steps")?, step)?
        .filter(|pid| *pid > 0)
        .ok_or_else(|| io::Error::other(format!("step {step} is not running")))
}

fn acquire(request: &Request, all: &[Share], cpus: &File, gpus: &File) -> io::Result<Vec<Share>> {
    let offset = |position: usize, index: &usize| ((position as u64) << 32) + *index as u64;
    let try_acquire = || {
        let _turn = locked("turn")?;
        let mut free = all.to_vec();
        for share in &mut free {
            for (file, indices) in [(cpus, &mut share.cpus), (gpus, &mut share.gpus)] {
                indices.retain(|index| {
                    matches!(byte_owner(file, offset(share.position, index)), Ok(None))
                });
            }
        }
        let shares = request.place(free);
        for share in shares.iter().flatten() {
            for (file, indices) in [(cpus, &share.cpus), (gpus, &share.gpus)] {
                indices
                    .iter()
                    .try_for_each(|index| lock_byte(file, offset(share.position, index)))?;
            }
        }
        io::Result::Ok(shares)
    };
    if let Some(shares) = try_acquire()? {
        return Ok(shares);
    }
    // Only one step polls at a time.
    let _queue = locked("queue")?;
    loop {
        if let Some(shares) = try_acquire()? {
            return Ok(shares);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn locked(name: &str) -> io::Result<File> {
    let file = open(name)?;
    file.lock()?;
    Ok(file)
}

fn open(name: &str) -> io::Result<File> {
    let path = format!("{FILE_PREFIX}{name}");
    File::options()
        .append(true)
        .create(true)
        .open(&path)
        .context(format!("cannot open {path}"))
}
