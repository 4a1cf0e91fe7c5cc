//! Records what tasks have used, sizes pending jobs by it, and lets running tasks grow.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::ApplyContext;
use crate::id::{JobId, TaskId};
use crate::jobs::Job;
use crate::jobs::attempt::{Attempt, AttemptResult, Outcome};
use crate::jobs::prefetch::SHORT_TASK;
use crate::jobs::sizing::{Basis, Growth, Samples, Sizing, with_room_to_grow};
use crate::jobs::spec::JobSpec;
use crate::limits::{MEMORY_MAX, MEMORY_MIN};
use crate::projects::quota_usage::cost_of;
use crate::resource::Resources;
use crate::since;
use crate::state::State;
use crate::table::RecordKey;
use crate::unit::{Bytes, Millis};
use crate::users::UserName;

/// An array with this many finished tasks ignores other jobs.
const OWN_SAMPLES_MIN: usize = 5;
/// Beyond these, a new profile replaces the user's oldest.
const PROFILES_PER_USER_MAX: usize = 512;
/// The same once the cluster has [`PROFILES_MAX`].
const PROFILES_PER_USER_MIN: usize = 64;
const PROFILES_MAX: usize = 50_000;
/// The similar jobs that the end of one task resizes. Later ends reach the others.
const RESIZED_JOBS_MAX: usize = 256;
/// The bytes of their specs.
const RESIZED_BYTES_MAX: usize = 1 << 20;
/// The bytes of an array's spec that may be written again for each of its ended tasks.
const SPEC_BYTES_PER_TASK: usize = 64 << 10;
/// Its running tasks that may be indexed again for each.
const REINDEXED_PER_TASK: usize = 64;

type ProfileKey = (UserName, String);

/// What follows from samples, before the limits of a job.
#[derive(Clone, Copy)]
struct Estimate {
    memory: Option<Bytes>,
    runtime: Option<Millis>,
    basis: Basis,
}

impl Estimate {
    fn of(samples: &Samples, job: Option<JobId>) -> Estimate {
        Estimate {
            memory: samples.memory(),
            runtime: samples.runtime(),
            basis: samples.basis(job),
        }
    }
}

impl State {
    /// Sets the maximum of automatic memory, unless the user has given it.
    pub(super) fn limit_auto_memory(&self, owner: &UserName, spec: &mut JobSpec) {
        let Some(mut sizing) = spec.sizing.as_deref().copied() else {
            return;
        };
        if let Some(auto) = sizing.memory.as_mut().filter(|auto| !auto.is_max_given) {
            let limits = [
                self.queue(&spec.queue).and_then(|queue| queue.max_memory),
                self.quota_of(owner).memory,
                self.project(&spec.project)
                    .and_then(|project| project.quota.memory),
                self.node_limit(spec, MEMORY_MAX),
            ];
            auto.max = limits
                .into_iter()
                .flatten()
                .filter(|limit| *limit >= MEMORY_MIN)
                .fold(MEMORY_MAX, Ord::min);
            auto.initial = auto.initial.min(auto.max);
            spec.resources.memory = spec.resources.memory.min(auto.max);
            spec.sizing = Some(Box::new(sizing));
        }
    }

    /// Sizes an admitted job by the similar ones.
    pub(super) fn size_new_job(&self, owner: &UserName, spec: &mut JobSpec) {
        if spec.sizing.is_some()
            && let Some(estimate) = self.estimate(&(owner.clone(), spec.profile_key()))
            && let Some(resized) = self.resized(owner, spec, estimate)
        {
            *spec = resized;
        }
    }

    fn estimate(&self, key: &ProfileKey) -> Option<Estimate> {
        let profile = self.usage_profiles.get(key)?;
        Some(Estimate::of(&profile.samples, Some(profile.job)))
    }

