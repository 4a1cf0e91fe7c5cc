//! Repeated power losses of one or all heads under load, at any time and at failpoints before and
//! after disk syncs. No acknowledged job is lost.

use std::time::Instant;

use anyhow::Context;
use tests::robustness::env::{RobustnessEnv, print_line, print_times};
use tests::robustness::validate::Tolerance;
use tests::robustness::{Times, env_or};

use tests::storage_faults::cluster::{DiskFaultCluster, Sizes, open};

use super::schedule::{self, PowerLoss};

const POWER_LOSSES: usize = 5;
/// With this seed, few power losses cover many kinds: log entries, a vote, a snapshot installation.
const SEED: u64 = 1_696;

#[test]
fn power_losses_lose_no_acknowledged_jobs() -> anyhow::Result<()> {
    let (count, seed) = (env_or("POWER_LOSSES", POWER_LOSSES)?, env_or("SEED", SEED)?);
    run(seed, count).with_context(|| {
        format!("replay with: SEED={seed} POWER_LOSSES={count} packaging/robustness.sh power_loss")
    })
}

fn run(seed: u64, count: usize) -> anyhow::Result<()> {
    let mut env = open(Sizes::default())?;
    let mut recovery_times = Times::default();
    for (number, power_loss) in schedule::generate(seed, count).into_iter().enumerate() {
        let head = env.cluster.heads()[power_loss.head].clone();
        let what = format!(
            "power loss {} of {count}: {}",
            number + 1,
            power_loss.describe(&head)
        );
        inject(&mut env, power_loss, &head, &mut recovery_times).with_context(|| {
            let cluster = &env.cluster;
            let logs = cluster
                .heads()
                .into_iter()
                .map(|head| cluster.log_tail(&head));
            format!(
                "{what}\n{}\n{}",
                env.raft_summary(),
                logs.collect::<Vec<_>>().join("\n--\n")
            )
        })?;
        print_line(&what);
    }
    print_times(
        "from power on to the next acknowledged submission",
        &recovery_times,
    );
    if count > POWER_LOSSES {
        env.cluster.check_disks()?;
    }
    env.close(Tolerance::default())
}

fn inject(
    env: &mut RobustnessEnv<DiskFaultCluster>,
    power_loss: PowerLoss,
    head: &str,
    recovery_times: &mut Times,
) -> anyhow::Result<()> {
    schedule::drive_to(env, head, power_loss.time)?;
    let heads = if power_loss.all_heads {
        env.cluster.heads()
    } else {
        vec![head.to_owned()]
    };
    env.cluster.power_off(&heads)?;
    let power_on_at = Instant::now();
    env.cluster.power_on(&heads)?;
    recovery_times.push(
        env.workload
            .next_ack(power_on_at)?
            .duration_since(power_on_at),
    );
    for head in &heads {
        env.wait_caught_up(head)?;
    }
    schedule::restore_short_logs(env, &heads, power_loss.time)
}
