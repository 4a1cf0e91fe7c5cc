//! The interface between `goagent` and `goshim`, the program that is PID 1 of every attempt.
//!
//! `goagent` starts an attempt with a [`launch::Launch`] message and the files that the shim needs.
//! After that, the shim does not depend on `goagent`: it records the exit in the [`status`] file,
//! and enforces the [`deadline`]s. It serves [`request`]s on a Unix socket. The job has no path to
//! any of these files, because the shim receives them as descriptors.

pub mod deadline;
pub mod launch;
pub mod launcher;
pub mod memory_stat;
pub mod message;
pub mod request;
pub mod sandbox;
pub mod status;
pub mod step;

/// Precedes a [`launch::Launch`] message, and never changes. Running shims outlive an upgrade of
/// `goagent`, so messages and records grow as [`versioned`] describes.
pub const VERSION: u32 = 1;

/// File name of the executable.
pub const EXECUTABLE: &str = "goshim";
/// Where a job finds its scratch space.
pub const SCRATCH_DIR: &str = "/run/scratch";
/// Names of the links to the executable that run the commands of Slurm inside a job.
pub const SLURM_COMMANDS: [&str; 10] = [
    "sacct", "sacctmgr", "salloc", "sbatch", "scancel", "scontrol", "sinfo", "squeue", "srun",
    "sshare",
];
/// Name of the link that `mpirun` uses in place of `ssh`.
pub const REMOTE_SHELL: &str = "gorsh";
/// The directory beside the executable with the links that every job has on its `PATH`.
pub const BIN_DIR: &str = "bin";
/// Name of the link in [`BIN_DIR`] that runs the client, and of that program in [`CLIENT_DIR`].
pub const CLIENT: &str = "goctl";
/// The directory beside the executable with the client, its libraries and their [`LOADER`].
pub const CLIENT_DIR: &str = "lib";
/// File name of the dynamic loader of the host.
pub const LOADER: &str = "ld.so";
/// File name of the socket, beside the executable, that leads to the REST API.
pub const API_SOCKET: &str = "api.sock";
/// File name of the socket that leads to the other ranks of a gang: see [`step`].
pub const STEPS_SOCKET: &str = "steps.sock";
/// The variable with its path, in jobs that can use it.
pub const STEPS_VARIABLE: &str = "GO_STEPS_SOCKET";
/// The variable with the entry point of a job that has an environment, of which the shim warns.
pub const ENTRYPOINT_VARIABLE: &str = "GO_ENTRYPOINT";
/// The variable that is set if the ranks have no network in common.
pub const NO_NETWORK_VARIABLE: &str = "GO_RANKS_ISOLATED";
/// The variable that is set if each node runs the program. Only rank 0 then starts steps.
pub const EACH_NODE_VARIABLE: &str = "GO_EACH_NODE";
/// File name of the `BASH_ENV` of a Slurm job, beside the [`SLURM_COMMANDS`].
pub const SLURM_BASH_ENV: &str = "slurm.bash";
/// Its content. A login shell, as in `#!/bin/bash -l`, reads it after a profile that may have
/// replaced `PATH`. It defines `module` and `conda` if they are installed and were not exported,
/// and ends with the job's own `BASH_ENV`.
pub const SLURM_BASH_ENV_TEXT: &str = r#"
[[ :$PATH: == *:"${BASH_SOURCE%/*}":* ]] || PATH=${BASH_SOURCE%/*}:$PATH
[ -z "${GO_SLURM_NTASKS-}" ] || : "${SLURM_NTASKS=$GO_SLURM_NTASKS}"
[ -z "${GO_SLURM_CPUS_PER_TASK-}" ] || : "${SLURM_CPUS_PER_TASK=$GO_SLURM_CPUS_PER_TASK}"
if ! declare -F module >/dev/null; then
    for _go_file in "${MODULESHOME-}"/init/bash "${MODULES_CMD-}" \
        /etc/profile.d/{lmod,z00_lmod,modules}.sh; do
        [[ ! -r $_go_file ]] || { _go_modules=$_go_file; break; }
    done
    unset _go_file
    [[ -z ${_go_modules-} ]] || module() {
        unset -f module
        local options=${-//[^eu]/}
        set +eu
        local foreign=${_LMFILES_%%:*}
        [[ -z $_ModuleTable001_ && $_go_modules == /etc/profile.d/* ]] || foreign=
        # Lmod's profile does nothing in a job of Slurm.
        case $_go_modules in
        "${MODULES_CMD-}") eval "$(tclsh "$_go_modules" bash autoinit)" ;;
        *) SLURM_NODELIST= . "$_go_modules" ;;
        esac
        if [[ -n $LMOD_CMD && -r $foreign ]]; then
            module() {
                for _go_word; do case $_go_word in -*) ;; *) break ;; esac; done
                # Lmod accepts the beginning of a command.
                case ${_go_word-} in pu* | unl* | r | re | rem* | res* | rm | del* | era* | g*)
                    echo "module: the job's Lmod cannot unload what Environment Modules has" \
                        "loaded: run module purge before sbatch" >&2
                    exit 127 ;;
                esac
                eval "$("$LMOD_CMD" bash "$@")"
            }
        fi
        [[ -z $options ]] || set "-$options"
        module "$@"
    }
fi
if [[ -n ${CONDA_EXE-} && -r ${CONDA_EXE%/*/*}/etc/profile.d/conda.sh ]]; then
    conda() { unset -f conda; . "${CONDA_EXE%/*/*}/etc/profile.d/conda.sh"; conda "$@"; }
fi
[[ ! -r ${GO_BASH_ENV-} ]] || . "$GO_BASH_ENV"
"#;
/// File name of what `sh` reads before the script of a Slurm job, beside the [`SLURM_COMMANDS`].
pub const SLURM_SH_PROFILE: &str = "slurm.sh";
/// Its content.
pub const SLURM_SH_PROFILE_TEXT: &str = include_str!("slurm.sh");
/// File name of the socket, beside the executable, from which a shim in a container receives its
/// [`launch::Launch`] message.
pub const LAUNCH_SOCKET: &str = "launch.sock";

/// Argument of `goshim`: run one attempt as PID 1 of a container.
pub const MODE_INIT: &str = "init";
/// Argument of `goshim`: do nothing, as PID 1 of a warm container.
pub const MODE_PAUSE: &str = "pause";
/// Argument of `goshim`: be the fork server, which starts attempts in a [`sandbox::Sandbox`].
pub const MODE_SERVER: &str = "server";
/// The byte with which the shim of a slot says that it is ready for the next task.
pub const SLOT_IDLE: u8 = 0;
/// Precedes it for a prepared task, as soon as its exit is recorded.
pub const SLOT_EXITED: u8 = 1;
/// Argument of `goshim`: print the seccomp filters of the process whose id follows.
pub const MODE_SECCOMP: &str = "seccomp";
/// Argument of `goshim`: connect the standard streams to the part of a step on this node.
pub const MODE_STEP: &str = "step";
/// Argument of `goshim`: be the program of a rank that only waits for steps.
pub const MODE_WAIT: &str = "wait";
/// Argument of `goshim`: start the [`launcher`] whose file and command line follow.
pub const MODE_LAUNCHER: &str = "launcher";
