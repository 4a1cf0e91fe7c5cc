//! Imports finished jobs.

use std::collections::BTreeMap;
use std::path::Path;

use api_types::history::import::{
    DESCRIPTION, GIB, IMAGE, IMPORT_BATCH_MAX, IMPORTED_JOB_ID_MAX, ImportRequest, ImportResponse,
    ImportResult, ImportedJob,
};
use api_types::jobs::JobState;
use api_types::jobs::request::{Compat, JobRequest, VolumeMount};
use api_types::limits::{NAME_BYTES_MAX, TEXT_BYTES_MAX};
use reqwest::Method;
use serde_json::Value;

use super::dump::{Collection, integer, list, number, text};
use super::{Importer, Renumbered};
use crate::client::Request;
use crate::error::CliError;

/// The collection of finished jobs.
pub(super) const FINISHED: &str = "jobsover";
/// The collection of the others.
const ACTIVE: &str = "jobs";
/// A batch is sent once its JSON has this size.
const BATCH_BYTES: usize = 2 << 20;
/// Maximum size of the JSON of one job.
const JOB_BYTES_MAX: usize = 2 << 20;

/// Jobs that are not sent yet.
#[derive(Default)]
struct Batch {
    jobs: Vec<ImportedJob>,
    positions: Vec<String>,
    bytes: usize,
}

impl Importer<'_> {
    pub(super) async fn import_jobs(&mut self, dir: &Path) -> Result<(), CliError> {
        // Unfinished jobs get their IDs too, for a later import.
        for collection in [FINISHED, ACTIVE] {
            for record in Collection::open(dir, collection)?.into_iter().flatten() {
                let id = record.document.ok().and_then(|job| id(&job).ok());
                self.report.last_id = self.report.last_id.max(id.unwrap_or(0));
                self.report.unfinished_jobs += u64::from(collection == ACTIVE);
            }
        }
        let mut batch = Batch::default();
        for record in Collection::open(dir, FINISHED)?.into_iter().flatten() {
            match record.document.and_then(|job| convert(&job)) {
                Ok(Some((job, bytes))) => {
                    batch.jobs.push(job);
                    batch.positions.push(record.position);
                    batch.bytes += bytes;
                }
                Ok(None) => self.report.array_parents += 1,
                Err(reason) => self.report.jobs.reject(&record.position, &reason),
            }
            if batch.jobs.len() == IMPORT_BATCH_MAX || batch.bytes >= BATCH_BYTES {
                self.send(std::mem::take(&mut batch)).await?;
            }
        }
        self.send(batch).await
    }

    async fn send(&mut self, batch: Batch) -> Result<(), CliError> {
        let body = ImportRequest {
            last_id: self.report.last_id,
            dry_run: self.report.dry_run,
            jobs: batch.jobs,
        };
        let request = Request::new(Method::POST, "/jobs:import").body(&body)?;
        let request = request.idempotent().slow();
        let response: ImportResponse = self.client.request_json(&request).await?;
        let sent = body.jobs.iter().zip(&batch.positions);
        for ((job, position), item) in sent.zip(response.items) {
            let counts = &mut self.report.jobs;
            match item.result {
                ImportResult::Added => counts.added += 1,
                ImportResult::Exists => counts.existing += 1,
                ImportResult::Invalid => counts.reject(position, &item.message.unwrap_or_default()),
            }
            if let Some(id) = item.id.filter(|id| *id != job.id) {
                self.note_renumbered(job.id, id.saturating_sub(job.id));
            }
        }
        Ok(())
    }

    fn note_renumbered(&mut self, id: u64, offset: u64) {
        let ranges = &mut self.report.renumbered;
        match ranges.iter_mut().find(|range| range.offset == offset) {
            Some(range) => (range.first, range.last) = (range.first.min(id), range.last.max(id)),
            None => ranges.push(Renumbered {
                first: id,
                last: id,
                offset,
            }),
        }
    }
}

fn id(job: &Value) -> Result<u64, String> {
    let id = integer(job, "/id").filter(|id| (1..=IMPORTED_JOB_ID_MAX).contains(id));
    id.ok_or_else(|| format!("id: must be 1 to {IMPORTED_JOB_ID_MAX}"))
}

