//! Describes what an attempt reads and writes on volumes, and compares that with its plan.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::files::fingerprint::{InputsDigest, mark_of_folder, mark_of_times};
use model::files::staging::rows::TaskRow;
use model::files::staging::{Input, VolumePath};
use safepath::Root;

use super::{Transfer, TransferError, describe};
use crate::availability::Owner;
use crate::files::fingerprint::{Sum, output_folder};
use crate::uploads::UploadCache;

impl Transfer {
    /// Fails if a watched path has changed since the plan, even if it is as it was again. Returns
    /// `fetched` with these paths, or `None` if this node lacks one of their volumes. Blocks.
    pub(crate) fn check_watched(
        &self,
        owner: &Owner,
        cache: Option<&Arc<UploadCache>>,
        fetched: Option<InputsDigest>,
    ) -> Result<Option<InputsDigest>, TransferError> {
        let spec = &self.assignment.spec;
        let entry = self.own_entry(cache)?;
        let row = TaskRow {
            task: self.assignment.attempt.task,
            columns: &spec.attachments().columns,
            entry: &entry,
        };
        let mut read = fetched;
        for text in spec.attachments().lineage().watched() {
            let path = row.input(&Input::watched(text))?.source;
            let source = VolumePath::split(&path);
            if self.is_written(source) {
                continue;
            }
            let watcher = self.watcher.as_ref();
            let dir = watcher.and_then(|it| it.dir_of(source.volume, owner, &spec.project));
            let Some(dir) = dir else {
                read = None;
                continue;
            };
            let volume = Root::open_configured(dir.as_ref(), self.ids.clone());
            let volume = volume.map_err(|_| format!("watch {path}: its volume is missing"))?;
            let sum = self.examine_as_planned(&volume, source);
            let sum = sum.map_err(|cause| format!("watch {path}: {}", cause.message))?;
            read = read.map(|earlier| earlier.then(sum.digest()));
        }
        Ok(read)
    }

    /// See [`model::files::results::Results::output_marks`]. Blocks.
    pub(crate) fn output_marks(
        &self,
        cache: Option<&Arc<UploadCache>>,
    ) -> Result<Vec<u64>, TransferError> {
        let entry = self.entry(cache)?;
        let spec = &self.assignment.spec;
        let is_array = self.assignment.array.is_some() && spec.placement().nodes.is_none();
        let mut all = BTreeSet::new();
        for template in spec.staging.iter().flat_map(|it| &it.outputs) {
            let output = self.row(&entry).output(template)?;
            let Some(path) = output.path_on_volume() else {
                continue;
            };
            let place = VolumePath::split(&path);
            let below = place.path.trim_end_matches('/');
            let marks = self.volume(place.volume, true)?.survey(|survey| {
                let folder = output_folder(survey, below);
                all.extend(folder.map(|folder| mark_of_folder(place.volume, folder)));
                if template.may_be_own(&output, is_array)
                    && let Ok(sum) = Sum::unread(survey, below)
                {
                    all.insert(mark_of_times(&path, sum.digest()));
                }
            });
            marks.map_err(describe)?;
        }
        Ok(all.into_iter().collect())
    }

    /// True for what an earlier step of its study writes. No plan has seen that.
    pub(super) fn is_written(&self, source: VolumePath<'_>) -> bool {
        let step = self.assignment.spec.attachments().lineage().step.as_ref();
        step.is_some_and(|step| step.is_written(&format!("{}/{}", source.volume, source.path)))
    }

    /// Like [`examine`]. Fails if the path has changed since the plan of its study.
    pub(super) fn examine_as_planned(
        &self,
        volume: &Root,
        source: VolumePath<'_>,
    ) -> Result<Sum, TransferError> {
        let sum = examine(volume, source)?;
        let step = self.assignment.spec.attachments().lineage().step.as_ref();
        let planned = step.and_then(|step| step.inputs_as_of.get(source.volume));
        if planned.is_some_and(|planned| sum.changed_at > *planned) {
            return Err("it has changed since the study was planned: run that again".into());
        }
        Ok(sum)
    }
}

/// Describes one path of a volume.
pub(super) fn examine(volume: &Root, source: VolumePath<'_>) -> Result<Sum, TransferError> {
    let path = source.path.trim_end_matches('/');
    let sum = volume.survey(|survey| {
        survey.folders_changed_at([path].into_iter());
        Sum::of(survey, path)
    });
    sum.flatten().map_err(describe)
}
