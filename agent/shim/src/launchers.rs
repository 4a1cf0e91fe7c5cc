//! Starts `mpirun` or `torchrun` with the defaults that suit its real arguments (ADR 55).

mod comparison;
pub(crate) mod options;
#[cfg(test)]
mod tests;

use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use shim::launcher::{self, Launcher};
use shim::step::torchrun_variables;

use self::options::Options;
use crate::steps::hosts::Hosts;
use crate::variables::{is_default, number, variable};

/// Open MPI 5 cannot use the PMI of `srun`, and each task would be a world of its own. With this
/// variable, which Open MPI 4 ignores, it fails and prints the value.
pub(crate) const OPEN_MPI_GUARD: (&str, &str) =
    ("OMPI_MCA_part", "START_OPEN_MPI_WITH_mpirun_NOT_WITH_srun");

/// Executes `file` again. `argv` is the command line of the process that has loaded the library.
pub(crate) fn start(file: &OsStr, argv: &[OsString]) -> io::Result<u8> {
    let (kind, position) = launcher::find(argv.iter().map(|word| word.as_bytes()))
        .ok_or(io::ErrorKind::InvalidInput)?;
    // The kernel has put the interpreter before the name of a script.
    let first = if argv[position] == file { position } else { 0 };
    let mut command = Command::new(std::path::Path::new(".").join(file));
    command.arg0(&argv[first]).args(&argv[first + 1..]);

    let list = std::env::var_os("LD_PRELOAD").unwrap_or_default();
    match &Vec::from_iter(launcher::other_libraries(list.as_bytes())).join(&b':')[..] {
        [] => command.env_remove("LD_PRELOAD"),
        others => command.env("LD_PRELOAD", OsStr::from_bytes(others)),
    };
    let args = argv[position + 1..]
        .iter()
        .map(|word| word.to_str().unwrap_or_default());
    adapt(&mut command, kind, &Vec::from_iter(args))?;
    Err(command.exec())
}

fn adapt(command: &mut Command, kind: Launcher, args: &[&str]) -> io::Result<()> {
    match kind {
        Launcher::Mpirun => mpirun(command, args),
        Launcher::Torchrun => torchrun(command, args)?,
        Launcher::Container => {
            let mut words = args.iter().flat_map(|arg| arg.split_whitespace());
            if options::asks_for_one_node(&Vec::from_iter(words.clone())) {
                torchrun(command, &["--standalone"])?;
            } else if let Some(kind) = words.find_map(|word| launcher::named(word.as_bytes())) {
                adapt(
                    command,
                    kind,
                    &Vec::from_iter(words.filter(|word| *word != "\\")),
                )?;
            }
        }
    }
    Ok(())
}

fn mpirun(command: &mut Command, args: &[&str]) {
    let options = Options::before_program(args);
    if variable(OPEN_MPI_GUARD.0).as_deref() == Some(OPEN_MPI_GUARD.1) {
        command.env_remove(OPEN_MPI_GUARD.0);
    }
    // Open MPI refuses to start with lists of both kinds.
    if args.iter().any(|arg| arg.ends_with("_if_include"))
        || names().any(|name| name.ends_with("_if_include"))
    {
        remove_defaults(command, |name| name.ends_with("_if_exclude"));
    }
    if variable(shim::EACH_NODE_VARIABLE).is_none() {
        let nodes = number("GO_NODE_COUNT").unwrap_or(1);
        if is_default("OMP_NUM_THREADS") && !options.is_one_process_per_node(nodes) {
            command.env(
                "OMP_NUM_THREADS",
                variable("SLURM_CPUS_PER_TASK").unwrap_or("1".into()),
            );
        }
    } else if !options.names_hosts() {
        if is_default("HYDRA_HOST_FILE") && comparison::is_only_mpirun().unwrap_or(false) {
            return;
        }
        for end in ["_if_exclude", "_hostfile", "_HOST_FILE"] {
            remove_defaults(command, |name| name.ends_with(end));
        }
        notice("each node runs its own mpirun. For a single one, submit with --first-node-only");
    }
}

fn torchrun(command: &mut Command, args: &[&str]) -> io::Result<()> {
    let options = Options::before_program(args);
    let nodes = variable("PET_NNODES");
    if options.is_torchrun_alone(nodes.as_deref()) || number("PET_STANDALONE") == Some(1) {
        remove_defaults(command, |name| name.starts_with("PET_"));
        // Those of `srun` are not in `GO_DEFAULTS`.
        command.env_remove("PET_NNODES").env_remove("PET_NODE_RANK");
        if variable("SLURM_STEP_ID").is_some() {
            command.env_remove("PET_MASTER_ADDR");
        }
        return Ok(());
    }
    if nodes.is_some()
        || variable(shim::EACH_NODE_VARIABLE).is_none()
        || variable("SLURM_STEP_ID").is_some()
    {
        return Ok(());
    }
    if options.torchrun_nodes().is_none() {
        // A script that has unset the default wants no other nodes.
        if variable("GO_DEFAULTS").is_some_and(|defaults| defaults.contains("PET_NNODES=")) {
            return Ok(());
        }
        if !comparison::is_same_on_all_nodes(args)? {
            notice(
                "each torchrun trains alone, because the nodes do not start it in the same way. \
                 To train together, pass --nnodes $GO_NODE_COUNT",
            );
            return Ok(());
        }
        // A program that selects its data by these was meant to train alone.
        command.env_remove("GO_RANK").env_remove("GO_TASK_ID");
        notice("torchrun trains on all nodes, without GO_RANK. To train alone, pass --standalone");
    }
    if let Ok(hosts) = Hosts::of_job() {
        let job = number("GO_JOB_ID").unwrap_or(0);
        let defaults =
            torchrun_variables(hosts.all.len(), hosts.own, &hosts.all[0].address, (job, 0));
        command.envs(
            defaults
                .into_iter()
                .filter(|(name, _)| variable(name).is_none()),
        );
    }
    Ok(())
}

fn remove_defaults(command: &mut Command, matches: impl Fn(&str) -> bool) {
    for name in names().filter(|name| matches(name) && is_default(name)) {
        command.env_remove(name);
    }
}

fn names() -> impl Iterator<Item = String> {
    std::env::vars_os().filter_map(|(name, _)| name.into_string().ok())
}

fn notice(text: &str) {
    let _ = writeln!(io::stderr(), "godocker: {text}");
}
