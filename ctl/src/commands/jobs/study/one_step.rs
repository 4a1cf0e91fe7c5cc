//! `run --study`: a study of one step, which the command line declares.

use std::collections::BTreeSet;

use api_types::jobs::JobRef;
use api_types::jobs::request::JobRequest;
use api_types::studies::{Study, StudyMode, StudyRequest, StudyStep};

use super::file::Attachments;
use super::print;
use crate::args::job::Run;
use crate::client::Request;
use crate::commands::files::logs;
use crate::commands::jobs::follow::follow_array;
use crate::error::{CliError, ErrorKind};
use crate::session::Session;

/// The value of `--watch` for a step that reads nothing that may change.
const NOTHING: &str = "none";

pub(in crate::commands::jobs) async fn run(
    session: &Session,
    name: &str,
    mut job: JobRequest,
    args: &Run,
) -> Result<u8, CliError> {
    refuse_study_of_file(session, name).await?;
    let step_name = job.name.get_or_insert_with(|| name.into()).clone();
    let program_task = job.program_task();
    let is_array = job.is_array() && program_task.is_none();
    let mut attachments = Attachments::new(StudyMode::Run, std::slice::from_ref(&job));
    let options = &args.study;
    let watched = options.watch.iter().filter(|path| *path != NOTHING);
    let mut step = StudyStep {
        request: job,
        named_by: options.named_by.clone(),
        watch: (!options.watch.is_empty()).then(|| watched.cloned().collect()),
        ..StudyStep::default()
    };
    Box::pin(attachments.attach(session, &mut step, BTreeSet::new())).await?;
    let mut request = StudyRequest {
        steps: vec![step],
        accept: Vec::from_iter(options.accept.then(|| step_name.clone())),
        accept_inputs: Vec::from_iter(options.accept_inputs.then(|| step_name.clone())),
        force: Vec::from_iter(options.force.then_some(step_name)),
        ..StudyRequest::default()
    };
    let plan = super::start(session, name, &mut request, false).await?;
    session.output.status(print::plan(&plan).trim_end());
    let code = Box::pin(super::finish(session, &plan, request)).await?;
    let id = JobRef::from(plan.steps[0].job.unwrap_or_default());
    if is_array {
        Box::pin(follow_array(session, id)).await?;
    } else {
        let task = JobRef {
            task: program_task,
            ..id
        };
        logs::follow_both(session.client()?, task).await?;
    }
    if code == 0 {
        Box::pin(super::download(session, &plan, &args.results)).await?;
    }
    Ok(code)
}

/// One step would replace all that such a study has.
async fn refuse_study_of_file(session: &Session, name: &str) -> Result<(), CliError> {
    let request = Request::get(super::path(name));
    match session.client()?.request_json::<Study>(&request).await {
        Ok(study) if study.steps.len() > 1 => {
            let error = CliError::new(ErrorKind::Conflict, "that study has several steps");
            Err(error
                .field("--study")
                .hint("choose another name, or use goctl study run FILE"))
        }
        Err(error) if error.kind != ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}
