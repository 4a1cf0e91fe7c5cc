//! Environment variables of jobs, the same for every runtime.

mod compat;
mod launchers;
pub(crate) mod own_address;

use std::collections::BTreeMap;

use model::AttemptId;
use model::files::checkpoint::CLEAN_FOLDER;
use model::files::results;
use model::files::upload::ENVIRONMENT_PATH;
use model::jobs::array::ArrayTask;
use model::jobs::assignment::Assignment;
use model::jobs::plan::AttemptPlan;
use model::jobs::spec::JobSpec;
use model::row;

use crate::gang;

/// The engine's `PATH` for images without one.
pub const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Mount path of the volume with the user's home directory.
const HOME_MOUNT: &str = "/mnt/home";
/// Variables with the path of a file in the job directory.
const FILE_VARIABLES: &[(&str, &str)] = &[
    ("GO_EXTEND", crate::EXTEND_FILE),
    ("GO_PROGRESS", results::PROGRESS_FILE),
    ("GO_SUMMARY", results::SUMMARY_FILE),
    ("GO_RESULT", results::RESULT_FILE),
    ("GO_ERROR", results::ERROR_FILE),
];

/// All environment variables of a job. The user's values override defaults; the cluster's override
/// both. `work` is the job directory as the job sees it; `image_env` are the image's variables,
/// `NAME=VALUE`.
pub(crate) fn variables(
    assignment: &Assignment,
    work: &str,
    image_env: &[String],
) -> BTreeMap<String, String> {
    let AttemptId { task, number } = assignment.attempt;
    let resources = assignment.spec.resources;
    let home_volume = assignment
        .mounts
        .iter()
        .find(|mount| mount.mount_path == HOME_MOUNT);
    // Programs write caches and settings to the home directory.
    let writable = home_volume.is_some_and(|mount| mount.writable);
    let home = if writable { HOME_MOUNT } else { work };
    let cpus = gang::whole_cpus(resources.cpu).to_string();

    let image_sets = |name: &str| {
        let name_of = |line: &String| line.split('=').next() == Some(name);
        image_env.iter().any(name_of)
    };
    let mut vars = BTreeMap::new();
    let mut set = |name: &str, value: &str| vars.insert(name.to_owned(), value.to_owned());
    if !image_sets("LANG") && !image_sets("LC_ALL") {
        set("LANG", "C.UTF-8");
    }
    let terminal = assignment.spec.terminal.map(|_| ("TERM", "xterm"));
    let defaults = [("OMP_NUM_THREADS", cpus.as_str()), ("TMPDIR", "/tmp")];
    for (name, value) in defaults.into_iter().chain(terminal) {
        if !image_sets(name) {
            set(name, value);
        }
    }
    if assignment.spec.run_as_root {
        // HOME stays unset: the home directory of root is in the image.
        set("USER", "root");
        set("LOGNAME", "root");
    } else {
        set("USER", &assignment.owner.0);
        set("LOGNAME", &assignment.owner.0);
        set("HOME", home);
    }
    for (name, value) in &assignment.spec.env {
        set(name, value);
    }
    if let Some(port) = assignment.spec.execution().web_port {
        set("GO_WEB_PORT", &port.to_string());
    }
    if resources.scratch.0 > 0 {
        set("TMPDIR", crate::SCRATCH_DIR);
        set("SLURM_TMPDIR", crate::SCRATCH_DIR);
    }
    let attachments = assignment.spec.attachments();
    let entry = assignment
        .array
        .as_ref()
        .and_then(|array| array.entry.as_deref());
    if let Some(entry) = entry {
        for (name, value) in attachments.columns.iter().zip(entry.split(row::SEPARATOR)) {
            set(name, value);
        }
        set("GO_ENTRY", row::sample(&attachments.columns, entry));
    }
    let home_path = home_volume.map_or(work, |_| HOME_MOUNT);
    set("GODOCKER_JID", &task.job.to_string());
    set("GODOCKER_PWD", work);
    set("GODOCKER_HOME", home_path);
    set("GO_JOB_ID", &task.job.to_string());
    // The key of such a task does not cover its place in the sheet.
    let knows_index = attachments.lineage().named_by().is_none();
    if knows_index {
        set("GO_TASK_ID", &task.index.to_string());
    }
    set("GO_ATTEMPT", &number.to_string());
    set("GO_CPUS", &cpus);
    set("GO_CPU_LIMIT", &resources.cpu.to_string());
    set("GO_JOBDIR", work);
    for (name, file) in FILE_VARIABLES {
        set(name, &format!("{work}/{file}"));
    }
    set("NVIDIA_VISIBLE_DEVICES", &visible_devices(&assignment.gpus));
    set("GO_GPUS", &assignment.gpus.len().to_string());
    if let Some(share) = assignment.spec.gpu_share() {
        set("GO_GPU_SHARE", &share.0.to_string());
        // JAX and TensorFlow would take most of the card at their start.
        for (name, value) in [
            ("XLA_PYTHON_CLIENT_PREALLOCATE", "false"),
            ("TF_FORCE_GPU_ALLOW_GROWTH", "true"),
        ] {
            if assignment.spec.env.iter().all(|(own, _)| own != name) {
                set(name, value);
            }
        }
    }
    if let Some(array) = assignment.array.as_ref().filter(|_| knows_index) {
        vars.extend(array_variables(task.index, array));
    }
    vars.extend(memory_variables(&assignment.spec));
    vars.extend(checkpoint_variables(assignment, work));
    add_commands(&mut vars, assignment, image_env);
    launchers::add_defaults(&mut vars, assignment, work, image_env);
    if attachments.build.is_some() {
        activate_environment(&mut vars);
    }
    vars.extend(gang::variables(assignment, work));
    vars.extend(compat::variables(assignment));
    compat::apply_markers(&mut vars, &assignment.spec, image_env);
    vars
}

