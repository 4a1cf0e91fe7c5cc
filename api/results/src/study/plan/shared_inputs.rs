//! Tells whether another job has the sheet or the folder of the step that is repeated.

use model::JobId;

use crate::study::{Sheet, Study, StudyJob};

/// The known jobs of a step and of its earlier versions.
pub(super) struct Versions<'a> {
    study: &'a Study,
    jobs: Vec<&'a StudyJob>,
}

impl<'a> Versions<'a> {
    pub(super) fn of(study: &'a Study, step: JobId) -> Versions<'a> {
        let newest = study.newest(step);
        let jobs = study
            .jobs
            .values()
            .filter(|job| study.newest(job.id) == newest);
        let jobs = jobs.map(AsRef::as_ref).collect();
        Versions { study, jobs }
    }

    /// True if a job has just the rows that one of them had. One that merges groups of rows can
    /// have them by chance, so its file must have the same name too.
    pub(super) fn had_rows_of(&self, job: &StudyJob) -> bool {
        let mut inputs = job.lineage.inputs.iter();
        let merges = inputs.any(|input| input.column().is_some());
        self.jobs
            .iter()
            .any(|own| own.sheet.has_rows_of(&job.sheet) && (!merges || own.has_sheet_name_of(job)))
    }

    /// True if a job has these rows, or those of the same file at another time. Another folder can
    /// have a sheet with that name, so most rows must be equal too, or all of them at some time.
    pub(super) fn share_sheet_with(&self, job: &StudyJob) -> bool {
        let is_same_file = |own: &&StudyJob| {
            own.has_sheet_name_of(job) && own.sheet.shares_most_rows_with(&job.sheet)
        };
        let was_equal = || {
            let earlier = Versions::of(self.study, job.id).jobs;
            let mut earlier = earlier.iter().filter(|old| old.has_sheet_name_of(job));
            earlier.any(|old| self.had_rows_of(old))
        };
        self.had_rows_of(job)
            || self.jobs.iter().any(is_same_file)
            || self.have_sheet_name_of(job) && was_equal()
    }

    /// True if the sheet of a job has the name and the columns of one of theirs.
    pub(super) fn have_sheet_name_of(&self, job: &StudyJob) -> bool {
        self.jobs.iter().any(|own| own.has_sheet_name_of(job))
    }

    /// True if one of them has named the file of a job; `None` if a name is not known.
    pub(super) fn have_file_of(&self, job: &StudyJob) -> Option<bool> {
        let name = job.lineage.sheet.as_ref()?;
        let names = self.jobs.iter().map(|own| own.lineage.sheet.as_ref());
        let names: Vec<&String> = names.collect::<Option<_>>()?;
        Some(names.contains(&name))
    }

    /// Those that have read their files as a job has.
    pub(super) fn read_like(&self, job: &StudyJob) -> Versions<'a> {
        let mut jobs = self.jobs.clone();
        jobs.retain(|own| own.sheet.is_read_like(&job.sheet));
        Versions { jobs, ..*self }
    }

    /// True if one of them is known to have had other rows.
    pub(super) fn have_other_rows_than(&self, sheet: &Sheet) -> bool {
        let mut known = self.jobs.iter().filter(|own| own.sheet.index.is_some());
        known.any(|own| !own.sheet.has_rows_of(sheet))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    pub(super) fn have_several_uploads(&self) -> bool {
        let mut pairs = self.jobs.windows(2);
        pairs.any(|pair| pair[0].options.uploads != pair[1].options.uploads)
    }

    /// True if a job has just the files that one of them had.
    pub(super) fn had_files_of(&self, job: &StudyJob) -> bool {
        let uploads = &job.options.uploads;
        !uploads.is_empty() && self.jobs.iter().any(|own| own.options.uploads == *uploads)
    }

    /// True if a job has these files, or those of the same folder at another time.
    pub(super) fn share_folder_with(&self, job: &StudyJob) -> bool {
        let is_same_folder = |own: &&StudyJob| own.lineage.folder == job.lineage.folder;
        // Further uploads, which are named by their ids, would be lost.
        let has_one = job.lineage.folder.is_some() && job.options.uploads.len() == 1;
        self.had_files_of(job) || has_one && self.jobs.iter().any(is_same_folder)
    }
}
