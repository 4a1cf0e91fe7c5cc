//! Turns the request for a repetition into an order, and that into a plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::jobs::Job;
use api_types::jobs::request::JobRequest;
use api_types::jobs::rerun::{NO_PLAN, RerunPlan, RerunRequest};
use axum::http::HeaderMap;
use corrections::plan::local_files::LocalFiles;
use corrections::plan::{Kind, Order, Refusal, StudyFiles};
use corrections::{Changes, Sheet, Study, StudyJob, patched};
use futures_util::future::join_all;
use model::files::lineage::{ResultInput, ResultTasks};
use model::files::repetition::PLANNED_TASKS_MAX;
use model::jobs::index_set::IndexSet;
use model::limits::PATH_BYTES_MAX;
use model::since;
use model::users::{Role, Scope};
use model::{JobId, JobRef, Timestamp};
use notation::rerun::rows::{self, Rows};
use notation::rerun::{self, Selection};

use super::records::{Records, check, row_count};
use super::submission;
use crate::files::consumers::availability::{Needs, unavailable_tasks};
use crate::files::uploads::job_rows;
use crate::front_end::extract::{JobIdPath, Json};
use crate::jobs::image_ids;
use crate::jobs::lineage::check_format;
use crate::jobs::script_digests::parse_digests;
use crate::jobs::submit::{idempotency_key, key_in_headers};
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};
use crate::service::{Snapshot, blocking};
use crate::study::checks::refuse_repetition;

/// The jobs of a study for which the nodes are asked about an image.
const COMPARED_IMAGES_MAX: usize = 16;

/// Reads what one order needs.
pub(super) struct Planning<'a> {
    caller: &'a Caller,
    snapshot: &'a Snapshot,
    pub(super) records: Records<'a>,
    job: Job,
    /// Those about the rows of a rerun.
    warnings: Vec<String>,
}

/// Repeat or correct one of your jobs, on request with its consumers.
///
/// The cluster plans the new jobs, checks them, and submits all or none. Each task of a consumer or
/// of a correction repeats its own newest request. A refusal with the field `plan` means that the
/// cluster makes no plan for this job; `POST /jobs` can still repeat it.
#[utoipa::path(
    post, path = "/jobs/{id}/reruns", tag = "jobs",
    params(
        ("id" = String, Path, description = "Job (`42`) or task (`42_7`)"),
        ("Idempotency-Key" = Option<String>, Header, description = "1 to 128 printable bytes"),
    ),
    request_body = RerunRequest,
    responses((status = 200, body = RerunPlan)),
)]
pub(crate) async fn rerun_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    headers: HeaderMap,
    Json(mut request): Json<RerunRequest>,
) -> Result<Json<RerunPlan>, Error> {
    caller.require(Scope::Jobs, Role::User)?;
    caller.require_reading()?;
    request.tasks = id.task.map(|index| index.to_string()).or(request.tasks);
    check_selection(&request)?;
    request.sheet_format.iter().try_for_each(check_format)?;
    // They are no part of the key: a retry is the same request after an edit too.
    let local = LocalFiles {
        has_searched: request.scripts.is_some(),
        scripts: parse_digests(request.scripts.take().unwrap_or_default())?,
        folders: std::mem::take(&mut request.folders)
            .into_iter()
            .map(|(folder, millis)| (folder, Timestamp(millis)))
            .collect(),
        folder: request.folder.clone(),
    };
    let key = idempotency_key(
        key_in_headers(&headers),
        &format!("rerun {}", id.job),
        &request,
    )?;
    let turn = caller.simulation_turn().await?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let mut planning = Box::pin(Planning::new(&caller, &snapshot, id.job)).await?;
    let timer = turn.timer();
    Box::pin(planning.read(&request)).await?;
    drop(timer);
    let mut order = Order {
        local,
        ..order_of(id.job, &request)
    };
    if !request.dry_run
        && let Some(mut plan) =
            Box::pin(submission::replayed(&caller, &snapshot, key.as_ref())).await?
    {
        if request.changed {
            let study = planning.records.study;
            let steps = turn.run(move || {
                let steps = study.steps_of(&order).into_iter();
                Vec::from_iter(steps.map(|step| study.job_with_results(step)))
            });
            let steps = steps.await?;
            plan.steps = steps.iter().map(|step| step.0).collect();
            plan.last = plan.steps.last().copied();
        }
        return Ok(Json(plan));
    }
    let is_dry_run = request.dry_run;
    let resumes = request.resume.then_some(id.job);
    if request.changed {
        if let Some(named) = planning.records.stored.get(&id.job) {
            refuse_repetition(&snapshot.data, caller.name(), id.job, &named.spec)?;
        }
        let scope = order_of(id.job, &request);
        order.kind = Box::pin(planning.correction(request)).await?;
        let steps = Box::pin(planning.find_changed_inputs(scope, true)).await?;
        Box::pin(planning.find_missing(move |_| steps)).await?;
        Box::pin(planning.find_moved_images()).await;
    } else {
        let scope = order_of(id.job, &request);
        order.kind = Box::pin(planning.rerun(request)).await?;
        if order.with_consumers {
            Box::pin(planning.find_changed_inputs(scope, false)).await?;
        }
    }
    let Records { study, stored, .. } = planning.records;
    let planned = turn.run(move || study.plan(&order)).await?;
    let mut plan = planned.map_err(refused)?;
    plan.warnings.extend(planning.warnings);
    let submitted = submission::submit(&caller, &snapshot, &stored, plan, key, is_dry_run, resumes);
    Box::pin(submitted).await.map(Json)
}

