//! The scheduler's part of `admin policy`: applies its options, and formats its settings.

use api_types::jobs::request::Placement;
use api_types::scheduling::policy::{SchedulerPolicy, Weights};

use crate::args::admin::scheduler::SchedulerSet;
use crate::output::format;

/// Applies options to the settings.
pub(in crate::commands) fn changed(
    changes: SchedulerSet,
    current: SchedulerPolicy,
) -> SchedulerPolicy {
    let mut user_priorities = current.user_priorities;
    for (user, priority) in changes.user_priorities {
        match priority {
            Some(priority) => user_priorities.insert(user, priority),
            None => user_priorities.remove(&user),
        };
    }
    SchedulerPolicy {
        policy: changes.scheduler.or(current.policy),
        weights: Weights {
            fair_share: changes.weight_fair_share.or(current.weights.fair_share),
            age: changes.weight_age.or(current.weights.age),
            size: changes.weight_size.or(current.weights.size),
            queue: changes.weight_queue.or(current.weights.queue),
            project: changes.weight_project.or(current.weights.project),
        },
        half_life_seconds: changes.half_life.or(current.half_life_seconds),
        max_age_seconds: changes.max_age.or(current.max_age_seconds),
        backfill_depth: changes.backfill_depth.or(current.backfill_depth),
        max_wait_seconds: changes.max_wait.or(current.max_wait_seconds),
        assumed_time_limit_seconds: (changes.assumed_time_limit)
            .or(current.assumed_time_limit_seconds),
        placement: changes.placement.or(current.placement),
        plugin_timeout_ms: changes.plugin_timeout.or(current.plugin_timeout_ms),
        user_priorities,
    }
}

/// Names and values of the settings, named after the options that change them.
pub(in crate::commands) fn fields(policy: &SchedulerPolicy) -> Vec<(&'static str, Option<String>)> {
    let placement = policy.placement.map(|placement| match placement {
        Placement::Pack => "pack".into(),
        Placement::Spread => "spread".into(),
    });
    let priorities = policy.user_priorities.iter();
    let priorities: Vec<String> = priorities
        .map(|(user, priority)| format!("{user}:{priority}"))
        .collect();
    let priorities = (!priorities.is_empty()).then(|| format::sanitize(&priorities.join(", ")));
    let days = |seconds: Option<u64>| seconds.map(format::days);
    vec![
        ("scheduler", policy.policy.as_deref().map(format::sanitize)),
        (
            "plugin-timeout",
            policy.plugin_timeout_ms.map(format::millis),
        ),
        ("weights", Some(weights(policy.weights))),
        ("half-life", days(policy.half_life_seconds)),
        ("max-age", days(policy.max_age_seconds)),
        (
            "backfill-depth",
            policy.backfill_depth.map(|depth| depth.to_string()),
        ),
        ("max-wait", days(policy.max_wait_seconds)),
        ("assumed-time", days(policy.assumed_time_limit_seconds)),
        ("placement", placement),
        ("user-priorities", priorities),
    ]
}

fn weights(weights: Weights) -> String {
    let named = [
        ("fair-share", weights.fair_share),
        ("age", weights.age),
        ("size", weights.size),
        ("queue", weights.queue),
        ("project", weights.project),
    ];
    let texts = named
        .into_iter()
        .filter_map(|(name, weight)| Some(format!("{name} {}", weight?)));
    texts.collect::<Vec<_>>().join(", ")
}
