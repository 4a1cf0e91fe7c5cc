//! Checks the jobs of a plan, and submits all or none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::jobs::rerun::{PlannedJob, RerunPlan};
use corrections::plan::{NewJob, Plan};
use model::command::{IdempotencyKey, ResultsChange};
use model::files::kept::KeepRequest;
use model::jobs::dependency::Parent;
use model::jobs::spec::JobSpec;
use model::since;
use model::{JobId, State};
use notation::sheet::formats::{self, SheetFile};

use super::records::Stored;
use crate::files::kept;
use crate::jobs::submit::{check_sizes, no_prefix};
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};
use crate::service::{Snapshot, blocking};

/// Submits a plan, or only checks it. Its first job takes over the checkpoints of `resumes`.
pub(super) async fn submit(
    caller: &Caller,
    snapshot: &Snapshot,
    stored: &BTreeMap<JobId, Stored>,
    plan: Plan,
    key: Option<IdempotencyKey>,
    is_dry_run: bool,
    mut resumes: Option<JobId>,
) -> Result<RerunPlan, Error> {
    let state = &snapshot.data;
    let mut response = RerunPlan {
        notes: plan.notes,
        warnings: plan.warnings,
        ..RerunPlan::default()
    };
    let mut specs: Vec<JobSpec> = Vec::new();
    for job in plan.jobs {
        let repeats = job.repeats;
        let summary = job.summary.clone();
        if let Some(earlier) = job.planned.corrects
            && state.share_of(caller.name(), earlier).is_some()
        {
            response
                .notes
                .push(match state.has(since::SHARED_CORRECTIONS) {
                    true => {
                        format!("job {earlier} is shared, and its guests see its correction too")
                    }
                    false => format!("job {earlier} is shared, and its correction is not"),
                });
        }
        let mut spec = to_spec(caller, state, job)?;
        if resumes.is_some() {
            let warnings = Box::pin(caller.resume(&mut spec, resumes.take())).await?;
            response.warnings.extend(warnings);
        }
        if let Some(earlier) = stored.get(&repeats) {
            crate::study::checks::refuse_repetition(state, caller.name(), repeats, &earlier.spec)?;
            check_uploads(caller, state, repeats, earlier, &spec)?;
        }
        response.jobs.push(PlannedJob {
            repeats: repeats.0,
            summary,
            ..describe(&spec)
        });
        specs.push(spec);
        tokio::task::consume_budget().await;
    }
    if specs.is_empty() {
        if !is_dry_run {
            name_steps(&mut response, &plan.steps, 0);
        }
        return Ok(response);
    }
    let specs = blocking::run_if(true, move || check_sizes(&specs, no_prefix).map(|()| specs));
    let specs = specs.await?.map_err(|error| {
        error.with_hint("leave the rows in their order, or repeat the consumers one by one")
    })?;
    let unkept = unkept_sources(state, &specs);
    if is_dry_run || !unkept.is_empty() {
        let turn = caller.simulation_turn().await?;
        let tried = caller
            .try_submission(turn, specs.clone(), |_, _, _, warnings| warnings)
            .await?;
        if is_dry_run {
            response.warnings.extend(tried.data);
        }
    }
    if is_dry_run {
        return Ok(response);
    }
    for (job, paths) in unkept {
        let Some(Stored { spec, .. }) = stored.get(&job) else {
            continue;
        };
        let request = KeepRequest {
            name: spec.name.clone(),
            paths: paths.into_iter().collect(),
            uploads: spec.attachments().kept_ids(caller.name()),
            on_volume: spec.keep_on().cloned(),
        };
        kept::change(caller, caller.name(), job, ResultsChange::Keep(request)).await?;
    }
    let submitted = caller
        .submit_specs(caller.name(), key, specs, no_prefix)
        .await?;
    if submitted.count as usize != response.jobs.len() {
        return Err(Error::changed(
            "another request with this key has submitted its plan",
        ));
    }
    for (id, job) in (submitted.first..).zip(&mut response.jobs) {
        job.id = Some(id);
    }
    name_steps(&mut response, &plan.steps, submitted.first);
    response.replayed = submitted.replayed;
    response.warnings.extend(submitted.warnings);
    Ok(response)
}

