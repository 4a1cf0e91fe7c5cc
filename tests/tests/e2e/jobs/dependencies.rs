//! Dependencies between jobs. `packaging/robustness.sh dependencies` runs the same tests with
//! larger sizes.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use model::limits::CONDITIONS_MAX;
use serde_json::{Value, json};
use tests::cluster::{Cluster, eventually};
use tests::live_cluster::{LiveCluster, Program, TestJob, shared_engine};
use tests::robustness::env_or;
use tests::user::User;

use super::arrays::{check_time, exit_code, submit, wait_for_states};

fn child(live: &LiveCluster, condition: &str, parent: u64) -> anyhow::Result<u64> {
    submit(live, &["-d", &format!("{condition}:{parent}")], "true")
}

/// Checks that a job has run, or else that it names the parent because of which it has not.
fn expect(live: &LiveCluster, id: u64, runs: bool, parent: u64) -> anyhow::Result<()> {
    let wait = ["wait", "--timeout=150", "-o", "json", &id.to_string()];
    let job: Value = serde_json::from_slice(&live.cluster.goctl_output(&wait)?.stdout)?;
    let state = if runs {
        "succeeded"
    } else {
        "dependency_failed"
    };
    ensure!(
        job["state"] == state && job["attempt"].is_string() == runs,
        "{job:#}"
    );
    ensure!(
        runs || job["message"].to_string().contains(&format!(":{parent},")),
        "{job:#}"
    );
    Ok(())
}

fn submit_batch(live: &LiveCluster, jobs: &[Value]) -> anyhow::Result<Vec<u64>> {
    let file = live.cluster.path().join("batch.json");
    std::fs::write(&file, json!({ "jobs": jobs }).to_string())?;
    let batch = format!("--batch={}", file.display());
    let ids = live.cluster.goctl(&["submit", "-q", "--mem=32M", &batch])?;
    Ok(ids.lines().map(str::parse).collect::<Result<_, _>>()?)
}

/// Submits jobs that never start. Returns their IDs, and the selector of all.
fn held_jobs(live: &LiveCluster, count: usize) -> anyhow::Result<(Vec<u64>, String)> {
    let ids = submit_batch(live, &vec![json!({"argv": ["true"], "hold": true}); count])?;
    let all = format!("{}-{}", ids[0], ids[count - 1]);
    Ok((ids, all))
}

/// Releases the job `a`, which ends in `state`, after jobs that depend on it have been submitted.
fn chain_ends_with(live: &LiveCluster, a: u64, state: &str) -> anyhow::Result<()> {
    let b = child(live, "afterok", a)?;
    let (c, d) = (child(live, "afterok", b)?, child(live, "afternotok", a)?);
    ensure!(live.show(c)?["reason_code"] == "Dependency");
    let args = ["wait", "--timeout=150", &c.to_string(), &d.to_string()];
    let wait = live.cluster.goctl_command(&args)?.spawn()?;
    live.cluster.goctl(&["release", &a.to_string()])?;
    if state == "cancelled" {
        live.wait_running(a)?;
        live.cluster.goctl(&["cancel", &a.to_string()])?;
    }
    exit_code(live, &["wait", &a.to_string()])?;
    let (end, status) = (Instant::now(), wait.wait_with_output()?.status);
    check_time(&format!("wait after {state}"), end, Duration::from_secs(5))?;
    ensure!(status.code() == Some(10), "{status}");
    let parent = live.show(a)?;
    ensure!(parent["state"] == state, "{parent:#}");
    expect(live, b, false, a)?;
    expect(live, c, false, b)?;
    ensure!(
        exit_code(live, &["rerun", &b.to_string()])? == 2,
        "accepted, although its dependency has failed"
    );
    expect(live, d, true, a)
}

fn failure_ends_the_chain(live: &LiveCluster) -> anyhow::Result<()> {
    let fails = format!("sleep {}; exit 1", env_or("PARENT_SECONDS", 0)?);
    let sleeps = "exec sleep 600";
    // The `process` runtime has no images: there, the program is missing.
    let (args, missing): (&[&str], _) = match live.is_docker() {
        true => (
            &["--hold", "--image=absent:1", "--pull=never"],
            "image_pull_failed",
        ),
        false => (&["--hold"], "start_failed"),
    };
    let program = Program::Argv(&["absent"]);
    let parents = [
        (submit(live, &["--hold"], &fails)?, "failed"),
        (submit(live, &["--hold"], sleeps)?, "cancelled"),
        (submit(live, &["--hold", "--time=1s"], sleeps)?, "timed_out"),
        (live.submit(&TestJob { args, program })?, missing),
    ];
    std::thread::scope(|scope| {
        let chains = parents.map(|(a, state)| scope.spawn(move || chain_ends_with(live, a, state)));
        chains.into_iter().try_for_each(|it| it.join().unwrap())
    })
}

