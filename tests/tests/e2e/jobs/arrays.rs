//! Job arrays. `packaging/robustness.sh arrays` runs the same tests with larger sizes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use api_types::notifications::event::{Event, kind};
use model::jobs::index_set::IndexSet;
use notation::parse::indices;
use tests::cluster::eventually;
use tests::live_cluster::{LiveCluster, Program, TestJob};
use tests::robustness::env::print_line;
use tests::robustness::{env_or, is_idle_host};

pub(super) fn submit(live: &LiveCluster, args: &[&str], script: &str) -> anyhow::Result<u64> {
    let program = Program::Script(script);
    live.submit(&TestJob { args, program })
}

/// The tasks of an array by state: `succeeded 1-6; failed 7`.
pub(super) fn states(live: &LiveCluster, id: u64) -> anyhow::Result<String> {
    let job: api_types::jobs::Job = serde_json::from_value(live.show(id)?)?;
    let groups = job.array.context("the job is no array")?.states.into_iter();
    let groups = groups.map(|group| {
        format!(
            "{} {}",
            group.state.as_str(),
            group.indices.unwrap_or_default()
        )
    });
    Ok(groups.collect::<Vec<_>>().join("; "))
}

pub(super) fn wait_for_states(live: &LiveCluster, id: u64, expected: &str) -> anyhow::Result<()> {
    eventually(expected, || {
        let actual = states(live, id)?;
        ensure!(actual == expected, "{actual}");
        Ok(Some(()))
    })
}

pub(super) fn exit_code(live: &LiveCluster, args: &[&str]) -> anyhow::Result<i32> {
    let status = live.cluster.goctl_output(args)?.status;
    status.code().context("goctl was killed")
}

/// Reports how long something took. Only on an idle host, it must not be longer than `max`.
pub(super) fn check_time(what: &str, start: Instant, max: Duration) -> anyhow::Result<()> {
    let time = start.elapsed();
    print_line(&format!("{what}: {} ms", time.as_millis()));
    ensure!(time <= max || !is_idle_host(), "{what}: {time:?}");
    Ok(())
}

/// The output of all tasks of a job, once it has finished.
fn output(live: &LiveCluster, id: u64) -> anyhow::Result<String> {
    exit_code(live, &["wait", &id.to_string()])?;
    live.cluster
        .goctl(&["logs", "--stdout", &format!("{id}_*")])
}

fn bounds_are_exact(live: &LiveCluster) -> anyhow::Result<()> {
    let arrays = [
        ("1-10:4", "1 5 9 "),
        ("0-3", "0 1 2 3 "),
        ("7", "7 "),
        ("1,4,7", "1 4 7 "),
        ("08-10", "8 9 10 "),
        ("5-5", "5 "),
        ("1-3,2", "1 2 3 "),
        ("1:10:4", "1 5 9 "),
    ];
    let ids = arrays.map(|(array, _)| submit(live, &["-a", array], "printf '%s ' $GO_TASK_ID"));
    for (id, (array, expected)) in ids.into_iter().zip(arrays) {
        let actual = output(live, id?)?;
        ensure!(actual == expected, "{array}: {actual}");
    }
    for array in ["5-1", "", "1-3%0", "0-100000000"] {
        let code = exit_code(live, &["submit", "--array", array, "--", "true"])?;
        ensure!(code == 2, "`{array}`: {code}");
    }
    Ok(())
}

/// Three tasks fail: 7, 47 and 87 of 100, or 1, 3 and 5 of 5.
fn failed_tasks_run_again(live: &LiveCluster) -> anyhow::Result<()> {
    let count: u32 = env_or("TASKS", 5)?;
    let period = count * 2 / 5;
    let failed = [0, 1, 2].map(|round| round * period + 7 % period);
    let list = failed.map(|index| index.to_string()).join(",");
    let printed = |index: u32| format!("{index}/{count}\n");
    let script = format!(
        "echo $GO_TASK_ID/$GO_TASK_COUNT; [ -z $AGAIN ] || exit $((GO_TASK_ID == {} ? 9 : 1))
        [ $(($GO_TASK_ID % {period})) != {} ] || exit 3",
        failed[1], failed[0]
    );
    let id = submit(live, &["--array", &format!("1-{count}")], &script)?;
    let job = id.to_string();
    ensure!(exit_code(live, &["wait", &job])? == 3);
    let row = live.cluster.goctl(&["ps", &job])?;
    let counts = format!("({} succeeded, 3 failed [{list}])", count - 3);
    ensure!(row.contains("FAILED 3") && row.contains(&counts), "{row}");
    let mut before = live.show(id)?;

    let rerun = ["rerun", "-q", "--failed", "-e", "AGAIN=y", &job];
    let again: u64 = live.cluster.goctl(&rerun)?.trim().parse()?;
    ensure!(output(live, again)? == failed.map(printed).concat());
    ensure!(states(live, again)? == format!("failed {list}"));
    let highest = exit_code(live, &["wait", &again.to_string()])?;
    let first = exit_code(live, &["wait", &format!("{again}_{}", failed[0])])?;
    ensure!((highest, first) == (9, 1), "{highest}, {first}");
    before["lineage"]["repaired_by"] = vec![again].into();
    before["lineage"]["counts"] = serde_json::json!({
        "tasks": count, "succeeded": count - 3, "repaired": 0, "inherited": 0, "unfinished": 0,
    });
    ensure!(live.show(id)? == before);
    ensure!(output(live, id)? == (1..=count).map(printed).collect::<String>());
    Ok(())
}