pub(super) fn refused(refusal: Refusal) -> Error {
    Error::new(Code::Conflict, refusal.message, refusal.hint)
}

impl<'a> Planning<'a> {
    pub(super) async fn new(
        caller: &'a Caller,
        snapshot: &'a Snapshot,
        id: JobId,
    ) -> Result<Planning<'a>, Error> {
        let state = &snapshot.data;
        let record = caller.find_job(snapshot, id.into()).await?;
        let refusal = if record.owner() != caller.name() {
            Error::forbidden(
                format!("only {} can correct job {id}", record.owner()),
                "submit a copy of it",
            )
        } else if state.has_forgotten_repairs(id) {
            Error::conflict(
                "the job is so old that its repairs are forgotten",
                "run it again",
            )
        } else {
            return Ok(Planning {
                caller,
                snapshot,
                records: Records::new(caller, snapshot),
                job: record.to_api(state, caller.service.now()),
                warnings: Vec::new(),
            });
        };
        Err(refusal.with_field(NO_PLAN))
    }

    async fn read(&mut self, request: &RerunRequest) -> Result<(), Error> {
        let id = JobId(self.job.id);
        self.records.add_with_consumers(id).await?;
        let changed = request
            .changes
            .as_ref()
            .and_then(|all| all.get("results_of")?.as_array());
        let changed = changed
            .into_iter()
            .flatten()
            .filter_map(|text| text.as_str());
        let given = request.request.iter().flat_map(|job| &job.results_of);
        let mut producers = Vec::new();
        for text in changed.chain(given.map(String::as_str)) {
            if let Ok(input) = text.parse::<ResultInput>() {
                producers.extend(input.producer());
                self.records.columns.extend(input.column().cloned());
            }
        }
        self.records.add_with_producers(producers).await?;
        self.records.add_sheets().await
    }

    async fn correction(&self, request: RerunRequest) -> Result<Kind, Error> {
        let mut changes = request.changes.unwrap_or_default();
        let rows = take_sheet(&mut changes)?;
        if changes.contains_key("only_tasks") {
            return Err(Error::invalid(
                "only_tasks",
                "a correction selects its tasks itself",
                "omit it",
            ));
        }
        let own = rerun::whole_request(&self.job).unwrap_or_default();
        patched(&own, &changes).map_err(invalid_changes)?;
        let mut sheet = None;
        if let Some(mut rows) = rows {
            // Only its rows are converted.
            rows.argv = vec!["true".into()];
            let mut new = self.describe(rows).await?.sheet;
            Arc::make_mut(&mut new).format = request.sheet_format;
            sheet = Some(new);
        }
        Ok(Kind::Correction { changes, sheet })
    }

    async fn rerun(&mut self, request: RerunRequest) -> Result<Kind, Error> {
        let id = self.job.reference();
        let refused = |refusal: rerun::Refusal| {
            Error::new(
                Code::Conflict,
                refusal.message(id),
                format!("see goctl show {id}"),
            )
        };
        let mut selection = Selection {
            tasks: request.tasks,
            failed: request.failed || request.missing,
            cancelled: request.cancelled,
        };
        if request.resume {
            selection = selection.for_resume(&self.job);
        }
        let only_adds = selection.failed || selection.cancelled;
        let is_repair = rerun::link(&self.job, &selection).repair == Some(true);
        let new = if let Some(given) = request.request {
            *given
        } else {
            if request.missing && selection.tasks.is_none() {
                selection = self.select_missing(request.cancelled).await?;
            }
            let mut changes = request.changes.unwrap_or_default();
            let sheet = take_sheet(&mut changes)?;
            let old = rerun::request(&self.job, &selection).map_err(refused)?;
            if !changes.contains_key("dependency") && !changes.contains_key("environment") {
                rerun::check_dependency(&self.job, &old).map_err(refused)?;
            }
            let mut new = patched(&old, &changes).map_err(invalid_changes)?;
            if let Some(sheet) = sheet {
                self.warnings = align(&self.job, &mut new, sheet, request.accept)?;
            }
            new
        };
        if new.is_array() != self.job.array.is_some() {
            let message = "a plan cannot turn a single job into several tasks, or the reverse";
            return Err(Error::conflict(message, "submit a new job").with_field(NO_PLAN));
        }
        let mut job = self.describe(new).await?;
        Arc::make_mut(&mut job.sheet).format = request.sheet_format;
        Ok(Kind::Rerun {
            job: job.into(),
            is_repair,
            only_adds,
        })
    }

    async fn select_missing(&mut self, with_cancelled: bool) -> Result<Selection, Error> {
        let id = JobId(self.job.id);
        let step = self.records.study.step_of(id);
        self.find_missing(move |_| vec![step]).await?;
        let study = &self.records.study;
        let lacking = study.without_result(step, with_cancelled);
        let own = study
            .jobs
            .get(&id)
            .map(|job| job.tasks.intersection(&lacking));
        let Some(tasks) = own.filter(|tasks| !tasks.is_empty()) else {
            let message = format!("job {id} has no failed tasks, and no output is missing");
            return Err(Error::conflict(message, "repeat the whole job"));
        };
        let is_divisible = self.job.array.iter().any(|array| !array.is_gang);
        Ok(Selection {
            tasks: is_divisible.then(|| tasks.to_string()),
            ..Selection::default()
        })
    }

    /// Checks a request, and reads its rows.
    pub(super) async fn describe(&self, mut request: JobRequest) -> Result<StudyJob, Error> {
        let caller = self.caller;
        let spec = caller.single_spec(request.clone())?;
        caller.check_uploads(std::slice::from_ref(&spec)).await?;
        let size = row_count(self.snapshot, caller.name(), &spec).max(spec.task_count());
        check("tasks in one job", size, PLANNED_TASKS_MAX)?;
        let mut sheet = Sheet::take(&mut request);
        sheet.indices = spec.array.as_ref().map(|array| array.indices.clone());
        let rows = job_rows::Rows {
            service: &caller.service,
            owner: caller.name(),
            job: None,
            spec: &spec,
        };
        sheet.index = rows.index().await?;
        sheet.by_column = self.records.by_column(rows).await?;
        if sheet.index.is_none() {
            let message = "the cluster no longer has this sheet";
            return Err(Error::invalid(
                "entries_upload",
                message,
                "name its file again",
            ));
        }
        let tasks = spec.array.as_ref().map(|array| array.tasks().clone());
        Ok(StudyJob {
            tasks: tasks.unwrap_or(IndexSet::below(request.nodes.unwrap_or(1))),
            options: request,
            sheet: Arc::new(sheet),
            ..StudyJob::default()
        })
    }

    /// Returns the steps of an order. Only a correction compares the inputs of its consumers.
    async fn find_changed_inputs(
        &mut self,
        scope: Order,
        is_correction: bool,
    ) -> Result<Vec<JobId>, Error> {
        let study = self.records.study.clone();
        let accepts = scope.accepts;
        let found = blocking::run_if(true, move || {
            let steps = study.steps_of(&scope);
            (study.steps_with_raw_inputs(&steps), steps)
        });
        let (mut compared, steps) = found.await?;
        if is_correction {
            compared.extend(&steps);
        }
        compared.sort_unstable();
        compared.dedup();
        if self.snapshot.data.has(since::STUDIES) {
            Box::pin(
                self.records
                    .find_changed_inputs(self.caller, &compared, accepts),
            )
            .await?;
        } else if !accepts && compared.iter().any(|job| self.records.reads_volumes(*job)) {
            let detail = "until the cluster is upgraded, it cannot compare the files of --input";
            return Err(Error::conflict(
                detail,
                "add --accept if they have not changed",
            ));
        }
        Ok(steps)
    }

    /// Compares the images of the caller's jobs with what their tags name now. Those of a
    /// registry need a request to the nodes, which only the newest jobs get.
    pub(super) async fn find_moved_images(&mut self) {
        let state = &self.snapshot.data;
        let study = &mut self.records.study;
        let mut asked = Vec::new();
        for (id, stored) in self.records.stored.iter().rev() {
            let job = study.jobs.get(id).filter(|job| job.is_own);
            let Some(job) = job.filter(|job| !job.succeeded.is_empty()) else {
                continue;
            };
            if let Some((current, _)) = state.stored_image(&stored.spec.image) {
                if stored.spec.image_pin().and_then(|pin| pin.digest) != Some(current) {
                    study.moved_images.insert(*id);
                }
            } else if !stored.spec.image.is_empty() && asked.len() < COMPARED_IMAGES_MAX {
                // All tasks that have run in a job have one image.
                let mut own = job.succeeded.iter();
                let task = own.find(|index| job.lineage.source_of(*index).is_none());
                asked.extend(task.map(|index| JobRef {
                    job: *id,
                    task: stored.spec.array.as_ref().map(|_| index),
                }));
            }
        }
        let compared = asked
            .iter()
            .map(|id| Box::pin(image_ids::compare(self.caller, self.snapshot, *id)));
        for (id, image) in asked.iter().zip(join_all(compared).await) {
            if image.is_ok_and(|image| !image.moved_on.is_empty()) {
                study.moved_images.insert(id.job);
            }
        }
    }

    /// Asks the nodes and the kept copies for the results of these steps.
    pub(super) async fn find_missing(
        &mut self,
        steps: impl FnOnce(&Study) -> Vec<JobId> + Send + 'static,
    ) -> Result<(), Error> {
        let _permit = self
            .caller
            .permit(&self.caller.service.admission.task_reads)?;
        let study = &mut self.records.study;
        let copy = study.clone();
        for (step, needs) in blocking::run_if(true, move || needs_of(&copy, &steps(&copy))).await? {
            // The plan refuses any other step.
            let has_finished = |id| {
                study
                    .jobs
                    .get(&id)
                    .is_some_and(|job| job.finished_at.is_some())
            };
            if study.members(step).all(has_finished) {
                let tasks = unavailable_tasks(self.caller, self.snapshot, step, needs).await?;
                study
                    .missing
                    .extend(tasks.into_iter().map(|index| step.task_at(index)));
            }
        }
        Ok(())
    }
}

