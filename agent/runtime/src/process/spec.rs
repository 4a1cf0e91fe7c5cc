//! Checks whether an assignment can run without a container engine, and describes its sandbox.

use std::path::{Component, Path};

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::cluster::policy::Network;
use model::files::upload::ENVIRONMENT_PATH;
use model::jobs::assignment::{Assignment, Mount};
use model::jobs::attempt::StartInfo;
use model::jobs::spec::Program;
use model::users::UnixIds;
use nix::sys::resource::{Resource, getrlimit};
use shim::sandbox::{Namespaces, Rlimit, Sandbox};

use super::config::ProcessConfig;
use super::mounts::{GANG_DIR, HostPaths, TMP_DIRS, own_mounts};
use crate::nesting::check_nesting;
use crate::sandbox::{Place, SandboxSpec};
use crate::shim::{LaunchSpec, io_error};
use crate::{SECRETS_DIR, environment};

/// Maximum number of open files of a job's process.
const FILES_MAX: u64 = 65_536;

/// Rejects an assignment that this runtime can never run.
pub(super) fn check(assignment: &Assignment) -> Result<(), RuntimeError> {
    if !crate::is_root() {
        return invalid_request(
            "the process runtime needs root: run goagent as root, or use Docker".into(),
        );
    }
    let image = &assignment.spec.image;
    if !image.is_empty() {
        let reason = "the process runtime has no images";
        return invalid_request(format!(
            "image {image} is not supported on this node: {reason}"
        ));
    }
    let has_root = |ids: &UnixIds| ids.uid == 0 || ids.gid == 0 || ids.groups.contains(&0);
    if assignment.spec.run_as_root || assignment.ids.as_ref().is_some_and(has_root) {
        return invalid_request(
            "the process runtime does not run jobs as root: give the account a uid and gid".into(),
        );
    }
    if let Program::Exec(argv) = &assignment.spec.program
        && argv.is_empty()
        && !assignment.spec.runs_shell()
    {
        return invalid_request("the job has no command, and no image that has one".into());
    }
    for dir in [SECRETS_DIR, ENVIRONMENT_PATH, crate::SCRATCH_DIR] {
        if assignment
            .mounts
            .iter()
            .any(|mount| mount.mount_path == dir)
        {
            // An empty mount point; each attempt mounts its own files there in its mount namespace.
            std::fs::create_dir_all(dir).map_err(|error| io_error(Path::new(dir), error))?;
        }
    }
    let writable = assignment.mounts.iter().filter(|mount| mount.writable);
    let writable = writable.map(|mount| Path::new(&mount.mount_path));
    for mount in &assignment.mounts {
        check_mount(mount)?;
        check_nesting(Path::new(&mount.mount_path), writable.clone())?;
    }
    Ok(())
}

fn check_mount(mount: &Mount) -> Result<(), RuntimeError> {
    let Mount {
        host_path,
        mount_path,
        ..
    } = mount;
    let (host, target) = (Path::new(host_path), Path::new(mount_path));
    if !host.exists() {
        return invalid_request(format!(
            "volume directory {host_path} does not exist on this node"
        ));
    }
    // Compares parsed paths, so that `/proc/`, `//` and `/./` do not bypass the check.
    let forbidden = ["/", "/dev", "/sys"].map(Path::new);
    let has_parent_dir = target.components().any(|part| part == Component::ParentDir);
    if !target.is_absolute()
        || has_parent_dir
        || forbidden.contains(&target)
        || target.starts_with("/proc")
    {
        return invalid_request(format!(
            "cannot mount a volume at `{mount_path}` without an image"
        ));
    }
    // The job has a temporary directory of its own, in which the mount point is created.
    if host.is_dir()
        && TMP_DIRS
            .iter()
            .any(|dir| target.parent() == Some(Path::new(dir)))
    {
        return Ok(());
    }
    let kind = |path: &Path| if path.is_dir() { "directory" } else { "file" };
    let needed = kind(host);
    if !target.exists() {
        return invalid_request(format!(
            "the {needed} {mount_path} does not exist on this node: jobs without an image need it \
             as the mount point of the volume, so an administrator must create it"
        ));
    }
    if kind(target) != needed {
        return invalid_request(format!(
            "cannot mount the volume at {mount_path}: it is a {needed}, but {mount_path} on this \
             node is a {}",
            kind(target)
        ));
    }
    Ok(())
}

fn invalid_request(reason: String) -> Result<(), RuntimeError> {
    Err(RuntimeError::InvalidRequest { reason })
}

