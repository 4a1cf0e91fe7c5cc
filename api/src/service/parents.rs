//! Submits jobs that depend on earlier jobs.
//!
//! The state machine knows of a finished job only whether it succeeded. So the API checks that the
//! caller may see every parent, and adds to the command what else it needs of finished ones.

use std::collections::BTreeMap;

use model::JobId;
use model::command::{Command, Rejection, Reply, SubmitJobs};
use model::dependency::{After, FinishedParent};
use model::index_set::IndexSet;
use model::limits::CONDITIONS_MAX;
use model::spec::JobSpec;
use model::store::{CommitResult, StoreError};

use super::caller::Caller;
use super::error::Error;
use super::job_record::StoredJob;

/// Proposals of one submission while the parents of its `after` and `aftercorr` conditions finish.
const PROPOSALS_MAX: usize = 5;
/// Ranges of unsuccessful tasks in all parents of a submission. They must fit into a log entry.
const PARENT_RANGES_MAX: usize = 200_000;

/// Size of the finished parents that one submission reads from disk.
const PARENT_MIB_MAX: usize = 128;

/// The jobs of a submission with their conditions, by parent.
type Dependents<'a> = BTreeMap<JobId, Vec<(After, &'a JobSpec)>>;

impl Caller {
    /// Proposes a submission with its finished parents.
    pub(super) async fn propose_with_parents(
        &self,
        mut submit: SubmitJobs,
    ) -> Result<CommitResult, Error> {
        let mut proposals = 0;
        loop {
            submit.finished_parents = self.finished_parents(&submit.specs).await?;
            let committed = self.propose(Command::SubmitJobs(submit.clone())).await?;
            proposals += 1;
            let is_stale = matches!(committed.reply, Reply::Rejected(Rejection::Changed { .. }));
            if !is_stale || proposals == PROPOSALS_MAX {
                return Ok(committed);
            }
        }
    }

    async fn finished_parents(
        &self,
        specs: &[JobSpec],
    ) -> Result<BTreeMap<JobId, FinishedParent>, Error> {
        let snapshot = self.service.linearizable_snapshot().await?;
        if snapshot.stale {
            // A parent that is missing here may exist.
            return Err(StoreError::NoLeader.into());
        }
        let (mut parents, mut ranges, mut bytes) = (BTreeMap::new(), 0, 0);
        for (id, dependents) in dependents_by_parent(specs)? {
            let record = self.find_job(&snapshot, id.into()).await;
            let record = record.map_err(|error| error.with_field("dependency"))?;
            let StoredJob::Finished(job) = record.job else {
                continue;
            };
            bytes += job.spec.heap_bytes();
            if bytes > PARENT_MIB_MAX << 20 {
                return Err(too_many("MiB of finished jobs", PARENT_MIB_MAX));
            }
            let (mut needs_start, mut needs_tasks) = (false, false);
            for (after, spec) in dependents {
                needs_start |= matches!(after, After::Start(_));
                if after == After::Corresponding {
                    needs_tasks = true;
                    let checked = spec.check_corresponds(&job.spec);
                    checked
                        .map_err(|message| Error::invalid("dependency", message, "use afterok"))?;
                }
            }
            let mut parent = job.as_parent();
            if !needs_tasks {
                parent.unsuccessful = IndexSet::default();
            }
            ranges += parent.unsuccessful.range_count();
            if ranges > PARENT_RANGES_MAX {
                return Err(too_many("ranges of unsuccessful tasks", PARENT_RANGES_MAX));
            }
            parents.extend((needs_start || needs_tasks).then_some((id, parent)));
        }
        Ok(parents)
    }
}

fn dependents_by_parent(specs: &[JobSpec]) -> Result<Dependents<'_>, Error> {
    let mut dependents = Dependents::new();
    for spec in specs {
        for (id, after) in spec.parents() {
            dependents.entry(id).or_default().push((after, spec));
        }
        if dependents.len() > CONDITIONS_MAX {
            return Err(too_many("jobs", CONDITIONS_MAX));
        }
    }
    Ok(dependents)
}

fn too_many(what: &str, max: usize) -> Error {
    let message = format!("the submission depends on more than {max} {what}");
    Error::invalid("dependency", message, "split the submission")
}
