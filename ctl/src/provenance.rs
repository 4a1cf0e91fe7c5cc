//! Asks the cluster what a job has read, and whether its results are outdated.

use api_types::jobs::rerun::{Provenance, ProvenanceQuery};
use api_types::jobs::{Job, JobRef};

use crate::client::{Client, Request};
use crate::error::CliError;

/// That of these tasks of a job, or of all.
pub(crate) async fn read(
    client: &Client,
    id: JobRef,
    tasks: Option<String>,
) -> Result<Provenance, CliError> {
    // An address has no room for a longer list. All tasks include the listed ones.
    const LIST_BYTES_MAX: usize = 4_000;
    let tasks = tasks.filter(|list| list.len() <= LIST_BYTES_MAX);
    let request =
        Request::get(format!("/jobs/{id}/provenance")).query(&ProvenanceQuery { tasks })?;
    Box::pin(client.request_json(&request.slow())).await
}

/// That of a job, or of its task `id`. If the cluster cannot tell, they count as outdated.
pub(crate) async fn of(
    client: &Client,
    job: &Job,
    id: JobRef,
    tasks: Option<String>,
) -> Provenance {
    if !notation::rerun::may_be_outdated(job) {
        return Provenance::default();
    }
    match read(client, id, tasks).await {
        Ok(found) => found,
        Err(error) => Provenance {
            warnings: vec![format!(
                "the results of job {id} may be outdated: {}",
                error.message
            )],
            is_outdated: true,
            ..Provenance::default()
        },
    }
}

/// Fails if the results of a job, or of its task `id`, are outdated.
pub(crate) async fn require_current(client: &Client, id: JobRef) -> Result<(), CliError> {
    let job = crate::resolve::job(client, id.job.into()).await?;
    refuse_outdated(&of(client, &job, id, None).await, id)
}

pub(crate) fn refuse_outdated(found: &Provenance, id: JobRef) -> Result<(), CliError> {
    let (true, Some(cause)) = (found.is_outdated, found.warnings.first()) else {
        return Ok(());
    };
    let hint =
        format!("to get them anyway, use goctl files get --allow-outdated-results {id} PATH");
    let error = CliError::failed(crate::output::format::sanitize(cause));
    Err(error.field("--allow-outdated-results").hint(hint))
}
