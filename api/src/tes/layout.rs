//! Where the paths of a task are. The container path `/a/b` is `tes/a/b` in the working directory
//! of the job, and mounts make it appear at its place in every executor.

use std::collections::BTreeSet;

use api_types::files::staging::Input;
use api_types::jobs::init_step::WorkMount;
use model::files::mount::{invalid_work_target, overlaps, reserved_mount_path};
use model::limits::{JOB_MOUNTS_MAX, PATH_BYTES_MAX};

use crate::service::error::Error;

/// The directory in the working directory that stands for `/`.
pub(super) const ROOT: &str = "tes";
/// Components of a path.
const COMPONENTS_MAX: usize = 64;
/// Images have their programs in and below these directories, so mounts must not hide them.
const IMAGE_TREES: [&str; 8] = [
    "/app", "/bin", "/etc", "/lib", "/lib64", "/opt", "/sbin", "/usr",
];
/// Mounts must not hide these either, but may be inside them.
const IMAGE_DIRECTORIES: [&str; 4] = ["/home", "/root", "/var", "/var/lib"];

/// An absolute path without empty components, `.` and `..`. Empty for `/`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ContainerPath(String);

/// Collects the paths of a task.
#[derive(Default)]
pub(super) struct Layout {
    /// The mount paths of the job's volumes. What is inside them needs no mount.
    pub(super) volumes: Vec<ContainerPath>,
    directories: BTreeSet<ContainerPath>,
    /// Files whose directories cannot be mounted. The task cannot rename or remove them.
    files: BTreeSet<ContainerPath>,
}

impl ContainerPath {
    /// Normalizes an absolute path; `None` if it is not one, or has `..`.
    pub(super) fn parse(text: &str) -> Option<ContainerPath> {
        let names = text.strip_prefix('/')?.split('/');
        let names = names.filter(|name| !name.is_empty() && *name != ".");
        let is_valid = text.len() < PATH_BYTES_MAX - ROOT.len()
            && !text.contains(char::is_control)
            && names.clone().count() <= COMPONENTS_MAX
            && names.clone().all(|name| name != "..");
        is_valid.then(|| ContainerPath(names.flat_map(|name| ["/", name]).collect()))
    }

    /// Like [`ContainerPath::parse`], with an error about a field.
    pub(super) fn of_field(field: String, text: &str) -> Result<ContainerPath, Error> {
        ContainerPath::parse(text).ok_or_else(|| {
            let message = format!(
                "is not an absolute path of at most {COMPONENTS_MAX} printable names without `..`"
            );
            Error::invalid(field, message, "use a path such as /data/reads.fq")
        })
    }

    pub(super) fn as_str(&self) -> &str {
        if self.0.is_empty() { "/" } else { &self.0 }
    }

    /// Its path in the working directory, as a field of a job.
    pub(super) fn in_work(&self) -> String {
        format!("{ROOT}{}", escape(&self.0))
    }

    /// The relative path below a directory, which is empty if they are equal.
    pub(super) fn below(&self, directory: &ContainerPath) -> Option<&str> {
        match self.0.strip_prefix(&directory.0)? {
            "" => Some(""),
            rest => rest.strip_prefix('/'),
        }
    }

    pub(super) fn parent(&self) -> ContainerPath {
        ContainerPath(self.0.rsplit_once('/').unwrap_or_default().0.into())
    }

    fn depth(&self) -> usize {
        self.0.matches('/').count()
    }
}

impl Layout {
    /// Adds a directory that the task names explicitly.
    pub(super) fn add_directory(&mut self, path: ContainerPath) {
        self.directories.insert(path);
    }

    /// Adds a file: its directory if possible, so that the task can replace it.
    pub(super) fn add_file(&mut self, path: ContainerPath) {
        if self.may_hide(&path.parent()) {
            self.directories.insert(path.parent())
        } else {
            self.files.insert(path)
        };
    }

    /// Adds the file of an output stream, unless it is a device or in a volume.
    pub(super) fn add_stream(&mut self, path: ContainerPath) {
        if reserved_mount_path(path.as_str()).is_none() && !self.is_in_volume(&path) {
            self.add_file(path);
        }
    }

    /// Adds the directory of an executor, unless the image probably has it.
    pub(super) fn add_workdir(&mut self, path: ContainerPath) {
        if self.may_hide(&path) {
            self.add_directory(path);
        }
    }

    pub(super) fn is_in_volume(&self, path: &ContainerPath) -> bool {
        self.volumes.iter().any(|it| path.below(it).is_some())
    }