fn cancel_stops_a_throttled_array(live: &LiveCluster) -> anyhow::Result<()> {
    let max: usize = env_or("MAX_RUNNING", 5)?;
    let args = ["--array", &format!("1-2000%{max}"), "--grace", "30s"];
    let id = submit(live, &args, "exec sleep 600")?;
    let job = id.to_string();
    wait_for_states(
        live,
        id,
        &format!("pending {}-2000; running 1-{max}", max + 1),
    )?;
    live.cluster.goctl(&["cancel", &format!("{id}_5")])?;
    let others: IndexSet = format!("1-4,6-{}", max + 1)
        .parse()
        .map_err(anyhow::Error::msg)?;
    let replaced = format!("pending {}-2000; running {others}; cancelled 5", max + 2);
    wait_for_states(live, id, &replaced)?;
    std::thread::sleep(Duration::from_secs(env_or("PAUSE_SECONDS", 0)?));
    ensure!(states(live, id)? == replaced);

    let start = Instant::now();
    live.cluster.goctl(&["cancel", &job])?;
    check_time("cancel has answered", start, Duration::from_secs(1))?;
    wait_for_states(live, id, "cancelled 1-2000")?;
    check_time("all tasks are cancelled", start, Duration::from_secs(30))?;

    let watch = format!("--timeout={}", env_or("WATCH_SECONDS", 0)?);
    let mut args = vec!["events", "--job", &job, "--after", "0", "-o", "jsonl"];
    if watch != "--timeout=0" {
        args.extend(["--follow", &watch]);
    }
    let lines = String::from_utf8(live.cluster.goctl_output(&args)?.stdout)?;
    let (mut on_nodes, mut assigned, mut is_cancelled) = (BTreeSet::new(), 0, false);
    for line in lines.lines() {
        let event: Event = serde_json::from_str(line)?;
        match event.kind.as_str() {
            kind::JOB_CANCEL_REQUESTED => is_cancelled = event.count.is_none(),
            kind::ATTEMPT_ASSIGNED => {
                on_nodes.insert(event.attempt);
                assigned += 1;
                ensure!(!is_cancelled && on_nodes.len() <= max, "{lines}");
            }
            kind::ATTEMPT_STARTED => ensure!(!is_cancelled, "{lines}"),
            kind::ATTEMPT_FINISHED => ensure!(on_nodes.remove(&event.attempt), "{lines}"),
            _ => {}
        }
    }
    ensure!(
        is_cancelled && on_nodes.is_empty() && assigned == max + 1,
        "{lines}"
    );
    Ok(())
}

#[test]
fn ranges_of_a_huge_array_are_cancelled_and_its_limit_is_raised() -> anyhow::Result<()> {
    let live = &LiveCluster::process()?;
    let id = submit(live, &["--array", "1-100000000%2"], "exec sleep 600")?;
    wait_for_states(live, id, "pending 3-100000000; running 1-2")?;
    live.cluster
        .goctl(&["cancel", &format!("{id}_2,{id}_[3,10-100000000]")])?;
    wait_for_states(
        live,
        id,
        "pending 5-9; running 1,4; cancelled 2-3,10-100000000",
    )?;
    live.cluster
        .goctl(&["update", &id.to_string(), "--max-running", "3"])?;
    wait_for_states(
        live,
        id,
        "pending 6-9; running 1,4-5; cancelled 2-3,10-100000000",
    )?;
    live.cluster.goctl(&["cancel", &id.to_string()])?;
    wait_for_states(live, id, "cancelled 1-100000000")?;
    let task = live.cluster.goctl_json(&["show", &format!("{id}_6")])?;
    ensure!(
        task["attempt"].is_null(),
        "started after the cancellation: {task}"
    );
    ensure!(exit_code(live, &["show", &format!("{id}_0")])? == 3);
    Ok(())
}

fn check_arrays(live: &LiveCluster) -> anyhow::Result<()> {
    bounds_are_exact(live)?;
    failed_tasks_run_again(live)?;
    cancel_stops_a_throttled_array(live)
}

#[test]
fn docker_runs_arrays() -> anyhow::Result<()> {
    check_arrays(&LiveCluster::docker()?)
}

#[test]
fn process_runs_arrays() -> anyhow::Result<()> {
    check_arrays(&LiveCluster::process()?)
}

#[test]
fn every_task_has_its_entry_and_its_files() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let file = live.cluster.path().join("entries");
    let path = file.to_str().context("the path is not UTF-8")?;
    for (option, text, expected) in [
        ("--each-line", "\u{feff}a b\r\n\r\n$c", "a b\n$c\n"),
        ("--from-json", r#"["a b", {"k": 1}]"#, "a b\n{\"k\":1}\n"),
    ] {
        std::fs::write(&file, text)?;
        let id = submit(&live, &[option, path], r#"echo "$GO_ENTRY" | tee entry"#)?;
        ensure!(output(&live, id)? == expected, "{option}");
        let listing = live
            .cluster
            .goctl(&["files", "ls", &format!("{id}_1"), "work"])?;
        ensure!(listing.contains("entry"), "{listing}");
    }
    Ok(())
}

#[test]
fn client_and_server_parse_indices_alike() {
    let all = indices::parse("0-99").unwrap()[0];
    let valid = "7 08-10 1-10:4 1:10:4 1:3 1-3,2 0-9:3,1-20:5";
    let invalid = [
        "", "5-1", "1-", "-1", "1,", "1-9:0", "1-2-3", "1:2:3:4", "a",
    ];
    for text in valid.split(' ').chain(["1, 2"]).chain(invalid) {
        let server = text.parse::<IndexSet>().ok();
        let server = server.map(|set| set.iter().collect::<BTreeSet<u32>>());
        let ranges = indices::parse(text).map(Vec::into_iter);
        let client = ranges.map(|it| it.flat_map(|range| range.intersection(all)).collect());
        assert_eq!(client, server, "{text}");
        assert_eq!(server.is_none(), invalid.contains(&text), "{text}");
    }
}
