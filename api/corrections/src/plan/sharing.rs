//! Gives the consumers of a step its corrected sheet and files, if they have had the same ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::JobId;
use model::files::lineage::ResultTasks;

use super::{Planner, Refusal, StudyFiles};
use crate::{Changes, Sheet, Study, StudyJob};

/// What changes for one step.
#[derive(Default)]
pub(super) struct Edit {
    pub(super) changes: Changes,
    /// Unpacked over the uploads that each job has.
    pub(super) added_uploads: Vec<String>,
    pub(super) sheet: Option<Arc<Sheet>>,
    pub(super) files: StudyFiles,
}

/// The known jobs of a step and of its earlier versions.
pub(super) struct Versions<'a> {
    jobs: Vec<&'a StudyJob>,
}

/// What the first step of a plan has now.
pub(super) struct Corrected<'a> {
    pub(super) versions: Versions<'a>,
    /// Its sheets, the usual one first. Repairs can have left it with several.
    pub(super) sheets: Vec<Arc<Sheet>>,
    /// The same for its uploads.
    pub(super) uploads: BTreeSet<Vec<String>>,
    /// The changes that the user has given.
    pub(super) edit: Edit,
}

impl<'a> Versions<'a> {
    pub(super) fn of(study: &'a Study, step: JobId) -> Versions<'a> {
        let jobs = study.jobs.values().map(AsRef::as_ref);
        Versions {
            jobs: jobs
                .filter(|job| study.is_version_of(job.id, step))
                .collect(),
        }
    }

    /// Those with just the rows of a job.
    fn with_rows_of(&self, job: &StudyJob) -> impl Iterator<Item = &'a StudyJob> {
        let jobs = self.jobs.iter().copied();
        jobs.filter(|own| own.sheet.has_rows_of(&job.sheet))
    }

    /// True if a job may have its rows from their file, and lacks the present ones of that.
    pub(super) fn may_lack_rows(&self, job: &StudyJob, sheet: &Sheet) -> bool {
        let has_name =
            |own: &&StudyJob| own.lineage.sheet.is_some() && own.lineage.sheet == job.lineage.sheet;
        let is_corrected = self.jobs.iter().any(|own| !own.sheet.has_rows_of(sheet));
        job.sheet.has_rows()
            && !job.sheet.has_rows_of(sheet)
            && is_corrected
            && (self.with_rows_of(job).next().is_some() || self.jobs.iter().any(has_name))
    }

    /// True if a job certainly has their sheet: the same rows, the same selection of them, and no
    /// other file.
    fn share_sheet_with(&self, job: &StudyJob) -> bool {
        self.with_rows_of(job).any(|own| {
            let names = own.lineage.sheet.as_ref().zip(job.lineage.sheet.as_ref());
            let has_same_tasks = own.tasks == job.tasks && own.sheet.equals(&job.sheet);
            names.is_none_or(|(own, other)| own == other)
                && own.sheet.is_read_like(&job.sheet)
                && (!job.has_selected_rows() || has_same_tasks)
        })
    }

    /// True if a job has just the files that one of them had.
    fn had_files_of(&self, job: &StudyJob) -> bool {
        let uploads = &job.options.uploads;
        !uploads.is_empty() && self.jobs.iter().any(|own| own.options.uploads == *uploads)
    }

    /// True if a job has these files, or those of the same folder at another time.
    fn share_folder_with(&self, job: &StudyJob) -> bool {
        let is_same_folder = |own: &&StudyJob| own.lineage.folder == job.lineage.folder;
        // Further uploads, which are named by their ids, would be lost.
        let has_one = job.lineage.folder.is_some() && job.options.uploads.len() == 1;
        self.had_files_of(job) || has_one && self.jobs.iter().any(is_same_folder)
    }
}

impl Corrected<'_> {
    fn names_uploads(&self) -> bool {
        self.edit.changes.contains_key("uploads") || !self.edit.added_uploads.is_empty()
    }
}

impl Planner {
    /// What changes for a consumer. `main` is its job, and `jobs` have its newest requests.
    pub(super) fn edit_of_consumer(
        &self,
        corrected: &Corrected<'_>,
        main: &StudyJob,
        jobs: &[&StudyJob],
    ) -> Result<Edit, Refusal> {
        let mut edit = Edit::default();
        self.pass_sheet(corrected, main, jobs, &mut edit)?;
        pass_files(corrected, jobs, &mut edit);
        Ok(edit)
    }

