//! What inputs, results and outputs add to each trivial task, in Docker with three heads.

use std::path::Path;

use anyhow::Context;
use tests::cluster::{Cluster, Layout};

use crate::command;
use crate::engine::{IMAGE, socket};
use crate::report::{Report, print_line};

const TASKS: u32 = 500;
const SCRIPT: &str = "mkdir o; echo $sample >o/n";

const INPUT: &str = "--input 'data/raw/{row.sample}'";
/// The first job of the cluster has these results on its node, and the second on a volume.
const RESULTS_OF: &str = "--results-of '1_{task}:a'";
const RESULTS_ON_VOLUME: &str = "--results-of '2_{task}:a'";
const KEEP_ON: &str = "--keep o --keep-on data/kept";

/// Each count with the tracepoints that it sums.
const COUNTS: [(&str, &[&str]); 3] = [
    ("system_calls", &["raw_syscalls:sys_enter"]),
    ("threads", &["sched:sched_process_fork"]),
    (
        "syncs",
        &[
            "syscalls:sys_enter_fsync",
            "syscalls:sys_enter_fdatasync",
            "syscalls:sys_enter_syncfs",
        ],
    ),
];

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let cluster = Cluster::start(&Layout {
        heads: 3,
        workers: 1,
        runtime: "docker",
        extra_args: vec!["--docker-socket".into(), socket()?],
    })?;
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let seconds = |line: &str| anyhow::Ok(command::measure(&cluster, dir, line)?.seconds);
    seconds(&format!(
        "mkdir -p data/raw; chmod 755 .; chmod 777 data
        for n in $(seq {TASKS}); do seq $n >data/raw/s$n; done
        (echo sample; seq -f s%.0f {TASKS}) >s.csv
        $GOCTL admin volume set data --path $PWD/data --mount /data --rw"
    ))?;
    for options in ["", "--keep a --keep-on data/first"] {
        seconds(&array(options, "mkdir a; echo 1 >a/n"))?;
    }
    let plain = seconds(&array("", SCRIPT))?;
    let each_ms = 1_000.0 * plain / f64::from(TASKS);
    print_line(&format!("a task that only writes a file: {each_ms:.1} ms"));
    let xargs = seconds(&format!(
        "seq {TASKS} | xargs -P$(nproc) -I@ busybox sh -c 'mkdir x@; echo @ >x@/n'"
    ))?;
    report.add_ratio("writing_tasks_to_xargs", xargs / plain);
    let all = [INPUT, RESULTS_OF, KEEP_ON].join(" ");
    for (name, options) in [
        ("input", INPUT),
        ("results", RESULTS_OF),
        ("results_on_volume", RESULTS_ON_VOLUME),
        ("volume", "--volume data"),
        ("output", "--output 'o/n:data/{row.sample}'"),
        ("keep_on", KEEP_ON),
        ("all_options", &all),
    ] {
        let own = seconds(&array(options, SCRIPT))?;
        report.add_ratio(&format!("task_with_{name}_to_plain"), own / plain);
    }
    count(report, &cluster, dir, &array(&all, SCRIPT))
}

fn array(options: &str, script: &str) -> String {
    format!(
        "$GOCTL submit -q --wait --image {IMAGE} --cpu 1 --mem 64M --each-row s.csv {options} \
         --wrap '{script}'"
    )
}

/// Counts what the worker does for each task of an array.
fn count(report: &mut Report, cluster: &Cluster, dir: &Path, submit: &str) -> anyhow::Result<()> {
    let worker = cluster.node("worker-1")?.pid;
    let events = COUNTS.map(|(_, events)| events.join(",")).join(",");
    let line = format!("perf stat -p {worker} -x, -e {events} -o counts -- {submit}");
    command::measure(cluster, dir, &line)?;
    let counts = std::fs::read_to_string(dir.join("counts"))?;
    for (name, events) in COUNTS {
        let mut sum = 0.0;
        for event in events {
            let line = counts.lines().find(|line| line.contains(event));
            let value = line.and_then(|line| line.split(',').next()?.parse::<f64>().ok());
            sum += value.with_context(|| format!("perf has not counted {event}: {counts}"))?;
        }
        let metric = format!("task_with_all_options_{name}");
        report.add_ratio(&metric, sum / f64::from(TASKS));
    }
    Ok(())
}
