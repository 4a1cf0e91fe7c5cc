//! How jobs relate through their results: reruns, repairs and consumers (ADR 59).
//!
//! A *repair* runs tasks of an earlier job again, its *original*. The results of either job are the
//! newest success of each task among the original and all its repairs.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::published::PublishedFolder;
use super::repetition::{Planned, Reading};
use super::staging::rows::ROW_PREFIX;
use super::tree_summary::TreeSummary;
use crate::files::record::Origin;
use crate::id::{JobId, TaskId};
use crate::jobs::dependency::Parent;
use crate::jobs::index_set::IndexSet;
use crate::jobs::study::StudyStep;

/// Results that one job takes.
pub const RESULT_INPUTS_MAX: usize = 1_000;
/// Repairs of one job. A read of its results holds the specs of all.
pub const REPAIRS_MAX: usize = 100;
/// The consumers that are recorded for one job. The oldest are forgotten.
pub const CONSUMERS_MAX: usize = 1_000;
/// The edited tasks that a job remembers. With more, all its tasks count as edited.
const EDITED_TASKS_MAX: usize = 100;
/// The reruns that are recorded for one family. The oldest are forgotten.
pub const RERUNS_MAX: usize = 50;
/// Jobs whose [`Relatives`] are in the state. The oldest are forgotten.
pub const RELATED_JOBS_MAX: usize = 200_000;
/// Characters of [`Relatives::title`].
pub const TITLE_CHARS_MAX: usize = 120;
/// How a colon is written in the path of a [`ResultInput`], which a plain one would end.
pub const ESCAPED_COLON: &str = "\\x3a";

/// What a job has of earlier jobs, and what identifies its study.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Lineage {
    /// The first job of the reruns to which it belongs.
    pub rerun_of: Option<JobId>,
    /// Its original, if it is a repair.
    pub repairs: Option<JobId>,
    /// The file of its sheet, as its user has named it.
    pub sheet: Option<String>,
    /// How that file was read, as the JSON of the API.
    #[serde(default, with = "versioned::Since::<4>")]
    pub sheet_format: Option<String>,
    /// The file of its script, as its user has named it.
    pub script: Option<String>,
    /// The digest of that file when the job got its copy.
    #[serde(default, with = "versioned::Since::<4>")]
    pub script_digest: Option<Digest>,
    /// What identifies the folder of its upload on the computer of its user.
    #[serde(default, with = "versioned::Since::<4>")]
    pub folder: Option<String>,
    /// Set if a plan has submitted it.
    #[serde(default, with = "versioned::Since::<4>")]
    pub planned: Option<Arc<Planned>>,
    /// True if heads record its [`Relatives::readings`]. Set by `apply`.
    #[serde(default, with = "versioned::Since::<4>")]
    pub records_readings: bool,
    /// The results that it takes.
    pub inputs: Vec<ResultInput>,
    /// True if it starts although tasks have failed, or have not written the path.
    pub allows_missing: bool,
    /// True if it takes the files of tasks that have not succeeded.
    #[serde(default, with = "versioned::Since::<4>")]
    pub allows_failed: bool,
    /// True if it starts although succeeded tasks have no file at the path.
    #[serde(default, with = "versioned::Since::<4>")]
    pub allows_empty: bool,
    /// True if the results that it takes and leaves in place count as its own too.
    #[serde(default, with = "versioned::Since::<4>")]
    pub passes_on: bool,
    /// The paths in its working directory that are kept once it has finished.
    pub keep: Vec<String>,
    /// The volumes on which it reads results in place. Set by `apply`.
    #[serde(default, with = "versioned::Since::<4>")]
    pub volumes: Vec<String>,
    /// Set if a study has submitted it. No request can set it.
    #[serde(default, with = "versioned::Since::<5>")]
    pub step: Option<StudyStep>,
    /// True if it may take results that are outdated.
    #[serde(default, with = "versioned::Since::<5>")]
    pub allows_outdated: bool,
    /// The batch file that has described it, as its user has named it, and the digest of that.
    #[serde(default, with = "versioned::Since::<5>")]
    pub batch_file: Option<(String, Digest)>,
}

