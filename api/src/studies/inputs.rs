//! Finds the finished tasks whose inputs on a volume have changed since they have run.
//!
//! A job outside a study has no record of its inputs. So this compares the time of the last change
//! of each file, which no user can set, with that of the submission.

use std::collections::HashMap;

use model::JobId;
use model::files::fingerprint::Fingerprint;
use model::files::staging::rows::TaskRow;
use model::jobs::spec::JobSpec;

use super::records::{Records, check};
use crate::files::job_rows::Rows;
use crate::service::blocking;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::study::files::{fingerprints, is_after, volume_inputs};

/// The inputs of all tasks, and their bytes.
const INPUTS_MAX: u64 = 2_000_000;
const BYTES_MAX: u64 = 256 << 20;

/// The different paths of a job, each with the tasks that fetch it, and the size of all jobs.
#[derive(Default)]
struct Inputs {
    readers: HashMap<String, Vec<u32>>,
    count: u64,
    bytes: u64,
}

impl Records<'_> {
    /// Fills [`results::study::Study::changed_inputs`] for these steps.
    pub(super) async fn find_changed_inputs(
        &mut self,
        caller: &Caller,
        steps: &[JobId],
    ) -> Result<(), Error> {
        let mut all = Inputs::default();
        for &step in steps {
            let study = self.study.clone();
            let holders = blocking::run_if(true, move || study.holders(step)).await?;
            for job in Vec::from_iter(self.study.members(step)) {
                let Some(stored) = self.stored.get(&job) else {
                    continue;
                };
                let submitted_at = |index| {
                    let (holder, at) = holders.get(&index)?;
                    (*holder == job).then_some(*at)
                };
                all.add_job(caller, job, &stored.spec).await?;
                let inputs = std::mem::take(&mut all.readers);
                let paths = Vec::from_iter(inputs.keys().map(String::as_str));
                let found = fingerprints(caller, &stored.spec.project, &paths).await?;
                for (readers, found) in inputs.values().zip(found) {
                    let changed_at = match found {
                        // Raw data may be archived.
                        Fingerprint::Missing => continue,
                        Fingerprint::Found { changed_at, .. } => changed_at,
                        Fingerprint::Unreadable(_) => i64::MAX,
                    };
                    for &index in readers {
                        if submitted_at(index).is_some_and(|at| is_after(changed_at, at)) {
                            self.study.changed_inputs.insert(step.task_at(index));
                        }
                    }
                }
            }
        }
        Ok(())
    }
}

impl Inputs {
    async fn add_job(&mut self, caller: &Caller, job: JobId, spec: &JobSpec) -> Result<(), Error> {
        if spec.staging.iter().all(|staging| staging.inputs.is_empty()) {
            return Ok(());
        }
        let rows = Rows {
            service: &caller.service,
            owner: caller.name(),
            job: Some(job),
            spec,
        };
        let mut count = 0;
        let add = |entry: &str| {
            count += 1;
            self.add(job, spec, count - 1, entry)
        };
        rows.visit(add).await?;
        if count == 0 {
            let tasks = spec.array.as_ref().map(|array| array.tasks().clone());
            for index in tasks.unwrap_or(0.into()).iter() {
                self.add(job, spec, index, "")?;
                tokio::task::consume_budget().await;
            }
        }
        Ok(())
    }

    fn add(&mut self, job: JobId, spec: &JobSpec, index: u32, entry: &str) -> Result<(), Error> {
        let row = TaskRow {
            task: job.task_at(index),
            columns: &spec.attachments().columns,
            entry,
        };
        // A task with an invalid path has no result.
        for path in volume_inputs(spec, &row).unwrap_or_default() {
            self.count += 1;
            self.bytes += path.len() as u64;
            self.readers.entry(path).or_default().push(index);
        }
        check("inputs", self.count, INPUTS_MAX)?;
        check("bytes of paths", self.bytes, BYTES_MAX)
    }
}