    /// The spec with an estimate; `None` if that changes too little.
    fn resized(&self, owner: &UserName, spec: &JobSpec, estimate: Estimate) -> Option<JobSpec> {
        let old = *spec.sizing.as_deref()?;
        let current = spec.resources.memory;
        let mut memory = old
            .memory
            .zip(estimate.memory)
            .map_or(current, |(auto, wanted)| wanted.min(auto.max));
        if memory > current {
            memory = self.within_reach(owner, spec, with_room_to_grow(estimate.basis.peak), memory);
            memory = self
                .grown_memory(owner, spec, spec.resources, memory, None)
                .unwrap_or(current);
        }
        let runtime = estimate.runtime.filter(|_| old.estimates_time);
        let is_close = |old: u64, new: u64| (old - old / 16..=old).contains(&new);
        let stays = is_close(current.0, memory.0)
            && is_close(
                old.runtime.unwrap_or_default().0,
                runtime.unwrap_or_default().0,
            )
            && old
                .basis
                .is_some_and(|basis| basis.job.is_some() == estimate.basis.job.is_some());
        (!stays).then(|| JobSpec {
            resources: Resources {
                memory,
                ..spec.resources
            },
            sizing: Some(Box::new(Sizing {
                runtime,
                basis: Some(estimate.basis),
                ..old
            })),
            ..spec.clone()
        })
    }

    /// How much more memory its node and the quotas have for an attempt.
    fn room_to_grow(&self, job: &Job, attempt: &Attempt) -> Bytes {
        let spec = &job.spec;
        let limits = [
            (
                Some(
                    self.node(attempt.node)
                        .map_or(Bytes(0), |node| node.usable().memory),
                ),
                self.allocated(attempt.node),
            ),
            (
                self.quota_of(&job.owner).memory,
                self.user_usage(&job.owner).allocated,
            ),
            (
                self.project(&spec.project)
                    .and_then(|project| project.quota.memory),
                self.project_usage(&spec.project).allocated,
            ),
        ];
        let mebibyte = Resources {
            memory: Bytes::mebi(1),
            ..Resources::default()
        };
        let longest = attempt
            .reserved_time_limit(spec)
            .unwrap_or_default()
            .plus(spec.max_teardown_time());
        let cost = cost_of(&mebibyte, longest, attempt.suspended_for(self.now())).memory;
        let affordable = (self.unreserved_quota(job).memory / cost.max(1)).saturating_mul(1 << 20);
        Bytes(
            limits
                .into_iter()
                .filter_map(|(limit, used)| Some(limit?.0.saturating_sub(used.memory.0)))
                .fold(affordable, u64::min),
        )
    }
}