    fn pass_sheet(
        &self,
        corrected: &Corrected<'_>,
        main: &StudyJob,
        jobs: &[&StudyJob],
        edit: &mut Edit,
    ) -> Result<(), Refusal> {
        let versions = &corrected.versions;
        let sheet = &corrected.sheets[0];
        if let Some(producer) = self.producer_with_indices_of(main) {
            edit.sheet = Some(main.sheet.with_indices_of(&producer.sheet).into());
        } else if versions.share_sheet_with(main) && corrected.sheets.len() == 1 {
            if corrected.edit.sheet.is_some() || jobs.iter().any(|job| !job.sheet.equals(sheet)) {
                edit.sheet = Some(sheet.clone());
                edit.files.sheet.clone_from(&corrected.edit.files.sheet);
            }
        } else if corrected
            .sheets
            .iter()
            .any(|it| versions.may_lack_rows(main, it))
        {
            let message = format!(
                "it is not certain whether {} has this sheet too",
                main.title()
            );
            let remedy = format!(
                "name the sheet of each step in turn, as in goctl rerun --changed {} {}, or use \
                 goctl study adopt",
                main.id,
                main.sheet.option()
            );
            self.doubt(message, &remedy)?;
        } else {
            self.check_groups(versions, main, sheet)?;
        }
        Ok(())
    }

    /// Refuses a corrected row that no task of a consumer takes in its group.
    pub(super) fn check_groups(
        &self,
        versions: &Versions<'_>,
        job: &StudyJob,
        sheet: &Sheet,
    ) -> Result<(), Refusal> {
        if job.lineage.allows_missing {
            return Ok(());
        }
        for input in &job.lineage.inputs {
            let named = input.producer().and_then(|id| self.study.job(id));
            let has_sheet = named.is_some_and(|it| versions.with_rows_of(it).next().is_some());
            let (true, Some(column)) = (has_sheet, input.column()) else {
                continue;
            };
            let both = sheet
                .by_column
                .get(column)
                .zip(job.sheet.by_column.get(column));
            let Some((rows, own)) = both else { continue };
            let taken = BTreeSet::from_iter(job.tasks.iter().map(|index| own.sample(index)));
            let mut indices = sheet.indices.iter().flat_map(|all| all.iter());
            if let Some(left) = indices.find(|index| !taken.contains(&rows.sample(*index))) {
                let name = rows.name(left).unwrap_or_default();
                let message = format!("{} has no task for `{name}`", job.title());
                let remedy = format!(
                    "omit --with-consumers, and then use goctl rerun --changed {} {} \
                     --with-consumers",
                    job.id,
                    job.sheet.option()
                );
                return self.doubt(message, &remedy);
            }
        }
        Ok(())
    }

    /// Refuses a step before the plan that has the sheet or the folder of its first step `root`, in
    /// another version.
    pub(super) fn check_step_before(
        &self,
        study: &Study,
        corrected: &Corrected<'_>,
        root: &StudyJob,
        job: &StudyJob,
    ) -> Result<(), Refusal> {
        let sheet = &corrected.sheets[0];
        let had_rows = Versions::of(study, job.id)
            .with_rows_of(root)
            .next()
            .is_some();
        let is_behind = had_rows && corrected.edit.sheet.is_none() && !job.sheet.has_rows_of(sheet);
        let has_old_files = corrected.names_uploads()
            && corrected.versions.share_folder_with(job)
            && !corrected.uploads.contains(&job.options.uploads);
        let (what, option) = if is_behind || corrected.versions.may_lack_rows(job, sheet) {
            ("sheet", job.sheet.option())
        } else if has_old_files {
            ("files", "--upload PATH".into())
        } else {
            return Ok(());
        };
        let message = format!(
            "{} comes before it, and has another version of the {what}",
            job.title()
        );
        let remedy = format!(
            "use goctl rerun --changed {} {option} --with-consumers",
            job.id
        );
        self.doubt(message, &remedy)
    }

    /// For an array without rows that has a task for each one of its producer: that job as it is
    /// corrected.
    fn producer_with_indices_of(&self, job: &StudyJob) -> Option<&StudyJob> {
        let mut inputs = job.lineage.inputs.iter();
        let input = inputs.find(|input| input.tasks == ResultTasks::Own)?;
        let old = self.study.job(input.producer()?)?;
        let is_whole = job.sheet.indices.as_ref() == Some(&job.tasks);
        if job.sheet.has_rows() || !is_whole || job.sheet.indices != old.sheet.indices {
            return None;
        }
        self.study.job(self.study.newest(old.id))
    }
}

fn pass_files(corrected: &Corrected<'_>, jobs: &[&StudyJob], edit: &mut Edit) {
    let versions = &corrected.versions;
    let added = &corrected.edit.added_uploads;
    let (Some(first), Some(uploads)) = (jobs.first(), corrected.uploads.first()) else {
        return;
    };
    let is_shared = jobs.iter().any(|job| versions.share_folder_with(job));
    let has_old_version =
        corrected.uploads.len() == 1 && jobs.iter().all(|job| versions.had_files_of(job));
    if is_shared && !added.is_empty() {
        edit.added_uploads.clone_from(added);
        edit.files.folder.clone_from(&first.lineage.folder);
    } else if !uploads.is_empty() && (corrected.names_uploads() && is_shared || has_old_version) {
        edit.changes
            .insert("uploads".into(), uploads.clone().into());
        let folder = corrected.edit.files.folder.as_ref();
        edit.files.folder = folder.or(first.lineage.folder.as_ref()).cloned();
    }
}
