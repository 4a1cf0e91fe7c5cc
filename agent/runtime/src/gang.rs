//! What a task of a gang learns about the others: environment variables and the host file.

use model::MilliCpus;
use model::jobs::assignment::Assignment;
use model::jobs::gang::GangNode;
use model::jobs::spec::{Compat, JobSpec};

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
    let line = |(rank, host): (u64, &GangNode)| {
        let slots = mpi_slots(&assignment.spec, host.cpu, rank);
        format!("{}{separator}{slots}\n", host.name)
    };
    has_steps(assignment).then(|| (0..).zip(hosts).map(line).collect())
}

/// True if it can start processes in other ranks. A Slurm job that runs on each node is a step
/// itself.
pub(crate) fn has_steps(assignment: &Assignment) -> bool {
    let spec = &assignment.spec;
    !assignment.hosts().is_empty()
        && (spec.placement().first_node_only || spec.compat != Some(Compat::Slurm))
}

/// How many processes `mpirun` starts on a node: its share of the tasks that `sbatch` has
/// requested, or else as many as fit.
pub(crate) fn mpi_slots(spec: &JobSpec, cpu: MilliCpus, rank: u64) -> u64 {
    let nodes = u64::from(spec.placement().nodes.unwrap_or(1));
    let tasks = number(spec, "SLURM_NTASKS").filter(|_| number(spec, "SLURM_FILL_NODES").is_none());
    tasks
        .map_or(whole_cpus(cpu) / cpus_per_task(spec), |tasks| {
            tasks / nodes + u64::from(rank < tasks % nodes)
        })
        .max(1)
}

pub(crate) fn cpus_per_task(spec: &JobSpec) -> u64 {
    number(spec, "SLURM_CPUS_PER_TASK").unwrap_or(1).max(1)
}

fn number(spec: &JobSpec, variable: &str) -> Option<u64> {
    spec.env
        .iter()
        .rfind(|(name, _)| name == variable)?
        .1
        .parse()
        .ok()
}

/// Whole CPUs, rounded up, because tools take a thread count: `make -j$GO_CPUS`.
pub(crate) fn whole_cpus(cpu: MilliCpus) -> u64 {
    cpu.0.div_ceil(1_000).max(1)
}
