//! What a receipt says about the jobs of a download.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::files::record::FileRecord;
use api_types::files::upload::Upload;
use api_types::jobs::rerun::{Provenance, TaskReads};
use api_types::jobs::{Job, JobState};

use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::output::warn_once;
use crate::receipt::{JobEntry, TaskEntry, sha256};
use crate::{provenance, resolve};

/// The job of a download, and the jobs that have delivered or computed its tasks.
pub(super) struct Jobs {
    pub(super) own: Arc<JobEntry>,
    pub(super) repairs: BTreeSet<u64>,
    /// `None` for one that the user may not see.
    known: BTreeMap<u64, Option<Described>>,
    /// For inherited tasks, by the delivering job, the computing job, and what that has read.
    inherited: BTreeMap<(u64, u64, Vec<String>), Arc<JobEntry>>,
}

/// The entries of one job.
struct Described {
    usual: Arc<JobEntry>,
    /// For the tasks that have read repairs.
    by_task: BTreeMap<u32, Arc<JobEntry>>,
    /// By column that the inputs name, the value of each task. Empty for an uploaded sheet.
    columns: BTreeMap<String, Vec<String>>,
}

impl Jobs {
    /// Prints the warnings that were `found` about the results of the job.
    pub(super) async fn new(client: &Client, job: &Job, mut found: Provenance, path: &str) -> Jobs {
        if !path.is_empty() && !path.starts_with("work") {
            found.warnings.clear();
        }
        for warning in &found.warnings {
            warn_once(warning);
        }
        let own = Described::new(client, job, found, path).await;
        Jobs {
            own: own.usual.clone(),
            repairs: BTreeSet::new(),
            known: [(job.id, Some(own))].into(),
            inherited: BTreeMap::new(),
        }
    }

    /// The entry for the record that begins a task, without its label.
    pub(super) async fn task(
        &mut self,
        client: &Client,
        record: &FileRecord,
    ) -> Result<TaskEntry, CliError> {
        self.repairs.extend(record.repair);
        let id = record.repair.unwrap_or(self.own.id);
        let job = self.entry(client, id, record.task.unwrap_or(0)).await?;
        let mut job = job.ok_or_else(|| CliError::failed(format!("job {id} cannot be read")))?;
        let mut row = self.row(id, record.task.unwrap_or(0));
        if let Some((source, index)) = record.inherited_from.as_deref().and_then(parse_task)
            && let Some(source) = self.entry(client, source, index).await?
        {
            row = self.row(source.id, index);
            let key = (id, source.id, source.results_of.clone());
            job = self
                .inherited
                .entry(key)
                .or_insert_with(|| with_code_of(&job, &source))
                .clone();
        }
        let state = match &record.job {
            Some(task) => task.state,
            None if record.unfinished => JobState::Running,
            None => JobState::Succeeded,
        };
        Ok(TaskEntry {
            job,
            inherited_from: record.inherited_from.clone(),
            index: record.task,
            attempt: record.attempt,
            label: None,
            sample: record.entry.clone(),
            sample_is_unique: record.entry_is_unique,
            row_digest: record.row_digest.clone(),
            row,
            state: state.as_str().into(),
            image_digest: record.image_digest.clone(),
        })
    }

    fn row(&self, id: u64, index: u32) -> BTreeMap<String, String> {
        let Some(Some(job)) = self.known.get(&id) else {
            return BTreeMap::new();
        };
        job.columns
            .iter()
            .filter_map(|(name, values)| Some((name.clone(), values.get(index as usize)?.clone())))
            .collect()
    }

    async fn entry(
        &mut self,
        client: &Client,
        id: u64,
        index: u32,
    ) -> Result<Option<Arc<JobEntry>>, CliError> {
        if let Entry::Vacant(place) = self.known.entry(id) {
            place.insert(match Box::pin(resolve::job(client, id.into())).await {
                Ok(job) => {
                    let mut found = provenance::of(client, &job, id.into(), None).await;
                    found.warnings.clone_from(&self.own.warnings);
                    Some(Box::pin(Described::new(client, &job, found, &self.own.path)).await)
                }
                Err(error) if error.kind == ErrorKind::NotFound => None,
                Err(error) => return Err(error),
            });
        }
        let job = self.known[&id].as_ref();
        Ok(job.map(|job| job.by_task.get(&index).unwrap_or(&job.usual).clone()))
    }
}

impl Described {
    async fn new(client: &Client, job: &Job, found: Provenance, path: &str) -> Described {
        let usual = JobEntry {
            warnings: found.warnings,
            ..describe(client, job, path).await
        };
        let mut by_task = BTreeMap::new();
        for TaskReads { tasks, results_of } in found.reads {
            let entry = Arc::new(JobEntry {
                results_of,
                ..usual.clone()
            });
            for range in notation::parse::indices::parse(&tasks).unwrap_or_default() {
                by_task.extend((range.first..=range.last).map(|index| (index, entry.clone())));
            }
        }
        Described {
            columns: named_columns(job, &usual.inputs),
            usual: usual.into(),
            by_task,
        }
    }
}

fn named_columns(job: &Job, sources: &[String]) -> BTreeMap<String, Vec<String>> {
    let mut columns = BTreeMap::new();
    let Some(request) = job.full_request() else {
        return columns;
    };
    for (position, name) in request.columns.iter().enumerate() {
        let placeholder = format!("{{row.{name}}}");
        if sources.iter().any(|source| source.contains(&placeholder)) {
            let value = |row: &Vec<String>| row.get(position).cloned().unwrap_or_default();
            columns.insert(name.clone(), request.rows.iter().map(value).collect());
        }
    }
    columns
}

fn parse_task(text: &str) -> Option<(u64, u32)> {
    let (job, index) = text.split_once('_')?;
    job.parse().ok().zip(index.parse().ok())
}

/// The name of the script stays, because it identifies the study.
fn with_code_of(job: &JobEntry, source: &JobEntry) -> Arc<JobEntry> {
    let source = source.clone();
    Arc::new(JobEntry {
        program_sha256: source.program_sha256,
        image: source.image,
        uploads: source.uploads,
        environment: source.environment,
        packages: source.packages,
        results_of: source.results_of,
        inputs: source.inputs,
        volumes: source.volumes,
        kept_on: source.kept_on,
        was_edited: source.was_edited,
        ..job.clone()
    })
}

async fn describe(client: &Client, job: &Job, path: &str) -> JobEntry {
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
    let sources = request
        .inputs
        .iter()
        .filter_map(|input| input.source.split('?').next());
    let volumes = request
        .volumes
        .iter()
        .map(|mount| format!("{}/{}", mount.name, mount.sub_path));
    let program = request.script.unwrap_or(request.argv.join("\0"));
    JobEntry {
        id: job.id,
        name: job.name.clone(),
        owner: job.owner.clone(),
        submitted_at: job.submitted_at.clone(),
        path: path.into(),
        was_edited: lineage.edited_before.is_some(),
        rerun_of: lineage.rerun_of,
        repairs: lineage.repairs,
        sheet: lineage.sheet,
        script: lineage.script.or(notation::rerun::name_in_place(&program)),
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
        results_of: request.results_of,
        inputs: sources
            .filter(|source| !source.is_empty())
            .map(String::from)
            .collect(),
        volumes: volumes
            .map(|path| path.trim_end_matches('/').into())
            .collect(),
        kept_on: request.keep_on,
        corrects: lineage.corrects,
        warnings: Vec::new(),
    }
}