/// Converts a job and measures its JSON; `None` for the parent of an array, which did not run.
fn convert(job: &Value) -> Result<Option<(ImportedJob, usize)>, String> {
    let id = id(job)?;
    if text(job, "/requirements/array/values").is_some() {
        return Ok(None);
    }
    let finished = number(job, "/status/date_over").ok_or("status.date_over: is not a time")?;
    // The clocks of client, node and server may have disagreed.
    let started = number(job, "/status/date_running").map(|time| time.min(finished));
    let latest = started.unwrap_or(finished);
    let submitted = number(job, "/date").map_or(latest, |time| time.min(latest));
    let exit_code = integer(job, "/status/exitcode");
    let exit_code = exit_code.or_else(|| integer(job, "/container/meta/State/ExitCode"));
    let reason = text(job, "/status/reason").unwrap_or_default();
    let node = text(job, "/container/meta/Node/Name").unwrap_or_default();
    let imported = ImportedJob {
        id,
        owner: text(job, "/user/id").ok_or("user.id: is missing")?.into(),
        spec: spec(job),
        state: state(job, exit_code, reason),
        submitted_at: time(submitted)?,
        started_at: started.map(time).transpose()?,
        finished_at: time(finished)?,
        exit_code,
        node: printable(node, NAME_BYTES_MAX),
        message: printable(reason, TEXT_BYTES_MAX),
    };
    let bytes = serde_json::to_vec(&imported).map_or(usize::MAX, |json| json.len());
    if bytes > JOB_BYTES_MAX {
        return Err(format!("has {bytes} bytes; at most {JOB_BYTES_MAX}"));
    }
    Ok(Some((imported, bytes)))
}

fn state(job: &Value, exit_code: Option<u8>, reason: &str) -> JobState {
    let was_oom_killed = job.pointer("/container/meta/State/OOMKilled") == Some(&true.into());
    match (text(job, "/status/secondary"), exit_code) {
        (Some("quota reached"), _) => JobState::QuotaExceeded,
        (Some("killed"), _) if reason == "Max duration reached" => JobState::TimedOut,
        (Some("killed"), _) => JobState::Cancelled,
        (_, Some(0)) => JobState::Succeeded,
        (_, Some(_)) if was_oom_killed => JobState::OutOfMemory,
        (_, Some(_)) => JobState::Failed,
        (_, None) => JobState::SystemError,
    }
}

fn spec(job: &Value) -> JobRequest {
    let name = |text: &str| Some(printable(text, NAME_BYTES_MAX)).filter(|name| !name.is_empty());
    let owned = |pointer: &str| text(job, pointer).map(str::to_owned);
    let description = text(job, "/meta/description").map(|it| printable(it, TEXT_BYTES_MAX));
    let annotations = [
        (DESCRIPTION, description),
        (IMAGE, owned("/container/image")),
    ];
    let annotations = annotations.map(|(key, value)| Some((key.to_owned(), value?)));
    let mut volumes = BTreeMap::new();
    for volume in list(job, "/container/volumes") {
        // The original added these two by itself.
        let name = text(volume, "/name").filter(|name| !["go-docker", "god-ftp"].contains(name));
        volumes.extend(name.map(|name| (name, text(volume, "/acl") != Some("rw"))));
    }
    let volumes = volumes.into_iter().map(|(name, read_only)| VolumeMount {
        name: name.into(),
        read_only,
        ..VolumeMount::default()
    });
    let tags = list(job, "/meta/tags").iter().filter_map(Value::as_str);
    let gib = number(job, "/requirements/ram").filter(|ram| *ram > 0.0);
    let memory = gib.map(|gib| (gib * GIB).round().to_string());
    JobRequest {
        name: text(job, "/meta/name").and_then(name),
        tags: tags.filter_map(name).collect(),
        image: owned("/container/image"),
        script: owned("/command/cmd"),
        cpu: number(job, "/requirements/cpu").filter(|cpu| *cpu > 0.0),
        memory_bytes: memory.and_then(|bytes| bytes.parse().ok()),
        gpus: integer(job, "/requirements/gpus"),
        project: owned("/user/project"),
        volumes: volumes.collect(),
        run_as_root: job.pointer("/container/root") == Some(&true.into()),
        compat: Some(Compat::Legacy),
        annotations: annotations.into_iter().flatten().collect(),
        ..JobRequest::default()
    }
}

fn time(seconds: f64) -> Result<String, String> {
    let elapsed = jiff::SignedDuration::try_from_secs_f64(seconds);
    let time = elapsed.and_then(jiff::Timestamp::from_duration);
    let time = time.map_err(|_| format!("{seconds} is not a time"))?;
    Ok(format!("{time:.3}"))
}

/// One line of at most this many bytes.
fn printable(text: &str, bytes: usize) -> String {
    let line = text.replace(char::is_control, " ");
    let line = line.trim();
    line[..line.floor_char_boundary(bytes)]
        .trim_end()
        .to_owned()
}
