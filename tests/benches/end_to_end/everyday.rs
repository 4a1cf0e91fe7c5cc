//! The manual's own commands with default settings, on three heads and one worker with Docker. Each
//! is compared with `xargs`, which runs the same script with one process for each core.

use std::fs;
use std::path::Path;

use anyhow::ensure;
use tests::cluster::{Cluster, Layout};

use crate::command;
use crate::engine::{IMAGE, socket};
use crate::report::{Better, Report};

const SAMPLE_BYTES: u32 = 100_000;
/// So many that the start of their containers hardly counts.
const COUNTED_TASKS: u32 = 4_000;
/// That is the goal for the worker alone, so the ratio errs upwards.
const SYSTEM_CALLS_GOAL: f64 = 60.0;

/// A cluster with a second user, and a folder with the scripts.
struct Site<'a> {
    cluster: Cluster,
    dir: &'a Path,
}

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let site = Site::start(dir.path())?;
    let samples = std::env::var("SAMPLES").unwrap_or("300,3000".into());
    for count in samples.split_terminator(',') {
        site.study(report, count.parse()?)?;
    }
    let submit = format!("$GOCTL submit -q --image {IMAGE}");
    let separate = format!("$GOCTL wait $(for job in $(seq 60); do {submit} short.sh; done)");
    let array = |script, tasks| format!("{submit} --wait --array 1-{tasks} {script}.sh");
    let two_users = |line| format!("GOCTL_CONFIG=bob.toml {line} & {line}; wait $!");
    for (name, script, tasks, line) in [
        ("separate_jobs", "short", 60, separate),
        ("two_arrays", "short", 600, two_users(array("short", 300))),
        ("printing_tasks", "line", 2_000, array("line", 2_000)),
        (
            "two_printing_arrays",
            "line",
            2_000,
            two_users(array("line", 1_000)),
        ),
    ] {
        let ratio = site.seconds(&xargs(script, tasks))? / site.seconds(&line)?;
        report.add_ratio(&format!("{name}_to_xargs"), ratio);
    }
    drop(site);
    let site = Site::start(dir.path())?;
    let calls = site.system_calls(&array("line", COUNTED_TASKS))?;
    report.add("printing_task_system_calls", calls, "calls", Better::Lower);
    report.add_ratio("printing_task_calls_to_goal", calls / SYSTEM_CALLS_GOAL);
    Ok(())
}

fn xargs(script: &str, tasks: u32) -> String {
    format!("seq {tasks} | xargs -P $(nproc) -n 1 sh {script}.sh")
}

impl Site<'_> {
    fn start(dir: &Path) -> anyhow::Result<Site<'_>> {
        let cluster = Cluster::start(&Layout {
            heads: 3,
            workers: 1,
            runtime: "docker",
            extra_args: vec!["--docker-socket".into(), socket()?],
        })?;
        let compute = command::computation(&cluster, dir)?;
        let study =
            format!("mkdir -p out; {{ {compute}; busybox md5sum data/$sample; }} >out/$sample");
        for (name, line) in [
            ("study", study.as_str()),
            ("short", &compute),
            ("line", "echo done"),
        ] {
            fs::write(
                dir.join(format!("{name}.sh")),
                format!("#!/bin/sh\nsample=${{sample:-$1}}\n{line}\n"),
            )?;
        }
        let head = cluster.node("head-1")?;
        let (url, data) = (
            head.api.as_deref().unwrap_or_default(),
            head.data_dir.display(),
        );
        let login = format!(
            "{{ $GOCTL admin user create bob --shared-uid | sed -n 1p; echo a made-up password; }} |
             GOCTL_CONFIG=$PWD/bob.toml $GOCTL login {url} --ca-file {data}/tls/ca.crt -ubob \
             --password-stdin"
        );
        let site = Site { cluster, dir };
        site.seconds(&login)?;
        Ok(site)
    }

    /// From a folder with a sheet to the downloaded results, which must equal those of `xargs`.
    fn study(&self, report: &mut Report, samples: u32) -> anyhow::Result<()> {
        self.seconds(&format!(
            "rm -rf study local; mkdir -p study/data; cp study.sh study; cd study
             for n in $(seq {samples}); do head -c {SAMPLE_BYTES} /dev/urandom >data/$n; done
             {{ echo sample; seq {samples}; }} >s.csv"
        ))?;
        let plain = self.seconds(&format!(
            "cd study; {}; mv out ../local",
            xargs("study", samples)
        ))?;
        let before = self.disk_bytes()?;
        let options = format!("--image {IMAGE} --upload . --each-row s.csv --download out");
        let own = self.seconds(&format!("cd study; $GOCTL run {options} study.sh"))?;
        self.seconds("mkdir study/all; cp study/out/*/* study/all; diff -r study/all local")?;
        let disk = (self.disk_bytes()? - before) / f64::from(samples) / f64::from(SAMPLE_BYTES);
        report.add_ratio(&format!("study_{samples}_to_xargs"), plain / own);
        report.add_ratio(&format!("study_{samples}_disk_to_folder"), disk);
        ensure!(disk > 1.0, "the worker has less than the folder");
        Ok(())
    }

    /// The calls of the worker, its fork server and its shims for each task of an array. `perf`
    /// follows new processes, so no task may have run yet. Those of the script are subtracted.
    fn system_calls(&self, submit: &str) -> anyhow::Result<f64> {
        let count = |target: &str| -> anyhow::Result<f64> {
            self.seconds(&format!(
                "perf stat -x, -e raw_syscalls:sys_enter -o counts {target}"
            ))?;
            command::perf_count(&self.dir.join("counts"))
        };
        let worker = self.cluster.node("worker-1")?.pid;
        let all = count(&format!("-p {worker} -- {submit}"))?;
        Ok(all / f64::from(COUNTED_TASKS) - count("-- busybox sh line.sh")?)
    }

    fn disk_bytes(&self) -> anyhow::Result<f64> {
        let worker = self.cluster.node("worker-1")?.data_dir.display();
        self.seconds(&format!("du -sxB1 {worker} | cut -f 1"))?;
        Ok(fs::read_to_string(self.dir.join("stdout"))?
            .trim()
            .parse()?)
    }

    fn seconds(&self, line: &str) -> anyhow::Result<f64> {
        Ok(command::measure(&self.cluster, self.dir, line)?.seconds)
    }
}
