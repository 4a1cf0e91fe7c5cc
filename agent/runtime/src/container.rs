//! What the container of a job is like with every engine: its user, capabilities and program.

use agent_core::runtime_error::RuntimeError;
use model::ClusterId;
use model::account::UnixIds;
use model::assignment::Assignment;
use model::spec::{ContainerReuse, JobSpec, Program};

/// The job directory inside the container, which is also the working directory.
pub(crate) const JOB_DIR: &str = "/mnt/go-docker";
/// Label with a path in the data directory of the agent that created the container.
pub(crate) const LABEL_DIRECTORY: &str = "godocker.directory";
/// Maximum number of processes and threads of a job.
pub(crate) const PIDS_MAX: u32 = 4_096;
/// Exit code of a container without a program, as for `docker run`.
const NO_PROGRAM: i32 = 127;
/// Capabilities of root in a container: what package managers and services need to change owners
/// of files and processes inside it. None for devices, network administration, tracing or other
/// containers.
pub(crate) const ROOT_CAPABILITIES: [&str; 8] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "NET_BIND_SERVICE",
];
/// Path of the script in the container.
const SCRIPT: &str = "/mnt/go-docker/cmd.sh";

/// The first eight hex digits of the cluster's id.
pub(crate) fn cluster_prefix(cluster: ClusterId) -> String {
    cluster.0[..4]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// The user of the container's processes: the owner's account, or root where that is allowed.
pub(crate) fn runs_as(assignment: &Assignment, default_ids: (u32, u32)) -> UnixIds {
    if assignment.spec.run_as_root {
        return UnixIds::default();
    }
    assignment.runs_as(default_ids)
}

/// The program and its arguments; empty if neither the job nor the image has any. A script replaces
/// the image's entrypoint. An argument vector is appended to it, as by `docker run IMAGE ARGS`.
pub(crate) fn command(
    spec: &JobSpec,
    image_entrypoint: &[String],
    image_cmd: &[String],
) -> Vec<String> {
    match &spec.program {
        Program::Script { text, args } => {
            let interpreter = (!text.starts_with("#!")).then(|| "/bin/sh".to_owned());
            let script = interpreter.into_iter().chain([SCRIPT.to_owned()]);
            script.chain(args.iter().cloned()).collect()
        }
        Program::Exec(argv) => {
            let custom_entrypoint = spec.entrypoint.as_deref();
            let args = match (argv.is_empty(), custom_entrypoint) {
                (true, None) => image_cmd,
                (true, Some(_)) | (false, _) => argv.as_slice(),
            };
            let entrypoint = custom_entrypoint.unwrap_or(image_entrypoint);
            entrypoint.iter().chain(args).cloned().collect()
        }
    }
}

/// Rejects an empty [`command`], unless the job runs the shell.
pub(crate) fn require_program(
    spec: &JobSpec,
    argv: Vec<String>,
) -> Result<Vec<String>, RuntimeError> {
    if argv.is_empty() && !spec.runs_shell() {
        return Err(RuntimeError::StartFailed {
            reason: "no command: neither the job nor its image has one".into(),
            code: NO_PROGRAM,
        });
    }
    Ok(argv)
}

/// True if the attempt should share its container with other tasks.
pub(crate) fn wants_reuse(assignment: &Assignment) -> bool {
    match assignment.spec.container_reuse {
        ContainerReuse::Default => assignment.array.as_ref().is_some_and(|it| it.count > 1),
        ContainerReuse::Fresh => false,
        ContainerReuse::Warm => true,
    }
}
