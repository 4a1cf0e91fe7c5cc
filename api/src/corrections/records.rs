//! Reads the jobs of a study, as far as the caller may, and within the limits of one request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::jobs::JobState;
use corrections::sheet_index::{SheetIndex, SheetKey};
use corrections::{Membership, Sheet, Study, StudyJob};
use model::files::lineage::{Relatives, ResultInput, ResultTasks};
use model::files::repetition::PLANNED_TASKS_MAX;
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use model::users::UserName;
use model::{JobId, State};
use notation::sheet::formats;

use crate::files::uploads::job_rows::Rows;
use crate::jobs::record::{JobRecord, StoredJob};
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// The jobs of a study, and the size of their specs.
const JOBS_MAX: usize = 5_000;
const BYTES_MAX: usize = 64 << 20;
/// The rows of its different sheets.
const ROWS_MAX: u64 = 4_000_000;
/// Its tasks, each counted once for each of its inputs, and for each job that may deliver that.
const COMPARISONS_MAX: u64 = 100_000_000;
/// Its tasks, each counted again for each job that takes all of its array.
const TASKS_MAX: u64 = 10_000_000;

pub(super) struct Records<'a> {
    pub(super) study: Study,
    pub(super) stored: BTreeMap<JobId, Stored>,
    /// The columns by which its jobs take groups of results.
    pub(super) columns: BTreeSet<String>,
    caller: Caller,
    snapshot: &'a Snapshot,
    /// The jobs that were looked for.
    sought: BTreeSet<JobId>,
    /// The steps that were read with their producers.
    steps: BTreeSet<JobId>,
    bytes: usize,
}

/// What only the API needs of a job.
pub(super) struct Stored {
    owner: UserName,
    pub(super) spec: Arc<JobSpec>,
    pub(super) has_started: bool,
}

/// The different sheets that were read.
#[derive(Default)]
struct Sheets {
    indices: BTreeMap<Option<SheetKey>, (Option<Arc<SheetIndex>>, ColumnIndices)>,
    rows: u64,
}

type ColumnIndices = BTreeMap<String, Arc<SheetIndex>>;

