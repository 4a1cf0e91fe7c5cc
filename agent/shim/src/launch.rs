//! The message that starts an attempt.

use std::os::fd::OwnedFd;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::request::WindowSize;
use crate::sandbox::Sandbox;

/// The program of an attempt and its limits. Sent with [`LaunchFiles`]. The shim closes the
/// connection once the [`crate::status`] file shows whether the program has started.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Launch {
    /// Program and arguments.
    pub argv: Vec<String>,
    /// The environment. Without a sandbox, it is added to the shim's own.
    pub env: Vec<(String, String)>,
    /// The working directory, as the job sees it.
    pub workdir: PathBuf,
    /// The directory and the streams of the program, if the job names any.
    pub paths: Option<ProcessPaths>,
    /// Maximum size of both output files together, in bytes. Further output is dropped.
    pub output_bytes: u64,
    /// Runs the program on a terminal, whose output goes to the file of the standard output.
    pub terminal: Option<Terminal>,
    /// Kill the job when the lease of the node expires.
    pub stop_on_lease_expiry: bool,
    /// Files of the attempt's cgroup with an `oom_kill` line. The first that exists is used, and
    /// the files about memory beside it.
    pub oom_counters: Vec<PathBuf>,
    /// The isolation that the shim must set up. `None` in a container, where the engine has.
    pub sandbox: Option<Sandbox>,
    /// Set for a job that expects the environment of Slurm.
    pub slurm: Option<SlurmJob>,
    /// What the shim needs of the image's configuration.
    #[serde(default, with = "versioned::Since::<2>")]
    pub image: ImageSettings,
    /// Set if further tasks may follow in this sandbox: how many of its first mounts they share.
    /// The shim then keeps the connection, and sends a byte when it waits for the next launch.
    #[serde(default, with = "versioned::Since::<2>")]
    pub shared_mounts: Option<usize>,
    /// If the program fails, sessions stay possible for this many milliseconds.
    #[serde(default, with = "versioned::Since::<2>")]
    pub keep_ms: Option<u64>,
    /// How often to measure the memory of the job. Only with this, the exit has its peak.
    #[serde(default, with = "versioned::Since::<3>")]
    pub usage_interval_ms: Option<u64>,
    /// The shim goes on with the listener of its previous task, and receives none.
    #[serde(default, with = "versioned::Since::<3>")]
    pub keeps_listener: bool,
    /// The shim sets the sandbox up, and executes the program only after one more byte.
    #[serde(default, with = "versioned::Since::<3>")]
    pub waits_for_turn: bool,
    /// In a slot: what [`crate::request::Request::Attempt`] must say.
    #[serde(default, with = "versioned::Since::<4>")]
    pub attempt: Option<String>,
    /// The files and directories of the host that are the same as for the shim's previous task.
    #[serde(default, with = "versioned::Since::<4>")]
    pub kept_paths: Vec<PathBuf>,
    /// The stop signal goes to all processes of the job, and the shim waits for all of them.
    #[serde(default, with = "versioned::Since::<5>")]
    pub stops_all_processes: bool,
    /// The memory limit, if the shim must find [`crate::status::Exit::only_sessions_killed`].
    #[serde(default, with = "versioned::Since::<5>")]
    pub fixed_memory_bytes: Option<u64>,
}

/// The parts of an image's configuration that apply to a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ImageSettings {
    /// Precedes the shell and the commands of sessions.
    pub entrypoint: Vec<String>,
    /// Replaces SIGTERM.
    pub stop_signal: Option<i32>,
    /// The program starts here if one of `needed_files` is here, and none in the job directory.
    pub workdir: PathBuf,
    /// Relative paths that the command names.
    pub needed_files: Vec<PathBuf>,
}

/// What the shim does for a job that expects the environment of Slurm.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SlurmJob {
    /// The directory with the [`crate::SLURM_COMMANDS`], as the job sees it.
    pub commands: PathBuf,
    /// The signal that `goagent` sends to the processes of `srun` instead of the program. SIGTERM
    /// always goes to all processes.
    pub step_signal: Option<i32>,
}

/// The directory and the streams of a program. Its own process resolves the paths, as its user.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ProcessPaths {
    /// [`Launch::workdir`].
    pub job_dir: PathBuf,
    /// Where it starts, relative to the job directory. The streams are relative to it.
    pub workdir: Option<PathBuf>,
    /// The file that it reads.
    pub stdin: Option<PathBuf>,
    /// The file that gets the standard output.
    pub stdout: Option<PathBuf>,
    /// The file that gets the standard error. If both are equal, the streams are one.
    pub stderr: Option<PathBuf>,
    /// The output files are not truncated.
    pub append: bool,
    /// Below these directories, a missing `workdir` and parents of output files are created.
    pub create_in: Vec<PathBuf>,
    /// Whether other tasks write to `stdout` too, and to `stderr`.
    #[serde(default, with = "versioned::Since::<2>")]
    pub shared: [bool; 2],
}

/// The terminal of an interactive job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Terminal {
    /// The size until a client changes it.
    pub size: WindowSize,
    /// The job is stopped after no client was attached for this long, in milliseconds.
    pub detach_timeout_ms: Option<u64>,
}

/// The descriptors that are sent with a [`Launch`] message.
#[derive(Debug)]
pub struct LaunchFiles {
    /// The [`crate::status`] file, locked and opened for reading and appending.
    pub status: OwnedFd,
    /// The listening socket for [`crate::request`]s, unless [`Launch::keeps_listener`] is set.
    pub listener: Option<OwnedFd>,
    /// The node's lease, see [`crate::deadline::read_lease`].
    pub lease: OwnedFd,
    /// The file for the standard output.
    pub stdout: OwnedFd,
    /// The file for the standard error.
    pub stderr: OwnedFd,
    /// What the sandbox joins, see [`crate::sandbox::Namespaces`].
    pub namespaces: Option<OwnedFd>,
}

impl LaunchFiles {
    /// The descriptors in the order in which they are sent.
    pub fn into_vec(self) -> Vec<OwnedFd> {
        [self.status]
            .into_iter()
            .chain(self.listener)
            .chain([self.lease, self.stdout, self.stderr])
            .chain(self.namespaces)
            .collect()
    }

    /// The reverse of [`LaunchFiles::into_vec`]; `None` if a descriptor is missing.
    pub fn from_vec(files: Vec<OwnedFd>, launch: &Launch) -> Option<LaunchFiles> {
        let mut files = files.into_iter();
        Some(LaunchFiles {
            status: files.next()?,
            listener: if launch.keeps_listener {
                None
            } else {
                files.next()
            },
            lease: files.next()?,
            stdout: files.next()?,
            stderr: files.next()?,
            namespaces: files.next(),
        })
    }
}
