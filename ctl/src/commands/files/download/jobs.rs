//! What a receipt says about the jobs of a download.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::files::record::FileRecord;
use api_types::files::upload::Upload;
use api_types::jobs::{Job, JobState};

use crate::client::{Client, Request};
use crate::error::CliError;
use crate::receipt::{JobEntry, TaskEntry, sha256};
use crate::{job_request, resolve};

/// The job of a download, and those of its repairs that have delivered tasks.
pub(super) struct Jobs {
    pub(super) own: Arc<JobEntry>,
    pub(super) repairs: BTreeMap<u64, Arc<JobEntry>>,
}

impl Jobs {
    pub(super) async fn new(client: &Client, job: &Job, path: &str) -> Jobs {
        Jobs {
            own: describe(client, job, path).await,
            repairs: BTreeMap::new(),
        }
    }

    /// The entry for the record that begins a task, without its label.
    pub(super) async fn task(
        &mut self,
        client: &Client,
        record: &FileRecord,
    ) -> Result<TaskEntry, CliError> {
        if let Some(id) = record.repair.filter(|id| !self.repairs.contains_key(id)) {
            let job = Box::pin(resolve::job(client, id.into())).await?;
            self.repairs
                .insert(id, Box::pin(describe(client, &job, &self.own.path)).await);
        }
        let state = match &record.job {
            Some(task) => task.state,
            None if record.unfinished => JobState::Running,
            None => JobState::Succeeded,
        };
        Ok(TaskEntry {
            job: record
                .repair
                .map_or(&self.own, |id| &self.repairs[&id])
                .clone(),
            index: record.task,
            attempt: record.attempt,
            label: None,
            sample: record.entry.clone(),
            sample_is_unique: record.entry_is_unique,
            row_digest: record.row_digest.clone(),
            state: state.as_str().into(),
            image_digest: record.image_digest.clone(),
        })
    }
}

async fn describe(client: &Client, job: &Job, path: &str) -> Arc<JobEntry> {
    let request = job.full_request().cloned().unwrap_or_default();
    let lineage = job.lineage.clone().unwrap_or_default();
    let mut packages = Vec::new();
    // An environment that was built again may have other versions.
    if let Some(id) = &request.environment
        && let Ok(upload) = client
            .request_json::<Upload>(&Request::get(format!("/uploads/{id}")))
            .await
        && upload.build == job.environment_build
    {
        packages = upload.packages;
    }
    let mut results_of = request.results_of;
    for input in &mut results_of {
        let repairs = Box::pin(repairs_before(client, job, input))
            .await
            .unwrap_or_default();
        if !repairs.is_empty() {
            *input += &format!(", repaired by job {}", repairs.join(", "));
        }
    }
    let program = request.script.unwrap_or(request.argv.join("\0"));
    Arc::new(JobEntry {
        id: job.id,
        name: job.name.clone(),
        owner: job.owner.clone(),
        submitted_at: job.submitted_at.clone(),
        path: path.into(),
        was_edited: lineage.edited_before.is_some(),
        rerun_of: lineage.rerun_of,
        repairs: lineage.repairs,
        sheet: lineage.sheet,
        script: lineage.script.or(job_request::name_in_place(&program)),
        program_sha256: job
            .full_request()
            .map(|_| sha256(program.as_bytes()))
            .unwrap_or_default(),
        image: request
            .image
            .or_else(|| Some(job.image.clone()).filter(|image| !image.is_empty())),
        uploads: request.uploads,
        environment: request.environment,
        packages,
        results_of,
    })
}

/// The repairs of an input that had a success when its consumer started.
async fn repairs_before(client: &Client, consumer: &Job, input: &str) -> Option<Vec<String>> {
    let (producer, _) = job_request::producer(input)?;
    let time = |text: &Option<String>| text.as_ref()?.parse::<jiff::Timestamp>().ok();
    let mut repairs = Vec::new();
    for id in resolve::job(client, producer.into())
        .await
        .ok()?
        .lineage?
        .repaired_by
    {
        let repair = resolve::job(client, id.into()).await.ok()?;
        let had_ended = id < consumer.id
            || time(&repair.finished_at).is_some_and(|end| Some(end) <= time(&consumer.started_at));
        if had_ended
            && notation::outcome::count_tasks(&repair, |state| state == JobState::Succeeded) > 0
        {
            repairs.push(id.to_string());
        }
    }
    Some(repairs)
}