/// Creates the user `bob`, and logs him in.
pub(super) fn other_user(cluster: &Cluster) -> anyhow::Result<User> {
    let created = cluster.goctl(&["admin", "user", "create", "bob", "--shared-uid"])?;
    let once = created.lines().next().context("no password was printed")?;
    let head = cluster.node("head-1")?;
    let url = head.api.as_deref().context("the head has no API address")?;
    let ca = format!("--ca-file={}", head.data_dir.join("tls/ca.crt").display());
    let (bob, login) = (
        User::new()?,
        ["login", url, &ca, "-ubob", "--password-stdin"],
    );
    let output = bob.run_with_input(&login, &format!("{}\nthe new password\n", once.trim()))?;
    ensure!(output.status.success(), "{output:?}");
    Ok(bob)
}

fn parents_are_named_as_scripts_write_them(live: &LiveCluster) -> anyhow::Result<()> {
    let parent = submit(live, &["--hold"], "true")?;
    for more in [
        ",".into(),
        format!(":{parent}"),
        format!(",afterok:{parent}"),
    ] {
        let id = submit(live, &["-d", &format!("afterok:{parent}{more}")], "true")?;
        let job = live.show(id)?;
        ensure!(
            job["spec"]["dependency"] == format!("afterok:{parent}"),
            "{job:#}"
        );
    }
    let bob = other_user(&live.cluster)?;
    let rejected = |parents: &str| {
        let args = ["submit", "-d", &format!("afterok:{parents}"), "--", "true"];
        let output = bob.run_with_input(&args, "")?;
        let mut error = String::from_utf8(output.stderr)?;
        // The ID of the request differs each time.
        error.truncate(error.find("] request ").unwrap_or(error.len()));
        anyhow::Ok((output.status.code(), error))
    };
    let (code, error) = rejected(&format!("job {parent} \"x\" submitted"))?;
    ensure!(code == Some(2) && error.contains("submit -q"), "{error}");
    let (unknown, (code, error)) = (rejected("999999")?, rejected(&parent.to_string())?);
    let foreign = (code, error.replace(&format!("job {parent}"), "job 999999"));
    ensure!(
        code == Some(3) && foreign == unknown,
        "{foreign:?}, {unknown:?}"
    );
    let too_many: Vec<String> = (1..=CONDITIONS_MAX + 1).map(|id| id.to_string()).collect();
    let (code, error) = rejected(&too_many.join(":"))?;
    ensure!(
        code == Some(2) && error.contains(&format!("more than {CONDITIONS_MAX}")),
        "{error}"
    );
    ensure!(bob.goctl(&["ps", "-a", "-o", "name"])?.is_empty());
    Ok(())
}

fn job_waits_for_many_parents(live: &LiveCluster) -> anyhow::Result<()> {
    let (parents, all) = held_jobs(live, env_or("PARENTS", 50)?)?;
    let list: Vec<String> = parents.iter().map(u64::to_string).collect();
    let after = |condition| {
        submit(
            live,
            &["-d", &format!("{condition}:{}", list.join(":"))],
            "true",
        )
    };
    let (after_ok, after_any) = (after("afterok")?, after("afterany")?);
    let one = parents[parents.len() / 2];
    live.cluster.goctl(&["cancel", &one.to_string()])?;
    expect(live, after_ok, false, one)?;
    ensure!(live.show(after_any)?["reason_code"] == "Dependency");
    live.cluster.goctl(&["cancel", "--yes", &all])?;
    expect(live, after_any, true, one)
}

fn check_dependencies(live: &LiveCluster) -> anyhow::Result<()> {
    failure_ends_the_chain(live)?;
    parents_are_named_as_scripts_write_them(live)?;
    job_waits_for_many_parents(live)
}

#[test]
fn docker_resolves_dependencies() -> anyhow::Result<()> {
    check_dependencies(&LiveCluster::docker()?)
}

#[test]
fn process_resolves_dependencies() -> anyhow::Result<()> {
    check_dependencies(&LiveCluster::process()?)
}

