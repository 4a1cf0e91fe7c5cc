//! Scheduler loop: plans placements whenever the state changes, and proposes them.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use agent_core::clock;
use model::cluster::alarm::SCHEDULER_PLUGIN;
use model::command::{CommitPlan, SetAlarm};
use model::store::ReplicatedStore;
use model::{Command, Reply, State};
use plugin::{Planner, Programs};
use scheduler::backoff::BackoffTracker;

use super::context::LeaderContext;
use super::sample_nodes::SampleLookup;

/// Interval of the loop while the state does not change: time alone can make a task eligible.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Delay after a plan that changed nothing. It doubles up to [`RETRY_INTERVAL`] while that repeats.
const NO_EFFECT_DELAY_MIN: Duration = Duration::from_millis(1);

/// What a pass has achieved.
enum Progress {
    /// Attempts were placed or stopped, so the next pass may do more at once.
    Attempts,
    /// Nothing was proposed, or something that concerns no node.
    Other,
    /// A plan changed nothing. Its own log entry must not start the next pass.
    NoEffect,
}

/// `programs` is the directory of the programs that the policy may name.
pub(super) async fn run(
    ctx: LeaderContext,
    programs: PathBuf,
    api: tokio::sync::mpsc::Sender<api::JobConnection>,
) {
    let mut samples = SampleLookup::new(api);
    let mut planner = Planner::new(Programs::In(programs));
    let mut backoff = BackoffTracker::default();
    let mut no_effect_delay = NO_EFFECT_DELAY_MIN;
    loop {
        let index = ctx.raft.applied();
        let started = Instant::now();
        let (state, now) = (ctx.raft.read(), ctx.raft.now());
        samples.update(&state, planner.sample_nodes()).await;
        // Blocks: very many kinds of jobs may be pending, or a program may be slow.
        let pass = tokio::task::spawn_blocking(move || {
            let waiting = backoff.in_backoff(&state, clock::monotonic(), now);
            let mut plan = planner.plan(&state, &waiting, now);
            plan.prefetches = scheduler::prefetch::plan(&state, now);
            (plan, planner, backoff)
        });
        let Ok(result) = pass.await else {
            tracing::error!("scheduler panicked");
            return;
        };
        let plan;
        (plan, planner, backoff) = result;
        let duration = started.elapsed();
        ctx.scheduler_metrics.record_plan(duration, clock::now());
        let progress = commit(&ctx, plan).await;
        let has_new_alarm = update_alarm(&ctx, planner.failure()).await;
        match progress {
            Progress::NoEffect => {
                tokio::time::sleep(no_effect_delay.max(duration)).await;
                no_effect_delay = RETRY_INTERVAL.min(2 * no_effect_delay);
                continue;
            }
            // After the time-out of a program, a pause as long would double the stall.
            Progress::Other if !has_new_alarm => {
                // Limits the loop to half of a CPU while passes place nothing.
                tokio::time::sleep(duration).await;
                // A timeout is expected, see `RETRY_INTERVAL`.
                let _ = tokio::time::timeout(RETRY_INTERVAL, ctx.raft.wait_applied(index)).await;
            }
            Progress::Attempts | Progress::Other => {}
        }
        no_effect_delay = NO_EFFECT_DELAY_MIN;
    }
}

async fn commit(ctx: &LeaderContext, mut plan: CommitPlan) -> Progress {
    // A leader whose clock is ahead would stop attempts before the deadline of a drain.
    if plan.preemptions.iter().any(|it| it.by.is_none()) && !ctx.raft.check_clock().await {
        plan.preemptions.retain(|it| it.by.is_some());
    }
    if plan.is_empty() {
        return Progress::Other;
    }
    let summary = |state: &State| (state.node_changes().revision(), state.active_jobs());
    let before = summary(&ctx.raft.read());
    let (preempts, evaluates) = (!plan.preemptions.is_empty(), !plan.evaluate.is_empty());
    let Some(Reply::Planned { accepted, .. }) = ctx.propose(Command::CommitPlan(plan)).await else {
        return Progress::NoEffect;
    };
    ctx.scheduler_metrics.record_placements(accepted);
    let after = summary(&ctx.raft.read());
    if accepted > 0 || preempts && after.0 != before.0 {
        Progress::Attempts
    } else if evaluates || after != before {
        Progress::Other
    } else {
        Progress::NoEffect
    }
}

/// Makes the alarm say how the program fails, or clears it, also if an earlier leader raised it.
/// Returns true if that has changed it.
async fn update_alarm(ctx: &LeaderContext, failure: Option<&str>) -> bool {
    let is_current = |state: &State| {
        let alarm = state.alarms().find(|alarm| alarm.name == SCHEDULER_PLUGIN);
        alarm.map(|alarm| alarm.message.as_str()) == failure
    };
    if is_current(&ctx.raft.read()) {
        return false;
    }
    let set = SetAlarm {
        name: SCHEDULER_PLUGIN.into(),
        message: failure.map(Into::into),
    };
    let is_set = ctx.propose(Command::SetAlarm(set)).await == Some(Reply::Done);
    match failure.filter(|_| is_set) {
        Some(failure) => tracing::warn!(failure, "scheduler plugin failed; using multifactor"),
        None if is_set => tracing::info!("alarm of the scheduler plugin cleared"),
        None => {}
    }
    is_set
}
