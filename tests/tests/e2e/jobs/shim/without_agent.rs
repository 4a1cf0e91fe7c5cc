//! Time limits, the lease, output and exit codes while `goagent` is dead or frozen.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use nix::sys::signal::Signal;
use tests::cluster::eventually;
use tests::live_cluster::LiveCluster;

use crate::fixture::wait_state;
use crate::jobs::arrays::submit;

const WORKER: &str = "worker-1";
/// A time limit that is long enough to set a job up, and passes before the lease of 10 s expires.
const TIME_LIMIT: &str = "--time=8s";
/// Reports each SIGTERM, and continues.
const IGNORE_SIGTERM: &str = "trap 'echo term' TERM; echo up; while :; do sleep 0.1 & wait; done";
/// Waits for the file `go`.
const WAIT: &str = "echo up; until [ -e go ]; do sleep 0.1; done";
/// Writes 3 MiB outside the job directory.
const WRITE: &str = "head -c 3145728 /dev/zero >/tmp/big";
/// Leaves an orphan, waits until it is reaped, and writes lines without their end.
const ORPHAN: &str = r#"printf 'up\r1'; until [ -e go ]; do sleep 0.1; done
    orphan=$(sleep 0.1 > /dev/null & echo $!)
    while [ -e /proc/$orphan ]; do sleep 0.1; done
    printf '\r2'; exit 7"#;
/// Prints consecutive numbers until the file `go` exists.
const COUNT: &str = "echo up; i=0; until [ -e go ]; do i=$((i+1)); echo $i; sleep 0.1; done";

/// The first attempt of a job, seen from its node.
struct Job {
    id: u64,
    dir: PathBuf,
}

impl Job {
    fn start(live: &LiveCluster, args: &[&str], script: &str) -> anyhow::Result<Job> {
        let id = submit(live, args, script)?;
        let attempts = live.cluster.node(WORKER)?.data_dir.join("attempts");
        let dir = attempts.join(format!("{id}-0-1"));
        let job = Job { id, dir };
        job.wait_output("up")?;
        Ok(job)
    }

    fn output(&self) -> anyhow::Result<String> {
        Ok(fs::read_to_string(self.dir.join("stdout.log"))?)
    }

    fn wait_output(&self, text: &str) -> anyhow::Result<()> {
        eventually(&format!("job {} prints {text:?}", self.id), || {
            Ok(self.output()?.contains(text).then_some(()))
        })
    }

    fn release(&self) -> anyhow::Result<()> {
        Ok(fs::write(self.dir.join("work/go"), "")?)
    }

    /// True while a process has the job's directory as its working directory.
    fn has_processes(&self) -> anyhow::Result<bool> {
        let inode = |path: &Path| fs::metadata(path).map(|it| (it.dev(), it.ino()));
        let work = inode(&self.dir.join("work"))?;
        let mut processes = fs::read_dir("/proc")?.flatten();
        Ok(processes.any(|it| inode(&it.path().join("cwd")).is_ok_and(|cwd| cwd == work)))
    }

    fn wait_gone(&self) -> anyhow::Result<()> {
        eventually(&format!("job {} has no processes", self.id), || {
            Ok((!self.has_processes()?).then_some(()))
        })
    }

    fn goctl(&self, live: &LiveCluster, command: &str, args: &[&str]) -> anyhow::Result<()> {
        let id = self.id.to_string();
        let args = [&[command, &id], args].concat();
        live.cluster.goctl(&args).map(drop)
    }
}

/// The current time in the format of the API, which sorts as text.
fn now() -> anyhow::Result<String> {
    let date = Command::new("date").args(["-u", "+%FT%T.%3NZ"]).output()?;
    Ok(String::from_utf8(date.stdout)?)
}

