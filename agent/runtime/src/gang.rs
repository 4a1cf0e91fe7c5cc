//! What a task of a gang learns about the others: environment variables and the host file.

use model::MilliCpus;
use model::jobs::assignment::Assignment;
use model::jobs::gang::GangNode;
use model::jobs::plan::AttemptPlan;

/// The host file in the job directory: `$GO_HOSTFILE`.
pub(crate) const HOST_FILE: &str = ".go-hostfile";
/// The host files of `mpirun`, with the names of the nodes.
pub(crate) const OPEN_MPI_HOSTS: &str = ".go-openmpi-hosts";
pub(crate) const MPICH_HOSTS: &str = ".go-mpich-hosts";

/// The variables of a task of a gang; none for other jobs. `work` is the job directory as the job
/// sees it. The addresses of all nodes could be too long for a variable, so only the file has them.
pub(crate) fn variables(assignment: &Assignment, work: &str) -> Vec<(String, String)> {
    let hosts = assignment.hosts();
    let Some(first) = hosts.first() else {
        return Vec::new();
    };
    let names: Vec<&str> = hosts.iter().map(|host| host.name.as_str()).collect();
    vec![
        ("GO_RANK".into(), assignment.attempt.task.index.to_string()),
        ("GO_NODE_COUNT".into(), hosts.len().to_string()),
        ("GO_NODE_LIST".into(), names.join(",")),
        ("GO_FIRST_NODE_ADDR".into(), first.address.clone()),
        ("GO_HOSTFILE".into(), format!("{work}/{HOST_FILE}")),
    ]
}

/// The host file in the format of Open MPI, with a line for each rank; `None` without hosts.
pub(crate) fn host_file(hosts: &[GangNode]) -> Option<String> {
    let line = |host: &GangNode| format!("{} slots={}\n", host.address, whole_cpus(host.cpu));
    (!hosts.is_empty()).then(|| hosts.iter().map(line).collect())
}

/// A host file of `mpirun`.
pub(crate) fn mpi_hosts(assignment: &Assignment, separator: &str) -> Option<String> {
    let hosts = assignment.hosts();
    let ranks = AttemptPlan::of(assignment).ranks;
    let line = |(rank, host): (u64, &GangNode)| {
        let slots = ranks.tasks_on(rank, whole_cpus(host.cpu));
        format!("{}{separator}{slots}\n", host.name)
    };
    ranks
        .has_steps
        .then(|| (0..).zip(hosts).map(line).collect())
}

/// Whole CPUs, rounded up, because tools take a thread count: `make -j$GO_CPUS`.
pub(crate) fn whole_cpus(cpu: MilliCpus) -> u64 {
    cpu.0.div_ceil(1_000).max(1)
}
