//! Scheduler loop: plans placements whenever the state changes, and proposes them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_core::clock;
use model::command::CommitPlan;
use model::store::ReplicatedStore;
use model::{Command, Reply, State, Timestamp};
use scheduler::backoff::BackoffTracker;

use super::context::LeaderContext;

/// Interval of the loop while the state does not change: time alone can make a task eligible.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(ctx: LeaderContext) {
    let mut backoff = BackoffTracker::default();
    loop {
        let index = ctx.raft.applied();
        let started = Instant::now();
        let (state, now) = (ctx.raft.read(), ctx.raft.now());
        let planned = tokio::task::spawn_blocking(move || plan(&state, backoff, now)).await;
        let Ok((plan, updated)) = planned else {
            tracing::error!("scheduler panicked");
            return;
        };
        backoff = updated;
        let duration = started.elapsed();
        ctx.scheduler_metrics.record_plan(duration, clock::now());
        let mut placed = false;
        if !plan.is_empty() {
            let reply = ctx.propose(Command::CommitPlan(plan)).await;
            if let Some(Reply::Planned { accepted, .. }) = reply {
                ctx.scheduler_metrics.record_placements(accepted);
                placed = accepted > 0;
            }
        }
        if !placed {
            // Limits the loop to half of a CPU while passes place nothing.
            tokio::time::sleep(duration).await;
            // A timeout is expected, see `RETRY_INTERVAL`.
            let _ = tokio::time::timeout(RETRY_INTERVAL, ctx.raft.wait_applied(index)).await;
        }
    }
}

/// One scheduling pass. Blocks: it takes long if very many kinds of jobs are pending.
fn plan(
    state: &Arc<State>,
    mut backoff: BackoffTracker,
    now: Timestamp,
) -> (CommitPlan, BackoffTracker) {
    let waiting = backoff.in_backoff(state, clock::monotonic(), now);
    (scheduler::plan(state, &waiting, now), backoff)
}
