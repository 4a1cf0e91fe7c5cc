//! `srun` inside a job: runs a step of one or more processes on the job's node.

use std::collections::BTreeMap;
use std::ffi::{CStr, OsString};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Pid, Signal, WaitOptions, set_parent_process_death_signal, wait};
use rustix::thread::set_name;

use super::options::Options;
use super::{step_cpus, variable};
use crate::attempt::process_exit;
use crate::{FAILED, exec_error, kernel};

/// Process name of a step that passes signals on to its tasks.
pub(super) const NAME_RUNNING: &CStr = c"srun";
/// Process name of a step that waits for CPUs. It gets no signals for steps, but that of a cancel.
const NAME_PENDING: &CStr = c"srun-pending";
/// Widest padding in a file name pattern, as in Slurm.
const PADDING_MAX: usize = 10;

/// One process of a step.
#[derive(Clone, Copy)]
struct Task {
    step: u64,
    rank: usize,
    /// Number of processes in the step.
    count: usize,
}

/// The processes that `srun` has started. It may have inherited others, such as the `tee` of
/// `srun … > >(tee log)`, which ends only after `srun`.
#[derive(Default)]
struct Children {
    tasks: Vec<Pid>,
    /// The processes of [`labelled`].
    labellers: Vec<Pid>,
}

/// Runs the step, and returns the highest exit code of its processes.
pub(super) fn run(args: &[OsString]) -> io::Result<u8> {
    set_name(NAME_PENDING)?;
    let options = Options::parse(args)?;
    check_supported(&options)?;
    if let Some(dir) = options.get("chdir") {
        let entered = std::env::set_current_dir(dir);
        entered.map_err(|error| io::Error::other(format!("--chdir {dir}: {error}")))?;
    }
    let of_job = |name| variable(name).and_then(|count| count.parse().ok());
    let count = options.count("ntasks")?;
    let count = count.or(options.count("ntasks-per-node")?);
    let count = count.or(of_job("SLURM_NTASKS")).unwrap_or(1);
    let cpus = options.count("cpus-per-task")?;
    let cpus = cpus.or(of_job("SLURM_CPUS_PER_TASK")).unwrap_or(1);
    let (cpus, total) = (cpus.saturating_mul(count), of_job("GO_CPUS").unwrap_or(1));
    if cpus > total && !options.has("overcommit") {
        let remedy = "request more with sbatch -n and -c, or add --overcommit";
        let message = format!("the step needs {cpus} CPUs, the job has {total}: {remedy}");
        return Err(io::Error::other(message));
    }
    // A step inside a step uses the CPUs of the outer one.
    let shares_cpus = options.has("overlap") || variable("SLURM_STEP_ID").is_some();
    let step = step_cpus::wait(if shares_cpus { 0 } else { cpus.min(total) }, total)?;
    let signals = kernel::Signals::block_all()?;
    set_name(NAME_RUNNING)?;
    let (mut files, mut children) = (OutputFiles::default(), Children::default());
    for rank in 0..count {
        let step = step.id;
        let task = Task { step, rank, count };
        let pid = start(&options, task, &mut files, &mut children.labellers)?;
        children.tasks.push(pid);
    }
    supervise(children, &signals, options.has("kill-on-bad-exit"))
}

fn check_supported(options: &Options) -> io::Result<()> {
    let problem = if !matches!(options.get("nodes"), None | Some("1" | "1-1")) {
        "--nodes: a step runs on one node; submit with `goctl submit --nodes` for several"
    } else if !matches!(options.get("mpi"), None | Some("none")) {
        "--mpi: srun provides no PMI; start MPI programs with mpiexec"
    } else if options
        .get("export")
        .is_some_and(|it| it.split(',').next() != Some("ALL"))
    {
        "--export: a step has the environment of the job; use ALL, or ALL,NAME=VALUE"
    } else {
        return Ok(());
    };
    Err(io::Error::other(problem))
}

