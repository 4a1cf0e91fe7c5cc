//! Copies one finished job into a draft. It reads as everybody does, so what an earlier copy has
//! comes from there, and the rest from the nodes.
//!
//! The order of the files depends only on the job and its paths, so that a repair without the
//! earlier index arrives at the same digest.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use model::NodeId;
use model::files::kept::index::{EntryKind, Omission, TaskEntry};
use model::files::kept::{CopyLocation, CopySummary, KeptCopy, Recipe};
use model::files::published::Amount;
use model::files::record::{Extent, RecordQuery, Section, log_name};
use model::files::upload::entries_in;
use model::jobs::FinishedJob;
use model::jobs::attempt::Outcome;
use notation::result_paths::unescape;
use primitives::LogStream;

use super::Abort;
use super::tree::{Tree, loose_link};
use super::writer::CopyWriter;
use crate::cluster::Results;
use crate::copy::{CLOCK_SKEW_MS, StoredCopy, Walk};
use crate::error::{ErrorKind, ReadError};
use crate::history::BATCH_TASKS_MAX;
use crate::item::{Item, Kind};
use crate::paths::{LINK_DEPTH_MAX, LOGS, WORK, link_target, log_at, record_path};
use crate::read::{Attempt, Audience, Reader, Request};

/// The files that are named without being kept: in all tasks together, and at least in each.
const NAMES_MAX: usize = 20_000;
const TASK_NAMES_MIN: usize = 8;
/// The targets of links that are kept for one task beside its kept paths.
const TASK_TARGETS_MAX: usize = 256;

/// What to copy.
pub(super) struct Order {
    pub(super) job: FinishedJob,
    pub(super) paths: Vec<String>,
    pub(super) draft: CopyLocation,
    pub(super) room: u64,
    pub(super) earlier: Option<Arc<StoredCopy>>,
    /// True if nothing is to be stored.
    pub(super) is_comparison: bool,
}

/// A draft that has all files, and no manifest yet.
pub(super) struct Draft {
    pub(super) writer: CopyWriter,
    pub(super) summary: CopySummary,
    /// The nodes that may deliver more later.
    pub(super) awaited: Vec<NodeId>,
}

struct Copier<'a> {
    results: &'a Results,
    order: &'a Order,
    reader: Reader,
    writer: CopyWriter,
    /// The kept paths, as in items. A directory comes before the paths in it.
    tops: BTreeSet<String>,
    /// The kept paths at which no task has had a file so far.
    empty: BTreeSet<String>,
    awaited: BTreeSet<NodeId>,
    names_max: usize,
    trees: u64,
    files: u64,
    published: Amount,
    has_targets: bool,
    /// The number of tasks that lack something, and the cause for the first.
    gaps: u64,
    first_gap: Option<String>,
}

struct Task {
    attempt: Attempt,
    has_started: bool,
    /// True if the earlier copy has an unreadable log. The logs are then requested one by one.
    has_unreadable_log: bool,
    entry: TaskEntry,
    /// The entry of this task in the earlier copy.
    earlier: TaskEntry,
    /// The targets of its links that are still to be copied, each with the gap if that fails.
    targets: BTreeMap<String, String>,
    gap: Option<String>,
}

