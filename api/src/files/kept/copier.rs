//! Copies one finished job. What an earlier copy has is taken from there, and the rest from nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};

use api_types::files::record::{FileRecord, FileRecordKind};
use model::command::CopyStep;
use model::files::kept::index::TaskEntry;
use model::files::kept::{CopyLocation, CopySummary, KeptJob, WHOLE_DIRECTORY};
use model::files::record::{RecordQuery, log_name};
use model::nodes::NodeStatus;
use model::users::FileRoot;
use model::{JobId, NodeId};
use notation::result_paths::unescape;

use super::reader::{CopyReader, Walk};
use super::writer::{Abort, CopyWriter, Tree};
use crate::backend::files::FileRef;
use crate::backend::{BackendError, LogStream};
use crate::files::records::NodeRecords;
use crate::jobs::record::{AttemptInfo, StoredJob};
use crate::jobs::tasks::{Selection, Tasks};
use crate::service::Service;
use crate::service::caller::Caller;

/// Tasks that are requested from their nodes at once.
const BATCH_TASKS_MAX: usize = 512;
const LOGS: [LogStream; 2] = [LogStream::Stdout, LogStream::Stderr];

struct Copier<'a> {
    caller: &'a Caller,
    writer: CopyWriter<'a>,
    earlier: Option<Box<CopyReader>>,
    /// Why a part of the earlier copy could not be read. The nodes must then replace all of it.
    damage: Option<BackendError>,
    /// The kept paths, as in records.
    tops: Vec<String>,
    /// The nodes that have failed, and how. They are not asked again.
    failed: BTreeMap<NodeId, String>,
    /// The nodes that may deliver more later.
    awaited: BTreeSet<NodeId>,
    /// The kept paths at which no task has had a file so far, by their paths in records.
    empty: BTreeMap<String, String>,
    files: u64,
    /// The number of tasks that lack something, and the cause for the first.
    gaps: (u64, String),
}

struct Task {
    attempt: AttemptInfo,
    entry: TaskEntry,
    gap: Option<String>,
    awaits_node: bool,
    /// The current path from the earlier copy, while its node is asked for a more complete one.
    fallback: Option<Tree>,
}

/// Writes a draft, and returns the step that ends it.
pub(super) async fn copy(
    service: &Service,
    job: JobId,
    kept: &KeptJob,
    draft: CopyLocation,
) -> CopyStep {
    let room = service.state().room_to_keep(kept);
    match Box::pin(write(service, job, kept, draft, room.0)).await {
        Ok(step) => step,
        Err(Abort::Unreadable(error)) => CopyStep::Fail(draft.id, error.to_string()),
        Err(Abort::OverQuota) => CopyStep::OverQuota(draft.id, room),
        Err(Abort::Failed(reason)) => CopyStep::Fail(draft.id, reason),
    }
}

/// The path in records for one in the working directory.
pub(super) fn record_path(path: &str) -> String {
    if path == WHOLE_DIRECTORY {
        "work".into()
    } else {
        format!("work/{path}")
    }
}

