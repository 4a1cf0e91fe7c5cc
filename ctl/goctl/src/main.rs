//! The program `goctl`: the commands of `ctl`, and those of Slurm.

use std::process::ExitCode;

fn main() -> ExitCode {
    let args = slurm::as_subcommand(std::env::args_os().collect());
    ctl::main(&args, slurm::run)
}
