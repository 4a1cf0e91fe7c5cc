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
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::study::files::{fingerprints, is_after, volume_inputs};

/// The inputs of all tasks of one job, and their bytes.
const INPUTS_MAX: u64 = 2_000_000;
const BYTES_MAX: u64 = 256 << 20;

/// The different paths of a job, each with the tasks that fetch it.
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
        for &step in steps {
            let holders = self.study.holders(step);
            for job in Vec::from_iter(self.study.members(step)) {
                let Some(stored) = self.stored.get(&job) else {
                    continue;
                };
                let submitted_at = |index| {
                    let (holder, at) = holders.get(&index)?;
                    (*holder == job).then_some(*at)
                };
                let inputs = Inputs::of(caller, job, &stored.spec).await?.readers;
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
    async fn of(caller: &Caller, job: JobId, spec: &JobSpec) -> Result<Inputs, Error> {
        let mut inputs = Inputs::default();
        if spec.staging.iter().all(|staging| staging.inputs.is_empty()) {
            return Ok(inputs);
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
            inputs.add(job, spec, count - 1, entry)
        };
        rows.visit(add).await?;
        if count == 0 {
            let tasks = spec.array.as_ref().map(|array| array.tasks().clone());
            for index in tasks.unwrap_or(0.into()).iter() {
                inputs.add(job, spec, index, "")?;
                tokio::task::consume_budget().await;
            }
        }
        Ok(inputs)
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
        check("inputs in one job", self.count, INPUTS_MAX)?;
        check("bytes of paths in one job", self.bytes, BYTES_MAX)
    }
}
