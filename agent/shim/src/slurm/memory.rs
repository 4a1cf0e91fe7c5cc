//! The memory that a step requests on each of its nodes.

use std::io::{self, Write};

use super::options::Options;
use crate::variables::number;

/// The units of sizes, from KiB on.
const UNITS: [&str; 4] = ["K", "M", "G", "T"];

/// The memory request of a step, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Memory {
    option: &'static str,
    bytes: u64,
    /// What the job has on a node.
    of_job: u64,
    /// Otherwise Slurm gives a step all CPUs of its nodes, and the memory for each.
    has_only_own_cpus: bool,
}

impl Memory {
    /// `None` if the step may use all that the job has. Says so if it has asked for less.
    pub(super) fn new(options: &Options) -> io::Result<Option<Memory>> {
        let Some((option, text)) = options.last_of(&["mem", "mem-per-cpu", "mem-per-gpu"]) else {
            return Ok(None);
        };
        let of_job = number("GO_MEMORY_MAX").or(number("GO_MEMORY"));
        let known = size(text).zip(of_job).filter(|_| option != "mem-per-gpu");
        let Some((bytes, of_job)) = known else {
            writeln!(
                io::stderr(),
                "srun: --{option}={text} is not enforced, only the limit of the job: use --mem \
                 with a whole number of MiB, or with K, M, G or T"
            )?;
            return Ok(None);
        };
        let exact_options = ["exact", "exclusive", "cpus-per-task"];
        Ok((bytes > 0).then(|| Memory {
            option,
            bytes,
            of_job,
            has_only_own_cpus: exact_options.iter().any(|name| options.has(name)),
        }))
    }

    /// The limit on a node where the tasks have `cpus` of the job's `cpus_of_job`; `None` if that
    /// of the job is enough.
    pub(super) fn limit(self, cpus: usize, cpus_of_job: usize) -> io::Result<Option<u64>> {
        let for_cpus = |cpus: usize| match self.option {
            "mem" => self.bytes,
            _ => self.bytes.saturating_mul(cpus as u64),
        };
        if for_cpus(cpus) > self.of_job {
            return Err(io::Error::other(format!(
                "--{}: the step needs {}M on a node, the job has {}M: request more with \
                 sbatch --mem",
                self.option,
                for_cpus(cpus).div_ceil(1 << 20),
                self.of_job >> 20
            )));
        }
        let limit = for_cpus(if self.has_only_own_cpus {
            cpus
        } else {
            cpus_of_job
        });
        Ok((limit < self.of_job).then_some(limit))
    }
}

/// Parses `100`, which is in MiB, `2G` or `2gb`.
fn size(text: &str) -> Option<u64> {
    let upper = text.to_ascii_uppercase();
    let (digits, unit) = upper.split_at(upper.bytes().take_while(u8::is_ascii_digit).count());
    let unit = if unit.is_empty() {
        "M"
    } else {
        unit.strip_suffix('B').unwrap_or(unit)
    };
    let position = UNITS.iter().position(|known| *known == unit)?;
    Some(
        digits
            .parse::<u64>()
            .ok()?
            .saturating_mul(1 << (10 * (position + 1))),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_those_of_slurm() {
        let sizes = ["3", "3k", "3GB", "1.5G", "3B", "G"].map(size);
        assert_eq!(
            sizes,
            [
                Some(3 << 20),
                Some(3 << 10),
                Some(3 << 30),
                None,
                None,
                None
            ]
        );
    }

    #[test]
    fn step_has_memory_for_all_cpus_unless_it_names_its_own() {
        let limit = |has_only_own_cpus, cpus| {
            let memory = Memory {
                option: "mem-per-cpu",
                bytes: 10,
                of_job: 45,
                has_only_own_cpus,
            };
            memory.limit(cpus, 4).ok()
        };
        assert_eq!(limit(true, 2), Some(Some(20)));
        assert_eq!(limit(false, 2), Some(Some(40)));
        assert_eq!(limit(true, 5), None);
    }
}