    /// Returns the mounts, and adds inputs that create what these do not.
    pub(super) fn finish(self, inputs: &mut Vec<Input>) -> Vec<WorkMount> {
        let targets = self.targets();
        let staged = inputs.iter().map(|input| input.path.clone());
        let staged: BTreeSet<String> = staged.collect();
        // The keys from `DIRECTORY/` to `DIRECTORY0` are those that begin with the former.
        let exists = |path: &String| {
            let mut inside = staged.range(format!("{path}/")..format!("{path}0"));
            staged.contains(path) || inside.next().is_some()
        };
        let directories = self.directories.difference(&targets).map(|it| Input {
            path: it.in_work(),
            empty_directory: true,
            ..Input::default()
        });
        // Without a file, the mount would create a directory.
        let files = self.files.intersection(&targets).map(|it| Input {
            path: it.in_work(),
            content: Some(String::new()),
            ..Input::default()
        });
        inputs.extend(directories.chain(files).filter(|it| !exists(&it.path)));
        let mounts = targets.into_iter().map(|target| WorkMount {
            path: target.in_work(),
            target: target.as_str().into(),
        });
        mounts.collect()
    }

    /// The outermost paths. If they are too many, the deepest ones give way to their parents.
    fn targets(&self) -> BTreeSet<ContainerPath> {
        let mut targets = outermost(self.directories.union(&self.files).cloned());
        while targets.len() > JOB_MOUNTS_MAX {
            let can_move = |path: &ContainerPath| self.may_hide(&path.parent());
            let movable = targets.iter().filter(|path| can_move(path));
            let Some(depth) = movable.map(ContainerPath::depth).max() else {
                break;
            };
            targets = outermost(targets.into_iter().map(|path| {
                if path.depth() == depth && can_move(&path) {
                    path.parent()
                } else {
                    path
                }
            }));
        }
        targets
    }

    fn may_hide(&self, directory: &ContainerPath) -> bool {
        let path = directory.as_str();
        let volumes = self.volumes.iter().map(ContainerPath::as_str);
        let mut others = volumes.chain(IMAGE_TREES);
        !IMAGE_DIRECTORIES.contains(&path)
            && invalid_work_target(path).is_none()
            && !others.any(|other| overlaps(other, path))
    }
}

/// Prevents that a job replaces placeholders in a text.
pub(super) fn escape(text: &str) -> String {
    text.replace('{', "{{")
}

/// The paths that are not inside another one.
fn outermost(paths: impl Iterator<Item = ContainerPath>) -> BTreeSet<ContainerPath> {
    let mut paths: Vec<ContainerPath> = paths.collect();
    // In this order, the contents of a directory follow it directly.
    paths.sort_by_cached_key(|path| format!("{}/", path.0));
    paths.dedup_by(|path, outer| path.below(outer).is_some());
    paths.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> ContainerPath {
        ContainerPath::parse(text).unwrap()
    }

    fn targets(mounts: &[WorkMount]) -> Vec<&str> {
        mounts.iter().map(|mount| mount.target.as_str()).collect()
    }

    #[test]
    fn directories_are_mounted_unless_that_hides_the_image() {
        let mut layout = Layout::default();
        for file in [
            "/data/in",
            "/data//a/./b",
            "/data-2/x",
            "/out",
            "/usr/bin/x",
        ] {
            layout.add_file(path(file));
        }
        layout.add_workdir(path("/opt/tool"));
        layout.add_stream(path("/dev/null"));
        let mut inputs = Vec::new();
        let mounts = layout.finish(&mut inputs);
        assert_eq!(targets(&mounts), ["/data", "/data-2", "/out", "/usr/bin/x"]);
        let created: Vec<_> = inputs
            .iter()
            .map(|it| (&*it.path, it.empty_directory))
            .collect();
        let expected = [
            ("tes/data/a", true),
            ("tes/out", false),
            ("tes/usr/bin/x", false),
        ];
        assert_eq!(created, expected);
    }

    #[test]
    fn too_many_directories_give_way_to_their_parent() {
        let mut layout = Layout::default();
        for number in 0..=JOB_MOUNTS_MAX {
            layout.add_file(path(&format!("/var/lib/cwl/{number}/file")));
        }
        layout.add_file(path("/work/out"));
        let mounts = layout.finish(&mut Vec::new());
        assert_eq!(targets(&mounts), ["/var/lib/cwl", "/work"]);
    }
}
