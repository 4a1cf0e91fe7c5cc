//! Which directories of volumes a job without an image sees on its node.
//!
//! It sees those that its owner could mount in any of their projects. The directory above a
//! variable also has the volumes of others, so it is hidden as a whole.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use model::State;
use model::jobs::Job;
use model::since;

/// The directories that stay visible inside hidden ones. Each needs a mount.
const VISIBLE_PATHS_MAX: usize = 128;

/// See [`model::jobs::assignment::Assignment::hidden_paths`] and `visible_paths`.
#[derive(Default)]
pub(crate) struct VolumePaths {
    pub(crate) hidden: Vec<String>,
    pub(crate) visible: Vec<(String, bool)>,
}

impl VolumePaths {
    pub(crate) fn of(state: &State, job: &Job) -> VolumePaths {
        if !job.spec.image.is_empty() || !state.has(since::VOLUME_TARGETS) {
            return VolumePaths::default();
        }
        let usable = usable_directories(state, job);
        let tops = state.volumes().map(|volume| volume.top_directory());
        let hidden = tops.filter(|top| !top.is_empty() && !usable.contains_key(*top));
        let hidden = BTreeSet::from_iter(hidden);
        let is_inside_hidden = |path: &str| {
            let mut parents = path.match_indices('/').map(|(end, _)| &path[..end]);
            parents.any(|parent| hidden.contains(parent))
        };
        let mut visible = Vec::from_iter(usable);
        visible.retain(|(path, _)| is_inside_hidden(path));
        visible.sort_by_key(|(_, directory)| !directory.is_of_own_project);
        visible.truncate(VISIBLE_PATHS_MAX);
        VolumePaths {
            hidden: hidden.into_iter().map(String::from).collect(),
            visible: visible
                .into_iter()
                .map(|(path, directory)| (path, directory.is_writable))
                .collect(),
        }
    }
}

/// What the volumes with one path allow together.
#[derive(Default)]
struct Directory {
    is_writable: bool,
    /// The job could mount it as it is.
    is_of_own_project: bool,
}

fn usable_directories(state: &State, job: &Job) -> BTreeMap<String, Directory> {
    let mut directories = BTreeMap::<String, Directory>::new();
    let Some(owner) = state.user(&job.owner.0) else {
        return directories;
    };
    let own_project = job.spec.project.as_str();
    let open = state.projects().filter(|it| it.can_submit(&job.owner));
    let mut projects = BTreeSet::from_iter(open.map(|project| project.name.as_str()));
    projects.insert(own_project);
    for volume in state.volumes() {
        for &project in &projects {
            if volume.access.allows(&job.owner, project)
                && let Some(path) = volume.host_path_for(owner, project)
            {
                let path = path.trim_end_matches('/').into();
                let directory = directories.entry(path).or_default();
                directory.is_writable |= volume.writable;
                directory.is_of_own_project |= project == own_project;
            }
        }
    }
    directories
}
