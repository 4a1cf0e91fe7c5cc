//! `srun` inside a job: runs a step of one or more processes on the job's nodes.

use std::collections::BTreeMap;
use std::ffi::{CStr, OsString};
use std::io::{self, Write};
use std::process::Command;
use std::time::Duration;

use rustix::thread::set_name;
use shim::request::ProcessExit;

use super::layout::Request;
use super::memory::Memory;
use super::options::Options;
use super::slots;
use super::step::Step;
use crate::context::Context;
use crate::kernel;
use crate::steps::client::{self, Exits, Limits};
use crate::steps::hosts::Hosts;
use crate::variables::variable;

/// Process name of a step that passes signals on to its tasks.
pub(super) const NAME_RUNNING: &CStr = c"srun";
/// Process name of a step that waits for CPUs. It gets no signals for steps, but that of a cancel.
const NAME_PENDING: &CStr = c"srun-pending";

/// Runs the step, and returns the highest exit code of its processes.
pub(crate) fn run(args: &[OsString]) -> io::Result<u8> {
    set_name(NAME_PENDING)?;
    let options = Options::parse(args)?;
    let hosts = Hosts::of_job()?;
    let request = Request::new(&options, &hosts)?;
    check_supported(&options, &request)?;
    if hosts.all.len() > 1 && options.has("constraint") {
        writeln!(
            io::stderr(),
            "srun: ignored in a step: --constraint; use --nodelist"
        )?;
    }
    let limits = Limits {
        on_failure: options.has("kill-on-bad-exit"),
        time: options.time_limit()?,
        after_first_exit: options
            .number("wait")?
            .filter(|seconds| *seconds > 0)
            .map(|seconds| Duration::from_secs(seconds as u64)),
    };
    if let Some(dir) = options.get("chdir") {
        std::env::set_current_dir(dir).context(format!("--chdir {dir}"))?;
    }
    let slots = slots::wait(&request, &hosts)?;
    let step = Step {
        options: &options,
        hosts: &hosts,
        request: &request,
        slots: &slots,
        memory: Memory::new(&options)?,
    };
    let (parts, output) = (step.parts()?, step.output()?);
    run_script(&options, "prolog")?;
    let signals = kernel::Signals::block_all()?;
    set_name(NAME_RUNNING)?;
    let record = super::record::Record::start(&step);
    let exits = client::run(&hosts, parts, output, limits, &signals)?;
    record.end(&exits, client::exit_code(&exits));
    report_failures(&step, &exits);
    run_script(&options, "epilog")?;
    Ok(client::exit_code(&exits))
}

fn check_supported(options: &Options, request: &Request) -> io::Result<()> {
    let is_other_job = |id| {
        ["SLURM_JOB_ID", "GO_JOB_ID"]
            .iter()
            .all(|name| variable(name).as_deref() != Some(id))
    };
    let problem =
        if request.tasks > 1 && !matches!(options.get("mpi"), None | Some("none" | "pmi2")) {
            "--mpi: srun provides only the PMI of MPICH; start programs of Open MPI with mpirun"
        } else if options.get("jobid").is_some_and(is_other_job) {
            "--jobid: a job cannot start steps in another job; run srun outside of it"
        } else {
            return Ok(());
        };
    Err(io::Error::other(problem))
}

/// As in Slurm, its exit code does not count.
fn run_script(options: &Options, name: &str) -> io::Result<()> {
    if let Some(path) = options.get(name).filter(|path| *path != "none") {
        Command::new(path)
            .args(&options.argv)
            .status()
            .context(format!("--{name} {path}"))?;
    }
    Ok(())
}

fn report_failures(step: &Step<'_>, exits: &Exits) {
    for share in &step.slots.shares {
        let mut failures: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for rank in &share.ranks {
            if let Some(text) = exits.get(rank).copied().and_then(describe) {
                failures.entry(text).or_default().push(*rank);
            }
        }
        for (text, ranks) in failures {
            let ranges = ranks
                .chunk_by(|one, next| one + 1 == *next)
                .map(|range| match range {
                    [first, .., last] => format!("{first}-{last}"),
                    _ => range[0].to_string(),
                });
            let noun = if ranks.len() == 1 { "task" } else { "tasks" };
            let (node, ranks) = (
                &step.hosts.all[share.position].name,
                Vec::from_iter(ranges).join(","),
            );
            let _ = writeln!(io::stderr(), "srun: error: {node}: {noun} {ranks}: {text}");
        }
    }
}

fn describe(exit: ProcessExit) -> Option<String> {
    Some(match (exit.signal.map(i32::from), exit.code) {
        // A program that cannot be executed was reported already.
        (None, 0 | 126 | 127) => return None,
        (None, code) => format!("Exited with exit code {code}"),
        (Some(libc::SIGKILL), _) => "Killed".into(),
        (Some(libc::SIGTERM), _) => "Terminated".into(),
        (Some(libc::SIGABRT), _) => "Aborted".into(),
        (Some(libc::SIGSEGV), _) => "Segmentation fault".into(),
        (Some(signal), _) => format!("Signal {signal}"),
    })
}
