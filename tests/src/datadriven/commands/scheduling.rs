//! Commands about the scheduler: its policy, labels, reservations, preemptions and alarms.

use anyhow::{Result, bail};
use model::Command;
use model::command::{CommitPlan, LabelNode, Preemption, SetAlarm};
use model::nodes::label::LabelSelector;
use model::scheduling::placement::{PlacementSpec, Strategy};
use model::scheduling::policy::{SchedulerPolicy, Weights};
use model::scheduling::reservation::Reservation;

use super::World;
use super::projects::{access_list, names};
use crate::datadriven::args::{Args, expand, length};

/// Parses a command, `None` if the name is unknown.
pub(super) fn parse(world: &World, name: &str, args: &mut Args) -> Result<Option<Command>> {
    Ok(Some(match name {
        "scheduler" => {
            let current = &world.replica.state.policy().scheduler;
            Command::SetSchedulerPolicy(Box::new(policy(current, args)?))
        }
        // `label n1 ssd arch:arm64 -rack` sets two labels and removes one.
        "label" => Command::LabelNode(LabelNode {
            node: world.node(&args.next("node")?)?,
            labels: args.rest().iter().map(|word| label(word)).collect(),
        }),
        "reservation" => Command::PutReservation(reservation(world, args)?),
        "remove-reservation" => Command::RemoveReservation(args.next("name")?),
        // Without a message, the alarm is cleared.
        "alarm" => Command::SetAlarm(SetAlarm {
            name: args.next("name")?,
            message: args.maybe_next().map(|text| expand(&text)),
        }),
        // `preempt 1_0#1 for=3` is a plan of a scheduler that may have seen an older state.
        "preempt" => Command::CommitPlan(CommitPlan {
            preemptions: vec![Preemption {
                attempt: args.next("attempt")?.parse()?,
                by: args.number("for")?,
            }],
            ..CommitPlan::default()
        }),
        _ => return Ok(None),
    }))
}

/// Parses `require=ssd,!gpu prefer=rack=r1 exclusive strategy=spread nodes=4` of a job.
pub(super) fn placement(args: &mut Args) -> Result<Option<PlacementSpec>> {
    let placement = PlacementSpec {
        required: selectors(args, "require")?,
        preferred: selectors(args, "prefer")?,
        exclusive: args.flag("exclusive"),
        strategy: strategy(args)?,
        nodes: args.number("nodes")?,
        ..PlacementSpec::default()
    };
    Ok((placement != PlacementSpec::default()).then_some(placement))
}

/// Omitted values stay as they are.
fn policy(current: &SchedulerPolicy, args: &mut Args) -> Result<SchedulerPolicy> {
    let (kind, weights) = (args.option("policy"), current.weights);
    let kind = kind.map(|text| text.parse().map_err(anyhow::Error::msg));
    let mut user_priorities = current.user_priorities.clone();
    let priorities = args.pairs::<u8>("priorities")?.into_iter();
    user_priorities.extend(priorities.map(|(user, priority)| (user.as_str().into(), priority)));
    Ok(SchedulerPolicy {
        kind: kind.transpose()?.unwrap_or_else(|| current.kind.clone()),
        weights: Weights {
            fair_share: args.number("fair_share")?.unwrap_or(weights.fair_share),
            age: args.number("age")?.unwrap_or(weights.age),
            size: args.number("size")?.unwrap_or(weights.size),
            queue: args.number("queue")?.unwrap_or(weights.queue),
            project: args.number("project")?.unwrap_or(weights.project),
        },
        half_life: args.length("half_life")?.unwrap_or(current.half_life),
        max_age: args.length("max_age")?.unwrap_or(current.max_age),
        backfill_depth: args.number("depth")?.unwrap_or(current.backfill_depth),
        max_wait: args.length("max_wait")?.unwrap_or(current.max_wait),
        assumed_time_limit: (args.length("assumed")?).unwrap_or(current.assumed_time_limit),
        strategy: strategy(args)?.unwrap_or(current.strategy),
        plugin_timeout: (args.length("plugin_timeout")?).unwrap_or(current.plugin_timeout),
        user_priorities,
    })
}

/// Parses `NAME in=1h for=2h nodes=n1,n2 access=ada,lab/`. The defaults are now, all and nobody.
fn reservation(world: &World, args: &mut Args) -> Result<Reservation> {
    let starts_at = world.now().plus(args.length("in")?.unwrap_or_default());
    let ids = |text| names(Some(text)).map(|name| world.node(&name)).collect();
    Ok(Reservation {
        name: args.next("name")?,
        description: String::new(),
        starts_at,
        ends_at: starts_at.plus(length(&args.option_or("for", "1h"))?),
        nodes: args.option("nodes").map(ids).transpose()?,
        access: access_list(args.option("access")),
    })
}

fn label(word: &str) -> (String, Option<String>) {
    let (key, value) = word.split_once(':').unwrap_or((word, ""));
    match key.strip_prefix('-') {
        Some(key) => (key.into(), None),
        None => (expand(key), Some(expand(value))),
    }
}

fn selectors(args: &mut Args, key: &str) -> Result<Vec<LabelSelector>> {
    let selectors = names(args.option(key)).map(|text| text.parse().map_err(anyhow::Error::msg));
    selectors.collect()
}

fn strategy(args: &mut Args) -> Result<Option<Strategy>> {
    Ok(match args.option("strategy").as_deref() {
        None => None,
        Some("pack") => Some(Strategy::Pack),
        Some("spread") => Some(Strategy::Spread),
        Some(other) => bail!("`{other}` is neither pack nor spread"),
    })
}
