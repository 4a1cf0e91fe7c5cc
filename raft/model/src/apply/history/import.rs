//! Adds finished jobs of another scheduler to the history. They count in usage reports, but not
//! against quotas or in fair share, and cause no events.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use crate::apply::{ApplyContext, invalid, limit_exceeded};
use crate::command::{Rejection, Reply};
use crate::history::accounting::UsageRecord;
use crate::history::import::{ImportJobs, ImportedJob};
use crate::id::JobId;
use crate::jobs::attempt::{AttemptResult, ExitStatus, Outcome, StartInfo};
use crate::jobs::{FinishedJob, image};
use crate::limits::{IMPORT_BATCH_MAX, IMPORT_RANGES_MAX, IMPORTED_JOB_ID_MAX};
use crate::projects::{DEFAULT, quota_usage};
use crate::table::RecordKey;
use crate::unit::Millis;

impl ApplyContext<'_> {
    pub(in crate::apply) fn import_jobs(&mut self, import: ImportJobs) -> Result<Reply, Rejection> {
        self.check_import(&import)?;
        let meta = &mut self.state.meta;
        let mut imports = meta.imports.clone();
        let next_job = imports.reserve(import.last_source_id, meta.next_job);
        if imports.ranges.len() > IMPORT_RANGES_MAX {
            return Err(limit_exceeded("ranges of imported ids", IMPORT_RANGES_MAX));
        }
        imports.jobs += import.jobs.len() as u64;
        (meta.next_job, meta.imports) = (next_job, imports);
        self.mark_dirty(RecordKey::Meta);
        for job in import.jobs {
            let Some(id) = self.state.meta.imports.job_id(job.source_id) else {
                continue;
            };
            if job.outcome != Outcome::Succeeded {
                let key = self.state.set_unsuccessful(id);
                self.mark_dirty(key);
            }
            let job = finished_job(id, job);
            self.changes.imported_usage.extend(usage_record(&job));
            self.changes.imported_jobs.push(job);
        }
        Ok(Reply::Done)
    }

    fn check_import(&self, import: &ImportJobs) -> Result<(), Rejection> {
        if import.imported_before != self.state.meta.imports.jobs {
            let what = "another import has added jobs".into();
            return Err(Rejection::Changed { what });
        }
        if import.jobs.len() > IMPORT_BATCH_MAX {
            return Err(limit_exceeded("jobs in one import", IMPORT_BATCH_MAX));
        }
        let last = import.jobs.last().map_or(0, |job| job.source_id);
        if !(last..=IMPORTED_JOB_ID_MAX).contains(&import.last_source_id) {
            let message = format!("must be {last} to {IMPORTED_JOB_ID_MAX}");
            return Err(invalid("last_id", message));
        }
        if !import.jobs.is_sorted_by(|a, b| a.source_id < b.source_id) {
            return Err(invalid("jobs", "must have ascending ids"));
        }
        for job in &import.jobs {
            if let Some((field, message)) = job.invalid_field(self.now()) {
                return Err(invalid(field, message));
            }
            if let Some(error) = job.spec.first_error(self.state.meta().version) {
                return Err(invalid(&error.field, error.message));
            }
        }
        Ok(())
    }
}

fn finished_job(id: JobId, job: ImportedJob) -> FinishedJob {
    let mut spec = job.spec;
    spec.image = image::normalize(&spec.image);
    for name in [&mut spec.project, &mut spec.queue] {
        if name.is_empty() {
            *name = DEFAULT.into();
        }
    }
    let attempt = job.started_at.map(|at| AttemptResult {
        number: 1,
        // No node has this id.
        node: Default::default(),
        node_name: job.node_name,
        fencing_token: Default::default(),
        placed_at: at,
        started: Some(StartInfo {
            at,
            ..StartInfo::default()
        }),
        finished_at: job.finished_at,
        suspended_for: Millis(0),
        extension: Millis(0),
        outcome: job.outcome,
        exit: ExitStatus {
            code: job.exit_code.map(i32::from),
            ..ExitStatus::default()
        },
        cpu_limit: spec.resources.cpu,
        memory_limit: spec.resources.memory,
        usage: Default::default(),
        message: String::new(),
        results: None,
        record: None,
    });
    FinishedJob {
        id,
        owner: job.owner,
        submitted_at: job.submitted_at,
        finished_at: job.finished_at,
        started_at: job.started_at,
        spec: Arc::new(spec),
        cancel: None,
        outcome: job.outcome,
        attempts: attempt.into_iter().collect(),
        message: job.message,
        array: None,
    }
}

fn usage_record(job: &FinishedJob) -> Option<UsageRecord> {
    let (result, spec) = (job.attempts.first()?, &job.spec);
    let ran = result.elapsed();
    Some(UsageRecord {
        attempt: job.id.task().attempt(result.number),
        owner: job.owner.clone(),
        project: spec.project.clone(),
        queue: spec.queue.clone(),
        name: spec.name.clone(),
        requested: spec.resources,
        image: spec.image.clone(),
        submitted_at: job.submitted_at,
        eligible_at: job.submitted_at,
        charged: quota_usage::cost_of(&spec.resources, ran, Millis(0)),
        gpu_time: Millis(ran.0.saturating_mul(spec.resources.gpus.into())),
        result: result.clone(),
    })
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::command::{Command, InitCluster};
    use crate::id::{ClusterId, EntryMeta, LogIndex};
    use crate::jobs::spec::JobSpec;
    use crate::resource::Resources;
    use crate::state::State;
    use crate::unit::{Bytes, MilliCpus, Timestamp};

    fn job(source_id: u64) -> ImportedJob {
        let resources = Resources {
            cpu: MilliCpus(1_000),
            memory: Bytes::mebi(64),
            gpus: 0,
            ..Resources::default()
        };
        ImportedJob {
            source_id,
            owner: "ada".into(),
            spec: JobSpec {
                name: "old".into(),
                image: "busybox".into(),
                resources,
                ..JobSpec::default()
            },
            submitted_at: Timestamp(1),
            started_at: Some(Timestamp(2)),
            finished_at: Timestamp(3),
            outcome: Outcome::Failed,
            exit_code: Some(1),
            node_name: String::new(),
            message: String::new(),
        }
    }

    #[test]
    fn concurrent_imports_add_a_job_once() {
        let (mut state, mut index) = (State::default(), 0);
        let mut apply = |command| {
            index += 1;
            let (index, time) = (LogIndex(index), Timestamp(100));
            state.apply(EntryMeta { index, time }, command)
        };
        apply(Command::InitCluster(InitCluster {
            cluster: ClusterId([7; 16]),
            name: "test".into(),
            head_name: "h1".into(),
            head_key: [1; 32],
            head_info: Default::default(),
            admin: "root".into(),
            admin_password: String::new(),
            timeouts: Default::default(),
        }));
        let mut import = |imported_before, ids: &[u64]| {
            let (_, changes) = apply(Command::ImportJobs(ImportJobs {
                last_source_id: 9,
                imported_before,
                jobs: ids.iter().copied().map(job).collect(),
            }));
            let jobs = changes.imported_jobs.iter();
            jobs.map(|job| job.id.0).collect::<Vec<_>>()
        };
        assert_eq!(import(0, &[2, 5]), [2, 5]);
        assert!(import(0, &[5]).is_empty(), "the count is stale");
        assert!(import(2, &[7, 7]).is_empty(), "an id is repeated");
        assert!(import(2, &[10]).is_empty(), "the id is not reserved");
        assert_eq!(import(2, &[3]), [3]);
        assert_eq!((state.meta().next_job, state.submitted_jobs()), (10, 0));
    }
}
