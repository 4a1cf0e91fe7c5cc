//! The tasks of a job with their fields, each as the newest repair has left it, and their order.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::{Duration, Instant};

use api_types::files::results::fields::{
    self, FieldNames, Order, ROW_PREFIX, SORTED_TASKS_MAX, SortKey,
};
use api_types::files::results::unread::{UnreadResults, unfinished_warning};
use api_types::jobs::{Job, JobState};
use model::jobs::index_set::IndexSet;
use model::{JobRef, row};
use sha2::{Digest, Sha256};

use crate::files::tasks::task_reader::estimated_bytes;
use crate::jobs::record::JobRecord;
use crate::jobs::request::INDICES_HINT;
use crate::jobs::tasks::{Selection, Tasks, UPLOAD_AGAIN};
use crate::jobs::view::View;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};
use crate::service::{Snapshot, blocking};

/// The texts by which one request sorts.
const SORT_KEY_BYTES_MAX: usize = 16 << 20;
/// The time in which one request reads the tasks that it sorts.
const SORT_TIMEOUT: Duration = Duration::from_secs(10);
/// More tasks are sorted on a blocking thread.
const INLINE_SORT_TASKS_MAX: usize = 2_000;
const UNREADABLE_SHEET: &str = "the sheet has expired or cannot be read";

/// Moves over the selected tasks in the order of their indices.
pub(super) struct Sweep<'a> {
    /// The names of the fields of the tasks that were converted.
    pub(super) names: FieldNames,
    /// The tasks whose place [`Sweep::sort`] could not tell.
    pub(super) unread: UnreadResults,
    /// The tasks whose results [`Sweep::sort`] could not have yet.
    unfinished: usize,
    caller: &'a Caller,
    snapshot: &'a Snapshot,
    has_fields: bool,
    /// The job, and the repairs that replace some of its tasks. No two have the same index.
    sources: Vec<Tasks<'a>>,
    /// The position of the source with the current task.
    current: usize,
    /// The positions of the sources whose task has been visited, or that have not begun.
    visited: Vec<usize>,
    /// The index at which each of the other sources waits, with its position.
    waiting: BinaryHeap<Reverse<(u32, usize)>>,
    lacks_rows: bool,
}

/// A task in a sorted list.
pub(super) struct Ranked {
    pub(super) index: u32,
    /// Its size in a page.
    pub(super) bytes: usize,
    key: SortKey,
}

