//! Writes a kept copy as plain files, without a cluster. Everything here blocks.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Component, Path};
use std::time::{Duration, UNIX_EPOCH};

use api_types::files::record::FileRecord;
use model::files::kept::index::{Entry, EntryKind, StoredFile, TaskEntry};
use model::jobs::FinishedJob;
use model::jobs::attempt::Outcome;
use model::jobs::spec::Program;
use notation::result_paths::{task_label, unescape};
use serde_json::{Value, json};

use crate::copy::{StoredCopy, Walk};
use crate::error::ReadError;
use crate::item::Item;
use crate::paths::{WORK, link_target};

/// What has been written of a copy.
#[derive(Default)]
pub struct Extracted {
    /// The number of files, with logs.
    pub files: u64,
    /// What is missing, each with its cause.
    pub problems: Vec<String>,
    /// The links of the current task, each with the path in `work` to which it leads.
    links: Vec<(String, String)>,
}

/// Creates `dir` with `job.json`, and the logs and `work` of the job or of each of its tasks.
///
/// # Errors
/// If the disk or the store fails. Damage is among the problems, and all else is written.
pub async fn extract(copy: &StoredCopy, dir: &Path) -> io::Result<Extracted> {
    let job = &copy.manifest.job;
    let mut extracted = Extracted {
        problems: Vec::from_iter(copy.summary.gap.clone()),
        ..Extracted::default()
    };
    // A copy of version 3 that is found without a backup does not say what it lacks.
    let is_bare = copy.summary.size.0 == 0;
    let mut succeeded = BTreeSet::new();
    if let Some((spec, array)) = job.spec.array.as_ref().zip(job.array.as_ref()) {
        succeeded.extend(spec.tasks().iter());
        succeeded.retain(|index| array.outcome_of(*index) == Outcome::Succeeded);
    }
    let mut tasks = Vec::new();
    fs::create_dir_all(dir)?;
    for (first, blob) in &copy.manifest.tasks {
        let page = extracted.unless_damaged(
            &format!("the tasks from {first} on"),
            copy.task_page(*blob).await,
        )?;
        for task in page.unwrap_or_default().iter() {
            let mut folder = String::new();
            if let Some(array) = &job.array {
                let sample = sample_of(job, task);
                let header = FileRecord {
                    task: Some(task.index),
                    entry: sample.clone(),
                    name: row_of(job, task).and_then(|row| job.spec.attachments().task_name(row)),
                    ..FileRecord::default()
                };
                folder = task_label(&header).unwrap_or_default();
                let state = array.outcome_of(task.index).as_str();
                tasks.push(json!({
                    "task": task.index,
                    "sample": sample,
                    "state": state,
                    "folder": folder,
                }));
            }
            succeeded.remove(&task.index);
            let has_started = copy
                .attempt_of(task)
                .is_some_and(|last| last.started.is_some());
            let has_files = task.trees.iter().any(|(top, _)| top.starts_with(WORK));
            if is_bare && has_started && !has_files {
                extracted
                    .problems
                    .push(format!("the files of task {}", task.index));
            }
            let dir = dir.join(folder);
            extracted.add_task(copy, task, &dir).await?;
            for (link, target) in std::mem::take(&mut extracted.links) {
                if is_bare && dir.join(unescape(&target)).symlink_metadata().is_err() {
                    let link = dir.join(link);
                    let problem = format!("{}: the target of this link", link.display());
                    extracted.problems.push(problem);
                }
            }
        }
    }
    let lineage = job.spec.attachments().lineage();
    for index in succeeded.clone() {
        let source = lineage.run_of(job.id.task_at(index));
        if source.job != job.id {
            succeeded.remove(&index);
            tasks.push(json!({
                "task": index,
                "state": Outcome::Succeeded.as_str(),
                "inherited_from": source.to_string(),
            }));
        }
    }
    if is_bare && let Some(first) = succeeded.first() {
        extracted
            .problems
            .push(format!("{} of its tasks, such as {first}", succeeded.len()));
    }
    let description = describe(job, &tasks, &extracted.problems);
    File::create_new(dir.join("job.json"))?.write_all(format!("{description:#}\n").as_bytes())?;
    Ok(extracted)
}

impl Extracted {
    async fn add_task(
        &mut self,
        copy: &StoredCopy,
        task: &TaskEntry,
        dir: &Path,
    ) -> io::Result<()> {
        fs::create_dir_all(dir)?;
        // In version 3, a tree inside another follows it, and has the files that count.
        for (top, tree) in task.trees.iter().rev() {
            let mut walk = Walk::new(*tree, Path::new(top));
            let name = dir.join(top).display().to_string();
            while let Some(Some((path, entry))) =
                self.unless_damaged(&name, walk.next(copy).await)?
            {
                let name = dir.join(&entry.path).display().to_string();
                match self.add_entry(copy, dir, &path, entry).await {
                    Ok(read) => drop(self.unless_damaged(&name, read)?),
                    Err(error)
                        if error.kind() == io::ErrorKind::AlreadyExists
                            && is_nested(task, top, &path) => {}
                    Err(error) if error.kind() == io::ErrorKind::StorageFull => return Err(error),
                    Err(error) => self.problems.push(format!("{name}: {error}")),
                }
            }
        }
        Ok(())
    }

