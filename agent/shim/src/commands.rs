//! The commands inside a job, which are links to `goshim` and run as the job's user.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use crate::variables::variable;
use crate::{slurm, steps};

/// With one of these, the user has chosen a login.
const LOGIN_VARIABLES: [&str; 4] = [
    "GOCTL_CONFIG",
    "GOCTL_CONTEXT",
    "GOCTL_SERVER",
    "GOCTL_TOKEN",
];

/// Runs the command that the first word names, and returns its exit code; `None` if it names none.
pub(crate) fn run(args: &[OsString]) -> Option<u8> {
    let (program, args) = args.split_first()?;
    let name = Path::new(program).file_name()?.to_str()?;
    let words: Vec<&str> = args.iter().map(|arg| arg.to_str().unwrap_or("")).collect();
    let local = match name {
        "srun" if !matches!(words[..], ["-V" | "--version" | "-h" | "--help"]) => {
            Some(slurm::srun::run(args))
        }
        "scontrol" => slurm::scontrol(&words).map(|done| done.map(|()| 0)),
        "scancel" => slurm::scancel(&words).map(|done| done.map(|()| 0)),
        shim::REMOTE_SHELL => Some(steps::remote_shell(args)),
        _ if name == shim::CLIENT || shim::SLURM_COMMANDS.contains(&name) => None,
        _ => return None,
    };
    Some(
        local
            .unwrap_or_else(|| execute_client(name, args))
            .unwrap_or_else(|error| {
                let _ = writeln!(io::stderr(), "{name}: error: {error}");
                1
            }),
    )
}

/// Replaces this process by `goctl`.
fn execute_client(name: &str, args: &[OsString]) -> io::Result<u8> {
    let dir = std::env::current_exe()?.with_file_name(shim::CLIENT_DIR);
    let (client, loader) = (dir.join(shim::CLIENT), dir.join(shim::LOADER));
    if !client.exists() {
        return Err(io::Error::other(
            "this node has no goctl beside goagent: ask an administrator to install it",
        ));
    }
    let mut command = Command::new(&client);
    if loader.exists() {
        command = Command::new(loader);
        command
            .arg("--library-path")
            .args([&dir, &client])
            .env_remove("LD_PRELOAD");
    }
    command.env("GO_API_SOCKET", dir.with_file_name(shim::API_SOCKET));
    if name != shim::CLIENT {
        command.args(["slurm", "--", name]);
        if LOGIN_VARIABLES
            .into_iter()
            .all(|name| variable(name).is_none())
        {
            // A login in the home directory could expire while a workflow runs.
            command.env("GOCTL_CONFIG", dir.join("config.toml"));
        }
    }
    Err(command.args(args).exec())
}
