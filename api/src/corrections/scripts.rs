//! Tells a client which local scripts a plan compares.

use api_types::jobs::rerun::StudyScripts;

use super::records::Records;
use crate::front_end::extract::{JobIdPath, Json};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the local scripts of one of your jobs, of its producers and of its consumers.
///
/// Send the digests of those that you have as `scripts` of `POST /jobs/{id}/reruns`. Its plan is
/// then refused if you have edited one that it would not get.
#[utoipa::path(
    get, path = "/jobs/{id}/scripts", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = StudyScripts)),
)]
pub(crate) async fn study_scripts(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Json<StudyScripts>, Error> {
    caller.require_reading()?;
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    caller.find_job(&snapshot, id.job.into()).await?;
    let mut records = Records::new(&caller, &snapshot);
    Box::pin(records.add_with_consumers(id.job)).await?;
    let own = records.study.jobs.values().filter(|job| job.is_own);
    let mut found = StudyScripts::default();
    for lineage in own.map(|job| &job.lineage) {
        let batch_file = lineage.batch_file.iter().map(|(name, _)| name);
        found
            .names
            .extend(lineage.script.iter().chain(batch_file).cloned());
        found.folders.extend(lineage.folder.clone());
        found.sheets.extend(lineage.sheet.clone());
    }
    Ok(Json(found))
}
