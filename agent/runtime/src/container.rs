//! What the container of a job is like with every engine: its user and capabilities.

use model::ClusterId;
use model::jobs::assignment::Assignment;
use model::users::UnixIds;

/// The job directory inside the container, which is also the working directory.
pub(crate) const JOB_DIR: &str = "/mnt/go-docker";
/// Label with a path in the data directory of the agent that created the container.
pub(crate) const LABEL_DIRECTORY: &str = "godocker.directory";
/// Maximum number of processes and threads of a job.
pub(crate) const PIDS_MAX: u32 = 4_096;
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

/// The first eight hex digits of the cluster's id.
pub(crate) fn cluster_prefix(cluster: ClusterId) -> String {
    hex::encode(&cluster.0[..4])
}

/// The user of the container's processes: the owner's account, or root where that is allowed.
pub(crate) fn runs_as(assignment: &Assignment, default_ids: (u32, u32)) -> UnixIds {
    if assignment.spec.run_as_root {
        return UnixIds::default();
    }
    assignment.runs_as(default_ids)
}
