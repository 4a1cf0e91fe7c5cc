//! Finds what makes some jobs fail in a volume whose directory is there.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::jobs::assignment::{Assignment, Mount};
use safepath::Credentials;
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use transport::message::DiskSpace;

use super::Known;
use crate::availability::owner::squashed_root;
use crate::availability::{Watcher, automounts, lock};
use crate::files::disk_space::disk_space;

/// Jobs that name single folders of a map need no remedy, so its warning ends by itself.
const AUTOMOUNT_WARNING_LIFETIME: Duration = Duration::from_secs(3_600);

/// The warnings of one volume, each with its remedy.
#[derive(Default)]
pub(super) struct Warnings {
    squashed_root: Option<String>,
    /// With the time at which the volume was new, or a job has met this.
    automounts: Option<(String, Instant)>,
    /// The space on its file system, when its directory was last there.
    space: Option<DiskSpace>,
}

impl Known {
    pub(super) async fn look_for_trouble(&self) {
        let squashed = self.blocking(|own| squashed_root(&own.order.volume)).await;
        lock(&self.warnings).squashed_root = squashed.flatten();
        let space = self.blocking(|own| disk_space(own.order.volume.fixed_path().as_ref()));
        let space = space.await.flatten();
        lock(&self.warnings).space = space;
        // The directory of one user or project is mounted when its path is resolved.
        if self.order.view.is_some() || self.order.volume.host_path.contains('$') {
            return;
        }
        let partial = self.blocking(|own| {
            let dir = Path::new(own.order.volume.fixed_path()).canonicalize();
            automounts::partial_map(&dir.ok()?)
        });
        if let Some(warning) = partial.await.flatten() {
            lock(&self.warnings).automounts = Some((warning, Instant::now()));
        }
    }
}

impl Watcher {
    /// Mounts the automounted folders in an attempt's volumes. Returns warnings for its log.
    pub(crate) async fn mount_automounts(
        &self,
        assignment: &Arc<Assignment>,
        default_ids: (u32, u32),
    ) -> Vec<String> {
        if assignment.mounts.is_empty() {
            return Vec::new();
        }
        let own = assignment.clone();
        let gaps = spawn_blocking(move || mount_all(&own, default_ids)).await;
        let gaps = gaps.unwrap_or_default();
        let mut warnings = Vec::new();
        for (wanted, gap) in assignment.spec.volumes.iter().zip(gaps) {
            let Some(gap) = gap else { continue };
            warnings.push(format!("volume {}: {gap}", wanted.name));
            if let Some(known) = self.known(&wanted.name) {
                lock(&known.warnings).automounts = Some((gap, Instant::now()));
            }
        }
        warnings
    }

    /// The space on the file system of each volume that has been measured, by name.
    pub(crate) fn volume_disks(&self) -> Vec<(String, DiskSpace)> {
        let (_, volumes) = &*self.volumes.list.borrow();
        let measured = volumes.iter().filter_map(|(name, known)| {
            let space = lock(&known.warnings).space?;
            Some((name.clone(), space))
        });
        measured.collect()
    }

    pub(in crate::availability) fn volume_warnings(&self) -> Vec<String> {
        let (_, volumes) = &*self.volumes.list.borrow();
        let mut texts = Vec::new();
        for (name, known) in volumes {
            let mut warnings = lock(&known.warnings);
            warnings
                .automounts
                .take_if(|(_, at)| at.elapsed() > AUTOMOUNT_WARNING_LIFETIME);
            let automounts = warnings.automounts.as_ref().map(|(text, _)| text);
            for text in warnings.squashed_root.iter().chain(automounts) {
                texts.push(format!("volume {name}: {text}"));
            }
        }
        texts
    }
}

/// Returns what each mount will lack. A path that cannot be resolved fails later. Blocks.
fn mount_all(assignment: &Assignment, default_ids: (u32, u32)) -> Vec<Option<String>> {
    let ids = assignment.runs_as(default_ids);
    let Ok(ids) = Credentials::new(ids.uid, ids.gid, ids.groups) else {
        return Vec::new();
    };
    if !automounts::exist() {
        return Vec::new();
    }
    let mount_below = |mount: &Mount| {
        let resolved = safepath::resolve(Path::new(&mount.host_path), &mount.sub_path, &ids);
        automounts::mount_below(&resolved.ok()?.location()?)
    };
    assignment.mounts.iter().map(mount_below).collect()
}
