//! The restrictions of a running container, read from its PID 1 through `/proc`.
//!
//! A task does not inherit them, because PID 1 may not create namespaces. Its shim applies them
//! again. A container with anything that the shim cannot reproduce is not used.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use model::Bytes;
use model::jobs::assignment::Assignment;
use shim::sandbox::{
    Mount, MountSource, NODEV, NOEXEC, NOSUID, Namespaces, READ_ONLY, Rlimit, Sandbox,
};

use crate::container::JOB_DIR;
use crate::sandbox::cgroup::{self, Cgroup};
use crate::systemd;

/// Attributes of file systems that the kernel provides.
const RESTRICTED: u32 = NOSUID | NODEV | NOEXEC;
const CGROUP_ROOT: &str = "/sys/fs/cgroup";
/// Column of `/proc/PID/limits` at which the values begin.
const LIMITS_VALUES_COLUMN: usize = 26;

/// Why a container cannot be reused. Completes "fresh, because".
pub(super) type Unsupported = String;

/// What all tasks of one container have in common.
#[derive(Debug)]
pub(super) struct Profile {
    /// The container's cgroup. Those of its tasks are below it.
    pub(super) cgroup: Cgroup,
    /// Without the mounts and cgroups of a task.
    sandbox: Sandbox,
    /// The paths of the container's mounts.
    mount_points: Vec<PathBuf>,
    /// The image has an empty `/tmp`, which a task's own can replace.
    has_empty_tmp: bool,
}

/// A line of `/proc/PID/mountinfo`.
struct MountInfo<'a> {
    root: &'a str,
    point: PathBuf,
    kind: &'a str,
}

impl Profile {
    /// Reads the profile of a process that runs `executable`, the shim. Blocking.
    pub(super) fn read(
        pid: u32,
        executable: &Path,
        assignment: &Assignment,
    ) -> Result<Profile, Unsupported> {
        let read = |name: &str| {
            let text = fs::read_to_string(format!("/proc/{pid}/{name}"));
            text.map_err(|error| format!("`{name}` of the container cannot be read: {error}"))
        };
        if read("uid_map")? != fs::read_to_string("/proc/self/uid_map").unwrap_or_default() {
            return Err("the engine uses a user namespace".into());
        }
        let (status, mountinfo) = (read("status")?, read("mountinfo")?);
        let mounts: Vec<MountInfo<'_>> = mountinfo.lines().filter_map(parse_mount).collect();
        check_devices(&mounts, pid)?;
        let cgroup = parse_cgroup(&read("cgroup")?);
        let cgroup = cgroup.ok_or("the cgroup of the container is not visible to goagent")?;
        let (uid, gid, groups) = credentials(&status)?;
        let sandbox = Sandbox {
            namespaces: Namespaces::Container,
            mounts: private_mounts(&mounts, assignment.spec.resources.memory)?,
            cgroup_files: cgroup.other_join_files(),
            uid,
            gid,
            groups,
            rlimits: parse_limits(&read("limits")?),
            seccomp_filters: match field(&status, "Seccomp").next() {
                Some("0") | None => Vec::new(),
                Some(_) => seccomp_filters(executable, pid)?,
            },
            apparmor_profile: apparmor_profile(pid)?,
            hostname: None,
        };
        let mount_points: Vec<PathBuf> = mounts.into_iter().map(|mount| mount.point).collect();
        let volumes = assignment.mounts.iter().map(|it| it.mount_path.as_str());
        let is_mounted = |path: &&str| mount_points.iter().any(|point| point == Path::new(path));
        if let Some(path) = volumes.chain([JOB_DIR]).find(|path| !is_mounted(path)) {
            return Err(format!("the image has a symbolic link in {path}"));
        }
        Ok(Profile {
            cgroup,
            sandbox,
            has_empty_tmp: is_empty_tmp(Path::new(&format!("/proc/{pid}/root/tmp"))),
            mount_points,
        })
    }

