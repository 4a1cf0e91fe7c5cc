//! Checks jobs against queues and quotas. The scheduler, `apply` and the pending reason share this
//! comparison.

use alloc::vec::Vec;

use super::State;
use crate::jobs::Job;
use crate::jobs::spec::JobSpec;
use crate::projects::Project;
use crate::projects::quota::{Quota, QuotaSubject};
use crate::projects::quota_usage::{QuotaUsage, UsageScopes};
use crate::resource::{ResourceTime, Resources};
use crate::scheduling::blocked::{BlockedReason, QuotaResource};
use crate::unit::Timestamp;
use crate::users::UserName;

impl State {
    /// Returns everything that blocks a task with these resources from starting at the given usage,
    /// except licenses. `now` is ignored if it is behind the cluster time.
    pub fn blocked_by(
        &self,
        job: &Job,
        resources: Resources,
        usage: UsageScopes<'_>,
        now: Timestamp,
    ) -> Vec<BlockedReason> {
        let (spec, now) = (&job.spec, now.max(self.now()));
        let denials = self.owner_denial(&job.owner, &spec.project).into_iter();
        let denials = denials.chain(self.spec_denial(&job.owner, spec));
        let mut reasons: Vec<_> = denials.map(BlockedReason::Denied).collect();
        if let Some(queue) = self.queue(&spec.queue) {
            if !queue.started {
                reasons.push(BlockedReason::QueueStopped(queue.name.clone()));
            }
            let is_full =
                |limit: &u32| usage.in_queue.running.saturating_add(spec.width()) > *limit;
            if let Some(limit) = queue.max_running_per_user.filter(is_full) {
                let queue = queue.name.clone();
                reasons.push(BlockedReason::QueueRunning { queue, limit });
            }
        }
        let user = || QuotaSubject::User(job.owner.clone());
        let project = || QuotaSubject::Project(spec.project.clone());
        let (request, of_user) = ((&**spec, resources), self.quota_of(&job.owner));
        reasons.extend(self.exceeded(&of_user, user, usage.user, request, now));
        if let Some(Project { quota, .. }) = self.project(&spec.project) {
            reasons.extend(self.exceeded(quota, project, usage.project, request, now));
        }
        reasons
    }

    /// The quota of a user: their own, or the default.
    pub fn quota_of(&self, user: &UserName) -> Quota {
        let user_quota = self.user(&user.0).and_then(|user| user.quota);
        user_quota.unwrap_or(self.policy().jobs.user_quota)
    }

    /// The usage of a user or project in the window that ends now.
    pub fn usage_history(&self, subject: &QuotaSubject, now: Timestamp) -> ResourceTime {
        let days = self.policy().jobs.usage_window_days;
        let history = self.usage_histories.get(subject);
        history.map_or_else(ResourceTime::default, |history| history.within(now, days))
    }

    /// Returns the limit that the job would exceed even without any other usage, and the field of
    /// the spec that requests too much.
    pub fn exceeds_alone(
        &self,
        owner: &UserName,
        spec: &JobSpec,
        resources: Resources,
    ) -> Option<(&'static str, BlockedReason)> {
        let check = |quota: &Quota, subject| {
            let reasons = exceeded(quota, &subject, (spec, resources), |_| 0);
            reasons.into_iter().next()
        };
        let user = QuotaSubject::User(owner.clone());
        let blocked = check(&self.quota_of(owner), user).or_else(|| {
            let project = QuotaSubject::Project(spec.project.clone());
            check(&self.project(&spec.project)?.quota, project)
        });
        let blocked = blocked.or_else(|| self.missing_licenses(spec, |_| 0).next())?;
        let field = match blocked {
            BlockedReason::Quota { resource, .. } => resource.field(),
            BlockedReason::TimeLimitRequired(_) => QuotaResource::CpuTime.field(),
            BlockedReason::License { .. } => "licenses",
            BlockedReason::QueueStopped(_)
            | BlockedReason::QueueRunning { .. }
            | BlockedReason::Denied(_) => "queue",
        };
        Some((field, blocked))
    }

    /// Returns the limits of a quota that the job would exceed now.
    fn exceeded(
        &self,
        quota: &Quota,
        subject: impl Fn() -> QuotaSubject,
        usage: &QuotaUsage,
        request: (&JobSpec, Resources),
        now: Timestamp,
    ) -> Vec<BlockedReason> {
        if !quota.applies_at_start() {
            return Vec::new();
        }
        let subject = subject();
        exceeded(quota, &subject, request, |resource| match resource {
            QuotaResource::Cpu => usage.allocated.cpu.0,
            QuotaResource::Memory => usage.allocated.memory.0,
            // Shares are added up before they are rounded.
            QuotaResource::Gpus => usage
                .allocated
                .plus(&request.1)
                .rounded_gpus()
                .saturating_sub(request.1.rounded_gpus())
                .into(),
            QuotaResource::Licenses => usage.licenses,
            QuotaResource::Running => usage.running.into(),
            QuotaResource::Disk => self.disk_usage_by(&subject).0.saturating_add(usage.disk.0),
            QuotaResource::CpuTime => self.usage_history(&subject, now).plus(&usage.reserved).cpu,
            QuotaResource::MemoryTime => {
                self.usage_history(&subject, now)
                    .plus(&usage.reserved)
                    .memory
            }
            QuotaResource::GpuTime => self.usage_history(&subject, now).plus(&usage.reserved).gpus,
        })
    }
}

/// Returns the limits that a task would exceed, given the current usage. The tasks of a gang count
/// together.
fn exceeded(
    quota: &Quota,
    subject: &QuotaSubject,
    (spec, resources): (&JobSpec, Resources),
    used: impl Fn(QuotaResource) -> u64,
) -> Vec<BlockedReason> {
    let mut reasons = Vec::new();
    for resource in QuotaResource::ALL {
        let Some(limit) = resource.limit(quota) else {
            continue;
        };
        let Some(requested) = resource.requested(spec, resources) else {
            reasons.push(BlockedReason::TimeLimitRequired(subject.clone()));
            break;
        };
        // A limit that was lowered below the usage must not block jobs that request none.
        if requested == 0
            && matches!(
                resource,
                QuotaResource::Gpus | QuotaResource::Licenses | QuotaResource::GpuTime
            )
        {
            continue;
        }
        let (requested, used) = (
            requested.saturating_mul(spec.width().into()),
            used(resource),
        );
        if used.saturating_add(requested) > limit {
            reasons.push(BlockedReason::Quota {
                subject: subject.clone(),
                resource,
                requested,
                used,
                limit,
            });
        }
    }
    reasons
}