pub(super) async fn write(results: &Results, order: &Order) -> Result<Draft, Abort> {
    let job = &order.job;
    let indices = match &job.spec.array {
        Some(array) => Vec::from_iter(array.tasks().iter()),
        None => vec![0],
    };
    let mut writer = CopyWriter::new(results, job.clone(), order.draft, order.room);
    writer.held_pages = order.is_comparison.then(Vec::new);
    let request = Request {
        requester: job.owner.clone(),
        owner: job.owner.clone(),
        path: String::new(),
        query: RecordQuery {
            only_written: true,
            marks_uploads: true,
            with_attributes: true,
            names_inputs: true,
            follows_links: true,
            ..RecordQuery::default()
        },
        audience: Audience::Copier,
    };
    let mut reader = Reader::new(results, request);
    reader.copies.insert(job.id, Ok(order.earlier.clone()));
    let tops = BTreeSet::from_iter(order.paths.iter().map(|path| record_path(path)));
    let mut copier = Copier {
        results,
        order,
        reader,
        writer,
        empty: tops.clone(),
        tops,
        awaited: BTreeSet::new(),
        names_max: (NAMES_MAX / indices.len().max(1)).max(TASK_NAMES_MIN),
        trees: 0,
        files: 0,
        published: Amount::default(),
        has_targets: false,
        gaps: 0,
        first_gap: None,
    };
    for batch in indices.chunks(BATCH_TASKS_MAX) {
        Box::pin(copier.copy_batch(batch)).await?;
    }
    let recipe = Recipe {
        paths: order.paths.clone(),
        content: copier.writer.end_content().await?,
        has_targets: copier.has_targets,
    };
    let mut empty_paths = order.paths.clone();
    empty_paths.retain(|path| copier.empty.contains(&record_path(path)));
    if let Some(keep_on) = job.spec.keep_on() {
        empty_paths.extend(keep_on.empty_paths(copier.published).cloned());
    }
    let count = copier.gaps;
    let summary = CopySummary {
        files: copier.files,
        published: copier.published,
        empty_paths,
        gap: copier.first_gap.map(|first| match job.array {
            Some(_) => format!("it lacks files of {count} of its tasks; {first:.500}"),
            None => format!("it lacks files: {first:.500}"),
        }),
        recipe: Some(recipe),
        ..CopySummary::default()
    };
    Ok(Draft {
        writer: copier.writer,
        summary,
        awaited: copier.awaited.into_iter().collect(),
    })
}

impl Draft {
    /// True if the draft has the files of a copy whose index is gone. A copy of version 3 can be
    /// compared only by the number and the times of its files.
    pub(super) fn matches(&self, old: &KeptCopy) -> bool {
        if old.summary.recipe.is_some() {
            return self.summary.recipe == old.summary.recipe;
        }
        self.summary.gap.is_none()
            && self.summary.files >= old.summary.files
            && self.writer.modified_ms <= old.at.0 + CLOCK_SKEW_MS
    }
}

