//! Names the scripts that their user has edited since a job got its copy.
//!
//! The cluster cannot see these files. A client sends their digests, and each job records the one
//! that its script had.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use api_types::jobs::request::JobRequest;
use checksum::Sha256;
use model::JobId;
use model::files::lineage::Lineage;
use model::files::upload::Digest;
use model::jobs::dependency::Parent;
use notation::job::file::FileFormat;
use notation::rerun::{as_argument, runs_in_place};

use super::draft::{self, Draft, Fate, Variant};
use super::{Planner, StudyFiles, position_of};
use crate::study::{Study, StudyJob};

/// The files on the computer of a user at the time of an order.
#[derive(Clone, Default)]
pub struct LocalFiles {
    /// The digest of each script, by its name.
    pub scripts: BTreeMap<String, Digest>,
    /// False for a client that cannot look for scripts, such as a browser.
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

/// A step whose results are not those of the script which its user has now, or may not be.
pub struct OldScript {
    step: JobId,
    /// The job that takes the place of the step.
    successor: Parent,
    job_name: String,
    file: String,
    finding: Finding,
    is_array: bool,
    is_in_upload: bool,
    /// The edited script of an earlier step. Its remedy replaces this job.
    after: Option<String>,
}

/// How a local script compares with that of a job.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Finding {
    Current,
    Edited,
    /// The job has the file, but inherits results of an earlier one.
    Inherited,
    /// The user has a file of that name, which may be another one.
    Unknown,
    NotFound,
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

    /// Compares a file with the script of a request, for which this digest was recorded.
    fn compare(&self, file: &str, request: &JobRequest, recorded: Option<Digest>) -> Finding {
        let Some(script) = request.script.as_deref() else {
            return Finding::Current;
        };
        let Some(&now) = self.scripts.get(file) else {
            return Finding::NotFound;
        };
        if recorded == Some(now) || is_copy(script, now) {
            Finding::Current
        } else if FileFormat::of(Path::new(file)).is_some() {
            // A job file has more than the script, and a rerun cannot take it.
            Finding::NotFound
        } else if recorded.is_none() && runs_in_place(script) {
            Finding::Unknown
        } else {
            Finding::Edited
        }
    }

    /// The same for a job as it has run.
    fn compare_job(&self, job: &StudyJob) -> Option<Finding> {
        let file = job.lineage.script.as_ref()?;
        Some(self.compare(file, &job.options, job.lineage.script_digest))
    }

    /// The names and the digest that a job with this request records.
    pub(super) fn files_of(&self, variant: &Variant<'_>, new: &StudyFiles) -> StudyFiles {
        let old = &variant.job.lineage;
        let mut folder = new.folder.clone();
        if !variant.has_new_uploads() {
            folder = old.folder.clone().or(folder);
        }
        let change = ScriptChange::between(
            variant.job.options.script.as_deref(),
            variant.options.script.as_deref(),
            variant.has_new_uploads(),
        );
        StudyFiles {
            sheet: new.sheet.clone().or(old.sheet.clone()),
            script: new.script.clone().or(old.script.clone()),
            script_digest: self.digest_after(old, new.script.as_deref(), change),
            folder,
        }
    }
}

impl OldScript {
    /// `first` is the first job of the plan, once that is submitted.
    pub fn warning(&self, first: Option<u64>) -> String {
        let id = match (self.successor, first) {
            (Parent::Job(id), _) => id.0,
            (Parent::BatchIndex(position), Some(first)) => first + u64::from(position),
            (Parent::BatchIndex(_), None) => self.step.0,
        };
        let file = &self.file;
        let job = format!("job {id} \"{:.40}\"", self.job_name);
        // A correction would inherit the tasks of an array.
        let kind = if self.is_array { "" } else { " --changed" };
        let mut command = format!("goctl rerun{kind} --with-consumers {id} ");
        if self.is_in_upload {
            command += "--upload PATH";
        } else {
            command += &as_argument(file);
        }
        let remedy = match &self.after {
            Some(earlier) => format!("the command for {earlier:.200} will print the one for this"),
            None => format!("to run the new one, use {command}"),
        };
        match self.finding {
            Finding::Edited => {
                format!("{file:.200} has changed, and {job} keeps its earlier copy; {remedy}")
            }
            Finding::Inherited => {
                format!("{file:.200} has changed, and {job} keeps earlier results; {remedy}")
            }
            Finding::Current | Finding::Unknown | Finding::NotFound => format!(
                "{job} keeps its own copy of {file:.200}, which the cluster cannot compare with \
                 yours; if you have edited that, use {command}"
            ),
        }
    }
}