/// What is kept or taken of each of these steps, which are in their order.
fn needs_of(study: &Study, steps: &[JobId]) -> BTreeMap<JobId, Needs> {
    let mut all = BTreeMap::<_, Needs>::new();
    let mut complete = Vec::new();
    for job in steps.iter().filter_map(|step| study.jobs.get(step)) {
        let (runs, lacking) = study.runs(job.id);
        let lineage = &job.lineage;
        for input in &lineage.inputs {
            let producer = study.newest(input.producer().unwrap_or_default());
            if let Some(needs) = all.get_mut(&producer) {
                let is_optional = lineage.allows_missing
                    || lineage.allows_empty
                    || matches!(input.tasks, ResultTasks::One(_));
                *needs.paths.entry(input.path.clone()).or_default() |= !is_optional;
                needs.is_suspect |= lacking > 0 && complete.contains(&producer);
            }
        }
        if lacking == 0 {
            complete.push(job.id);
        }
        let paths = job
            .kept_paths
            .iter()
            .map(|path| (path.clone(), false))
            .collect();
        all.insert(
            job.id,
            Needs {
                paths,
                runs,
                ..Needs::default()
            },
        );
    }
    all
}

fn check_selection(request: &RerunRequest) -> Result<(), Error> {
    let selects = request.tasks.is_some() || request.failed || request.cancelled || request.missing;
    if request.changed && selects {
        let message = "a correction selects its tasks itself";
        return Err(Error::invalid(
            "changed",
            message,
            "name the whole job, and no states",
        ));
    }
    if request.changed && request.resume {
        let message = "a correction computes its tasks from the beginning";
        return Err(Error::invalid("resume", message, "omit `changed`"));
    }
    if request.request.is_some() && (request.changed || request.changes.is_some()) {
        let message = "excludes `changed` and `changes`";
        return Err(Error::invalid("request", message, "use `changes`"));
    }
    Ok(())
}

