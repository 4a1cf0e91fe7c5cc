//! The index of attempts that have a [`Control`](crate::jobs::control::Control): the CPUs that they
//! have released, and what they reserve of quotas.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;

use super::indexes::entry;
use super::{Map, State};
use crate::id::{NodeId, TaskId};
use crate::jobs::Job;
use crate::jobs::control::ControlTotals;
use crate::jobs::task::Task;
use crate::projects::quota::{Quota, QuotaSubject};
use crate::projects::quota_usage::{QuotaUsage, cost_of, max_cost};
use crate::resource::{ResourceTime, Resources};
use crate::unit::{MilliCpus, Millis, Timestamp};

/// The index. Derived.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct ControlIndex {
    tasks: Map<TaskId, Indexed>,
    /// No value is zero.
    nodes: Map<NodeId, NodeCpus>,
}

/// What one attempt adds to the sums of its node and its job.
#[derive(Clone, Copy, PartialEq)]
struct Indexed {
    node: NodeId,
    cpus: NodeCpus,
    totals: ControlTotals,
}

/// Millicpus of suspended attempts.
#[derive(Clone, Copy, Default, PartialEq)]
struct NodeCpus {
    released: u64,
    /// Released by attempts that wait for them. New attempts may not take them.
    awaited: u64,
}

impl Indexed {
    fn of(job: &Job, task: &Task) -> Option<Indexed> {
        let (attempt, spec) = (task.attempt()?, &job.spec);
        let (control, suspension) = (attempt.control.as_ref()?, attempt.suspension());
        let released = suspension.filter(|suspension| suspension.cpu_released);
        let resources = job.resources_of(Some(task));
        let longest = attempt.reserved_time_limit(spec);
        let runtime = longest.map_or(Millis(0), |limit| limit.plus(spec.max_teardown_time()));
        let upcoming = suspension.and_then(|it| it.max_length.map(|_| it.reserved));
        let suspended = control.suspended_for.plus(upcoming.unwrap_or_default());
        let reserved = cost_of(&resources, runtime, suspended);
        Some(Indexed {
            node: attempt.node,
            cpus: NodeCpus {
                released: released.map_or(0, |_| resources.cpu.0),
                awaited: released
                    .filter(|it| it.resuming)
                    .map_or(0, |_| resources.cpu.0),
            },
            totals: ControlTotals {
                frozen: attempt.frozen_at().is_some().into(),
                reserved: reserved.minus(&max_cost(spec, resources).unwrap_or_default()),
            },
        })
    }
}

impl ControlIndex {
    /// The CPUs that suspended attempts on a node have released.
    pub(crate) fn released_on(&self, node: NodeId) -> Resources {
        cpus(self.nodes.get(&node).map_or(0, |cpus| cpus.released))
    }

    /// The CPUs that suspended attempts on a node wait for.
    pub(crate) fn awaited_on(&self, node: NodeId) -> Resources {
        cpus(self.nodes.get(&node).map_or(0, |cpus| cpus.awaited))
    }
}

fn cpus(millis: u64) -> Resources {
    Resources {
        cpu: MilliCpus(millis),
        ..Resources::default()
    }
}

impl State {
    /// Suspended tasks for which a plan has something to do: their CPUs are free again, or their
    /// suspension has expired and must be renewed or ended.
    pub fn tasks_to_resume(&self, now: Timestamp) -> impl Iterator<Item = TaskId> {
        let tasks = self.controls.tasks.iter();
        let frozen = tasks.filter(|(_, indexed)| indexed.totals.frozen > 0);
        frozen
            .map(|(id, _)| *id)
            .filter(move |id| self.is_due_to_resume(*id, now))
    }

    /// True if the task is one of [`State::tasks_to_resume`].
    pub(crate) fn is_due_to_resume(&self, id: TaskId, now: Timestamp) -> bool {
        let task = self.task(id).filter(|(job, task)| !job.is_stopping(task));
        let suspension = task.and_then(|(_, task)| task.attempt()?.suspension());
        suspension.is_some_and(|suspension| match suspension.resuming {
            true => self.has_cpus_to_resume(id),
            false => suspension.is_expired(now),
        })
    }

