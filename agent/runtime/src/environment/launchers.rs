//! The variables with which the image's own `mpirun` and `torchrun` find the nodes of the job.
//!
//! `goshim` adapts them to the arguments when a launcher starts (ADR 55).

use std::collections::BTreeMap;

use model::cluster::policy::Network;
use model::jobs::assignment::Assignment;
use model::jobs::plan::AttemptPlan;
use model::jobs::spec::{Compat, JobSpec, Program};
use nix::ifaddrs::getifaddrs;

use crate::gang;
use crate::shim::commands::mount_point;

/// The beginnings of the names of the engine's bridges, which have the same address on each node.
const BRIDGES: [&str; 4] = ["docker", "gd-", "podman", "virbr"];
const RANK_VARIABLES: [&str; 3] = ["GO_RANK", "GO_TASK_ID", "GO_HOSTFILE"];

type Defaults = Vec<(&'static str, String)>;

/// Adds those that neither the job nor its image sets. `GO_DEFAULTS` lists them, so that `sbatch`
/// does not copy them to another job.
pub(super) fn add_defaults(
    vars: &mut BTreeMap<String, String>,
    assignment: &Assignment,
    work: &str,
    image_env: &[String],
) {
    let spec = &assignment.spec;
    let ranks = AttemptPlan::of(assignment).ranks;
    let cpus = gang::whole_cpus(spec.resources.cpu);
    let of_image = |name: &str| {
        image_env
            .iter()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
    };
    let mut defaults =
        if ranks.has_steps && (ranks.first_node_only || spec.network == Some(Network::Host)) {
            let own = vars.get("LD_PRELOAD").map(String::as_str);
            let own = own.or(of_image("LD_PRELOAD")).unwrap_or_default();
            let list = shim::launcher::with_library(own.as_bytes(), mount_point(spec).as_bytes());
            vars.insert(
                "LD_PRELOAD".into(),
                String::from_utf8_lossy(&Vec::from_iter(list)).into(),
            );
            let nodes = if ranks.first_node_only {
                host_files(work)
            } else if has_released_variables(spec) {
                [host_files(work), torchrun(assignment)].concat()
            } else {
                Vec::new()
            };
            [nodes, remote_shell(spec), network(assignment)].concat()
        } else if spec.compat == Some(Compat::Slurm) || cpus > 1 {
            // Open MPI would count cores, and a CPU may be a hyperthread.
            let slots = ranks.tasks_on(0, cpus).to_string();
            [
                ("OMPI_MCA_orte_set_default_slots", slots.clone()),
                ("PRTE_MCA_prte_set_default_slots", slots),
            ]
            .into_iter()
            .chain(
                spec.compat
                    .filter(|compat| *compat == Compat::Slurm)
                    .map(|_| ("HYDRA_LAUNCHER", "fork".into())),
            )
            .collect()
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
    defaults.push(("OMP_NUM_THREADS", cpus.to_string()));
    defaults.retain(|(name, _)| {
        of_image(name).is_none()
            && spec.attachments().columns.iter().all(|own| own != name)
            && spec.env.iter().all(|(own, _)| own != name)
    });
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

/// For Open MPI 4, Open MPI 5 and MPICH.
fn host_files(work: &str) -> Defaults {
    let hosts = format!("{work}/{}", gang::OPEN_MPI_HOSTS);
    vec![
        ("OMPI_MCA_orte_default_hostfile", hosts.clone()),
        ("PRTE_MCA_prte_default_hostfile", hosts),
        ("HYDRA_HOST_FILE", format!("{work}/{}", gang::MPICH_HOSTS)),
    ]
}

fn remote_shell(spec: &JobSpec) -> Defaults {
    let shell = format!("{}/{}", mount_point(spec), shim::REMOTE_SHELL);
    vec![
        // For a program whose own default options replace those of the preloaded library.
        ("ASAN_OPTIONS", "verify_asan_link_order=0".into()),
        // Open MPI warns if neither the account nor this names a shell.
        ("SHELL", "/bin/sh".into()),
        ("OMPI_MCA_plm_rsh_agent", shell.clone()),
        ("OMPI_MCA_plm_rsh_no_tree_spawn", "1".into()),
        ("OMPI_MCA_orte_leave_session_attached", "1".into()),
        (
            "OMPI_MCA_plm_rsh_num_concurrent",
            model::limits::GANG_NODES_MAX.to_string(),
        ),
        ("PRTE_MCA_plm_ssh_agent", shell.clone()),
        ("PRTE_MCA_plm_ssh_no_tree_spawn", "1".into()),
        ("HYDRA_RMK", "user".into()),
        ("HYDRA_LAUNCHER", "ssh".into()),
        ("HYDRA_LAUNCHER_EXEC", shell),
    ]
}

fn torchrun(assignment: &Assignment) -> Defaults {
    let (hosts, task) = (assignment.hosts(), assignment.attempt.task);
    let (rank, first) = (task.index as usize, &hosts[0].address);
    shim::step::torchrun_variables(hosts.len(), rank, first, (task.job.0, 0)).into()
}

/// The rule of release 0.2.0, by which `torchrun t.py --fold $GO_RANK` trains alone on each node.
/// It decides only if a launcher has no option for its nodes, and they start it differently.
fn has_released_variables(spec: &JobSpec) -> bool {
    let (script, args) = match &spec.program {
        Program::Script { text, args } => (Some(text), args),
        Program::Exec(argv) => (None, argv),
    };
    let names = spec.env.iter().map(|(name, _)| name);
    let texts = args.iter().chain(script).chain(names);
    let mentions = |word: &&str| texts.clone().any(|text| text.contains(word));
    let lines = texts.clone().flat_map(|text| text.lines());
    let mut code = lines.filter(|line| !line.trim_start().starts_with('#'));
    ["torchrun", "mpirun", "mpiexec"].iter().any(mentions)
        && !code.any(|line| RANK_VARIABLES.iter().any(|name| line.contains(name)))
}

/// Docker names the bridge of a network `br-` and its ID. A site may have a `br-lan` of its own.
fn is_bridge_of_engine(name: &str) -> bool {
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|digit| digit.is_ascii_hexdigit());
    name.strip_prefix("br-").is_some_and(is_id)
        || BRIDGES.iter().any(|bridge| name.starts_with(bridge))
}

/// Selects the network on which the nodes reach each other.
fn network(assignment: &Assignment) -> Defaults {
    let mut defaults = Defaults::new();
    let (mut excluded, mut bridges) = (Vec::new(), Vec::new());
    if assignment.spec.network != Some(Network::Host) {
        return vec![(shim::NO_NETWORK_VARIABLE, "1".into())];
    }
    let own = super::own_address::of(assignment);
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
        } else if is_bridge_of_engine(&name) {
            bridges.push(name);
            excluded.push(format!(
                "{}/{}",
                address & mask,
                mask.to_bits().count_ones()
            ));
        }
    }
    if !bridges.is_empty() && !own.is_some_and(|own| own.is_loopback()) {
        // NCCL prefers InfiniBand by itself, but not once it has a list.
        let has_infiniband = getifaddrs()
            .into_iter()
            .flatten()
            .any(|it| it.interface_name.starts_with("ib"));
        defaults.extend((!has_infiniband).then(|| {
            (
                "NCCL_SOCKET_IFNAME",
                format!("^lo,veth,{}", bridges.join(",")),
            )
        }));
    }
    let mut names = assignment.spec.env.iter().map(|(name, _)| name);
    let has_own_list = names.any(|name| name.ends_with("_if_include"));
    if !has_own_list && !excluded.is_empty() && !own.is_some_and(|own| own.is_loopback()) {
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