async fn write(
    service: &Service,
    job: JobId,
    kept: &KeptJob,
    draft: CopyLocation,
    room: u64,
) -> Result<CopyStep, Abort> {
    let snapshot = service.local_snapshot();
    let caller = &Caller::on_behalf_of(service, &kept.owner)?;
    let mut tasks = Tasks::select(caller, &snapshot, job.into(), Selection::ALL).await?;
    let StoredJob::Finished(record) = &tasks.record.job else {
        return Err(Abort::Failed("the job has not finished".into()));
    };
    let earlier = CopyReader::open(service, job).await;
    let mut copier = Copier {
        caller,
        writer: CopyWriter::new(service, (**record).clone(), draft, room),
        damage: earlier.as_ref().err().cloned(),
        earlier: earlier.unwrap_or_default(),
        tops: kept
            .request
            .paths
            .iter()
            .map(|path| record_path(path))
            .collect(),
        failed: BTreeMap::new(),
        awaited: BTreeSet::new(),
        empty: kept
            .request
            .paths
            .iter()
            .map(|path| (record_path(path), path.clone()))
            .collect(),
        files: 0,
        gaps: Default::default(),
    };
    // A directory comes before the paths in it.
    let paths = BTreeSet::from_iter(
        copier
            .empty
            .keys()
            .cloned()
            .chain(LOGS.map(|log| log_name(log).into())),
    );
    let mut batch = Vec::new();
    while let Some(index) = tasks.advance().await? {
        match tasks.record.attempt(None) {
            Ok(Some(attempt)) => batch.push(Task {
                entry: TaskEntry {
                    index,
                    record: tasks.record.finished_task.clone(),
                    attempt: attempt.id.number,
                    trees: Vec::new(),
                },
                attempt,
                gap: None,
                awaits_node: false,
                fallback: None,
            }),
            Ok(None) => {}
            Err(error) => copier.add_gap(error.detail.clone()),
        }
        if batch.len() == BATCH_TASKS_MAX {
            copier
                .copy_batch(std::mem::take(&mut batch), &paths)
                .await?;
        }
    }
    copier.copy_batch(batch, &paths).await?;
    let (count, first) = copier.gaps;
    if let Some((damage, old)) = copier.damage.zip(kept.copy.as_ref())
        && (copier.files < old.summary.files || count > 0 && old.summary.gap.is_none())
    {
        return Err(Abort::Unreadable(damage));
    }
    let summary = CopySummary {
        manifest: copier.writer.finish().await?,
        size: model::Bytes(copier.writer.usage),
        files: copier.files,
        empty_paths: copier.empty.into_values().collect(),
        gap: (count > 0).then(|| format!("it lacks files of {count} of its tasks; {first:.500}")),
    };

    Ok(CopyStep::Finish(
        draft.id,
        summary,
        copier.awaited.into_iter().collect(),
    ))
}

