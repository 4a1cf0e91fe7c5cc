//! Submits jobs that depend on earlier jobs.
//!
//! The state machine knows of a finished job only whether it succeeded. So the API checks that the
//! caller may see every parent, and adds to the command what else it needs of finished ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::command::{Command, Rejection, Reply, SubmitJobs};
use model::jobs::dependency::{After, FinishedParent};
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use model::limits::{CONDITIONS_MAX, PURGED_RANGES_MAX};
use model::store::{CommitResult, StoreError};
use model::{JobId, State};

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

    /// What the state machine needs of the finished parents of these jobs.
    pub(super) async fn finished_parents(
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
            let Some((parent_spec, mut parent)) =
                self.find_parent(&snapshot.data, id, &dependents).await?
            else {
                continue;
            };
            bytes += parent_spec.heap_bytes();
            if bytes > PARENT_MIB_MAX << 20 {
                return Err(too_many("MiB of finished jobs", PARENT_MIB_MAX));
            }
            let (mut needs_start, mut needs_tasks) = (false, false);
            for (after, spec) in dependents {
                needs_start |= matches!(after, After::Start(_));
                if after == After::Corresponding {
                    needs_tasks = true;
                    let checked = spec.check_corresponds(&parent_spec);
                    checked
                        .map_err(|message| Error::invalid("dependency", message, "use afterok"))?;
                }
            }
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

    /// Finds a parent that the caller may see, purged or not; `None` if it has not finished.
    async fn find_parent(
        &self,
        state: &State,
        id: JobId,
        dependents: &[(After, &JobSpec)],
    ) -> Result<Option<(Arc<JobSpec>, FinishedParent)>, Error> {
        match self.find_stored(state, id).await? {
            Some(StoredJob::Active(_)) => return Ok(None),
            Some(StoredJob::Finished(job)) => return Ok(Some((job.spec.clone(), job.as_parent()))),
            None => {}
        }
        let job = self.find_purged(state, id).await?;
        let job = job.ok_or_else(|| self.job_not_found(id).with_field("dependency"))?;
        let needs_tasks = dependents
            .iter()
            .any(|(after, _)| *after == After::Corresponding);
        if needs_tasks && job.is_truncated {
            let message = format!(
                "job {id} has been purged, and its tasks were more than {PURGED_RANGES_MAX} ranges"
            );
            return Err(Error::invalid("dependency", message, "use afterok"));
        }
        Ok(Some((Arc::new(job.spec()), job.parent)))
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
