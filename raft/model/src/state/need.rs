//! The rule for deleting results. Whatever removes a node, a file, the directories of a job or its
//! records in the history asks here whether they are still needed (ADR 64).

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::State;
use crate::files::kept::CopyLocation;
use crate::files::lineage::ResultTasks;
use crate::files::need::{Need, may_overlap};
use crate::id::{JobId, TaskId};
use crate::jobs::spec::JobSpec;
use crate::nodes::{DesiredRaftRole, Node};
use crate::unit::{Millis, Timestamp};

impl State {
    /// Why the directories and the records of a job must stay, if they must.
    pub fn need_for(&self, job: JobId) -> Option<Need> {
        if let Some(kept) = self.kept_job(job) {
            if kept.damage.is_some() || self.is_copy_lost(job) {
                return Some(Need::DamagedCopy);
            }
            if kept.awaits_copy() {
                return Some(Need::Copy);
            }
        }
        self.waiting_consumers(job).next().map(Need::Consumer)
    }

    /// Why a path in the working directory of a finished task must stay, if other jobs read it.
    /// `heirs` has the specs of [`State::heirs_of`], which the history has once they have finished.
    pub fn need_for_path(
        &self,
        task: TaskId,
        path: &str,
        heirs: &[(JobId, Arc<JobSpec>)],
    ) -> Option<Need> {
        let inherits = |spec: &JobSpec| {
            let planned = spec.attachments().lineage().planned.as_ref();
            planned.is_some_and(|planned| planned.inherits(task))
        };
        if let Some((heir, _)) = heirs.iter().rfind(|(_, spec)| inherits(spec)) {
            return Some(Need::Heir(*heir));
        }
        let mut taken = self.taken_paths(task).into_iter();
        let (consumer, _) = taken.find(|(_, taken)| may_overlap(taken, path))?;
        Some(Need::Consumer(consumer))
    }

    /// The paths of a task that unfinished jobs take, each with that job.
    pub fn taken_paths(&self, task: TaskId) -> Vec<(JobId, &str)> {
        let original = self.original_of(task.job);
        let mut paths = Vec::new();
        for consumer in self.waiting_consumers(task.job) {
            let Some(job) = self.job(consumer) else {
                continue;
            };
            for input in &job.spec.attachments().lineage().inputs {
                let is_other_task =
                    matches!(input.tasks, ResultTasks::One(index) if index != task.index);
                if input.producer() == Some(original) && !is_other_task {
                    paths.push((consumer, input.path.as_str()));
                }
            }
        }
        paths
    }

    /// An unfinished job that takes something in these paths from the copy of a job.
    pub fn consumer_of_copy(&self, job: JobId, paths: &[String]) -> Option<JobId> {
        self.kept_job(job)?.copy.as_ref()?;
        self.waiting_consumers(job).find(|consumer| {
            let specs = self.job(*consumer).map(|job| &job.spec).into_iter();
            let mut inputs = specs.flat_map(|spec| &spec.attachments().lineage().inputs);
            inputs.any(|input| paths.iter().any(|path| may_overlap(&input.path, path)))
        })
    }

    /// Why a node must stay for files of a job that no copy has. `ended_at` is the last end of a
    /// task of that job on the node.
    pub fn need_for_node(
        &self,
        node: &Node,
        job: JobId,
        ended_at: Timestamp,
        now: Timestamp,
    ) -> Option<Need> {
        let expires_at = node.retention().map(|time| ended_at.plus(time));
        let is_unexpired = expires_at.is_none_or(|at| at > now);
        self.need_for(job)
            .or(is_unexpired.then_some(Need::Unexpired(expires_at)))
    }

    /// Why a node cannot be removed, even if its results are given up.
    pub fn obstacle_to_removal(&self, node: &Node) -> Option<String> {
        let name = &node.name;
        if node.raft_role != DesiredRaftRole::None {
            return Some(format!(
                "{name} is a Raft member: remove it from the Raft cluster first"
            ));
        }
        if self.allocations.contains_key(&node.id) {
            return Some(format!(
                "{name} has unfinished jobs: drain it, or mark them as lost"
            ));
        }
        let mut volumes = self.volumes();
        let volume = &volumes
            .find(|it| it.nodes.home.as_ref() == Some(name))?
            .name;
        Some(format!(
            "{name} has the files of volume {volume}: change its --node first"
        ))
    }

    /// False if no task has ended on a node, or if another node can read its job directories.
    pub fn has_own_results(&self, node: &Node) -> bool {
        let shared_dir = &node.info.shared_dir;
        let mut others = self.nodes().filter(|other| other.id != node.id);
        let is_shared =
            !shared_dir.is_empty() && others.any(|other| other.info.shared_dir == *shared_dir);
        !is_shared && self.disk_usage_on(node.id).is_some()
    }

    /// True if the copy of a job has all that it is to have, and no damage is known.
    pub fn has_sound_copy(&self, job: JobId) -> bool {
        let copy = self.kept_job(job).and_then(|kept| kept.copy.as_ref());
        copy.is_some_and(|copy| copy.summary.gap.is_none())
            && !matches!(self.need_for(job), Some(Need::Copy | Need::DamagedCopy))
    }

    /// All jobs for which [`State::need_for`] has a reason.
    pub fn needed_results(&self) -> BTreeSet<JobId> {
        let producers = self.consumer_jobs.keys();
        let producers = producers.flat_map(|job| self.result_sources(*job, None));
        let producers = producers
            .flat_map(|job| self.inherited_jobs(job).chain([job]))
            .filter(|job| self.waiting_consumers(*job).next().is_some());
        let unsettled = self.unsettled_kept_jobs().map(|(job, _)| job);
        // Until version 4, only the marks of its batches tell that a copy is damaged.
        let lost = self
            .uploads()
            .lost_batches()
            .map(|(_, id, _)| CopyLocation::job_of_batch(id));
        producers
            .chain(
                unsettled
                    .chain(lost)
                    .filter(|job| self.need_for(*job).is_some()),
            )
            .collect()
    }

    /// The unfinished jobs that inherit or take the results of a job: directly, through the job
    /// that it repairs, or through an heir.
    pub fn waiting_consumers(&self, job: JobId) -> impl Iterator<Item = JobId> {
        let holders = self.heirs_of(job).chain([job]);
        let named = BTreeSet::from_iter(holders.map(|job| self.original_of(job)).chain([job]));
        let consumers = named
            .into_iter()
            .filter_map(|job| self.consumer_jobs.get(&job));
        consumers.flat_map(|jobs| jobs.iter())
    }
}

impl Node {
    /// How long it keeps the directories of finished attempts, if it has said so.
    pub fn retention(&self) -> Option<Millis> {
        let days = self.info.retention_days?;
        Some(Millis(days.saturating_mul(86_400_000)))
    }
}