/// Names the sockets of the job, and puts their commands after all others. Only jobs that may
/// expect Slurm's commands get them: some tools submit jobs wherever they find `sbatch`.
fn add_commands(
    vars: &mut BTreeMap<String, String>,
    assignment: &Assignment,
    image_env: &[String],
) {
    let dir = crate::shim::commands::mount_point(&assignment.spec);
    let of_image = image_env.iter().find_map(|line| line.strip_prefix("PATH="));
    let own = vars
        .get("PATH")
        .map(String::as_str)
        .or(of_image)
        .unwrap_or(DEFAULT_PATH);
    let mut path = format!("{own}:{dir}/{}", shim::BIN_DIR);
    if AttemptPlan::of(assignment).ranks.has_steps {
        path = format!("{path}:{dir}");
        if !assignment.spec.placement().first_node_only {
            vars.insert(shim::EACH_NODE_VARIABLE.into(), "1".into());
        }
        vars.insert(
            shim::STEPS_VARIABLE.into(),
            format!("{dir}/{}", shim::STEPS_SOCKET),
        );
    }
    vars.insert("PATH".into(), path);
    vars.insert(
        "GO_API_SOCKET".into(),
        format!("{dir}/{}", shim::API_SOCKET),
    );
}

/// Puts the programs of the job's environment before all others.
fn activate_environment(vars: &mut BTreeMap<String, String>) {
    let rest = vars.remove("PATH").unwrap_or_default();
    vars.insert("PATH".into(), format!("{ENVIRONMENT_PATH}/bin:{rest}"));
    vars.insert("GO_ENVIRONMENT".into(), ENVIRONMENT_PATH.into());
}

/// If `nvidia` is the engine's default runtime, this value alone gives a container GPUs.
fn visible_devices(gpus: &[String]) -> String {
    match gpus {
        [] => "void".into(),
        _ => gpus.join(","),
    }
}

fn memory_variables(spec: &JobSpec) -> Vec<(String, String)> {
    let mut variables = vec![("GO_MEMORY".into(), spec.announced_memory().0.to_string())];
    if let Some(auto) = spec.auto_memory() {
        variables.push(("GO_MEMORY_MAX".into(), auto.max.0.to_string()));
    }
    if spec.execution().allow_oom_kills {
        variables.push(("GO_ALLOW_OOM_KILLS".into(), "1".into()));
    }
    variables
}

