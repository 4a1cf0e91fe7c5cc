//! Gives the other steps of a study the corrected sheet and files, or names those that keep theirs.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::files::lineage::ResultTasks;

use super::{Corrected, Edit};
use crate::study::plan::shared_inputs::Versions;
use crate::study::plan::{Planner, Refusal, rows};
use crate::study::{Sheet, StudyJob};

impl Planner {
    pub(super) fn pass_sheet(
        &mut self,
        corrected: &Corrected<'_>,
        jobs: &[&StudyJob],
        edit: &mut Edit,
    ) -> Result<(), Refusal> {
        let is_named = corrected.edit.sheet.is_some();
        let (Some(first), Some(sheet)) = (jobs.first(), corrected.sheets.first()) else {
            return Ok(());
        };
        let versions = &corrected.versions.read_like(first);
        let is_whole = corrected.sheets.len() == 1;
        if let Some(producer) = self.producer_with_indices_of(first) {
            edit.sheet = Some(first.sheet.with_indices_of(&producer.sheet).into());
        } else if !jobs.iter().any(|job| versions.share_sheet_with(job)) {
            self.warn_of_own_sheet(corrected, jobs, sheet);
        } else if is_named {
            if !jobs.iter().any(|job| versions.had_rows_of(job)) {
                self.warn(format!(
                    "{} has had some other rows of a sheet with this name, and gets the corrected \
                     one; --without {} leaves it as it is",
                    first.title(),
                    first.id
                ));
            }
            edit.sheet = Some(self.sheet_for(versions, first, sheet)?);
            edit.files.sheet.clone_from(&corrected.edit.files.sheet);
        } else if is_whole && jobs.iter().all(|job| versions.had_rows_of(job)) {
            // A pilot stays one until its user names the sheet.
            let is_equal = |job: &&StudyJob| {
                job.sheet.indices == sheet.indices
                    && job.tasks.iter().all(|index| job.sheet.agrees(sheet, index))
            };
            if !jobs.iter().all(is_equal) {
                edit.sheet = Some(self.sheet_for(versions, first, sheet)?);
            }
        } else {
            self.warn(format!(
                "{} has other rows of the same sheet; name that with {}",
                first.title(),
                sheet.option()
            ));
        }
        Ok(())
    }

    /// Names a consumer that does not get the corrected sheet, if its user may expect that.
    fn warn_of_own_sheet(&mut self, corrected: &Corrected<'_>, jobs: &[&StudyJob], sheet: &Sheet) {
        let versions = &corrected.versions;
        let is_named = corrected.edit.sheet.is_some();
        let first = jobs[0];
        let title = first.title();
        let id = first.id;
        let option = first.sheet.option();
        let command = format!("goctl rerun --changed {id} {option} --with-consumers");
        let would_share = jobs.iter().any(|job| versions.share_sheet_with(job));
        let has_other_worksheet =
            versions.have_file_of(first) == Some(true) && versions.read_like(first).is_empty();
        let is_corrected = is_named || versions.have_other_rows_than(sheet);
        let keeps_old_rows = would_share && !first.sheet.has_rows_of(sheet);
        if keeps_old_rows || (is_corrected && has_other_worksheet) {
            self.warn(format!(
                "{title} reads its sheet with other options, and keeps its rows; to correct these \
                 too, use {command}"
            ));
        } else if is_named && jobs.iter().any(|job| versions.have_sheet_name_of(job)) {
            self.warn(format!(
                "{title} has other rows of a sheet with this name, and keeps them; if it is the \
                 same file, also use {command}"
            ));
        } else if is_named {
            self.warn_of_untaken_rows(first, sheet);
        }
    }

