//! Finds a job or one of its tasks, active or finished.

use std::collections::{BTreeMap, BTreeSet};

use api_types::jobs as api;
use model::history::PurgedJob;
use model::jobs::array::Array;
use model::jobs::attempt::{Attempt, Outcome};
use model::jobs::index_set::IndexSet;
use model::jobs::spec::{Compat, JobSpec};
use model::jobs::task::FinishedTask;
use model::jobs::{FinishedJob, Job};
use model::users::UserName;
use model::{AttemptId, JobId, JobRef, NodeId, State, TaskId, Timestamp};

use super::confinement::status_of;
use super::kept_status;
use super::view::{View, finished_task, from_active, from_finished, is_imported, tasks_by_state};
use crate::convert;
use crate::notifications::delivery_failures;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};
use crate::service::{Service, Snapshot};

/// The message of a task whose attempts may have been purged.
const PURGED_TASK_MESSAGE: &str = "any attempts have been purged from the history";

const PURGED_HINT: &str =
    "the cluster keeps history up to an age and a size: `goctl admin policy show`";

/// A job in the state or on disk.
pub(crate) enum StoredJob<'a> {
    Active(&'a Job),
    Finished(Box<FinishedJob>),
}

/// A job or a task that the caller may see.
pub(crate) struct JobRecord<'a> {
    pub(crate) job: StoredJob<'a>,
    /// Has an index only for a task of an array.
    id: JobRef,
    /// Set for a finished task of an array that had an attempt.
    pub(crate) finished_task: Option<FinishedTask>,
    /// True for a finished task of an array whose attempts may have been purged.
    is_purged: bool,
    /// True for the owner and operators: failures contain addresses and replies of servers.
    can_view_delivery_failures: bool,
    /// True if the caller has submitted the job.
    is_own: bool,
    /// True for the owner and administrators.
    shows_guests: bool,
    /// True if the caller is a confined job that has not submitted this one.
    pub(crate) shows_only_status: bool,
    /// True if the caller sees it only because its owner shares it.
    pub(crate) is_for_guest: bool,
    /// Decrypts the environment.
    service: Service,
}

/// An attempt of a task. Until its start is reported, the node may not know the attempt.
pub(crate) struct AttemptInfo {
    pub(crate) id: AttemptId,
    pub(crate) node: NodeId,
    pub(crate) started: bool,
    pub(crate) finished: bool,
    pub(crate) is_published: bool,
    pub(crate) image_digest: Option<String>,
}

impl AttemptInfo {
    /// What a reader of its files needs.
    pub(crate) fn located(&self) -> results::read::Attempt {
        results::read::Attempt {
            id: self.id,
            node: self.node,
            is_published: self.is_published,
        }
    }
}