fn start(
    options: &Options,
    task: Task,
    files: &mut OutputFiles,
    labellers: &mut Vec<Pid>,
) -> io::Result<Pid> {
    let (program, args) = (&options.argv[0], &options.argv[1..]);
    let mut command = Command::new(program);
    command.args(args).envs(task.variables(options));
    match options.get("input") {
        Some("none") => command.stdin(File::open("/dev/null")?),
        Some(pattern) if pattern != "all" => command.stdin(open_input(&task.expand(pattern))?),
        // The processes cannot all read the same input.
        _ if task.rank > 0 => command.stdin(File::open("/dev/null")?),
        _ => &mut command,
    };
    let (output, error) = (options.get("output"), options.get("error"));
    let mut stream = |pattern: Option<&str>, own: &dyn AsFd| {
        let file = match pattern {
            Some(pattern) => files.open(task.expand(pattern), options)?,
            None => own.as_fd().try_clone_to_owned()?,
        };
        match options.has("label") {
            true => labelled(file, task.rank, labellers),
            false => Ok(file),
        }
    };
    command.stdout(stream(output, &io::stdout())?);
    command.stderr(stream(error.or(output), &io::stderr())?);
    kernel::fork(move || {
        let prepared = set_parent_process_death_signal(Some(Signal::KILL));
        if prepared.is_err() || kernel::unblock_signals().is_err() {
            return FAILED;
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let (code, reason) = exec_error::of(program, &command.exec(), &path);
        let _ = writeln!(io::stderr(), "srun: error: {reason}");
        code
    })
}

fn open_input(path: &str) -> io::Result<File> {
    File::open(path).map_err(|error| io::Error::other(format!("--input {path}: {error}")))
}

/// Passes signals on to the tasks, until all `children` have exited.
fn supervise(
    mut children: Children,
    signals: &kernel::Signals,
    stop_early: bool,
) -> io::Result<u8> {
    let signal_all = |tasks: &[Pid], signal| {
        for task in tasks {
            kernel::kill(task.as_raw_pid(), signal);
        }
    };
    let mut highest = 0;
    while !(children.tasks.is_empty() && children.labellers.is_empty()) {
        match wait(WaitOptions::NOHANG)? {
            Some((pid, status)) if children.tasks.contains(&pid) => {
                children.tasks.retain(|task| *task != pid);
                let code = process_exit(status).code;
                if stop_early && highest == 0 && code > 0 {
                    signal_all(&children.tasks, libc::SIGTERM);
                }
                highest = code.max(highest);
            }
            Some((pid, _)) => children.labellers.retain(|labeller| *labeller != pid),
            None => match signals.next()?.number {
                libc::SIGCHLD | libc::SIGPIPE => {}
                signal => signal_all(&children.tasks, signal),
            },
        }
    }
    Ok(highest)
}

/// Returns a pipe whose lines a child process copies to `target`, each with the rank before it.
fn labelled(target: OwnedFd, rank: usize, labellers: &mut Vec<Pid>) -> io::Result<OwnedFd> {
    let (reader, writer) = io::pipe()?;
    let pid = kernel::fork(move || {
        let moved = rustix::stdio::dup2_stdin(reader).and(rustix::stdio::dup2_stdout(target));
        // Otherwise it would hold the other end of its own pipe open.
        kernel::close_other_files();
        let copy = |line: io::Result<Vec<u8>>| {
            io::stdout().write_all(&[format!("{rank}: ").as_bytes(), &line?, b"\n"].concat())
        };
        let copied = BufReader::new(io::stdin()).split(b'\n').try_for_each(copy);
        u8::from(moved.is_err() || copied.is_err())
    })?;
    labellers.push(pid);
    Ok(writer.into())
}

/// The output files of a step by path. Several tasks may write to the same one.
#[derive(Default)]
struct OutputFiles(BTreeMap<String, File>);

impl OutputFiles {
    fn open(&mut self, path: String, options: &Options) -> io::Result<OwnedFd> {
        if let Some(file) = self.0.get(&path) {
            return Ok(file.try_clone()?.into());
        }
        let name = if path == "none" { "/dev/null" } else { &path };
        let file = File::options().append(true).create(true).open(name);
        let file =
            file.map_err(|error| io::Error::other(format!("cannot open {path}: {error}")))?;
        let mode = options.get("open-mode").map(String::from);
        let appends = mode.or_else(|| variable("SLURM_OPEN_MODE"));
        if !appends.is_some_and(|mode| mode.starts_with('a')) && file.metadata()?.is_file() {
            file.set_len(0)?;
        }
        self.0.insert(path, file.try_clone()?);
        Ok(file.into())
    }
}

impl Task {
    fn variables(self, options: &Options) -> Vec<(String, String)> {
        let (step, rank, count) = (self.step.to_string(), self.rank, self.count);
        let node = variable("SLURMD_NODENAME").unwrap_or_default();
        let own = [
            ("SLURM_PROCID", rank.to_string()),
            ("SLURM_LOCALID", rank.to_string()),
            ("SLURM_NTASKS", count.to_string()),
            ("SLURM_NPROCS", count.to_string()),
            ("SLURM_TASKS_PER_NODE", count.to_string()),
            ("SLURM_STEP_NUM_TASKS", count.to_string()),
            ("SLURM_STEP_TASKS_PER_NODE", count.to_string()),
            ("SLURM_STEP_NUM_NODES", "1".into()),
            ("SLURM_STEP_NODELIST", node),
            ("SLURM_STEP_ID", step.clone()),
            ("SLURM_STEPID", step),
        ];
        let cpus = options.get("cpus-per-task");
        let cpus = cpus.map(|cpus| ("SLURM_CPUS_PER_TASK", cpus));
        let exported = options.get("export").unwrap_or_default().split(',');
        let given = exported.filter_map(|it| it.split_once('=')).chain(cpus);
        let all = given.map(|(name, value)| (name, value.into())).chain(own);
        all.map(|(name, value)| (name.into(), value)).collect()
    }

    /// Replaces `%j`, `%3t` and the other symbols of a file name pattern.
    fn expand(self, pattern: &str) -> String {
        let (mut expanded, mut rest) = (String::new(), pattern);
        while let Some((before, after)) = rest.split_once('%') {
            let symbol = after.trim_start_matches(|c: char| c.is_ascii_digit());
            let width = after[..after.len() - symbol.len()].parse().unwrap_or(0);
            let (width, mut symbol) = (PADDING_MAX.min(width), symbol.chars());
            let (text, unread) = match symbol.next().and_then(|symbol| self.value(symbol)) {
                Some(value) => (format!("{value:0>width$}"), symbol.as_str()),
                None => ("%".into(), after),
            };
            expanded.extend([before, &text]);
            rest = unread;
        }
        expanded + rest
    }

    fn value(self, symbol: char) -> Option<String> {
        let job = || variable("SLURM_JOB_ID");
        match symbol {
            '%' => Some("%".into()),
            't' => Some(self.rank.to_string()),
            's' => Some(self.step.to_string()),
            'n' => variable("SLURM_NODEID"),
            'j' => job(),
            'J' => job().map(|job| format!("{job}.{}", self.step)),
            'A' => variable("SLURM_ARRAY_JOB_ID").or_else(job),
            'a' => variable("GO_TASK_ID"),
            'N' => variable("SLURMD_NODENAME"),
            'u' => variable("SLURM_JOB_USER"),
            'x' => variable("SLURM_JOB_NAME"),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_is_expanded_once() {
        let task = Task {
            step: 4,
            rank: 12,
            count: 20,
        };
        assert_eq!(task.expand("é%s_%3t_%%t_%z_%"), "é4_012_%t_%z_%");
        assert_eq!(task.expand("%999t"), "0000000012");
    }
}
