//! The results of earlier jobs at the place of a download: which it supersedes, and which stay.
//!
//! Nothing is deleted. A file that is replaced or superseded is moved beside the receipt.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use walkdir::WalkDir;

use super::names::{are_one, folded};
use crate::local_files::{create_directory, is_temporary, move_file};
use crate::output::{format, print_stderr};
use crate::receipt::{DIRECTORY, FileEntry, JobEntry, Receipt, TaskEntry, sha256_of};

/// What a download does with the results of other jobs in its folder.
#[derive(Clone, Default)]
pub struct Others {
    /// Which of them it moves aside.
    pub move_aside: MoveAside,
    /// The jobs that the same command downloads to this folder. Only their own study supersedes
    /// their results.
    pub peers: Vec<u64>,
    /// True if it also supersedes the results of jobs with higher IDs.
    pub replaces_newer: bool,
}

/// The results of other jobs that a download moves aside.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum MoveAside {
    /// Those before a correction, and the files that it replaces.
    Corrected,
    /// Those of its samples in the same study.
    Superseded,
    /// Those of its samples, and all if it has all tasks of its job.
    #[default]
    AllIfWhole,
    /// All.
    All,
}

/// The receipt of a download, and what the download has done about its earlier entries.
pub(super) struct Earlier {
    receipt: Receipt,
    others: Others,
    /// True for a download to `.`, where the user collects what single jobs have written.
    is_shared: bool,
    /// The paths that the job has: what it has delivered, and its inputs.
    own: HashSet<PathBuf>,
    /// The task that is being downloaded.
    pub(super) task: Arc<TaskEntry>,
    /// The job of the download if it is a correction, and whether all its tasks are downloaded.
    pub(super) correction: Option<Arc<JobEntry>>,
    pub(super) is_whole: bool,
    /// The earlier files, by all that may identify their task.
    by_key: HashMap<Key, Vec<PathBuf>>,
    /// The earlier files and their folders, by their names without case. Built at the first need.
    by_folded: Option<HashMap<String, PathBuf>>,
    /// What was moved aside, by the directory that has it now.
    moved: BTreeMap<PathBuf, BTreeSet<PathBuf>>,
    /// Superseded files that the user has changed.
    edited: BTreeSet<PathBuf>,
    /// The unsuccessful runs of its script of which the current task has replaced a file.
    failed_runs: Vec<Arc<TaskEntry>>,
}

#[derive(PartialEq, Eq, Hash)]
enum Key {
    Index(Option<u32>),
    Sample(String),
    Row(String),
}

impl MoveAside {
    /// For the options `--move-aside` and `--no-move-aside`.
    pub fn of(move_aside: bool, no_move_aside: bool) -> MoveAside {
        if move_aside {
            MoveAside::All
        } else if no_move_aside {
            MoveAside::Superseded
        } else {
            MoveAside::AllIfWhole
        }
    }
}

impl Earlier {
    pub(super) fn open(to: &Path, others: Others) -> io::Result<Earlier> {
        let mut receipt = Receipt::open(to)?;
        forget_old_spellings(&mut receipt.files);
        let mut by_key = HashMap::<_, Vec<_>>::new();
        for (path, file) in &receipt.files {
            for key in keys(&file.task) {
                by_key.entry(key).or_default().push(path.clone());
            }
        }
        Ok(Earlier {
            receipt,
            others,
            is_shared: to.file_name().is_none(),
            own: HashSet::new(),
            task: Arc::default(),
            correction: None,
            is_whole: false,
            by_key,
            by_folded: None,
            moved: BTreeMap::new(),
            edited: BTreeSet::new(),
            failed_runs: Vec::new(),
        })
    }

    pub(super) fn begin_task(&mut self, task: TaskEntry) {
        self.task = task.into();
        self.failed_runs.clear();
    }

    /// Keeps a file in place that the job has, and has not written.
    pub(super) fn spare(&mut self, path: PathBuf) {
        self.own.insert(path);
    }