impl Planner {
    /// Call it for each step in their order, once its new jobs are planned.
    pub(super) fn compare_script(&mut self, study: &Study, step: JobId, draft: &Draft<'_>) {
        let Some(variant) = draft.variants.first() else {
            return;
        };
        let job = variant.job;
        let options = &variant.options;
        let files = self.local.files_of(variant, &draft.files);
        let is_in_upload = options.script.as_deref().is_some_and(runs_in_place);
        let is_replaced = draft.files.script.is_some() || job.options.script != options.script;
        let is_uploaded = self.local.folder.is_some()
            && (variant.has_new_uploads()
                || job.lineage.folder.is_none()
                || job.lineage.folder == self.local.folder);
        let file = files.script.as_deref();
        let mut finding = file.map_or(Finding::Current, |file| {
            self.local.compare(file, options, files.script_digest)
        });
        let is_open = matches!(finding, Finding::Unknown | Finding::NotFound);
        if is_open && (is_replaced || is_in_upload && is_uploaded) {
            finding = Finding::Current;
        } else if is_open && !is_in_upload && variant.has_new_uploads() {
            // A user who sends a folder again may expect that its script counts.
            finding = Finding::Unknown;
        }
        // The warning about inherited results names a changed copy, but no file of an upload.
        if finding == Finding::Current && is_in_upload {
            let sources = draft.tasks.iter().filter_map(|task| match task.fate {
                Fate::Inherit(source) => Some(source.job),
                Fate::Run(_) => None,
            });
            if self.has_edited_script(study, sources) {
                finding = Finding::Inherited;
            }
        }
        self.report(study, step, (job, options), file, finding);
    }

    /// Compares the scripts of the steps whose results these take, also through others.
    /// `new_producers` replace the producers of the first step.
    pub(super) fn compare_scripts_before(
        &mut self,
        study: &Study,
        steps: &[JobId],
        new_producers: Option<&[JobId]>,
    ) {
        let mut visited = BTreeSet::from_iter(steps.iter().copied());
        let mut unvisited = Vec::from(steps);
        let mut earlier = Vec::new();
        while let Some(step) = unvisited.pop() {
            let jobs = study.members(step).filter_map(|id| study.job(id));
            let own = jobs.filter(|job| job.is_own);
            let producers = match new_producers {
                Some(new) if steps.first() == Some(&step) => new.to_vec(),
                Some(_) | None => own.flat_map(|job| job.lineage.producers()).collect(),
            };
            for producer in producers.into_iter().map(|id| study.newest(id)) {
                if visited.insert(producer) {
                    unvisited.push(producer);
                    earlier.push(producer);
                }
            }
        }
        earlier.sort_by_key(|step| study.family(*step));
        for step in earlier {
            let own = study.job(study.job_with_results(step));
            let Some(job) = own.filter(|job| job.is_own) else {
                continue;
            };
            let mut finding = self.local.compare_job(job).unwrap_or(Finding::Current);
            let (runs, _) = study.runs(step);
            if matches!(finding, Finding::Current | Finding::Edited) && !runs.is_empty() {
                let has_old_results =
                    self.has_edited_script(study, runs.iter().map(|(_, run)| run.job));
                if !has_old_results {
                    finding = Finding::Current;
                } else if matches!(finding, Finding::Current) {
                    finding = Finding::Inherited;
                }
            }
            let file = job.lineage.script.as_deref();
            self.report(study, step, (job, &job.options), file, finding);
        }
    }

