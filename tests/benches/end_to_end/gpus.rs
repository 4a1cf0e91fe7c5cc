//! The CPU time of an idle worker that watches two GPUs and a volume, with all its queries.

use std::time::Duration;

use anyhow::Context;
use tests::cluster::eventually;
use tests::live_cluster::LiveCluster;

use crate::report::{self, Better, Report};

const SECONDS: u32 = 60;
const PERCENT_MAX: f64 = 1.0;

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let (mut live, cards) = (LiveCluster::process()?, tempfile::tempdir()?);
    let (cluster, cards) = (&mut live.cluster, &*cards.path().to_string_lossy());
    let stand_in = report::root()?.join("tests/site/programs/gpus");
    let path = format!("{}:{}", stand_in.display(), std::env::var("PATH")?);
    cluster.goctl(&[
        "admin", "volume", "set", "data", "--path", cards, "--mount", "/mnt",
    ])?;
    cluster.kill("worker-1")?;
    cluster.restart_with(
        "worker-1",
        &[
            ("PATH", &path),
            ("CARDS", cards),
            ("GODOCKER_RUNTIME__SHARED", "true"),
        ],
    )?;
    eventually("the node offers GPUs", || {
        Ok(cluster
            .goctl(&["nodes", "worker-1"])?
            .contains("2 gpu")
            .then_some(()))
    })?;
    // In hundredths of a second, including the children that it has reaped.
    let ticks = || {
        let stat =
            std::fs::read_to_string(format!("/proc/{}/stat", cluster.node("worker-1")?.pid))?;
        let fields = stat
            .rsplit_once(") ")
            .context("no name in stat")?
            .1
            .split(' ');
        anyhow::Ok(
            fields
                .skip(11)
                .take(4)
                .map(str::parse::<f64>)
                .sum::<Result<f64, _>>()?,
        )
    };
    let before = ticks()?;
    std::thread::sleep(Duration::from_secs(SECONDS.into()));
    let percent = (ticks()? - before) / f64::from(SECONDS);
    report.add("gpus_idle_worker_cpu_percent", percent, "%", Better::Lower);
    report.check_at_most("gpus_idle_worker_cpu_percent", percent, PERCENT_MAX);
    Ok(())
}
