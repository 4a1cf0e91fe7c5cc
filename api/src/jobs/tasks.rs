//! Visits a selection of the tasks of a job, with one check of access and few reads of the history.

use std::collections::VecDeque;

use api_types::jobs::JobState;
use api_types::jobs::tasks::ANY_FAILURE;
use model::JobRef;
use model::files::upload::{Blob, entries_in};
use model::jobs::index_set::IndexSet;
use model::jobs::task::FinishedTask;
use model::row;

use super::record::{JobRecord, StoredJob};
use super::request::INDICES_HINT;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Tasks that are read from the history at once.
const READ_TASKS_MAX: usize = 512;

/// The remedy for a sheet that is gone.
pub(crate) const UPLOAD_AGAIN: &str = "submit any job with the same sheet, which uploads it again";

/// Which tasks a request selects.
#[derive(Clone, Copy)]
pub(crate) struct Selection<'a> {
    pub(crate) indices: Option<&'a str>,
    pub(crate) states: Option<&'a str>,
    pub(crate) first: u32,
}

/// Moves over the selected tasks in the order of their indices. A plain job is its only task.
pub(crate) struct Tasks<'a> {
    /// The current task.
    pub(crate) record: JobRecord<'a>,
    caller: &'a Caller,
    id: JobRef,
    unread: IndexSet,
    read: VecDeque<(u32, Option<FinishedTask>)>,
    samples: Samples,
}

/// Finds the samples of tasks. Keeps those of the last blob that it has read.
#[derive(Default)]
pub(crate) struct Samples {
    blob: Option<Blob>,
    samples: Vec<String>,
}

impl Selection<'_> {
    pub(crate) const ALL: Selection<'static> = Selection {
        indices: None,
        states: None,
        first: 0,
    };
}

impl<'a> Tasks<'a> {
    pub(crate) async fn select(
        caller: &'a Caller,
        snapshot: &'a Snapshot,
        id: JobRef,
        selection: Selection<'_>,
    ) -> Result<Tasks<'a>, Error> {
        let record = caller.find_results(snapshot, id).await?;
        let groups = record.tasks_by_state(&snapshot.data);
        let mut unread = IndexSet::default();
        for (state, tasks) in groups {
            if is_selected(selection.states, state)? {
                unread.extend(&tasks);
            }
        }
        let invalid = |message: String| Error::invalid("tasks", message, INDICES_HINT);
        if let Some(indices) = selection.indices {
            unread = unread
                .select(&indices.parse().map_err(invalid)?)
                .map_err(invalid)?;
        }
        if let Some(index) = id.task {
            unread = unread.select(&index.into()).map_err(invalid)?;
        }
        if selection.first > 0 {
            unread = unread.difference(
                &unread
                    .select(&IndexSet::below(selection.first))
                    .map_err(invalid)?,
            );
        }
        Ok(Tasks {
            record,
            caller,
            id,
            unread,
            read: VecDeque::new(),
            samples: Samples::default(),
        })
    }

    /// Moves to the next task, and returns its index.
    pub(crate) async fn advance(&mut self) -> Result<Option<u32>, Error> {
        if self.record.array().is_none() {
            return Ok(self.unread.remove(0).then_some(0));
        }
        if self.read.is_empty() && !self.unread.is_empty() {
            self.read_ahead().await?;
        }
        let Some((index, finished)) = self.read.pop_front() else {
            return Ok(None);
        };
        self.record.select_task(index, finished);
        // Converting a task never waits, and other requests share this thread.
        tokio::task::consume_budget().await;
        Ok(Some(index))
    }

    /// The sample of the task with this index.
    pub(crate) async fn sample(&mut self, index: u32) -> Option<String> {
        self.samples.get(self.caller, &self.record, index).await
    }

    /// The row or entry of the task with this index.
    pub(crate) async fn row(&mut self, index: u32) -> Option<String> {
        tokio::task::consume_budget().await;
        self.samples.entry(self.caller, &self.record, index).await
    }

    /// Like [`Tasks::row`], but `None` only if there is no such row.
    pub(crate) async fn known_row(&mut self, index: u32) -> Result<Option<String>, Error> {
        let row = self.row(index).await;
        if row.is_none()
            && let Some(id) = self.record.spec().attachments().entries
        {
            let state = self.caller.service.state();
            let (code, cause) = match state.uploads().get(self.record.owner(), id) {
                Some(upload) if u64::from(index) >= upload.entry_count() => return Ok(None),
                Some(_) => (Code::NodeUnreachable, "cannot be read"),
                None => (Code::NotFound, "has expired"),
            };
            return Err(Error::new(
                code,
                format!("the sheet of job {} {cause}", self.id.job),
                UPLOAD_AGAIN,
            ));
        }
        Ok(row)
    }

    /// The selected indices, before the first [`Tasks::advance`].
    pub(crate) fn selected(&self) -> IndexSet {
        self.unread.clone()
    }

    /// Leaves out the other tasks, before the first [`Tasks::advance`].
    pub(crate) fn retain(&mut self, indices: &IndexSet) -> Result<(), String> {
        self.unread = self.unread.select(indices)?;
        Ok(())
    }

    async fn read_ahead(&mut self) -> Result<(), Error> {
        let indices = Vec::from_iter(self.unread.iter().take(READ_TASKS_MAX));
        self.unread = self
            .unread
            .difference(&self.unread.subset(indices.iter().copied()));
        let is_finished = |index: u32| match &self.record.job {
            StoredJob::Active(job) => !job.is_unfinished(index),
            StoredJob::Finished(_) => true,
        };
        let ids: Vec<_> = indices
            .iter()
            .filter(|index| is_finished(**index))
            .map(|index| self.record.run_of(*index))
            .collect();
        let mut finished = self
            .caller
            .service
            .results
            .finished_tasks(&ids)
            .await?
            .into_iter();
        for index in indices {
            let record = if is_finished(index) {
                finished.next().flatten()
            } else {
                None
            };
            self.read.push_back((index, record));
        }
        Ok(())
    }
}

