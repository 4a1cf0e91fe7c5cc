//! Plans a run of a study, and submits it.

use api_types::studies::{StudyMode, StudyPlan, StudyRequest};

use super::draft::Draft;
use super::{checks, submission};
use crate::front_end::extract::{Json, PathName};
use crate::limits::BATCH_BYTES_MAX;
use crate::service::blocking;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Bring a study of the caller up to date, or only plan that.
///
/// Submits the tasks that would get something else than an earlier task of this study, or whose
/// results are missing. The other tasks are inherited. The status is 409 while the study runs.
#[utoipa::path(
    post, path = "/studies/{name}/runs", tag = "jobs",
    params(("name" = String, Path, description = "Study name")),
    request_body = StudyRequest,
    responses((status = 200, body = StudyPlan)),
)]
pub(crate) async fn run_study(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<StudyRequest, BATCH_BYTES_MAX>,
) -> Result<Json<StudyPlan>, Error> {
    caller.require_reading()?;
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    checks::check_request(&snapshot.data, &name, &request)?;
    let old = snapshot.data.study(caller.name(), &name);
    if request.mode == StudyMode::Run
        && let Some(old) = old
    {
        checks::refuse_running(&snapshot.data, &name, old)?;
    }
    let draft = Box::pin(Draft::new(&caller, &snapshot, &name, &request)).await?;
    let declared = draft.study.clone();
    let old = old.cloned();
    let mode = request.mode;
    let describe = move || (draft.describe(&name, old.as_ref(), mode), draft);
    let (mut response, draft) = blocking::run_if(true, describe).await?;
    if request.mode != StudyMode::Status {
        refuse_missing_inputs(&response)?;
        refuse_mixed_folders(&draft)?;
        response.warnings = Box::pin(caller.check_currency(&draft.specs)).await?;
        response.repeated_seconds = draft
            .outcomes
            .repeated_seconds(&caller, &draft.plan)
            .await?;
        let seconds_max = request.repeated_seconds_max;
        response.needs_confirmation =
            seconds_max.is_some_and(|max| response.repeated_seconds > max);
    }
    if request.mode == StudyMode::Run && !response.needs_confirmation {
        Box::pin(submission::submit(
            &caller,
            &snapshot.data,
            draft,
            &mut response,
        ))
        .await?;
    }
    blocking::discard((declared, request));
    Ok(Json(response))
}

fn refuse_missing_inputs(plan: &StudyPlan) -> Result<(), Error> {
    for step in &plan.steps {
        let message = match &step.missing_inputs[..] {
            [] => continue,
            [only] => format!("{only} does not exist"),
            [first, rest @ ..] => format!("{first} and {} more do not exist", rest.len()),
        };
        let hint = "restore it, or correct the path; nothing was submitted";
        return Err(checks::invalid(&step.name, message, hint));
    }
    Ok(())
}

fn refuse_mixed_folders(draft: &Draft) -> Result<(), Error> {
    for (step, plan) in draft.study.steps.iter().zip(&draft.plan.steps) {
        if let Some(folder) = &plan.mixed_folder {
            let message =
                format!("a later step reads its output {folder:.200}, which has earlier files");
            let hint = "move that folder away, or take these files with results_of";
            return Err(checks::invalid(&step.name, message, hint));
        }
    }
    Ok(())
}
