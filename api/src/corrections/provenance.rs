//! Tells what the tasks of a job have read, and whether their results are outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use api_types::jobs::rerun::{Provenance, ProvenanceQuery};
use corrections::{Findings, Study};
use model::JobId;
use model::command::IdempotencyKey;
use model::files::lineage::ResultTasks;
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use model::since;
use results::paths::record_path;

use super::records::Records;
use crate::front_end::extract::{JobIdPath, Json, Query};
use crate::jobs::request::INDICES_HINT;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// A study with at most this many tasks and inputs is judged without waiting for a turn.
const SMALL_STUDY_TASKS: u64 = 1_000;

/// The producers of new jobs, each with the tasks that are taken, or else with all.
struct Producers {
    tasks: BTreeMap<JobId, Option<IndexSet>>,
    /// The taken paths in their working directories.
    paths: BTreeMap<JobId, BTreeSet<String>>,
    /// True if a job also takes the files of failed tasks, which publish nothing.
    takes_failed: bool,
}

/// Tell what a job has read, and whether its results are outdated.
///
/// A result is outdated if a correction has replaced its job, or if it was computed, also through
/// other jobs, from results that a repair or a correction has replaced.
#[utoipa::path(
    get, path = "/jobs/{id}/provenance", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), ProvenanceQuery),
    responses((status = 200, body = Provenance)),
)]
pub(crate) async fn job_provenance(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<ProvenanceQuery>,
) -> Result<Json<Provenance>, Error> {
    caller.require_reading()?;
    let listed = query.tasks.map(|text| text.parse::<IndexSet>()).transpose();
    let listed = listed.map_err(|message| Error::invalid("tasks", message, INDICES_HINT))?;
    let selected = id.task.map(IndexSet::from).or(listed);
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let record = caller.find_results(&snapshot, id).await?;
    let is_for_guest = record.is_for_guest;
    let mut reader = caller.clone();
    if is_for_guest {
        reader = Caller::on_behalf_of(&caller.service, record.owner())?;
    }
    let is_array = record.array().is_some();
    drop(record);
    let mut records = Records::new(&reader, &snapshot);
    Box::pin(records.add_with_producers(vec![id.job])).await?;
    let mut newer = None;
    if id.task.is_some() || !is_array {
        let repair = records
            .study
            .newer_result(id.job.task_at(id.task.unwrap_or(0)));
        newer = repair.map(|job| model::JobRef { job, ..id }.to_string());
    }
    let work = move |study: Study| study.provenance(id.job, selected.as_ref());
    let found = Box::pin(judge(&caller, records, work)).await?;
    if !is_for_guest {
        return Ok(Json(Provenance { newer, ..found }));
    }
    // A guest learns nothing about the other jobs.
    let warning = format!(
        "the results of job {id} are outdated or partial, or may be: ask {} for the newest",
        reader.name()
    );
    let is_outdated = found.is_outdated;
    let warnings = if found.warnings.is_empty() {
        Vec::new()
    } else {
        vec![warning]
    };
    Ok(Json(Provenance {
        warnings,
        is_outdated,
        newer,
        ..Provenance::default()
    }))
}

impl Producers {
    fn of(specs: &[&JobSpec]) -> Producers {
        let mut all = BTreeMap::new();
        let mut paths = BTreeMap::<_, BTreeSet<_>>::new();
        for input in specs
            .iter()
            .flat_map(|spec| &spec.attachments().lineage().inputs)
        {
            let Some(job) = input.producer() else {
                continue;
            };
            paths.entry(job).or_default().insert(input.path.clone());
            let taken = all.entry(job).or_insert(Some(IndexSet::default()));
            match (&input.tasks, &mut *taken) {
                (ResultTasks::One(index), Some(tasks)) => tasks.extend(&(*index).into()),
                _ => *taken = None,
            }
        }
        Producers {
            tasks: all,
            paths,
            takes_failed: specs
                .iter()
                .any(|spec| spec.attachments().lineage().allows_failed),
        }
    }