/// The results of a job as an input: `12:out`, `12_3:out`, `12_{task}:out:qc` or
/// `12_{row.sample}:out`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ResultInput {
    /// The job. `apply` replaces it by the id of its original.
    pub job: Parent,
    /// Whose results.
    pub tasks: ResultTasks,
    /// The path in the working directory of that job.
    pub path: String,
    /// The path in the working directory of the consumer.
    pub to: String,
}

/// See [`ResultInput::tasks`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ResultTasks {
    /// Those of all tasks.
    All,
    /// Those of the task with this index.
    One(u32),
    /// Those of the task with the sample of the consumer's task.
    Own,
    /// Those of all tasks whose rows have the value of the consumer's row in this column.
    Group(#[serde(with = "versioned::VariantSince::<4>")] String),
}

/// The later jobs that refer to a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Relatives {
    /// Set for a repair, whose relatives are those of its original.
    pub original: Option<JobId>,
    /// Its repairs, the oldest first.
    pub repairs: Vec<JobId>,
    /// The jobs that take its results, the oldest first.
    pub consumers: Vec<JobId>,
    /// The id of the first job that was submitted after the last edit of its results.
    pub edited_before: Option<JobId>,
    /// The job that it has corrected.
    #[serde(default, with = "versioned::Since::<4>")]
    pub corrects: Option<JobId>,
    /// The job that has corrected it.
    #[serde(default, with = "versioned::Since::<4>")]
    pub corrected_by: Option<JobId>,
    /// The reruns of its family that are neither repairs nor corrections, the oldest first.
    #[serde(default, with = "versioned::Since::<4>")]
    pub reruns: Vec<JobId>,
    /// The jobs from which it inherits, and its parts. From here on, a repair has its own fields.
    #[serde(default, with = "versioned::Since::<4>")]
    pub inherits_from: BTreeSet<JobId>,
    /// The jobs that have inherited results of it.
    #[serde(default, with = "versioned::Since::<4>")]
    pub heirs: Vec<JobId>,
    /// What its tasks have read besides the usual.
    #[serde(default, with = "versioned::Since::<4>")]
    pub readings: Vec<Reading>,
    /// True once these were too many, so that none is known.
    #[serde(default, with = "versioned::Since::<4>")]
    pub has_lost_readings: bool,
    /// What its owner calls its results, and those of its corrections. Empty if that was removed.
    #[serde(default, with = "versioned::Since::<4>")]
    pub title: Option<String>,
    /// Like `edited_before`, for single tasks. If it is empty, that holds for all tasks.
    #[serde(default, with = "versioned::Since::<5>")]
    pub edited_tasks: BTreeMap<u32, JobId>,
}

impl Relatives {
    /// Records an edit of the results of one task, or of any, before the job `next` is submitted.
    pub(crate) fn add_edit(&mut self, task: Option<u32>, next: JobId) {
        let knows_tasks = self.edited_before.is_none() || !self.edited_tasks.is_empty();
        match task {
            Some(task) if knows_tasks && self.edited_tasks.len() < EDITED_TASKS_MAX => {
                self.edited_tasks.insert(task, next);
            }
            Some(_) | None => self.edited_tasks.clear(),
        }
        self.edited_before = Some(next);
    }

    /// [`Relatives::edited_before`] for one task.
    pub fn task_edited_before(&self, task: u32) -> Option<JobId> {
        if self.edited_tasks.is_empty() {
            return self.edited_before;
        }
        self.edited_tasks.get(&task).copied()
    }
}