    /// Renames an earlier file or folder that this disk takes for `path`, as after a correction
    /// from `liver` to `Liver`. It would otherwise count as the user's, and the new one as edited.
    /// Without `renames`, only the receipt changes.
    pub(super) fn respell(&mut self, path: &Path, renames: bool) -> io::Result<()> {
        if self.receipt.files.contains_key(path) || path.symlink_metadata().is_err() {
            return Ok(());
        }
        let by_folded = self.by_folded.get_or_insert_with(|| {
            let known = self.receipt.files.keys().flat_map(|file| file.ancestors());
            let known = BTreeSet::from_iter(known);
            known
                .into_iter()
                .map(|path| (folded(path), path.into()))
                .collect()
        });
        let old = match by_folded.get(&folded(path)) {
            Some(old) if old != path && are_one(old, path) => old.clone(),
            Some(_) | None => return Ok(()),
        };
        if renames {
            change_case(&old, path)?;
        }
        let respelled = |known: &Path| {
            let below = known.strip_prefix(&old).ok()?;
            Some(PathBuf::from_iter(path.iter().chain(below)))
        };
        let moved = self.receipt.files.range(old.clone()..);
        let moved = moved.map_while(|(known, _)| Some((known.clone(), respelled(known)?)));
        for (known, new) in Vec::from_iter(moved) {
            let Some(file) = self.receipt.files.remove(&known) else {
                continue;
            };
            for (before, after) in known.ancestors().zip(new.ancestors()) {
                by_folded.insert(folded(before), after.into());
            }
            if !self.receipt.files.contains_key(&new) {
                for key in keys(&file.task) {
                    self.by_key.entry(key).or_default().push(new.clone());
                }
                self.receipt.add(&new, file)?;
            }
        }
        Ok(())
    }

    /// The task whose unchanged result is at this path.
    pub(super) fn writer_of(&self, path: &Path) -> Option<&TaskEntry> {
        let file = self.receipt.files.get(path)?;
        file.is_unchanged(path).then_some(&file.task)
    }

    /// True if the file is of an earlier run of the current task.
    pub(super) fn is_repaired(&self, path: &Path) -> bool {
        self.writer_of(path)
            .is_some_and(|old| repairs(&self.task, old) || self.is_corrected(old))
    }

    /// Records what the current task is about to put at `path`. Other content is moved aside.
    pub(super) fn add(&mut self, path: &Path, mut new: FileEntry) -> io::Result<()> {
        if new.sha256.is_some() && path.symlink_metadata().is_ok() {
            let old = self.receipt.files.get(path);
            new.replaces_own = old.is_none_or(|old| old.replaces_own);
            if let Some(old) = old
                && follows_failure(&self.task, &old.task)
                && !self
                    .failed_runs
                    .iter()
                    .any(|run| is_same_attempt(run, &old.task))
            {
                self.failed_runs.push(old.task.clone());
            }
            let old = old.filter(|old| old.is_unchanged(path));
            // A file of a running job is fetched again and again.
            let is_older_state = old.is_some_and(|old| is_same_attempt(&old.task, &self.task));
            let digest = old.map_or_else(|| sha256_of(path).ok(), |old| old.sha256.clone());
            if digest != new.sha256 && !is_older_state {
                self.move_aside(path, old.map(|old| old.task.job.id))?;
            }
        }
        self.edited.remove(path);
        self.own.insert(path.into());
        self.receipt.add(
            path,
            FileEntry {
                task: self.task.clone(),
                ..new
            },
        )
    }

    /// Moves aside what the current task supersedes. Call it once that has delivered something.
    pub(super) fn supersede(&mut self) -> io::Result<()> {
        let paths = keys(&self.task)
            .filter_map(|key| self.by_key.get(&key))
            .flatten();
        let may_supersede =
            self.others.move_aside > MoveAside::Corrected || self.correction.is_some();
        let is_superseded = |path: &&PathBuf| {
            self.receipt.files.get(*path).is_some_and(|old| {
                may_supersede && supersedes(&self.task, &old.task)
                    || self.may_move(&old.task)
                        && !self.own.contains(*path)
                        && has_same_row(&self.task, &old.task)
            })
        };
        let paths = paths.filter(is_superseded).cloned().collect();
        let edited = self.clear(&paths)?;
        self.edited.extend(edited);
        // What a failed run has left, such as the journal of a database, can change the new files.
        for run in std::mem::take(&mut self.failed_runs) {
            let is_of_run = |path: &&PathBuf| {
                self.receipt
                    .files
                    .get(*path)
                    .is_some_and(|old| is_same_attempt(&run, &old.task))
            };
            let paths = self
                .by_key
                .get(&Key::Index(run.index))
                .into_iter()
                .flatten();
            self.clear(&paths.filter(is_of_run).cloned().collect())?;
        }
        Ok(())
    }

