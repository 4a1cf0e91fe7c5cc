//! Records the steps of a job in its directory, from which `sacct` reads them.
//!
//! A step has one line for its start, and a longer one for its end. Tabs separate its number, name,
//! nodes, CPUs and start; its end, exit code and signal; and if all tasks ran on this node, their
//! CPU time in microseconds and the peak of the largest process in bytes, or 0 if that is unknown.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::UNIX_EPOCH;

use super::step::Step;
use crate::kernel;
use crate::steps::client::Exits;
use crate::variables::variable;

const FILE: &str = ".go-steps";

pub(super) struct Record {
    start: String,
    is_local: bool,
    /// A script that ends with `exec srun` has had children before.
    earlier: (u64, u64),
}

impl Record {
    pub(super) fn start(step: &Step<'_>) -> Record {
        let shares = &step.slots.shares;
        let program = step
            .options
            .argv
            .first()
            .and_then(|path| Path::new(path).file_name()?.to_str());
        let name = step
            .options
            .get("job-name")
            .or(program)
            .unwrap_or_default()
            .replace(char::is_control, " ");
        let nodes = Vec::from_iter(
            shares
                .iter()
                .map(|share| step.hosts.all[share.position].name.as_str()),
        )
        .join(",");
        let cpus: usize = shares
            .iter()
            .map(|share| {
                if step.is_exact() {
                    share.cpus.len()
                } else {
                    step.hosts.all[share.position].cpus
                }
            })
            .sum();
        let start = format!(
            "{}\t{name:.128}\t{nodes}\t{cpus}\t{}",
            step.slots.step,
            now()
        );
        append(&start);
        Record {
            start,
            is_local: shares.iter().all(|share| share.position == step.hosts.own),
            earlier: kernel::usage_of_children(),
        }
    }

    pub(super) fn end(self, exits: &Exits, code: u8) {
        let signal = exits
            .values()
            .find(|exit| exit.code == code)
            .and_then(|exit| exit.signal)
            .unwrap_or(0);
        let mut line = format!("{}\t{}\t{code}\t{signal}", self.start, now());
        if self.is_local {
            let (cpu_micros, peak_bytes) = kernel::usage_of_children();
            let peak_bytes = if peak_bytes > self.earlier.1 {
                peak_bytes
            } else {
                0
            };
            line += &format!("\t{}\t{peak_bytes}", cpu_micros - self.earlier.0);
        }
        append(&line);
    }
}

/// A step runs also if its job has filled the directory.
fn append(line: &str) {
    if let Some(dir) = variable("SLURM_JOB_ID").and(variable("GO_JOBDIR")) {
        let file = File::options()
            .append(true)
            .create(true)
            .open(Path::new(&dir).join(FILE));
        let _ = file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()));
    }
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs())
}
