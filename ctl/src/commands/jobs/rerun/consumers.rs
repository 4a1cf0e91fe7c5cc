//! `rerun --with-consumers` where the cluster makes no plan, as before its version 4.

use std::collections::{BTreeMap, BTreeSet};

use api_types::jobs::lineage::SubmitQuery;
use api_types::jobs::request::JobRequest;
use api_types::jobs::{Job, JobState};
use notation::rerun::{self, Selection};

use super::missing::{indices, to_ranges};
use super::refused;
use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::job_request::producer;
use crate::resolve;

/// The rerun of a consumer.
pub(super) struct Consumer {
    /// The id by which later jobs name its results.
    pub(super) original: u64,
    pub(super) link: SubmitQuery,
    request: JobRequest,
}

impl Consumer {
    /// Its request, with the jobs that have been submitted in place of these.
    pub(super) fn request_after(&self, successors: &BTreeMap<u64, u64>) -> JobRequest {
        let mut request = self.request.clone();
        for text in &mut request.results_of {
            if let Some((job, rest)) = producer(text)
                && let Some(new) = successors.get(&job)
            {
                *text = format!("{new}{rest}");
            }
        }
        if let Some(dependency) = &mut request.dependency {
            let successor = |condition: &str| {
                let (kind, job) = condition.split_once(':')?;
                // A repair has only some of the tasks.
                let kind = if kind == "aftercorr" { "afterok" } else { kind };
                Some(format!("{kind}:{}", successors.get(&job.parse().ok()?)?))
            };
            let conditions = dependency
                .split(',')
                .map(|old| successor(old).unwrap_or(old.into()));
            *dependency = Vec::from_iter(conditions).join(",");
        }
        request
    }
}

/// The reruns, in their order. With `only_adds`, no result of `job` changes, so a task that has
/// succeeded with all its inputs need not run again.
pub(super) async fn plan(
    client: &Client,
    job: &Job,
    only_adds: bool,
) -> Result<Vec<Consumer>, CliError> {
    // A task that an earlier repair has mended gets another result.
    let only_adds = only_adds && without_success(client, job).await? == tasks(job, false);
    let mut changed = BTreeSet::from_iter((!only_adds).then(|| original(job)));
    let mut waiting = newest_consumers(client, job).await?;
    let (mut planned, mut seen) = (Vec::new(), BTreeSet::new());
    while let Some((id, newest)) = waiting.pop_first() {
        if !seen.insert(id) {
            continue;
        }
        waiting.extend(newest_consumers(client, &newest).await?);
        let refused = |refusal| refused(refusal, newest.reference());
        let mut request = rerun::request(&newest, &Selection::default()).map_err(refused)?;
        let first = resolve::job(client, id.into()).await?;
        let is_outdated = request.allow_missing_results
            || request.allow_failed_results
            || request
                .results_of
                .iter()
                .filter_map(|text| producer(text))
                .any(|(job, _)| changed.contains(&job));
        request.only_tasks = first
            .full_request()
            .and_then(|first| first.only_tasks.clone());
        if is_outdated {
            changed.insert(id);
        } else {
            let lacking = without_success(client, &first).await?;
            if lacking.is_empty() {
                continue;
            }
            request.only_tasks = first
                .array
                .iter()
                .any(|array| !array.is_gang)
                .then(|| to_ranges(lacking));
        }
        if let Some(environment) = &request.environment {
            let upload = client
                .request_json(&Request::get(format!("/uploads/{environment}")))
                .await?;
            rerun::check_environment(&newest, &upload).map_err(refused)?;
        }
        Box::pin(super::exact::warn_of_moved_tag(client, &newest)).await;
        let link = SubmitQuery {
            rerun_of: Some(newest.id),
            repair: Some(!is_outdated),
            ..SubmitQuery::default()
        };
        planned.push(Consumer {
            original: id,
            link,
            request,
        });
    }
    Ok(planned)
}

/// The job that a repair repairs. Any other job is its own original.
pub(super) fn original(job: &Job) -> u64 {
    job.lineage
        .as_ref()
        .and_then(|lineage| lineage.repairs)
        .unwrap_or(job.id)
}

/// The last rerun of each consumer with the same owner, by its [`original`].
async fn newest_consumers(client: &Client, job: &Job) -> Result<BTreeMap<u64, Job>, CliError> {
    let mut newest = BTreeMap::new();
    for id in job.lineage.iter().flat_map(|lineage| &lineage.consumers) {
        match resolve::job(client, (*id).into()).await {
            Ok(consumer) if consumer.owner == job.owner => {
                let first = consumer
                    .lineage
                    .as_ref()
                    .and_then(|lineage| lineage.rerun_of);
                newest.insert(first.unwrap_or(*id), consumer);
            }
            Err(error) if error.kind != ErrorKind::NotFound => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(newest
        .into_values()
        .map(|job| (original(&job), job))
        .collect())
}

/// The tasks that have succeeded neither in a job nor in its repairs.
async fn without_success(client: &Client, job: &Job) -> Result<BTreeSet<u32>, CliError> {
    let mut lacking = tasks(job, false);
    for id in job.lineage.iter().flat_map(|lineage| &lineage.repaired_by) {
        lacking = &lacking - &tasks(&resolve::job(client, (*id).into()).await?, true);
    }
    Ok(lacking)
}

fn tasks(job: &Job, have_succeeded: bool) -> BTreeSet<u32> {
    indices(job, |state| {
        (state == JobState::Succeeded) == have_succeeded
    })
}
