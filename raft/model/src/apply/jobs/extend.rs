//! Grants the requests of jobs for more time (`$GO_EXTEND`).

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::ApplyContext;
use crate::id::TaskId;
use crate::jobs::Job;
use crate::jobs::attempt::Attempt;
use crate::limits::{EXTENSION_REQUESTS_MAX, TIME_LIMIT_MAX};
use crate::resource::{ResourceTime, Resources};
use crate::unit::Millis;
use crate::users::JobRole;

impl ApplyContext<'_> {
    /// Grants as much of the requested extension as policy, queue, quotas and reservations allow.
    pub(in crate::apply) fn extend(&mut self, id: TaskId, requested: Millis) {
        let Some((job, task)) = self.state.task(id) else {
            return;
        };
        // The ranks that wait for steps must last as long as the program.
        let tasks = if job.spec.placement().first_node_only {
            Vec::from_iter(job.tasks.values())
        } else {
            Vec::from([task])
        };
        let resources = tasks.iter().fold(Resources::default(), |sum, task| {
            sum.plus(&job.resources_of(Some(task)))
        });
        let limits = tasks
            .iter()
            .filter_map(|task| task.attempt())
            .map(|attempt| self.max_extension(job, resources, attempt));
        let Some(max) = limits.min_by_key(|(max, _)| *max) else {
            return;
        };
        let time_limit = job.spec.time_limit.unwrap_or_default();
        for id in Vec::from_iter(tasks.iter().map(|task| task.id)) {
            self.grant(id, time_limit, requested, max);
        }
    }

    fn grant(
        &mut self,
        id: TaskId,
        time_limit: Millis,
        requested: Millis,
        (max, reason): (Millis, &str),
    ) {
        self.update_control(id, |control| {
            control.postpone_if(requested.min(max) > control.extension);
            control.extension = control.extension.max(requested.min(max));
            let limit = time_limit.plus(control.extension);
            control.longest_time_limit = control.longest_time_limit.map(|it| it.max(limit));
            control.extension_requests += 1;
            control.extension_requested = match control.extension_requests {
                ..EXTENSION_REQUESTS_MAX => requested,
                // No further request is larger.
                EXTENSION_REQUESTS_MAX.. => Millis(u64::MAX),
            };
            let (requested, granted) = (requested.0 / 1000, control.extension.0 / 1000);
            control.message = match granted < requested {
                true => {
                    format!("requested {requested} s more and was granted {granted} s: {reason}")
                }
                false => String::new(),
            };
        });
    }

    /// The largest extension that an attempt may have, and what limits it.
    fn max_extension(
        &self,
        job: &Job,
        resources: Resources,
        attempt: &Attempt,
    ) -> (Millis, &'static str) {
        let Some(limit) = job.spec.time_limit else {
            return (Millis(0), "the job has no time limit");
        };
        if job.set_by.time_limit > JobRole::Owner {
            return (Millis(0), "another user has set the time limit");
        }
        if self
            .state
            .owner_denial(&job.owner, &job.spec.project)
            .is_some()
        {
            return (Millis(0), "the owner may no longer use the project");
        }
        let queue = self.state.queue(&job.spec.queue);
        let of_queue = queue.and_then(|queue| queue.max_time_limit);
        let left = self.state.unreserved_quota(job);
        let second = ResourceTime::of(&resources, Millis::seconds(1));
        let seconds = left.seconds_at(&second);
        let reserved = attempt.reserved_time_limit(&job.spec).unwrap_or(limit);
        let of_quotas = reserved.plus(Millis::seconds(seconds)).minus(limit);
        let of_policy = self.state.policy.jobs.max_extension;
        let of_queue = of_queue.unwrap_or(TIME_LIMIT_MAX).minus(limit);
        let granted = attempt.time_limit(&job.spec).unwrap_or(limit).minus(limit);
        let spare = self.state.time_until_node_is_needed(job, attempt);
        let of_node = granted.plus(spare.unwrap_or(TIME_LIMIT_MAX));
        let limits = [
            (of_policy, "the cluster policy allows no more"),
            (of_queue, "the queue allows no more"),
            (of_quotas, "the quota allows no more"),
            (of_node, "another job or a reservation needs the node"),
        ];
        let lowest = limits.into_iter().min_by_key(|(max, _)| *max);
        lowest.unwrap_or_default()
    }
}
