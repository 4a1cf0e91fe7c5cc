//! The interface between `goagent` and `goshim`, the program that is PID 1 of every attempt.
//!
//! `goagent` starts an attempt with a [`launch::Launch`] message and the files that the shim needs.
//! After that, the shim does not depend on `goagent`: it records the exit in the [`status`] file,
//! and enforces the [`deadline`]s. It serves [`request`]s on a Unix socket. The job has no path to
//! any of these files, because the shim receives them as descriptors.

pub mod deadline;
pub mod launch;
pub mod message;
pub mod request;
pub mod sandbox;
pub mod status;

/// Precedes a [`launch::Launch`] message, and never changes. Running shims outlive an upgrade of
/// `goagent`, so messages and records grow as [`versioned`] describes.
pub const VERSION: u32 = 1;

/// File name of the executable.
pub const EXECUTABLE: &str = "goshim";
/// Names of the links to the executable that run the commands of Slurm inside a job.
pub const SLURM_COMMANDS: [&str; 3] = ["srun", "scontrol", "scancel"];
/// File name of the `BASH_ENV` of a Slurm job, beside the [`SLURM_COMMANDS`].
pub const SLURM_BASH_ENV: &str = "slurm.bash";
/// Its content. A login shell, as in `#!/bin/bash -l`, reads it after a profile that may have
/// replaced `PATH`. It ends with the job's own `BASH_ENV`.
pub const SLURM_BASH_ENV_TEXT: &str = r#"
[[ :$PATH: == *:"${BASH_SOURCE%/*}":* ]] || PATH=${BASH_SOURCE%/*}:$PATH
[[ ! -r ${GO_BASH_ENV-} ]] || . "$GO_BASH_ENV"
"#;
/// File name of the socket, beside the executable, from which a shim in a container receives its
/// [`launch::Launch`] message.
pub const LAUNCH_SOCKET: &str = "launch.sock";

/// Argument of `goshim`: run one attempt as PID 1 of a container.
pub const MODE_INIT: &str = "init";
/// Argument of `goshim`: do nothing, as PID 1 of a warm container.
pub const MODE_PAUSE: &str = "pause";
/// Argument of `goshim`: be the fork server, which starts attempts in a [`sandbox::Sandbox`].
pub const MODE_SERVER: &str = "server";
/// Argument of `goshim`: print the seccomp filters of the process whose id follows.
pub const MODE_SECCOMP: &str = "seccomp";
