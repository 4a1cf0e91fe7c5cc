//! The example policy is killed, answers nonsense and hangs while jobs flow.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use tests::client::Client;
use tests::cluster::{Cluster, Layout, Permanent, eventually};
use tests::live_cluster::tolerate_stalls;

/// The example, with the fault that the file `fault` names.
const PROGRAM: &str = r#"#!/usr/bin/env python3
import os, pathlib, sys, time
import policy

here, decide = pathlib.Path(__file__).parent, policy.decide

def faulty(now_ms):
    fault = (here / "fault").read_text()
    with open(here / "asked", "a") as asked:
        asked.write(f"{fault or 'none'} {os.getpid()}\n")
    if fault == "hang":
        print("about to hang", file=sys.stderr, flush=True)
        time.sleep(600)
    return {"order": ["nonsense"]} if fault == "nonsense" else decide(now_ms)

policy.decide = faulty
policy.main()
"#;
/// Tasks of each array. Two run at a time.
const TASKS: usize = 6;

struct Fixture {
    cluster: Cluster,
    dir: TempDir,
    jobs: Vec<String>,
}

#[test]
fn faults_of_the_policy_lose_no_job_and_stall_only_for_its_time_out() -> anyhow::Result<()> {
    let mut fixture = Fixture::start()?;
    fixture.flow_until("the program is asked", |it| {
        Ok(it.works()? && it.pid().is_ok())
    })?;
    fixture.flow_until("the alarm reports the signal", |it| {
        let is_reported = it.alarm()?.contains("killed by signal 9");
        if it.works()? {
            // ESRCH: the leader has not noticed the last signal yet.
            let _ = kill(it.pid()?, Signal::SIGKILL);
        }
        Ok(is_reported)
    })?;
    fixture.flow_until("the program is restarted", Fixture::works)?;

    fixture.set_fault("nonsense")?;
    fixture.flow_until("the alarm reports the answer", |it| {
        Ok(it.alarm()?.contains(r#"no class with the id "nonsense""#))
    })?;
    fixture.set_fault("")?;
    fixture.flow_until("the program recovers", Fixture::works)?;

    let leader = fixture.cluster.leader()?;
    let before = fixture.slow_passes(&leader)?;
    fixture.set_fault("hang")?;
    fixture.flow_until("a second process hangs", |it| Ok(it.pids("hang").len() > 1))?;
    fixture.flow_until("jobs run meanwhile", |_| Ok(true))?;
    let alarm = fixture.alarm()?;
    ensure!(
        alarm.contains("did not answer within") && alarm.ends_with("about to hang"),
        "{alarm}"
    );
    let after = fixture.slow_passes(&leader)?;
    ensure!(
        after.0 <= before.0 + 1 && after.1 == before.1,
        "{before:?}, then {after:?}"
    );

    fixture.set_fault("")?;
    let hanging = *fixture.pids("hang").last().context("no process hangs")?;
    fixture.cluster.kill(&leader)?;
    wait_ended(hanging)?;
    fixture.flow_until("the new leader clears the alarm", Fixture::works)?;
    fixture.check_each_task_ran_once()
}

#[test]
fn program_ends_with_the_term() -> anyhow::Result<()> {
    let mut fixture = Fixture::start()?;
    fixture.flow_until("the program is asked", |it| {
        Ok(it.works()? && it.pid().is_ok())
    })?;
    let (pid, leader) = (fixture.pid()?, fixture.cluster.leader()?);
    let other = fixture.cluster.heads().into_iter().find(|it| *it != leader);
    let other = other.context("no other head")?;
    fixture
        .cluster
        .goctl(&["admin", "raft", "transfer", &other])?;
    wait_ended(pid)?;
    fixture.flow_until("the new leader asks its own", |it| Ok(it.pid()? != pid))
}

fn wait_ended(pid: Pid) -> anyhow::Result<()> {
    // A zombie has no command line.
    let command = || fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    eventually("the program ends", || {
        Ok(command().is_empty().then_some(()))
    })
}

impl Fixture {
    fn start() -> anyhow::Result<Fixture> {
        let dir = tempfile::tempdir()?;
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/examples/policy.py");
        let example = fs::read_to_string(example)?;
        for (name, text) in [("policy.py", &*example), ("faulty", PROGRAM), ("fault", "")] {
            fs::write(dir.path().join(name), text)?;
            fs::set_permissions(dir.path().join(name), Permissions::from_mode(0o755))?;
        }
        fs::set_permissions(dir.path(), Permissions::from_mode(0o777))?;
        let path = dir.path().display();
        let args = format!("--cpus 2 --scheduler-programs {path} --mock-trace {path}/trace");
        let cluster = Cluster::start(&Layout {
            heads: 3,
            workers: 1,
            runtime: "mock",
            extra_args: args.split(' ').map(Into::into).collect(),
        })?;
        tolerate_stalls(&cluster)?;
        let set = format!("admin policy set --scheduler exec:{path}/faulty --plugin-timeout 2s");
        cluster.goctl(&tests::console::words(&set))?;
        let jobs = Vec::new();
        Ok(Fixture { cluster, dir, jobs })
    }

    /// Runs one array after another, and checks a condition while each is in the queue.
    fn flow_until(
        &mut self,
        what: &str,
        condition: impl Fn(&Fixture) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let submit = format!("submit -q --array 1-{TASKS} --cpu 1 --mem 16M -- sleep 0.2");
        eventually(what, || {
            let id = self.cluster.goctl(&tests::console::words(&submit))?;
            self.jobs.push(id.trim().into());
            let is_met = condition(self);
            let waited = self.cluster.goctl(&["wait", id.trim()]);
            waited.map_err(|error| Permanent(format!("{error:#}")))?;
            Ok(is_met?.then_some(()))
        })
    }

    fn set_fault(&self, fault: &str) -> anyhow::Result<()> {
        Ok(fs::write(self.dir.path().join("fault"), fault)?)
    }

    /// The process of each request that met this fault.
    fn pids(&self, fault: &str) -> Vec<Pid> {
        let asked = fs::read_to_string(self.dir.path().join("asked")).unwrap_or_default();
        let pids = asked.lines().filter_map(|line| line.strip_prefix(fault));
        let pids = pids.filter_map(|pid| pid.trim().parse().ok());
        pids.map(Pid::from_raw).collect()
    }

    /// The process that answered last.
    fn pid(&self) -> anyhow::Result<Pid> {
        self.pids("none").pop().context("nothing was asked")
    }

    /// The message of the alarm; empty if there is none.
    fn alarm(&self) -> anyhow::Result<String> {
        let status = self.cluster.goctl_json(&["admin", "raft", "status"])?;
        let message = status["alarms"][0]["message"].as_str();
        Ok(message.unwrap_or_default().into())
    }

    fn works(&self) -> anyhow::Result<bool> {
        Ok(self.alarm()?.is_empty())
    }

    /// The passes of a head that took more than half of the time-out, and more than 2.5 time-outs.
    fn slow_passes(&self, head: &str) -> anyhow::Result<(u64, u64)> {
        let client = Client::for_admin(&self.cluster)?;
        let text = tokio::runtime::Runtime::new()?.block_on(async {
            let response = client.open_stream(client.head(head)?, "/metrics").await?;
            anyhow::Ok(response.text().await?)
        })?;
        let within = |bound: &str| -> anyhow::Result<u64> {
            let key = format!("scheduler_plan_seconds_bucket{{le=\"{bound}\"}} ");
            let count = text.lines().find_map(|line| line.split_once(&key));
            Ok(count.with_context(|| format!("no {key}"))?.1.parse()?)
        };
        let all = within("+Inf")?;
        Ok((all - within("1")?, all - within("5")?))
    }

    fn check_each_task_ran_once(&self) -> anyhow::Result<()> {
        let trace = fs::read_to_string(self.dir.path().join("trace"))?;
        for job in &self.jobs {
            for index in 1..=TASKS {
                let starts = trace.matches(&format!("begin {job}_{index}#")).count();
                ensure!(starts == 1, "task {job}_{index} started {starts} times");
            }
        }
        Ok(())
    }
}