    /// The corrected sheet for a consumer that shares it, with the rows that it has selected.
    fn sheet_for(
        &mut self,
        versions: &Versions<'_>,
        job: &StudyJob,
        sheet: &Arc<Sheet>,
    ) -> Result<Arc<Sheet>, Refusal> {
        let main = self.study.known(self.study.step_of(job.id))?.clone();
        let id = main.id;
        let title = main.title();
        if versions.have_file_of(job) == Some(false) && !job.sheet.has_rows_of(sheet) {
            self.warn(format!(
                "{title} has had the same rows from another file, and gets the corrected sheet; \
                 --without {id} leaves it as it is"
            ));
        }
        if !main.has_selected_rows() || self.follows_expanded_pilot(&main) {
            return Ok(sheet.clone());
        }
        self.add_comparisons(main.sheet.row_count() + sheet.row_count())?;
        let (selected, lost) = rows::selection(&main, sheet);
        if selected.is_empty() {
            let message = format!("the corrected sheet lacks all rows that {title} has selected");
            let hint = format!(
                "leave it out with --without {id}, and then run all rows with goctl rerun \
                 --changed {id} {} --with-consumers",
                sheet.option()
            );
            return Err(Refusal::new(message, hint));
        }
        if !lost.is_empty() {
            self.warn(format!(
                "{title} loses {lost} from its selection, since the corrected sheet has no such row"
            ));
        }
        if sheet.indices.iter().any(|all| all.len() > selected.len()) {
            self.warn(format!(
                "{title} keeps its selection of rows; to run all, use goctl rerun --changed {id} \
                 {} --with-consumers",
                sheet.option()
            ));
        }
        Ok(sheet.with_indices(selected).into())
    }

    /// True if a job comes from the results of a pilot with the same tasks, which now has all rows.
    fn follows_expanded_pilot(&self, job: &StudyJob) -> bool {
        let study = &self.study;
        let mut visited = BTreeSet::new();
        let mut unvisited = Vec::from_iter(job.lineage.producers());
        while let Some(id) = unvisited.pop() {
            if !visited.insert(id) {
                continue;
            }
            let Some(producer) = study.job(id) else {
                continue;
            };
            if producer.has_selected_rows() && producer.tasks == job.tasks {
                let newest = study.job(study.newest(id));
                return newest.is_some_and(|newest| !newest.has_selected_rows());
            }
            unvisited.extend(producer.lineage.producers());
        }
        false
    }

    /// Names a consumer with a sheet of its own, unless that takes each corrected row in a group.
    fn warn_of_untaken_rows(&mut self, job: &StudyJob, corrected: &Sheet) {
        for input in &job.lineage.inputs {
            // A step in between that keeps its own sheet is named itself.
            let producer = input
                .producer()
                .and_then(|id| self.study.job(self.study.newest(id)));
            if producer.is_some_and(|own| own.sheet.has_rows() && !own.sheet.has_rows_of(corrected))
            {
                continue;
            }
            let by_column = input.column().and_then(|column| {
                corrected
                    .by_column
                    .get(column)
                    .zip(job.sheet.by_column.get(column))
            });
            let lack = match by_column {
                Some((rows, own)) => {
                    let main = self.study.job(self.study.step_of(job.id)).unwrap_or(job);
                    let tasks = main.tasks.iter();
                    let taken = BTreeSet::from_iter(tasks.map(|index| own.sample(index)));
                    let mut indices = (0..).take(rows.row_count());
                    let Some(left) = indices.find(|index| !taken.contains(&rows.sample(*index)))
                    else {
                        continue;
                    };
                    format!("no task for `{}`", rows.name(left).unwrap_or_default())
                }
                None if input.tasks == ResultTasks::Own || input.column().is_some() => {
                    "no added sample".into()
                }
                None => continue,
            };
            let id = job.id;
            let option = job.sheet.option();
            let remedy = if job.sheet.has_rows() {
                format!("goctl rerun --changed {id} {option} --with-consumers corrects that too")
            } else {
                "submit it with more indices, and then its consumers".into()
            };
            return self.warn(format!(
                "{} has its own sheet or indices, which stay as they were, so it gets {lack}; \
                 {remedy}",
                job.title()
            ));
        }
    }