    /// The sandbox of a task with this cgroup, job directory and directory for temporary files.
    /// Also returns how many of its first mounts can stay for the next task.
    pub(super) fn sandbox(
        &self,
        assignment: &Assignment,
        cgroup: &Cgroup,
        work: PathBuf,
        tmp: PathBuf,
    ) -> (Sandbox, usize) {
        let mut sandbox = self.sandbox.clone();
        sandbox.cgroup_files.extend(cgroup.join_files());
        let mounts = &mut sandbox.mounts;
        // Programs read their limits there.
        for (hierarchy, dir) in Cgroup(String::new()).dirs().zip(cgroup.dirs()) {
            let target = match cgroup::is_unified() {
                true => PathBuf::from(CGROUP_ROOT),
                false => Path::new(CGROUP_ROOT).join(hierarchy.file_name().unwrap_or_default()),
            };
            if self.mount_points.contains(&target) {
                mounts.push(Mount::bind(dir, target, RESTRICTED | READ_ONLY));
            }
        }
        mounts.extend(self.has_empty_tmp.then(|| Mount::bind(tmp, "/tmp", 0)));
        // The message queues belong to the IPC namespace, which is new for each task.
        let queues =
            Vec::from_iter(mounts.extract_if(.., |mount| mount.target.starts_with("/dev/mqueue")));
        let shared = mounts.len();
        mounts.extend(queues);
        mounts.push(Mount::bind(work, JOB_DIR, 0));
        mounts.extend(assignment.mounts.iter().map(|volume| {
            let attributes = if volume.writable { 0 } else { READ_ONLY };
            Mount::bind(&volume.host_path, &volume.mount_path, attributes)
        }));
        // Parents first.
        mounts[shared..].sort_by(|one, other| one.target.cmp(&other.target));
        (sandbox, shared)
    }
}

/// The values of a line of `/proc/PID/status`.
fn field<'a>(status: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    let values = |line: &'a str| line.strip_prefix(name)?.strip_prefix(':');
    let values = status.lines().find_map(values).unwrap_or_default();
    values.split_whitespace()
}

/// User, group and supplementary groups of a process that has no privileges, like a sandbox.
fn credentials(status: &str) -> Result<(u32, u32, Vec<u32>), Unsupported> {
    let is_empty = |set| field(status, set).all(|bits| bits.bytes().all(|digit| digit == b'0'));
    let has_no_capabilities = ["CapPrm", "CapBnd", "CapAmb"].into_iter().all(is_empty);
    let ids = |name| field(status, name).flat_map(str::parse::<u32>);
    match (ids("Uid").next(), ids("Gid").next()) {
        (Some(uid), Some(gid)) if uid != 0 && has_no_capabilities => {
            Ok((uid, gid, ids("Groups").collect()))
        }
        _ => Err("the engine has given the container privileges".into()),
    }
}

/// Parses `/proc/PID/cgroup`; `None` if the cgroup is not where that file says.
fn parse_cgroup(text: &str) -> Option<Cgroup> {
    let controller = if cgroup::is_unified() { "" } else { "pids" };
    let path = text.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        (controllers == controller).then_some(path)
    })?;
    let cgroup = Cgroup(path.into());
    let exists = !path.is_empty() && cgroup.dirs().all(|dir| dir.is_dir());
    exists.then_some(cgroup)
}

/// Parses `/proc/PID/limits`, which lists the resources in the order of their numbers.
fn parse_limits(text: &str) -> Vec<Rlimit> {
    let limit = |(line, resource): (&str, u32)| {
        let values = line.get(LIMITS_VALUES_COLUMN..)?.split_whitespace();
        let mut values = values.map(|value| value.parse().unwrap_or(u64::MAX));
        Some(Rlimit {
            resource,
            soft: values.next()?,
            hard: values.next()?,
        })
    };
    text.lines().skip(1).zip(0..).filter_map(limit).collect()
}

fn parse_mount(line: &str) -> Option<MountInfo<'_>> {
    let (mount, source) = line.split_once(" - ")?;
    let mut fields = mount.split(' ').skip(3);
    Some(MountInfo {
        root: fields.next()?,
        point: fields.next()?.replace("\\040", " ").into(),
        kind: source.split(' ').next()?,
    })
}