/// Describes the sandbox of an attempt.
pub(super) fn sandbox_spec(
    config: &ProcessConfig,
    assignment: &Assignment,
    attempt_dir: &AttemptDir,
    place: Place,
    paths: &HostPaths,
) -> std::io::Result<SandboxSpec> {
    let host_work = paths.work(attempt_dir);
    let work = if assignment.hosts().is_empty() {
        host_work.clone()
    } else {
        GANG_DIR.into()
    };
    let (host_network, hostname) = match assignment.spec.network.unwrap_or_default() {
        Network::None => (false, environment::hostname(assignment)),
        // On the network of the host, every user could enter an app.
        Network::Bridge => (
            config.host_network && !assignment.spec.is_app(),
            environment::hostname(assignment),
        ),
        // As with Docker. Programs resolve their host name, and send it to their peers.
        Network::Host => (true, nix::unistd::gethostname()?.to_string_lossy().into()),
    };
    let UnixIds { uid, gid, groups } = assignment.runs_as(config.default_ids);
    let open_files = getrlimit(Resource::RLIMIT_NOFILE)?.1.min(FILES_MAX);
    let rlimit = |resource: Resource, limit| Rlimit {
        resource: resource as u32,
        soft: limit,
        hard: limit,
    };
    let mut rlimits = vec![
        rlimit(Resource::RLIMIT_CORE, 0),
        rlimit(Resource::RLIMIT_NOFILE, open_files),
    ];
    if config.has_rdma && host_network {
        rlimits.push(rlimit(Resource::RLIMIT_MEMLOCK, *crate::memlock::LIMIT));
    }
    let argv = argv(&assignment.spec.program, &work);
    let mut launch = LaunchSpec::new(assignment, argv, work.clone());
    launch.launch.env.extend(environment(assignment, &work));
    let mut mounts = paths.shared_mounts(assignment, &place.tmp);
    launch.share_mounts(place.slot(), mounts.len());
    mounts.extend(own_mounts(assignment, paths, &host_work));
    launch.launch.sandbox = Some(Sandbox {
        namespaces: Namespaces::Host {
            hostname,
            host_network,
        },
        mounts,
        cgroup_files: place.cgroup.join_files(),
        uid,
        gid,
        groups,
        rlimits,
        seccomp_filters: Vec::new(),
        apparmor_profile: None,
        hostname: None,
    });
    Ok(SandboxSpec {
        launch,
        place,
        start_info: StartInfo::default(),
        container: None,
    })
}

fn argv(program: &Program, work: &Path) -> Vec<String> {
    match program {
        Program::Exec(argv) => argv.clone(),
        Program::Script { text, args } => {
            let interpreter = (!text.starts_with("#!")).then(|| "/bin/sh".to_owned());
            let script = work.join("cmd.sh").to_string_lossy().into_owned();
            interpreter
                .into_iter()
                .chain([script])
                .chain(args.iter().cloned())
                .collect()
        }
    }
}

/// The variables of every job, and the GPUs. A container needs no list of them, because it
/// has only its own.
fn environment(assignment: &Assignment, work: &Path) -> Vec<(String, String)> {
    let mut vars = environment::variables(assignment, &work.to_string_lossy(), &[]);

    vars.insert("CUDA_VISIBLE_DEVICES".into(), assignment.gpus.join(","));
    if !assignment.gpus.is_empty() {
        // Indices are those of nvidia-smi. By default, CUDA numbers the fastest GPU first.
        vars.insert("CUDA_DEVICE_ORDER".into(), "PCI_BUS_ID".into());
    }
    vars.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_without_shebang_runs_with_sh() {
        let script = |text: &str| Program::Script {
            text: text.into(),
            args: vec!["x".into()],
        };
        let plain = argv(&script("echo"), Path::new("/w"));
        assert_eq!(plain, ["/bin/sh", "/w/cmd.sh", "x"]);
        assert_eq!(
            argv(&script("#!/bin/sh\n"), Path::new("/w")),
            ["/w/cmd.sh", "x"]
        );
    }

    #[test]
    fn invalid_mounts_are_rejected() {
        let mount = |host: &str, target: &str| Mount {
            host_path: host.into(),
            sub_path: String::new(),
            mount_path: target.into(),
            writable: true,
        };
        let cases = [
            (mount("/nonexistent-dir", "/mnt"), "does not exist"),
            (
                mount("/tmp", "/nonexistent-dir"),
                "the directory /nonexistent-dir does not exist on this node",
            ),
            (mount("/tmp", "/"), "cannot mount"),
            (mount("/tmp", "//"), "cannot mount"),
            (mount("/tmp", "/proc/"), "cannot mount"),
            (mount("/tmp", "/./proc"), "cannot mount"),
            (mount("/tmp", "/mnt/../proc"), "cannot mount"),
            (mount("/tmp", "mnt"), "cannot mount"),
            (
                mount("/tmp", "/etc/passwd"),
                "/etc/passwd on this node is a file",
            ),
        ];
        for (mount, expected) in cases {
            let error = check_mount(&mount).unwrap_err().to_string();
            assert!(error.contains(expected), "{mount:?}: {error}");
        }
    }
}