fn is_selected(states: Option<&str>, state: JobState) -> Result<bool, Error> {
    let Some(states) = states else {
        return Ok(true);
    };
    let mut is_selected = false;
    for name in states.split(',') {
        is_selected |= match serde_json::from_value::<JobState>(name.into()) {
            Ok(named) => named == state,
            Err(_) if name == ANY_FAILURE => {
                state.is_finished() && !matches!(state, JobState::Succeeded | JobState::Cancelled)
            }
            Err(_) => {
                return Err(Error::invalid(
                    "state",
                    format!("`{name:.40}` is not a state"),
                    "use for example failed",
                ));
            }
        };
    }
    Ok(is_selected)
}

impl Samples {
    /// `None` also if the upload with the entries has expired, or cannot be read now.
    pub(crate) async fn get(
        &mut self,
        caller: &Caller,
        job: &JobRecord<'_>,
        index: u32,
    ) -> Option<String> {
        let entry = self.entry(caller, job, index).await?;
        Some(row::sample(&job.spec().attachments().columns, &entry).into())
    }

    /// Like [`Samples::get`], for the whole row.
    pub(super) async fn entry(
        &mut self,
        caller: &Caller,
        job: &JobRecord<'_>,
        index: u32,
    ) -> Option<String> {
        if job.shows_only_status {
            return None;
        }
        let Some(id) = job.spec().attachments().entries else {
            return job
                .spec()
                .array
                .as_ref()?
                .entries
                .get(index as usize)
                .cloned();
        };
        let (blob, position) = caller
            .service
            .state()
            .uploads()
            .get(job.owner(), id)?
            .locate_entry(index)?;
        if self.blob.replace(blob) != Some(blob) {
            let content = caller
                .service
                .backend()
                .uploads()
                .read(job.owner().clone(), blob)
                .await;
            self.samples = entries_in(&content.unwrap_or_default())
                .map(String::from)
                .collect();
        }
        self.samples.get(position).cloned()
    }
}