/// All are set, so that a job cannot inherit one from the job that has submitted it.
fn checkpoint_variables(assignment: &Assignment, work: &str) -> Vec<(String, String)> {
    let Some((spec, handover)) = assignment.spec.checkpoint().zip(assignment.handover()) else {
        return Vec::new();
    };
    let clean = handover
        .clean
        .map(|_| format!("{work}/{CLEAN_FOLDER}/{}", spec.path));
    let variables = [
        ("GO_CHECKPOINT", format!("{work}/{}", spec.path)),
        ("GO_CHECKPOINT_STATE", handover.state().into()),
        ("GO_CHECKPOINT_CLEAN", clean.unwrap_or_default()),
        (
            "GO_CHECKPOINT_LOSS",
            handover.loss.clone().unwrap_or_default(),
        ),
    ];
    variables.map(|(name, value)| (name.into(), value)).into()
}

/// Variables of a task of an array. The original GO-Docker has spelled its own in two ways.
fn array_variables(index: u32, array: &ArrayTask) -> Vec<(String, String)> {
    let mut vars = vec![("GO_TASK_COUNT".into(), array.count.to_string())];

    for (name, original, value) in [
        ("ID", "ID", index),
        ("MIN", "FIRST", array.min),
        ("MAX", "LAST", array.max),
        ("STEP", "STEP", array.step),
    ] {
        let names = [("GO", name), ("GODOCKER", original), ("GOGOCKER", original)];
        vars.extend(
            names.map(|(prefix, name)| (format!("{prefix}_TASK_{name}"), value.to_string())),
        );
    }
    vars
}

/// The content of `/etc/hosts`. Programs look up their own host name, and scripts for Slurm connect
/// to the name of their node.
pub(crate) fn hosts_without_network(assignment: &Assignment) -> String {
    let (name, node) = (
        agent_core::attempt_dir::name(assignment.attempt),
        &assignment.node,
    );
    format!("127.0.0.1 localhost\n::1 localhost ip6-localhost\n127.0.0.1 {name} {node}\n")
}