    /// Moves aside what is left of the jobs before a correction, such as its removed samples.
    pub(super) fn clear_corrected(&mut self) -> io::Result<()> {
        if self.is_whole {
            let files = self
                .receipt
                .files
                .iter()
                .filter(|(_, file)| self.is_corrected(&file.task));
            let edited = self.clear(&files.map(|(path, _)| path.clone()).collect())?;
            self.edited.extend(edited);
        }
        Ok(())
    }

    /// Moves aside the results of all other jobs, such as the samples that the study has dropped.
    pub(super) fn clear_others(&mut self, job: &JobEntry) -> io::Result<()> {
        let is_forced = self.others.move_aside == MoveAside::All;
        // A repair has only some tasks of its study.
        let has_all_samples = self.is_whole && job.repairs.is_none();
        if !is_forced && !has_all_samples {
            return Ok(());
        }
        let is_moved = |old: &TaskEntry| {
            let are_arrays = old.label.is_some() && self.task.label.is_some();
            self.may_move(old) && (is_forced || are_arrays || !self.is_shared)
        };
        let files = self.others(job).filter(|(_, file)| is_moved(&file.task));
        let edited = self.clear(&files.map(|(path, _)| path.clone()).collect())?;
        self.edited.extend(edited);
        Ok(())
    }

    /// Moves aside the files in no receipt whose paths differ from delivered ones only in the
    /// index before their sample. The user has deleted the receipt, or has copied the folder.
    pub(super) fn clear_unknown_copies(&mut self, top: &Path) -> io::Result<()> {
        if self.others.move_aside <= MoveAside::Superseded || self.task.label.is_none() {
            return Ok(());
        }
        let files = &self.receipt.files;
        let has_sample = |path: &&PathBuf| {
            files
                .get(*path)
                .is_some_and(|file| file.task.sample_is_unique)
        };
        let delivered = self.own.iter().filter(has_sample);
        let delivered: HashSet<_> = delivered
            .filter_map(|path| without_index(top, path))
            .collect();
        let is_unknown = |path: &Path| {
            !files.contains_key(path)
                && !self.own.contains(path)
                && without_index(top, path).is_some_and(|rest| delivered.contains(&rest))
        };
        let entries = WalkDir::new(top).min_depth(1).into_iter();
        let copies = entries
            .filter_entry(|entry| {
                entry.depth() > 1 && entry.file_type().is_dir() || is_unknown(entry.path())
            })
            .flatten()
            .filter(|entry| !entry.file_type().is_dir());
        for copy in Vec::from_iter(copies) {
            self.move_aside(copy.path(), None)?;
            for dir in copy.path().ancestors().take(copy.depth()).skip(1) {
                // A directory with files stays.
                let _ = fs::remove_dir(dir);
            }
        }
        Ok(())
    }

    /// Names what was moved. Call it also after an error.
    pub(super) fn report_moved(&self) {
        for (dir, paths) in &self.moved {
            print_stderr(&format!(
                "moved aside to {}: {}",
                dir.display(),
                format::paths(paths)
            ));
        }
    }

    /// Names what stays of other jobs in `top`. Returns the superseded files that had to stay.
    pub(super) fn close(self, job: &JobEntry, top: &Path) -> io::Result<Option<String>> {
        let mut by_job = BTreeMap::<_, BTreeSet<_>>::new();
        for (path, file) in self.others(job) {
            let other = &file.task.job;
            by_job
                .entry((other.id, &other.name, file.task.has_succeeded()))
                .or_default()
                .insert(self.shown(path));
        }
        for ((id, name, has_succeeded), paths) in by_job {
            let failed = if has_succeeded {
                ""
            } else {
                "unsuccessful tasks of "
            };
            print_stderr(&format!(
                "also here, from {failed}job {id} \"{}\": {}",
                format::sanitize(name),
                format::paths(&paths)
            ));
        }
        let unknown = self.unknown_folders(top);
        if !unknown.is_empty() {
            print_stderr(&format!(
                "warning: not from this job, and in no receipt: {}",
                format::paths(&unknown)
            ));
        }
        self.receipt.close().map_err(|error| {
            io::Error::other(format!(
                "the receipt in {DIRECTORY} cannot be written: {error}"
            ))
        })?;
        Ok((!self.edited.is_empty()).then(|| format::paths(&self.edited)))
    }