impl Copier<'_> {
    async fn copy_batch(&mut self, indices: &[u32]) -> Result<(), Abort> {
        let mut tasks = self.find_tasks(indices).await?;
        self.add_samples(&mut tasks).await;
        // A path of the earlier copy stays if the wanted one above it cannot be read.
        let mut tops = self.tops.clone();
        for task in &tasks {
            tops.extend(self.wanted_trees(&task.earlier).cloned());
        }
        let mut by_node = BTreeMap::<_, Vec<&mut Task>>::new();
        for task in tasks.iter_mut().filter(|task| task.has_started) {
            by_node.entry(task.attempt.node).or_default().push(task);
        }
        // An earlier copy may have only one of the logs.
        for logs in [&LOGS[..], &LOGS[..1], &LOGS[1..]] {
            self.reader.request.path.clear();
            self.reader.request.query.logs = logs.into();
            for tasks in by_node.values_mut() {
                for task in self.request(tasks, log_name(logs[0])).await {
                    self.copy_logs(task, logs).await?;
                }
            }
        }
        self.reader.request.query.logs.clear();
        for top in tops {
            self.reader.request.path.clone_from(&top);
            for tasks in by_node.values_mut() {
                for task in self.request(tasks, &top).await {
                    self.copy_path(task, &top).await?;
                }
            }
        }
        for task in by_node.values_mut().flatten() {
            Box::pin(self.copy_targets(task)).await?;
        }
        self.reader.request.path = WORK.into();
        self.reader.request.query.extent = Extent::Children;
        for tasks in by_node.values_mut() {
            for task in self.request(tasks, WORK).await {
                self.copy_outline(task).await?;
            }
        }
        self.reader.request.query.extent = Extent::Content;
        for task in tasks {
            self.end_task(task).await?;
        }
        Ok(())
    }

    /// The tasks with these indices that have had an attempt.
    async fn find_tasks(&mut self, indices: &[u32]) -> Result<Vec<Task>, ReadError> {
        let job = &self.order.job;
        let ids = Vec::from_iter(indices.iter().map(|index| job.id.task_at(*index)));
        let mut records = match job.array {
            Some(_) => self.results.recorded_tasks(&ids).await?,
            None => vec![None],
        };
        // Of a damaged index, the pages with the tasks may be left.
        if job.array.is_some()
            && self.order.earlier.is_none()
            && records.contains(&None)
            && let Ok(with_copy) = self.results.finished_tasks(&ids).await
        {
            records = with_copy;
        }
        let mut tasks = Vec::new();
        for (id, record) in ids.into_iter().zip(records) {
            let mut earlier = TaskEntry::default();
            if let Some(copy) = &self.order.earlier {
                let task = self
                    .results
                    .checked(&copy.place, copy.task(id.index).await)
                    .await?;
                earlier = task.unwrap_or_default();
            }
            let record = record.or(earlier.record.take());
            let attempts = record
                .as_ref()
                .map_or(&job.attempts, |record| &record.attempts);
            let Some(last) = attempts.last() else {
                if self.is_purged(id.index) {
                    self.add_gap(format!("task {id} has been purged from the history"));
                }
                continue;
            };
            if let Some(publication) = last.publication() {
                self.published.add(publication.amount);
                if publication.amount.loose_links > 0 {
                    self.add_gap(format!(
                        "a link of task {id} leads out of its kept paths; a download names it"
                    ));
                }
            }
            tasks.push(Task {
                attempt: Attempt {
                    id: id.attempt(last.number),
                    node: last.node,
                    // The copy never has what is on a volume.
                    is_published: false,
                },
                has_started: last.started.is_some(),
                has_unreadable_log: self.has_unreadable_log(&earlier).await?,
                entry: TaskEntry {
                    index: id.index,
                    attempt: last.number,
                    record,
                    partial: Some(Vec::new()),
                    sample: earlier.sample.take(),
                    ..TaskEntry::default()
                },
                earlier,
                targets: BTreeMap::new(),
                gap: None,
            });
        }
        Ok(tasks)
    }

    async fn has_unreadable_log(&mut self, earlier: &TaskEntry) -> Result<bool, ReadError> {
        let copy = self.order.earlier.as_ref();
        let Some(copy) = copy.filter(|copy| copy.summary.gap.is_some()) else {
            return Ok(false);
        };
        for (top, tree) in &earlier.trees {
            if log_at(top).is_some()
                && let Some((_, entry)) = Walk::new(*tree, Path::new(top)).next(copy).await?
                && matches!(entry.kind, EntryKind::Unreadable(_))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// True if a task without a record must have had one.
    fn is_purged(&self, index: u32) -> bool {
        let job = &self.order.job;
        let run = job
            .spec
            .attachments()
            .lineage()
            .run_of(job.id.task_at(index));
        if run.job != job.id {
            return false;
        }
        let is_old = job.submitted_at < self.results.log.state().meta().purged.jobs.time;
        match job.array.as_ref().map(|array| array.outcome_of(index)) {
            None
            | Some(Outcome::DependencyFailed | Outcome::QuotaExceeded | Outcome::Cancelled) => {
                false
            }
            Some(Outcome::Succeeded) => true,
            Some(_) => is_old,
        }
    }

    /// Lets a reader without the cluster name the tasks. A sheet that is gone does not stop a copy.
    async fn add_samples(&mut self, tasks: &mut [Task]) -> Option<()> {
        let given = self.order.job.spec.attachments();
        let place = &self.writer.place;
        let sheet = self
            .results
            .log
            .state()
            .uploads()
            .get(&place.owner, given.entries?)?
            .clone();
        let mut loaded = None;
        let mut samples = Vec::new();
        for task in tasks {
            let (blob, position) = sheet.locate_entry(task.entry.index)?;
            if loaded.replace(blob) != Some(blob) {
                let content = self.results.heads.read(place, blob).await.ok()?;
                let sample = |row| format!("{:.200}", model::row::sample(&given.columns, row));
                samples = entries_in(&content).map(sample).collect();
            }
            task.entry.sample = samples.get(position).cloned();
        }
        Some(())
    }

    /// Requests those tasks of one node for which the draft lacks a path, and returns them.
    async fn request<'t>(&mut self, tasks: &'t mut [&mut Task], path: &str) -> Vec<&'t mut Task> {
        let mut lacking = Vec::from_iter(tasks.iter_mut().map(|task| &mut **task));
        lacking.retain(|task| !has(&task.entry, path));
        if self.reader.request.query.logs.len() > 1 {
            lacking.retain(|task| !task.has_unreadable_log);
        }
        let attempts = Vec::from_iter(lacking.iter().map(|task| task.attempt));
        self.reader.request(&attempts, false).await;
        lacking
    }

    /// Adds what the links in the kept paths lead to, as further trees.
    async fn copy_targets(&mut self, task: &mut Task) -> Result<(), Abort> {
        for _ in 0..LINK_DEPTH_MAX {
            for (target, gap) in std::mem::take(&mut task.targets) {
                if has(&task.entry, &target) {
                    continue;
                }
                let trees = &task.entry.trees;
                // A tree lies inside another only if the earlier copy would otherwise lose files.
                let was_kept = task.earlier.trees.iter().any(|(top, _)| *top == target);
                let overlaps = trees
                    .iter()
                    .any(|(top, _)| Path::new(top).starts_with(&target));
                let has_room = trees.len() < self.targets_max() + self.tops.len() + LOGS.len();
                // The top of a tree has no escapes.
                let mut is_whole = was_kept || (has_room && !overlaps && !target.contains('\\'));
                if is_whole {
                    self.has_targets = true;
                    self.reader.request.path.clone_from(&target);
                    self.reader.request(&[task.attempt], false).await;
                    is_whole = self.copy_path(task, &target).await?;
                }
                if !is_whole {
                    task.gap.get_or_insert(gap);
                }
            }
        }
        if let Some((_, gap)) = task.targets.pop_first() {
            task.gap.get_or_insert(gap);
        }
        Ok(())
    }

    /// Returns false if the path is absent or has inputs.
    async fn copy_path(&mut self, task: &mut Task, top: &str) -> Result<bool, Abort> {
        let mut is_written = true;
        let mut tree = self.begin_tree(task, top);
        while let Some(item) = self.next(task, &mut tree).await? {
            if matches!(item.kind, Kind::File(_)) && !self.empty.is_empty() {
                let path = unescape(&item.path);
                self.empty.retain(|top| !path.starts_with(top));
            }
            is_written &= item.kind != Kind::Absent && !item.is_input();
            // The whole working directory is kept without its inputs, and readers name those.
            if item.leads_to_input() && top != WORK {
                tree.gap.get_or_insert(format!(
                    "{} is only a link to an input: let the job copy that",
                    item.path
                ));
            }
            if let Kind::Link(text) = &item.kind {
                let target = link_target(&item.path, text);
                let is_known = target.as_ref().is_some_and(|target| {
                    has(&task.earlier, target) || task.targets.contains_key(target)
                });
                let has_room = is_known || task.targets.len() < self.targets_max();
                match (loose_link(&self.tops, &item), target) {
                    (Some(_), Some(target)) if Path::new(&target).starts_with(top) => {}
                    (Some(gap), Some(target))
                        if has_room && !Path::new(top).starts_with(&target) =>
                    {
                        self.empty
                            .retain(|top| !Path::new(&item.path).starts_with(top));
                        task.targets.insert(target, gap);
                    }
                    (Some(gap), _) => {
                        tree.gap.get_or_insert(gap);
                    }
                    (None, None) if item.path == top => {
                        tree.gap =
                            Some(format!("the link {top} leads out of the working directory"));
                    }
                    (None, _) => {
                        self.empty.remove(&item.path);
                    }
                }
            }
            tree.put(&mut self.writer, item).await?;
        }
        if tree.failure.is_none() {
            self.files += tree.files;
        }
        task.add(tree);
        Ok(is_written)
    }

    /// The entry of a task names each target, so the tasks of an array share a limit.
    fn targets_max(&self) -> usize {
        self.names_max.min(TASK_TARGETS_MAX)
    }

    async fn copy_logs(&mut self, task: &mut Task, logs: &[LogStream]) -> Result<(), Abort> {
        let mut next = None;
        for log in logs {
            let mut tree = self.begin_tree(task, log_name(*log));
            loop {
                if next.is_none() {
                    next = self.next(task, &mut tree).await?;
                }
                let Some(item) = next.take_if(|item| item.path == tree.top) else {
                    break;
                };
                tree.put(&mut self.writer, item).await?;
            }
            if tree.failure.is_some() && logs.len() > 1 {
                return Ok(());
            }
            if tree.files == 0 && tree.gap.is_none() {
                let empty = Section {
                    modified_ms: self.order.job.finished_at.0,
                    ..Section::default()
                };
                tree.put(
                    &mut self.writer,
                    Item::new(log_name(*log), Kind::File(empty)),
                )
                .await?;
            }
            task.add(tree);
        }
        Ok(())
    }

    /// Records the names of the other entries of the working directory. Without this outline,
    /// readers say that there may be more.
    async fn copy_outline(&mut self, task: &mut Task) -> Result<(), Abort> {
        let mut tree = self.begin_tree(task, WORK);
        let mut others = 0;
        loop {
            let mut item = match self.reader.next(task.attempt).await {
                Ok(Some(item)) => item,
                Ok(None) => break,
                Err(_) => return Ok(()),
            };
            let omission = match item.kind {
                Kind::Directory if item.path == WORK => None,
                _ if item.path == WORK || others > self.names_max => return Ok(()),
                _ if has(&task.entry, &item.path) => continue,
                Kind::NotKept(omission, _) => Some(omission),
                Kind::Directory | Kind::Link(_) if item.details.is_uploaded => {
                    Some(Omission::Input)
                }
                _ => Some(Omission::Other),
            };
            if let Some(omission) = omission {
                others += usize::from(omission == Omission::Other);
                if item.kind != Kind::Directory {
                    item.attributes = None;
                }
                item.kind = Kind::NotKept(omission, String::new());
            }
            tree.put(&mut self.writer, item).await?;
        }
        task.entry.outline = tree.failure.is_none().then_some(tree.number);
        Ok(())
    }

    /// The next item of a task. A failure of its node ends only this tree.
    async fn next(&mut self, task: &Task, tree: &mut Tree) -> Result<Option<Item>, Abort> {
        let error = match self.reader.next(task.attempt).await {
            Ok(item) => return Ok(item),
            Err(error) => error,
        };
        let node = task.attempt.node;
        tree.failure = Some(match error.kind {
            ErrorKind::Removed => error.message,
            ErrorKind::NodeUnavailable | ErrorKind::NodeBusy => {
                if self.results.log.state().node(node).is_some() {
                    self.awaited.insert(node);
                    error.message
                } else {
                    "its node was removed".into()
                }
            }
            _ => return Err(error.into()),
        });
        Ok(None)
    }

    fn begin_tree(&mut self, task: &Task, top: &str) -> Tree {
        self.trees += 1;
        Tree::new(task.entry.index, self.trees, top, self.names_max)
    }

    /// Fails if the draft lacks a wanted path that the earlier copy has of this task.
    async fn end_task(&mut self, task: Task) -> Result<(), Abort> {
        let mut gap = task.gap;
        if self.order.job.array.is_some() {
            gap = gap.map(|gap| format!("{}: {gap}", task.attempt.id.task));
        }
        let is_dropped = |path: &str| has(&task.earlier, path) && !has(&task.entry, path);
        let drops_path = self
            .tops
            .iter()
            .chain(self.wanted_trees(&task.earlier))
            .any(|top| is_dropped(top));
        let drops_log = LOGS.map(log_name).into_iter().any(is_dropped);
        if drops_path || drops_log {
            return Err(ErrorKind::NodeUnavailable
                .because(gap.unwrap_or_default())
                .into());
        }
        if let Some(gap) = gap {
            self.add_gap(gap);
        }
        self.writer.put_task(task.entry).await
    }

    /// The tops of those trees of a task that are in a wanted path.
    fn wanted_trees<'t>(&'t self, task: &'t TaskEntry) -> impl Iterator<Item = &'t String> {
        let tops = task.trees.iter().map(|(top, _)| top);
        tops.filter(|top| {
            self.tops
                .iter()
                .any(|wanted| Path::new(top).starts_with(wanted))
        })
    }

    fn add_gap(&mut self, cause: String) {
        self.first_gap.get_or_insert(cause);
        self.gaps += 1;
    }
}

impl Task {
    fn add(&mut self, tree: Tree) {
        if tree.failure.is_none() {
            if let Some(partial) = &mut self.entry.partial {
                partial.extend(tree.partial());
            }
            self.entry.trees.push((tree.top, tree.number));
        }
        self.gap = self.gap.take().or(tree.failure).or(tree.gap);
    }
}

/// True if a copy has this path of a task, or one above it.
fn has(task: &TaskEntry, path: &str) -> bool {
    task.trees
        .iter()
        .any(|(top, _)| Path::new(path).starts_with(top))
}