    /// Names the scripts that a client has searched in vain.
    pub(super) fn warn_of_unseen_scripts(&mut self) {
        if self.local.has_searched && self.is_correction && !self.unseen_scripts.is_empty() {
            let names = Vec::from_iter(self.unseen_scripts.iter().map(String::as_str));
            self.warn(format!(
                "any edits of {:.400} do not count; scripts are compared only in the folder from \
                 which you have submitted them, and job files are not",
                names.join(", ")
            ));
        }
    }

    fn has_edited_script(&self, study: &Study, jobs: impl Iterator<Item = JobId>) -> bool {
        let mut jobs = BTreeSet::from_iter(jobs).into_iter();
        jobs.any(|id| {
            study.job(id).and_then(|job| self.local.compare_job(job)) == Some(Finding::Edited)
        })
    }

    fn report(
        &mut self,
        study: &Study,
        step: JobId,
        (job, options): (&StudyJob, &JobRequest),
        file: Option<&str>,
        mut finding: Finding,
    ) {
        let mut producers = job.lineage.producers();
        let after = producers.find_map(|id| self.edited_scripts.get(&study.newest(id)).cloned());
        let mut first_edited = after.clone();
        match (file, finding) {
            (None, _) | (_, Finding::Current) => {}
            (Some(file), Finding::NotFound) => self.unseen_scripts.extend([file.to_owned()]),
            (Some(file), Finding::Edited | Finding::Inherited | Finding::Unknown) => {
                if finding == Finding::Edited && has_namesake(study, job) {
                    finding = Finding::Unknown;
                }
                if finding != Finding::Unknown {
                    first_edited.get_or_insert(file.into());
                }
                self.plan.old_scripts.push(OldScript {
                    step,
                    successor: draft::parent(self.successor_of(step)),
                    job_name: job.name().into(),
                    file: file.into(),
                    finding,
                    is_array: job.sheet.indices.is_some(),
                    is_in_upload: options.script.as_deref().is_some_and(runs_in_place),
                    after,
                });
            }
        }
        self.edited_scripts
            .extend(first_edited.map(|file| (study.newest(step), file)));
    }

    /// The planned job that replaces a step, or else that step.
    fn successor_of(&self, step: JobId) -> JobId {
        let is_repair = |id: JobId| {
            position_of(id).is_some_and(|at| self.plan.jobs[at as usize].repairs.is_some())
        };
        let new = self.successors.get(&step).and_then(|jobs| jobs.first());
        new.copied().filter(|id| !is_repair(*id)).unwrap_or(step)
    }
}

/// True if another step began with another script of the same name, as from another folder.
fn has_namesake(study: &Study, job: &StudyJob) -> bool {
    let first = study.job(study.family(job.id)).unwrap_or(job);
    study.jobs.values().any(|other| {
        other.lineage.rerun_of.is_none()
            && other.id != first.id
            && other.lineage.script == job.lineage.script
            && other.lineage.script_digest != first.lineage.script_digest
    })
}

/// True if `goctl` makes this script of the file with this digest.
fn is_copy(script: &str, file: Digest) -> bool {
    // It adds this line to a script that names no interpreter.
    let added = script.strip_prefix("#!/usr/bin/env ");
    let rest = added
        .and_then(|added| added.split_once('\n'))
        .map(|(_, rest)| rest);
    let mut texts = [script].into_iter().chain(rest);
    texts.any(|text| {
        let saved = [text.into(), text.replace('\n', "\r\n")];
        saved.iter().any(|text: &String| {
            let with_mark = format!("\u{feff}{text}");
            [text, &with_mark]
                .map(|text| Digest(Sha256::digest(text.as_bytes())))
                .contains(&file)
        })
    })
}