impl ApplyContext<'_> {
    /// Records what an attempt has used, also without a sizing: a later job may have one.
    pub(super) fn learn_usage(&mut self, id: JobId, result: &AttemptResult) {
        let Some(job) = self.state.job(id).filter(|_| self.state.has(since::SIZING)) else {
            return;
        };
        let is_sized = job.spec.sizing.is_some();
        let peak = result.usage.memory_peak;
        let runtime = (result.outcome == Outcome::Succeeded).then(|| result.elapsed());
        let has_run_out = result.outcome == Outcome::OutOfMemory && is_sized && peak.0 > 0;
        if runtime.is_none() && !has_run_out {
            return;
        }
        // Short tasks must stay cheap.
        if !is_sized && (peak.0 == 0 || job.array.is_some() && result.elapsed() <= SHORT_TASK) {
            return;
        }
        let key = (job.owner.clone(), job.spec.profile_key());
        if is_sized && job.array.is_some() {
            self.update_array(id, |array| {
                let usage = array.usage.get_or_insert_default();
                usage.samples.add(peak, runtime);
                usage.tasks_until_change = usage.tasks_until_change.saturating_sub(1);
            });
        }
        let known = self.state.usage_profiles.get(&key).cloned();
        if known.is_none() {
            self.evict_profile(&key.0);
        }
        let mut profile = known.unwrap_or_default();
        profile.samples.add(peak, runtime);
        profile.job = id;
        profile.at = self.now();
        self.mark_dirty(RecordKey::UsageProfile(key.0.clone(), key.1.clone()));
        self.state.usage_profiles.insert_mut(key.clone(), profile);
        self.resize_similar(&key, id);
    }

    fn evict_profile(&mut self, user: &UserName) {
        let all = &self.state.usage_profiles;
        let own = || {
            all.range((user.clone(), String::new())..)
                .take_while(|((owner, _), _)| owner == user)
        };
        let max = if all.size() < PROFILES_MAX {
            PROFILES_PER_USER_MAX
        } else {
            PROFILES_PER_USER_MIN
        };
        if own().count() >= max
            && let Some(key) = own()
                .min_by_key(|(_, profile)| profile.at)
                .map(|(key, _)| key.clone())
        {
            self.state.usage_profiles.remove_mut(&key);
            self.mark_dirty(RecordKey::UsageProfile(key.0, key.1));
        }
    }

    /// Resizes the pending jobs of a profile, to which the job `source` has just added a task.
    fn resize_similar(&mut self, key: &ProfileKey, source: JobId) {
        let Some(jobs) = self
            .state
            .user_indexes
            .get(&key.0)
            .and_then(|index| index.resizable.get(&key.1))
        else {
            return;
        };
        let next = self
            .state
            .usage_profiles
            .get(key)
            .map_or(source, |profile| profile.next_resized);
        let others = jobs
            .range(next..)
            .chain(jobs.range(..next))
            .filter(|id| *id != source)
            .take(RESIZED_JOBS_MAX);
        let ids = Vec::from_iter(
            jobs.contains(source)
                .then_some(source)
                .into_iter()
                .chain(others),
        );
        let Some(shared) = self.state.estimate(key) else {
            return;
        };
        let mut bytes = 0;
        for id in ids {
            if let Some(profile) = self.state.usage_profiles.get_mut(key) {
                profile.next_resized = id;
            }
            if bytes >= RESIZED_BYTES_MAX {
                break;
            }
            bytes += self.resize(id, shared).unwrap_or(0);
        }
    }

    /// Returns the size of the new spec, if there is one.
    fn resize(&mut self, id: JobId, shared: Estimate) -> Option<usize> {
        let job = self.state.job(id)?;
        let estimate = match job.array.as_ref().and_then(|array| array.usage.as_ref()) {
            Some(usage) if usage.tasks_until_change > 0 => return None,
            Some(usage)
                if usage.samples.count() >= OWN_SAMPLES_MIN
                    || usage.samples.count() as u64 >= shared.basis.tasks =>
            {
                if shared.basis.job != Some(id) {
                    return None;
                }
                Estimate::of(&usage.samples, None)
            }
            Some(_) | None => shared,
        };
        let spec = self.state.resized(&job.owner, &job.spec, estimate)?;
        let bytes = spec.heap_bytes();
        let pause = bytes / SPEC_BYTES_PER_TASK + job.tasks.size() / REINDEXED_PER_TASK;
        if pause > 0 && job.array.is_some() {
            self.update_array(id, |array| {
                array.usage.get_or_insert_default().tasks_until_change = pause as u64
            });
        }
        self.mark_dirty(RecordKey::Spec(id));
        self.state.replace_spec(id, spec);
        Some(bytes)
    }

    /// Gives a running attempt more than it uses, or else at least that, or else nothing.
    pub(super) fn grow_in_place(&mut self, id: TaskId, needed: Bytes) {
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        let Some((attempt, auto)) = task.attempt().zip(job.spec.auto_memory()) else {
            return;
        };
        let current = job.resources_of(Some(task));
        let first = attempt
            .growth()
            .map_or(current.memory, |growth| growth.first);
        let possible = Bytes(
            current
                .memory
                .0
                .saturating_add(self.state.room_to_grow(job, attempt).0),
        );
        let wanted = with_room_to_grow(needed.min(auto.max)).min(possible);
        let granted = self
            .state
            .grown_memory(&job.owner, &job.spec, current, wanted, Some(auto.max))
            .ok()
            .filter(|memory| *memory >= needed)
            .unwrap_or(current.memory);
        let mut task = task.clone();
        task.grown_memory = Some(granted);
        let added = job.resources_of(Some(&task)).minus(&current);
        self.update_allocated((job.owner.clone(), job.spec.project.clone()), |sum| {
            sum.plus(&added)
        });
        // The indexes read the resources of a task only when it comes or goes.
        self.state.remove_task(id);
        self.put_task(task);
        self.update_control(id, |control| {
            control.growth = Some(Growth {
                first,
                needed,
                granted,
            })
        });
    }
}