/// What a head sends to a node for one [`ResultInput`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ResultPart<Data> {
    /// Comes first: the path in the working directory that the archive replaces.
    Top(String),
    /// Bytes of a tar archive for the working directory.
    Data(Data),
    /// The archive has all results.
    Complete,
    /// The head serves too many such requests.
    Busy,
    /// A node or the history does not respond, for this reason.
    Unavailable(String),
    /// The results cannot be delivered, for this reason.
    Refused(String),
    /// Replaces all other parts: the node copies the path from this attempt, which it has run.
    Local(crate::AttemptId),
    /// A line for the error output of the consumer.
    Note(#[serde(with = "versioned::VariantSince::<4>")] String),
    /// For a job that passes results on: a file of the archive, and where it comes from.
    Origin(
        #[serde(with = "versioned::VariantSince::<4>")] Vec<u8>,
        Origin,
    ),
    /// In a list: what one task delivers.
    Listed(#[serde(with = "versioned::VariantSince::<4>")] ListedResult),
    /// Replaces a list that would take as long as the archive.
    #[serde(with = "versioned::UnitVariantSince::<4>")]
    Unlisted,
}

/// What a node wants of a [`ResultInput`], if not the whole archive.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ResultSelection {
    /// All parts, with [`ResultPart::Listed`] in place of the data.
    List,
    /// The archive of the listed tasks with these indices.
    Tasks(String),
}

/// The result of one task, by which a node recognises a copy that it has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ListedResult {
    /// Its index among the results.
    pub index: u32,
    /// The attempt that has written it.
    pub attempt: crate::AttemptId,
    /// Its file or folder in the working directory of the consumer.
    pub place: Vec<u8>,
    /// What is there.
    pub summary: TreeSummary,
    /// Set if the node may read it on a volume.
    pub published: Option<PublishedFolder>,
}

impl Lineage {
    /// See [`StudyStep::watch`].
    pub fn watched(&self) -> &[String] {
        self.step.as_ref().map_or(&[], |step| &step.watch)
    }

    /// See [`StudyStep::row_upload`].
    pub fn row_upload(&self) -> Option<Digest> {
        self.step.as_ref()?.row_upload
    }

    /// That of a job without any.
    pub const NONE: &Lineage = &Lineage {
        rerun_of: None,
        repairs: None,
        sheet: None,
        sheet_format: None,
        script: None,
        script_digest: None,
        folder: None,
        planned: None,
        records_readings: false,
        inputs: Vec::new(),
        allows_missing: false,
        allows_failed: false,
        allows_empty: false,
        passes_on: false,
        keep: Vec::new(),
        volumes: Vec::new(),
        step: None,
        allows_outdated: false,
        batch_file: None,
    };

    /// The columns that name its tasks in place of their indices.
    pub fn named_by(&self) -> Option<&[String]> {
        self.step.as_ref()?.named_by.as_deref()
    }

    /// The jobs whose results it takes, as far as they have ids.
    pub fn producers(&self) -> impl Iterator<Item = JobId> {
        self.inputs.iter().filter_map(ResultInput::producer)
    }

    /// The task whose result the one with this index has inherited.
    pub fn source_of(&self, index: u32) -> Option<TaskId> {
        self.planned.as_ref()?.source_of(index)
    }

    /// The jobs whose results it has inherited.
    pub fn source_jobs(&self) -> BTreeSet<JobId> {
        let planned = self.planned.as_deref();
        planned.map(Planned::source_jobs).unwrap_or_default()
    }

    /// The parts of the job with this id, each with the tasks that it runs for that job.
    pub fn parts(&self, own: JobId) -> impl Iterator<Item = (JobId, &IndexSet)> {
        let delegated = self.planned.iter().flat_map(|planned| &planned.delegated);
        (own.0 + 1..).map(JobId).zip(delegated)
    }

    /// For a part with this id, the job whose tasks it has.
    pub fn main_job(&self, own: JobId) -> Option<JobId> {
        let number = self.planned.as_ref()?.part_number?;
        own.0.checked_sub(number.into()).map(JobId)
    }