/// A correction without changes, until the caller sets its kind.
fn order_of(job: JobId, request: &RerunRequest) -> Order {
    let name = |name: &Option<String>| name.clone().filter(|name| name.len() <= PATH_BYTES_MAX);
    Order {
        job,
        kind: Kind::Correction {
            changes: Changes::new(),
            sheet: None,
        },
        with_consumers: request.with_consumers,
        accepts: request.accept,
        without: request.without.iter().copied().map(JobId).collect(),
        files: StudyFiles {
            sheet: name(&request.sheet),
            script: name(&request.script),
            folder: name(&request.folder),
            ..StudyFiles::default()
        },
        local: LocalFiles::default(),
    }
}

/// Moves a corrected sheet out of the changes, into a request that has nothing else.
fn take_sheet(changes: &mut Changes) -> Result<Option<JobRequest>, Error> {
    let fields = Sheet::FIELDS
        .into_iter()
        .filter_map(|name| changes.remove_entry(name));
    let fields = Changes::from_iter(fields);
    if fields.is_empty() {
        return Ok(None);
    }
    let sheet = patched(&JobRequest::default(), &fields).map_err(invalid_changes)?;
    if sheet.rows.is_empty() && sheet.entries.is_empty() && sheet.entries_upload.is_none() {
        return Err(invalid_changes("the corrected sheet has no rows"));
    }
    Ok(Some(sheet))
}

/// Gives the tasks of a rerun their corrected rows, and returns warnings.
fn align(
    job: &Job,
    request: &mut JobRequest,
    sheet: JobRequest,
    accepts: bool,
) -> Result<Vec<String>, Error> {
    if sheet.entries_upload.is_some() || request.rows.is_empty() && request.entries.is_empty() {
        let message = "the job has no rows, or one of the sheets is an upload";
        return Err(Error::invalid("changes", message, "use `changed`"));
    }
    let old = Rows::take(request).of(job);
    request.columns = sheet.columns;
    request.rows = sheet.rows;
    request.entries = sheet.entries;
    rows::align(&old, request, accepts)
        .map_err(|error| Error::invalid("changes", error.message, "use `changed`"))
}

fn invalid_changes(message: impl std::fmt::Display) -> Error {
    Error::invalid(
        "changes",
        format!("{message:.300}"),
        "use the fields of a job request",
    )
}