    async fn add_entry(
        &mut self,
        copy: &StoredCopy,
        dir: &Path,
        path: &Path,
        entry: Entry,
    ) -> io::Result<Result<(), ReadError>> {
        let is_plain = path
            .components()
            .all(|part| matches!(part, Component::Normal(_)));
        let parent = path.parent().unwrap_or(path);
        if !is_plain || parent.ancestors().any(|above| dir.join(above).is_symlink()) {
            return Err(io::ErrorKind::InvalidFilename.into());
        }
        fs::create_dir_all(dir.join(parent))?;
        let to = dir.join(path);
        match &entry.kind {
            EntryKind::File(stored) => {
                let mode = Item::of_entry(entry.clone(), "").mode() & 0o777;
                let file = OpenOptions::new()
                    .write(true)
                    .create_new(true)
                    .mode(mode)
                    .open(&to)?;
                let written = write_file(copy, stored, file).await;
                if !matches!(written, Ok(Ok(()))) {
                    fs::remove_file(&to)?;
                    return written;
                }
                self.files += 1;
            }
            EntryKind::Directory => {
                fs::create_dir(&to)?;
                if let Some(attributes) = entry.attributes {
                    fs::set_permissions(
                        &to,
                        Permissions::from_mode(attributes.mode & 0o755 | 0o700),
                    )?;
                }
            }
            EntryKind::Link(target) => {
                symlink(unescape(target), &to)?;
                if let Some(target) = link_target(&entry.path, target) {
                    self.links.push((entry.path.clone(), target));
                }
            }
            EntryKind::Unreadable(_) if Item::of_entry(entry.clone(), "").is_special() => {}
            EntryKind::Unreadable(reason) => return Err(io::Error::other(reason.clone())),
            EntryKind::NotKept(_) => {}
        }
        Ok(Ok(()))
    }

    /// Notes damage as a problem of this place.
    fn unless_damaged<T>(
        &mut self,
        place: &str,
        read: Result<T, ReadError>,
    ) -> io::Result<Option<T>> {
        match read {
            Ok(value) => return Ok(Some(value)),
            Err(error) if error.is_damage() => self.problems.push(format!("{place}: {error}")),
            Err(error) => return Err(io::Error::other(error)),
        }
        Ok(None)
    }
}

/// True if another tree of a task has created this path.
fn is_nested(task: &TaskEntry, top: &str, path: &Path) -> bool {
    task.trees
        .iter()
        .any(|(other, _)| other != top && crate::paths::overlap(path, Path::new(other)))
}

async fn write_file(
    copy: &StoredCopy,
    stored: &StoredFile,
    mut file: File,
) -> io::Result<Result<(), ReadError>> {
    let mut offset = 0;
    while offset < stored.size {
        let read = async { copy.read(&copy.fragment(stored, offset)?).await };
        let content = match read.await {
            Ok(content) => content,
            Err(error) => return Ok(Err(error)),
        };
        file.write_all(&content)?;
        offset += content.len() as u64;
    }
    file.set_modified(UNIX_EPOCH + Duration::from_millis(stored.modified_ms))
        .map(Ok)
}

/// `None` also if the rows were in an upload.
fn row_of<'a>(job: &'a FinishedJob, task: &TaskEntry) -> Option<&'a String> {
    job.spec.array.as_ref()?.entries.get(task.index as usize)
}

fn sample_of(job: &FinishedJob, task: &TaskEntry) -> Option<String> {
    let Some(row) = row_of(job, task) else {
        return task.sample.clone();
    };
    Some(model::row::sample(&job.spec.attachments().columns, row).into())
}

/// What a reader needs to know of a job. Its variables are left out, as they may be credentials.
fn describe(job: &FinishedJob, tasks: &[Value], problems: &[String]) -> Value {
    let (script, arguments) = match &job.spec.program {
        Program::Script { text, args } => (Some(text), args),
        Program::Exec(args) => (None, args),
    };
    json!({
        "job": job.id.0,
        "name": job.spec.name,
        "owner": job.owner.0,
        "project": job.spec.project,
        "state": job.outcome.as_str(),
        "finished_at_ms": job.finished_at.0,
        "repairs": job.spec.attachments().lineage().repairs.map(|job| job.0),
        "image": job.spec.image,
        "script": script,
        "arguments": arguments,
        "tasks": tasks,
        "missing": problems,
    })
}
