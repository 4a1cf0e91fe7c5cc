//! Finds the tasks of a job and its repairs whose results can no longer be read.

use std::collections::{BTreeMap, BTreeSet};

use api_types::files::record::FileRecord;
use model::files::kept::KeepStatus;
use model::files::record::{Extent, RecordQuery};
use model::jobs::index_set::IndexSet;
use model::limits::INDEX_RANGES_MAX;
use model::{JobId, State, TaskId};
use results::paths::{covers, record_path};
use results::{ErrorKind, Item, Kind, ReadError};

use crate::files::tasks::task_reader::{Sink, TaskReader};
use crate::jobs::tasks::Selection;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Of more tasks, only those are listed whose node does not confirm their directory.
const LISTED_TASKS_MAX: usize = 2_000;

/// What the tasks have at one path.
#[derive(Default)]
struct Survey {
    index: u32,
    unavailable: BTreeSet<u32>,
    absent: BTreeSet<u32>,
    has_files: bool,
    /// True once the current task has had a folder at the path.
    is_in_folder: bool,
}

/// What a plan needs of a job with its repairs.
#[derive(Default)]
pub(crate) struct Needs {
    /// Each with whether every task must have written it. Without any, a task needs its directory.
    pub(crate) paths: BTreeMap<String, bool>,
    /// The task that has computed each result.
    pub(crate) runs: Vec<(u32, TaskId)>,
    /// True if all tasks have succeeded, and yet a consumer has not.
    pub(crate) is_suspect: bool,
    /// True if only later tasks use them, which would fail without a file.
    pub(crate) is_intermediate: bool,
}

pub(crate) async fn unavailable_tasks(
    caller: &Caller,
    snapshot: &Snapshot,
    job: JobId,
    needs: Needs,
) -> Result<BTreeSet<u32>, Error> {
    let state = &snapshot.data;
    let sources = state.result_sources(job, None);
    let mut holders = sources.clone();
    holders.extend(sources.iter().flat_map(|job| state.inherited_jobs(*job)));
    let is_edited = state.edited_before(job).is_some();
    let is_listed = !needs.is_intermediate && needs.runs.len() <= LISTED_TASKS_MAX;
    let is_thorough = is_listed || is_edited || needs.is_suspect;
    let mut paths = Vec::new();
    for (path, is_required) in &needs.paths {
        let path = record_path(path);
        let is_kept = holders.iter().all(|job| is_safely_kept(state, *job, &path));
        if !is_kept || *is_required && is_thorough {
            paths.push((path, *is_required));
        }
    }
    let mut query = RecordQuery {
        extent: Extent::Children,
        ..RecordQuery::default()
    };
    if !state.volumes_of_step(job).is_empty() {
        // People can change any file on a volume.
        query.extent = Extent::Names;
    }
    if needs.paths.is_empty() {
        paths.push((String::new(), false));
        query = RecordQuery::of_presence();
    }
    let mut indices = None;
    if !is_thorough && !paths.is_empty() {
        let runs = Vec::from_iter(needs.runs.iter().map(|(_, run)| *run));
        let unconfirmed = caller
            .service
            .results
            .unconfirmed(caller.name(), &runs)
            .await?;
        let doubtful = needs
            .runs
            .iter()
            .filter(|(_, run)| unconfirmed.contains(run));
        let doubtful = IndexSet::from_iter(doubtful.map(|(index, _)| *index));
        if doubtful.is_empty() {
            return Ok(BTreeSet::new());
        }
        indices = (doubtful.range_count() <= INDEX_RANGES_MAX).then(|| doubtful.to_string());
    }
    let selection = Selection {
        indices: indices.as_deref(),
        ..Selection::ALL
    };
    let mut tasks = BTreeSet::new();
    for (path, is_required) in paths {
        let reader = TaskReader::new(caller, snapshot, job.into(), selection, &sources).await?;
        let mut survey = Survey::default();
        Box::pin(reader.send(path, query.clone(), &mut survey)).await?;
        tasks.extend(survey.unavailable);
        // A path that no task has written is mistyped, and another run would not help.
        if is_required && (survey.has_files || is_edited) {
            tasks.extend(survey.absent);
        }
    }
    Ok(tasks)
}

fn is_safely_kept(state: &State, job: JobId, path: &str) -> bool {
    state.kept_job(job).is_some_and(|kept| {
        kept.status == KeepStatus::Done
            && kept.request.on_volume.is_none()
            && kept.damage.is_none()
            && !state.is_copy_lost(job)
            && kept.copy.iter().any(|copy| copy.summary.gap.is_none())
            && covers(kept, path)
    })
}

impl Sink for Survey {
    async fn begin_task(&mut self, header: FileRecord) -> Result<(), Error> {
        self.index = header.task.unwrap_or(0);
        self.is_in_folder = false;
        Ok(())
    }

    async fn put(&mut self, item: Item) -> Result<(), Error> {
        match item.kind {
            Kind::NotKept(omission, _) if omission.is_input() => {}
            Kind::NotKept(..) | Kind::Damaged(_) => self.unavailable.extend([self.index]),
            Kind::Absent => self.absent.extend([self.index]),
            Kind::Directory if !self.is_in_folder => {
                self.is_in_folder = true;
                self.absent.insert(self.index);
            }
            _ => {
                self.has_files = true;
                self.absent.remove(&self.index);
            }
        }
        Ok(())
    }

    async fn fail(&mut self, error: ReadError) -> Result<(), Error> {
        // These are no reason to compute again.
        if matches!(
            error.kind,
            ErrorKind::NodeBusy
                | ErrorKind::StoreUnavailable
                | ErrorKind::Denied
                | ErrorKind::Log(_)
        ) {
            return Err(error.into());
        }
        self.unavailable.insert(self.index);
        Ok(())
    }
}