impl<'a> Sweep<'a> {
    /// Without `has_fields`, these are the job's own tasks, and they get no fields.
    pub(super) async fn select(
        caller: &'a Caller,
        snapshot: &'a Snapshot,
        id: JobRef,
        selection: Selection<'_>,
        has_fields: bool,
    ) -> Result<Sweep<'a>, Error> {
        let own = Tasks::select(caller, snapshot, id, selection).await?;
        let mut sweep = Sweep {
            names: FieldNames::default(),
            unread: UnreadResults::default(),
            unfinished: 0,
            caller,
            snapshot,
            has_fields: has_fields && !own.record.shows_only_status,
            sources: vec![own],
            current: 0,
            visited: Vec::new(),
            waiting: BinaryHeap::new(),
            lacks_rows: false,
        };
        if sweep.has_fields {
            Box::pin(sweep.add_repairs(id, selection)).await?;
            for source in &sweep.sources {
                let columns = visible_columns(&source.record).iter();
                let names = columns.map(|column| format!("{ROW_PREFIX}{column}"));
                sweep.names.add_names(&Vec::from_iter(names));
            }
        }
        sweep.visited.extend(0..sweep.sources.len());
        Ok(sweep)
    }

    /// Takes each task from the newest later repair in which it has succeeded, as a download does.
    /// The selected states then apply to that task.
    async fn add_repairs(&mut self, id: JobRef, selection: Selection<'_>) -> Result<(), Error> {
        let caller = self.caller;
        let snapshot = self.snapshot;
        let mut repairs = snapshot.data.result_sources(id.job, None);
        repairs.retain(|repair| *repair > id.job);
        if repairs.is_empty() {
            return Ok(());
        }
        let succeeded = JobState::Succeeded.as_str();
        let has_successes = |states: &str| states.split(',').any(|state| state == succeeded);
        let lists_successes = selection.states.is_none_or(has_successes);
        let in_any_state = Selection {
            states: None,
            ..selection
        };
        let mut unrepaired = Tasks::select(caller, snapshot, id, in_any_state)
            .await?
            .selected();
        for repair in repairs {
            let successes = Selection {
                states: Some(succeeded),
                ..Selection::ALL
            };
            let mut tasks = Tasks::select(caller, snapshot, repair.into(), successes).await?;
            if tasks.record.shows_only_status {
                return Err(Error::forbidden(
                    format!("job {repair} has repaired it, and is not of the calling job"),
                    "submit the calling job with --full-api",
                ));
            }
            let replaced = unrepaired.select(&tasks.selected()).map_err(invalid)?;
            unrepaired = unrepaired.difference(&replaced);
            if lists_successes && !replaced.is_empty() {
                tasks.retain(&replaced).map_err(invalid)?;
                self.sources.push(tasks);
            }
        }
        self.sources[0].retain(&unrepaired).map_err(invalid)
    }

    /// Leaves out the other tasks, before the first [`Sweep::advance`].
    pub(super) fn retain(&mut self, indices: &IndexSet) -> Result<(), Error> {
        let mut sources = self.sources.iter_mut();
        sources.try_for_each(|source| source.retain(indices).map_err(invalid))
    }

    /// Moves to the next task, and returns its index.
    pub(super) async fn advance(&mut self) -> Result<Option<u32>, Error> {
        while let Some(position) = self.visited.pop() {
            if let Some(index) = self.sources[position].advance().await? {
                self.waiting.push(Reverse((index, position)));
            }
        }
        let Some(Reverse((index, position))) = self.waiting.pop() else {
            return Ok(None);
        };
        self.current = position;
        self.visited.push(position);
        Ok(Some(index))
    }

    /// The current task.
    pub(super) fn record(&self) -> &JobRecord<'a> {
        &self.sources[self.current].record
    }

    /// Converts the current task, which has this index.
    pub(super) async fn convert(&mut self, index: u32, view: View) -> Job {
        let source = &mut self.sources[self.current];
        let row = source.row(index).await;
        let record = &source.record;
        let mut task = record.to_api_as(&self.snapshot.data, self.caller.service.now(), view);
        let all_columns = &record.spec().attachments().columns;
        let row = row.as_deref();
        task.entry = row.map(|row| row::sample(all_columns, row).into());
        if self.has_fields {
            self.lacks_rows |= row.is_none() && !all_columns.is_empty();
            let values = row.into_iter().flat_map(|row| row.split(row::SEPARATOR));
            let row = visible_columns(record).iter().zip(values);
            task.fields = Some(fields::collect(row, task.result.as_ref()));
            self.names.add_task(&task);
        }
        task
    }

    /// What the tasks that were converted lack.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.names.warning());
        warnings.extend(unfinished_warning(self.unfinished));
        if self.lacks_rows {
            warnings.push(format!(
                "rows are missing, because {UNREADABLE_SHEET}: {UPLOAD_AGAIN}"
            ));
        }
        warnings
    }

    /// Reads and sorts all selected tasks. Equal ones stay in the order of their indices.
    pub(super) async fn sort(&mut self, order: &Order) -> Result<Vec<Ranked>, Error> {
        let too_large = |message: String| {
            Error::invalid("sort", message, "select fewer tasks, by index or by state")
        };
        let counts = self.sources.iter().map(|source| source.selected().len());
        let count: u64 = counts.sum();
        if count > SORTED_TASKS_MAX as u64 {
            let message = format!("takes at most {SORTED_TASKS_MAX} tasks, not {count}");
            return Err(too_large(message));
        }
        let deadline = Instant::now() + SORT_TIMEOUT;
        let mut ranking = Vec::new();
        let mut key_bytes = 0;
        while let Some(index) = self.advance().await? {
            let task = self.convert(index, View::Minimal).await;
            let key = order.key(&task);
            if order.is_undecided(&task) {
                self.unread.add(&task);
            }
            self.unfinished += usize::from(order.awaits(&task));
            key_bytes += key.heap_bytes();
            if key_bytes > SORT_KEY_BYTES_MAX {
                let mebibytes = SORT_KEY_BYTES_MAX >> 20;
                return Err(too_large(format!("takes at most {mebibytes} MiB of text")));
            }
            if Instant::now() > deadline {
                let seconds = SORT_TIMEOUT.as_secs();
                return Err(too_large(format!("has taken more than {seconds} s")));
            }
            let bytes = estimated_bytes(&task);
            ranking.push(Ranked { index, bytes, key });
        }
        if self.lacks_rows && fields::is_of_row(&order.name) {
            return Err(Error::new(Code::NotFound, UNREADABLE_SHEET, UPLOAD_AGAIN));
        }
        let order = order.clone();
        blocking::run_if(ranking.len() > INLINE_SORT_TASKS_MAX, move || {
            ranking.sort_by(|one, other| order.compare(&one.key, &other.key));
            ranking
        })
        .await
    }
}

/// The cursor of the page after these tasks: their number, and a digest of their indices.
pub(super) fn cursor_after(earlier: &[Ranked]) -> String {
    let mut hasher = Sha256::new();
    for task in earlier {
        hasher.update(task.index.to_be_bytes());
    }
    let digest = hasher.finalize();
    let digest = digest
        .first_chunk()
        .map_or(0, |bytes| u64::from_be_bytes(*bytes));
    format!("{}.{digest:016x}", earlier.len())
}

/// The number of tasks before a page. Fails if they are no longer those that the client has got:
/// it would miss some, and get others twice.
pub(super) fn position(cursor: &str, ranking: &[Ranked]) -> Result<usize, Error> {
    let number = cursor.split('.').next().unwrap_or_default();
    let position: usize = number
        .parse()
        .map_err(|_| Error::invalid("cursor", "is not a position", "use `next_cursor`"))?;
    let position = position.min(ranking.len());
    if number != cursor && cursor != cursor_after(&ranking[..position]) {
        return Err(Error::conflict(
            "the order of the tasks has changed since the previous page",
            "begin again, or wait until the job has finished",
        ));
    }
    Ok(position)
}

/// A guest gets only the sample of a row.
fn visible_columns<'r>(record: &'r JobRecord<'_>) -> &'r [String] {
    if record.is_for_guest {
        return &[];
    }
    &record.spec().attachments().columns
}

fn invalid(message: String) -> Error {
    Error::invalid("tasks", message, INDICES_HINT)
}