/// The host name without the host network. Steps tell their nodes apart by it. Otherwise it is
/// unique, because programs name files by it and by their PID, which is the same in all tasks.
pub(crate) fn hostname(assignment: &Assignment) -> String {
    let node = &assignment.node;
    if assignment.spec.placement().first_node_only && node.len() < 64 {
        node.clone()
    } else {
        agent_core::attempt_dir::name(assignment.attempt)
    }
}
#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::jobs::assignment::Mount;
    use model::jobs::gang::GangNode;
    use model::jobs::spec::JobSpec;
    use model::{FencingToken, JobId, MilliCpus, Resources, limits};

    use super::*;

    fn assignment(cpu: u64, env: &[(&str, &str)]) -> Assignment {
        let to_pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Assignment {
            attempt: JobId(12).task().attempt(2),
            fencing_token: FencingToken(9),
            owner: "ada".into(),
            ids: None,
            spec: Arc::new(JobSpec {
                env: env.iter().map(to_pair).collect(),
                resources: Resources {
                    cpu: MilliCpus(cpu),
                    ..Resources::default()
                },
                ..JobSpec::default()
            }),
            hidden_paths: Vec::new(),
            visible_paths: Vec::new(),
            mounts: Vec::new(),
            staging: None,
            gpus: Vec::new(),
            node: "n1".into(),
            stop_on_lease_expiry: false,
            array: None,
        }
    }

    #[test]
    fn default_variables_are_set() {
        let vars = variables(&assignment(1_500, &[]), "/w", &["LANG=fr_FR.UTF-8".into()]);
        for (name, value) in [
            ("HOME", "/w"),
            ("USER", "ada"),
            ("LOGNAME", "ada"),
            ("TMPDIR", "/tmp"),
            ("GO_CPUS", "2"),
            ("OMP_NUM_THREADS", "2"),
            ("GO_CPU_LIMIT", "1.5"),
            ("GODOCKER_HOME", "/w"),
        ] {
            assert_eq!(vars.get(name).map(String::as_str), Some(value), "{name}");
        }
        assert_eq!(vars.get("LANG"), None, "the image sets LANG");
        let small = variables(&assignment(10, &[]), "/w", &[]);
        assert_eq!((&*small["GO_CPUS"], &*small["LANG"]), ("1", "C.UTF-8"));
    }

    #[test]
    fn user_env_overrides_defaults_but_not_cluster_variables() {
        let env = [("HOME", "/h"), ("GO_JOB_ID", "7"), ("A", "b"), ("A", "c")];
        let vars = variables(&assignment(1_000, &env), "/w", &[]);
        let values = ["HOME", "GO_JOB_ID", "A"].map(|name| vars[name].as_str());
        assert_eq!(values, ["/h", "12", "c"]);
    }

    fn rank(index: u32, hosts: Vec<GangNode>) -> Assignment {
        let mut assignment = assignment(1_000, &[]);
        assignment.attempt.task.index = index;
        assignment.array = Some(ArrayTask {
            hosts: hosts.into(),
            ..ArrayTask::default()
        });
        assignment
    }

    fn host(name: &str, address: &str, cpu: u64) -> GangNode {
        GangNode {
            name: name.into(),
            address: address.into(),
            cpu: MilliCpus(cpu),
        }
    }

    #[test]
    fn only_tasks_of_gangs_get_a_host_list() {
        let hosts = vec![host("b", "10.0.0.2", 1_500), host("a", "a.lab", 8_000)];
        let file = gang::host_file(&hosts);
        assert_eq!(file.as_deref(), Some("10.0.0.2 slots=2\na.lab slots=8\n"));
        let vars = variables(&rank(1, hosts), "/w", &[]);
        let in_array = variables(&rank(1, Vec::new()), "/w", &[]);
        for (name, value) in [
            ("GO_RANK", "1"),
            ("GO_NODE_COUNT", "2"),
            ("GO_NODE_LIST", "b,a"),
            ("GO_FIRST_NODE_ADDR", "10.0.0.2"),
            ("GO_HOSTFILE", "/w/.go-hostfile"),
        ] {
            assert_eq!(vars.get(name).map(String::as_str), Some(value), "{name}");
            assert_eq!(in_array.get(name), None, "{name}");
        }
        assert_eq!(gang::host_file(&[]), None);
    }

    #[test]
    fn slurm_gives_each_task_an_id_but_a_gang_only_one() {
        let slurm = |mut assignment: Assignment, names: [&str; 4]| {
            Arc::make_mut(&mut assignment.spec).compat = Some(model::jobs::spec::Compat::Slurm);
            let vars = variables(&assignment, "/w", &[]);
            names.map(|name| {
                vars.get(&format!("SLURM_{name}"))
                    .cloned()
                    .unwrap_or_default()
            })
        };
        let names = ["JOB_ID", "ARRAY_TASK_ID", "PROCID", "JOB_NODELIST"];
        assert_eq!(slurm(assignment(1_000, &[]), names), ["12", "", "0", "n1"]);
        let task = rank(3, Vec::new());
        assert_eq!(slurm(task, names), ["120000000003", "3", "0", "n1"]);
        let gang = rank(1, vec![host("b", "b.lab", 1), host("a", "a.lab", 1)]);
        assert_eq!(slurm(gang, names), ["12", "", "1", "b,a"]);
    }

    /// Linux starts no program with a longer variable (`MAX_ARG_STRLEN`).
    #[test]
    fn variables_of_the_largest_gang_fit_the_limit_of_the_kernel() {
        let [name, address] =
            [limits::NAME_BYTES_MAX, limits::ADDR_BYTES_MAX].map(|bytes| "x".repeat(bytes));
        let hosts = vec![host(&name, &address, 1_000); limits::GANG_NODES_MAX as usize];
        for (name, value) in variables(&rank(0, hosts), "/w", &[]) {
            assert!(format!("{name}={value}").len() < 128 << 10, "{name}");
        }
    }

    #[test]
    fn read_only_home_volume_is_not_home() {
        let mut assignment = assignment(1_000, &[]);
        assignment.mounts.push(Mount {
            host_path: "/home/ada".into(),
            sub_path: String::new(),
            mount_path: HOME_MOUNT.into(),
            writable: false,
        });
        let vars = variables(&assignment, "/w", &[]);
        assert_eq!(
            (&*vars["HOME"], &*vars["GODOCKER_HOME"]),
            ("/w", HOME_MOUNT)
        );
        assignment.mounts[0].writable = true;
        assert_eq!(variables(&assignment, "/w", &[])["HOME"], HOME_MOUNT);
    }
}