/// The jobs that an earlier request with this key has submitted.
pub(crate) async fn replayed(
    caller: &Caller,
    snapshot: &Snapshot,
    key: Option<&IdempotencyKey>,
) -> Result<Option<RerunPlan>, Error> {
    let Some(key) = key else {
        return Ok(None);
    };
    let Some(earlier) = snapshot.data.idempotency_record(caller.name(), &key.key) else {
        return Ok(None);
    };
    if earlier.digest != key.digest {
        let detail = "the idempotency key was used for another request";
        let error = Error::conflict(detail, "use a new idempotency key for a new request");
        return Err(error.with_field(api_types::header::IDEMPOTENCY_KEY));
    }
    let mut plan = RerunPlan {
        replayed: true,
        warnings: vec!["this plan was submitted before, and its warnings are not repeated".into()],
        ..RerunPlan::default()
    };
    for id in earlier.first.0..earlier.first.0 + u64::from(earlier.count) {
        let spec = caller
            .find_job(snapshot, JobId(id).into())
            .await?
            .spec()
            .clone();
        let job = describe(&spec);
        if !job.is_part {
            plan.last = Some(id);
            plan.steps.push(id);
        }
        plan.jobs.push(PlannedJob {
            id: Some(id),
            ..job
        });
    }
    Ok(Some(plan))
}

fn to_spec(caller: &Caller, state: &State, mut job: NewJob) -> Result<JobSpec, Error> {
    let mut spec = caller.single_spec(job.request)?;
    let attachments = Arc::make_mut(spec.attachments.get_or_insert_default());
    let lineage = attachments.lineage.get_or_insert_default();
    job.planned.accepts &= state.has(since::STUDIES);
    job.planned.horizon = JobId(state.meta().next_job);
    lineage.planned = Some(job.planned.into());
    lineage.rerun_of = Some(job.family);
    lineage.repairs = job.repairs;
    lineage.sheet = job.files.sheet;
    lineage.sheet_format = job.sheet_format.as_ref().map(formats::to_text);
    lineage.script = job.files.script;
    lineage.script_digest = job.files.script_digest;
    lineage.folder = job.files.folder;
    lineage.batch_file = job.files.batch_file;
    Ok(spec)
}

fn describe(spec: &JobSpec) -> PlannedJob {
    let lineage = spec.attachments().lineage();
    let planned = lineage.planned.clone().unwrap_or_default();
    let inherited = planned.inherited_tasks().len();
    PlannedJob {
        id: None,
        name: spec.name.clone(),
        repeats: lineage.rerun_of.unwrap_or_default().0,
        is_part: planned.part_number.is_some(),
        running: spec.task_count().saturating_sub(inherited),
        inherited,
        summary: String::new(),
        auto_memory: spec.reruns_for_memory(),
    }
}

/// Names the job whose files, sheet or packages a new one cannot have again.
fn check_uploads(
    caller: &Caller,
    state: &State,
    id: JobId,
    earlier: &Stored,
    spec: &JobSpec,
) -> Result<(), Error> {
    let own = spec.attachments();
    let old = earlier.spec.attachments();
    let find = |upload| state.uploads().get(caller.name(), upload);
    let is_gone = |upload: &_| find(*upload).is_none_or(|upload| !upload.is_complete);
    let build = own
        .environment
        .and_then(|upload| Some(find(upload)?.environment()?.build));
    let has_old_packages = own.environment.is_some() && own.environment == old.environment;
    let format = formats::parse(old.lineage().sheet_format.as_deref());
    let sheet_options = SheetFile {
        format: format.as_ref(),
        columns: &own.columns,
    }
    .options();
    let (what, option) = if own.files == old.files && own.files.iter().any(is_gone) {
        ("files", "--upload PATH")
    } else if own.entries.iter().any(is_gone) {
        ("sheet", sheet_options.as_str())
    } else if has_old_packages && (build.is_none() || earlier.has_started && build != old.build) {
        ("environment", "--environment FILE")
    } else {
        return Ok(());
    };
    Err(Error::new(
        Code::Conflict,
        format!("the cluster no longer has the {what} of job {id}, so nothing was submitted"),
        format!(
            "use goctl rerun --changed {id} {option} --with-consumers; if that job is a consumer, \
             first repeat this command with --without {id}"
        ),
    ))
}

/// The paths that new jobs keep, and the jobs from which they inherit do not.
fn unkept_sources(state: &State, specs: &[JobSpec]) -> BTreeMap<JobId, BTreeSet<String>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for lineage in specs.iter().map(|spec| spec.attachments().lineage()) {
        for job in lineage.source_jobs() {
            let kept = state
                .kept_job(job)
                .map_or(Vec::new(), |kept| kept.request.all_paths());
            for path in lineage.keep.iter().filter(|path| !kept.contains(path)) {
                all.entry(job).or_default().insert(path.clone());
            }
        }
    }
    all
}

/// `first` is the id of the first new job.
fn name_steps(response: &mut RerunPlan, steps: &[Parent], first: u64) {
    for step in steps {
        response.steps.push(match step {
            Parent::Job(id) => id.0,
            Parent::BatchIndex(position) => first + u64::from(*position),
        });
    }
    response.last = response.steps.last().copied();
}