/// Stops the worker's `goagent` with `signal` until its lease has expired.
fn check(mut live: LiveCluster, signal: Signal) -> anyhow::Result<()> {
    // The node does not go down, so that its own reports decide the outcomes.
    let policy = ["admin", "policy", "set", "--lease=10s", "--lease-margin=1h"];
    live.cluster.goctl(&policy)?;
    let counter = Job::start(&live, &[], COUNT)?;
    let leased = Job::start(
        &live,
        &["--requeue"],
        "echo up; [ $GO_ATTEMPT = 2 ] || sleep 600",
    )?;
    let cancelled = Job::start(&live, &[], IGNORE_SIGTERM)?;
    let shortened = Job::start(&live, &["--time=1h"], IGNORE_SIGTERM)?;
    let extended = Job::start(&live, &[TIME_LIMIT], WAIT)?;
    extended.goctl(&live, "update", &["--time=1h"])?;
    shortened.goctl(&live, "update", &[TIME_LIMIT])?;
    let too_large = Job::start(&live, &["--disk-limit=1M"], &format!("{WAIT}; {WRITE}"))?;
    // The node receives changes in order, so it has the new limits when it confirms this one.
    let suspended = Job::start(&live, &[TIME_LIMIT], WAIT)?;
    wait_state(&live.cluster, suspended.id, "running")?;
    suspended.goctl(&live, "suspend", &[])?;
    wait_state(&live.cluster, suspended.id, "suspended")?;
    // When this one is killed, the original deadlines of the previous two have passed.
    let limited = Job::start(&live, &[TIME_LIMIT], IGNORE_SIGTERM)?;
    cancelled.goctl(&live, "cancel", &["--grace=3s"])?;
    cancelled.wait_output("term")?;
    let in_time = Job::start(&live, &[TIME_LIMIT], ORPHAN)?;

    match signal {
        Signal::SIGKILL => live.cluster.kill(WORKER)?,
        _ => live.cluster.signal(WORKER, signal)?,
    }
    in_time.wait_output("up\r1")?;
    in_time.release()?;
    too_large.release()?;
    let stopped = [
        &in_time, &cancelled, &shortened, &limited, &leased, &too_large,
    ];
    let gone = stopped.into_iter().try_for_each(Job::wait_gone);
    let returned_at = now()?;
    match signal {
        Signal::SIGKILL => live.cluster.restart(WORKER)?,
        _ => live.cluster.signal(WORKER, Signal::SIGCONT)?,
    }
    gone?;

    for (job, state, code, output) in [
        (&in_time, "failed", 7, "up\r1\r2"),
        (&too_large, "disk_limit_exceeded", 0, "up\n"),
        (&cancelled, "cancelled", 137, "up\nterm\n"),
        (&shortened, "timed_out", 137, "up\nterm\n"),
        (&limited, "timed_out", 137, "up\nterm\n"),
    ] {
        let shown = wait_state(&live.cluster, job.id, state)?;
        ensure!(shown["exit_code"] == code, "{shown:#}");
        let finished_at = shown["attempts"][0]["finished_at"].as_str();
        let finished_at = finished_at.context("no end")?;
        ensure!(finished_at < returned_at.as_str(), "{shown:#}");
        ensure!(job.output()? == output, "{:?}: {shown:#}", job.output()?);
    }
    let shown = wait_state(&live.cluster, leased.id, "succeeded")?;
    ensure!(shown["attempts"][0]["state"] == "node_failed", "{shown:#}");
    for job in [&suspended, &extended, &counter] {
        job.release()?;
    }
    suspended.goctl(&live, "resume", &[])?;
    for job in [&suspended, &extended, &counter] {
        wait_state(&live.cluster, job.id, "succeeded")?;
    }
    let output = counter.output()?;
    let mut numbers = output.lines().skip(1).zip(1..);
    ensure!(numbers.all(|(line, it)| line.parse() == Ok(it)), "{output}");
    Ok(())
}

/// The four cases run at the same time, because they mostly wait.
#[test]
fn limits_hold_while_goagent_is_dead_or_frozen() -> anyhow::Result<()> {
    type Start = fn() -> anyhow::Result<LiveCluster>;
    let runtimes: [(&str, Start); 2] = [
        ("docker", LiveCluster::docker),
        ("process", LiveCluster::process),
    ];
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for (runtime, start) in runtimes {
            for signal in [Signal::SIGKILL, Signal::SIGSTOP] {
                let case = move || check(start()?, signal).context(format!("{runtime}, {signal}"));
                threads.push(scope.spawn(case));
            }
        }
        threads.into_iter().try_for_each(|it| it.join().unwrap())
    })
}