    /// For an array without rows that has a task for each one of its producer: that job as it is
    /// corrected.
    fn producer_with_indices_of(&self, job: &StudyJob) -> Option<&StudyJob> {
        let mut inputs = job.lineage.inputs.iter();
        let input = inputs.find(|input| input.tasks == ResultTasks::Own)?;
        let old = self.study.job(input.producer()?)?;
        let own = self.study.job(self.study.step_of(job.id))?;
        if job.sheet.has_rows() {
            return None;
        }
        let is_whole = own.sheet.indices.as_ref() == Some(&own.tasks);
        if !is_whole || own.sheet.indices != old.sheet.indices {
            return None;
        }
        self.study.job(self.study.newest(old.id))
    }

    pub(super) fn pass_files(
        &mut self,
        corrected: &Corrected<'_>,
        jobs: &[&StudyJob],
        edit: &mut Edit,
    ) {
        let versions = &corrected.versions;
        let added = &corrected.edit.added_uploads;
        let is_named = corrected.edit.changes.contains_key("uploads") || !added.is_empty();
        let (Some(first), Some(uploads)) = (jobs.first(), corrected.uploads.first()) else {
            return;
        };
        let is_shared = jobs.iter().any(|job| versions.share_folder_with(job));
        let has_old_version = jobs.iter().all(|job| versions.had_files_of(job));
        let is_clear = corrected.uploads.len() == 1;
        if is_shared && !added.is_empty() {
            edit.added_uploads.clone_from(added);
            edit.files.folder.clone_from(&first.lineage.folder);
        } else if !uploads.is_empty() && (is_named && is_shared || is_clear && has_old_version) {
            edit.changes
                .insert("uploads".into(), uploads.clone().into());
            edit.files.folder = corrected
                .edit
                .files
                .folder
                .clone()
                .or(first.lineage.folder.clone());
        } else if is_named && !first.options.uploads.is_empty() {
            self.warn(format!(
                "{} has its own upload, which stays as it was; to correct it too, use goctl rerun \
                 --changed {} --upload PATH --with-consumers",
                first.title(),
                first.id
            ));
        } else if is_shared && (!is_clear || versions.have_several_uploads()) {
            self.warn(format!(
                "{} may have the uncorrected files; name their folder with --upload",
                first.title()
            ));
        }
    }

    /// A job may read the sheet as a file. The cluster does not look into uploads.
    pub(super) fn warn_of_uploaded_sheet(
        &mut self,
        old: &StudyJob,
        edit: &Edit,
        jobs: &[&StudyJob],
    ) {
        if let Some(sheet) = &edit.sheet
            && !old.sheet.has_rows_of(sheet)
            && !edit.changes.contains_key("uploads")
            && edit.added_uploads.is_empty()
            && let Some(job) = jobs.iter().find(|job| !job.options.uploads.is_empty())
        {
            self.warn(format!(
                "{} keeps its earlier upload; if it reads the sheet as a file from that, upload \
                 the corrected one too",
                job.title()
            ));
        }
    }

    /// Names a job before the plan that has the sheet or the folder which the user corrects.
    pub(super) fn warn_of_producer(&mut self, corrected: &Corrected<'_>, job: &StudyJob) {
        let versions = &corrected.versions;
        let mut warn = |what: &str, option: &str| {
            self.warn(format!(
                "{} is no consumer, and keeps the uncorrected {what}; if your change affects it, \
                 also use goctl rerun --changed {} {option} --with-consumers",
                job.title(),
                job.id
            ));
        };
        if let Some(sheet) = &corrected.edit.sheet
            && (versions.share_sheet_with(job) || versions.have_sheet_name_of(job))
            && !job.sheet.has_rows_of(sheet)
        {
            warn("sheet", &job.sheet.option());
        }
        if (corrected.edit.changes.contains_key("uploads")
            || !corrected.edit.added_uploads.is_empty())
            && versions.share_folder_with(job)
            && !corrected.uploads.contains(&job.options.uploads)
        {
            warn("files", "--upload PATH");
        }
    }
}
