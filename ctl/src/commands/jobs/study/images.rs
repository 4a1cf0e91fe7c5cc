//! `--update`: lets a node ask the registries which images the tags of a study name now. Heads
//! contact no registry, so a short job does that for each image.

use api_types::jobs::request::{JobRequest, PullPolicy, SubmitResponse};
use api_types::studies::{StudyMode, StudyRequest};
use reqwest::Method;

use crate::client::Request;
use crate::commands::jobs::{outcome, wait};
use crate::error::CliError;
use crate::output::format::sanitize;
use crate::session::Session;

/// Returns the jobs that have pulled the images.
pub(super) async fn pull(
    session: &Session,
    name: &str,
    study: &StudyRequest,
) -> Result<Vec<u64>, CliError> {
    let client = session.client()?;
    let status = StudyRequest {
        steps: study.steps.clone(),
        mode: StudyMode::Status,
        ..StudyRequest::default()
    };
    let mut jobs = Vec::new();
    for image in super::post(session, name, &status).await?.images {
        session
            .output
            .status(&format!("looking for a newer {}", sanitize(&image)));
        let request = Request::new(Method::POST, "/jobs").body(&job_for(&image, study))?;
        let submitted: SubmitResponse = client.request_json(&request).await?;
        let id = submitted.id.into();
        let finished = wait::or_interrupt(wait::until_finished(client, id), || wait::detached(id));
        let job = Box::pin(finished).await?;
        // An image need not have the program of that job.
        if job.lineage.iter().all(|own| own.pinned_image.is_none()) {
            let message = format!(
                "{} cannot be updated: {}",
                sanitize(&image),
                outcome::describe(&job)
            );
            let hint = "if it exists only on the nodes, give its steps `pull: never`";
            return Err(CliError::failed(message).field("--update").hint(hint));
        }
        jobs.push(job.id);
    }
    Ok(jobs)
}

/// It runs where a step with that image may run.
fn job_for(image: &str, study: &StudyRequest) -> JobRequest {
    let steps = study.steps.iter().map(|step| &step.request);
    let names_image = |step: &&JobRequest| step.image.as_deref().is_none_or(|own| own == image);
    // A step may spell the name otherwise. The registry is then asked, unless no step allows that.
    let may_pull = |step: &&JobRequest| step.pull != Some(PullPolicy::Never);
    let step = steps.clone().find(names_image);
    let step = step
        .or(steps.clone().find(may_pull))
        .or(steps.clone().next());
    let step = step.cloned().unwrap_or_default();
    let is_local = step.pull == Some(PullPolicy::Never);
    JobRequest {
        name: Some("update of an image".into()),
        image: Some(image.into()),
        pull: Some(if is_local {
            PullPolicy::Never
        } else {
            PullPolicy::Always
        }),
        argv: vec!["true".into()],
        // A node reports the image of such a job before it starts the program.
        requeue: Some(true),
        project: step.project,
        queue: step.queue,
        constraints: step.constraints,
        only_nodes: step.only_nodes,
        cpu: step.cpu,
        memory_bytes: step.memory_bytes,
        time_limit_seconds: step.time_limit_seconds,
        ..JobRequest::default()
    }
}
