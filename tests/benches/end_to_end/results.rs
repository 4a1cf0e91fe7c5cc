//! Merges the small results of an array in a job, beside downloading them, and keeps them.

use anyhow::ensure;

use crate::command::{self, start_cluster};
use crate::memory::resident_mib;
use crate::report::Report;

const TASKS: usize = 10_000;
/// Tasks of 0.1 s that run with and without `--keep`.
const TIMED_TASKS: usize = 300;
/// Files of 16 MB that a few or many clients read at once. Together, they exceed a head's cache.
const READ_FILES: usize = 50;

/// The seconds of each step, and the largest head after them.
struct Merge {
    download: f64,
    merge: f64,
    keep: f64,
    head_mib: f64,
}

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let (small, large) = (run(TASKS / 10)?, run(TASKS)?);
    for (metric, ratio) in [
        ("results_merge_to_download", large.merge / large.download),
        ("results_keep_to_plain", keep_to_plain()?),
        ("results_keep_time_tenfold", large.keep / small.keep),
        (
            "results_keep_per_task_to_100_ms",
            large.keep / (0.1 * TASKS as f64),
        ),
        ("results_merge_time_tenfold", large.merge / small.merge),
        (
            "results_head_memory_tenfold",
            large.head_mib / small.head_mib,
        ),
    ] {
        report.add_ratio(metric, ratio);
    }
    readers(report)
}

/// Compares the throughput of 50 readers of kept files with that of 4, and that with the node's.
fn readers(report: &mut Report) -> anyhow::Result<()> {
    let cluster = start_cluster(3)?;
    let dir = tempfile::tempdir()?;
    let seconds = |line: &str| anyhow::Ok(command::measure(&cluster, dir.path(), line)?.seconds);
    let script = format!("for n in $(seq {READ_FILES}); do head -c 16M /dev/urandom >$n; done");
    seconds(&format!("$GOCTL submit --wait --wrap '{script}'"))?;
    let fastest = |readers: usize| {
        let get = "$GOCTL files get 1 work/@ -";
        let line = format!("seq {READ_FILES} | xargs -P {readers} -I @ {get} >/dev/null");
        (0..5).try_fold(f64::MAX, |least, _| anyhow::Ok(least.min(seconds(&line)?)))
    };
    let of_node = fastest(4)?;
    seconds("$GOCTL keep 1")?;
    let few = fastest(4)?;
    report.add_ratio("results_kept_reading_to_node", of_node / few);
    report.add_ratio("results_50_readers_to_4", few / fastest(50)?);
    Ok(())
}

fn keep_to_plain() -> anyhow::Result<f64> {
    let (cluster, dir) = (start_cluster(3)?, tempfile::tempdir()?);
    let compute = command::computation(&cluster, dir.path())?;
    let seconds = |option: &str| {
        let script = format!("mkdir out; {compute} >out/n");
        let line =
            format!("$GOCTL submit --wait {option} --array 1-{TIMED_TASKS} --wrap '{script}'");
        anyhow::Ok(command::measure(&cluster, dir.path(), &line)?.seconds)
    };
    Ok(seconds("--keep out")? / seconds("")?)
}

fn run(tasks: usize) -> anyhow::Result<Merge> {
    let (cluster, dir) = (start_cluster(3)?, tempfile::tempdir()?);
    let seconds = |line: &str| anyhow::Ok(command::measure(&cluster, dir.path(), line)?.seconds);
    let script = "mkdir out; echo $GO_TASK_ID >out/n";
    seconds(&format!(
        "$GOCTL submit --wait --mem 32M --array 1-{tasks} --wrap '{script}'"
    ))?;
    let download = seconds("$GOCTL files get 1 work/out")?;
    let merge = seconds("$GOCTL run --results-of 1:out --wrap 'cat out/*/n'")?;
    let merged = std::fs::read_to_string(dir.path().join("stdout"))?;
    let sum = merged
        .lines()
        .map(str::parse::<usize>)
        .sum::<Result<usize, _>>()?;
    ensure!(
        sum == tasks * (tasks + 1) / 2,
        "the merge has the sum {sum}"
    );
    let keep = seconds("$GOCTL keep 1 out")?;
    let mut head_mib = 0_f64;
    for head in ["head-1", "head-2", "head-3"] {
        head_mib = head_mib.max(resident_mib(&cluster, head)?);
    }
    Ok(Merge {
        download,
        merge,
        keep,
        head_mib,
    })
}
