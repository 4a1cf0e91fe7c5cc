//! What a study is now: its steps, and what each task would get.

use std::collections::BTreeSet;

use crate::{Digest, Recipe};

/// A study with the facts about its files.
#[derive(Clone, Default, Debug)]
pub struct Declaration {
    /// Each takes results only from earlier ones.
    pub steps: Vec<Step>,
    /// The paths on volumes that tasks read or write.
    pub files: Vec<File>,
}

/// A job of a study.
#[derive(Clone, Default, Debug)]
pub struct Step {
    /// Unique in its study.
    pub name: String,
    /// What all its tasks get.
    pub recipe: Recipe,
    /// In the order of their indices. A single job or a gang has one.
    pub tasks: Vec<Task>,
    /// True if a new job of it can inherit single tasks.
    pub is_array: bool,
    /// True if the folders of its rows have indices. Its rows then need no unique names.
    pub is_indexed: bool,
    /// True if it has only the samples of a pilot, or takes results that have.
    pub is_partial: bool,
    /// True if it writes to a volume or a server, where a later task may have written since.
    pub writes_outside: bool,
    /// True if the path of each output has the name of its row, so that no other row writes there.
    pub has_own_outputs: bool,
    /// True if the cluster keeps its results, so that they must exist even if nothing takes them.
    pub is_kept: bool,
    /// Its job in the last version, if that can still stand for it.
    pub last_job: Option<u64>,
    /// What the user wants of it.
    pub order: Order,
    /// True if its finished tasks stay although the files on volumes seem changed.
    pub accepts_files: bool,
}

/// What the user wants of a step.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Order {
    /// It runs as far as it has changed.
    #[default]
    Update,
    /// Its finished tasks stay although its program has changed.
    Accept,
    /// It runs this time.
    Force,
    /// It runs each time.
    Always,
}

/// A task of a step.
#[derive(Clone, Default, Debug)]
pub struct Task {
    /// Unique in its step. Empty if that is no array.
    pub name: String,
    /// Its index in a new job.
    pub index: u32,
    /// Of its row or entry.
    pub row: Digest,
    /// What it reads, as positions in [`Declaration::files`].
    pub inputs: Vec<usize>,
    /// The same for what it must have written.
    pub outputs: Vec<usize>,
    /// The results that it takes.
    pub takes: Vec<Taken>,
}

/// Results of an earlier step.
#[derive(Clone, Debug)]
pub struct Taken {
    /// The position of that step.
    pub step: usize,
    /// The positions of its tasks; `None` for all.
    pub tasks: Option<Vec<usize>>,
    /// How the task gets them.
    pub form: Form,
}

/// How a task gets the results of another step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Form {
    /// Those of one task, under a name that does not depend on that task.
    Single,
    /// A folder for each task.
    Folders,
    /// It only waits for them, and may read what they have written elsewhere.
    Awaited,
}

/// A file or folder on a volume, or the upload of a row.
#[derive(Clone, Default, Debug)]
pub struct File {
    /// `VOLUME/PATH`.
    pub path: String,
    /// `None` if it does not exist.
    pub fingerprint: Option<Digest>,
    /// For an input: true if only its content, its size and its time count.
    pub trusts_times: bool,
    /// For an output: differs from what its task has recorded if another folder has taken the place
    /// of one above it.
    pub mark: Option<u64>,
    /// For an output: true if it has changed in any way since its step has ended.
    pub is_edited: bool,
    /// When it has last changed in any way, in milliseconds.
    pub changed_at: u64,
    /// For an output: true for a folder with files, which stay if a task no longer writes them.
    pub has_entries: bool,
    /// For an output: true if a later step reads it.
    pub is_read: bool,
}

impl Declaration {
    /// The [`File::mark`] of each output of a task, once.
    pub fn output_marks(&self, task: &Task) -> BTreeSet<u64> {
        let outputs = task.outputs.iter().map(|file| &self.files[*file]);
        outputs.filter_map(|file| file.mark).collect()
    }

    /// True if no step takes the results of this one.
    pub(crate) fn is_final(&self, step: usize) -> bool {
        let tasks = self.steps.iter().filter_map(|other| other.tasks.first());
        let mut taken = tasks.flat_map(|task| &task.takes);
        taken.all(|it| it.step != step || it.form == Form::Awaited)
    }
}