    /// True if the results of a task may be moved aside although they are of another study.
    fn may_move(&self, old: &TaskEntry) -> bool {
        let peers = &self.others.peers;
        let is_peer =
            peers.contains(&old.job.id) || old.job.repairs.is_some_and(|id| peers.contains(&id));
        self.others.move_aside > MoveAside::Superseded && !is_peer
    }

    fn is_corrected(&self, old: &TaskEntry) -> bool {
        let other = &old.job;
        self.correction.as_ref().is_some_and(|new| {
            new.rerun_of == other.rerun_of.or(Some(other.id))
                && other.repairs.unwrap_or(other.id) < new.id
                && has_same_layout(&self.task, old)
                && (self.is_whole || self.task.sample == old.sample)
        })
    }

    /// A repair and its original have the same results, except for tasks without success.
    fn others(&self, job: &JobEntry) -> impl Iterator<Item = (&PathBuf, &FileEntry)> {
        self.receipt.files.iter().filter(|(path, file)| {
            let other = &*file.task.job;
            let is_of_job = is_same_job(other, job)
                || is_repair_of_same(other, job) && file.task.has_succeeded();
            !is_of_job && !self.own.contains(*path)
        })
    }

    /// Folders that are named like those of tasks, as an earlier release has left them.
    fn unknown_folders(&self, top: &Path) -> BTreeSet<PathBuf> {
        let entries = fs::read_dir(top)
            .into_iter()
            .filter(|_| self.task.label.is_some())
            .flatten()
            .flatten();
        let has_index = |entry: &fs::DirEntry| {
            entry
                .file_name()
                .to_string_lossy()
                .split('_')
                .next()
                .is_some_and(|index| index.parse::<u32>().is_ok())
        };
        let paths = entries.filter(has_index).map(|entry| entry.path());
        paths
            .filter(|path| !self.receipt.files.contains_key(path) && path.is_dir())
            .collect()
    }

    /// Moves files aside, and removes the folders that are then empty. Returns the changed files.
    fn clear(&mut self, paths: &BTreeSet<PathBuf>) -> io::Result<Vec<PathBuf>> {
        let mut edited = Vec::new();
        // The contents of a folder come first.
        for path in paths.iter().rev() {
            let file = &self.receipt.files[path];
            let depth = file.path.matches('/').count();
            if path.ancestors().take(depth).skip(1).any(Path::is_symlink) {
                edited.push(path.clone());
            } else if file.sha256.is_none() {
                let entries = WalkDir::new(path)
                    .follow_root_links(false)
                    .contents_first(true);
                for entry in entries.into_iter().flatten() {
                    // A directory with files stays.
                    let _ = if is_temporary(entry.path()) {
                        fs::remove_file(entry.path())
                    } else {
                        fs::remove_dir(entry.path())
                    };
                }
                self.receipt.files.remove(path);
            } else if file.is_unchanged(path) {
                self.move_aside(path, Some(file.task.job.id))?;
            } else if path.symlink_metadata().is_ok() {
                edited.push(path.clone());
            }
        }
        Ok(edited)
    }

    /// `job` is `None` for a file of the user.
    fn move_aside(&mut self, path: &Path, job: Option<u64>) -> io::Result<()> {
        let base = &self.receipt.base;
        let relative = path.strip_prefix(base).map_err(io::Error::other)?;
        let name = job.map_or_else(
            || format!("yours-before-{}", self.task.job.id),
            |id| format!("job-{id}"),
        );
        let mut dir = base.join(DIRECTORY).join(&name);
        let mut number = 1;
        while dir.join(relative).symlink_metadata().is_ok() {
            number += 1;
            dir.set_file_name(format!("{name}.{number}"));
        }
        let target = dir.join(relative);
        create_directory(
            target.parent().unwrap_or(&dir),
            relative.iter().count(),
            0o777,
        )?;
        move_file(path, &target)?;
        let shown = if job.is_some() {
            self.shown(path)
        } else {
            path.into()
        };
        self.moved.entry(dir).or_default().insert(shown);
        self.receipt.files.remove(path);
        Ok(())
    }

    /// The folder of its task stands for a file, unless another task has that folder now.
    fn shown(&self, path: &Path) -> PathBuf {
        let job_at = |path: &Path| self.receipt.files.get(path).map(|file| file.task.job.id);
        path.ancestors()
            .skip(1)
            .find(|dir| job_at(dir) == job_at(path))
            .unwrap_or(path)
            .into()
    }
}

