//! Adds finished jobs of another scheduler to the history.

use std::collections::BTreeMap;

use api_types::history::import::{
    self as api, ImportItem, ImportRequest, ImportResponse, ImportResult,
};
use model::command::Command;
use model::history::import::{ImportJobs, ImportedJob};
use model::limits::{IMPORT_BATCH_MAX, IMPORTED_JOB_ID_MAX};
use model::users::{Role, Scope, UserName};
use model::{JobId, State, Timestamp};

use crate::convert;
use crate::front_end::extract::Json;
use crate::jobs::request;
use crate::jobs::view::state_from_api;
use crate::limits::{BARRIER_TIMEOUT, BATCH_BYTES_MAX, SPEC_BYTES_MAX, SUBMISSION_BYTES_MAX};
use crate::service::blocking;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Add finished jobs of another scheduler to the history.
///
/// Invalid jobs are left out, and a job is never added twice. Imported jobs count in usage reports,
/// but not against quotas or in fair share.
#[utoipa::path(
    post, path = "/jobs:import", tag = "jobs", request_body = ImportRequest,
    responses((status = 200, body = ImportResponse)),
)]
pub(crate) async fn import_jobs(
    caller: Caller,
    Json(request): Json<ImportRequest, BATCH_BYTES_MAX>,
) -> Result<Json<ImportResponse>, Error> {
    caller.require(Scope::Admin, Role::Admin)?;
    check_request(&request)?;
    let last_id = request.last_id;
    let dry_run = request.dry_run;
    let now = caller.service.now();
    let convert = move || -> Vec<_> {
        let jobs = request.jobs.into_iter();
        jobs.map(|job| imported_job(job, last_id, now)).collect()
    };
    let converted = blocking::run_if(true, convert).await?;
    caller.service.barrier(BARRIER_TIMEOUT).await?;
    let before = caller.service.state();
    let mut new = BTreeMap::new();
    let mut results = Vec::new();
    for job in converted {
        results.push(match job {
            Ok(job) => {
                let id = job.source_id;
                if new.contains_key(&id) || is_imported(&caller, &before, id).await? {
                    Ok((id, ImportResult::Exists))
                } else {
                    new.insert(id, job);
                    Ok((id, ImportResult::Added))
                }
            }
            Err(error) => Err(error),
        });
    }
    let mut imports = before.meta().imports.clone();
    if dry_run || (new.is_empty() && last_id <= imports.reserved()) {
        imports.reserve(last_id, before.meta().next_job);
    } else {
        let import = ImportJobs {
            last_source_id: last_id,
            imported_before: imports.jobs,
            jobs: new.into_values().collect(),
        };
        if model::format::encode(&import).len() > SUBMISSION_BYTES_MAX {
            let hint = "split the request";
            return Err(Error::too_large("the import", SUBMISSION_BYTES_MAX, hint));
        }
        let state = caller.apply_and_read(Command::ImportJobs(import)).await?;
        imports = state.meta().imports.clone();
    }
    let items = results.into_iter().map(|result| match result {
        Ok((source_id, result)) => ImportItem {
            result,
            id: imports.job_id(source_id).map(|id| id.0),
            message: None,
        },
        Err(error) => ImportItem {
            result: ImportResult::Invalid,
            id: None,
            message: Some(error.detail.clone()),
        },
    });
    Ok(Json(ImportResponse {
        items: items.collect(),
    }))
}

/// True if the history has the job, purged or not.
async fn is_imported(caller: &Caller, state: &State, source_id: u64) -> Result<bool, Error> {
    let id: Option<JobId> = state.meta().imports.job_id(source_id);
    match id {
        Some(id) => caller.is_visible(state, id).await,
        None => Ok(false),
    }
}

fn check_request(request: &ImportRequest) -> Result<(), Error> {
    if request.jobs.len() > IMPORT_BATCH_MAX {
        let message = format!("{} jobs; at most {IMPORT_BATCH_MAX}", request.jobs.len());
        return Err(Error::invalid("jobs", message, "split the request"));
    }
    if request.last_id > IMPORTED_JOB_ID_MAX {
        let message = format!("at most {IMPORTED_JOB_ID_MAX}");
        let hint = "leave out jobs with higher IDs";
        return Err(Error::invalid("last_id", message, hint));
    }
    Ok(())
}

fn imported_job(job: api::ImportedJob, last_id: u64, now: Timestamp) -> Result<ImportedJob, Error> {
    let invalid = |field: &str, message: &str| Error::invalid(field, message, "correct the field");
    if job.id > last_id {
        return Err(invalid("id", "must not exceed last_id"));
    }
    let outcome = state_from_api(job.state).err();
    let started_at = job.started_at.as_deref();
    let started_at = started_at.map(|text| convert::parse_time("started_at", text));
    let job = ImportedJob {
        source_id: job.id,
        owner: UserName(job.owner),
        spec: request::spec_from_api(job.spec, "spec.").map_err(Error::invalid_fields)?,
        submitted_at: convert::parse_time("submitted_at", &job.submitted_at)?,
        started_at: started_at.transpose()?,
        finished_at: convert::parse_time("finished_at", &job.finished_at)?,
        outcome: outcome.ok_or_else(|| invalid("state", "must be a final state"))?,
        exit_code: job.exit_code,
        node_name: job.node,
        message: job.message,
    };
    if job.spec.heap_bytes() > SPEC_BYTES_MAX {
        return Err(Error::too_large("spec", SPEC_BYTES_MAX, "shorten it"));
    }
    match job.invalid_field(now) {
        Some((field, message)) => Err(invalid(field, &message)),
        None => Ok(job),
    }
}
