//! The steps of `srun`, which `agent/shim/src/slurm/record.rs` writes to the directory of a job.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use api_types::files::record::{FileRecordKind, TaskFilesQuery};
use api_types::jobs::{Job, JobState};
use futures_util::{StreamExt, stream};
use jiff::Timestamp;

use super::super::context::Context;
use super::super::row::{Row, Step, Tasks};
use super::super::select::Selection;
use ctl::client::records::RecordStream;
use ctl::error::CliError;
use ctl::output::format::sanitize;

/// Workflow engines ask for states in this way, so a node that is down must not stop them.
const TIMEOUT: Duration = Duration::from_secs(3);
const JOBS_AT_ONCE: usize = 3;
/// Of one task. This is enough for 100,000 steps.
const BYTES_MAX: usize = 16 << 20;

/// The records of jobs, by job, task and attempt.
#[derive(Default)]
pub(super) struct Steps {
    files: BTreeMap<(u64, u32, u32), Vec<u8>>,
    pub(super) is_incomplete: bool,
}

impl Steps {
    pub(super) async fn read(
        context: &Context<'_>,
        jobs: &[Job],
        selection: &Selection<'_>,
    ) -> Steps {
        let mut all = Steps::default();
        let started = jobs
            .iter()
            .filter(|job| job.started_at.is_some() || job.array.is_some());
        let mut results = stream::iter(started)
            .map(|job| Box::pin(Self::of_job(context, job, selection)))
            .buffer_unordered(JOBS_AT_ONCE);
        while let Ok(next) = tokio::time::timeout(TIMEOUT, results.next()).await {
            match next {
                Some(Ok(steps)) => {
                    all.files.extend(steps.files);
                    all.is_incomplete |= steps.is_incomplete;
                }
                Some(Err(_)) => all.is_incomplete = true,
                None => return all,
            }
        }
        Steps {
            is_incomplete: true,
            ..all
        }
    }

    async fn of_job(
        context: &Context<'_>,
        job: &Job,
        selection: &Selection<'_>,
    ) -> Result<Steps, CliError> {
        let query = TaskFilesQuery {
            path: Some("work/.go-steps".into()),
            tasks: selection.named_tasks(job),
            ..TaskFilesQuery::default()
        };
        let mut stream = RecordStream::open(
            context.client,
            format!("/jobs/{}/tasks/files", job.id),
            &query,
        )
        .await?;
        let (mut steps, mut key) = (Steps::default(), (job.id, 0, 0));
        while let Some((record, bytes)) = stream.next().await? {
            match record.kind {
                FileRecordKind::Task => {
                    key = (
                        job.id,
                        record.task.unwrap_or(0),
                        record.attempt.unwrap_or(0),
                    )
                }
                FileRecordKind::File if record.size_bytes <= BYTES_MAX as u64 => {
                    steps.files.entry(key).or_default().extend(bytes)
                }
                FileRecordKind::Absent | FileRecordKind::End => {}
                _ => steps.is_incomplete = true,
            }
        }
        Ok(steps)
    }

    /// The row of the script, and those of its steps.
    pub(super) fn rows(&self, job: &Row, now: Timestamp) -> Vec<Row> {
        let task = if let Tasks::One(index) = job.tasks {
            index
        } else {
            0
        };
        let file = self
            .files
            .range((job.job.id, task, 0)..=(job.job.id, task, u32::MAX))
            .next();
        let attempt = job
            .ranks
            .first()
            .unwrap_or(&job.job)
            .attempts
            .last()
            .map(|attempt| attempt.number);
        let file = file.filter(|((_, _, own), _)| {
            job.state != JobState::Requeued && attempt.is_none_or(|attempt| attempt == *own)
        });
        let text = String::from_utf8_lossy(file.map_or(&[][..], |(_, bytes)| bytes));
        let steps = BTreeMap::from_iter(text.lines().filter_map(|line| parse(job, line, now)));
        let step = Step {
            id: "batch".into(),
            name: "batch".into(),
            nodes: job.nodes().into(),
            cpus: job.cpus(),
        };
        let mut batch = Row {
            step: Some(step),
            ..job.clone()
        };
        // Reports add up the steps of a job.
        let of_steps: f64 = steps
            .values()
            .flat_map(|row| &row.job.usage)
            .map(|usage| usage.cpu_seconds)
            .sum();
        if of_steps > 0.0
            && let Some(usage) = &mut Rc::make_mut(&mut batch.job).usage
        {
            usage.cpu_seconds = (usage.cpu_seconds - of_steps).max(0.0);
        }
        [batch].into_iter().chain(steps.into_values()).collect()
    }
}

fn parse(of_job: &Row, line: &str, now: Timestamp) -> Option<(u64, Row)> {
    let fields = Vec::from_iter(line.split('\t'));
    let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
    let time = |index| Timestamp::from_second(number(index)?.try_into().ok()?).ok();
    let (id, start, end) = (number(0)?, time(4)?, time(5).or(of_job.finished()));
    let mut job = Job::clone(&of_job.job);
    job.array = None;
    job.attempts.clear();
    job.started_at = Some(start.to_string());
    job.submitted_at = start.to_string();
    job.finished_at = end.map(|end| end.to_string());
    job.exit_code = number(6).and_then(|code| code.try_into().ok());
    // Only SIGKILL keeps `srun` from recording its end.
    job.signal = number(7)
        .or(end.map(|_| 9))
        .filter(|signal| *signal > 0)
        .and_then(|signal| signal.try_into().ok());
    job.usage =
        number(8)
            .zip(number(9))
            .map(|(micros, memory_peak_bytes)| api_types::jobs::Usage {
                cpu_seconds: micros as f64 / 1e6,
                memory_peak_bytes,
                ..Default::default()
            });
    let state = match (job.exit_code, job.signal) {
        (Some(0), _) => JobState::Succeeded,
        (Some(_), None) => JobState::Failed,
        (None, _) if !of_job.state.is_finished() => of_job.state,
        (None, _) | (_, Some(9)) if of_job.state == JobState::OutOfMemory => of_job.state,
        _ => JobState::Cancelled,
    };
    let step = Step {
        id: id.to_string(),
        name: sanitize(fields[1]),
        nodes: fields[2].split(',').map(sanitize).collect(),
        cpus: number(3)? as f64,
    };
    let seconds = end
        .unwrap_or(now)
        .duration_since(start)
        .as_secs()
        .try_into()
        .unwrap_or(0);
    Some((
        id,
        Row {
            job: job.into(),
            state,
            step: Some(step),
            seconds: Some((seconds, 0)),
            ..of_job.clone()
        },
    ))
}