    /// The task that runs for one of its job: itself, unless it is inherited or delegated.
    pub fn run_of(&self, task: TaskId) -> TaskId {
        let part = self
            .parts(task.job)
            .find(|(_, tasks)| tasks.contains(task.index));
        let delegate = part.map(|(job, _)| job.task_at(task.index));
        self.source_of(task.index).or(delegate).unwrap_or(task)
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &String> {
        let paths = self
            .inputs
            .iter()
            .flat_map(|input| [&input.path, &input.to]);
        paths
            .chain(self.inputs.iter().filter_map(ResultInput::column))
            .chain(&self.sheet)
            .chain(&self.sheet_format)
            .chain(&self.script)
            .chain(&self.folder)
            .chain(&self.keep)
    }
}

impl ResultInput {
    /// The column by which it selects a group of tasks.
    pub fn column(&self) -> Option<&String> {
        match &self.tasks {
            ResultTasks::Group(column) => Some(column),
            ResultTasks::All | ResultTasks::One(_) | ResultTasks::Own => None,
        }
    }

    /// `None` for a job of the same submission, until that is applied.
    pub fn producer(&self) -> Option<JobId> {
        match self.job {
            Parent::Job(id) => Some(id),
            Parent::BatchIndex(_) => None,
        }
    }
}

impl fmt::Display for ResultInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.job {
            Parent::Job(id) => write!(f, "{id}")?,
            Parent::BatchIndex(position) => write!(f, "@{position}")?,
        }
        match &self.tasks {
            ResultTasks::All => {}
            ResultTasks::One(index) => write!(f, "_{index}")?,
            ResultTasks::Own => f.write_str("_{task}")?,
            ResultTasks::Group(column) => write!(f, "_{{{ROW_PREFIX}{column}}}")?,
        }
        write!(f, ":{}", self.path.replace(':', ESCAPED_COLON))?;
        if self.to != self.path {
            write!(f, ":{}", self.to)?;
        }
        Ok(())
    }
}

impl FromStr for ResultInput {
    type Err = String;

    fn from_str(text: &str) -> Result<ResultInput, String> {
        let (source, paths) = text
            .split_once(':')
            .ok_or_else(|| format!("`{text:.80}` names no path"))?;
        let (path, to) = paths.split_once(':').unwrap_or((paths, paths));
        let invalid = || format!("`{source:.80}` is not the ID of a job or a task");
        let (job, tasks) = match source.split_once('_') {
            None => (source, ResultTasks::All),
            Some((job, "*")) => (job, ResultTasks::All),
            Some((job, "{task}")) => (job, ResultTasks::Own),
            Some((job, tasks)) if let Some(column) = group_column(tasks) => {
                (job, ResultTasks::Group(column.into()))
            }
            Some((job, index)) => (job, ResultTasks::One(index.parse().map_err(|_| invalid())?)),
        };
        let job = match job.strip_prefix('@') {
            Some(position) => position.parse().ok().map(Parent::BatchIndex),
            None => job.parse().ok().map(Parent::Job),
        };
        let plain = |path: &str| {
            path.trim_start_matches("./")
                .trim_end_matches('/')
                .replace(ESCAPED_COLON, ":")
        };
        Ok(ResultInput {
            job: job.ok_or_else(invalid)?,
            tasks,
            path: plain(path),
            to: plain(to),
        })
    }
}

/// Why a text cannot be a title.
pub fn title_error(title: &str) -> Option<String> {
    let is_valid = title.chars().count() <= TITLE_CHARS_MAX && !title.contains(char::is_control);
    (!is_valid).then(|| format!("must be one line of at most {TITLE_CHARS_MAX} characters"))
}

/// The column in `{row.COLUMN}`.
fn group_column(text: &str) -> Option<&str> {
    let name = text.strip_prefix('{')?.strip_suffix('}')?;
    name.strip_prefix(ROW_PREFIX)
}