/// The receipt of an interrupted download still has the paths that it has respelled. They would
/// stand for the new files.
fn forget_old_spellings(files: &mut BTreeMap<PathBuf, FileEntry>) {
    let mut by_age = Vec::from_iter(
        files
            .iter()
            .map(|(path, file)| (file.task.job.id, path.clone())),
    );
    by_age.sort();
    let mut newest = HashMap::new();
    for (_, path) in by_age {
        if let Some(older) = newest.insert(folded(&path), path.clone())
            && are_one(&older, &path)
        {
            files.remove(&older);
        }
    }
}

/// Takes two steps, because some file systems ignore a rename that changes only the case.
fn change_case(old: &Path, new: &Path) -> io::Result<()> {
    let between = new.with_file_name(format!("goctl-renamed-{}", std::process::id()));
    fs::rename(old, &between)?;
    let renamed = match new.symlink_metadata() {
        Ok(_) => Err(io::Error::other(
            "another file has nearly the same name here",
        )),
        Err(_) => fs::rename(&between, new),
    };
    if renamed.is_err() {
        fs::rename(&between, old)?;
    }
    renamed
}

fn keys(task: &TaskEntry) -> impl Iterator<Item = Key> + use<> {
    let sample = task
        .sample
        .clone()
        .filter(|_| task.sample_is_unique)
        .map(Key::Sample);
    [
        Some(Key::Index(task.index)),
        sample,
        task.row_digest.clone().map(Key::Row),
    ]
    .into_iter()
    .flatten()
}

/// True if both are the same row of the same study.
fn supersedes(new: &TaskEntry, old: &TaskEntry) -> bool {
    let (job, other) = (&*new.job, &*old.job);
    let is_same_study = job.rerun_of.unwrap_or(job.id) == other.rerun_of.unwrap_or(other.id)
        && job.id != other.id
        || has_same_script(job, other)
            && job.owner == other.owner
            && job.sheet.is_some()
            && job.sheet == other.sheet;
    repairs(new, old) || is_same_study && has_same_row(new, old)
}

/// True if two jobs have the same row. A name counts only if it is unique in both.
fn has_same_row(new: &TaskEntry, old: &TaskEntry) -> bool {
    let is_same_row = new.row_digest.is_some() && new.row_digest == old.row_digest
        || new.sample_is_unique && old.sample_is_unique && new.sample == old.sample;
    is_same_row && !is_same_job(&new.job, &old.job) && has_same_layout(new, old)
}

/// `liver/n.txt` for `0_liver/n.txt` in `top`.
fn without_index(top: &Path, path: &Path) -> Option<String> {
    let relative = path.strip_prefix(top).ok()?.to_string_lossy();
    let (index, rest) = relative.split_once('_')?;
    index.parse::<u32>().ok().map(|_| rest.into())
}

/// True if `old` is an unsuccessful run of the same script. A corrected script keeps only its name.
fn follows_failure(new: &TaskEntry, old: &TaskEntry) -> bool {
    !old.has_succeeded()
        && !is_same_job(&new.job, &old.job)
        && (has_same_script(&new.job, &old.job) || new.job.name == old.job.name)
}

fn has_same_script(job: &JobEntry, other: &JobEntry) -> bool {
    match (&job.script, &other.script) {
        (Some(script), Some(other)) => script == other,
        _ => !job.program_sha256.is_empty() && job.program_sha256 == other.program_sha256,
    }
}

/// True if both are runs of one task: in a job and its repair, or as attempts.
fn repairs(new: &TaskEntry, old: &TaskEntry) -> bool {
    new.index == old.index
        && has_same_layout(new, old)
        && !is_same_attempt(new, old)
        && (is_same_job(&new.job, &old.job) || is_repair_of_same(&new.job, &old.job))
}

fn has_same_layout(one: &TaskEntry, other: &TaskEntry) -> bool {
    one.job.path == other.job.path && one.label.is_some() == other.label.is_some()
}

fn is_same_attempt(one: &TaskEntry, other: &TaskEntry) -> bool {
    is_same_job(&one.job, &other.job)
        && (one.index, one.attempt) == (other.index, other.attempt)
        && has_same_layout(one, other)
}

/// Another cluster has the same ids.
fn is_same_job(one: &JobEntry, other: &JobEntry) -> bool {
    one.id == other.id && one.submitted_at == other.submitted_at
}

fn is_repair_of_same(one: &JobEntry, other: &JobEntry) -> bool {
    one.id != other.id && one.repairs.unwrap_or(one.id) == other.repairs.unwrap_or(other.id)
}