    /// True if the CPUs that a task has released are free. If the node has shrunk below its
    /// request, that is once the node is idle.
    pub(crate) fn has_cpus_to_resume(&self, id: TaskId) -> bool {
        self.controls.tasks.get(&id).is_none_or(|indexed| {
            let capacity = self
                .node(indexed.node)
                .map_or(0, |node| node.usable().cpu.0);
            let (allocated, released) = (self.allocated(indexed.node).cpu.0, indexed.cpus.released);
            released == 0 || allocated == 0 || allocated + released <= capacity
        })
    }

    /// What the usage quotas of a job's owner and project leave; `u64::MAX` without a quota.
    pub(crate) fn unreserved_quota(&self, job: &Job) -> ResourceTime {
        let left = |quota: Quota, subject, usage: QuotaUsage| {
            let used = self
                .usage_history(&subject, self.now())
                .plus(&usage.reserved);
            let left =
                |limit: Option<u64>, used| limit.map_or(u64::MAX, |it| it.saturating_sub(used));
            ResourceTime {
                cpu: left(quota.cpu_time, used.cpu),
                memory: left(quota.memory_time, used.memory),
                gpus: left(quota.gpu_time, used.gpus),
            }
        };
        let (owner, project) = (&job.owner, &job.spec.project);
        let user = QuotaSubject::User(owner.clone());
        let of_user = left(self.quota_of(owner), user, self.user_usage(owner));
        let quota = self.project(project).map(|it| it.quota).unwrap_or_default();
        let subject = QuotaSubject::Project(project.clone());
        of_user.min(&left(quota, subject, self.project_usage(project)))
    }

    /// Updates the index after a task was changed or removed.
    pub(super) fn reindex_control(&mut self, id: TaskId) {
        let new = self.task(id).and_then(|(job, task)| Indexed::of(job, task));
        let old = self.controls.tasks.get(&id).copied();
        if old == new {
            return;
        }
        if let Some(old) = old {
            self.controls.tasks.remove_mut(&id);
            self.update_sums(id, &old, u64::saturating_sub);
        }
        if let Some(new) = new {
            self.controls.tasks.insert_mut(id, new);
            self.update_sums(id, &new, u64::saturating_add);
        }
    }

    fn update_sums(&mut self, id: TaskId, indexed: &Indexed, combine: fn(u64, u64) -> u64) {
        let cpus = entry(&mut self.controls.nodes, &indexed.node);
        cpus.released = combine(cpus.released, indexed.cpus.released);
        cpus.awaited = combine(cpus.awaited, indexed.cpus.awaited);
        if *cpus == NodeCpus::default() {
            self.controls.nodes.remove_mut(&indexed.node);
        }
        let count = |sum: u32, one: u32| {
            combine(sum.into(), one.into())
                .try_into()
                .unwrap_or(u32::MAX)
        };
        self.update_job(id.job, |job| {
            let (sums, one) = (job.control_totals(), indexed.totals);
            let sums = ControlTotals {
                frozen: count(sums.frozen, one.frozen),
                reserved: ResourceTime {
                    cpu: combine(sums.reserved.cpu, one.reserved.cpu),
                    memory: combine(sums.reserved.memory, one.reserved.memory),
                    gpus: combine(sums.reserved.gpus, one.reserved.gpus),
                },
            };
            job.control_totals = (sums != ControlTotals::default()).then(|| Box::new(sums));
        });
    }

    /// The index matches the attempts, and only frozen attempts have released CPUs.
    pub(super) fn check_controls(&self) -> Result<(), String> {
        let mut expected = ControlIndex::default();
        for job in self.jobs() {
            let mut sums = ControlTotals::default();
            for task in job.tasks.values() {
                let Some(indexed) = Indexed::of(job, task) else {
                    continue;
                };
                expected.tasks.insert_mut(task.id, indexed);
                sums.frozen += indexed.totals.frozen;
                sums.reserved = sums.reserved.plus(&indexed.totals.reserved);
                if indexed.cpus.released > 0 {
                    if indexed.totals.frozen == 0 {
                        return Err(format!("task {} runs without its CPUs", task.id));
                    }
                    let cpus = entry(&mut expected.nodes, &indexed.node);
                    cpus.released += indexed.cpus.released;
                    cpus.awaited += indexed.cpus.awaited;
                }
            }
            if sums != job.control_totals() {
                return Err(format!("job {} has wrong totals of its attempts", job.id));
            }
        }
        match expected == self.controls {
            true => Ok(()),
            false => Err("the index of changed attempts differs from them".into()),
        }
    }
}
