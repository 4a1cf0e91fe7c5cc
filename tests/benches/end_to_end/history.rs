//! A large history: the time until a new head votes, and the time to list finished jobs.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests::cluster::{Cluster, eventually};
use tests::large_history::{self, FIRST_HEAD, NewHead};

use crate::Bench;
use crate::report::{Better, millis, percentile, print_line, print_times, rate};

/// Finished tasks, unless `HISTORY_TASKS` is set.
const TASKS: u32 = 5_000_000;
const ROUNDS: usize = 41;
/// Rows of the first page of `goctl ps`.
const PAGE_ROWS: usize = 50;
const VOTES_LIMIT_S: f64 = 30.0;
const PAGE_LIMIT_MS: f64 = 20.0;

pub(crate) fn measure(bench: &mut Bench) -> anyhow::Result<()> {
    let tasks = std::env::var("HISTORY_TASKS").map_or(Ok(TASKS), |text| text.parse());
    let tasks = tasks.context("HISTORY_TASKS")?;
    let mut cluster = Cluster::start(&large_history::layout("mock"))?;
    let args = ["admin", "policy", "set", "--history-max-size", "none"];
    cluster.goctl(&args)?;
    let began = Instant::now();
    large_history::fill(&mut cluster, tasks)?;
    let (elapsed, data) = (began.elapsed(), &cluster.node(FIRST_HEAD)?.data_dir);
    let per_s = rate(tasks as usize, elapsed);
    let mib = size(&data.join("history"))? >> 20;
    print_line(&format!(
        "{tasks} tasks finished in {elapsed:.1?}, {per_s:.0}/s; {mib} MiB of history on disk"
    ));
    let mut times = list_times(&cluster)?;
    print_times("goctl ps --ended, from start to exit", &mut times);
    let page_ms = millis(percentile(&times, 50));

    let began = Instant::now();
    let head = NewHead::join(&mut cluster)?;
    head.wait_voting(&cluster)?;
    let votes_s = began.elapsed().as_secs_f64();
    let mut missing = head.status(&cluster)?.missing_segments;
    print_line(&format!("the new head votes, and lacks {missing} segments"));
    while missing > 0 {
        std::thread::sleep(Duration::from_millis(500));
        missing = eventually("the new head fetches a segment", || {
            Ok(Some(head.status(&cluster)?.missing_segments).filter(|now| *now < missing))
        })?;
    }
    let complete_s = began.elapsed().as_secs_f64();
    let report = head.goctl(&cluster, &["usage", "report", "-o", "json"])?;
    let report: serde_json::Value = serde_json::from_str(&report)?;
    ensure!(report[0]["attempts"] == tasks + 1, "{report}");

    let report = &mut bench.report;
    report.add("history_ps_ended_ms", page_ms, "ms", Better::Lower);
    report.check_at_most("history_ps_ended_ms", page_ms, PAGE_LIMIT_MS);
    report.add("history_new_head_votes_s", votes_s, "s", Better::Lower);
    report.check_at_most("history_new_head_votes_s", votes_s, VOTES_LIMIT_S);
    report.add(
        "history_new_head_complete_s",
        complete_s,
        "s",
        Better::Lower,
    );
    Ok(())
}

fn list_times(cluster: &Cluster) -> anyhow::Result<Vec<Duration>> {
    let list = |_| {
        let began = Instant::now();
        let rows = cluster.goctl(&["ps", "--ended", "--no-headers"])?;
        let elapsed = began.elapsed();
        ensure!(rows.lines().count() == PAGE_ROWS, "{rows}");
        Ok(elapsed)
    };
    (0..ROUNDS).map(list).collect()
}

/// Bytes of the files in a directory.
fn size(dir: &Path) -> anyhow::Result<u64> {
    let files = std::fs::read_dir(dir)?.flatten();
    Ok(files
        .flat_map(|file| file.metadata())
        .map(|it| it.len())
        .sum())
}
