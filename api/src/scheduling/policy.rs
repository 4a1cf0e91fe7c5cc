//! Converts the settings of the scheduler.

use api_types::scheduling::policy as api;
use model::Millis;
use model::scheduling::policy::{SchedulerPolicy, Weights};
use model::users::UserName;

use crate::service::error::Error;

pub(crate) fn policy_to_api(policy: &SchedulerPolicy) -> api::SchedulerPolicy {
    let seconds = |duration: Millis| Some(duration.0 / 1000);
    let priorities = policy.user_priorities.iter();
    let priorities = priorities.map(|(user, priority)| (user.0.clone(), *priority));
    api::SchedulerPolicy {
        policy: Some(policy.kind.to_string()),
        weights: api::Weights {
            fair_share: Some(policy.weights.fair_share),
            age: Some(policy.weights.age),
            size: Some(policy.weights.size),
            queue: Some(policy.weights.queue),
            project: Some(policy.weights.project),
        },
        half_life_seconds: seconds(policy.half_life),
        max_age_seconds: seconds(policy.max_age),
        backfill_depth: Some(policy.backfill_depth),
        max_wait_seconds: seconds(policy.max_wait),
        assumed_time_limit_seconds: seconds(policy.assumed_time_limit),
        placement: Some(policy.strategy),
        plugin_timeout_ms: Some(policy.plugin_timeout.0),
        user_priorities: priorities.collect(),
    }
}

/// Also checks the limits, so that an invalid request changes no other part of the policy.
pub(crate) fn policy_from_api(request: api::SchedulerPolicy) -> Result<SchedulerPolicy, Error> {
    let invalid = |field: &str, message| {
        Error::invalid(format!("scheduler.{field}"), message, "correct the field")
    };
    let kind = request.policy.as_deref().map(str::parse).transpose();
    let kind = kind.map_err(|message| invalid("policy", message))?;
    let defaults = SchedulerPolicy::default();
    let time = |seconds: Option<u64>, default| seconds.map_or(default, Millis::seconds);
    let priorities = request.user_priorities.into_iter();
    let priorities = priorities.map(|(user, priority)| (UserName(user), priority));
    let policy = SchedulerPolicy {
        kind: kind.unwrap_or(defaults.kind),
        weights: weights_from_api(request.weights, defaults.weights),
        half_life: time(request.half_life_seconds, defaults.half_life),
        max_age: time(request.max_age_seconds, defaults.max_age),
        backfill_depth: request.backfill_depth.unwrap_or(defaults.backfill_depth),
        max_wait: time(request.max_wait_seconds, defaults.max_wait),
        assumed_time_limit: time(
            request.assumed_time_limit_seconds,
            defaults.assumed_time_limit,
        ),
        strategy: request.placement.unwrap_or(defaults.strategy),
        plugin_timeout: (request.plugin_timeout_ms).map_or(defaults.plugin_timeout, Millis),
        user_priorities: priorities.collect(),
    };
    match policy.invalid_field() {
        Some((field, message)) => Err(invalid(field, format!("must be {message}"))),
        None => Ok(policy),
    }
}

fn weights_from_api(weights: api::Weights, defaults: Weights) -> Weights {
    Weights {
        fair_share: weights.fair_share.unwrap_or(defaults.fair_share),
        age: weights.age.unwrap_or(defaults.age),
        size: weights.size.unwrap_or(defaults.size),
        queue: weights.queue.unwrap_or(defaults.queue),
        project: weights.project.unwrap_or(defaults.project),
    }
}