impl Caller {
    /// Finds a job or a task. Jobs that the caller may not see are reported as not found.
    pub(crate) async fn find_job<'a>(
        &self,
        snapshot: &'a Snapshot,
        id: JobRef,
    ) -> Result<JobRecord<'a>, Error> {
        let record = self.find_results(snapshot, id).await?;
        if record.is_for_guest {
            return Err(Error::forbidden(
                format!(
                    "{} shares only the results and logs of job {}",
                    record.owner(),
                    id.job
                ),
                "use goctl show, logs or files",
            ));
        }
        Ok(record)
    }

    /// Like [`Caller::find_job`], but also for its guests, who must get neither request nor inputs.
    pub(crate) async fn find_results<'a>(
        &self,
        snapshot: &'a Snapshot,
        id: JobRef,
    ) -> Result<JobRecord<'a>, Error> {
        let Some((job, is_for_guest)) = self.find_shared(&snapshot.data, id.job).await? else {
            return Err(match self.find_purged(&snapshot.data, id.job).await? {
                Some(job) => purged_job_error(&job),
                None => self.job_not_found(id.job),
            });
        };
        let mut record = JobRecord {
            job,
            id,
            finished_task: None,
            is_purged: false,
            can_view_delivery_failures: self.can_view_all(),
            is_own: false,
            shows_guests: self.has_role(model::users::Role::Admin),
            shows_only_status: false,
            is_for_guest,
            service: self.service.clone(),
        };
        record.shows_only_status = self.sees_only_status(id.job, record.spec());
        record.is_own = record.owner() == self.name();
        record.shows_guests |= snapshot.data.holder_of(record.owner(), id.job) == self.name();
        record.can_view_delivery_failures |= record.is_own;
        match (id.task, &record.spec().array) {
            (None, _) | (Some(0), None) => record.id.task = None,
            (Some(index), Some(array)) if array.tasks().contains(index) => {
                if record.is_finished() {
                    let finished = self
                        .service
                        .results
                        .finished_tasks(&[record.run_of(index)])
                        .await?
                        .pop()
                        .flatten();
                    record.select_task(index, finished);
                }
            }
            (Some(_), _) => return Err(task_not_found(id)),
        }
        Ok(record)
    }

    /// Finds a job; `None` if the caller may not see it, or it has been purged.
    pub(crate) async fn find_stored<'a>(
        &self,
        state: &'a State,
        id: JobId,
    ) -> Result<Option<StoredJob<'a>>, Error> {
        Ok(self
            .find_shared(state, id)
            .await?
            .and_then(|(job, is_for_guest)| (!is_for_guest).then_some(job)))
    }

    /// Also finds a job of which the caller is only a guest, and then returns true with it.
    async fn find_shared<'a>(
        &self,
        state: &'a State,
        id: JobId,
    ) -> Result<Option<(StoredJob<'a>, bool)>, Error> {
        let job = match state.job(id) {
            Some(job) => StoredJob::Active(job),
            None if !state.was_issued(id) => return Ok(None),
            None => match self.service.results.finished_job(id).await {
                Ok(Some(job)) => StoredJob::Finished(job.into()),
                Ok(None) => return Ok(None),
                Err(error) if self.may_learn_of(state, id).await? => return Err(error.into()),
                Err(_) => return Ok(None),
            },
        };
        let (owner, spec, submitted_at) = match &job {
            StoredJob::Active(job) => (&job.owner, &job.spec, job.submitted_at),
            StoredJob::Finished(job) => (&job.owner, &job.spec, job.submitted_at),
        };
        let is_visible = self.can_view_job(state, owner, &spec.project, submitted_at);
        let is_found = is_visible
            || state.is_guest(self.name(), owner, id) && state.tells_uploads_apart(id, spec);
        Ok(is_found.then_some((job, !is_visible)))
    }

    /// False if only a kept copy has the record of a job, and the caller may not see that job.
    async fn may_learn_of(&self, state: &State, id: JobId) -> Result<bool, Error> {
        let Some(job) = self.service.store().purged_job(id).await? else {
            return Ok(true);
        };
        Ok(
            self.can_view_job(state, &job.owner, &job.project, job.submitted_at)
                || state.is_guest(self.name(), &job.owner, id),
        )
    }

    /// Finds what remains of a purged job; `None` if the caller may not see it.
    pub(crate) async fn find_purged(
        &self,
        state: &State,
        id: JobId,
    ) -> Result<Option<PurgedJob>, Error> {
        if !state.was_issued(id) || state.job(id).is_some() {
            return Ok(None);
        }
        let job = self.service.store().purged_job(id).await?;
        Ok(job.filter(|job| self.can_view_job(state, &job.owner, &job.project, job.submitted_at)))
    }

    /// True if the caller may see a job, purged or not.
    pub(crate) async fn is_visible(&self, state: &State, id: JobId) -> Result<bool, Error> {
        Ok(self.find_stored(state, id).await?.is_some()
            || self.find_purged(state, id).await?.is_some())
    }
}

impl Service {
    /// The variables that sbatch has copied.
    pub(super) fn decrypted_env(
        &self,
        owner: &UserName,
        spec: &JobSpec,
    ) -> Option<Vec<(String, String)>> {
        let encoded = self
            .backend()
            .decrypt_for(&JobSpec::env_aad(owner), spec.encrypted_env.as_ref()?)?;
        model::format::decode(&encoded).ok()
    }
}

