//! `rerun --exact`, and the warnings of other reruns whose image is no longer the same.

use api_types::jobs::Job;
use api_types::jobs::lineage::JobImage;
use api_types::jobs::request::JobRequest;

use crate::args::job::Rerun;
use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::job_request::producer;
use crate::output::{format, warn_once};
use crate::resolve;

/// The fields that decide what a job computes.
const FIXED: &str = "image uploads environment entries rows results_of allow_missing_results \
    allow_failed_results allow_empty_results pass_on_results \
    inputs volumes mounts env entrypoint workdir stdin init_steps";

/// Warns if the tag of the job's image has moved. With `--exact`, fails if anything else differs.
pub(super) async fn check(
    client: &Client,
    args: &Rerun,
    job: &Job,
    request: &JobRequest,
) -> Result<(), CliError> {
    if !args.exact {
        if !args.options.has("image") {
            warn_of_moved_tag(client, job).await;
        }
        return Ok(());
    }
    let refused = |cause: String| {
        CliError::new(
            ErrorKind::Conflict,
            format!("job {} cannot run again exactly: {cause}", job.id),
        )
        .hint("rerun it without --exact")
    };
    if let Some(field) = FIXED
        .split_whitespace()
        .find(|field| args.options.touches(field))
    {
        return Err(refused(format!("an option changes its {field}")));
    }
    if request.inputs.iter().any(|input| input.content.is_none()) {
        return Err(refused(
            "the sources of its --input may have changed".into(),
        ));
    }
    let recorded =
        crate::provenance::read(client, job.id.into(), request.only_tasks.clone()).await?;
    if let Some(cause) = recorded.inexact {
        return Err(refused(cause));
    }
    for (id, _) in request.results_of.iter().filter_map(|text| producer(text)) {
        let lineage = resolve::job(client, id.into())
            .await?
            .lineage
            .unwrap_or_default();
        if lineage.edited_before > Some(job.id) {
            return Err(refused(format!("files of job {id} were changed since")));
        }
    }
    if job.image.is_empty() {
        warn_once("the job has no image, so it uses the programs that its node has now");
    }
    if !request.volumes.is_empty() {
        warn_once("the job reads its volumes as they are now");
    }
    Ok(())
}

pub(super) async fn warn_of_moved_tag(client: &Client, job: &Job) {
    if !job.image.is_empty()
        && let Ok(image) = image_of(client, job.id).await
        && !image.moved_on.is_empty()
    {
        warn_once(&moved(job));
    }
}

/// A node that pulls the image learns only then that its tag has moved.
pub(super) async fn compare_after_run(client: &Client, job: &Job, rerun: u64) {
    // The two image stores of Docker have different IDs for one image.
    let pin = |job: &Job| job.lineage.as_ref()?.pinned_image.clone();
    if !job.image.is_empty()
        && (pin(job).is_none()
            || resolve::job(client, rerun.into())
                .await
                .is_ok_and(|new| pin(&new) != pin(job)))
        && let (Ok(before), Ok(now)) =
            tokio::join!(image_of(client, job.id), image_of(client, rerun))
        && !before.ids.is_empty()
        && now.ids.iter().any(|id| !before.ids.contains(id))
    {
        warn_once(&moved(job));
    }
}

fn moved(job: &Job) -> String {
    format!(
        "{} now names another image than job {} has run with; --exact uses the earlier one",
        format::sanitize(&job.image),
        job.id
    )
}

async fn image_of(client: &Client, job: u64) -> Result<JobImage, CliError> {
    client
        .request_json(&Request::get(format!("/jobs/{job}/image")).slow())
        .await
}