/// The shim uses `/dev/null` and `/dev/ptmx`, so neither the image nor a task may control these
/// paths. The engine gives `/dev` the permissions that it has in the image.
fn check_devices(mounts: &[MountInfo<'_>], pid: u32) -> Result<(), Unsupported> {
    let dir = fs::symlink_metadata(format!("/proc/{pid}/root/dev"));
    if !dir.is_ok_and(|dir| dir.uid() == 0 && dir.mode() & 0o022 == 0) {
        return Err("/dev is writable in the image".into());
    }
    let is_from_engine = |point: &str, kind: &str| {
        let last = mounts.iter().rfind(|it| it.point == Path::new(point));
        last.is_some_and(|mount| mount.kind == kind && mount.root == "/")
    };
    match is_from_engine("/dev", "tmpfs") && is_from_engine("/dev/pts", "devpts") {
        true => Ok(()),
        false => Err("the image has a volume or a symbolic link in /dev".into()),
    }
}

/// The file systems that belong to the PID and IPC namespaces, with the paths that the engine masks
/// or makes read-only in `/proc`.
fn private_mounts(mounts: &[MountInfo<'_>], memory: Bytes) -> Result<Vec<Mount>, Unsupported> {
    let size = memory.0.to_string();
    let is_private = |mount: &&MountInfo<'_>| {
        let dirs = ["/proc", "/dev/shm", "/dev/mqueue"];
        dirs.iter().any(|dir| mount.point.starts_with(dir))
    };
    let copy = |mount: &MountInfo<'_>| {
        let MountInfo { root, point, kind } = mount;
        let bind = |source: &Path, attributes| {
            Mount::with_source(MountSource::Sandbox(source.into()), point, attributes)
        };
        Ok(match (*kind, *root) {
            ("proc" | "mqueue", "/") => Mount::new(kind, &[], point, RESTRICTED),
            ("proc", _) => bind(point, READ_ONLY),
            ("tmpfs", "/") if point == "/dev/shm" => {
                let options = [("size", size.as_str()), ("mode", "1777")];
                Mount::new(kind, &options, point, RESTRICTED)
            }
            ("tmpfs", "/") => Mount::new(kind, &[], point, READ_ONLY),
            ("tmpfs", "/null") => bind(Path::new("/dev/null"), 0),
            _ => return Err(format!("the engine mounts {kind} at {}", point.display())),
        })
    };
    mounts.iter().filter(is_private).map(copy).collect()
}

fn seccomp_filters(executable: &Path, pid: u32) -> Result<Vec<Vec<u8>>, Unsupported> {
    // A process with a filter of its own may not read those of others.
    let mut reader = systemd::command_outside_own_unit(executable);
    reader.arg(shim::MODE_SECCOMP).arg(pid.to_string());
    let failed = |reason: &str| format!("the container's seccomp filter cannot be read: {reason}");
    let output = reader.output().map_err(|it| failed(&it.to_string()))?;
    let message = output.stdout.split_first_chunk();
    let filters = message
        .and_then(|(header, body)| shim::message::decode::<Vec<Vec<u8>>>(*header, body).ok());
    let filters = filters.filter(|filters| !filters.is_empty());
    filters.ok_or_else(|| failed(String::from_utf8_lossy(&output.stderr).trim()))
}

fn apparmor_profile(pid: u32) -> Result<Option<String>, Unsupported> {
    let label = |path: String| fs::read_to_string(path).ok();
    if let Some(label) = label(format!("/proc/{pid}/attr/apparmor/current")) {
        // `NAME (MODE)`, or `unconfined`.
        return Ok(label.rsplit_once(" (").map(|(name, _)| name.into()));
    }
    if label(format!("/proc/{pid}/attr/current")) != label("/proc/self/attr/current".into()) {
        return Err("the container has a security label other than one of AppArmor".into());
    }
    Ok(None)
}

fn is_empty_tmp(dir: &Path) -> bool {
    let is_public = |it: fs::Metadata| it.is_dir() && it.mode() & 0o7777 == 0o1777;
    fs::symlink_metadata(dir).is_ok_and(is_public)
        && fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none())
}

#[cfg(test)]
mod tests {
    use nix::sys::resource::{Resource, getrlimit};

    use super::*;

    #[test]
    fn limits_match_those_of_the_kernel() {
        let limits = parse_limits(&fs::read_to_string("/proc/self/limits").unwrap());
        for resource in [Resource::RLIMIT_CPU, Resource::RLIMIT_NOFILE] {
            let limit = limits[resource as usize];
            assert_eq!((limit.soft, limit.hard), getrlimit(resource).unwrap());
        }
    }

    #[test]
    fn container_with_privileges_is_not_reused() {
        let status = |uid, bounds| {
            format!("Uid:\t{uid}\t{uid}\nGid:\t5\t5\nGroups:\t5 9 \nCapBnd:\t{bounds}\n")
        };
        assert_eq!(credentials(&status(7, "0000")), Ok((7, 5, vec![5, 9])));
        assert!(credentials(&status(7, "0400")).is_err());
        assert!(credentials(&status(0, "0000")).is_err());
    }

    #[test]
    fn unknown_mount_in_proc_prevents_reuse() {
        let line = "70 60 0:9 /proc/meminfo /proc/meminfo rw - fuse.lxcfs lxcfs rw";
        let error = private_mounts(&[parse_mount(line).unwrap()], Bytes(1)).unwrap_err();
        assert_eq!(error, "the engine mounts fuse.lxcfs at /proc/meminfo");
    }
}