/// The error for a task that its job does not have.
pub(crate) fn task_not_found(name: impl std::fmt::Display) -> Error {
    Error::not_found(format!("task {name}"))
        .with_hint("`goctl show JOB` lists the tasks of an array")
}

impl JobRecord<'_> {
    pub(crate) fn owner(&self) -> &UserName {
        match &self.job {
            StoredJob::Active(job) => &job.owner,
            StoredJob::Finished(job) => &job.owner,
        }
    }

    pub(crate) fn spec(&self) -> &JobSpec {
        match &self.job {
            StoredJob::Active(job) => &job.spec,
            StoredJob::Finished(job) => &job.spec,
        }
    }

    /// Before the start, a node cannot yet tell the inputs of an attempt from its results.
    pub(crate) fn shows_files_of(&self, attempt: &AttemptInfo) -> bool {
        attempt.started || !self.is_for_guest
    }

    pub(crate) fn submitted_at(&self) -> Timestamp {
        match &self.job {
            StoredJob::Active(job) => job.submitted_at,
            StoredJob::Finished(job) => job.submitted_at,
        }
    }

    /// Makes it the record of a task of its array. `finished` is what the history has of that task.
    pub(crate) fn select_task(&mut self, index: u32, finished: Option<FinishedTask>) {
        self.id.task = Some(index);
        let has_copy = || {
            let state = self.service.state();
            state.has_set_aside(self.id.job)
                || state
                    .kept_job(self.id.job)
                    .is_some_and(|kept| kept.copy.is_some())
        };
        self.is_purged = finished.is_none()
            && self.is_finished()
            && self.submitted_at() < self.service.state().meta().purged.jobs.time
            && self
                .array()
                .is_some_and(|array| may_have_run(array, index, has_copy()));
        self.is_purged |= finished.is_none() && self.run_of(index).job < self.id.job;
        self.finished_task = finished;
    }

    /// The task that runs for this index: itself, unless it is inherited or delegated.
    pub(crate) fn run_of(&self, index: u32) -> TaskId {
        self.spec()
            .attachments()
            .lineage()
            .run_of(self.id.job.task_at(index))
    }

    /// The tasks of the whole job. One that is no array has the task 0.
    pub(crate) fn tasks_by_state(&self, state: &State) -> BTreeMap<api::JobState, IndexSet> {
        match (self.spec().array.as_deref().zip(self.array()), &self.job) {
            (Some((spec, array)), StoredJob::Active(job)) => {
                tasks_by_state(spec, array, Some((state, job)))
            }
            (Some((spec, array)), StoredJob::Finished(_)) => tasks_by_state(spec, array, None),
            (None, _) => {
                let job = self.convert(state, self.service.now(), View::Minimal);
                [(job.state, 0.into())].into()
            }
        }
    }

    /// True if the job or task has finished and did not succeed.
    pub(crate) fn is_unsuccessful(&self) -> bool {
        match (self.id.task.zip(self.array()), &self.job) {
            (Some((index, array)), _) => array.outcome_of(index) != Outcome::Succeeded,
            (None, StoredJob::Finished(job)) => job.outcome != Outcome::Succeeded,
            (None, StoredJob::Active(_)) => false,
        }
    }

    pub(crate) fn array(&self) -> Option<&Array> {
        match &self.job {
            StoredJob::Active(job) => job.array.as_deref(),
            StoredJob::Finished(job) => job.array.as_deref(),
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        match &self.job {
            StoredJob::Active(job) => self.id.task.is_some_and(|index| !job.is_unfinished(index)),
            StoredJob::Finished(_) => true,
        }
    }

    /// Converts the job or task with all its fields.
    pub(crate) fn to_api(&self, state: &State, now: Timestamp) -> api::Job {
        self.to_api_as(state, now, View::Full)
    }

    pub(crate) fn to_api_as(&self, state: &State, now: Timestamp, view: View) -> api::Job {
        let mut job = self.convert(state, now, view);
        if self.shows_only_status {
            return status_of(job);
        }
        if self.is_for_guest {
            let (lineage, result, has_summary) =
                (self.lineage(state), job.result.take(), job.has_summary);
            return api::Job {
                lineage,
                result,
                has_summary,
                ..status_of(job)
            };
        }
        job
    }

    fn convert(&self, state: &State, now: Timestamp, view: View) -> api::Job {
        let mut job = match &self.job {
            StoredJob::Active(job) => from_active(state, job, self.id.task, now, view),
            StoredJob::Finished(job) => from_finished(job, self.id.task, view),
        };
        // sbatch copies the whole environment of its user, including credentials.
        if let Some(spec) = &mut job.spec
            && self.spec().compat == Some(Compat::Slurm)
        {
            if self.is_own {
                spec.env.extend(
                    self.service
                        .decrypted_env(self.owner(), self.spec())
                        .unwrap_or_default(),
                );
            } else {
                spec.env.clear();
            }
        }
        let has_failures = view == View::Full && self.can_view_delivery_failures;
        if let Some(notify) = self.spec().notify.as_ref().filter(|_| has_failures) {
            job.delivery_failures = delivery_failures(state, self.owner(), notify);
        }
        if view == View::Full {
            job.directory = self.shared_directory(state);
            job.lineage = self.lineage(state);
        }
        match (self.id.task, self.array()) {
            (Some(index), Some(array)) if self.is_finished() => {
                let mut task =
                    finished_task(job, self.spec(), array, index, self.finished_task.as_ref());
                if self.is_purged {
                    task.message = Some(PURGED_TASK_MESSAGE.into());
                }
                task
            }
            _ => job,
        }
    }

    fn lineage(&self, state: &State) -> Option<Box<api::lineage::Lineage>> {
        let (own, id) = (self.spec().attachments().lineage(), self.id.job);
        // Each task of a page would repeat the lists.
        let relatives = state.relatives_of(id).filter(|_| self.id.task.is_none());
        let relatives = relatives.cloned().unwrap_or_default();
        let guests = (self.shows_guests && self.id.task.is_none())
            .then(|| state.guests_of(self.owner(), id));
        let whole = state.relatives_of(id);
        let mut sources = BTreeSet::new();
        if self.id.task.is_none() {
            sources = own.source_jobs();
        }
        let pin = self.spec().image_pin().unwrap_or_default();
        let mut checkpoints = None;
        let mut sheet_format = None;
        if !self.is_for_guest && !self.shows_only_status {
            sheet_format = notation::sheet::formats::parse(own.sheet_format.as_deref());
            checkpoints =
                super::checkpoint_status::to_api(state, self.owner(), self.id, self.spec());
        }
        let lineage = api::lineage::Lineage {
            rerun_of: own.rerun_of.map(|job| job.0),
            repairs: own.repairs.map(|job| job.0),
            repaired_by: relatives
                .repairs
                .iter()
                .filter(|job| **job > id)
                .map(|job| job.0)
                .collect(),
            corrects: own
                .planned
                .as_ref()
                .and_then(|own| own.corrects)
                .map(|job| job.0),
            corrected_by: whole.and_then(|own| own.corrected_by).map(|job| job.0),
            inherits_from: sources.iter().map(|job| job.0).collect(),
            inherited_task: self
                .id
                .task
                .and_then(|index| Some(own.source_of(index)?.to_string())),
            counts: None,
            consumers: relatives.consumers.iter().map(|job| job.0).collect(),
            study: own.step.as_ref().map(|step| step.study.clone()),
            edited_before: state.edited_before(id).map(|job| job.0),
            pinned_image: pin.digest.or(pin.id).map(|digest| digest.to_string()),
            image_is_earlier_copy: pin.is_earlier_copy,
            nodes_without_image: self
                .spec()
                .placement()
                .nodes_without_image
                .iter()
                .filter(|_| self.id.task.is_none())
                .cloned()
                .collect(),
            sheet: own.sheet.clone(),
            sheet_format,
            script: own.script.clone(),
            kept: state
                .kept_job(id)
                .map(|kept| kept_status::to_api(state, id, kept)),
            checkpoints,
            guests: guests
                .iter()
                .flatten()
                .map(|guest| guest.0.clone())
                .collect(),
            as_guest: self.is_for_guest,
        };
        (lineage != Default::default()).then(|| lineage.into())
    }

    /// The directory of the last attempt, if it has started on a node with shared storage.
    fn shared_directory(&self, state: &State) -> Option<String> {
        let attempt = self.attempt(None).ok()?.filter(|attempt| attempt.started)?;
        let root = &state.node(attempt.node)?.info.shared_dir;
        let path = attempt.id.shared_path();
        (!root.is_empty()).then(|| format!("{}/{path}", root.trim_end_matches('/')))
    }

    /// Finds an attempt by number. Without one, the last attempt, or `None` if there is none yet.
    pub(crate) fn attempt(&self, number: Option<u32>) -> Result<Option<AttemptInfo>, Error> {
        let id = self.run_of(self.task_id()?.index);
        if self.is_purged {
            return Err(purged_task_error(id));
        }
        let (past, current): (&[_], Option<&Attempt>) = match (&self.finished_task, &self.job) {
            (Some(task), _) => (&task.attempts, None),
            (None, StoredJob::Finished(job)) => (&job.attempts, None),
            (None, StoredJob::Active(job)) => match job.tasks.get(&id.index) {
                Some(task) => (&task.finished_attempts, task.attempt()),
                None => (&[], None),
            },
        };
        if past.iter().any(is_imported) {
            let detail = format!("job {} was imported without its output and files", id.job);
            let hint = "look in the directory of the scheduler that ran it";
            return Err(Error::new(Code::NotFound, detail, hint));
        }
        let past = past.iter().map(|result| AttemptInfo {
            id: id.attempt(result.number),
            node: result.node,
            started: result.started.is_some(),
            finished: true,
            is_published: result.publication().is_some(),
            image_digest: result
                .started
                .as_ref()
                .map(|start| start.image_digest.clone()),
        });
        let current = current.map(|attempt| AttemptInfo {
            id: id.attempt(attempt.number),
            node: attempt.node,
            started: attempt.started().is_some(),
            finished: false,
            is_published: false,
            image_digest: attempt.started().map(|start| start.image_digest.clone()),
        });
        let mut attempts = past.chain(current);
        let Some(wanted) = number.map(|number| id.attempt(number)) else {
            return Ok(attempts.next_back());
        };
        let attempt = attempts.find(|attempt| attempt.id == wanted);
        attempt
            .map(Some)
            .ok_or_else(|| Error::not_found(format!("attempt {wanted}")).with_field("attempt"))
    }

    /// The task, or an error for a whole array. A gang with one program stands for its task.
    fn task_id(&self) -> Result<TaskId, Error> {
        let JobRef { job, task } = self.id;
        let task = task.or(self.spec().placement().first_node_only.then_some(0));
        let (None, Some(array)) = (task, &self.spec().array) else {
            return Ok(job.task_at(task.unwrap_or(0)));
        };
        let (first, _) = array.tasks().bounds().unwrap_or_default();
        let hint = format!("name one of its tasks, for example {job}_{first}");
        Err(Error::invalid("id", format!("job {job} is an array"), hint))
    }
}

/// False if the outcome of a finished task says that it never had an attempt.
fn may_have_run(array: &Array, index: u32, has_copy: bool) -> bool {
    let outcome = array.outcome_of(index);
    // A kept copy has the records of all cancelled tasks that have run.
    !matches!(
        (outcome, has_copy),
        (Outcome::DependencyFailed | Outcome::QuotaExceeded, _) | (Outcome::Cancelled, true)
    )
}

/// The error for a request that needs the record of a purged job.
fn purged_job_error(job: &PurgedJob) -> Error {
    let id = job.id;
    let outcome = job.outcome.as_str();
    let at = convert::time(job.finished_at);
    let detail =
        format!("job {id} has been purged from the history; it ended as {outcome} at {at}");
    Error::new(Code::Purged, detail, PURGED_HINT)
}

/// The error for a request that needs an attempt of a purged task.
fn purged_task_error(id: TaskId) -> Error {
    Error::new(
        Code::Purged,
        format!("task {id}: {PURGED_TASK_MESSAGE}"),
        PURGED_HINT,
    )
}