    /// True if all that is taken of a job is on a volume, where `goctl files` changes nothing.
    fn takes_only_published(&self, state: &model::State, job: JobId) -> bool {
        let has_published = |holder| {
            let kept = state.kept_job(holder);
            let Some(keep_on) = kept.and_then(|kept| kept.request.on_volume.as_ref()) else {
                return false;
            };
            self.paths[&job].iter().all(|path| {
                let path = PathBuf::from(record_path(path));
                keep_on
                    .paths
                    .iter()
                    .any(|top| path.starts_with(record_path(top)))
            })
        };
        let mut holders = state.result_sources(job, None);
        holders.extend(state.inherited_jobs(state.original_of(job)));
        !self.takes_failed && holders.into_iter().all(has_published)
    }

    async fn findings(self, caller: &Caller) -> Result<Findings, Error> {
        if self.tasks.is_empty() {
            return Ok(Findings::default());
        }
        let judged = async {
            let snapshot = caller.service.linearizable_snapshot().await?;
            let mut records = Records::new(caller, &snapshot);
            records
                .add_with_producers(self.tasks.keys().copied().collect())
                .await?;
            let mut editable = Vec::from_iter(self.tasks.keys().copied());
            editable.retain(|job| !self.takes_only_published(&snapshot.data, *job));
            judge(caller, records, move |study| {
                study.findings_for(&self.tasks, &editable)
            })
            .await
        };
        Box::pin(judged).await
    }
}

impl Caller {
    /// Refuses new jobs that take outdated results without asking for that. Returns warnings.
    pub(crate) async fn check_currency(&self, specs: &[JobSpec]) -> Result<Vec<String>, Error> {
        let can_refuse = self.service.state().has(since::STUDIES);
        let (lenient, strict): (Vec<_>, Vec<_>) = specs
            .iter()
            .partition(|spec| spec.attachments().lineage().allows_outdated || !can_refuse);
        let refusal = |cause| {
            let hint = "name the newer job, or add --allow-outdated-results";
            Error::conflict(cause, hint).with_field("results_of")
        };
        let doubt = |error: Error| {
            let cause = &error.detail;
            format!("the results that it takes may be outdated: {cause}")
        };
        let found = match Producers::of(&strict).findings(self).await {
            Err(error) if error.code == Code::Conflict => return Err(refusal(doubt(error))),
            found => found?,
        };
        if let Some(cause) = found.certain.into_iter().next() {
            return Err(refusal(cause));
        }
        let allowed = match Producers::of(&lenient).findings(self).await {
            Ok(allowed) => [allowed.certain, allowed.others].concat(),
            Err(error) => vec![doubt(error)],
        };
        Ok([found.others, allowed].concat())
    }

    /// The same, unless a request with this key was accepted before.
    pub(crate) async fn check_new_currency(
        &self,
        key: Option<&IdempotencyKey>,
        specs: &[JobSpec],
    ) -> Result<Vec<String>, Error> {
        let state = self.service.state();
        if key.is_some_and(|key| state.idempotency_record(self.name(), &key.key).is_some()) {
            return Ok(Vec::new());
        }
        self.check_currency(specs).await
    }
}

/// See [`Study::changed_inputs`].
pub(crate) async fn changed_inputs(
    caller: &Caller,
    snapshot: &Snapshot,
    job: JobId,
    tasks: IndexSet,
) -> Result<Option<String>, Error> {
    let mut records = Records::new(caller, snapshot);
    records.add_with_producers(vec![job]).await?;
    judge(caller, records, move |study| {
        study.changed_inputs(job, &tasks)
    })
    .await
}

async fn judge<T: Send + 'static>(
    caller: &Caller,
    mut records: Records<'_>,
    work: impl FnOnce(Study) -> T + Send + 'static,
) -> Result<T, Error> {
    if records.study.is_first_run() {
        return Ok(work(records.study));
    }
    let size_of = |spec: &JobSpec| {
        let indices = spec.array.as_ref().map_or(1, |array| array.indices.len());
        let uploaded = SMALL_STUDY_TASKS * u64::from(spec.attachments().entries.is_some());
        uploaded + indices * (1 + spec.attachments().lineage().inputs.len() as u64)
    };
    let size: u64 = records.stored.values().map(|job| size_of(&job.spec)).sum();
    let is_small = size <= SMALL_STUDY_TASKS;
    if is_small {
        records.add_sheets().await?;
        return Ok(work(records.study));
    }
    let turn = caller.simulation_turn().await?;
    let timer = turn.timer();
    records.add_sheets().await?;
    drop(timer);
    let study = records.study;
    turn.run(move || work(study)).await
}
