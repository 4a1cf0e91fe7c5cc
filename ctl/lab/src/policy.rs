//! A policy with settings, written as `multifactor:backfill_depth=0:half_life=1d`.

use model::Millis;
use model::limits::{PLUGIN_TIMEOUTS, TIME_LIMIT_MAX};
use model::scheduling::placement::Strategy;
use model::scheduling::policy::{PolicyKind, SchedulerPolicy};

use crate::cluster::Cluster;

/// Parses a duration to milliseconds.
pub type DurationParser = fn(&str) -> Result<u64, String>;

/// A policy to compare.
#[derive(Clone, Debug)]
pub struct Policy {
    /// As it was written.
    pub(crate) name: String,
    pub(crate) settings: SchedulerPolicy,
    /// `mem=auto`: the request of each job is the maximum of its automatic memory.
    pub auto_memory: bool,
    /// `time=auto`.
    pub(crate) auto_time: bool,
}

impl Policy {
    /// Parses a policy. Settings that it does not name are those of the cluster.
    ///
    /// Besides the policies of a cluster there is `easy`: `fifo` with a planned start for the first
    /// blocked job only, and without `max_wait`. The path of `exec:` may be relative.
    ///
    /// # Errors
    /// Returns what is wrong, and what is allowed.
    pub fn parse(text: &str, cluster: &Cluster, millis: DurationParser) -> Result<Policy, String> {
        let (mut kind, mut assignments) = (text, Vec::new());
        while let Some((rest, last)) = kind.rsplit_once(':')
            && let Some(assignment) = last.split_once('=')
        {
            assignments.push(assignment);
            kind = rest;
        }
        let mut settings = cluster.policy.clone();
        // No job waits for a slow program here, and the result must not depend on the host.
        settings.plugin_timeout = *PLUGIN_TIMEOUTS.end();
        if kind == "easy" {
            settings.kind = PolicyKind::Fifo;
            (settings.backfill_depth, settings.max_wait) = (1, TIME_LIMIT_MAX);
        } else if let Some(path) = kind.strip_prefix("exec:") {
            if cfg!(windows) {
                return Err("exec: needs Linux or macOS; on Windows, run goctl in WSL".into());
            }
            let path = std::path::absolute(path).map_err(|error| format!("exec: {error}"))?;
            settings.kind = format!("exec:{}", path.display()).parse()?;
        } else {
            settings.kind = kind
                .parse()
                .map_err(|error: String| format!("{error}, or easy"))?;
        }
        let [auto_memory, auto_time] =
            ["mem", "time"].map(|key| assignments.contains(&(key, "auto")));
        for (key, value) in assignments.into_iter().rev() {
            set(&mut settings, key, value, millis).map_err(|error| format!("{key}: {error}"))?;
        }
        match settings.invalid_field() {
            Some((field, limit)) => Err(format!("{field}: {limit}")),
            None => Ok(Policy {
                name: text.into(),
                settings,
                auto_memory,
                auto_time,
            }),
        }
    }
}

fn set(
    policy: &mut SchedulerPolicy,
    key: &str,
    value: &str,
    millis: DurationParser,
) -> Result<(), String> {
    let number = || (value.parse()).map_err(|_| format!("`{value}` is not a whole number"));
    let duration = || millis(value).map(Millis);
    // The start of a job is estimated with `multifactor` if the policy is a program.
    let has_weights = matches!(policy.kind, PolicyKind::Multifactor | PolicyKind::Exec(_));
    match key {
        "fair_share" | "age" | "size" | "queue" | "project" if !has_weights => {
            return Err("this policy has no weights; use multifactor".into());
        }
        "mem" | "time" if value == "auto" => {}
        "mem" | "time" => return Err("must be auto".into()),
        "backfill_depth" => policy.backfill_depth = number()?,
        "half_life" => policy.half_life = duration()?,
        "max_age" => policy.max_age = duration()?,
        "max_wait" => policy.max_wait = duration()?,
        "assumed_time_limit" => policy.assumed_time_limit = duration()?,
        "plugin_timeout" => policy.plugin_timeout = duration()?,
        "fair_share" => policy.weights.fair_share = number()?,
        "age" => policy.weights.age = number()?,
        "size" => policy.weights.size = number()?,
        "queue" => policy.weights.queue = number()?,
        "project" => policy.weights.project = number()?,
        "placement" => {
            policy.strategy = match value {
                "pack" => Strategy::Pack,
                "spread" => Strategy::Spread,
                _ => return Err("must be pack or spread".into()),
            }
        }
        _ => {
            let known = "backfill_depth, half_life, max_age, max_wait, assumed_time_limit, \
                plugin_timeout, placement, mem, time, or a weight: fair_share, age, size, queue, \
                project";
            return Err(format!("not a setting; use {known}"));
        }
    }
    Ok(())
}