impl Copier<'_> {
    async fn copy_batch(
        &mut self,
        mut batch: Vec<Task>,
        paths: &BTreeSet<String>,
    ) -> Result<(), Abort> {
        for path in paths {
            let mut by_node = BTreeMap::<_, Vec<_>>::new();
            for task in batch.iter_mut().filter(|task| task.attempt.started) {
                let is_copied = match self.copy_earlier(task, path).await {
                    Err(Abort::Unreadable(error)) => {
                        self.damage = Some(error);
                        false
                    }
                    copied => copied?,
                };
                if !is_copied && !task.has(path) {
                    by_node.entry(task.attempt.node).or_default().push(task);
                }
            }
            for (node, tasks) in by_node {
                Box::pin(self.copy_from_node(node, tasks, path)).await?;
            }
        }
        for task in batch {
            self.awaited
                .extend(task.awaits_node.then_some(task.attempt.node));
            if let Some(gap) = task.gap {
                self.add_gap(format!("{}: {gap}", task.attempt.id.task));
            }
            self.writer.put_task(task.entry).await?;
        }
        Ok(())
    }

    /// Returns false if the earlier copy lacks this path of the task.
    async fn copy_earlier(&mut self, task: &mut Task, path: &str) -> Result<bool, Abort> {
        let Some(earlier) = &mut self.earlier else {
            return Ok(false);
        };
        let Some((_, number)) = earlier
            .trees(task.attempt.id)
            .await
            .map_err(Abort::Unreadable)?
            .iter()
            .filter(|(top, _)| top == path || !task.has(path) && Path::new(path).starts_with(top))
            .max_by_key(|(top, _)| top.len())
        else {
            return Ok(false);
        };
        let (mut walk, mut tree) = (Walk::new(*number, path), self.writer.begin_tree());
        while let Some((record, content)) =
            earlier.next(&mut walk).await.map_err(Abort::Unreadable)?
        {
            note_file(&mut self.empty, &record);
            tree.loose_link = tree.loose_link.or_else(|| loose_link(&self.tops, &record));
            self.writer.put(&mut tree, record, &content).await?;
        }
        if tree.unreadable.is_some() && !task.has(path) {
            task.fallback = Some(tree);
            return Ok(false);
        }
        self.end_tree(task, path, tree).await.map(|()| true)
    }

    async fn copy_from_node(
        &mut self,
        node: NodeId,
        tasks: Vec<&mut Task>,
        path: &str,
    ) -> Result<(), Abort> {
        let file = FileRef {
            requester: self.caller.name().clone(),
            attempt: tasks[0].attempt.id,
            node,
            owner: self.caller.name().clone(),
            path: path.into(),
            root: FileRoot::Attempt,
        };
        let query = RecordQuery {
            further: tasks[1..].iter().map(|task| task.attempt.id).collect(),
            logs: LOGS
                .into_iter()
                .filter(|log| log_name(*log) == path)
                .collect(),
            only_written: true,
            marks_uploads: true,
            ..RecordQuery::default()
        };
        let known = self
            .caller
            .service
            .state()
            .node(node)
            .map(|node| (node.name.clone(), node.status));
        let mut records = match (self.failed.get(&node), &known) {
            (Some(reason), _) => Err(reason.clone()),
            (None, None) => Err("its node was removed".into()),
            (None, Some((name, NodeStatus::Down))) => Err(format!("{name} is down")),
            (None, Some((name, _))) => NodeRecords::open(self.caller, file, query)
                .await
                .map_err(|error| format!("{name}: {error}")),
        };
        for task in tasks {
            let mut tree = self.writer.begin_tree();
            while let Ok(stream) = &mut records {
                match stream.next().await {
                    Ok(Some((record, content))) => {
                        // The directory may be readable later, so it must stay on its node.
                        task.awaits_node |=
                            record.kind == FileRecordKind::Unavailable && record.path.is_empty();
                        note_file(&mut self.empty, &record);
                        tree.loose_link =
                            tree.loose_link.or_else(|| loose_link(&self.tops, &record));
                        self.writer.put(&mut tree, record, &content).await?;
                    }
                    Ok(None) => break,
                    Err(error) => records = Err(error.to_string()),
                }
            }
            if let Err(reason) = &records {
                self.failed.insert(node, reason.clone());
                task.awaits_node |= known.is_some();
                tree.failure = Some(reason.clone());
            }
            let fallback = task
                .fallback
                .take()
                .filter(|earlier| tree.failure.is_some() || tree.files < earlier.files);
            self.end_tree(task, path, fallback.unwrap_or(tree)).await?;
        }
        Ok(())
    }

    async fn end_tree(&mut self, task: &mut Task, path: &str, mut tree: Tree) -> Result<(), Abort> {
        task.gap = task
            .gap
            .take()
            .or(tree.failure.clone())
            .or(tree.unreadable.clone())
            .or(tree.loose_link.clone());
        if tree.failure.is_some() {
            return Ok(());
        }
        let is_inside_another = task.has(path);
        task.entry.trees.push((path.into(), tree.number));
        if Path::new(path).starts_with("work") {
            self.files += if is_inside_another { 0 } else { tree.files };
        } else if tree.files == 0 && tree.unreadable.is_none() {
            let empty_log = FileRecord {
                kind: FileRecordKind::File,
                path: path.into(),
                modified_ms: self.caller.service.now().0,
                ..FileRecord::default()
            };
            self.writer.put(&mut tree, empty_log, &[]).await?;
        }
        Ok(())
    }

    fn add_gap(&mut self, cause: String) {
        if self.gaps.0 == 0 {
            self.gaps.1 = cause;
        }
        self.gaps.0 += 1;
    }
}

impl Task {
    /// True if the draft has this path, or one above it.
    fn has(&self, path: &str) -> bool {
        self.entry
            .trees
            .iter()
            .any(|(top, _)| Path::new(path).starts_with(top))
    }
}

/// Describes a link to a place in the working directory that is not kept.
fn loose_link(tops: &[String], record: &FileRecord) -> Option<String> {
    let target = unescape(record.target.as_ref()?);
    let mut path = unescape(&record.path).parent()?.to_owned();
    for part in target.components() {
        match part {
            Component::ParentDir => drop(path.pop()),
            Component::CurDir => {}
            _ => path.push(part),
        }
    }
    let name = path.strip_prefix("work").ok()?.display();
    let is_kept = tops.iter().any(|top| path.starts_with(top));
    (!is_kept).then(|| format!("{} is only a link: keep {name} too", record.path))
}

fn note_file(empty: &mut BTreeMap<String, String>, record: &FileRecord) {
    empty.retain(|path, _| {
        record.kind != FileRecordKind::File || !Path::new(&record.path).starts_with(path)
    });
}