impl<'a> Records<'a> {
    pub(super) fn new(caller: &Caller, snapshot: &'a Snapshot) -> Records<'a> {
        Records {
            study: Study::default(),
            stored: BTreeMap::new(),
            columns: BTreeSet::new(),
            caller: caller.clone(),
            snapshot,
            sought: BTreeSet::new(),
            steps: BTreeSet::new(),
            bytes: 0,
        }
    }

    /// Reads the steps of these jobs, their last corrections, and all whose results these take.
    pub(super) async fn add_with_producers(&mut self, mut jobs: Vec<JobId>) -> Result<(), Error> {
        while let Some(id) = jobs.pop() {
            self.add_relatives(id)?;
            let step = self.study.step_of(id);
            if !self.steps.insert(step) {
                continue;
            }
            jobs.push(self.study.newest(step));
            for member in Vec::from_iter(self.study.members(step)) {
                let Some(spec) = self.add(member).await? else {
                    continue;
                };
                let lineage = spec.attachments().lineage();
                jobs.extend(lineage.producers());
                for (parent, _) in spec.parents() {
                    self.add_relatives(parent)?;
                }
                for earlier in lineage.source_jobs() {
                    self.add(earlier).await?;
                }
            }
        }
        Ok(())
    }

    /// Reads a job and the caller's consumers of all its versions, and theirs.
    pub(super) async fn add_with_consumers(&mut self, root: JobId) -> Result<(), Error> {
        let state = &self.snapshot.data;
        self.add_with_producers(vec![root]).await?;
        let mut visited = BTreeSet::new();
        let mut jobs = vec![root];
        while let Some(id) = jobs.pop() {
            self.add_relatives(id)?;
            let step = self.study.newest(id);
            if !visited.insert(step) {
                continue;
            }
            self.add(step).await?;
            if !self.study.jobs.get(&step).is_some_and(|job| job.is_own) {
                continue;
            }
            Box::pin(self.add_later_runs(step)).await?;
            self.add_with_producers(vec![step]).await?;
            let mut version = state.relatives_of(step);
            while let Some(own) = version {
                jobs.extend(&own.consumers);
                version = own.corrects.and_then(|earlier| state.relatives_of(earlier));
            }
        }
        Ok(())
    }

    /// Reads the first job of a step, and the newest version of each of its later runs. These stay
    /// apart from the jobs of the study, since no plan covers them.
    async fn add_later_runs(&mut self, step: JobId) -> Result<(), Error> {
        let first = self.study.jobs.get(&step).map_or(step, |job| job.family());
        self.add_relatives(first)?;
        let mut others = Records::new(&self.caller, self.snapshot);
        for run in self.study.runs_of_family(step) {
            self.add_relatives(run)?;
            let newest = self.study.newest(run);
            if newest > step {
                others.add(first).await?;
                others.add(newest).await?;
            }
        }
        self.bytes += others.bytes;
        check("bytes of requests", self.bytes as u64, BYTES_MAX as u64)?;
        self.study.other_runs.extend(others.study.jobs);
        Ok(())
    }

    /// Adds the rows of the jobs. Call it before anything looks at their tasks.
    pub(super) async fn add_sheets(&mut self) -> Result<(), Error> {
        self.check_work()?;
        let mut sheets = Sheets::default();
        for id in Vec::from_iter(self.stored.keys().copied()) {
            if self.steps.contains(&self.study.step_of(id)) {
                self.add_sheet(id, &mut sheets).await?;
            }
        }
        Ok(())
    }

    async fn add_sheet(&mut self, id: JobId, sheets: &mut Sheets) -> Result<(), Error> {
        let Some(Stored { owner, spec, .. }) = self.stored.get(&id) else {
            return Ok(());
        };
        let own = Rows {
            service: &self.caller.service,
            owner,
            job: Some(id),
            spec,
        };
        let key = own.key();
        if !sheets.indices.contains_key(&key) {
            sheets.rows += row_count(self.snapshot, owner, spec) * (1 + self.columns.len() as u64);
            check("rows", sheets.rows, ROWS_MAX)?;
            let indices = (own.index().await?, self.by_column(own).await?);
            sheets.indices.insert(key.clone(), indices);
        }
        if let Some(job) = self.study.jobs.get_mut(&id) {
            let sheet = Arc::make_mut(&mut Arc::make_mut(job).sheet);
            (sheet.index, sheet.by_column) = sheets.indices[&key].clone();
        }
        Ok(())
    }

    /// The indices of a sheet for the columns of the study.
    pub(super) async fn by_column(&self, rows: Rows<'_>) -> Result<ColumnIndices, Error> {
        let mut indices = BTreeMap::new();
        for column in &self.columns {
            if let Some(index) = rows.index_by(column).await? {
                indices.insert(column.clone(), index);
            }
        }
        Ok(indices)
    }

    fn check_work(&self) -> Result<(), Error> {
        let study = &self.study;
        let mut tasks = 0;
        let mut comparisons = 0;
        for job in study.jobs.values() {
            check("tasks in one job", job.tasks.len(), PLANNED_TASKS_MAX)?;
            tasks += job.tasks.len();
            let members = |job| study.members(study.step_of(job)).count() as u64;
            comparisons += job.tasks.len() * members(job.id);
            for input in &job.lineage.inputs {
                let named = input.producer().unwrap_or_default();
                for step in BTreeSet::from([named, study.newest(named)]) {
                    let mut size = job.tasks.len();
                    if (input.tasks == ResultTasks::All || input.column().is_some())
                        && let Some(producer) = study.jobs.get(&step)
                    {
                        let readings = study
                            .relatives
                            .get(&job.id)
                            .map_or(0, |own| own.readings.len());
                        let taken = producer.tasks.len() * (1 + readings as u64);
                        size += taken;
                        tasks += taken;
                    }
                    comparisons += size * members(step);
                }
            }
        }
        check("tasks", tasks, TASKS_MAX)?;
        check("inputs of tasks", comparisons, COMPARISONS_MAX)
    }

    /// Copies the records of a job, of its original and of the corrections of that.
    fn add_relatives(&mut self, job: JobId) -> Result<(), Error> {
        let all = &mut self.study.relatives;
        let mut next = Some(job);
        while let Some(id) = next
            && !all.contains_key(&id)
            && let Some(own) = self.snapshot.data.own_relatives(id)
        {
            let edited_before = self.snapshot.data.edited_before(id);
            all.insert(
                id,
                Relatives {
                    edited_before,
                    ..own.clone()
                },
            );
            next = own.original.or(own.corrected_by);
            check("related jobs", all.len() as u64, 4 * JOBS_MAX as u64)?;
        }
        Ok(())
    }

    /// `None` if it is purged, or the caller may not read it.
    pub(super) async fn add(&mut self, id: JobId) -> Result<Option<Arc<JobSpec>>, Error> {
        if self.sought.insert(id) {
            check("jobs", self.sought.len() as u64, JOBS_MAX as u64)?;
            self.add_relatives(id)?;
            match self.caller.find_results(self.snapshot, id.into()).await {
                Ok(record) if !record.shows_only_status => self.insert(id, &record),
                Err(error) if !matches!(error.code, Code::NotFound | Code::Purged) => {
                    return Err(error);
                }
                Ok(_) | Err(_) => {}
            }
            check("bytes of requests", self.bytes as u64, BYTES_MAX as u64)?;
        }
        Ok(self.stored.get(&id).map(|job| job.spec.clone()))
    }

    fn insert(&mut self, id: JobId, record: &JobRecord<'_>) {
        let state = &self.snapshot.data;
        let shown = record.to_api(state, self.caller.service.now());
        let (spec, finished) = match &record.job {
            StoredJob::Active(job) => (&job.spec, None),
            StoredJob::Finished(job) => (&job.spec, Some(job)),
        };
        let mut options = notation::rerun::whole_request(&shown).unwrap_or_default();
        let mut sheet = Sheet::take(&mut options);
        sheet.format = formats::parse(spec.attachments().lineage().sheet_format.as_deref());
        // A guest gets no request.
        if spec.placement().nodes.is_none() {
            sheet.indices = spec.array.as_ref().map(|array| array.indices.clone());
        }
        let tasks = match &spec.array {
            Some(array) if !spec.placement().first_node_only => array.tasks().clone(),
            Some(_) | None => IndexSet::from(0),
        };
        let groups = record.tasks_by_state(state);
        let in_state = |wanted| groups.get(&wanted).map(|own| own.intersection(&tasks));
        let cancel = finished.and_then(|job| job.cancel.as_ref());
        let kept = state.kept_job(id).map(|kept| kept.request.all_paths());
        let mut lineage = spec.attachments().lineage().clone();
        lineage.records_readings &= !state.has_forgotten_repairs(id)
            && state
                .own_relatives(id)
                .is_none_or(|own| !own.has_lost_readings);
        let columns = lineage.inputs.iter().filter_map(ResultInput::column);
        self.columns.extend(columns.cloned());
        let job = StudyJob {
            id,
            is_own: record.owner() == self.caller.name(),
            options,
            sheet: sheet.into(),
            lineage,
            succeeded: in_state(JobState::Succeeded).unwrap_or_default(),
            cancelled: in_state(JobState::Cancelled).unwrap_or_default(),
            is_cancelled: cancel.is_some_and(|cancel| cancel.by.is_some())
                || in_state(JobState::Cancelled).is_some_and(|own| own.len() == tasks.len()),
            membership: membership(state, record.owner(), id, spec),
            tasks,
            submitted_at: record.submitted_at(),
            finished_at: finished.map(|job| job.finished_at),
            kept_paths: kept.unwrap_or_default(),
        };
        self.study.jobs.insert(id, job.into());
        self.bytes += spec.heap_bytes();
        let stored = Stored {
            owner: record.owner().clone(),
            spec: spec.clone(),
            has_started: shown.started_at.is_some(),
        };
        self.stored.insert(id, stored);
    }
}

/// `None` also once its study is removed.
fn membership(state: &State, owner: &UserName, id: JobId, spec: &JobSpec) -> Option<Membership> {
    let current = state.study_with_step(owner, id);
    let marked = spec.attachments().lineage().step.as_ref();
    let marked = marked.filter(|step| state.study(owner, &step.study).is_some());
    let study = current.or(marked.map(|step| step.study.as_str()));
    Some(Membership {
        study: study
            .or_else(|| state.study_that_adopted(owner, id))?
            .into(),
        is_current: current.is_some(),
    })
}

pub(super) fn row_count(snapshot: &Snapshot, owner: &UserName, spec: &JobSpec) -> u64 {
    let upload = spec.attachments().entries;
    match upload.and_then(|id| snapshot.data.uploads().get(owner, id)) {
        Some(upload) => upload.entry_count(),
        None => spec
            .array
            .as_ref()
            .map_or(0, |array| array.entries.len() as u64),
    }
}

pub(super) fn check(what: &str, count: u64, max: u64) -> Result<(), Error> {
    if count <= max {
        return Ok(());
    }
    let detail = format!("the study has more than {max} {what}");
    Err(Error::conflict(detail, "submit its jobs again"))
}