#[test]
fn rerun_of_a_cancelled_job_waits_for_its_parent() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let parent = submit(&live, &["--hold"], "exit 1")?;
    let cancelled = child(&live, "afterok", parent)?.to_string();
    live.cluster.goctl(&["cancel", &cancelled])?;
    let again = live.cluster.goctl(&["rerun", "-q", &cancelled])?;
    live.cluster.goctl(&["release", &parent.to_string()])?;
    expect(&live, again.trim().parse()?, false, parent)
}

#[test]
fn batch_is_accepted_whole_or_not_at_all() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let after = |dependency: &str| json!({"argv": ["true"], "dependency": dependency});
    let cycle = submit_batch(&live, &[after("afterok:@1"), after("afterok:@0")]);
    ensure!(cycle.is_err_and(|error| error.to_string().contains("only depend on jobs before it")));
    let ids = submit_batch(&live, &[json!({"argv": ["false"]}), after("afterok:@0")])?;
    ensure!(ids == [1, 2], "{ids:?}");
    expect(&live, 2, false, 1)
}

#[test]
fn docker_finished_parents_count_after_a_restart() -> anyhow::Result<()> {
    finished_parents_count_after_a_restart(LiveCluster::replicated(Some(&shared_engine()?))?)
}

#[test]
fn process_finished_parents_count_after_a_restart() -> anyhow::Result<()> {
    finished_parents_count_after_a_restart(LiveCluster::process()?)
}

/// Submits children of a job that has succeeded and of one that has failed.
fn check_children(live: &LiveCluster, good: u64, bad: u64) -> anyhow::Result<()> {
    let mut children = Vec::new();
    for (condition, after_good, after_bad) in [
        ("afterok", true, false),
        ("afternotok", false, true),
        ("afterany", true, true),
    ] {
        children.push((child(live, condition, good)?, after_good, good));
        children.push((child(live, condition, bad)?, after_bad, bad));
    }
    let mut children = children.into_iter();
    children.try_for_each(|(id, runs, parent)| expect(live, id, runs, parent))
}

fn finished_parents_count_after_a_restart(mut live: LiveCluster) -> anyhow::Result<()> {
    let policy = ["admin", "policy", "set", "--history-segment-size=1K"];
    live.cluster.goctl(&policy)?;
    let (good, bad) = (submit(&live, &[], "true")?, submit(&live, &[], "false")?);
    let array = submit(
        &live,
        &["--array", "1-2", "--begin", "+1s"],
        "[ $GO_TASK_ID != 2 ]",
    )?;
    let held = submit(&live, &["--hold"], "true")?;
    let waiting = child(&live, "afterok", held)?;
    live.wait_finished(good)?;
    live.wait_finished(bad)?;
    check_children(&live, good, bad)?;
    live.wait_finished(array)?;

    let heads = live.cluster.heads();
    heads.iter().try_for_each(|head| live.cluster.kill(head))?;
    heads
        .iter()
        .try_for_each(|head| live.cluster.restart(head))?;
    eventually("the cluster accepts commands", || {
        live.cluster
            .goctl(&["release", &held.to_string()])
            .map(Some)
    })?;
    check_children(&live, good, bad)?;
    expect(&live, waiting, true, held)?;
    expect(&live, child(&live, "after", array)?, true, array)?;
    let by_task = submit(
        &live,
        &["-a", "1-2", "-d", &format!("aftercorr:{array}")],
        "true",
    )?;
    wait_for_states(&live, by_task, "succeeded 1; dependency_failed 2")?;
    if env_or("PURGE_PARENTS", 0)? == 1 {
        purge(&live, [good, bad])?;
        check_children(&live, good, bad)?;
    }
    Ok(())
}

/// Purges jobs from the history, as their age would.
fn purge(live: &LiveCluster, parents: [u64; 2]) -> anyhow::Result<()> {
    let (_, all) = held_jobs(live, 300)?;
    live.cluster.goctl(&["cancel", "--yes", &all])?;
    let limit = |size| {
        live.cluster
            .goctl(&["admin", "policy", "set", "--history-max-size", size])
    };
    limit("8K")?;
    for parent in parents {
        eventually("the parent is purged", || {
            Ok(live
                .show(parent)
                .err()
                .filter(|error| error.to_string().contains("purged")))
        })?;
    }
    limit("none").map(drop)
}
