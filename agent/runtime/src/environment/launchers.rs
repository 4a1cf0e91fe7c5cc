//! The variables with which the image's own `mpirun` and `torchrun` find the nodes of the job.

use std::collections::BTreeMap;
use std::net::IpAddr;

use model::cluster::policy::Network;
use model::jobs::assignment::Assignment;
use model::jobs::plan::AttemptPlan;
use model::jobs::spec::{Compat, JobSpec, Program};
use nix::ifaddrs::getifaddrs;

use crate::gang;
use crate::shim::commands::mount_point;

/// The beginnings of the names of the engine's bridges, which have the same address on each node.
const BRIDGES: [&str; 4] = ["docker", "gd-", "podman", "virbr"];

type Defaults = Vec<(&'static str, String)>;

/// Adds those that neither the job nor its image sets. `GO_DEFAULTS` lists them, so that `sbatch`
/// does not copy them to another job.
pub(super) fn add_defaults(
    vars: &mut BTreeMap<String, String>,
    assignment: &Assignment,
    work: &str,
    image_sets: impl Fn(&str) -> bool,
) {
    let spec = &assignment.spec;
    let ranks = AttemptPlan::of(assignment).ranks;
    let cpus = gang::whole_cpus(spec.resources.cpu);
    let mut defaults =
        if ranks.has_steps && (ranks.first_node_only || leaves_nodes_to_launcher(spec)) {
            [
                several_nodes(assignment, work),
                network(assignment),
                torchrun(assignment),
            ]
            .concat()
        } else if spec.compat == Some(Compat::Slurm) {
            let slots = ranks.tasks_on(0, cpus).to_string();
            vec![
                ("OMPI_MCA_orte_set_default_slots", slots.clone()),
                ("PRTE_MCA_prte_set_default_slots", slots),
                ("HYDRA_LAUNCHER", "fork".into()),
            ]
        } else {
            return;
        };
    // They would start their daemons with `srun`, and expect more of Slurm than its commands.
    defaults.extend(
        [
            "OMPI_MCA_plm",
            "OMPI_MCA_ras",
            "PRTE_MCA_plm",
            "PRTE_MCA_ras",
        ]
        .map(|name| (name, "^slurm".into())),
    );
    if !spec.placement().exclusive {
        // Without a cpuset, all jobs of a node would bind to its first cores.
        defaults.extend(
            [
                "OMPI_MCA_hwloc_base_binding_policy",
                "PRTE_MCA_hwloc_default_binding_policy",
            ]
            .map(|name| (name, "none".into())),
        );
    }
    let threads = if ranks.first_node_only && uses_mpi(spec) {
        ranks.cpus_per_task
    } else {
        cpus
    };
    defaults.push(("OMP_NUM_THREADS", threads.to_string()));
    defaults.retain(|(name, _)| !image_sets(name) && spec.env.iter().all(|(own, _)| own != name));
    let listed = Vec::from_iter(
        defaults
            .iter()
            .map(|(name, value)| format!("{name}={value}")),
    );
    vars.insert("GO_DEFAULTS".into(), listed.join(" "));
    vars.extend(
        defaults
            .into_iter()
            .map(|(name, value)| (name.into(), value)),
    );
}

/// A program that runs on each node and looks at its rank connects the nodes itself, or not at all.
fn leaves_nodes_to_launcher(spec: &JobSpec) -> bool {
    spec.network == Some(Network::Host)
        && (uses_mpi(spec) || mentions(spec, "torchrun"))
        && !["GO_RANK", "GO_TASK_ID", "GO_HOSTFILE"]
            .iter()
            .any(|name| mentions(spec, name))
}

fn uses_mpi(spec: &JobSpec) -> bool {
    mentions(spec, "mpirun") || mentions(spec, "mpiexec")
}

/// For Open MPI 4, Open MPI 5 and MPICH.
fn several_nodes(assignment: &Assignment, work: &str) -> Defaults {
    let shell = format!("{}/{}", mount_point(&assignment.spec), shim::REMOTE_SHELL);
    let hosts = format!("{work}/{}", gang::OPEN_MPI_HOSTS);
    vec![
        // Open MPI warns if neither the account nor this names a shell.
        ("SHELL", "/bin/sh".into()),
        ("OMPI_MCA_plm_rsh_agent", shell.clone()),
        ("OMPI_MCA_plm_rsh_no_tree_spawn", "1".into()),
        ("OMPI_MCA_orte_leave_session_attached", "1".into()),
        (
            "OMPI_MCA_plm_rsh_num_concurrent",
            model::limits::GANG_NODES_MAX.to_string(),
        ),
        ("OMPI_MCA_orte_default_hostfile", hosts.clone()),
        ("PRTE_MCA_plm_ssh_agent", shell.clone()),
        ("PRTE_MCA_plm_ssh_no_tree_spawn", "1".into()),
        ("PRTE_MCA_prte_default_hostfile", hosts),
        ("HYDRA_RMK", "user".into()),
        ("HYDRA_LAUNCHER", "ssh".into()),
        ("HYDRA_LAUNCHER_EXEC", shell),
        ("HYDRA_HOST_FILE", format!("{work}/{}", gang::MPICH_HOSTS)),
    ]
}

/// If only the first node runs the program, `srun` sets these for its tasks.
fn torchrun(assignment: &Assignment) -> Defaults {
    let (hosts, task) = (assignment.hosts(), assignment.attempt.task);
    if assignment.spec.placement().first_node_only
        || shim::step::is_torchrun_on_one_node(&text(&assignment.spec))
    {
        return Vec::new();
    }
    shim::step::torchrun_variables(
        hosts.len(),
        task.index as usize,
        &hosts[0].address,
        (task.job.0, 0),
    )
    .into()
}

/// Selects the network on which the nodes reach each other.
fn network(assignment: &Assignment) -> Defaults {
    let own = assignment
        .hosts()
        .get(assignment.attempt.task.index as usize)
        .and_then(|host| host.address.parse::<IpAddr>().ok());
    let mut defaults = Defaults::new();
    let (mut excluded, mut bridges) = (Vec::new(), Vec::new());
    if assignment.spec.network != Some(Network::Host) {
        return vec![(shim::NO_NETWORK_VARIABLE, "1".into())];
    }
    for interface in getifaddrs().into_iter().flatten() {
        let ipv4 = |address: Option<nix::sys::socket::SockaddrStorage>| {
            Some(address?.as_sockaddr_in()?.ip())
        };
        let Some((address, mask)) = ipv4(interface.address).zip(ipv4(interface.netmask)) else {
            continue;
        };
        let name = interface.interface_name;
        if own == Some(address.into()) {
            defaults.extend([("HYDRA_IFACE", name.clone()), ("GLOO_SOCKET_IFNAME", name)]);
        } else if BRIDGES.iter().any(|bridge| name.starts_with(bridge)) {
            bridges.push(name);
            excluded.push(format!(
                "{}/{}",
                address & mask,
                mask.to_bits().count_ones()
            ));
        }
    }
    // Open MPI refuses to start with lists of both kinds.
    if !excluded.is_empty()
        && !own.is_some_and(|own| own.is_loopback())
        && !mentions(&assignment.spec, "if_include")
    {
        // The daemons of Open MPI 5.0 crash on a list of subnets.
        defaults.push(("PRTE_MCA_prte_if_exclude", bridges.join(",")));
        let list = format!("127.0.0.0/8,{}", excluded.join(","));
        defaults.extend(
            ["OMPI_MCA_btl_tcp_if_exclude", "OMPI_MCA_oob_tcp_if_exclude"]
                .map(|name| (name, list.clone())),
        );
    }
    defaults
}

fn mentions(spec: &JobSpec, word: &str) -> bool {
    text(spec).contains(word)
}

/// The arguments, the script, and the names of the variables.
fn text(spec: &JobSpec) -> String {
    let (script, args) = match &spec.program {
        Program::Script { text, args } => (Some(text), args),
        Program::Exec(argv) => (None, argv),
    };
    args.iter()
        .chain(script)
        .chain(spec.env.iter().map(|(name, _)| name))
        .flat_map(|text| [text.as_str(), " "])
        .collect()
}
