//! Finds the finished tasks whose inputs on a volume have changed since they have run.
//!
//! This compares the time of the last change of each file, which no user can set, with that of the
//! submission. That misses a folder which has taken the place of one above the file, so it also
//! compares the digest that a task has recorded.

use std::collections::{BTreeMap, HashMap};

use corrections::Origin;
use model::JobId;
use model::files::fingerprint::{ExpectedInputs, Fingerprint};
use model::files::staging::Location;
use model::files::staging::rows::TaskRow;
use model::jobs::spec::JobSpec;

use super::records::{Records, check};
use crate::files::uploads::job_rows::Rows;
use crate::service::blocking;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::study::files::{
    fingerprints, is_after, shared_detail, volume_inputs, with_other_inputs,
};

/// The inputs of all tasks, and their bytes.
const INPUTS_MAX: u64 = 2_000_000;
const BYTES_MAX: u64 = 256 << 20;

/// The inputs of the tasks of one job, and the size of those of all jobs so far.
#[derive(Default)]
struct Inputs {
    /// The position of each different path.
    positions: HashMap<String, usize>,
    /// The index of each task, with the positions of its paths.
    tasks: Vec<(u32, Vec<usize>)>,
    count: u64,
    bytes: u64,
    /// True if the user accepts their changes, and so also those that go unnoticed.
    are_accepted: bool,
}

impl Records<'_> {
    /// True if a job fetches files from a volume.
    pub(super) fn reads_volumes(&self, job: JobId) -> bool {
        let staging = self
            .stored
            .get(&job)
            .and_then(|it| it.spec.staging.as_ref());
        let mut inputs = staging.into_iter().flat_map(|staging| &staging.inputs);
        inputs.any(|input| matches!(Location::parse(&input.source), Ok(Location::Volume(_))))
    }

    /// Fills [`corrections::Study::changed_inputs`] for these steps.
    pub(super) async fn find_changed_inputs(
        &mut self,
        caller: &Caller,
        steps: &[JobId],
        are_accepted: bool,
    ) -> Result<(), Error> {
        let mut all = Inputs {
            are_accepted,
            ..Inputs::default()
        };
        for &step in steps {
            let study = self.study.clone();
            let origins = blocking::run_if(true, move || study.origins(step)).await?;
            for job in Vec::from_iter(self.study.members(step)) {
                let Some(stored) = self.stored.get(&job) else {
                    continue;
                };
                all.add_job(caller, job, &stored.spec).await?;
                let changed = all.changed(caller, &stored.spec.project, job, &origins);
                let changed = Box::pin(changed).await?.into_iter();
                let tasks = changed.map(|index| step.task_at(index));
                self.study.changed_inputs.extend(tasks);
            }
        }
        Ok(())
    }
}

impl Inputs {
    /// Takes the tasks that were added, and returns the indices of those whose inputs have changed.
    async fn changed(
        &mut self,
        caller: &Caller,
        project: &str,
        job: JobId,
        origins: &BTreeMap<u32, Origin>,
    ) -> Result<Vec<u32>, Error> {
        let positions = std::mem::take(&mut self.positions);
        let mut paths = vec![""; positions.len()];
        for (path, position) in &positions {
            paths[*position] = path;
        }
        let are_accepted = self.are_accepted;
        let unreliable = |error: Error| {
            let hint = format!(
                "add --accept if its files have not changed, or {}",
                error.hint
            );
            if are_accepted {
                Ok(())
            } else {
                Err(error.with_hint(hint))
            }
        };
        let answers = fingerprints(caller, project, &paths, |_| false, unreliable).await?;
        let found = answers.paths;
        let state = caller.service.local_snapshot().data;
        let mut changed = Vec::new();
        let mut expected = Vec::new();
        let mut indices = HashMap::new();
        for (index, own) in std::mem::take(&mut self.tasks) {
            let Some(origin) = origins.get(&index).filter(|origin| origin.holder == job) else {
                continue;
            };
            let mut all = Some(ExpectedInputs::default());
            let mut newest = 0;
            let mut newest_folder = 0;
            for position in own {
                match found[position] {
                    // Raw data may be archived.
                    Fingerprint::Missing => all = None,
                    Fingerprint::Unreadable(_) => newest = i64::MAX,
                    Fingerprint::Found {
                        digest,
                        changed_at,
                        folders_changed_at,
                        ..
                    } => {
                        let detail = shared_detail(&state, paths[position]);
                        all = all.map(|earlier| earlier.then(digest, detail));
                        newest = newest.max(changed_at);
                        newest_folder = newest_folder.max(folders_changed_at);
                    }
                }
            }
            let has_accepted_edit = is_after(newest, origin.ran_at);
            // An accepted swap stays so for as long as no folder above the inputs changes.
            let may_be_swapped = origin.ran_at == origin.requested_at
                || is_after(newest_folder, origin.requested_at);
            if is_after(newest, origin.requested_at) {
                changed.push(index);
            } else if !has_accepted_edit
                && may_be_swapped
                && let Some(digest) = all
            {
                expected.push((origin.run, digest));
                indices.insert(origin.run, index);
            }
        }
        let misread = with_other_inputs(caller, &expected).await?;
        changed.extend(misread.iter().map(|run| indices[run]));
        Ok(changed)
    }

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
        let mut own = Vec::new();
        for path in volume_inputs(spec, &row).unwrap_or_default() {
            self.count += 1;
            self.bytes += path.len() as u64;
            let next = self.positions.len();
            own.push(*self.positions.entry(path).or_insert(next));
        }
        if !own.is_empty() {
            self.tasks.push((index, own));
        }
        check("inputs", self.count, INPUTS_MAX)?;
        check("bytes of paths", self.bytes, BYTES_MAX)
    }
}
