//! Compares the scripts, batch files and folders of jobs with those that their user has now.
//!
//! The cluster cannot see these files. A client sends their digests, and each job records the one
//! that its file had.

use std::collections::BTreeMap;

use model::Timestamp;
use model::files::lineage::Lineage;
use model::files::upload::Digest;
use notation::rerun::{as_argument, runs_in_place};

use super::draft::Variant;
use super::{Planner, Refusal, StudyFiles};
use crate::{Study, StudyJob};

/// The files on the computer of a user at the time of an order.
#[derive(Clone, Default)]
pub struct LocalFiles {
    /// The digest of each script and batch file, by its name.
    pub scripts: BTreeMap<String, Digest>,
    /// The last change in each folder that jobs have uploaded, and of each sheet.
    pub folders: BTreeMap<String, Timestamp>,
    /// False for a client that cannot look for files, such as a browser.
    pub has_searched: bool,
    /// The folder that was uploaded for the order.
    pub folder: Option<String>,
}

/// How the script of a job differs from that of the job which it repeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScriptChange {
    /// It has the same copy.
    None,
    /// Its user has named a file, or has changed the text.
    Replaced,
    /// It runs the file of that name in another upload.
    Uploaded,
}

impl ScriptChange {
    /// Compares the text of two scripts.
    pub fn between(old: Option<&str>, new: Option<&str>, has_new_uploads: bool) -> ScriptChange {
        if old != new {
            ScriptChange::Replaced
        } else if has_new_uploads && new.is_some_and(runs_in_place) {
            ScriptChange::Uploaded
        } else {
            ScriptChange::None
        }
    }
}

impl LocalFiles {
    /// The digest to record for a job that repeats `old`. `named` is the file that its user names.
    pub fn digest_after(
        &self,
        old: &Lineage,
        named: Option<&str>,
        change: ScriptChange,
    ) -> Option<Digest> {
        if let Some(name) = named {
            return self.scripts.get(name).copied();
        }
        match change {
            ScriptChange::None => old.script_digest,
            ScriptChange::Uploaded if self.folder.is_some() && self.folder == old.folder => {
                self.scripts.get(old.script.as_ref()?).copied()
            }
            ScriptChange::Uploaded | ScriptChange::Replaced => None,
        }
    }

    /// The names and the digests that a job with this request records.
    pub(super) fn files_of(&self, variant: &Variant<'_>, new: &StudyFiles) -> StudyFiles {
        let old = &variant.job.lineage;
        let mut folder = new.folder.clone();
        if !variant.has_new_uploads() {
            folder = old.folder.clone().or(folder);
        }
        StudyFiles {
            sheet: new.sheet.clone().or(old.sheet.clone()),
            script: new.script.clone().or(old.script.clone()),
            script_digest: self.digest_after(old, new.script.as_deref(), variant.script_change()),
            folder,
            batch_file: old.batch_file.clone(),
        }
    }
}

impl Variant<'_> {
    fn script_change(&self) -> ScriptChange {
        ScriptChange::between(
            self.job.options.script.as_deref(),
            self.options.script.as_deref(),
            self.has_new_uploads(),
        )
    }
}

impl Study {
    /// When the first known job with the uploads of this one was submitted.
    fn uploaded_at(&self, job: &StudyJob) -> Timestamp {
        let jobs = self.jobs.values().chain(self.other_runs.values());
        let equal = jobs.filter(|it| it.is_own && it.options.uploads == job.options.uploads);
        let times = equal.map(|it| it.submitted_at).filter(|time| time.0 > 0);
        times.fold(job.submitted_at, Timestamp::min)
    }
}

impl Planner {
    /// Refuses a step whose user has edited a file that the order does not name.
    pub(super) fn check_files(
        &self,
        variant: &Variant<'_>,
        named: &StudyFiles,
    ) -> Result<(), Refusal> {
        let job = variant.job;
        let is_replaced = named.script.is_some() || variant.script_change() != ScriptChange::None;
        if !is_replaced {
            self.check_script(job)?;
        }
        let is_uploaded = self.local.folder.is_some() && self.local.folder == job.lineage.folder;
        if !variant.has_new_uploads() && !is_uploaded {
            self.check_folder(job)?;
        }
        self.check_batch_file(job)
    }

    /// The same for a step that the plan does not cover.
    pub(super) fn check_files_before(&self, job: &StudyJob) -> Result<(), Refusal> {
        self.check_script(job)?;
        self.check_folder(job)?;
        self.check_batch_file(job)
    }

    /// Refuses an order that names no sheet, although its user has saved that again.
    pub(super) fn check_sheet_file(&self, job: &StudyJob) -> Result<(), Refusal> {
        let Some(name) = &job.lineage.sheet else {
            return Ok(());
        };
        match self.local.folders.get(name) {
            Some(changed_at) if *changed_at > job.submitted_at => {
                let message = format!("{name:.200} is newer than {}", job.title());
                self.doubt(message, &format!("add {}", job.sheet.option()))
            }
            Some(_) => Ok(()),
            None => self.unseen(name, job),
        }
    }

    /// Refuses a file that a client has searched in vain, since it may have been edited.
    fn unseen(&self, what: &str, job: &StudyJob) -> Result<(), Refusal> {
        if !self.local.has_searched {
            return Ok(());
        }
        let message = format!(
            "{what:.200} of {} is not here, and may have changed",
            job.title()
        );
        self.doubt(
            message,
            "name it, or go to the folder from which you have submitted that job",
        )
    }

    fn check_script(&self, job: &StudyJob) -> Result<(), Refusal> {
        let Some(file) = &job.lineage.script else {
            return Ok(());
        };
        if !self.is_edited(job, file, job.lineage.script_digest)? {
            return Ok(());
        }
        let mut argument = as_argument(file);
        if job.options.script.as_deref().is_some_and(runs_in_place) {
            argument = "--upload PATH".into();
        }
        let message = format!("{file:.200} has changed since {}", job.title());
        self.doubt(message, &correction_of(job, &argument))
    }

    fn check_folder(&self, job: &StudyJob) -> Result<(), Refusal> {
        let Some(folder) = job.lineage.folder.as_ref() else {
            return Ok(());
        };
        match self.local.folders.get(folder) {
            Some(changed_at) if *changed_at > self.study.uploaded_at(job) => {
                let message = format!("the files that {} has uploaded have changed", job.title());
                self.doubt(message, &correction_of(job, "--upload PATH"))
            }
            Some(_) => Ok(()),
            None => self.unseen("the uploaded folder", job),
        }
    }

    fn check_batch_file(&self, job: &StudyJob) -> Result<(), Refusal> {
        match &job.lineage.batch_file {
            Some((file, digest)) if self.is_edited(job, file, Some(*digest))? => {
                let message = format!("{file:.200} has changed, and a rerun does not read it");
                let remedy = format!(
                    "add a line `study: NAME` to it, and use goctl study adopt {} {}",
                    job.id,
                    as_argument(file)
                );
                self.doubt(message, &remedy)
            }
            Some(_) | None => Ok(()),
        }
    }

    fn is_edited(
        &self,
        job: &StudyJob,
        file: &str,
        recorded: Option<Digest>,
    ) -> Result<bool, Refusal> {
        match (recorded, self.local.scripts.get(file)) {
            (Some(recorded), Some(now)) => Ok(recorded != *now),
            (Some(_), None) => self.unseen(file, job).map(|()| false),
            (None, _) => Ok(false),
        }
    }
}

fn correction_of(job: &StudyJob, argument: &str) -> String {
    format!(
        "use goctl rerun --changed {} {argument} first, or goctl study adopt",
        job.id
    )
}
